//! Tests the `scalwsd` binary: standalone mode, worker supervision, `check` and shutdown.

use std::io::{BufRead, Read, Write};
use std::net::{Ipv6Addr, TcpListener, TcpStream, UdpSocket};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal};

const LIMIT: Duration = Duration::from_secs(20);

/// A child process that is killed on drop.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

impl Process {
    pub(crate) fn start(arguments: &[&str]) -> Process {
        let mut command = scalwsd(arguments);
        Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.0.id().try_into().unwrap()).unwrap();
        rustix::process::kill_process(pid, signal).unwrap();
    }

    pub(crate) fn ended(&mut self) -> std::process::ExitStatus {
        until(|| self.0.try_wait().unwrap())
    }
}

fn scalwsd(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_scalwsd"));
    // Printing a backtrace can exceed the watchdog timeout used in tests.
    command.args(arguments).env("SCALWS_LOG", "info").env("RUST_BACKTRACE", "0");
    command
}

#[track_caller]
fn until<T>(mut condition: impl FnMut() -> Option<T>) -> T {
    let mut value = None;
    let poll = || {
        value = condition();
        Ok(value.is_some())
    };
    testkit::until(LIMIT, &std::panic::Location::caller().to_string(), poll).unwrap();
    value.unwrap()
}

/// Returns a port below the ephemeral range that is free for TCP and UDP.
pub(crate) fn free_port() -> u16 {
    until(|| {
        let port = 12_000 + rand::random_range(0..20_000);
        let address = (Ipv6Addr::UNSPECIFIED, port);
        (TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()).then_some(port)
    })
}

/// Returns the raw response to a GET, or `None` if there is none.
fn get(port: u16, host: &str, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response).filter(|a| !a.is_empty())
}

fn status(port: u16, host: &str) -> Option<u16> {
    get(port, host, "/")?.get(9..12)?.parse().ok()
}

fn file(port: u16, respond: &str) -> String {
    format!(
        "listeners:\n  - port: {port}\nhosts:\n  - domain: a.example\n    routes:\n      - path: /\n        respond: {respond}\n"
    )
}

#[test]
fn standalone_mode_reloads_on_sighup_and_rejects_invalid_files() {
    let dir = tempfile::tempdir().unwrap();
    let (path, port) = (dir.path().join("scalws.yaml"), free_port());
    std::fs::write(&path, file(port, "204")).unwrap();
    let admin = dir.path().join("admin.sock");
    let mut process = Process::start(&[
        "--config",
        path.to_str().unwrap(),
        "--admin",
        admin.to_str().unwrap(),
        "--access-log",
        "off",
    ]);
    until(|| status(port, "a.example").filter(|s| *s == 204));
    std::fs::write(&path, file(port, "205")).unwrap();
    process.signal(Signal::HUP);
    until(|| status(port, "a.example").filter(|s| *s == 205));
    std::fs::write(&path, file(port, "9999")).unwrap();
    let response = reload(&admin);
    assert!(response.starts_with("HTTP/1.1 422") && response.contains("respond"), "{response}");
    assert_eq!(status(port, "a.example"), Some(205));
    std::fs::write(&path, file(port, "206")).unwrap();
    assert!(reload(&admin).starts_with("HTTP/1.1 200"));
    assert_eq!(status(port, "a.example"), Some(206));
    process.signal(Signal::TERM);
    assert!(process.ended().success());
    assert_eq!(status(port, "a.example"), None);
}

#[test]
fn a_standalone_file_may_use_one_anchor_500_times() {
    let dir = tempfile::tempdir().unwrap();
    let (path, port) = (dir.path().join("scalws.yaml"), free_port());
    let hosts: String = (0..500).map(|n| format!("  - {{domain: h{n}.example, routes: *routes}}\n")).collect();
    std::fs::write(&path, file(port, "204").replace("routes:", "routes: &routes") + &hosts).unwrap();
    let admin = dir.path().join("admin.sock");
    let _process = Process::start(&["--config", path.to_str().unwrap(), "--admin", admin.to_str().unwrap()]);
    until(|| status(port, "h499.example").filter(|s| *s == 204));
}

