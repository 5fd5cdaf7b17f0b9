//! Tests that one-time reads and watches agree on hostile directories.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, ensure};
use manifests::{Directory, FileFinding, Update, display_path};
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat};
use translate::{Change, Object};

/// A directory and its expected findings, as `path document@line reason`.
struct Hostile {
    what: &'static str,
    make: fn(&Path) -> Result<()>,
    reported: &'static [&'static str],
    objects: &'static [&'static str],
}

fn web(name: &str) -> String {
    format!(
        "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {{name: {name}, namespace: shop}}\nspec:\n  \
         ingressClassName: nginx\n  rules:\n  - host: {name}.example.com\n    http:\n      paths:\n      - path: /\n        \
         pathType: Prefix\n        backend: {{service: {{name: web, port: {{number: 80}}}}}}\n"
    )
}

fn put(root: &Path, name: &str, text: impl AsRef<[u8]>) -> Result<()> {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap_or(root))?;
    Ok(fs::write(path, text)?)
}

const CASES: &[Hostile] = &[
    Hostile {
        what: "a document that does not parse, and one of a wrong type, among good ones",
        make: |root| {
            put(root, "a.yaml", format!("{}---\nkind: [\n---\n{}", web("a"), web("b")))?;
            put(root, "b.yaml", format!("{}---\n{}", web("c").replace("  rules:", "  rules: 7\n  x:"), web("d")))
        },
        reported: &["a.yaml 2@13 ManifestInvalid", "b.yaml 1@1 ManifestInvalid Ingress/shop/c"],
        objects: &["Ingress/shop/a", "Ingress/shop/b", "Ingress/shop/d"],
    },
    Hostile {
        what: "lists, with a broken item",
        make: |root| {
            let item = |name| format!("- {}", web(name).replace('\n', "\n  ").trim_end());
            let broken = item("b").replace("rules:", "rules: 7\n    x:");
            put(root, "a.yaml", format!("apiVersion: v1\nkind: List\nitems:\n{}\n- 7\n{broken}\n", item("a")))?;
            let list = "apiVersion: networking.k8s.io/v1\nkind: IngressList\nitems:\n";
            put(root, "b.yaml", format!("{list}{}\n", item("c")))?;
            put(root, "c.yaml", "apiVersion: v1\nkind: List\nitems: 7\n")
        },
        reported: &["a.yaml 1@1 ManifestInvalid", "a.yaml 1@1 ManifestInvalid Ingress/shop/b"],
        objects: &["Ingress/shop/a", "Ingress/shop/c"],
    },
    Hostile {
        what: "an object in several files, and twice in one",
        make: |root| {
            put(root, "b.yaml", web("a").replace("web", "assets"))?;
            put(root, "a/z.yaml", web("a"))?;
            put(root, "a.yaml", format!("{0}---\n{0}", web("b")))?;
            put(root, "c.yaml", format!("{}---\n{}---\n{}", web("a"), web("b"), web("c")))
        },
        reported: &[
            "a.yaml 2@13 ManifestDuplicate Ingress/shop/b",
            "b.yaml 1@1 ManifestDuplicate Ingress/shop/a",
            "c.yaml 1@1 ManifestDuplicate Ingress/shop/a",
            "c.yaml 2@13 ManifestDuplicate Ingress/shop/b",
        ],
        objects: &["Ingress/shop/a", "Ingress/shop/b", "Ingress/shop/c"],
    },
    Hostile {
        what: "invalid encodings, oversized files, too many objects and alias bombs",
        make: |root| {
            put(root, "latin.yaml", b"kind: \xe9\n")?;
            put(root, "long.yaml", format!("{}# {}\n", web("a"), "x".repeat(10 << 20)))?;
            fs::File::create(root.join("longest.yaml"))?.set_len(1 << 40)?;
            put(root, "many.yaml", "---\n- [\n".repeat(1 << 18))?;
            let bomb: String = (1..30).map(|n| format!("b{n}: &b{n} [*b{0}, *b{0}, *b{0}]\n", n - 1)).collect();
            put(root, "bomb.yaml", format!("{}---\nb0: &b0 [x, x, x]\n{bomb}", web("b")))?;
            put(root, "utf16.yaml", "\u{feff}kind: A\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>())
        },
        reported: &[
            "bomb.yaml 2@13 ManifestInvalid",
            "latin.yaml 1@1 ManifestInvalid",
            "long.yaml 0@0 ManifestUnreadable",
            "longest.yaml 0@0 ManifestUnreadable",
            "many.yaml 1@1 ManifestInvalid",
            "utf16.yaml 1@1 ManifestInvalid",
        ],
        objects: &["Ingress/shop/b"],
    },
    Hostile {
        what: "escaping, looping, broken, directory and valid symlinks",
        make: |root| {
            let outside = root.with_extension("outside");
            put(&outside, "a.yaml", web("outside"))?;
            symlink(outside.join("a.yaml"), root.join("out.yaml"))?;
            symlink("/dev/zero", root.join("device.yaml"))?;
            symlink("loop.yaml", root.join("loop.yaml"))?;
            symlink("nowhere", root.join("nowhere.yaml"))?;
            symlink(root, root.join("round"))?;
            symlink(&outside, root.join("directory"))?;
            symlink(".", root.join("directory.yaml"))?;
            put(root, "..1/a.yaml", web("volume"))?;
            symlink("..1", root.join("..data"))?;
            symlink("..data/a.yaml", root.join("volume.yaml"))?;
            // A hard link defines the object twice.
            fs::hard_link(root.join("..1/a.yaml"), root.join("zzz.yaml"))?;
            Ok(())
        },
        reported: &[
            "device.yaml 0@0 ManifestUnreadable",
            "directory.yaml 0@0 ManifestUnreadable",
            "loop.yaml 0@0 ManifestUnreadable",
            "nowhere.yaml 0@0 ManifestUnreadable",
            "out.yaml 0@0 ManifestUnreadable",
            "zzz.yaml 1@1 ManifestDuplicate Ingress/shop/volume",
        ],
        objects: &["Ingress/shop/volume"],
    },
    Hostile {
        what: "special files, hidden names and non-UTF-8 names",
        make: |root| {
            mknodat(CWD, root.join("pipe.yaml"), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
            drop(UnixListener::bind(root.join("socket.yaml"))?);
            put(root, "directory.yaml/a.yaml", web("a"))?;
            for name in [".a.yaml", ".git/a.yaml", "sub/.a.yml", "a.YAML", "a.yaml~", "yaml", "a.txt", ".yaml"] {
                put(root, name, "kind: [")?;
            }
            fs::write(root.join(OsStr::from_bytes(b"na\xff\n\x1bme.yaml")), web("b"))?;
            put(root, "bad\u{7f}.yaml", "kind: [")
        },
        reported: &[
            "bad\\u{7f}.yaml 1@1 ManifestInvalid",
            "pipe.yaml 0@0 ManifestUnreadable",
            "socket.yaml 0@0 ManifestUnreadable",
        ],
        objects: &["Ingress/shop/a", "Ingress/shop/b"],
    },
    Hostile {
        what: "byte order marks, CRLF, JSON, empty documents and markers in scalars",
        make: |root| {
            put(root, "mark.yaml", format!("\u{feff}{}\u{feff}---\n{}", web("a"), web("b")))?;
            put(root, "lines.yaml", format!("{}---\nkind: [\n---\n{}", web("c"), web("d")).replace('\n', "\r\n"))?;
            put(root, "empty.yaml", "")?;
            put(root, "blank.yaml", "---\n# nothing\n---\n\n...\n---\n")?;
            put(root, "gaps.yaml", format!("---\n---\n{}---\n# no\n--- # yes\n{}---\n", web("e"), web("f")))?;
            let text =
                "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: text}\ndata:\n  a: |\n    one\n    ---\n    two\n";
            put(root, "text.yaml", format!("{text}---\nkind: |\n  a\n---\n  b\n---\n{}", web("g")))?;
            put(root, "a.json", r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "json"}}"#)?;
            put(root, "b.json", r#"{"kind": "Ingress""#)
        },
        reported: &[
            "b.json 1@1 ManifestInvalid",
            "lines.yaml 2@13 ManifestInvalid",
            "text.yaml 2@9 ManifestInvalid",
            "text.yaml 3@12 ManifestInvalid",
        ],
        objects: &[
            "ConfigMap/default/json",
            "ConfigMap/default/text",
            "Ingress/shop/a",
            "Ingress/shop/b",
            "Ingress/shop/c",
            "Ingress/shop/d",
            "Ingress/shop/e",
            "Ingress/shop/f",
            "Ingress/shop/g",
        ],
    },
    Hostile {
        what: "ignored kinds, old API versions, invalid base64 and too many findings",
        make: |root| {
            put(root, "kinds.yaml", "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: a}\n")?;
            let new = "apiVersion: gateway.networking.k8s.io/v1\nkind: New\nmetadata: {name: a}\n";
            put(root, "new.yaml", format!("{new}---\n{}", web("a")))?;
            put(root, "old.yaml", web("b").replace("networking.k8s.io/v1", "extensions/v1beta1"))?;
            put(root, "key.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: key}\ndata: {tls.key: no base64}\n")?;
            put(root, "flood.yaml", "---\n- [\n".repeat(1_003))
        },
        reported: &[
            "flood.yaml 0@0 ManifestInvalid",
            "key.yaml 1@1 ManifestInvalid Secret/default/key",
            "new.yaml 1@1 NotBuilt New/default/a",
            "old.yaml 1@1 ManifestInvalid Ingress/shop/b",
        ],
        objects: &["Ingress/shop/a"],
    },
    Hostile {
        what: "a directory deeper than PATH_MAX",
        make: |root| {
            put(root, "a.yaml", web("a"))?;
            // A path longer than PATH_MAX can be created only one level at a time.
            let name = "x".repeat(250);
            let mut directory = rustix::fs::open(root, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
            for _ in 0..17 {
                rustix::fs::mkdirat(&directory, &name, Mode::RWXU)?;
                directory = rustix::fs::openat(&directory, &name, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
            }
            Ok(())
        },
        reported: &["(deep) 0@0 ManifestUnreadable"],
        objects: &["Ingress/shop/a"],
    },
];

/// The accumulated findings and objects.
#[derive(Debug, Default, PartialEq)]
struct Found {
    files: BTreeMap<String, Vec<FileFinding>>,
    objects: BTreeMap<String, Arc<Object>>,
}

impl Found {
    fn take(&mut self, update: Update) {
        let listed = update.listed.map(|listing| listing.changes).unwrap_or_default();
        for change in update.observed.into_iter().chain(listed) {
            match change {
                Change::Put(object) => drop(self.objects.insert(object.reference().to_string(), object)),
                Change::Delete(reference) => drop(self.objects.remove(&reference.to_string())),
                Change::Settings(_) => {}
            }
        }
        for (path, findings) in update.findings {
            self.files.insert(display_path(&path), findings.into_iter().map(without_watch_suffix).collect());
        }
        self.files.retain(|_, findings| !findings.is_empty());
    }

    /// Formats the findings. Of a file with too many, includes only the summary.
    fn reported(&self) -> Vec<String> {
        let mut reported = Vec::new();
        for (path, findings) in &self.files {
            let path = if path.len() > 1_000 { "(deep)" } else { path };
            let flooded = findings.len() > 1_000;
            for finding in findings.iter().filter(|finding| !flooded || finding.document == 0) {
                let object = finding.object.as_ref().map(|object| format!(" {object}")).unwrap_or_default();
                let reason = finding.reason;
                reported.push(format!("{path} {}@{} {reason}{object}", finding.document, finding.line));
            }
        }
        reported
    }
}

fn without_watch_suffix(finding: FileFinding) -> FileFinding {
    FileFinding { message: finding.message.replace("; keeping its previous objects", ""), ..finding }
}

fn rescan(directory: &mut Directory) -> Found {
    let mut found = Found::default();
    found.take(directory.rescan(Instant::now()));
    found
}

fn read_once(root: &Path) -> Result<Found> {
    let (mut index, mut found) = (manifests::read(root)?, Found::default());
    found.take(Update { observed: index.take_changes(), listed: None, findings: index.take_findings() });
    Ok(found)
}

#[test]
fn a_one_time_read_matches_the_initial_scan() -> Result<()> {
    for Hostile { what, make, reported, objects } in CASES {
        let outer = tempfile::tempdir()?;
        let root = outer.path().join("manifests");
        fs::create_dir(&root)?;
        make(&root)?;
        let seen = rescan(&mut Directory::open(&root)?);
        assert_eq!(seen.reported(), *reported, "{what}");
        assert_eq!(seen.objects.keys().collect::<Vec<_>>(), *objects, "{what}");
        assert_eq!(read_once(&root)?, seen, "{what}");
    }
    Ok(())
}

#[test]
fn a_rescan_reports_the_same_findings_and_keeps_the_last_valid_objects() -> Result<()> {
    for Hostile { what, make, reported, .. } in CASES {
        let outer = tempfile::tempdir()?;
        let root = outer.path().join("manifests");
        fs::create_dir(&root)?;
        // Start with a valid object in each file that will have a finding.
        let mut before: Vec<(String, String)> = Vec::new();
        for line in reported.iter().filter(|line| !line.contains(['(', '\\'])) {
            let path = line.split(' ').next().unwrap_or_default().to_owned();
            if before.last().is_none_or(|(last, _)| *last != path) {
                let name = format!("before-{}", before.len());
                put(&root, &path, web(&name))?;
                before.push((path, format!("Ingress/shop/{name}")));
            }
        }
        let mut directory = Directory::open(&root)?;
        let mut seen = rescan(&mut directory);
        ensure!(seen.files.is_empty() && seen.objects.len() == before.len(), "{what}: {seen:?}");
        for (path, _) in &before {
            fs::remove_file(root.join(path))?;
        }
        make(&root)?;
        seen.take(directory.rescan(Instant::now()));
        assert_eq!(read_once(&root)?.files, seen.files, "{what}");
        for (path, object) in before {
            // Previous objects are removed only if every finding identifies its object.
            let named = seen.files[&path].iter().all(|finding| finding.object.is_some());
            assert_eq!(seen.objects.contains_key(&object), !named, "{what}: {object} of {path}");
        }
    }
    Ok(())
}
