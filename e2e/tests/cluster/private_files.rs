//! These tests use strace to check that keys are written only to private tmpfs files and removed when unused.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use agent::volume::is_in_memory;
use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use e2e::http_client::unix_get;
use e2e::machine::trace::{Act, Trace};
use e2e::process::{ChildGuard, Options, STOP, TIMEOUT, program, send};
use e2e::shop::{Shop, ingress_tls, tls_secret};
use fake_apiserver::Server;
use fake_apiserver::http::Running;
use rustix::process::Signal;
use serde_json::{Value, json};
use testkit::until;

/// How long a key may outlive its last use.
const GONE: Duration = Duration::from_secs(10);

/// A line of the private key in a Secret.
fn key_in(secret: &str) -> Result<String> {
    let (_, key) = secret.split_once("PRIVATE KEY-----\n").context("no key")?;
    Ok(key.lines().next().context("no key")?.trim().to_owned())
}

fn key_files(runtime: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for replica in ["r0", "r1"] {
        for entry in fs::read_dir(runtime.join(replica).join("keys"))? {
            found.push(entry?.path());
        }
    }
    Ok(found)
}

/// How many proxies have this key in a file now.
fn holders(runtime: &Path, key: &str) -> Result<usize> {
    // A file can be deleted between listing and reading.
    Ok(key_files(runtime)?.iter().filter(|file| fs::read_to_string(file).is_ok_and(|text| text.contains(key))).count())
}

/// Waits until no proxy has this key in a file.
fn gone(runtime: &Path, key: &str, since: Instant, what: &str) -> Result<()> {
    until(GONE, what, || Ok(holders(runtime, key)? == 0))?;
    eprintln!("{what}: {:?}", since.elapsed());
    Ok(())
}

#[test]
fn keys_are_written_only_to_private_tmpfs_files_and_removed_when_unused() -> Result<()> {
    let Some(trace) = Trace::new("which files keys are written to")? else { return Ok(()) };
    let shop = Shop::copy()?;
    let host = "private.example.com";
    let secrets = (0..3).map(|_| Ok(tls_secret("shop", "private", host)?.1)).collect::<Result<Vec<String>>>()?;
    let keys = secrets.iter().map(|secret| key_in(secret)).collect::<Result<Vec<String>>>()?;
    shop.write("shop/private-tls.yaml", &secrets[0])?;
    shop.write("shop/private.yaml", &ingress_tls("shop", "private", host, "web", 80, "private"))?;
    let up = shop.up(&Options { within: trace.within(), ..Options::default() })?;
    let runtime = up.file().runtime_dir.clone();
    ensure!(holders(&runtime, &keys[0])? == 2, "both proxies have the key");
    let ours = rustix::process::geteuid().as_raw();
    let credentials = ["ca/ca.key", "ca/proxy-0.token", "ca/proxy-1.token"].map(|name| runtime.join(name));
    for file in key_files(&runtime)?.into_iter().chain(credentials) {
        for (path, mode) in [(&*file, 0o600), (file.parent().context("no parent directory")?, 0o700)] {
            let data = fs::metadata(path)?;
            ensure!(data.mode() & 0o7777 == mode && data.uid() == ours, "{}: {data:?}", path.display());
            ensure!(is_in_memory(path)?, "{} is on a disk", path.display());
        }
    }

    let now = Instant::now();
    shop.write("shop/private-tls.yaml", &secrets[1])?;
    gone(&runtime, &keys[0], now, "the certificate is replaced")?;
    // The restarted agent finds an unused key on its volume.
    let now = Instant::now();
    send(up.find("scalws-agent", "proxy-0")?.pid, Signal::KILL)?;
    shop.write("shop/private-tls.yaml", &secrets[2])?;
    gone(&runtime, &keys[1], now, "it is replaced while an agent is dead")?;
    up.wait()?;
    ensure!(holders(&runtime, &keys[2])? == 2, "both proxies have the key");
    let now = Instant::now();
    shop.remove("shop/private.yaml")?;
    gone(&runtime, &keys[2], now, "the Ingress is deleted")?;
    ensure!(!key_files(&runtime)?.is_empty(), "the shop has a certificate of its own");

    // Only the agents can clean up after a killed supervisor.
    let now = Instant::now();
    up.signal(Signal::KILL)?;
    let left = || ["r0/keys", "r1/keys"].iter().any(|dir| runtime.join(dir).exists());
    until(GONE, "no TLS key outlives a supervisor that was killed", || Ok(!left()))?;
    eprintln!("the supervisor is killed: {:?}", now.elapsed());
    up.ended(STOP)?;

    let state = fs::canonicalize(shop.state())?;
    let written = Written::read(trace, &[&runtime, &state], &runtime, &keys)?;
    // Each key at each proxy, that of the shop, and the CA key.
    ensure!(written.keys >= 9, "{written:?}: the trace missed key writes");
    eprintln!("{} writes of keys, {} bytes in {} files", written.keys, written.bytes, written.files.len());
    Ok(())
}