#[test]
fn a_standalone_file_may_quote_a_number() {
    let dir = tempfile::tempdir().unwrap();
    let (path, port) = (dir.path().join("scalws.yaml"), free_port());
    std::fs::write(&path, file(port, "'204'")).unwrap();
    let admin = dir.path().join("admin.sock");
    let _process = Process::start(&["--config", path.to_str().unwrap(), "--admin", admin.to_str().unwrap()]);
    until(|| status(port, "a.example").filter(|s| *s == 204));
}

/// `POST /v1/reload` with plain bytes.
fn reload(admin: &Path) -> String {
    let mut stream = std::os::unix::net::UnixStream::connect(admin).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream.write_all(b"POST /v1/reload HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_whole_file_with_pools_certificates_and_redirects_is_live() {
    let dir = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["a.example".to_owned()]).unwrap();
    std::fs::write(dir.path().join("a.crt"), made.cert.pem()).unwrap();
    std::fs::write(dir.path().join("a.key"), made.signing_key.serialize_pem()).unwrap();
    let path = dir.path().join("scalws.yaml");
    let text = r#"
listeners:
  - port: 8080
  - { port: 8443, protocol: tls, unknownName: refuse, defaultCertificate: a }
certificates:
  - { name: a, chain: a.crt, key: a.key }
pools:
  - { name: web, members: ["127.0.0.1:3000", "[::1]:3000"] }
  - { name: grpc, members: ["127.0.0.1:3001"], protocol: h2 }
  - { name: far, dns: { host: far.example, port: 80 } }
hosts:
  - domain: a.example
    certificates: [a]
    routes:
      - path: { exact: /health }
        respond: 200
      - path: { regex: "/v([0-9]+)/(.*)" }
        forward: web
        rewrite: { template: [{ text: / }, { group: 2 }] }
      - path: /api
        method: GET
        headers: [{ name: x-beta, value: { exact: "1" } }]
        forward: [{ pool: web, weight: 9 }, { pool: grpc, weight: 1 }]
        timeouts: { requestMs: 1000 }
        responseHeaders: { set: [[x-a, "1"]] }
      - path: /old
        redirect: { status: 301, path: { prefix: /new } }
      - forward: far
        toHttps: { status: 308, port: 8443 }
  - domain: "*.a.example"
    listeners: [8080]
"#;
    std::fs::write(&path, text).unwrap();
    let Output { status, stdout, stderr } = scalwsd(&["check", path.to_str().unwrap()]).output().unwrap();
    let reported = String::from_utf8_lossy(&stdout).into_owned() + &String::from_utf8_lossy(&stderr);
    assert_eq!((status.code(), reported.contains("everything is live")), (Some(0), true), "{reported}");
}

#[test]
fn a_check_names_each_mistake_in_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("scalws.yaml");
    for (text, code, expected) in [
        ("listeners: []\nmore: 1\n", 2, "more"),
        ("listeners:\n  - port: 0\n", 2, "listeners[0]"),
        ("listeners:\n  - port: 80\n  - port: 80\n", 2, "listeners[1]"),
        ("listeners: []\npools:\n  - { name: a, members: [here] }\n", 2, "here"),
        ("listeners: []\npools:\n  - { name: a }\n", 2, "exactly one of members and dns"),
        ("listeners: []\ncertificates:\n  - { name: a, chain: none.crt, key: none.key }\n", 2, "certificates[0]"),
        ("listeners: []\nhosts:\n  - { domain: 'a b' }\n", 2, "hosts[0]"),
        (
            "listeners:\n  - port: 80\nhosts:\n  - { domain: a, routes: [{ respond: 200, forward: x }] }\n",
            2,
            "routes[0]",
        ),
        ("listeners:\n  - port: 80\nhosts:\n  - { domain: a, routes: [{ forward: x }] }\n", 2, "no pool"),
        ("listeners: {\n", 2, "scalws.yaml"),
    ] {
        std::fs::write(&path, text).unwrap();
        let output = scalwsd(&["check", path.to_str().unwrap()]).output().unwrap();
        let reported = String::from_utf8_lossy(&output.stdout);
        assert_eq!((output.status.code(), reported.contains(expected)), (Some(code), true), "{text}: {reported}");
    }
    let output = scalwsd(&["--config", path.to_str().unwrap()]).output().unwrap();
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("scalws.yaml"));
}

