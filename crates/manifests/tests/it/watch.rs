//! Tests the watcher against real directories.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use manifests::{Directory, FileFinding, Update};
use testkit::Rng;
use translate::{Change, Object};

/// The timeout of every condition.
const LIMIT: Duration = Duration::from_secs(10);

fn config_map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\ndata:\n  ca.crt: \"{value}\"\n")
}

/// A watched temporary directory and its accumulated updates.
struct Fixture {
    outer: tempfile::TempDir,
    root: PathBuf,
    directory: Directory,
    objects: BTreeMap<String, Arc<Object>>,
    findings: BTreeMap<PathBuf, Vec<FileFinding>>,
    listed_removals: usize,
    observed_removals: usize,
    changes: usize,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with(&[])
    }

    fn with(files: &[(&str, &str)]) -> Fixture {
        let outer = tempfile::tempdir().unwrap();
        let root = outer.path().join("manifests");
        fs::create_dir(&root).unwrap();
        for (name, text) in files {
            fs::write(root.join(name), text).unwrap();
        }
        let directory = Directory::open(&root).unwrap();
        let mut fixture = Fixture {
            outer,
            root,
            directory,
            objects: BTreeMap::new(),
            findings: BTreeMap::new(),
            listed_removals: 0,
            observed_removals: 0,
            changes: 0,
        };
        fixture.rescan();
        fixture
    }

    fn rescan(&mut self) {
        let update = self.directory.rescan(Instant::now());
        self.take(update);
    }

    fn take(&mut self, update: Update) {
        let listed = update.listed.map(|l| l.changes).unwrap_or_default();
        let removals = |changes: &[Change]| changes.iter().filter(|c| matches!(c, Change::Delete(_))).count();
        self.observed_removals += removals(&update.observed);
        self.listed_removals += removals(&listed);
        for change in update.observed.into_iter().chain(listed) {
            self.changes += 1;
            match change {
                Change::Put(object) => drop(self.objects.insert(object.reference().to_string(), object)),
                Change::Delete(reference) => drop(self.objects.remove(&reference.to_string())),
                Change::Settings(_) => unreachable!("a directory has no settings"),
            }
        }
        for (path, findings) in update.findings {
            if findings.is_empty() {
                drop(self.findings.remove(&path))
            } else {
                drop(self.findings.insert(path, findings))
            }
        }
    }

    /// Processes events until the condition holds.
    fn until(&mut self, what: &str, condition: impl Fn(&Fixture) -> bool) {
        let mut deadline = testkit::Deadline::after(LIMIT);
        while !condition(self) {
            assert!(
                !deadline.has_passed(),
                "timed out: {what}; objects {:?}, findings {:?}",
                self.names(),
                self.findings
            );
            self.directory.wait(Instant::now() + LIMIT);
            let update = self.directory.step(Instant::now());
            self.take(update);
        }
    }

    /// Processes all earlier events by sending a marker file through the same queue.
    fn settle(&mut self) {
        fs::write(self.root.join("zz-marker.yaml"), config_map("marker", "")).unwrap();
        self.until("the marker", |f| f.has("marker"));
        fs::remove_file(self.root.join("zz-marker.yaml")).unwrap();
        self.until("no marker", |f| !f.has("marker") && !f.directory.is_settling());
    }

    fn names(&self) -> Vec<&str> {
        self.objects.keys().map(|name| name.rsplit('/').next().unwrap()).collect()
    }

    fn has(&self, name: &str) -> bool {
        self.objects.contains_key(&format!("ConfigMap/default/{name}"))
    }

    fn value(&self, name: &str) -> Option<&str> {
        match &**self.objects.get(&format!("ConfigMap/default/{name}"))? {
            Object::ConfigMap(map) => map.data.get("ca.crt").map(String::as_str),
            _ => None,
        }
    }

    fn reasons(&self, path: &str) -> Vec<&'static str> {
        self.findings.get(Path::new(path)).into_iter().flatten().map(|f| f.reason).collect()
    }

    fn place(&self, name: &str, text: &str) {
        let part = self.outer.path().join("part");
        fs::write(&part, text).unwrap();
        fs::rename(part, self.root.join(name)).unwrap();
    }
}

