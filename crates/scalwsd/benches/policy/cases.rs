//! Defines the benchmark cases. All use the same request, apart from the cookies of a session.

use std::net::Ipv4Addr;

use config::{Action, FragmentBody, HeaderMatch, PathMatch, RouteAction, UpstreamProtocol, ValueMatch};
use http::Request;
use serde_json::{Value, json};

use crate::fixture::{self, Edit, Fixture};
use crate::login;

const NETWORKS: usize = 2_000;
const MATCHES: usize = 60;
/// `ali`, with the password `open sesame`.
const USERS: &str = "ali:$2y$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW";

pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) fixture: Fixture,
    /// Whether the case cannot be measured without sockets.
    pub(crate) needs_sockets: bool,
    /// The number of hosts that receive requests.
    hosts: usize,
    /// The `Cookie` header.
    cookie: Option<String>,
}

/// All cases; the first is `none`.
pub(crate) async fn all(backend: &str, hosts: usize) -> Vec<Case> {
    let (none, mut beside) =
        (Case::new("none", backend, 1).await, Case::new("none, beside routes with policies", backend, 1).await);
    let (mut guarded, mut routes) = (Vec::new(), vec![("/", route(None))]);
    for (name, path, body) in policies(&none.fixture) {
        let mut case = Case::new(name, backend, 1).await;
        case.needs_sockets = body.get("external").is_some();
        case.load([fixture::policy("p", &body), case.routes(0, vec![("/", route(Some("p")))])]).await;
        guarded.push(case);
        routes.push((path, route(Some(&path[1..]))));
        beside.load([fixture::policy(&path[1..], &body), beside.routes(0, routes.clone())]).await;
    }
    for groups in [3, 200] {
        let mut case = Case::new(&format!("OIDC session with {groups} groups"), backend, 1).await;
        case.cookie = Some(login::log_in(&mut case.fixture, &domain(0), groups).await);
        case.needs_sockets = true;
        guarded.push(case);
    }
    let mut matches = Case::new("60 matches on one path, the last wins", backend, 1).await;
    matches.load([by_header(matches.fixture.http)]).await;
    // The first case measures the lookup, and the second adds CPU cache misses.
    let requested = hosts.min(100);
    let warm = Case {
        hosts: requested,
        ..Case::new(&format!("{hosts} hosts, {requested} of them asked"), backend, hosts).await
    };
    let cold = Case::new(&format!("{hosts} hosts, all asked in turn"), backend, hosts).await;
    [none, beside].into_iter().chain(guarded).chain([matches, warm, cold]).collect()
}

/// Returns the case name, path and body of each policy. All of them allow every request.
fn policies(fixture: &Fixture) -> [(&'static str, &'static str, Value); 5] {
    let allow: Vec<String> = (0..NETWORKS).map(|number| format!("{}/24", address(number))).collect();
    let rate = json!({"requests": 1_000, "seconds": 1, "burst": u32::MAX});
    let cors = json!({"origins": ["https://*.example.com"], "methods": "GET, PUT", "headers": "Range", "credentials": true, "maxAge": 600});
    [
        ("2,000 CIDRs", "/list", json!({"allow": allow})),
        ("basic auth, cached", "/basic", json!({"basic": {"users": fixture.write_key(USERS)}})),
        ("rate limit", "/rate", json!({"limits": {"rates": [rate], "status": 503}})),
        ("CORS", "/cors", json!({"cors": cors})),
        (
            "external auth",
            "/external",
            json!({"external": {"pool": fixture::pool_name("app"), "target": [{"text": "/check"}]}}),
        ),
    ]
}

impl Case {
    /// Creates `hosts` hosts with one plain route each.
    async fn new(name: &str, backend: &str, hosts: usize) -> Case {
        let mut case =
            Case { name: name.to_owned(), fixture: Fixture::new().await, needs_sockets: false, hosts, cookie: None };
        case.fixture.members("app", &[backend]);
        case.fixture.write_key(USERS);
        let mut edits = vec![fixture::pool("app", UpstreamProtocol::Http1)];
        for host in 0..hosts {
            edits.extend([
                fixture::host(case.fixture.http, &domain(host), None),
                case.routes(host, vec![("/", route(None))]),
            ]);
        }
        case.load(edits).await;
        case
    }

    async fn load(&mut self, edits: impl IntoIterator<Item = Edit>) {
        assert_eq!(self.fixture.commit(edits).await.not_live, [], "{}", self.name);
    }

    fn routes(&self, host: usize, routes: Vec<(&str, RouteAction)>) -> Edit {
        fixture::fragment(&[self.fixture.http], &domain(host), routes)
    }

    /// Returns the host for a request. A prime stride visits all hosts in a cache-unfriendly order.
    pub(crate) fn host(&self, number: usize) -> String {
        domain(number * 7_919 % self.hosts)
    }

    pub(crate) fn request(&self, number: usize) -> Request<String> {
        let mut request = Request::get("/shop/items?page=2")
            .header("host", self.host(number))
            .header("authorization", "Basic YWxpOm9wZW4gc2VzYW1l")
            .header("origin", "https://app.example.com")
            .header("x-version", format!("v{MATCHES}"));
        if let Some(cookie) = &self.cookie {
            request = request.header("cookie", cookie);
        }
        request.body(String::new()).unwrap()
    }
}

/// Returns one of 50,000 addresses in non-adjacent networks. The first network contains the real clients.
pub(crate) fn address(number: usize) -> Ipv4Addr {
    let (network, host) = (number * 7_919 % NETWORKS, number / NETWORKS % 25);
    Ipv4Addr::from_bits((127 << 24) + (network * 512 + host) as u32)
}

fn domain(host: usize) -> String {
    format!("h{host:05}.example.com")
}

fn route(policy: Option<&str>) -> RouteAction {
    let policies = policy.into_iter().map(fixture::policy_name).collect();
    RouteAction { policies, ..fixture::act(Action::Forward(fixture::forward_to("app"))) }
}

fn by_header(port: u16) -> Edit {
    let mut claims = fixture::claims(&[port], &domain(0), &vec![PathMatch::Prefix("/".to_owned()); MATCHES]);
    for (version, claim) in (1..).zip(&mut claims.matches) {
        claim
            .headers
            .push(HeaderMatch { name: "x-version".to_owned(), value: ValueMatch::Exact(format!("v{version:02}")) });
    }
    let body = json!(FragmentBody { actions: vec![route(None); MATCHES] });
    fixture::raw(fixture::fragment_id(&domain(0)), Some(claims), &body.to_string())
}