/// Writes a journal with one accepted transaction: a listener and hosts with the given actions.
fn volume(dir: &Path, port: u16, bodies: &[(&str, &str)]) {
    use proxy_api::record::encode_transaction;
    use proxy_api::{Key, Record, Tree, digest};
    let mut puts = vec![(Key::new("listener", &format!("tcp/{port}")), LISTENER.to_owned())];
    for (domain, action) in bodies {
        let host = r#"{"body":{"owner":"t"}}"#.to_owned();
        puts.push((Key::new("host", &format!("tcp/{port}/{domain}")), host));
        let claims = format!(
            r#"{{"listeners":["tcp/{port}"],"host":"{domain}","matches":[{{"path":{{"prefix":"/"}},"key":{{"rank":[1],"created":0,"tie":["t","{domain}",0]}}}}]}}"#
        );
        let fragment = format!(r#"{{"claims":{claims},"body":{{"actions":[{action}]}}}}"#);
        puts.push((Key::new("fragment", &format!("Ingress/t/{domain}/{domain}")), fragment));
    }
    let mut tree = Tree::default();
    let mut lines = Vec::new();
    Record::Journal { id: "j".to_owned() }.encode_into(&mut lines);
    let records: Vec<Record> = puts
        .into_iter()
        .map(|(key, body)| {
            tree.insert(key.clone(), digest::leaf(&key, body.as_bytes()));
            Record::Put { key, secrets: Vec::new().into(), body: body.into() }
        })
        .collect();
    encode_transaction(records, 1, (1, 1), tree.root(), &mut lines);
    Record::Accepted { id: 1 }.encode_into(&mut lines);
    std::fs::write(dir.join("config.jsonl"), lines).unwrap();
}

const LISTENER: &str = r#"{"body":{"protocol":"http"}}"#;
const RESPOND: &str = r#"{"action":{"respond":204}}"#;

/// The process ids of the children of a process.
pub(crate) fn children(parent: u32) -> Vec<Pid> {
    let text = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).unwrap_or_default();
    text.split_whitespace().map(|p| Pid::from_raw(p.parse().unwrap()).unwrap()).collect()
}

/// Returns whether all threads are stopped. The state follows the parenthesized name (proc_pid_stat(5)).
fn is_stopped(pid: Pid) -> bool {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).unwrap();
    tasks.into_iter().all(|task| {
        let stat = std::fs::read_to_string(task.unwrap().path().join("stat")).unwrap();
        stat.rsplit_once(')').unwrap().1.trim_start().starts_with('T')
    })
}

#[test]
fn a_connection_that_waits_while_the_worker_is_killed_is_served_by_the_next_one() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let mut process = Process::start(&["run", "--volume", dir.path().to_str().unwrap(), "--access-log", "off"]);
    until(|| status(port, "a.example").filter(|s| *s == 204));
    let worker = until(|| children(process.0.id()).first().copied());
    // While the worker is stopped, the connection stays in the accept queue.
    rustix::process::kill_process(worker, Signal::STOP).unwrap();
    until(|| is_stopped(worker).then_some(()));
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n\r\n").unwrap();
    rustix::process::kill_process(worker, Signal::KILL).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 204"), "{response:?}");
    assert_ne!(until(|| children(process.0.id()).first().copied()), worker);
    process.signal(Signal::TERM);
    assert!(process.ended().success());
}