#[test]
fn the_initial_scan_reads_only_manifests() {
    let mut fixture = Fixture::with(&[
        ("a.yaml", &config_map("a", "1")),
        ("b.yml", &config_map("b", "1")),
        ("c.json", r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c"}}"#),
        ("d.txt", &config_map("d", "1")),
        (".e.yaml", &config_map("e", "1")),
        ("yaml", &config_map("f", "1")),
    ]);
    assert_eq!(fixture.names(), ["a", "b", "c"]);
    let before = fixture.changes;
    fixture.rescan();
    assert_eq!(fixture.changes, before, "a second scan reports no changes");
}

#[test]
fn renames_writes_and_deletions_are_observed() {
    let mut fixture = Fixture::new();
    fixture.place("a.yaml", &config_map("a", "1"));
    fixture.until("a by rename", |f| f.value("a") == Some("1"));
    fs::write(fixture.root.join("a.yaml"), config_map("a", "2")).unwrap();
    fixture.until("a written", |f| f.value("a") == Some("2"));
    fs::remove_file(fixture.root.join("a.yaml")).unwrap();
    fixture.until("a gone", |f| !f.has("a"));
    assert_eq!((fixture.observed_removals, fixture.listed_removals), (1, 0));
}

#[test]
fn renaming_a_file_deletes_no_object() {
    let mut fixture = Fixture::with(&[("a.yaml", &config_map("a", "1"))]);
    fs::rename(fixture.root.join("a.yaml"), fixture.root.join("b.yaml")).unwrap();
    fixture.settle();
    assert_eq!(fixture.value("a"), Some("1"));
    // Only the marker was deleted.
    assert_eq!((fixture.observed_removals, fixture.listed_removals), (1, 0));
    assert!(fixture.findings.is_empty(), "{:?}", fixture.findings);
}

#[test]
fn new_and_moved_subdirectories_are_watched() {
    let mut fixture = Fixture::new();
    fs::create_dir_all(fixture.root.join("x/y")).unwrap();
    fs::write(fixture.root.join("x/y/a.yaml"), config_map("a", "1")).unwrap();
    fixture.until("a in a new directory", |f| f.has("a"));
    fixture.place("x/y/b.yaml", &config_map("b", "1"));
    fixture.until("b in a known directory", |f| f.has("b"));
    let full = fixture.outer.path().join("full");
    fs::create_dir(&full).unwrap();
    fs::write(full.join("c.yaml"), config_map("c", "1")).unwrap();
    fs::rename(&full, fixture.root.join("z")).unwrap();
    fixture.until("c with its directory", |f| f.has("c"));
    fs::rename(fixture.root.join("z"), fixture.root.join("x/z")).unwrap();
    fixture.place("x/z/c.yaml", &config_map("c", "2"));
    fixture.until("c after its directory moved", |f| f.value("c") == Some("2"));
    fs::rename(fixture.root.join("x"), fixture.outer.path().join("away")).unwrap();
    fixture.until("everything moved away", |f| f.objects.is_empty());
    assert_eq!(fixture.listed_removals, 3, "a removed directory is reported as a listing");
}

#[test]
fn several_documents_and_lists_are_read_and_unknown_kinds_are_left_out() {
    let text = format!(
        "{}---\n# nothing\n---\n{}---\napiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: ConfigMap\n  metadata: {{name: c}}\n---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: d}}\n",
        config_map("a", "1"),
        config_map("b", "1")
    );
    let fixture = Fixture::with(&[("all.yaml", &text)]);
    assert_eq!(fixture.names(), ["a", "b", "c"]);
    assert!(fixture.findings.is_empty());
    assert!(fixture.directory.ignored()["Deployment"].contains("all.yaml"));
}

#[test]
fn a_broken_edit_keeps_the_last_valid_objects_and_has_a_location() {
    let good = format!("{}---\n{}", config_map("a", "1"), config_map("b", "1"));
    let mut fixture = Fixture::with(&[("f.yaml", &good), ("other.yaml", &config_map("o", "1"))]);
    let broken = format!("{}---\nkind: [\n", config_map("a", "2"));
    fixture.place("f.yaml", &broken);
    fixture.until("a finding", |f| !f.findings.is_empty());
    assert_eq!((fixture.value("a"), fixture.value("b")), (Some("2"), Some("1")), "valid documents still apply");
    let finding = &fixture.findings[Path::new("f.yaml")][0];
    assert_eq!((finding.document, finding.reason), (2, "ManifestInvalid"));
    assert!(finding.line > 1 && finding.message.contains("line"), "{finding:?}");
    fixture.place("f.yaml", &good);
    fixture.until("no finding", |f| f.findings.is_empty());
    assert_eq!(fixture.value("a"), Some("1"));
}

#[test]
fn a_wrong_type_keeps_the_last_good_object_and_names_it() {
    let mut fixture = Fixture::with(&[("a.yaml", &config_map("a", "1"))]);
    fixture.place("a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: [not, a, map]\n");
    fixture.until("a finding", |f| !f.findings.is_empty());
    let finding = fixture.findings[Path::new("a.yaml")][0].clone();
    assert_eq!(finding.object.unwrap().to_string(), "ConfigMap/default/a");
    assert_eq!(fixture.value("a"), Some("1"));
    fs::remove_file(fixture.root.join("a.yaml")).unwrap();
    fixture.until("gone with its file", |f| !f.has("a") && f.findings.is_empty());
}

#[test]
fn a_duplicate_is_rejected_until_the_first_file_is_removed() {
    let mut fixture = Fixture::with(&[("a.yaml", &config_map("x", "1"))]);
    let second = format!("{}---\n{}", config_map("x", "2"), config_map("w", "1"));
    fixture.place("b.yaml", &second);
    fixture.until("w", |f| f.has("w"));
    assert_eq!(fixture.value("x"), Some("1"));
    assert_eq!(fixture.reasons("b.yaml"), ["ManifestDuplicate"]);
    fs::remove_file(fixture.root.join("a.yaml")).unwrap();
    fixture.until("the second takes over", |f| f.value("x") == Some("2"));
    assert!(fixture.findings.is_empty());
    assert_eq!(fixture.observed_removals, 0, "the object was never deleted");
}

#[test]
fn a_large_duplicate_takes_over_quickly_and_findings_name_the_new_owner() {
    let objects = testkit::scaled(1_500, 10_000);
    let many: String = (0..objects).map(|n| format!("---\n{}", config_map(&format!("m{n}"), "1"))).collect();
    let mut fixture = Fixture::with(&[("a.yaml", &many), ("b.yaml", &many), ("c.yaml", &config_map("m0", "1"))]);
    assert_eq!(fixture.reasons("b.yaml").len(), 1_001);
    let mut deadline = testkit::Deadline::after(LIMIT);
    fs::remove_file(fixture.root.join("a.yaml")).unwrap();
    fixture.until("the copy has all objects", |f| f.reasons("b.yaml").is_empty());
    assert!(!deadline.has_passed(), "it took more than {LIMIT:?}");
    assert_eq!(fixture.objects.len(), objects);
    let message = &fixture.findings[Path::new("c.yaml")][0].message;
    assert!(message.contains("already in the file b.yaml"), "{message}");
}

#[test]
fn an_invalid_object_with_an_unusual_namespace_keeps_its_last_valid_version() {
    for namespace in ["\"\"", "null", "[default]", "7"] {
        let mut fixture = Fixture::with(&[("a.yaml", &config_map("x", "1"))]);
        let broken = config_map("x", "2").replace("  name: x", &format!("  name: x\n  namespace: {namespace}"));
        fixture.place("a.yaml", &broken.replace("ca.crt: \"2\"", "ca.crt: [2]"));
        fixture.until("a finding", |f| f.reasons("a.yaml") == ["ManifestInvalid"]);
        assert_eq!(fixture.value("x"), Some("1"), "namespace: {namespace}");
    }
}

#[test]
fn an_object_twice_in_one_file_keeps_its_last_good_version() {
    let mut fixture = Fixture::with(&[("a.yaml", &config_map("x", "1"))]);
    let twice = format!("{}---\n{}", config_map("x", "2"), config_map("x", "3"));
    fixture.place("a.yaml", &twice);
    fixture.until("a finding", |f| f.reasons("a.yaml") == ["ManifestDuplicate"]);
    assert_eq!(fixture.value("x"), Some("1"));
    fixture.place("new.yaml", &twice.replace("name: x", "name: z"));
    fixture.until("the first counts when there was none", |f| f.value("z") == Some("2"));
}

#[test]
fn oversized_files_invalid_encodings_and_non_utf8_names_are_handled() {
    let mut fixture = Fixture::new();
    let long = format!("{}# {}\n", config_map("long", "1"), "x".repeat(10 * 1024 * 1024));
    fixture.place("long.yaml", &long);
    fixture.until("long", |f| f.reasons("long.yaml") == ["ManifestUnreadable"]);
    fs::write(fixture.root.join("latin.yaml"), b"kind: \xe9\n").unwrap();
    fixture.until("latin", |f| f.reasons("latin.yaml") == ["ManifestInvalid"]);
    let name = OsStr::from_bytes(b"\xff\xfe.yaml");
    fs::write(fixture.root.join(name), config_map("strange", "1")).unwrap();
    fixture.until("a name that is not UTF-8", |f| f.has("strange"));
    fs::remove_file(fixture.root.join(name)).unwrap();
    fixture.until("and gone again", |f| !f.has("strange"));
}

#[test]
fn findings_per_file_are_capped() {
    let mut fixture = Fixture::with(&[("a.yaml", &config_map("a", "1"))]);
    // Too many documents reject the whole file, which keeps its previous objects.
    fixture.place("a.yaml", &"---\n- [\n".repeat(1 << 20));
    fixture.until("countless documents", |f| f.reasons("a.yaml") == ["ManifestInvalid"]);
    fixture.place("a.yaml", &"---\n- [\n".repeat(5_000));
    fixture.until("many documents", |f| f.reasons("a.yaml").len() > 1);
    let findings = &fixture.findings[Path::new("a.yaml")];
    assert_eq!(findings.len(), 1_001);
    assert_eq!((findings[999].document, findings[999].line), (1_000, 1_999));
    assert!(findings[1_000].message.starts_with("4000 more"), "{:?}", findings[1_000]);
    assert_eq!(fixture.names(), ["a"]);
}

#[test]
fn many_small_alias_bombs_do_not_stall_the_watch() {
    let mut fixture = Fixture::with(&[("a.yaml", &config_map("a", "1"))]);
    // Each expands to half a million nodes.
    let mut bomb = "---\na0: &a0 [x,x,x,x,x,x,x,x,x]\n".to_owned();
    for level in 1..6 {
        bomb.push_str(&format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9)));
    }
    let bombs: usize = testkit::scaled(100, 2_000);
    fixture.place("a.yaml", &bomb.repeat(bombs));
    fixture.until("the bombs", |f| f.reasons("a.yaml").len() == bombs.min(1_001));
    assert_eq!(fixture.names(), ["a"]);
}

