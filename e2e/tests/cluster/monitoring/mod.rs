//! What people watch: dashboard and alerts in a real Prometheus, the status page in a real browser, and the log.

mod browser;
mod fixture;
mod page;
mod prometheus;
mod queries;

use std::process::Command;

use testkit::not_run;

/// Whether a program is there; if not, `what` is named as not run.
fn has(program: &str, what: &str) -> bool {
    let started = Command::new(program).arg("--version").output();
    started.inspect_err(|error| not_run(what, &format!("{program}: {error}"))).is_ok()
}
