//! Tests rounds with scripted proxies, and the limits of callers, frames and queues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::{Kind, PoolName, ResourceId};
use futures_util::FutureExt as _;
use push::ViewReport;
use serde_json::{Value, json};
use traffic_views::{Coverage, Filter, Frame, QUERY_BYTES_MAX, Query, REPORT_BYTES_MAX, Scope, Subject, WatchReport};
use translate::{Change, Delta, Draft, FleetName, NamespacedName, Object, Served, route_policy_resource};

use super::callers::{Callers, Demand};
use super::inbox::Inbox;
use super::merge::{LIST_BYTES_MAX, json_bytes};
use super::pods::PodNames;
use super::round::{Round, sample};
use super::scope::{of_object, parse_object, serves};
use super::watch::Watch;
use super::{Account, Collected, Delivery, Refusal, Subscription};
use crate::pipeline::Publisher;
use crate::report::StatusView;

const ADMIN: Account = Account::Administrators;
const SECOND: Duration = Duration::from_secs(1);

fn shared() -> FleetName {
    FleetName::new("scalws", "default")
}

fn gateway(namespace: &str, name: &str) -> FleetName {
    FleetName::of_gateway(&NamespacedName::new(namespace, name), "uid")
}

fn tenant(name: impl ToString) -> Account {
    Account::Namespace(name.to_string())
}

fn scope(namespace: impl ToString, objects: &[&str]) -> Scope {
    Scope { namespace: namespace.to_string(), objects: objects.iter().map(ToString::to_string).collect() }
}

/// The Gateway of `lab` serves `shop/cart` and its own route, and has not accepted `bank/refused`.
fn cluster() -> StatusView {
    let own = gateway("lab", "own");
    let status = Publisher::new([shared(), own.clone()], 1, &mut Default::default()).status();
    let mut delta = Delta::default();
    for (object, fleet, is_accepted) in [
        ("Ingress/shop/web", shared(), true),
        ("Ingress/bank/vault", shared(), true),
        ("HTTPRoute/shop/cart", own.clone(), true),
        ("HTTPRoute/lab/own", own.clone(), true),
        ("HTTPRoute/bank/refused", own, false),
    ] {
        let object = parse_object(object).unwrap();
        let namespace = object.key().namespace.to_string();
        let pool = PoolName { namespace, service: object.key().name.to_string(), port: 80, variant: String::new() };
        let resources = is_accepted.then(|| (fleet.clone(), ResourceId { kind: Kind::Pool, name: pool.to_name() }));
        let draft = Draft {
            findings: Vec::new(),
            conditions: Box::default(),
            served: Served::Full,
            fleets: [fleet].into(),
            resources: resources.into_iter().collect(),
            certificate_requests: Box::default(),
            gateway: None,
        };
        delta.drafts.insert(object, Some(Arc::new(draft)));
    }
    status.report.update(|report| report.translated(&delta));
    status
}

/// A round in which each fleet has the proxies `a` and `b`.
struct Script<'a> {
    round: Round<'a>,
    id: u64,
    queries: BTreeMap<FleetName, Query>,
}

