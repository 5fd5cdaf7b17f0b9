//! Tests orphan handling in a process of its own, because it kills every child of that process.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use scalwsctl::up::orphans;

/// Returns the state and parent of a process (proc_pid_stat(5)), if it exists.
fn state_and_parent(pid: u32) -> Option<(String, u32)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some((fields.next()?.to_owned(), fields.next()?.parse().ok()?))
}

fn until(what: &str, mut condition: impl FnMut() -> bool) {
    testkit::until(Duration::from_secs(20), what, || Ok(condition())).unwrap();
}

/// Starts `command` from a shell that exits immediately, and returns the orphan's PID.
fn orphan(command: &str) -> u32 {
    let script = format!("{command} & echo $!");
    let mut child = Command::new("sh").args(["-c", &script]).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    child.wait().unwrap();
    line.trim().parse().unwrap()
}

#[test]
fn orphans_are_adopted_reaped_and_killed() {
    orphans::adopt().unwrap();
    let me = std::process::id();
    // An exited orphan is reaped unless it is listed as known.
    // It is killed only after the shell has exited, because the shell could otherwise reap it first.
    let exited = orphan("sleep 600 >/dev/null");
    kill_process(Pid::from_raw(exited.cast_signed()).unwrap(), Signal::KILL).unwrap();
    until("the exited orphan is adopted", || state_and_parent(exited) == Some(("Z".to_owned(), me)));
    orphans::reap(&BTreeSet::from([i32::try_from(exited).unwrap()]));
    assert!(state_and_parent(exited).is_some(), "a known child was reaped");
    orphans::reap(&BTreeSet::new());
    assert_eq!(state_and_parent(exited), None);
    // Running orphans are killed together with their descendants.
    let parent = orphan("sh -c 'sleep 600 >/dev/null & sleep 600 >/dev/null' >/dev/null");
    until("the orphan is adopted", || state_and_parent(parent).is_some_and(|(_, parent)| parent == me));
    let children = format!("/proc/{parent}/task/{parent}/children");
    let below = || std::fs::read_to_string(&children).unwrap_or_default();
    until("the orphan has started two processes", || below().split_whitespace().count() == 2);
    let all: Vec<u32> = below().split_whitespace().map(|pid| pid.parse().unwrap()).chain([parent]).collect();
    orphans::reap(&BTreeSet::new());
    assert!(state_and_parent(parent).is_some(), "a running orphan was killed before shutdown");
    orphans::kill_all();
    for pid in all {
        assert_eq!(state_and_parent(pid), None, "{pid} is left");
    }
}