#[test]
fn pipes_and_escaping_symlinks_are_rejected() {
    let mut fixture = Fixture::new();
    fs::write(fixture.outer.path().join("outside.yaml"), config_map("outside", "1")).unwrap();
    std::os::unix::fs::symlink("../outside.yaml", fixture.root.join("out.yaml")).unwrap();
    fixture.until("a link out", |f| f.reasons("out.yaml") == ["ManifestUnreadable"]);
    fixture.place("a.yaml", &config_map("a", "1"));
    fs::create_dir(fixture.root.join(".store")).unwrap();
    fs::write(fixture.root.join(".store/in.yaml"), config_map("in", "1")).unwrap();
    std::os::unix::fs::symlink(".store/in.yaml", fixture.root.join("in.yaml")).unwrap();
    fixture.until("a link inside", |f| f.has("in"));
    std::os::unix::fs::symlink(".", fixture.root.join("loop")).unwrap();
    rustix::fs::mknodat(
        rustix::fs::CWD,
        fixture.root.join("pipe.yaml"),
        rustix::fs::FileType::Fifo,
        rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR,
        0,
    )
    .unwrap();
    // A blocking open of a pipe without a writer would hang.
    fixture.rescan();
    assert_eq!(fixture.reasons("pipe.yaml"), ["ManifestUnreadable"]);
    assert_eq!(fixture.names(), ["a", "in"]);
}

