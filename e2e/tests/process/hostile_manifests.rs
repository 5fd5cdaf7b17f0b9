//! No file in the manifest directory may block other files, delete objects by accident or cause a panic.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::http_client::get;
use e2e::process::{Options, TIMEOUT, Up, scalwsctl, send, stderr};
use e2e::shop::{Shop, ingress};
use http::StatusCode;
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat};
use rustix::process::Signal;
use testkit::until;

fn start(shop: &Shop) -> Result<Up> {
    shop.up(&Options { replicas: 1, ..Options::default() })
}

/// Checks that a new and an existing Ingress are served and that nothing panicked.
async fn ensure_still_serving(shop: &Shop, up: &Up, host: &str) -> Result<()> {
    shop.write("shop/after.yaml", &ingress("shop", "after", host, "web", 80))?;
    up.wait()?;
    assert_eq!(get(up.file().http, host, "/").await?.echo("service"), "shop/web");
    assert_eq!(get(up.file().http, "assets.example.com", "/").await?.echo("service"), "shop/assets");
    ensure!(!up.logs().contains("panicked"), "{}", up.logs());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_file_is_reported_and_keeps_its_last_good_objects() -> Result<()> {
    let shop = Shop::copy()?;
    shop.write("shop/mine.yaml", &ingress("shop", "mine", "mine.example.com", "web", 80))?;
    let up = start(&shop)?;
    let deep = format!("a: {}1{}", "[".repeat(20_000), "]".repeat(20_000));
    let bomb: String = (1..30).map(|n| format!("b{n}: &b{n} [*b{0}, *b{0}, *b{0}, *b{0}]\n", n - 1)).collect();
    let bomb = format!("b0: &b0 [x, x, x, x]\n{bomb}");
    let good = ingress("shop", "mine", "mine.example.com", "web", 80);
    let texts = [
        ("{{{{".to_owned(), "not valid YAML at line 1"),
        ("a: b: c: - d".to_owned(), "not valid YAML at line 1"),
        ("\u{0}\u{1}".to_owned(), "not valid YAML at line 1"),
        ("- 1\n- 2\n".to_owned(), "every object must have an apiVersion and a kind"),
        ("7\n".to_owned(), "every object must have an apiVersion and a kind"),
        (deep.replace("a: ", ""), "not valid YAML at line 1"),
        (format!("{{\"a\": {}1{}}}", "{\"a\":".repeat(20_000), "}".repeat(20_000)), "not valid YAML at line 1"),
        (deep, "not valid YAML at line 1"),
        (bomb, "too many values, counting each use of an alias"),
        ("---\n- [\n".repeat(1 << 20), "the limit is 50000"),
        (format!("{good}---\n{good}"), "is already in document 1 of this file"),
        (good.replace("kind: Ingress", "kind: [Ingress]"), "every object must have an apiVersion and a kind"),
        (good.replace("  rules:", "  rules: 7\n  x:"), "spec.rules"),
        (good.replace("host: mine", "host: {a: b}\n    x: mine"), "spec.rules[0].host"),
        (good.replace("number: 80", "number: 1e999"), "number is not finite"),
        (good.replace("name: mine", "name: \"mi\\u001b[31mne\""), "must be a name of lower-case letters"),
    ];
    for (turn, (text, word)) in texts.into_iter().enumerate() {
        shop.write("shop/mine.yaml", &text)?;
        up.wait()?;
        let reply = get(up.file().http, "mine.example.com", "/").await?;
        assert_eq!(reply.echo("service"), "shop/web", "text {turn} took the last good Ingress away");
        let events = up.events("File//shop/mine.yaml").with_context(|| format!("text {turn}"))?;
        ensure!(events.iter().any(|e| e.starts_with("Warning ") && e.contains(word)), "text {turn}: {events:?}");
    }
    ensure!(!up.logs().contains('\u{1b}'), "a control character of a manifest reached the log");
    fs::write(shop.manifests().join("shop/mine.yaml"), b"kind: \xff\xfe\n")?;
    up.wait()?;
    assert_eq!(get(up.file().http, "mine.example.com", "/").await?.echo("service"), "shop/web");
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_file_is_named_at_a_start_and_a_restart_does_not_drop_its_protection() -> Result<()> {
    const PAUSED: &str = "updates are paused: fix or remove the file admin.yaml (not valid YAML";
    let backend = "{service: {name: assets, port: {number: 8080}}}";
    let admin = format!(
        "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata:\n  name: admin\n  namespace: shop\n  \
         annotations: {{nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/8}}\nspec:\n  \
         ingressClassName: nginx\n  rules:\n  - host: assets.example.com\n    \
         http: {{paths: [{{path: /admin, pathType: Prefix, backend: {backend}}}]}}\n"
    );
    let broken = format!("{admin}[");
    let shop = Shop::copy()?;
    shop.write("admin.yaml", &broken)?;
    let up = Up::start(&shop.manifests(), &shop.state(), &Options { replicas: 1, ..Options::default() })?;
    until(TIMEOUT, "up names the file", || Ok(up.logs().contains(PAUSED)))?;
    shop.write("admin.yaml", &admin)?;
    until(TIMEOUT, "up prints its banner", || Ok(up.logs().contains("Live: ")))?;
    assert_eq!(get(up.file().http, "assets.example.com", "/admin").await?.status, StatusCode::FORBIDDEN);

    shop.write("admin.yaml", &broken)?;
    up.restart("scalws-controller", "")?;
    let paused = up.wait_output("60s")?;
    ensure!(paused.status.code() == Some(3) && stderr(&paused).contains(PAUSED), "{}", stderr(&paused));
    assert_eq!(get(up.file().http, "assets.example.com", "/admin").await?.status, StatusCode::FORBIDDEN);

    shop.remove("admin.yaml")?;
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    assert_eq!(get(up.file().http, "assets.example.com", "/admin").await?.status, StatusCode::OK);
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn special_files_do_not_block_updates() -> Result<()> {
    let shop = Shop::copy()?;
    let up = start(&shop)?;
    let dir = shop.manifests();
    fs::write(dir.join("huge.yaml"), format!("# {}\n", "x".repeat(10 << 20)))?;
    fs::write(dir.join(OsStr::from_bytes(b"na\xffme.yaml")), ingress("shop", "odd", "odd.example.com", "web", 80))?;
    mknodat(CWD, dir.join("pipe.yaml"), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
    symlink(&dir, dir.join("loop"))?;
    symlink("/dev/zero", dir.join("zero.yaml"))?;
    symlink("nowhere", dir.join("dangling.yaml"))?;
    let many: String =
        (0..5_000).map(|n| format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: m{n}}}\n")).collect();
    fs::write(dir.join("many.yaml"), many)?;
    fs::write(dir.join("kinds.yaml"), "apiVersion: example.io/v1\nkind: Whatever\nmetadata: {name: x}\n")?;
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    let status = up.status()?.to_string();
    ensure!(status.contains("huge.yaml"), "the file that is too large is not named: {status}");
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_object_of_one_name_is_refused_and_the_first_stays() -> Result<()> {
    let shop = Shop::copy()?;
    shop.write("shop/first.yaml", &ingress("shop", "twin", "twin.example.com", "web", 80))?;
    let up = start(&shop)?;
    shop.write("shop/second.yaml", &ingress("shop", "twin", "twin.example.com", "assets", 8080))?;
    up.wait()?;
    assert_eq!(get(up.file().http, "twin.example.com", "/").await?.echo("service"), "shop/web");
    ensure!(up.status()?.to_string().contains("second.yaml"), "the second file is not named");
    let one = ingress("shop", "twice", "twice.example.com", "web", 80);
    shop.write("shop/twice.yaml", &format!("{one}---\n{one}"))?;
    up.wait()?;
    ensure!(up.status()?.to_string().contains("twice.yaml"), "an object that stands twice in a file is not named");
    // Deleting the first object activates the second.
    shop.remove("shop/first.yaml")?;
    up.wait()?;
    assert_eq!(get(up.file().http, "twin.example.com", "/").await?.echo("service"), "shop/assets");
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_becomes_unusable_keeps_its_objects() -> Result<()> {
    let shop = Shop::copy()?;
    let good = ingress("shop", "mine", "mine.example.com", "web", 80);
    shop.write("shop/mine.yaml", &good)?;
    let up = start(&shop)?;
    let path = shop.manifests().join("shop/mine.yaml");
    let part = shop.manifests().join("shop/mine.part");
    let socket = UnixListener::bind(shop.state().join("socket"))?;
    fs::write(shop.state().join("outside.yaml"), &good)?;
    let kinds: [(&str, &dyn Fn() -> Result<()>); 5] = [
        ("pipe", &|| Ok(mknodat(CWD, &part, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?)),
        ("socket", &|| Ok(fs::hard_link(shop.state().join("socket"), &part)?)),
        ("link to a device", &|| Ok(symlink("/dev/zero", &part)?)),
        ("link that leads out", &|| Ok(symlink(shop.state().join("outside.yaml"), &part)?)),
        ("link to itself", &|| Ok(symlink("mine.yaml", &part)?)),
    ];
    for (what, make) in kinds {
        make().with_context(|| what.to_owned())?;
        fs::rename(&part, &path)?;
        up.wait()?;
        let events = up.events("File//shop/mine.yaml").with_context(|| what.to_owned())?;
        ensure!(events.iter().any(|e| e.contains("keeping its previous objects")), "{what}: {events:?}");
        assert_eq!(get(up.file().http, "mine.example.com", "/").await?.echo("service"), "shop/web", "{what}");
    }
    drop(socket);
    shop.write("shop/mine.yaml", &good.replace("web", "assets").replace("number: 80", "number: 8080"))?;
    up.wait()?;
    assert_eq!(get(up.file().http, "mine.example.com", "/").await?.echo("service"), "shop/assets", "fixed");
    ensure!(up.events("File//shop/mine.yaml").is_err(), "the finding is still there");
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_longer_than_path_max_do_not_block_updates() -> Result<()> {
    let shop = Shop::copy()?;
    let up = start(&shop)?;
    let deep = shop.manifests().join("d/".repeat(200));
    fs::create_dir_all(&deep)?;
    fs::write(deep.join("deep.yaml"), ingress("shop", "deep", "deep.example.com", "web", 80))?;
    // A path longer than PATH_MAX can only be created one component at a time.
    let name = "x".repeat(250);
    let mut dir = rustix::fs::open(shop.manifests(), OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    for _ in 0..20 {
        rustix::fs::mkdirat(&dir, &name, Mode::RWXU)?;
        dir = rustix::fs::openat(&dir, &name, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    }
    up.wait()?;
    assert_eq!(get(up.file().http, "deep.example.com", "/").await?.echo("service"), "shop/web");
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporarily_missing_directory_deletes_nothing() -> Result<()> {
    let shop = Shop::copy()?;
    let up = start(&shop)?;
    let generation = |up: &Up| anyhow::Ok(up.status()?["fleets"][0]["generation"].clone());
    let before = generation(&up)?;
    let away = shop.manifests().with_extension("away");
    fs::rename(shop.manifests(), &away)?;
    let begin = Instant::now();
    let paused = up.wait_output("60s")?;
    ensure!(begin.elapsed() < TIMEOUT, "wait took {:?} while updates were paused", begin.elapsed());
    let message = stderr(&paused);
    assert_eq!(paused.status.code(), Some(3), "{message}");
    ensure!(message.contains(&format!("scalwsctl confirm --state {}", shop.state().display())), "{message}");
    ensure!(up.status()?["paused"].is_string(), "the status does not report paused updates");
    assert_eq!(get(up.file().http, "assets.example.com", "/").await?.echo("service"), "shop/assets");
    fs::rename(&away, shop.manifests())?;
    up.wait()?;
    ensure!(up.status()?["paused"].is_null(), "updates are still paused");
    assert_eq!(generation(&up)?, before, "nothing was published meanwhile");
    ensure_still_serving(&shop, &up, "after.example.com").await?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_directory_pauses_updates_only_after_a_restart() -> Result<()> {
    let shop = Shop::copy()?;
    let full = shop.manifests().with_extension("full");
    fs::rename(shop.manifests(), &full)?;
    fs::create_dir(shop.manifests())?;
    // With no previous objects, an empty directory is not a mass deletion.
    let up = start(&shop)?;
    let is_empty = |up: &Up| anyhow::Ok(up.status()?["objects"].as_array().is_some_and(Vec::is_empty));
    ensure!(is_empty(&up)?, "an empty directory has objects");
    fs::rename(full.join("shop"), shop.manifests().join("shop"))?;
    up.wait()?;
    // The echo servers watch the directory separately and can lag behind the proxies.
    let mut deadline = testkit::Deadline::after(TIMEOUT);
    while get(up.file().http, "assets.example.com", "/").await?.echo("service") != "shop/assets" {
        ensure!(!deadline.has_passed(), "the added manifests are not served\n{}", up.logs());
    }
    // The restart below needs the object count, which is persisted asynchronously.
    let remembered = || {
        let text = fs::read_to_string(shop.state().join("status/last.json")).unwrap_or_default();
        let memory: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        Ok(memory["objects"].as_u64().is_some_and(|objects| objects > 0))
    };
    until(TIMEOUT, "the object count is persisted", remembered)?;

    // Empty the directory while no controller is watching.
    let controller = up.find("scalws-controller", "")?;
    send(controller.pid, Signal::STOP)?;
    fs::rename(shop.manifests().join("shop"), full.join("shop"))?;
    send(controller.pid, Signal::KILL)?;
    up.wait_restarted(&controller, "")?;
    let begin = Instant::now();
    let paused = up.wait_output("60s")?;
    ensure!(begin.elapsed() < TIMEOUT, "wait took {:?} while updates were paused", begin.elapsed());
    assert_eq!(paused.status.code(), Some(3), "{}", stderr(&paused));
    // The echo servers stopped with their manifests, but the route remains.
    let reply = get(up.file().http, "assets.example.com", "/").await?;
    ensure!(reply.status != StatusCode::NOT_FOUND, "{reply:?}");
    let confirmed = scalwsctl(["confirm", "--state", &shop.state().display().to_string()])?;
    ensure!(confirmed.status.success(), "{}", stderr(&confirmed));
    up.wait()?;
    ensure!(is_empty(&up)?, "an empty directory has objects");
    assert_eq!(get(up.file().http, "assets.example.com", "/").await?.status, StatusCode::NOT_FOUND);
    up.stop()
}

/// These tests measure latency.
mod serial {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_large_file_does_not_delay_other_updates() -> Result<()> {
        let shop = Shop::copy()?;
        let up = start(&shop)?;
        let object = |n: usize| format!("---\napiVersion: v1\nkind: Nothing\nmetadata: {{name: m{n}}}\nspec: [\n");
        // The deadline for the full size assumes the optimized build of the nightly tier.
        let (broken, unknown) = testkit::scaled((2_500, 1_000), (50_000, 20_000));
        shop.write("flood.yaml", &(0..broken).map(object).collect::<String>())?;
        shop.write("many.yaml", &(0..unknown).map(object).map(|o| o.replace("spec: [\n", "")).collect::<String>())?;
        let mut deadline = testkit::Deadline::after(Duration::from_secs(10));
        ensure_still_serving(&shop, &up, "after.example.com").await?;
        ensure!(!deadline.has_passed(), "an unrelated change took more than 10 s");
        let events = up.events("File//flood.yaml")?;
        ensure!(
            events.len() == 1_001 && events[1_000].contains(&format!("{} more findings", broken - 1_000)),
            "{:?}",
            events.last()
        );
        let length = up.status()?.to_string().len();
        ensure!(length < 2 << 20, "the status has {length} bytes");
        up.stop()
    }
}