/// Starts `scalwsd run` with short timeouts, and returns it with a function that gets the status of a probe.
fn start_with_probes(volume: &Path) -> (Process, impl Fn(&str) -> Option<u16> + use<>) {
    let port = free_port();
    let mut command = scalwsd(&["run", "--volume", volume.to_str().unwrap(), "--probe-port", &port.to_string()]);
    command.env("SCALWS_HANG_TIMEOUT_SECONDS", "4").env("SCALWS_TEST_LOAD_LIMIT_MS", "2000");
    let process = Process(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    (process, move |path: &str| get(port, "probe", path)?.get(9..12)?.parse().ok())
}

#[test]
fn a_proxy_is_ready_only_with_a_configuration_and_an_open_listener() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let admin = dir.path().join("admin.sock");
    let taken = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).unwrap();
    let (_process, probe) = start_with_probes(dir.path());
    assert_eq!(until(|| fetch(&admin, "GET", "/readyz", "")).0, 503);
    assert_eq!([probe("/healthz"), probe("/readyz")], [Some(200), Some(503)]);
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    assert_eq!(fetch(&admin, "POST", "/v1/reload", r#"{"journal":"j","commit":1}"#).unwrap().0, 200);
    assert_eq!(fetch(&admin, "GET", "/readyz", "").unwrap().0, 503);
    drop(taken);
    until(|| probe("/readyz").filter(|status| *status == 200));
    assert_eq!(status(port, "a.example"), Some(204));
}

#[test]
fn a_proxy_is_not_ready_on_a_corrupt_journal_or_with_its_only_listener_quarantined() {
    for is_corrupt in [true, false] {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        volume(dir.path(), port, &[("a.example", RESPOND)]);
        if is_corrupt {
            let mut journal = std::fs::OpenOptions::new().append(true).open(dir.path().join("config.jsonl")).unwrap();
            journal.write_all(b"a later commit, which may have added an allow list\n").unwrap();
        } else {
            let name = format!("tcp/{port}");
            let leaf = proxy_api::digest::leaf(&proxy_api::Key::new("listener", &name), LISTENER.as_bytes());
            let record = serde_json::json!({ "failed_starts": 0, "quarantined": [["listener", name, leaf]] });
            std::fs::write(dir.path().join("startup.json"), record.to_string()).unwrap();
        }
        let _running = start_with_probes(dir.path());
        assert_eq!(until(|| fetch(&dir.path().join("admin.sock"), "GET", "/readyz", "")).0, 503);
        assert_eq!(status(port, "a.example"), None, "corrupt: {is_corrupt}");
    }
}

#[test]
fn a_stopped_worker_is_unready_and_then_replaced_without_closing_its_sockets() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let (process, probe) = start_with_probes(dir.path());
    until(|| probe("/readyz").filter(|status| *status == 200));
    let worker = children(process.0.id())[0];
    rustix::process::kill_process(worker, Signal::STOP).unwrap();
    until(|| probe("/readyz").filter(|status| *status == 503));
    assert_eq!(probe("/healthz"), Some(200), "the kubelet must leave the restart to the supervisor");
    assert_eq!(status(port, "a.example"), Some(204), "the connection waits for the next worker");
    assert_ne!(children(process.0.id()), [worker]);
    until(|| probe("/readyz").filter(|status| *status == 200));
}

