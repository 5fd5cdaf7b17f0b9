//! Renders what went wrong with the requests of an object or a namespace.

use std::time::{Duration, SystemTime};

use traffic_views::{FailureGroup, RecentFailures};

use super::columns::{self, Cell, Style, cell, styled};
use super::{Paint, format_duration, sanitize, traffic};

/// The number of groups, and of ejected endpoints, that are listed unless the output is wide.
const LISTED_MAX: usize = 10;

/// Renders the failures of `subject`. Those of other objects name their object.
pub(crate) fn render(view: &RecentFailures, subject: &str, now: SystemTime, wide: bool, paint: Paint) -> String {
    let failures = &view.failures;
    let listed = if wide { usize::MAX } else { LISTED_MAX };
    let mut groups: Vec<&FailureGroup> = failures.groups.iter().collect();
    // Denials are often many and intended, so they must not displace a failing pod.
    groups.sort_by_key(|group| is_denial(group));
    groups.truncate(listed);

    let mut out = String::new();
    if !groups.is_empty() {
        out += &paint.strong(&format!("Failed and slow requests in {}", traffic::failure_window()).to_uppercase());
        out += &format!("\n{}", table(&groups, subject, now, paint));
    } else if failures.omitted == 0 && view.coverage.responded > 0 {
        // The requests that a policy denies count for their route.
        let noun = if subject.starts_with("RoutePolicy/") { "login callback" } else { "request" };
        let is_partial = view.coverage.responded < view.coverage.proxies;
        let extent = if is_partial { " on the proxies that responded" } else { "" };
        out += &format!("No {noun} failed or was slow in {}{extent}.\n", traffic::failure_window());
    } else if failures.omitted == 0 {
        out += "Recent failures are unknown.\n";
    }

    for ejection in failures.ejections.iter().take(listed) {
        let backend = traffic::backend(&ejection.backend);
        let all = traffic::proxies(view.coverage.responded);
        let line = format!("{backend} on {} of {all}, after {}", ejection.proxies, ejection_cause(&ejection.reason));
        out += &format!("{}: {}\n", paint.bad("Ejected"), sanitize(&line));
    }

    let unlisted = failures.groups.len().saturating_sub(listed) + failures.ejections.len().saturating_sub(listed);
    if unlisted > 0 {
        out += &format!("and {unlisted} more (-o wide)\n");
    }
    for note in notes(view, subject) {
        out += &format!("{}: {note}\n", paint.warn("Note"));
    }
    out
}

fn ejection_cause(reason: &str) -> String {
    match reason {
        "timeout" => "repeated timeouts".to_owned(),
        "reset" => "connections that ended without a valid response".to_owned(),
        "5xx" => "repeated 5xx responses".to_owned(),
        other => format!("failures with the reason {other}"),
    }
}

fn is_denial(group: &FailureGroup) -> bool {
    matches!(group.status, Some(400..500)) && group.grpc_status.is_none()
}

/// Renders a row for each group, with its latest example on the next line.
fn table(groups: &[&FailureGroup], subject: &str, now: SystemTime, paint: Paint) -> String {
    let with_objects = groups.iter().any(|group| group.object != subject);
    let rows: Vec<_> = groups.iter().map(|group| row(group, with_objects, now)).collect();
    let table = columns::render(["COUNT", "LATEST", "STATUS", "REASON", "BACKEND", "OBJECT"], &rows, paint);

    let mut lines = table.lines();
    let mut out = format!("{}\n", lines.next().unwrap_or_default());
    for (line, group) in lines.zip(groups) {
        out += &format!("{line}\n       latest: {}\n", sanitize(&example(group)));
    }
    out
}

fn row(group: &FailureGroup, with_object: bool, now: SystemTime) -> [Cell; 6] {
    let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let age = since_epoch.saturating_sub(Duration::from_millis(group.example.time_ms));
    let status = match (&group.grpc_status, group.status) {
        (Some(name), _) => format!("gRPC {name}"),
        (None, Some(status)) => status.to_string(),
        (None, None) => "retried".to_owned(),
    };
    let is_mild = group.status.is_none() || group.reason == FailureGroup::SLOW || is_denial(group);
    let style: Style = if is_mild { Paint::warn } else { Paint::bad };

    [
        cell(&group.count.to_string()),
        cell(&format!("{} ago", format_duration(age.max(Duration::from_secs(1))))),
        styled(&status, style),
        styled(&group.reason, style),
        cell(&traffic::backend(&group.backend)),
        cell(if with_object { &group.object } else { "" }),
    ]
}

fn example(group: &FailureGroup) -> String {
    let example = &group.example;
    let cause = match (group.reason.as_str(), &example.cause) {
        (FailureGroup::SLOW, _) => format!("took {}; ", format_duration(Duration::from_millis(example.duration_ms))),
        (_, Some(cause)) => format!("{cause}; "),
        (FailureGroup::BACKEND, None) => "the backend itself responded with this status; ".to_owned(),
        (_, None) => String::new(),
    };
    let path = example.path.as_ref().map(|path| format!("path {path}, ")).unwrap_or_default();
    format!("{cause}{path}request ID {}", example.request_id)
}

