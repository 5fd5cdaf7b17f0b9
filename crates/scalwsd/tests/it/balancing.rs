//! Tests round robin, consistent hashing, cookie affinity and canaries.

use std::collections::BTreeSet;

use config::{Affinity, Balancing, Canary, CanaryHeader, CanaryRule, Piece, SameSite, Template};
use tokio::io::AsyncWriteExt;

use crate::backend::{Backend, read_head, refusing, scripted};
use crate::client::{connect, send};
use crate::fixture::{Fixture, pool_name, set_name};

/// Sends a request with these header lines, and returns the backend's name and `Set-Cookie`.
async fn visit(fixture: &Fixture, lines: &str) -> (String, Option<String>) {
    let reply =
        send(&mut connect(fixture.http).await, &format!("GET / HTTP/1.1\r\nHost: a.example\r\n{lines}\r\n")).await;
    let backend = reply.header("x-backend").unwrap_or_else(|| panic!("no backend responded: {reply:?}"));
    (backend.to_owned(), reply.header("set-cookie").map(str::to_owned))
}

/// The header line that sends a cookie back.
fn returned(cookie: Option<String>) -> String {
    format!("Cookie: {}\r\n", cookie.expect("no cookie was set").split(';').next().unwrap())
}

/// Returns the names of the backends reached by 40 requests.
async fn reached(fixture: &Fixture, lines: &str) -> String {
    let mut names = BTreeSet::new();
    for _ in 0..40 {
        names.insert(visit(fixture, lines).await.0);
    }
    names.into_iter().collect()
}

async fn two() -> (String, String) {
    (Backend::start("a").await.address, Backend::start("b").await.address)
}

async fn fixture_with(members: &[&str], balancing: Balancing) -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.serve("a.example", members, |forward| forward.options.balancing = balancing).await;
    fixture
}

