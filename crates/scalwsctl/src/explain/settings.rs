//! Explains the settings of a route that do not affect where a request goes: header changes, timeouts and retries.

use config::{Action, ForwardAction, HeaderChanges, RouteAction, Share};

use super::{Explainer, Stage};

impl Explainer<'_> {
    pub(super) fn settings(&mut self, route: &RouteAction) {
        self.headers("response", &route.response_headers);
        let Action::Forward(forward) = &route.action else { return };
        self.headers("request", &forward.request_headers);
        for (share, changes) in forward.shares.iter().zip(&forward.options.share_changes) {
            let Share::Pool { name, .. } = share else { continue };
            let pool = self.resources.pool(name).name;
            self.headers(&format!("request to {pool}"), &changes.request_headers);
            self.headers(&format!("response from {pool}"), &changes.response_headers);
        }
        let timeouts = &forward.timeouts;
        for (name, limit) in [
            ("request", timeouts.request_ms),
            ("backend request", timeouts.attempt_ms),
            ("connect", timeouts.connect_ms),
            ("send", timeouts.send_ms),
            ("idle", timeouts.idle_ms),
        ] {
            if let Some(limit) = limit.filter(|limit| *limit > 0) {
                self.record(Stage::Timeouts, name, &[], format!("{limit} ms"));
            }
        }
        self.retries(forward);
    }

    /// Omits the values, which may be credentials.
    fn headers(&mut self, message: &str, HeaderChanges { remove, set, add }: &HeaderChanges) {
        let mut changes: Vec<_> = remove.iter().map(|name| format!("removes {name}")).collect();
        changes.extend(set.iter().map(|(name, _)| format!("sets {name}")));
        changes.extend(add.iter().map(|(name, _)| format!("adds {name}")));
        if !changes.is_empty() {
            self.record(Stage::Headers, message, &[], changes.join(", "));
        }
    }

    fn retries(&mut self, ForwardAction { retries, options, .. }: &ForwardAction) {
        let retry = &options.retry;
        let failures = [(retry.on_error, "a connection error"), (retry.on_timeout, "a timeout")];
        let mut causes: Vec<_> = failures.iter().filter(|(is_on, _)| *is_on).map(|(_, it)| (*it).to_owned()).collect();
        causes.extend(retry.on_status.iter().map(|status| format!("status {status}")));
        if *retries > 0 && !causes.is_empty() {
            let backoff =
                if retry.backoff_ms > 0 { format!("; backoff {} ms", retry.backoff_ms) } else { String::new() };
            self.record(
                Stage::Retries,
                format!("up to {retries}"),
                &[],
                format!("after {}{backoff}", causes.join(", ")),
            );
        }
    }
}