#[test]
fn a_terminating_proxy_fails_health_checks_but_serves_for_its_delay_even_after_a_crash() {
    let (dir, port, probe_port) = (tempfile::tempdir().unwrap(), free_port(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let status_of = |port, path| get(port, "127.0.0.1", path)?.get(9..12)?.parse::<u16>().ok();
    let checks = || [(port, "/healthz"), (probe_port, "/readyz"), (probe_port, "/servingz"), (probe_port, "/healthz")];
    let checks = || checks().map(|(port, path)| status_of(port, path).unwrap_or(0));

    // The second process finds the volume as the first, which is killed, has left it.
    for _ in 0..2 {
        let (volume, probe_port) = (dir.path().to_str().unwrap(), probe_port.to_string());
        let process = Process::start(&["run", "--volume", volume, "--probe-port", &probe_port, "--drain-delay", "1h"]);
        until(|| (checks() == [200; 4]).then_some(()));
        process.signal(Signal::TERM);
        until(|| (checks() == [503, 503, 200, 200]).then_some(()));

        rustix::process::kill_process(children(process.0.id())[0], Signal::KILL).unwrap();
        until(|| status(port, "a.example").filter(|status| *status == 204));
        assert_eq!(checks()[..2], [503, 503]);
        drop(process);
        until(|| TcpStream::connect(("127.0.0.1", port)).err());
    }
}

#[test]
fn a_draining_proxy_refuses_new_connections_while_it_waits_for_old_ones() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let mut process = Process::start(&["run", "--volume", dir.path().to_str().unwrap(), "--drain-timeout", "1h"]);
    until(|| status(port, "a.example"));
    // An HTTP/2 connection stays open until its client acknowledges the GOAWAY.
    let mut open = TcpStream::connect(("127.0.0.1", port)).unwrap();
    open.write_all(&crate::overload::preface(0)).unwrap();
    open.read_exact(&mut [0; 9]).unwrap();

    process.signal(Signal::TERM);
    let is_refused = |error: &std::io::Error| error.kind() == std::io::ErrorKind::ConnectionRefused;
    until(|| TcpStream::connect(("127.0.0.1", port)).err().filter(is_refused));
    assert!(process.0.try_wait().unwrap().is_none());
    drop(open);
    assert!(process.ended().success());
}

#[test]
fn a_pause_of_the_whole_machine_does_not_restart_the_worker() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let (process, probe) = start_with_probes(dir.path());
    until(|| probe("/readyz").filter(|status| *status == 200));
    let worker = children(process.0.id())[0];
    rustix::process::kill_process(worker, Signal::STOP).unwrap();
    process.signal(Signal::STOP);
    // sleep: the pause must be longer than the hang timeout.
    std::thread::sleep(Duration::from_secs(5));
    // The supervisor resumes first, so it finds no new heartbeat.
    process.signal(Signal::CONT);
    assert_eq!([probe("/healthz"), probe("/healthz")], [Some(200); 2]);
    rustix::process::kill_process(worker, Signal::CONT).unwrap();
    assert_eq!(status(port, "a.example"), Some(204));
    assert_eq!(children(process.0.id()), [worker]);
}

#[cfg(all(feature = "poison", debug_assertions))]
#[test]
fn accepted_resources_that_panic_or_hang_at_startup_return_503() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let [panic, hang] = ["panic", "hang"].map(|word| {
        format!(r#"{{"action":{{"respond":200}},"responseHeaders":{{"set":[["x-scalws-test-poison","{word}"]]}}}}"#)
    });
    volume(dir.path(), port, &[("a.example", &hang), ("b.example", RESPOND), ("c.example", &panic)]);
    let (_process, probe) = start_with_probes(dir.path());
    until(|| probe("/readyz").filter(|status| *status == 200));
    assert_eq!(["a.example", "b.example", "c.example"].map(|host| status(port, host)), [503, 204, 503].map(Some));
}

#[cfg(all(feature = "poison", debug_assertions))]
#[test]
fn a_long_initial_load_is_not_mistaken_for_a_hang() {
    let dir = tempfile::tempdir().unwrap();
    let slow = r#"{"action":{"respond":200},"responseHeaders":{"set":[["x-scalws-test-poison","hang"]]}}"#;
    volume(dir.path(), free_port(), &[("a.example", slow)]);
    let mut command = scalwsd(&["run", "--volume", dir.path().to_str().unwrap()]);
    command.env("SCALWS_HANG_TIMEOUT_SECONDS", "2").env("SCALWS_TEST_LOAD_LIMIT_MS", "4000");
    let mut process = Process(command.env("TOKIO_WORKER_THREADS", "1").stderr(Stdio::piped()).spawn().unwrap());
    let mut log = std::io::BufReader::new(process.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let first = log.find(|line| line.contains("ERROR")).unwrap();
    assert!(first.contains("reload timed out"), "only the load's own timeout applies: {first}");
}

#[test]
fn a_worker_exits_with_its_parent() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let mut process = Process::start(&["run", "--volume", dir.path().to_str().unwrap(), "--access-log", "off"]);
    until(|| status(port, "a.example"));
    process.signal(Signal::KILL);
    process.ended();
    until(|| status(port, "a.example").is_none().then_some(()));
}