#[test]
fn a_mounted_volume_update_is_detected() {
    let mut fixture = Fixture::new();
    for (version, value) in [("..1", "1"), ("..2", "2")] {
        fs::create_dir(fixture.root.join(version)).unwrap();
        fs::write(fixture.root.join(version).join("a.yaml"), config_map("a", value)).unwrap();
    }
    std::os::unix::fs::symlink("..1", fixture.root.join("..data")).unwrap();
    std::os::unix::fs::symlink("..data/a.yaml", fixture.root.join("a.yaml")).unwrap();
    fixture.until("the first version", |f| f.value("a") == Some("1"));
    let swap = |fixture: &Fixture, version: &str| {
        std::os::unix::fs::symlink(version, fixture.root.join("..data.new")).unwrap();
        fs::rename(fixture.root.join("..data.new"), fixture.root.join("..data")).unwrap();
    };
    swap(&fixture, "..2");
    fixture.until("the second version", |f| f.value("a") == Some("2"));
    fs::create_dir(fixture.root.join("..3")).unwrap();
    fs::write(fixture.root.join("..3/a.yaml"), "kind: [").unwrap();
    swap(&fixture, "..3");
    fixture.until("what is wrong with the third version", |f| f.reasons("a.yaml") == ["ManifestInvalid"]);
    assert_eq!(fixture.value("a"), Some("2"));
    swap(&fixture, "..1");
    fixture.until("no finding any more", |f| f.findings.is_empty() && f.value("a") == Some("1"));
}