/// Says what the view lacks.
fn notes(view: &RecentFailures, subject: &str) -> Vec<String> {
    let mut notes = traffic::coverage_notes(view.coverage, subject);
    if view.failures.omitted > 0 {
        notes.push(format!(
            "the proxies had no room for {} more; `scalwsctl tail` shows new ones",
            view.failures.omitted
        ));
    }
    if view.redacted && !view.failures.groups.is_empty() {
        notes.push(traffic::REDACTED.to_owned());
    }
    notes
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const WEB: &str = "Ingress/shop/web";

    fn rendered(view: Value, wide: bool) -> String {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        render(&serde_json::from_value(view).unwrap(), WEB, now, wide, Paint::plain())
    }

    fn coverage(proxies: usize, asked: usize, responded: usize) -> Value {
        json!({ "proxies": proxies, "asked": asked, "responded": responded })
    }

    #[test]
    fn each_kind_of_failure_shows_its_pod_and_cause() {
        let pod = json!({ "service": "shop/web", "address": "10.0.0.1:8080", "pod": "web-1" });
        let group = |count: u64, status: Option<u16>, reason: &str, backend: &Value, cause: Option<&str>| {
            let example =
                json!({ "timeMs": 97_000, "durationMs": 3_000, "requestId": "r1", "path": "/a", "cause": cause });
            json!({ "object": WEB, "count": count, "status": status, "reason": reason, "backend": backend, "example": example })
        };
        let mut grpc = group(2, Some(200), "backend_error", &json!({ "address": "[::1]:90" }), None);
        grpc["grpcStatus"] = json!("INTERNAL");
        let groups = [
            group(500, Some(429), "rate", &json!({}), Some("a rate limit")),
            group(9, Some(502), "upstream_error", &pod, Some("reset")),
            group(7, None, "upstream_connect", &pod, Some("refused")),
            group(4, Some(200), "slow", &pod, None),
            group(3, Some(503), "no_endpoints", &json!({ "service": "shop/api" }), None),
            grpc,
        ];
        let ejections = json!([{ "backend": pod, "reason": "reset", "proxies": 1 }]);

        let expected = "\
FAILED AND SLOW REQUESTS IN THE LAST 10 MINUTES
COUNT  LATEST    STATUS         REASON            BACKEND
9      3.0s ago  502            upstream_error    web-1 (10.0.0.1:8080)
       latest: reset; path /a, request ID r1
7      3.0s ago  retried        upstream_connect  web-1 (10.0.0.1:8080)
       latest: refused; path /a, request ID r1
4      3.0s ago  200            slow              web-1 (10.0.0.1:8080)
       latest: took 3.0s; path /a, request ID r1
3      3.0s ago  503            no_endpoints      shop/api
       latest: path /a, request ID r1
2      3.0s ago  gRPC INTERNAL  backend_error     [::1]:90
       latest: the backend itself responded with this status; path /a, request ID r1
500    3.0s ago  429            rate
       latest: a rate limit; path /a, request ID r1
Ejected: web-1 (10.0.0.1:8080) on 1 of 2 proxies, after connections that ended without a valid response
";
        let view = json!({ "groups": groups, "ejections": ejections, "coverage": coverage(2, 2, 2) });
        assert_eq!(rendered(view, false), expected);
    }

    #[test]
    fn only_proxies_that_responded_can_say_that_nothing_failed() {
        let text = |coverage| rendered(json!({ "coverage": coverage }), false);
        assert_eq!(text(coverage(2, 2, 2)), "No request failed or was slow in the last 10 minutes.\n");
        for partial in [coverage(2, 2, 1), coverage(2, 1, 1)] {
            assert!(text(partial).contains(" 10 minutes on the proxies that responded.\nNote: "));
        }
        assert_eq!(text(coverage(2, 2, 0)), "Recent failures are unknown.\nNote: 2 of 2 proxies did not respond\n");
        assert_eq!(text(coverage(0, 0, 0)), "Recent failures are unknown.\nNote: no proxy serves these requests\n");
    }

    #[test]
    fn a_namespace_that_no_proxy_serves_may_be_misspelled() {
        let view = serde_json::from_value(json!({ "coverage": coverage(0, 0, 0) })).unwrap();
        let text = render(&view, "namespace shpo", SystemTime::now(), false, Paint::plain());
        assert!(text.ends_with("no proxy serves an Ingress or a route of namespace shpo; check the name\n"), "{text}");
    }

    #[test]
    fn a_policy_speaks_only_for_its_login_callbacks() {
        let view = serde_json::from_value(json!({ "coverage": coverage(1, 1, 1) })).unwrap();
        let text = render(&view, "RoutePolicy/shop/sso", SystemTime::now(), false, Paint::plain());
        assert!(text.starts_with("No login callback failed"), "{text}");
    }

    #[test]
    fn everything_that_is_left_out_is_mentioned() {
        let groups = vec![json!({ "object": "RoutePolicy/shop/login" }); 12];
        let view = json!({ "groups": groups, "omitted": 40, "redacted": true, "coverage": coverage(200, 128, 125) });
        let text = rendered(view.clone(), false);
        for note in ["and 2 more", "no room for 40", "asked 128 of 200", "3 of 128 proxies did not", "are hidden"] {
            assert!(text.contains(note), "{note}: {text}");
        }
        assert_eq!(rendered(view, true).matches("RoutePolicy/shop/login").count(), 12);
    }

    #[test]
    fn text_from_a_proxy_stays_text() {
        let text = "a\x1b[2J\u{9b}\r\n\u{202e}";
        let backend = json!({ "pod": text, "address": "10.0.0.1:80" });
        let example = json!({ "timeMs": u64::MAX, "requestId": text, "path": text, "cause": text });
        let group =
            json!({ "object": text, "reason": text, "grpcStatus": text, "backend": backend, "example": example });
        let ejection = json!({ "backend": { "service": text }, "reason": text });
        let output = rendered(json!({ "groups": [group], "ejections": [ejection] }), true);
        assert_eq!(output.matches(&sanitize(text)).count(), 9, "{output:?}");
        assert!(!output.contains('\x1b'), "{output:?}");
    }
}
