//! Tests the limits of the views, with a clock that the tests set.

use std::net::SocketAddr;
use std::time::Duration;

use traffic_views::{Failures, Filter, REPORT_BYTES_MAX, Scope, Subject, WATCH_LEASE_MS, Watch};

use super::failures::{GROUPS_MAX, IDLE_MS, RESERVED_GROUPS};
use super::*;

const WINDOW_MS: u64 = traffic_views::FAILURE_WINDOW_S * 1_000;

fn successful(object: &str, port: usize) -> Finished<'_> {
    Finished {
        namespace: object.split('/').nth(1).unwrap(),
        object,
        service: Some("t/web"),
        id: "id",
        method: "GET",
        path: "/cart/1",
        client: [192, 0, 2, 1].into(),
        reason: None,
        outcome: Outcome {
            address: Some(SocketAddr::from(([10, 0, 0, 1], port as u16))),
            status: Some(200),
            grpc_status: None,
            failure: None,
            cause: None,
            duration: Duration::from_millis(20),
            latency: Duration::from_millis(10),
        },
        earlier_attempts: &[],
    }
}

fn failed<'a>(object: &'a str, port: usize, reason: &'static str, class: Class) -> Finished<'a> {
    let mut request = successful(object, port);
    request.outcome.status = Some(502);
    request.outcome.failure = Some(Failure { reason, class });
    request
}

fn fail(views: &Views, object: &str, ports: std::ops::Range<usize>, now_ms: u64) {
    for port in ports {
        views.record(&failed(object, port, "upstream_error", Class::ServerError), now_ms);
    }
}

fn scope(namespace: &str, objects: &[&str]) -> Scope {
    Scope { namespace: namespace.to_owned(), objects: objects.iter().map(ToString::to_string).collect() }
}

fn report(views: &Views, query: &Query, now_ms: u64) -> Report {
    let report = views.report(query, vec![Vec::new(); query.failures.len()], now_ms);
    assert!(serde_json::to_vec(&report).unwrap().len() <= REPORT_BYTES_MAX);
    report
}

fn failures(views: &Views, scope: Scope, now_ms: u64) -> Failures {
    report(views, &Query { failures: vec![scope], ..Query::default() }, now_ms).failures.remove(0)
}

/// Returns the number of groups, and of omitted failures.
fn size(views: &Views, scope: Scope, now_ms: u64) -> (usize, u64) {
    let failures = failures(views, scope, now_ms);
    (failures.groups.len(), failures.omitted)
}

fn watching(watches: impl IntoIterator<Item = (Scope, Subject)>) -> Query {
    let watches = watches.into_iter().zip(0..).map(|((scope, subject), id)| Watch { id, scope, subject });
    Query { watches: watches.collect(), ..Query::default() }
}

fn all_requests(namespace: &str) -> (Scope, Subject) {
    (scope(namespace, &[]), Subject::Requests(Filter::default()))
}

#[test]
fn counts_age_out_by_the_minute_and_an_empty_table_is_freed() {
    let views = Views::default();
    for now_ms in [0, 1, 300_000] {
        fail(&views, "Ingress/a/web", 0..1, now_ms);
    }
    for (now_ms, expected) in [(WINDOW_MS - 1, vec![3]), (WINDOW_MS, vec![1]), (WINDOW_MS + 300_000, vec![])] {
        let groups = failures(&views, scope("a", &[]), now_ms).groups;
        assert_eq!(Vec::from_iter(groups.iter().map(|group| group.count)), expected);

        views.sweep(|| ["a".to_owned()].into(), now_ms);
        assert_eq!(views.tables.read().len(), expected.len());
    }
}

#[test]
fn the_example_changes_at_most_once_a_second() {
    let views = Views::default();
    for (now_ms, id, expected) in [(0, "a", "a"), (999, "b", "a"), (1_000, "c", "c")] {
        views.record(&Finished { id, ..failed("Ingress/a/web", 0, "rate", Class::ClientError) }, now_ms);
        assert_eq!(failures(&views, scope("a", &[]), now_ms).groups[0].example.request_id, expected);
    }
}