#[test]
fn a_removed_root_is_reported_as_a_listing_and_watched_again_when_recreated() {
    for by_move in [true, false] {
        let files: Vec<(String, String)> =
            (0..30).map(|i| (format!("{i:02}.yaml"), config_map(&format!("m{i:02}"), "1"))).collect();
        let files: Vec<(&str, &str)> = files.iter().map(|(n, t)| (n.as_str(), t.as_str())).collect();
        let mut fixture = Fixture::with(&files);
        let away = fixture.outer.path().join("away");
        if by_move {
            fs::rename(&fixture.root, &away).unwrap();
        } else {
            fs::remove_dir_all(&fixture.root).unwrap();
        }
        fixture.until("all gone", |f| f.objects.is_empty());
        assert_eq!((fixture.observed_removals, fixture.listed_removals), (0, 30), "by move: {by_move}");
        if by_move {
            fs::rename(&away, &fixture.root).unwrap();
        } else {
            fs::create_dir(&fixture.root).unwrap();
            for (name, text) in &files {
                fs::write(fixture.root.join(name), text).unwrap();
            }
        }
        fixture.until("all back", |f| f.objects.len() == 30);
        fixture.place("new.yaml", &config_map("new", "1"));
        fixture.until("and watched again", |f| f.has("new"));
    }
}

#[test]
fn values_of_secrets_are_in_no_finding() {
    let fixture = Fixture::with(&[
        ("a.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: {tls.key: \"hunter2 is not base64\"}\n"),
        ("b.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: b}\ndata: {tls.key: hunter2\n"),
        ("c.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: c}\nstringData: hunter2\n"),
        (
            "d.yaml",
            "apiVersion: v1\nkind: Secret\nmetadata: {name: d, labels: hunter2}\ndata: {}\ndata: {a: hunter2}\n",
        ),
    ]);
    assert_eq!(fixture.findings.len(), 4);
    for name in ["a.yaml", "b.yaml", "c.yaml"] {
        let text = format!("{:?}", fixture.findings[Path::new(name)]);
        assert!(!text.contains("hunter2"), "{text}");
    }
    assert!(fixture.objects.is_empty());
}