#[test]
fn a_supervised_process_exits_when_stdin_closes() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let mut process = Process::start(&["run", "--supervised", "--volume", dir.path().to_str().unwrap()]);
    until(|| status(port, "a.example"));
    drop(process.0.stdin.take());
    assert!(process.ended().success());
}

#[test]
fn check_prints_each_resource_before_loading_it() {
    let dir = tempfile::tempdir().unwrap();
    volume(dir.path(), 80, &[("a.example", RESPOND), ("b.example", r#"{"action":{"nothing":1}}"#)]);
    let arguments = ["check", "--volume", dir.path().to_str().unwrap(), "--skip", "host/tcp/80/b.example"];
    let output = scalwsd(&arguments).output().unwrap();
    let lines: Vec<serde_json::Value> =
        output.stdout.lines().map(|l| serde_json::from_str(&l.unwrap()).unwrap()).collect();
    let names: Vec<_> = lines.iter().filter_map(|l| l["put"]["name"].as_str()).collect();
    let fragments = ["Ingress/t/a.example/a.example", "Ingress/t/b.example/b.example"];
    assert_eq!(names, ["tcp/80", "tcp/80/a.example", fragments[0], fragments[1]]);
    assert_eq!(lines.last().unwrap()["done"]["loaded"], 4);
    assert_eq!(output.status.code(), Some(1));
}

#[cfg(all(feature = "poison", debug_assertions))]
#[test]
fn check_identifies_the_resource_that_crashes_or_hangs() {
    for (word, signal, code) in [("abort", Some(6), None), ("panic", None, Some(101)), ("hang", Some(6), None)] {
        let dir = tempfile::tempdir().unwrap();
        let deadly = format!(
            r#"{{"action":{{"respond":200}},"responseHeaders":{{"set":[["x-scalws-test-poison","{word}"]]}}}}"#
        );
        volume(dir.path(), 80, &[("a.example", RESPOND), ("b.example", &deadly), ("c.example", RESPOND)]);
        let path = dir.path().to_str().unwrap();
        let mut command = scalwsd(&["check", "--volume", path]);
        let output = command.env("SCALWS_TEST_LOAD_LIMIT_MS", "500").output().unwrap();
        assert_eq!((output.status.signal(), output.status.code()), (signal, code), "{word}");
        let last = output.stdout.lines().last().unwrap().unwrap();
        assert!(last.contains("Ingress/t/b.example/b.example"), "{word}: {last}");
        let skip = ["--skip", "fragment/Ingress/t/b.example/b.example"];
        let output = scalwsd(&["check", "--volume", path, skip[0], skip[1]]).output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{word}");
    }
}

/// A request to the admin API: the status and the body.
pub(crate) fn fetch(admin: &Path, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = std::os::unix::net::UnixStream::connect(admin).ok()?;
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let length = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
    .ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let status = response.get(9..12)?.parse().ok()?;
    Some((status, response.split_once("\r\n\r\n")?.1.to_owned()))
}

/// Returns the start ID reported on an admin socket.
#[cfg(all(feature = "poison", debug_assertions))]
fn start_id(admin: &Path) -> Option<String> {
    let (_, body) = fetch(admin, "GET", "/v1/config", "")?;
    Some(serde_json::from_str::<serde_json::Value>(&body).ok()?["start"].as_str()?.to_owned())
}

/// Appends an unaccepted commit that adds a poisoned fragment.
#[cfg(all(feature = "poison", debug_assertions))]
fn append_poison(dir: &Path, port: u16, word: &str) {
    use proxy_api::record::encode_transaction;
    let path = dir.join("config.jsonl");
    let mut text = std::fs::read(&path).unwrap();
    let mut tree = proxy_api::Replay::of(&text).tree;
    let claims = format!(
        r#"{{"listeners":["tcp/{port}"],"host":"a.example","matches":[{{"path":{{"prefix":"/p"}},"key":{{"rank":[1],"created":0,"tie":["t","p",0]}}}}]}}"#
    );
    let action =
        format!(r#"{{"action":{{"respond":200}},"responseHeaders":{{"set":[["x-scalws-test-poison","{word}"]]}}}}"#);
    let body = bytes::Bytes::from(format!(r#"{{"claims":{claims},"body":{{"actions":[{action}]}}}}"#));
    let key = proxy_api::Key::new("fragment", "Ingress/t/poison/a.example");
    tree.insert(key.clone(), proxy_api::digest::leaf(&key, &body));
    let put = proxy_api::Record::Put { key, secrets: Vec::new().into(), body };
    encode_transaction([put], 2, (1, 2), tree.root(), &mut text);
    std::fs::write(path, text).unwrap();
}

/// Uses one worker thread to show that a hung reload does not block other tasks.
#[cfg(all(feature = "poison", debug_assertions))]
#[test]
fn a_crashing_or_hung_reload_restarts_the_worker_without_blocking_requests() {
    for word in ["abort", "panic", "hang"] {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        volume(dir.path(), port, &[("a.example", RESPOND)]);
        let admin = dir.path().join("admin.sock");
        let arguments = ["run", "--volume", dir.path().to_str().unwrap(), "--access-log", "off"];
        let mut command = scalwsd(&arguments);
        command.env("SCALWS_TEST_LOAD_LIMIT_MS", "3000").env("TOKIO_WORKER_THREADS", "1");
        let _process =
            Process(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        until(|| status(port, "a.example").filter(|s| *s == 204));
        let before = start_id(&admin).unwrap();
        append_poison(dir.path(), port, word);
        let reloading = std::thread::spawn({
            let admin = admin.clone();
            move || fetch(&admin, "POST", "/v1/reload", r#"{"journal":"j","commit":2}"#)
        });
        if word == "hang" {
            // The start of the hang is not observable, so keep sending requests.
            while !reloading.is_finished() && start_id(&admin) == Some(before.clone()) {
                let mut deadline = testkit::Deadline::after(Duration::from_secs(2));
                let put = fetch(&admin, "PUT", "/v1/upstreams/t%2Fs:80%2Ftcp", r#"{"members":["127.0.0.1:9"]}"#);
                // The process may abort before it responds.
                assert!(put.is_none_or(|(status, _)| status == 200));
                let served = status(port, "a.example");
                assert!(served.is_none_or(|status| status == 204));
                assert!(!deadline.has_passed(), "{word}: others waited more than 2 s");
            }
        }
        assert_eq!(reloading.join().unwrap(), None, "{word}: the process exits without responding");
        let after = until(|| start_id(&admin).filter(|id| *id != before));
        assert_ne!(before, after, "{word}: the worker was restarted");
        until(|| status(port, "a.example").filter(|s| *s == 204));
    }
}

#[test]
fn a_process_leaves_no_core_and_cannot_be_traced() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    volume(dir.path(), port, &[("a.example", RESPOND)]);
    let process = Process::start(&["run", "--volume", dir.path().to_str().unwrap(), "--access-log", "off"]);
    until(|| status(port, "a.example"));
    let worker = until(|| children(process.0.id()).first().copied());
    for pid in [process.0.id().to_string(), worker.as_raw_nonzero().to_string()] {
        let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
        let core = limits.lines().find(|l| l.starts_with("Max core file size")).unwrap();
        assert!(core.split_whitespace().filter(|w| *w == "0").count() == 2, "{core}");
    }
}

#[test]
fn an_invalid_rate_limit_store_url_is_not_printed() {
    let url = "rediss://user:hunter2@store.example:port";
    for mode in [&["--config", "scalws.yaml"][..], &["run", "--volume", "volume"]] {
        let with_flag = scalwsd(mode).args(["--rate-limit-store", url]).output().unwrap();
        let with_variable = scalwsd(mode).env("SCALWS_RATE_LIMIT_STORE", url).output().unwrap();
        for output in [with_flag, with_variable] {
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert_eq!(output.status.code(), Some(2), "{text}");
            assert!(text.contains("--rate-limit-store") && text.contains("expected rediss://"), "{text}");
            assert!(!text.contains("hunter2"), "{text}");
        }
    }
}

#[test]
fn help_shows_examples() {
    let output = scalwsd(&["--help"]).output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    assert!(help.contains("Examples:") && help.contains("scalwsd check"), "{help}");
    assert!(!help.lines().any(|line| line.trim_start().starts_with("worker")), "{help}");
    assert!(output.status.signal().is_none());
}

#[test]
fn a_udp_flood_starves_neither_http_nor_other_listeners_nor_other_sources() {
    let (dir, [http, flooded, other]) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| free_port()));
    let (member, path) = (UdpSocket::bind("127.0.0.1:0").unwrap(), dir.path().join("scalws.yaml"));
    member.set_read_timeout(Some(LIMIT)).unwrap();
    let udp = [flooded, other].map(|port| format!("  - {{port: {port}, transport: udp, protocol: raw, pool: p}}\n"));
    let pools = format!("pools: [{{name: p, members: ['{}']}}]\nhosts:", member.local_addr().unwrap());
    std::fs::write(&path, file(http, "204").replace("hosts:", &(udp.concat() + &pools))).unwrap();
    let script = r#"ulimit -n 128 && exec "$0" --config "$1" --access-log off"#;
    let mut command = Command::new("sh");
    command.args(["-c", script, env!("CARGO_BIN_EXE_scalwsd")]).arg(&path).stderr(Stdio::null());
    let _process = Process(command.spawn().unwrap());
    let is_open = |port: u16| {
        let sockets = ["udp", "udp6"].map(|name| std::fs::read_to_string(format!("/proc/net/{name}")));
        sockets.iter().flatten().any(|sockets| sockets.contains(&format!(":{port:04X} 0")))
    };
    until(|| (is_open(flooded) && is_open(other)).then_some(()));
    let bind = |address: [u8; 4]| UdpSocket::bind((std::net::Ipv4Addr::from(address), 0)).unwrap();
    // Returns the address of the flow's socket, which changes if the flow is evicted.
    let flow = |client: &UdpSocket, port| {
        client.send_to(b"?", ("127.0.0.1", port)).unwrap();
        member.recv_from(&mut [0]).unwrap().1
    };
    let client = bind([127, 0, 0, 1]);
    let before = [flow(&client, flooded), flow(&client, other)];
    for _ in 0..250 {
        flow(&bind([127, 0, 0, 2]), flooded);
    }
    assert_eq!([flow(&client, flooded), flow(&client, other)], before, "after a flood from one source");
    for source in 1..=250 {
        flow(&bind([127, 0, 1, source]), flooded);
    }
    assert_eq!(flow(&client, other), before[1], "after a flood from many sources");
    flow(&bind([127, 0, 0, 3]), other);
    let connections: Vec<_> = (0..50).map(|_| TcpStream::connect(("127.0.0.1", http)).unwrap()).collect();
    assert_eq!(status(http, "a.example"), Some(204), "with {} other connections", connections.len());
}

#[test]
fn more_idle_connections_than_descriptors_block_neither_clients_nor_the_admin_api() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let [path, admin] = ["scalws.yaml", "admin.sock"].map(|name| dir.path().join(name));
    std::fs::write(&path, file(port, "204")).unwrap();
    let script = r#"ulimit -n 128 && exec "$0" --config "$1" --admin "$2" --access-log off"#;
    let mut command = Command::new("sh");
    command.args(["-c", script, env!("CARGO_BIN_EXE_scalwsd")]).args([&path, &admin]).stderr(Stdio::null());
    let _process = Process(command.spawn().unwrap());
    until(|| status(port, "a.example"));
    let _idle: Vec<_> = (0..400).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    assert_eq!(status(port, "a.example"), Some(204));
    std::fs::write(&path, file(port, "205")).unwrap();
    assert!(reload(&admin).starts_with("HTTP/1.1 200"));
    assert_eq!(status(port, "a.example"), Some(205));
}
