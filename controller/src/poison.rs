//! These test hooks make a task fail, or translation crash or hang.

use std::hint::black_box;
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};
use translate::Change;

/// The annotation whose value is the trigger. A label of this name is the same, but a stand-in keeps it.
pub(crate) const TRIGGER: &str = "test.scalws.io/poison";

/// Acts on the triggers in `changes`. `kill` does what the kernel does when memory runs out. `kill once` needs the file
/// that `SCALWS_TEST_KILL_SWITCH` names, and deletes it. `suspend` lets twice the watchdog's limit pass.
pub(crate) fn trigger(changes: &[Change]) {
    for change in changes {
        let Change::Put(object) = change else { continue };
        let metadata = object.metadata();
        let Some(word) = metadata.annotations.get(TRIGGER).or(metadata.labels.get(TRIGGER)) else { continue };
        let take_switch = || std::fs::remove_file(std::env::var_os("SCALWS_TEST_KILL_SWITCH").unwrap_or_default());
        match word {
            "panic" => panic!("panic caused by a test trigger"),
            "abort" => std::process::abort(),
            "overflow" => recurse(u64::MAX),
            "kill" => drop(kill_process(getpid(), Signal::KILL)),
            "kill once" => drop(take_switch().map(|()| kill_process(getpid(), Signal::KILL))),
            // sleep: time must pass without using CPU time, which is what the watchdog has to tolerate.
            "suspend" => std::thread::sleep(step_limit().unwrap_or_default() * 2),
            "hang" => loop {
                std::hint::spin_loop();
            },
            _ => {}
        }
    }
}

fn recurse(depth: u64) {
    if depth > 0 {
        recurse(black_box(depth - 1));
    }
}

/// Returns the watchdog's limit set by `SCALWS_TEST_STEP_LIMIT_MS`.
pub(crate) fn step_limit() -> Option<Duration> {
    std::env::var("SCALWS_TEST_STEP_LIMIT_MS").ok()?.parse().ok().map(Duration::from_millis)
}

/// Runs `task`, and panics once the file that `SCALWS_TEST_FAIL_TASK` names contains `name`.
pub(crate) async fn fail_on_request<T>(name: &str, task: impl Future<Output = T>) -> T {
    let requested = async {
        let Some(path) = std::env::var_os("SCALWS_TEST_FAIL_TASK") else { return std::future::pending().await };
        while !std::fs::read_to_string(&path).is_ok_and(|text| text == name) {
            // sleep: polls a file that another process writes.
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        exit = task => exit,
        () = requested => panic!("panic caused by a test trigger"),
    }
}