#[test]
fn random_edits_converge_to_a_fresh_scan() {
    for seed in 1..=30 {
        let mut rng = Rng::new(seed);
        let mut fixture = Fixture::new();
        let mut files: Vec<PathBuf> = Vec::new();
        let mut directories = vec![PathBuf::new()];
        for step in 0..60 {
            match rng.index(8) {
                0..=2 => {
                    let path = directories[rng.index(directories.len())].join(format!("f{}.yaml", rng.index(12)));
                    fs::write(fixture.outer.path().join("part"), config_map(&format!("m{step}"), "1")).unwrap();
                    fs::rename(fixture.outer.path().join("part"), fixture.root.join(&path)).unwrap();
                    files.retain(|file| *file != path);
                    files.push(path);
                }
                3 => {
                    let path = directories[rng.index(directories.len())].join(format!("g{step}.yaml"));
                    fs::write(fixture.root.join(&path), config_map(&format!("m{step}"), "1")).unwrap();
                    files.push(path);
                }
                4 if !files.is_empty() => {
                    let path = files.swap_remove(rng.index(files.len()));
                    fs::remove_file(fixture.root.join(path)).unwrap();
                }
                5 if !files.is_empty() => {
                    let from = files.swap_remove(rng.index(files.len()));
                    let to = directories[rng.index(directories.len())].join(format!("h{}.yaml", rng.index(6)));
                    fs::rename(fixture.root.join(from), fixture.root.join(&to)).unwrap();
                    files.retain(|file| *file != to);
                    files.push(to);
                }
                6 => {
                    let path = directories[rng.index(directories.len())].join(format!("d{step}"));
                    fs::create_dir(fixture.root.join(&path)).unwrap();
                    directories.push(path);
                }
                7 if directories.len() > 1 => {
                    let old = directories[1 + rng.index(directories.len() - 1)].clone();
                    let new = PathBuf::from(format!("moved{step}"));
                    fs::rename(fixture.root.join(&old), fixture.root.join(&new)).unwrap();
                    for path in files.iter_mut().chain(directories.iter_mut()) {
                        if let Ok(rest) = path.strip_prefix(&old) {
                            *path = if rest.as_os_str().is_empty() { new.clone() } else { new.join(rest) };
                        }
                    }
                }
                _ => {}
            }
            if rng.index(4) == 0 {
                let update = fixture.directory.step(Instant::now());
                fixture.take(update);
            }
        }
        fixture.settle();
        let mut fresh = Directory::open(&fixture.root).unwrap();
        let listing = fresh.rescan(Instant::now()).listed.unwrap();
        let names: std::collections::BTreeSet<String> = listing
            .changes
            .iter()
            .filter_map(|c| match c {
                Change::Put(object) => Some(object.reference().to_string()),
                _ => None,
            })
            .collect();
        assert_eq!(names.len(), files.len(), "seed {seed}");
        assert_eq!(fixture.objects.keys().cloned().collect::<std::collections::BTreeSet<_>>(), names, "seed {seed}");
        assert!(fixture.findings.is_empty(), "seed {seed}: {:?}", fixture.findings);
        let before = fixture.changes;
        fixture.rescan();
        assert_eq!(fixture.changes, before, "seed {seed}: the scan found what the events had missed");
    }
}

#[test]
fn only_the_result_of_the_filter_is_kept_while_further_files_are_read() {
    for count in [3, 200] {
        let root = tempfile::tempdir().unwrap();
        let path = |number: usize| root.path().join(format!("{number:03}.yaml"));
        (0..count).for_each(|number| fs::write(path(number), config_map(&format!("c{number}"), "data")).unwrap());
        // The last file is found only if it is read before the first one is filtered.
        let last = path(count - 1);
        let mut directory = Directory::open(root.path()).unwrap().filtered(move |object| {
            let _ = fs::remove_file(&last);
            Arc::new(object.without_data())
        });
        directory.rescan(Instant::now());
        let index = directory.index().unwrap();
        assert_eq!(index.objects().filter(|object| object.is_data_dropped()).count(), count - 1);
        assert_eq!(index.len(), count - 1);
    }
}