#[test]
fn a_full_table_counts_further_failures_and_replaces_idle_groups() {
    let views = Views::default();
    fail(&views, "Ingress/a/web", 0..GROUPS_MAX, 0);
    assert_eq!(size(&views, scope("a", &[]), 0), (GROUPS_MAX, 0));

    fail(&views, "Ingress/a/web", 100..110, IDLE_MS - 1);
    assert_eq!(size(&views, scope("a", &[]), IDLE_MS), (GROUPS_MAX, 10));

    fail(&views, "Ingress/a/web", 200..201, IDLE_MS);
    let later = failures(&views, scope("a", &[]), WINDOW_MS);
    assert_eq!((later.groups.len(), later.omitted), (1, 0));
    assert_eq!(later.groups[0].backend.address.unwrap().port(), 200);
}

#[test]
fn a_noisy_object_or_reason_leaves_room_for_the_others() {
    let views = Views::default();
    for _ in 0..3 {
        fail(&views, "Ingress/a/noisy", 0..1_000, 0);
        fail(&views, "Ingress/a/quiet", 0..5, 0);
        views.record(&failed("Ingress/a/noisy", 0, "rate", Class::ClientError), 0);
    }
    assert_eq!(size(&views, scope("a", &["Ingress/a/quiet"]), 0), (5, 0));

    let noisy = failures(&views, scope("a", &["Ingress/a/noisy"]), 0);
    assert!(noisy.groups.iter().any(|group| group.reason == "rate" && group.count == 3));
    assert_eq!(noisy.groups.iter().map(|group| group.count).sum::<u64>() + noisy.omitted, 3_003);
}

#[test]
fn thousands_of_namespaces_share_a_bounded_table_and_none_displaces_another() {
    let views = Views::default();
    let namespaces = 2_000;
    for number in 0..namespaces {
        fail(&views, &format!("Ingress/{number}/web"), 0..if number < 200 { GROUPS_MAX } else { 6 }, 0);
    }
    let sizes: Vec<_> = (0..namespaces).map(|number| size(&views, scope(&number.to_string(), &[]), 0).0).collect();
    assert_eq!((sizes[0], sizes[namespaces - 1]), (GROUPS_MAX, RESERVED_GROUPS));
    assert_eq!(sizes.iter().sum::<usize>(), SHARED_GROUPS + namespaces * RESERVED_GROUPS);

    // Deleted namespaces return their groups.
    views.sweep(|| ["1999".to_owned()].into(), 0);
    fail(&views, "Ingress/1999/web", 0..GROUPS_MAX, 0);
    assert_eq!([size(&views, scope("0", &[]), 0).0, size(&views, scope("1999", &[]), 0).0], [0, GROUPS_MAX]);
}

#[test]
fn only_server_errors_make_an_object_fail_and_the_worst_come_first() {
    let views = Views::default();
    for number in 1..=30 {
        fail(&views, &format!("Ingress/{number}/web"), 0..number, 0);
    }
    views.record(&failed("Ingress/30/web", 0, "no_endpoints", Class::ServerError), 0);
    for class in [Class::ClientError, Class::Retried, Class::Slow].repeat(50) {
        views.record(&failed("Ingress/30/other", 0, "upstream_error", class), 0);
    }

    let objects = report(&views, &Query { failing_objects: true, ..Query::default() }, 0).failing_objects;
    assert_eq!((&*objects[0].object, &*objects[0].reason, objects[0].count), ("Ingress/30/web", "upstream_error", 31));
    assert_eq!((objects.len(), objects[19].count), (20, 11));
}

#[test]
fn the_failing_objects_of_one_namespace_leave_room_for_the_others() {
    let views = Views::default();
    for number in 0..30 {
        fail(&views, &format!("Ingress/loud/{number}"), 0..2, 0);
    }
    fail(&views, "Ingress/quiet/web", 0..1, 0);

    let objects = report(&views, &Query { failing_objects: true, ..Query::default() }, 0).failing_objects;
    assert_eq!((objects.len(), &*objects[5].object), (6, "Ingress/quiet/web"));
}

