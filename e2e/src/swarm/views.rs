//! Responds to the queries of the traffic views as a busy proxy with a failing backend would.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, UNIX_EPOCH};

use push::{ViewQuery, ViewReport, limits};
use tokio::sync::mpsc;
use traffic_views::{Backend, Example, FailureGroup, Failures, Query, Report, Request, Scope, Watch, WatchReport};

/// The number of groups of failures in each scope.
const GROUPS: u8 = 10;

// The protocol does not depend on the types that it carries, so it repeats their limits.
const _: () = assert!(limits::VIEW_QUERY == traffic_views::QUERY_BYTES_MAX);
const _: () = assert!(limits::VIEW_REPORT == traffic_views::REPORT_BYTES_MAX);

thread_local! {
    /// The latest query and its report. Real proxies build their reports on other machines, so the agents of a swarm
    /// share that work.
    static LATEST: RefCell<(ViewQuery, ViewReport)> = RefCell::default();
}

/// Sends a report, and another one later if the query asks for that. Each has one request for each watch.
pub(super) fn respond(query: ViewQuery, reports: mpsc::Sender<ViewReport>) {
    let repeat = query.repeat;
    let report = LATEST.with_borrow_mut(|latest| {
        if latest.0 != query {
            let body = serde_json::to_vec(&report(&query)).unwrap_or_default().into();
            let report = ViewReport { collection: query.collection, body };
            *latest = (query, report);
        }
        latest.1.clone()
    });

    let _full = reports.try_send(report.clone());
    if repeat {
        tokio::spawn(async move {
            // sleep: the protocol's delay.
            tokio::time::sleep(Duration::from_millis(limits::VIEW_REPEAT_MS)).await;
            let _full = reports.try_send(report);
        });
    }
}

fn report(query: &ViewQuery) -> Report {
    let query: Query = serde_json::from_slice(&query.body).unwrap_or_default();
    Report {
        failures: query.failures.iter().map(failures).collect(),
        watches: query.watches.iter().map(watched).collect(),
        ..Report::default()
    }
}

fn failures(scope: &Scope) -> Failures {
    let group = |endpoint: u8| FailureGroup {
        object: object(scope),
        reason: FailureGroup::BACKEND.to_owned(),
        status: Some(500),
        backend: backend(scope, endpoint),
        count: 7,
        example: Example {
            time_ms: now_ms(),
            duration_ms: 12,
            request_id: request_id(),
            path: Some("/api/v1/orders/1234567".to_owned()),
            ..Example::default()
        },
        ..FailureGroup::default()
    };
    Failures { groups: (0..GROUPS).map(group).collect(), ..Failures::default() }
}

fn watched(watch: &Watch) -> WatchReport {
    let request = Request {
        time_ms: now_ms(),
        object: object(&watch.scope),
        request_id: request_id(),
        method: "GET".to_owned(),
        path: Some("/api/v1/orders/1234567".to_owned()),
        client: Some(Ipv4Addr::new(203, 0, 113, 77).into()),
        status: 200,
        duration_us: 12_345,
        backend: backend(&watch.scope, 0),
        ..Request::default()
    };
    WatchReport { id: watch.id, requests: vec![request], ..WatchReport::default() }
}

fn object(scope: &Scope) -> String {
    scope.objects.first().cloned().unwrap_or_else(|| format!("Ingress/{}/app", scope.namespace))
}

fn backend(scope: &Scope, endpoint: u8) -> Backend {
    let address = SocketAddr::from(([10, 0, 0, endpoint], 8080));
    Backend { service: Some(format!("{}/app", scope.namespace)), address: Some(address), pod: None }
}

fn request_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn now_ms() -> u64 {
    u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or_default()
}