impl<'a> Script<'a> {
    fn start(status: &'a StatusView, callers: &mut Callers) -> Script<'a> {
        let mut round = Round::plan(status, callers.take_demands(Instant::now()));
        let mut id = 0;
        let mut queries = BTreeMap::new();
        round.send(|fleet, query| {
            assert!(query.body.len() <= QUERY_BYTES_MAX);
            id = query.collection;
            assert!(queries.insert(fleet.clone(), serde_json::from_slice(&query.body).unwrap()).is_none());
            ["a".into(), "b".into()].into()
        });
        Script { round, id, queries }
    }

    fn report(&mut self, fleet: &FleetName, uid: &str, body: &Value) {
        let report = ViewReport { collection: self.id, body: body.to_string().into() };
        self.round.merge(&Delivery { fleet: fleet.clone(), uid: uid.into(), proxy: format!("pod-{uid}"), report });
    }
}

fn group(object: &str, count: u64) -> Value {
    json!({ "object": object, "reason": "reset", "count": count, "backend": { "pod": format!("forged-{count}") } })
}

fn collected(reply: &tokio::sync::watch::Receiver<Option<Arc<Collected>>>) -> Arc<Collected> {
    reply.borrow().clone().expect("the view is complete")
}

fn ready_frames(subscription: &mut Subscription) -> Vec<Frame> {
    std::iter::from_fn(|| subscription.next().now_or_never().flatten()).collect()
}

fn tail() -> Subject {
    Subject::Requests(Filter::default())
}

#[test]
fn all_callers_share_one_query_and_a_gateway_is_asked_only_about_what_it_serves() {
    let status = cluster();
    let mut callers = Callers::default();
    for scope in [scope("bank", &[]), scope("shop", &[]), scope("shop", &["Ingress/shop/web"]), scope("none", &[])] {
        callers.ask(ADMIN, Some(scope.clone())).unwrap();
        callers.ask(Account::Anonymous, Some(scope)).unwrap();
    }
    let _streams = [ADMIN, tenant("bank")].map(|who| callers.subscribe(who, scope("bank", &[]), tail(), None).unwrap());

    let queries = Script::start(&status, &mut callers).queries;
    assert_eq!(queries[&gateway("lab", "own")], Query { failures: vec![scope("shop", &[])], ..Query::default() });
    assert_eq!((queries[&shared()].failures.len(), queries[&shared()].watches.len()), (3, 1));
}

#[test]
fn a_view_is_complete_with_its_last_report_or_when_the_round_stops_waiting() {
    let status = cluster();
    let mut callers = Callers::default();
    let bank = callers.ask(ADMIN, Some(scope("bank", &[]))).unwrap();
    let lab = callers.ask(ADMIN, Some(scope("lab", &[]))).unwrap();
    let unserved = callers.ask(ADMIN, Some(scope("none", &[]))).unwrap();
    let mut script = Script::start(&status, &mut callers);
    assert_eq!(collected(&unserved).coverage, Coverage::default());

    let report = json!({ "failures": [{ "groups": [group("Ingress/bank/vault", 2)] }] });
    for uid in ["a", "a", "not-asked"] {
        script.report(&shared(), uid, &report);
    }
    script.report(&shared(), "b", &json!("not a report"));
    script.id ^= 1;
    script.report(&shared(), "b", &report);
    script.id ^= 1;
    assert!(bank.borrow().is_none());

    script.report(&shared(), "b", &report);
    script.report(&gateway("lab", "own"), "a", &json!({}));
    assert_eq!(collected(&bank).failures.groups[0].count, 4);
    assert!(lab.borrow().is_none());

    script.round.stop_waiting();
    assert_eq!((collected(&lab).coverage.asked, collected(&lab).coverage.responded), (2, 1));
}

#[test]
fn the_proxy_of_a_gateway_adds_nothing_about_what_it_does_not_serve() {
    let status = cluster();
    let mut callers = Callers::default();
    let failures = callers.ask(ADMIN, Some(scope("shop", &[]))).unwrap();
    let failing = callers.ask(ADMIN, None).unwrap();
    let mut streams =
        [tail(), Subject::Rates].map(|it| callers.subscribe(ADMIN, scope("shop", &[]), it, None).unwrap());
    let mut script = Script::start(&status, &mut callers);

    let objects = ["HTTPRoute/shop/cart", "Ingress/shop/web", "HTTPRoute/bank/refused", "RoutePolicy/shop/sso", ""];
    let entries = objects.map(|object| json!({ "object": object, "count": 1, "proxy": "forged" }));
    let backends = ["shop/cart", "shop/cart", "shop/web"].map(|service| {
        json!({ "backend": { "service": service, "address": "10.0.0.1:80", "pod": "forged" }, "proxies": 9, "requests": 1 })
    });
    let own = gateway("lab", "own");
    let ids: Vec<u64> = script.queries[&own].watches.iter().map(|watch| watch.id).collect();
    let report = json!({
        "failures": [{ "groups": entries, "ejections": backends }],
        "failing_objects": entries,
        "watches": [{ "id": ids[0], "requests": entries }, { "id": ids[1], "rates": backends }],
    });
    script.report(&own, "a", &report);
    script.round.stop_waiting();
    script.round.finish(&BTreeSet::new());
    let mut script = Script::start(&status, &mut callers);
    script.report(&own, "a", &report);
    script.round.finish(&BTreeSet::new());

    let found = collected(&failures);
    let frames = streams.each_mut().map(ready_frames);
    let text = json!([found.failures, collected(&failing).objects, frames]).to_string();
    assert!(["forged", "shop/web", "bank", "sso"].iter().all(|word| !text.contains(word)), "{text}");
    assert_eq!((found.failures.groups.len(), collected(&failing).objects.len()), (1, 1));
    assert_eq!(Vec::from_iter(found.failures.ejections.iter().map(|ejection| ejection.proxies)), [1]);
    assert_eq!(frames[0][1].requests[0].proxy, "pod-a");
    assert_eq!(frames[1][2].rates[0].requests, 2);
}

#[test]
fn the_proxy_of_a_gateway_has_no_pods_looked_up_in_a_service_that_it_does_not_use() {
    let status = cluster();
    let mut callers = Callers::default();
    let failures = callers.ask(ADMIN, Some(scope("lab", &[]))).unwrap();
    let mut stream = callers.subscribe(ADMIN, scope("lab", &[]), tail(), None).unwrap();
    let mut script = Script::start(&status, &mut callers);

    let entries = [("lab/own", "10.0.0.1:80"), ("bank/vault", "10.0.0.2:80")].map(|(service, address)| {
        let backend = json!({ "service": service, "address": address });
        json!({ "object": "HTTPRoute/lab/own", "count": 1, "backend": backend, "retried": [backend] })
    });
    let own = gateway("lab", "own");
    let id = script.queries[&own].watches[0].id;
    let report = json!({ "failures": [{ "groups": entries }], "watches": [{ "id": id, "requests": entries }] });
    script.report(&own, "a", &report);
    script.round.stop_waiting();

    let text = json!([collected(&failures).failures, ready_frames(&mut stream)]).to_string();
    assert_eq!(["10.0.0.1", "10.0.0.2"].map(|address| text.matches(address).count()), [3, 0], "{text}");
}

#[test]
fn counts_saturate_and_a_response_is_bounded_and_says_what_it_omits() {
    let status = cluster();
    let mut callers = Callers::default();
    let reply = callers.ask(ADMIN, Some(scope("bank", &[]))).unwrap();
    let mut script = Script::start(&status, &mut callers);

    for uid in ["a", "b"] {
        let mut groups: Vec<Value> = (0..3_000).map(|at| group(&format!("Ingress/bank/{uid}{at}"), 1)).collect();
        groups.insert(0, group("Ingress/bank/vault", u64::MAX));
        groups.push(group("Ingress/shop/web", 7));
        script.report(&shared(), uid, &json!({ "failures": [{ "groups": groups }] }));
    }

    let failures = &collected(&reply).failures;
    assert_eq!(failures.groups[0].count, u64::MAX);
    assert!(json_bytes(&failures.groups) <= LIST_BYTES_MAX + 2);
    assert_eq!(failures.groups.len() as u64 - 1 + failures.omitted, 6_000);
}

#[test]
fn the_failing_objects_of_one_namespace_leave_room_for_the_others() {
    let status = cluster();
    let mut callers = Callers::default();
    let reply = callers.ask(ADMIN, None).unwrap();
    let mut script = Script::start(&status, &mut callers);

    let loud = (0..30).map(|at| group(&format!("Ingress/loud/{at}"), 1_000));
    let quiet = (0..30).map(|at| group(&format!("Ingress/quiet-{at}/web"), 1));
    script.report(&shared(), "a", &json!({ "failing_objects": Vec::from_iter(loud.chain(quiet)) }));
    script.round.stop_waiting();

    let counts = Vec::from_iter(collected(&reply).objects.iter().map(|object| object.count));
    assert_eq!(counts, [vec![1_000; 5], vec![1; 15]].concat());
}

#[test]
fn a_forged_failing_object_of_any_size_hides_none_of_another_namespace() {
    let status = cluster();
    let mut callers = Callers::default();
    let reply = callers.ask(ADMIN, None).unwrap();
    let mut script = Script::start(&status, &mut callers);

    let reason = "x".repeat(REPORT_BYTES_MAX - 100);
    let forged = json!({ "object": "HTTPRoute/lab/own", "count": u64::MAX, "reason": reason });
    script.report(&gateway("lab", "own"), "a", &json!({ "failing_objects": [forged] }));
    script.report(&shared(), "a", &json!({ "failing_objects": [group("Ingress/bank/vault", 1)] }));
    script.round.stop_waiting();

    assert!(collected(&reply).objects.iter().any(|entry| entry.object == "Ingress/bank/vault"));
}

#[test]
fn a_full_query_has_room_for_administrators_and_modest_namespaces_but_not_for_anonymous_clients() {
    let status = cluster();
    let mut callers = Callers::default();
    for number in 0..20 * 16 {
        let policy = format!("RoutePolicy/bank/{number:x>250}");
        callers.ask(tenant(number / 16), Some(scope("bank", &[&policy]))).unwrap();
    }
    let modest = [(ADMIN, scope("bank", &[])), (tenant("shop"), scope("shop", &["Ingress/shop/web"]))];
    for (account, scope) in modest.clone() {
        callers.ask(account, Some(scope)).unwrap();
    }
    let large = scope("bank", &[&"x".repeat(400)]);
    let anonymous = callers.ask(Account::Anonymous, Some(large.clone())).unwrap();

    let script = Script::start(&status, &mut callers);
    assert_eq!(script.queries[&shared()].failures[..2], modest.map(|(_, scope)| scope));
    assert_eq!(collected(&anonymous).coverage.asked, 0);

    callers.ask(Account::Anonymous, Some(large.clone())).unwrap();
    assert_eq!(Script::start(&status, &mut callers).queries[&shared()].failures, [large]);
}

#[test]
fn a_query_has_no_more_entries_than_a_proxy_accepts() {
    let status = cluster();
    let mut callers = Callers::default();
    for number in 0..1_600 {
        callers.ask(tenant(number / 16), Some(scope("bank", &[&number.to_string()]))).unwrap();
    }
    assert!((900..=1_000).contains(&Script::start(&status, &mut callers).queries[&shared()].failures.len()));
}

#[test]
fn the_scope_of_a_route_has_the_login_policies_of_its_own_namespace() {
    let status = cluster();
    let route = parse_object("Ingress/shop/web").unwrap();
    let mut draft = status.report.read(|report| Draft::clone(&report.objects().drafts()[&route]));

    let login = json!({ "oidc": { "issuer": "https://id.test", "clientID": "a", "clientSecretName": "a" } });
    let mut resources = Vec::new();
    for (namespace, name, spec) in [("bank", "sso", &login), ("shop", "plain", &json!({})), ("shop", "sso", &login)] {
        let metadata = json!({ "namespace": namespace, "name": name });
        let policy =
            json!({ "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": metadata, "spec": spec });
        let change = Change::Put(Arc::new(Object::from_value(policy).unwrap()));
        status.report.update(|report| report.changed(&[change], &[]));
        resources.push((shared(), route_policy_resource(&NamespacedName::new(namespace, name))));
    }
    draft.resources = resources.into();
    let delta = Delta { drafts: [(route.clone(), Some(Arc::new(draft)))].into(), ..Delta::default() };
    status.report.update(|report| report.translated(&delta));

    let policy = parse_object("RoutePolicy/shop/sso").unwrap();
    assert_eq!(of_object(&status.report, &route), Ok(scope("shop", &["Ingress/shop/web", "RoutePolicy/shop/sso"])));
    assert_eq!(of_object(&status.report, &policy), Ok(scope("shop", &["RoutePolicy/shop/sso"])));
    let is_served_by = |fleet| status.report.read(|report| serves(report.objects(), &fleet, &policy));
    assert_eq!([shared(), gateway("lab", "own")].map(is_served_by), [true, false]);
}

#[test]
fn the_sample_has_at_most_128_proxies_and_keeps_them_when_others_leave() {
    let proxies = |count: u32| (0..count).map(|number| format!("{number:04}").into()).collect();
    assert_eq!(sample(proxies(128)), proxies(128));
    assert_eq!(sample(proxies(1_000)), sample(proxies(500)));
    assert_eq!(sample(proxies(1_000)).len(), 128);
}

#[test]
fn each_account_has_its_own_limit_of_scopes_until_the_next_round() {
    let mut callers = Callers::default();
    for (account, limit) in [(Account::Anonymous, 16), (tenant("shop"), 16), (ADMIN, 64)] {
        let mut ask = |at: usize| callers.ask(account.clone(), Some(scope(format!("{account:?}{at}"), &[]))).err();
        assert!((0..limit).all(|at| ask(at).is_none()));
        assert_eq!(ask(limit), Some(Refusal::TooManyScopes(limit)));
        assert_eq!(ask(0), None, "a scope that is requested already costs nothing");
    }

    assert_eq!(callers.take_demands(Instant::now()).len(), 96);
    assert!(callers.is_empty());
    assert!(callers.ask(Account::Anonymous, Some(scope("new", &[]))).is_ok());
}

#[test]
fn an_account_at_its_limit_of_streams_gets_another_when_one_ends() {
    let mut callers = Callers::default();
    for (account, limit) in [(tenant("shop"), 8), (ADMIN, 32)] {
        let mut open = |at: usize| callers.subscribe(account.clone(), scope(at, &[]), tail(), None);
        let mut streams: Vec<_> = (0..limit).map(|at| open(at).unwrap()).collect();
        assert_eq!(open(0).err(), Some(Refusal::TooManyStreams(limit)));

        streams.pop();
        assert!(open(limit).is_ok());
    }
}

/// Opens a stream of a namespace's own requests.
fn open_own(callers: &mut Callers, namespace: impl ToString, after: Option<&str>) -> Result<Subscription, Refusal> {
    let namespace = namespace.to_string();
    callers.subscribe(tenant(&namespace), scope(&namespace, &[]), tail(), after)
}

/// Starts a round, and returns the namespaces whose watches the proxies get.
fn watched(callers: &mut Callers, now: Instant) -> Vec<String> {
    let mut namespaces = Vec::new();
    for (_, demand) in callers.take_demands(now) {
        let Demand::Watch(watch) = demand else { continue };
        watch.set_coverage(Coverage::default());
        namespaces.push(watch.query.scope.namespace.clone());
    }
    namespaces
}

/// Discards the frames that are ready.
fn has_ended(stream: &mut Subscription) -> bool {
    ready_frames(stream);
    stream.next().now_or_never() == Some(None)
}

#[test]
fn tenants_keep_all_their_streams_up_to_the_limit() {
    let mut callers = Callers::default();
    let mut streams: Vec<_> = (0..64).map(|at| open_own(&mut callers, at, None).unwrap()).collect();
    assert_eq!(watched(&mut callers, Instant::now()).len(), 64);
    assert!(!streams.iter_mut().any(has_ended));

    streams.pop();
    let _late = open_own(&mut callers, "late", None).unwrap();
    assert_eq!(watched(&mut callers, Instant::now()).len(), 64);
    assert!(!streams.iter_mut().any(has_ended), "the ended stream makes room");
}

#[test]
fn tenants_that_hold_all_streams_lock_out_neither_a_namespace_nor_the_administrators() {
    let mut callers = Callers::default();
    let mut streams: Vec<_> = (0..64).map(|at| open_own(&mut callers, at.min(60), None).unwrap()).collect();

    let _administrator = callers.subscribe(ADMIN, scope("any", &[]), tail(), None).unwrap();
    let _late = open_own(&mut callers, "late", None).unwrap();
    assert_eq!(open_own(&mut callers, "late", None).err(), Some(Refusal::TooManyTenantStreams));
    assert!(watched(&mut callers, Instant::now()).ends_with(&["any", "late"].map(str::to_owned)));
    let ended = Vec::from_iter(streams.iter_mut().map(has_ended));
    assert_eq!(ended, Vec::from_iter((0..64).map(|at| at == 60)), "the namespace with the most streams loses one");
    assert_eq!(open_own(&mut callers, "late", None).err(), Some(Refusal::TooManyTenantStreams));

    streams.pop();
    assert!(open_own(&mut callers, "late", None).is_ok());
}

#[test]
fn more_namespaces_than_streams_take_turns_even_if_some_keep_reconnecting() {
    for (count, reconnecting) in [(65, 0), (100, 0), (144, 0), (144, 40)] {
        let mut callers = Callers::default();
        let start = Instant::now();
        let mut streams: Vec<_> = (0..count).map(|at| open_own(&mut callers, at, None).ok()).collect();
        let mut histories = vec![String::new(); count];
        for round in 0..70 {
            let running = watched(&mut callers, start + round * SECOND);
            assert!(running.len() <= 64);
            for (at, stream) in streams.iter_mut().enumerate() {
                histories[at].push(if running.contains(&at.to_string()) { 'x' } else { ' ' });
                if at < reconnecting || has_ended(stream.as_mut().unwrap()) {
                    *stream = None;
                    *stream = open_own(&mut callers, at, None).ok();
                }
            }
        }

        for history in &histories[reconnecting..] {
            let longest_wait = history.split('x').map(str::len).max().unwrap();
            assert!(longest_wait <= (count - if reconnecting > 0 { 0 } else { 64 }).div_ceil(8), "{count}: {history}");
            let turns: Vec<_> = history.split_whitespace().collect();
            assert!(turns.iter().skip(1).rev().skip(1).all(|turn| turn.len() >= 8), "{count}: {history}");
        }
    }
}

#[test]
fn a_client_that_has_left_the_queue_does_not_limit_other_namespaces() {
    let mut callers = Callers::default();
    let running: Vec<_> = (0..64).map(|at| open_own(&mut callers, at, None).unwrap()).collect();
    drop(open_own(&mut callers, "gone", None));
    drop(running);

    let _first = open_own(&mut callers, "shop", None).unwrap();
    assert!(open_own(&mut callers, "shop", None).is_ok());
}

#[test]
fn a_queued_namespace_keeps_its_place_while_it_reconnects_and_is_told_of_the_gap() {
    let mut callers = Callers::default();
    let now = Instant::now();
    let _running: Vec<_> = (0..64).map(|at| open_own(&mut callers, at, None).unwrap()).collect();
    drop(open_own(&mut callers, "first", None));
    drop(open_own(&mut callers, "gone", None));
    let _queued: Vec<_> = (64..84).map(|at| open_own(&mut callers, at, None).unwrap()).collect();
    assert!(!watched(&mut callers, now).contains(&"first".to_owned()), "nothing is ended for a client that has left");

    let mut first = open_own(&mut callers, "first", Some("1-1")).unwrap();
    assert!(ready_frames(&mut first).is_empty());
    assert!(watched(&mut callers, now + SECOND).contains(&"first".to_owned()));
    assert!(ready_frames(&mut first)[0].gap);
}

#[test]
fn a_watch_outlives_its_last_stream_by_five_seconds_and_then_nothing_is_left() {
    let mut callers = Callers::default();
    let now = Instant::now();
    let id = |callers: &mut Callers, at| match &callers.take_demands(at)[..] {
        [(_, Demand::Watch(watch))] => Some(watch.query.id),
        _ => None,
    };

    drop(callers.subscribe(ADMIN, scope("shop", &[]), tail(), None));
    let first = id(&mut callers, now).unwrap();
    assert_eq!(id(&mut callers, now + 4 * SECOND), Some(first));

    drop(callers.subscribe(ADMIN, scope("shop", &[]), tail(), None));
    assert_eq!(id(&mut callers, now + 6 * SECOND), Some(first));
    assert_eq!(id(&mut callers, now + 11 * SECOND), None);
    assert!(callers.is_empty());
}

fn requests(count: usize) -> WatchReport {
    let request = json!({ "object": "Ingress/shop/web", "requestId": "0".repeat(32), "method": "GET", "path": "/cart",
        "client": "192.0.2.1", "backend": { "service": "shop/web", "address": "10.0.0.1:8080" } });
    serde_json::from_value(json!({ "requests": vec![request; count] })).unwrap()
}

#[test]
fn a_stream_starts_when_the_proxies_have_and_resumes_after_its_cursor() {
    let status = cluster();
    let pods = &mut PodNames::new(&status.report);
    let watch = Watch::new(scope("shop", &[]), tail());
    let mut stream = watch.subscribe(None, Default::default());
    watch.add(requests(1), "proxy", pods);
    assert_eq!(ready_frames(&mut stream), []);

    watch.set_coverage(Coverage::default());
    let cursor = ready_frames(&mut stream).pop().unwrap().cursor;
    watch.add(requests(2), "proxy", pods);
    watch.add(requests(3), "proxy", pods);

    let summary = |after: &str| {
        let frames = ready_frames(&mut watch.subscribe(Some(after), Default::default()));
        Vec::from_iter(frames.iter().map(|frame| (frame.gap, frame.requests.len())))
    };
    assert_eq!(summary(&cursor), [(false, 0), (false, 2), (false, 3)]);
    for unknown in ["", "0-1", &format!("{cursor}00")] {
        assert_eq!(summary(unknown), [(true, 0)], "{unknown}");
    }
}

#[test]
fn a_namespace_at_its_limit_resumes_an_ended_stream_without_loss_or_duplicates() {
    let status = cluster();
    let pods = &mut PodNames::new(&status.report);
    let mut callers = Callers::default();
    let open = |callers: &mut Callers, after: Option<&str>| {
        callers.subscribe(tenant("shop"), scope("shop", &[]), tail(), after).unwrap()
    };
    let mut streams: Vec<_> = (0..8).map(|_| open(&mut callers, None)).collect();
    let Some((_, Demand::Watch(watch))) = callers.take_demands(Instant::now()).pop() else { panic!() };
    watch.set_coverage(Coverage::default());

    watch.add(requests(1), "proxy", pods);
    let mut frames = ready_frames(&mut streams[0]);
    watch.add(requests(2), "proxy", pods);
    streams.remove(0);
    callers.take_demands(Instant::now());
    watch.add(requests(3), "proxy", pods);

    let mut resumed = open(&mut callers, Some(&frames.last().unwrap().cursor));
    frames.extend(ready_frames(&mut resumed));
    assert!(frames.iter().all(|frame| !frame.gap));
    assert_eq!(Vec::from_iter(frames.iter().map(|frame| frame.requests.len())), [0, 1, 0, 2, 3]);
}

#[test]
fn a_stream_that_is_not_read_holds_no_frames_and_is_told_of_the_gap() {
    let status = cluster();
    let pods = &mut PodNames::new(&status.report);
    let watch = Watch::new(scope("shop", &[]), Subject::Rates);
    watch.set_coverage(Coverage::default());
    let [mut stalled, mut reading] = [(); 2].map(|()| watch.subscribe(None, Default::default()));

    let now = Instant::now();
    for second in 0..60 {
        watch.finish_round(false, pods, now + second * SECOND);
        assert!(ready_frames(&mut reading).iter().all(|frame| !frame.gap));
    }

    let frames = ready_frames(&mut stalled);
    assert_eq!(Vec::from_iter(frames.iter().map(|frame| frame.gap)), Vec::from_iter((0..9).map(|at| at == 1)));
    assert_eq!(frames[8].interval_ms, 1_000);
}

#[test]
fn a_watch_carries_400_requests_a_second_and_counts_the_rest_as_dropped() {
    let status = cluster();
    let pods = &mut PodNames::new(&status.report);
    let watch = Watch::new(scope("shop", &[]), tail());
    watch.set_coverage(Coverage::default());
    let mut stream = watch.subscribe(None, Default::default());

    for (sent, is_complete) in [(400, true), (4_000, false), (400, true)] {
        for _ in 0..10 {
            watch.add(requests(sent / 10), "proxy", pods);
        }
        watch.finish_round(false, pods, Instant::now());

        let frames = ready_frames(&mut stream);
        let shown: usize = frames.iter().map(|frame| frame.requests.len()).sum();
        let dropped: u64 = frames.iter().map(|frame| frame.dropped).sum();
        assert_eq!((shown as u64 + dropped, dropped == 0), (sent as u64, is_complete));
    }
}

#[test]
fn the_reports_of_a_tenant_take_one_turn_and_overflow_only_their_own_queue() {
    let inbox = Inbox::default();
    let body = bytes::Bytes::from(vec![0; REPORT_BYTES_MAX]);
    let push = |fleet: FleetName| {
        let report = ViewReport { collection: 0, body: body.clone() };
        inbox.push(Delivery { fleet, uid: String::new(), proxy: String::new(), report });
    };
    for number in 0..100 {
        push(gateway("lab", &number.to_string()));
    }
    for _ in 0..256 {
        push(shared());
    }

    let overflowed = inbox.finish_round();
    assert!(!overflowed.contains(&shared()));
    let queued = 356 - overflowed.len();
    let order: Vec<_> = (0..queued).map(|_| inbox.pop(Instant::now() + 60 * SECOND).unwrap().fleet).collect();
    assert_eq!((queued, &order[1], &order[3]), (256 + 15, &shared(), &shared()));

    push(gateway("lab", "0"));
    assert!(inbox.finish_round().is_empty());
    assert!(inbox.pop(Instant::now()).is_none(), "a deadline holds while reports wait");
}

#[test]
fn reports_that_are_slow_to_merge_get_no_more_time_than_those_of_a_shared_fleet() {
    let inbox = Inbox::default();
    for fleet in vec![[gateway("lab", "own"), shared()]; 128].concat() {
        inbox.push(Delivery { fleet, uid: String::new(), proxy: String::new(), report: ViewReport::default() });
    }

    let mut of_tenant = 0;
    for _ in 0..130 {
        let delivery = inbox.pop(Instant::now() + 60 * SECOND).unwrap();
        let is_tenant = delivery.fleet != shared();
        inbox.charge(&delivery, Duration::from_millis(if is_tenant { 100 } else { 1 }));
        of_tenant += usize::from(is_tenant);
    }
    assert_eq!(of_tenant, 2);
}