/// An in-cluster controller holds all tenant keys and the CA key, and has a state directory on disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_controller_in_a_cluster_writes_no_key_to_any_file() -> Result<()> {
    let Some(trace) = Trace::new("which files a controller writes keys to")? else { return Ok(()) };
    let api = Running::start(Server::default()).await?;
    let (_, secret) = tls_secret("shop", "private", "private.example.com")?;
    for text in [&secret, &ingress_tls("shop", "private", "private.example.com", "web", 80, "private")] {
        let mut object: Value = serde_saphyr::from_str(text)?;
        // Convert `stringData` as an API server does.
        if let Some(Value::Object(texts)) = object.as_object_mut().and_then(|object| object.remove("stringData")) {
            let encode = |text: Value| Value::from(STANDARD.encode(text.as_str().unwrap_or_default()));
            object["data"] = texts.into_iter().map(|(name, text)| (name, encode(text))).collect();
        }
        api.with(|server| server.apply(0, object)).map_err(|failure| anyhow::anyhow!("{failure:?}"))?;
    }
    api.with(|server| {
        server.apply(0, json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "scalws"}}))
    })
    .map_err(|failure| anyhow::anyhow!("{failure:?}"))?;
    let dir = tempfile::tempdir()?;
    let at = |name: &str| dir.path().join(name).display().to_string();
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "c", "users": [{ "name": "u", "user": {} }],
        "clusters": [{ "name": "k", "cluster": { "server": api.url() } }],
        "contexts": [{ "name": "c", "context": { "cluster": "k", "user": "u" } }],
    });
    fs::write(at("kubeconfig"), config.to_string())?;
    let mut words = trace.within().into_iter();
    let mut command = Command::new(words.next().context("empty command line")?);
    command.args(words).arg(program("scalws-controller")?);
    command.args(["--source", "cluster", "--kubeconfig", &at("kubeconfig"), "--ca-secret", "scalws/ca"]);
    command.args(["--state", &at("state"), "--socket", &at("c.sock"), "--listen", "127.0.0.1", "--enroll-port", "0"]);
    command
        .args(["--push-port", "0", "--http", "8080", "--https", "8443"])
        .stdin(Stdio::null())
        .stderr(fs::File::create(at("log"))?);
    let mut controller = ChildGuard::spawn(&mut command)?;
    let (socket, runtime) = (dir.path().join("c.sock"), tokio::runtime::Handle::current());
    let all = until(TIMEOUT, "the controller serves the Ingress and has created a CA", || {
        let status = tokio::task::block_in_place(|| runtime.block_on(unix_get(&socket, "/v1/status")));
        let served = status.is_ok_and(|reply| String::from_utf8_lossy(&reply.body).contains("Ingress/shop/private"));
        Ok(served && api.with(|server| server.object("secrets", "scalws", "ca").is_some()))
    });
    send(i32::try_from(controller.0.id())?, Signal::TERM)?;
    controller.wait(TIMEOUT)?;
    all.with_context(|| fs::read_to_string(at("log")).unwrap_or_default())?;
    let dir = fs::canonicalize(dir.path())?;
    let written = Written::read(trace, &[&dir], Path::new("/nonexistent"), &[key_in(&secret)?])?;
    ensure!(written.bytes > 0 && written.keys == 0, "{written:?}");
    eprintln!("{written:?}");
    Ok(())
}

/// A summary of a valid trace.
#[derive(Debug, Default)]
struct Written {
    files: BTreeSet<PathBuf>,
    bytes: usize,
    /// How many writes held a key.
    keys: usize,
}

impl Written {
    /// Files may be written below `known` only, and private keys only to private files in `keys/` or `ca/ca.key` below
    /// `private`.
    fn read(trace: Trace, known: &[&Path], private: &Path, keys: &[String]) -> Result<Written> {
        let mut written = Written::default();
        for (path, act) in trace.end()? {
            let may_hold_keys = path == private.join("ca/ca.key")
                || path.starts_with(private) && path.parent().is_some_and(|dir| dir.ends_with("keys"));
            match act {
                Act::Open(mode) => {
                    let is_known = known.iter().any(|known| path.starts_with(known)) || path == Path::new("/dev/null");
                    ensure!(is_known, "{} was opened for writing", path.display());
                    ensure!(!may_hold_keys || mode == Some(0o600), "{} was made with mode {mode:?}", path.display());
                    written.files.insert(path);
                }
                Act::Write(bytes) => {
                    let text = String::from_utf8_lossy(&bytes);
                    let holds_key = text.contains("PRIVATE KEY") || keys.iter().any(|key| text.contains(key));
                    ensure!(!holds_key || may_hold_keys, "a key was written to {}", path.display());
                    written.bytes += bytes.len();
                    written.keys += usize::from(holds_key);
                }
                Act::Change(call) => ensure!(!may_hold_keys, "{call}"),
            }
        }
        Ok(written)
    }
}
