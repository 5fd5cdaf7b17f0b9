//! Collects the durations of all tests that this process runs, for the summary of `ci` and `nightly`.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The number of tests in the summary.
const LISTED: usize = 20;

static DURATIONS: Mutex<Vec<(Duration, String)>> = Mutex::new(Vec::new());

/// Records the wall time of a finished test.
pub(crate) fn record(name: String, duration: Duration) {
    DURATIONS.lock().unwrap_or_else(PoisonError::into_inner).push((duration, name));
}

/// Lists the slowest tests so far, slowest first. The text is empty if no test ran.
pub(crate) fn summary() -> String {
    let mut durations = DURATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    if durations.is_empty() {
        return String::new();
    }

    durations.sort();
    let mut summary = String::from("\nThe slowest tests:\n");
    for (duration, name) in durations.iter().rev().take(LISTED) {
        summary += &format!("  {:>6.1} s  {name}\n", duration.as_secs_f64());
    }
    summary
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[test]
    fn the_twenty_slowest_tests_are_listed_slowest_first() {
        for seconds in (16..=30).chain(1..16) {
            super::record(format!("test{seconds}"), Duration::from_secs(seconds));
        }

        let summary = super::summary();
        let listed: Vec<_> = summary.lines().skip(2).map(str::trim).collect();
        let expected: Vec<_> = (11..=30).rev().map(|seconds| format!("{seconds}.0 s  test{seconds}")).collect();
        assert_eq!(listed, expected);
    }
}
