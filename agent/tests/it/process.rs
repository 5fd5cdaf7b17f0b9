//! Starts the `scalws-agent` binary.

use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, SystemTime};

use pki::join_token::{Claims, JoinKey};
use push::fleet::FleetChange;
use push::server_session::{Event, Role};

fn agent() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_scalws-agent"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Returns a temporary directory on tmpfs.
fn volume() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").expect("/dev/shm is a tmpfs on every machine that runs these tests")
}

fn end(mut child: Child) -> Output {
    testkit::until(Duration::from_secs(10), "it exits", || Ok(child.try_wait()?.is_some())).unwrap();
    child.wait_with_output().unwrap()
}

#[test]
fn a_supervised_agent_disables_core_dumps_and_exits_when_stdin_closes() {
    let (certificate, ca) = crate::fake_controller::ca();
    let accepting = crate::fake_controller::Controller::replica(&ca, "127.0.0.1", 1, Role::Leading, 5_000);
    accepting.handler.fleet.publish(FleetChange::default());
    let dir = volume();
    let mut child = agent()
        .args(["--supervised", "--name", "replica-0", "--volume"])
        .arg(dir.path())
        .arg("--admin")
        .arg(dir.path().join("admin.sock"))
        .args(accepting.agent_args(dir.path(), &certificate))
        .spawn()
        .unwrap();
    let welcomed = || Ok(accepting.has_event(|event| matches!(event, Event::Welcomed)));
    testkit::until(Duration::from_secs(10), "the agent connects", welcomed).unwrap();
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", child.id())).unwrap();
    let cores = limits.lines().find(|line| line.starts_with("Max core file size")).unwrap();
    assert_eq!(cores.split_whitespace().nth(4), Some("0"), "{cores}");
    drop(child.stdin.take());
    let output = end(child);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn auto_restart_replaces_a_stopped_or_killed_agent() {
    use rustix::process::{Pid, Signal, kill_process};
    let (certificate, ca) = crate::fake_controller::ca();
    let accepting = crate::fake_controller::Controller::replica(&ca, "127.0.0.1", 1, Role::Leading, 5_000);
    accepting.handler.fleet.publish(FleetChange::default());
    let dir = volume();
    std::fs::write(dir.path().join("config.jsonl"), "garbage\n").unwrap();
    let mut command = agent();
    command.env("SCALWS_HANG_TIMEOUT_SECONDS", "3").arg("--auto-restart").arg("--volume").arg(dir.path());
    command.arg("--admin").arg(dir.path().join("admin.sock")).args(accepting.agent_args(dir.path(), &certificate));
    let supervisor = command.spawn().unwrap();
    let welcomed = || Ok(accepting.has_event(|event| matches!(event, Event::Welcomed)));
    for signal in [Signal::STOP, Signal::KILL] {
        testkit::until(Duration::from_secs(20), "the agent connects", welcomed).unwrap();
        let children = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", supervisor.id())).unwrap();
        accepting.handler.events.lock().unwrap().clear();
        kill_process(Pid::from_raw(children.trim().parse().unwrap()).unwrap(), signal).unwrap();
    }
    testkit::until(Duration::from_secs(20), "the agent connects", welcomed).unwrap();
    kill_process(Pid::from_child(&supervisor), Signal::TERM).unwrap();
    let output = end(supervisor);
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && log.matches("restarting it").count() == 2, "{log}");
    assert_eq!(log.matches("journal is damaged").count(), 1, "only the first worker finds the damage: {log}");
    assert!(dir.path().join("keys").exists(), "scalwsd may still need the keys");
}

#[test]
fn startup_requires_a_memory_backed_volume_and_a_controller() {
    // /proc is neither tmpfs nor ramfs.
    let output = agent()
        .args(["--controller=c", "--ca-file=c", "--token=t", "--volume=/proc", "--admin=/proc/a.sock"])
        .output()
        .unwrap();
    assert!(!output.status.success());
    let reported = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(reported.contains("not memory-backed"), "{reported}");
    let dir = volume();
    let output = agent().arg("--volume").arg(dir.path()).args(["--admin", "a.sock"]).output().unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("--controller"));
}

/// One controller address serves, and the other is unreachable.
#[test]
fn enrolls_with_a_join_token_and_exits_on_sigterm() {
    let (certificate, ca) = crate::fake_controller::ca();
    let accepting = crate::fake_controller::Controller::replica(&ca, "127.0.0.1", 1, Role::Leading, 5_000);
    accepting.handler.fleet.publish(FleetChange::default());
    let dir = volume();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    let claims = Claims { agent: crate::fake_controller::identity(), not_after: now + 60 };
    let token = JoinKey::of(&ca.load()).issue(&claims).unwrap();
    let (token_file, ca_file) = (dir.path().join("token"), dir.path().join("ca.crt"));
    std::fs::write(&ca_file, certificate).unwrap();
    let start = || {
        let port = |address: &str| address.rsplit_once(':').unwrap().1.to_owned();
        let mut command = agent();
        command.args(["--controller", "127.0.0.7", "--controller", "localhost", "--enroll-port"]);
        command.arg(port(&accepting.addresses.enroll)).arg("--push-port").arg(port(&accepting.addresses.push));
        command.arg("--ca-file").arg(&ca_file).arg("--token").arg(&token_file);
        command.arg("--volume").arg(dir.path()).arg("--admin").arg(dir.path().join("admin.sock")).arg("--scalwsd");
        command.arg("/nonexistent/scalwsd").spawn().unwrap()
    };
    // A wrong path fails at startup.
    let output = end(start());
    let reported = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && reported.contains("token"), "{reported}");

    std::fs::write(&token_file, format!("{}\n", *token)).unwrap();
    for signal in [rustix::process::Signal::TERM, rustix::process::Signal::INT] {
        accepting.handler.events.lock().unwrap().clear();
        let mut child = start();
        // Closing stdin does not stop an unsupervised agent.
        drop(child.stdin.take());
        let served = testkit::until(Duration::from_secs(10), "it is served", || {
            assert!(child.try_wait()?.is_none(), "it exited by itself");
            Ok(accepting.has_event(|event| matches!(event, Event::Welcomed)))
        });
        served.unwrap();
        rustix::process::kill_process(rustix::process::Pid::from_child(&child), signal).unwrap();
        let output = end(child);
        let reported = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(0), "{reported}");
        assert!(!reported.contains(&**token), "the token is in the log");
    }
}

#[test]
fn its_help_shows_examples() {
    let output = agent().arg("--help").output().unwrap();
    let reported = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success());
    for word in ["--volume", "--admin", "--status-socket", "--controller", "--token", "Examples:", "curl --unix-socket"]
    {
        assert!(reported.contains(word), "{word} in {reported}");
    }
}