fn cookie(change: impl FnOnce(&mut Affinity)) -> Balancing {
    let mut affinity = serde_json::from_str(r#"{"name": "s", "path": "/"}"#).unwrap();
    change(&mut affinity);
    Balancing::Cookie(Box::new(affinity))
}

#[tokio::test]
async fn round_robin_alternates_between_healthy_members() {
    let (a, b) = two().await;
    let fixture = fixture_with(&[&a, &b, &refusing()], Balancing::RoundRobin).await;
    let mut order = String::new();
    for _ in 0..12 {
        order += &visit(&fixture, "").await.0;
    }
    assert!(!order.contains("aa") && !order.contains("bb"), "{order}");
}

#[tokio::test]
async fn every_proxy_hashes_a_key_to_the_same_member_and_requests_without_one_spread() {
    let ((a, b), hash) = (two().await, Balancing::Hash(Template(vec![Piece::Header("x-user".into())])));
    let (one, other) = (fixture_with(&[&a, &b], hash.clone()).await, fixture_with(&[&b, &refusing(), &a], hash).await);
    let mut names = BTreeSet::new();
    for user in 0..40 {
        let line = format!("X-User: {user}\r\n");
        let here = visit(&one, &line).await;
        assert_eq!(here, visit(&other, &line).await, "{line}");
        names.insert(here);
    }
    assert_eq!((names.len(), reached(&one, "").await.as_str()), (2, "ab"));
}

#[tokio::test]
async fn an_affinity_cookie_works_across_proxies() {
    let (a, b) = two().await;
    for persistent in [false, true] {
        let balancing = cookie(|cookie| cookie.persistent = persistent);
        let (one, mut other) =
            (fixture_with(&[&a, &b], balancing.clone()).await, fixture_with(&[&a, &b], balancing.clone()).await);
        other.serve("b.example", &[&a, &b], |forward| forward.options.balancing = balancing).await;
        let foreign =
            returned(crate::client::get(other.http, "b.example", "/").await.header("set-cookie").map(Into::into));
        let (name, set) = visit(&one, "").await;
        let lines = format!("Cookie: s=; s=junk\r\n{foreign}{}", returned(set));
        assert_eq!(reached(&other, &lines).await, name);
        assert_eq!(visit(&other, &lines).await.1, None, "a good cookie was replaced");
        assert_eq!(reached(&other, &foreign).await, "ab", "the cookie of another Service counts");
    }
}

#[tokio::test]
async fn the_cookie_has_its_attributes_and_shows_no_address() {
    let all = cookie(|c| {
        (c.domain, c.max_age, c.expires, c.same_site, c.secure) =
            (Some("example".into()), Some(9), Some(9), Some(SameSite::Lax), true)
    });
    let (a, _) = two().await;
    for (balancing, end) in [
        (cookie(|c| c.persistent = true), "; Path=/; HttpOnly"),
        (all, " GMT; Max-Age=9; Domain=example; Path=/; Secure; HttpOnly; SameSite=Lax"),
    ] {
        let line = visit(&fixture_with(&[&a], balancing).await, "").await.1.unwrap();
        assert!(line.ends_with(end) && !line.contains("127.0") && !line.contains("7f000001"), "{line}");
    }
}

#[tokio::test]
async fn a_new_member_gets_balanced_sessions_and_persistent_ones_only_when_theirs_is_gone() {
    let (a, b) = two().await;
    for (persistent, expected) in [(false, "ab"), (true, "a")] {
        let fixture = fixture_with(&[], cookie(|cookie| cookie.persistent = persistent)).await;
        let (mut names, mut line) = (BTreeSet::new(), String::new());
        for _ in 0..40 {
            fixture.members("a.example", &[&a]);
            line = returned(visit(&fixture, "").await.1);
            fixture.members("a.example", &[&a, &b]);
            names.insert(visit(&fixture, &line).await.0);
        }
        assert_eq!(names.into_iter().collect::<String>(), expected);
        fixture.members("a.example", &[&b]);
        assert_eq!(visit(&fixture, &line).await.1.is_some(), persistent, "only a persistent session gets a new cookie");
    }
}

#[tokio::test]
async fn only_change_on_failure_rebinds_a_session() {
    let (_, b) = two().await;
    for change in [false, true] {
        // The first two connections serve one request and close on the next. Later ones serve none.
        let (a, _) = scripted(|number, mut stream| async move {
            read_head(&mut stream).await;
            if number < 2 {
                stream.write_all(b"HTTP/1.1 204 No Content\r\nX-Backend: a\r\n\r\n").await.unwrap();
                read_head(&mut stream).await;
            }
        })
        .await;
        let fixture = fixture_with(&[&a], cookie(|c| (c.persistent, c.change_on_failure) = (true, change))).await;
        let line = returned(visit(&fixture, "").await.1);
        fixture.members("a.example", &[&a, &b]);
        assert_eq!(visit(&fixture, &line).await, ("a".to_owned(), None), "after a stale connection");
        let (name, set) = visit(&fixture, &line).await;
        assert_eq!((name.as_str(), set.is_some()), ("b", change));
        if change {
            assert_eq!(visit(&fixture, &returned(set)).await, (name, None), "the new cookie leads elsewhere");
        }
    }
}

/// `a` is the primary and `b` the canary, selected by header `x` or cookie `c`.
async fn canary_fixture(header: CanaryHeader, weight: u32, ignore_affinity: bool) -> Fixture {
    let (mut fixture, (a, b)) = (Fixture::new().await, two().await);
    fixture.serve("b.example", &[&b], |_| {}).await;
    let rule = CanaryRule {
        ignore_affinity,
        header: Some(("x".into(), header)),
        cookie: Some("c".into()),
        weight,
        total: 1000,
    };
    let canary = Box::new(Canary { pool: pool_name("b.example"), balancing: Balancing::default(), rule });
    fixture
        .serve("a.example", &[&a], |f| (f.options.canary, f.options.balancing) = (Some(canary), cookie(|_| {})))
        .await;
    fixture
}

#[tokio::test]
async fn header_then_cookie_then_weight_decide_for_the_canary() {
    use CanaryHeader::{AlwaysOrNever, Pattern, Value};
    for (header, weight, value, cookie, expected) in [
        (AlwaysOrNever, 0, "always", "never", "b"),
        (AlwaysOrNever, 1000, "never", "always", "a"),
        (AlwaysOrNever, 0, "other", "always", "b"),
        (AlwaysOrNever, 1000, "other", "never", "a"),
        (Value("v2".into()), 0, "v2", "never", "b"),
        (Value("v2".into()), 0, "always", "other", "a"),
        (Value("v2".into()), 1000, "never", "other", "b"),
        (Pattern("v[23]".into()), 0, "xv3x", "never", "b"),
        (Pattern("v[23]".into()), 0, "v4", "other", "a"),
    ] {
        let fixture = canary_fixture(header.clone(), weight, false).await;
        let lines = format!("X: {value}\r\nCookie: c={cookie}\r\n");
        assert_eq!(visit(&fixture, &lines).await.0, expected, "{header:?}, {weight}, {lines:?}");
    }
    assert_eq!(reached(&canary_fixture(AlwaysOrNever, 500, false).await, "").await, "ab", "500 of 1000");
}

#[tokio::test]
async fn only_the_services_of_a_route_that_hashes_have_a_ring_before_any_request() {
    let mut fixture = canary_fixture(CanaryHeader::AlwaysOrNever, 500, false).await;
    let (one, other) = two().await;
    let hash = Balancing::Hash(Template(vec![Piece::Header("x-user".into())]));
    fixture.serve("c.example", &[&one], |forward| forward.options.balancing = hash).await;
    fixture.serve("d.example", &[&one], |forward| forward.options.balancing = Balancing::RoundRobin).await;

    let services = ["a.example", "b.example", "c.example", "d.example"];
    let with_ring = |fixture: &Fixture| {
        let targets = services.map(|service| fixture.worker.members.targets(set_name(service).to_name().as_str()));
        targets.map(|targets| format!("{:?}", targets.load()).contains("Ring("))
    };
    assert_eq!(with_ring(&fixture), [true, true, true, false]);

    fixture.serve("c.example", &[&one], |_| {}).await;
    for service in services {
        fixture.members(service, &[&one, &other]);
    }
    assert_eq!(with_ring(&fixture), [true, true, false, false]);
}

#[tokio::test]
async fn a_session_stays_at_or_away_from_a_canary_that_has_members() {
    let fixture = canary_fixture(CanaryHeader::AlwaysOrNever, 500, false).await;
    let away = returned(visit(&fixture, "X: never\r\n").await.1) + "X: always\r\n";
    let at = returned(visit(&fixture, "X: always\r\n").await.1) + "X: never\r\n";
    assert_eq!([visit(&fixture, &away).await.0, visit(&fixture, &at).await.0], ["a", "b"]);
    fixture.members("b.example", &[]);
    assert_eq!([visit(&fixture, &at).await.0, visit(&fixture, "X: always\r\n").await.0], ["a", "a"]);
    let legacy = canary_fixture(CanaryHeader::AlwaysOrNever, 500, true).await;
    assert_eq!(visit(&legacy, &away).await.0, "b", "affinity was to be ignored");
}

#[tokio::test]
async fn slow_start_spares_an_added_member_across_a_reload_but_not_on_a_new_proxy() {
    let (a, b) = two().await;
    let serve = async |fixture: &mut Fixture, members: &[&str], slow_start_seconds| {
        let change = |forward: &mut config::ForwardAction| {
            forward.options.balancing = Balancing::RoundRobin;
            forward.options.balancing_settings.slow_start_seconds = slow_start_seconds;
        };
        fixture.serve("a.example", members, change).await;
    };
    let share_of_b = async |fixture: &Fixture| {
        let mut count = 0;
        for _ in 0..200 {
            count += usize::from(visit(fixture, "").await.0 == "b");
        }
        count
    };
    let mut fixture = Fixture::new().await;
    serve(&mut fixture, &[&a], 3_600).await;
    fixture.members("a.example", &[&a, &b]);
    serve(&mut fixture, &[&a, &b], 3_000).await;
    let share = share_of_b(&fixture).await;
    assert!((1..60).contains(&share), "{share} of 200 instead of about 18");
    serve(&mut fixture, &[&a, &b], 0).await;
    assert_eq!(share_of_b(&fixture).await, 100, "without slow start");

    let mut new_proxy = Fixture::new().await;
    serve(&mut new_proxy, &[&a, &b], 3_600).await;
    assert_eq!(share_of_b(&new_proxy).await, 100, "on a new proxy");
}
