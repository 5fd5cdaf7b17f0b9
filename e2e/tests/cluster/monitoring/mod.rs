//! These tests check the dashboard and alerts in Prometheus, the status page in a browser, and the log format.

mod canary_checks;
mod fixture;
mod forgery;
mod nightly;
mod outages;
mod page;
pub(crate) mod prometheus;
mod queries;

use std::process::Command;

use testkit::not_run;

/// Returns whether a tool is installed, and otherwise reports `what` as not run.
pub(crate) fn has(program: &str, what: &str) -> bool {
    let started = Command::new(program).arg("--version").output();
    started.inspect_err(|error| not_run(what, &format!("{program}: {error}"))).is_ok()
}