#[test]
fn a_watch_records_only_during_its_lease_and_a_report_drains_it() {
    let views = Views::default();
    let query = watching([all_requests("a")]);
    let recorded = |now_ms| report(&views, &query, now_ms).watches.first().map(|watch| watch.requests.len());
    assert!(!views.is_watched());
    assert_eq!(recorded(0), None);

    for object in ["Ingress/a/web", "Ingress/b/web"] {
        views.record(&successful(object, 0), 1);
    }
    assert_eq!([recorded(1), recorded(1)], [Some(1), None]);

    views.record(&successful("Ingress/a/web", 0), WATCH_LEASE_MS);
    assert!(views.is_watched());
    views.record(&successful("Ingress/b/web", 0), WATCH_LEASE_MS + 1);
    assert!(!views.is_watched());
    assert_eq!(recorded(WATCH_LEASE_MS + 1), None);
}

#[test]
fn a_reused_id_does_not_get_the_requests_of_its_previous_scope() {
    let views = Views::default();
    report(&views, &watching([all_requests("a")]), 0);
    views.record(&successful("Ingress/a/web", 0), 0);
    assert_eq!(report(&views, &watching([all_requests("b")]), 0).watches, []);
}

#[test]
fn each_condition_of_a_filter_selects_requests() {
    let request = successful("Ingress/a/web", 0);
    for (passing, failing) in [
        (r#"{"statuses": [{"start": 200, "end": 200}]}"#, r#"{"statuses": [{"start": 500, "end": 599}]}"#),
        (r#"{"errors": false}"#, r#"{"errors": true}"#),
        (r#"{"minDurationMs": 20}"#, r#"{"minDurationMs": 21}"#),
        (r#"{"pathPrefix": "/cart"}"#, r#"{"pathPrefix": "/1"}"#),
        (r#"{"client": "192.0.2.0/24"}"#, r#"{"client": "192.0.3.0/24"}"#),
        (r#"{"requestId": "id"}"#, r#"{"requestId": "i"}"#),
    ] {
        assert!(request.matches(&serde_json::from_str(passing).unwrap()), "{passing}");
        assert!(!request.matches(&serde_json::from_str(failing).unwrap()), "{failing}");
    }
}

#[test]
fn a_flood_fills_only_the_share_of_its_namespace_and_every_request_is_counted() {
    let views = Views::default();
    let query = watching([all_requests("flood"), (scope("flood", &[]), Subject::Rates), all_requests("quiet")]);
    report(&views, &query, 0);
    for port in 0..5_000 {
        views.record(&successful("Ingress/flood/web", port), 0);
    }
    for _ in 0..200 {
        views.record(&successful("Ingress/quiet/web", 0), 0);
    }

    let [requests, rates, quiet] = &report(&views, &query, 0).watches[..] else { panic!() };
    assert!(requests.requests.len() > 100 && rates.rates.len() > 100);
    assert_eq!(requests.requests.len() as u64 + requests.dropped, 5_000);
    assert_eq!(rates.rates.len() as u64 + rates.dropped, 5_000);
    assert_eq!((quiet.requests.len(), quiet.dropped), (200, 0));

    views.record(&successful("Ingress/flood/web", 0), 0);
    assert!(report(&views, &query, 0).watches.iter().all(|watch| watch.dropped == 0));
}

#[test]
fn a_report_stays_within_its_size_with_any_number_of_parts_and_the_longest_texts() {
    let long = "\u{1}".repeat(5_000);
    let object = format!("GRPCRoute/a/{}", "n".repeat(253));
    for parts in [2, 20, QUERY_PARTS_MAX] {
        let views = Views::default();
        let mut query = watching((0..parts / 2).map(|_| all_requests("a")));
        query.failures = vec![scope("a", &[]); parts / 2];
        query.failing_objects = true;
        report(&views, &query, 0);

        for port in 0..20 {
            let mut request = failed(&object, port, "upstream_error", Class::ServerError);
            request.outcome.cause = Some(&long);
            views.record(&Finished { id: &long, method: &long, path: &long, ..request }, 0);
        }
        let report = report(&views, &query, 0);
        assert!(report.failures.iter().all(|failures| failures.groups.len() as u64 + failures.omitted == 20));
        assert!(report.watches.iter().all(|watch| watch.requests.len() as u64 + watch.dropped == 20));
    }
}
