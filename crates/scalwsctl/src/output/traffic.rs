//! Has the wording that all traffic views share.

use traffic_views::{Backend, Coverage, FAILURE_WINDOW_S};

/// Explains why the private fields of a view are missing.
pub(crate) const REDACTED: &str =
    "paths, client addresses and causes are hidden; they need a token that is not bound to a pod";

/// Returns how far back the proxies remember failures, such as `the last 10 minutes`.
pub(crate) fn failure_window() -> String {
    format!("the last {} minutes", FAILURE_WINDOW_S / 60)
}

/// Formats a count, such as `1 proxy` or `2 proxies`.
pub(crate) fn proxies(number: usize) -> String {
    if number == 1 { "1 proxy".to_owned() } else { format!("{number} proxies") }
}

/// Names the pod and its address, or the Service if no endpoint was chosen. The result is not sanitized.
pub(crate) fn backend(backend: &Backend) -> String {
    match (&backend.pod, backend.address) {
        (Some(pod), Some(address)) => format!("{pod} ({address})"),
        (None, Some(address)) => address.to_string(),
        (_, None) => backend.service.clone().unwrap_or_default(),
    }
}

/// Says that no proxy serves `subject`, or which proxies its view lacks.
pub(crate) fn coverage_notes(coverage: Coverage, subject: &str) -> Vec<String> {
    if coverage.proxies > 0 {
        return missing_proxies(coverage);
    }
    // A misspelled object is an error, but the leader cannot tell a misspelled namespace from an empty one.
    if subject.starts_with("namespace ") {
        return vec![format!("no proxy serves an Ingress or a route of {subject}; check the name")];
    }
    vec!["no proxy serves these requests".to_owned()]
}

/// Says which proxies a view lacks. The list is empty if the view has all of them.
pub(crate) fn missing_proxies(coverage: Coverage) -> Vec<String> {
    let mut notes = Vec::new();
    if coverage.asked < coverage.proxies {
        notes.push(format!(
            "asked {} of {}; the others are outside the sample, disconnected or of an older release",
            coverage.asked,
            proxies(coverage.proxies)
        ));
    }
    if coverage.responded < coverage.asked {
        notes.push(format!("{} of {} did not respond", coverage.asked - coverage.responded, proxies(coverage.asked)));
    }
    notes
}
