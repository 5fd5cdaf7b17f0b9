//! Tests use these functions to choose their size and to report what they skipped.

use std::io::Write;

/// Returns whether `SCALWS_NIGHTLY=1` is set, as it is by `cargo xtask nightly`.
pub fn nightly() -> bool {
    std::env::var_os("SCALWS_NIGHTLY").is_some_and(|value| value == "1")
}

/// Returns `full` in a nightly run and `short` otherwise.
pub fn scaled<T>(short: T, full: T) -> T {
    if nightly() { full } else { short }
}

/// Reports that this machine cannot run a test or a part of it. CI treats such a report as a failure.
pub fn not_run(what: &str, why: &str) {
    // The test harness would capture `eprintln!` and discard it for a passing test.
    let _ = writeln!(std::io::stderr(), "not run: {what} ({why})");
}
