//! Compares the router with a naive implementation that tries all matches in key order.

#![expect(clippy::disallowed_types, reason = "the crate `regex` is the reference")]

use std::cmp::Reverse;
use std::collections::BTreeMap;

use config::{
    Claims, Domain, FragmentName, HeaderMatch, HostName, ListenerName, Match, Method, ObjectRef, OrderKey, PathMatch,
    QueryMatch, ValueMatch,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use proptest::prelude::*;
use regex::Regex;
use router::{Access, Change, Fragment, Router, normalize};

/// A pre-parsed request.
#[derive(Clone, Debug)]
struct TestRequest {
    method: &'static str,
    name: String,
    path: String,
    headers: BTreeMap<&'static str, &'static str>,
    query: BTreeMap<&'static str, &'static str>,
}

fn path_fits(rule: &PathMatch, path: &str) -> bool {
    match rule {
        PathMatch::Exact(wanted) => wanted == path,
        PathMatch::Prefix(wanted) if wanted == "/" => true,
        PathMatch::Prefix(wanted) => path == wanted || path.starts_with(&format!("{wanted}/")),
        PathMatch::Regex(text) => {
            let regex = Regex::new(&format!("^(?:{text})")).expect("legal in a test");
            regex.is_match(path) || regex.is_match(&path.replace("%2A", "*"))
        }
    }
}

fn value_fits(rule: &ValueMatch, value: Option<&&str>) -> bool {
    match (rule, value) {
        (_, None) => false,
        (ValueMatch::Exact(wanted), Some(value)) => wanted == value,
        (ValueMatch::Regex(text), Some(value)) => {
            Regex::new(&format!("^(?:{text})$")).expect("legal in a test").is_match(value)
        }
        (ValueMatch::Present, Some(_)) => true,
    }
}

fn fits(rule: &Match, request: &TestRequest) -> bool {
    path_fits(&rule.path, &request.path)
        && rule.method.as_ref().is_none_or(|method| method.0 == request.method)
        && rule.headers.iter().all(|one| value_fits(&one.value, request.headers.get(one.name.as_str())))
        && rule.query.iter().all(|one| value_fits(&one.value, request.query.get(one.name.as_str())))
}

type Fragments = BTreeMap<FragmentName, Claims>;

/// Higher is more specific.
fn specificity(domain: &Domain) -> (bool, usize, bool) {
    let text = domain.as_str();
    (!domain.is_wildcard(), text.trim_start_matches('*').len(), !text.starts_with("**"))
}

fn naive(fragments: &Fragments, listener: ListenerName, request: &TestRequest) -> Option<(FragmentName, usize)> {
    let served = || fragments.iter().filter(|(_, claims)| claims.listeners.contains(&listener));
    let hosts = served().map(|(_, claims)| (&claims.host, true, &claims.host));
    let hostnames = served().filter_map(|(_, claims)| Some((claims.hostname.as_ref()?, false, &claims.host)));
    let covering = hosts.chain(hostnames).filter(|(domain, ..)| domain.covers(&request.name));
    let (.., host) =
        covering.max_by_key(|(domain, is_host, host)| (specificity(domain), *is_host, specificity(host)))?;
    let applicable: Vec<_> = served()
        .filter(|(_, claims)| claims.host == *host && claims.hostname.iter().all(|it| it.covers(&request.name)))
        .map(|(name, claims)| (claims.hostname.as_ref().map(specificity), name, claims))
        .collect();
    let narrowest = applicable.iter().map(|(level, ..)| *level).max()?;
    let exclusive = || applicable.iter().filter(|(level, _, claims)| *level == narrowest && claims.exclusive);
    let mut all = Vec::new();
    for (level, name, claims) in &applicable {
        let is_own = exclusive()
            .any(|(_, other, claims)| other.source.namespace == name.source.namespace && !claims.matches.is_empty());
        if *level == narrowest || exclusive().count() == 0 || is_own {
            all.extend(claims.matches.iter().enumerate().map(|(i, one)| (Reverse(*level), &one.key, *name, i, one)));
        }
    }
    all.sort_by_key(|(level, key, name, i, _)| (*level, *key, *name, *i));
    all.into_iter().find(|(.., rule)| fits(rule, request)).map(|(_, _, name, i, _)| (name.clone(), i))
}

fn indexed(router: &Router<u32, ()>, listener: ListenerName, request: &TestRequest) -> Option<(FragmentName, usize)> {
    let mut headers = HeaderMap::new();
    for (name, value) in &request.headers {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    let query: Vec<String> = request.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let table = router.find_host(listener, &request.name)?;
    let found = table
        .route_by_access(
            request.method,
            &request.path,
            &headers,
            Some(&query.join("&")),
            &Default::default(),
            |_, _| Some(Access::default()),
        )
        .expect("no odd spelling");
    found.map(|found| (FragmentName::from_name(found.fragment.name()).expect("a fragment's name"), found.claim))
}

fn element() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["a", "ab", "b", "A", "a.b", "%2A"])
}

fn path() -> impl Strategy<Value = String> {
    (prop::collection::vec(element(), 0..4), any::<bool>()).prop_map(|(elements, slash)| {
        let path = format!("/{}", elements.join("/"));
        if slash && path.len() > 1 { format!("{path}/") } else { path }
    })
}

fn path_match() -> impl Strategy<Value = PathMatch> {
    prop_oneof![
        path().prop_map(PathMatch::Exact),
        path().prop_map(|path| PathMatch::Prefix(if path == "/" {
            path
        } else {
            path.trim_end_matches('/').to_owned()
        })),
        prop::sample::select(vec![
            "/a",
            "/a|/b/a",
            "/[ab]+$",
            "(?i)/A/(.*)",
            "/a(/|$)(b?)",
            ".*",
            "(?i)/a$",
            "(?i)/A\\.B",
            "/a[(]|/b",
            "/a[](]|/b",
            "/a\\(|/b",
            "/a(?i)B",
            "^/ab?/",
            "/a\\.b/",
            "/%2A*",
            "/\\w+/b"
        ])
        .prop_map(|text| PathMatch::Regex(text.to_owned())),
    ]
}

fn value_match() -> impl Strategy<Value = ValueMatch> {
    prop_oneof![
        Just(ValueMatch::Present),
        prop::sample::select(vec!["x", "y"]).prop_map(|text| ValueMatch::Exact(text.to_owned())),
        prop::sample::select(vec!["x|xy", "."]).prop_map(|text| ValueMatch::Regex(text.to_owned())),
    ]
}

fn one_match() -> impl Strategy<Value = Match> {
    let header = prop::option::weighted(0.3, value_match())
        .prop_map(|value| value.map(|value| HeaderMatch { name: "x-a".to_owned(), value }).into_iter().collect());
    let query = prop::option::weighted(0.3, value_match())
        .prop_map(|value| value.map(|value| QueryMatch { name: "q".to_owned(), value }).into_iter().collect());
    let method = prop::option::weighted(0.2, prop::sample::select(vec!["GET", "PUT"]))
        .prop_map(|method| method.map(|method| Method(method.to_owned())));
    // Few different keys, so that ties of every depth occur.
    let key = (prop::collection::vec(0u32..3, 0..3), 0i64..2, 0u32..3).prop_map(|(rank, created, n)| OrderKey {
        rank,
        created,
        tie: ("demo".to_owned(), "o".to_owned(), n),
    });
    (path_match(), method, header, query, key).prop_map(|(path, method, headers, query, key)| Match {
        path,
        method,
        headers,
        query,
        key,
    })
}

const DOMAINS: [&str; 6] = ["a.x.io", "x.io", "*.x.io", "**.x.io", "**.io", "*"];

fn step() -> impl Strategy<Value = (FragmentName, Option<Claims>)> {
    let listeners = prop::sample::subsequence(vec![ListenerName::tcp(80), ListenerName::tcp(443)], 0..=2);
    let matches = prop::collection::vec(one_match(), 0..6);
    let domain = || prop::sample::select(DOMAINS.to_vec()).prop_map(|text| text.parse::<Domain>().expect("a domain"));
    let claims =
        prop::option::weighted(0.8, (listeners, matches, prop::option::weighted(0.8, domain()), any::<bool>()));
    // Many fragments share the host `*`, so that requests fall through its hostnames.
    (0u8..5, prop_oneof![domain(), Just(Domain::any())], claims).prop_map(|(object, host, claims)| {
        let namespace = format!("n{}", object % 2);
        let claims = claims.map(|(listeners, mut matches, hostname, exclusive)| {
            for one in matches.iter_mut() {
                one.key.tie.0.clone_from(&namespace);
            }
            let hostname = hostname.filter(|hostname| *hostname != host && host.includes(hostname));
            Claims {
                listeners,
                host: host.clone(),
                exclusive: exclusive && hostname.is_some(),
                trusted: Vec::new(),
                closes_namespace: false,
                grpc: false,
                hostname,
                matches,
            }
        });
        let source = ObjectRef { kind: "Ingress".into(), namespace, name: format!("i{object}") };
        (FragmentName { source, domain: host, variant: String::new() }, claims)
    })
}

fn request() -> impl Strategy<Value = TestRequest> {
    let value = || prop::option::of(prop::sample::select(vec!["x", "y", "xy"]));
    let names = vec!["a.x.io", "b.x.io", "c.b.x.io", "x.io", "y.io", "z.net"];
    (prop::sample::select(vec!["GET", "PUT", "POST"]), prop::sample::select(names), path(), value(), value()).prop_map(
        |(method, name, path, header, parameter)| TestRequest {
            method,
            name: name.to_owned(),
            path,
            headers: header.map(|value| ("x-a", value)).into_iter().collect(),
            query: parameter.map(|value| ("q", value)).into_iter().collect(),
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::scaled(100, 400), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_first_match_in_the_order_of_keys_wins(
        batches in prop::collection::vec(prop::collection::vec(step(), 1..6), 1..6),
        requests in prop::collection::vec(request(), 1..24),
    ) {
        let mut fragments = Fragments::new();
        let mut router: Router<u32, ()> = Router::default();
        let mut versions = Vec::new();
        for (n, batch) in batches.into_iter().enumerate() {
            let mut changes = Vec::new();
            for (name, claims) in batch {
                match claims {
                    Some(claims) => {
                        fragments.insert(name.clone(), claims.clone());
                        changes.push(Change::Fragment(Fragment::new(name, claims, n as u32)));
                    }
                    None => {
                        fragments.remove(&name);
                        changes.push(Change::NoFragment(name));
                    }
                }
            }
            router = router.update(changes);
            versions.push((fragments.clone(), router.clone()));
        }
        // Updates must not affect older routers.
        for (fragments, router) in &versions {
            prop_assert_eq!(router.fragments(), fragments.len());
            for request in &requests {
                for listener in [ListenerName::tcp(80), ListenerName::tcp(443)] {
                    let path = normalize(&request.path).expect("generated paths are legal").into_owned();
                    let request = TestRequest { path, ..request.clone() };
                    prop_assert_eq!(indexed(router, listener, &request), naive(fragments, listener, &request), "{:?}", request);
                }
            }
        }
        // Incremental updates equal a full rebuild.
        let rebuilt = Router::<u32, ()>::default()
            .update(fragments.iter().map(|(name, claims)| Change::Fragment(Fragment::new(name.clone(), claims.clone(), 0))));
        let names = |router: &Router<u32, ()>| {
            router.hosts().iter().map(|table| (table.name().clone(), table.fragments())).collect::<Vec<_>>()
        };
        prop_assert_eq!(names(&router), names(&rebuilt));
    }
}

#[test]
fn a_change_leaves_the_tables_of_other_hosts_as_they_are() {
    let claims = |domain: &str| Claims {
        listeners: vec![ListenerName::tcp(80)],
        host: domain.parse().expect("a legal text"),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches: vec![Match {
            path: PathMatch::Prefix("/".to_owned()),
            method: None,
            headers: Vec::new(),
            query: Vec::new(),
            key: OrderKey { rank: vec![], created: 0, tie: (String::new(), String::new(), 0) },
        }],
    };
    let name = |domain: &str| FragmentName {
        source: ObjectRef { kind: "Ingress".into(), namespace: "demo".into(), name: "i".into() },
        domain: domain.parse().expect("a legal text"),
        variant: String::new(),
    };
    let put = |domain: &str, n: u32| Change::Fragment(Fragment::new(name(domain), claims(domain), n));
    let before: Router<u32, ()> = Router::default().update([put("a.io", 1), put("b.io", 1)]);
    let after = before.update([put("a.io", 2)]);
    let table = |router: &Router<u32, ()>, domain: &str| {
        let host = HostName { listener: ListenerName::tcp(80), domain: domain.parse().expect("a legal text") };
        std::sync::Arc::clone(router.host(&host).expect("the host is there"))
    };
    assert!(std::sync::Arc::ptr_eq(&table(&before, "b.io"), &table(&after, "b.io")));
    assert!(!std::sync::Arc::ptr_eq(&table(&before, "a.io"), &table(&after, "a.io")));
    assert_eq!(*after.fragment(&name("a.io")).expect("legal in a test").payload(), 2);
    assert_eq!(*before.fragment(&name("a.io")).expect("legal in a test").payload(), 1);
}

#[test]
fn a_host_without_fragments_is_found_and_ends_with_its_resource() {
    let host = HostName { listener: ListenerName::tcp(443), domain: "shop.x.io".parse().expect("a legal text") };
    let wild = HostName { listener: ListenerName::tcp(443), domain: "*.x.io".parse().expect("a legal text") };
    let router: Router<(), String> =
        Router::default().update([Change::Host(host.clone(), "shop".into()), Change::Host(wild, "wild".into())]);
    let found = |router: &Router<(), String>| {
        router.find_host(host.listener, "SHOP.x.io").and_then(|table| table.host().map(|host| host.to_string()))
    };
    assert_eq!(found(&router), Some("shop".to_owned()));
    let router = router.update([Change::NoHost(host.clone())]);
    assert_eq!(found(&router), Some("wild".to_owned()));
    assert_eq!(router.hosts().len(), 1);
}

#[test]
fn a_prefix_covers_its_normal_form_whatever_its_spelling() {
    let host: Domain = "a.io".parse().expect("a domain");
    let source = ObjectRef { kind: "Ingress".into(), namespace: "demo".into(), name: "i".into() };
    let one = |path: PathMatch, n| Match {
        path,
        method: None,
        headers: Vec::new(),
        query: Vec::new(),
        key: OrderKey { rank: vec![], created: 0, tie: (String::new(), String::new(), n) },
    };
    let matches = vec![
        one(PathMatch::Prefix("/%7eme".to_owned()), 0),
        one(PathMatch::Prefix("/100%".to_owned()), 1),
        one(PathMatch::Exact("/exact".to_owned()), 2),
        one(PathMatch::Prefix("/a b/u@h".to_owned()), 3),
        one(PathMatch::Prefix("/".to_owned()), 4),
    ];
    let claims = Claims {
        listeners: vec![ListenerName::tcp(80)],
        host: host.clone(),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches,
    };
    let fragment = Fragment::new(FragmentName { source, domain: host, variant: String::new() }, claims, 0);
    let router: Router<u32, ()> = Router::default().update([Change::Fragment(fragment)]);
    let table = router.find_host(ListenerName::tcp(80), "a.io").expect("the host");
    for (path, rest) in [
        ("/~me/b", "/b"),
        ("/100%25/b", "/b"),
        ("/100%25", ""),
        ("/exact", "/exact"),
        ("/a%20b/u%40h/%40x", "/%40x"),
        ("/a%20b/u@h/", "/"),
        ("/b", "/b"),
        ("//~me//b%2F", "//b%2F"),
        ("/a%20b%2F/u%40h/%40x", "/%40x"),
    ] {
        let found = table
            .route_by_access("GET", path, &HeaderMap::new(), None, &Default::default(), |_, _| Some(Access::default()));
        let found = found.expect("no access control").expect("a route");
        assert_eq!(&path[found.covered..], rest, "{path}");
    }
}

/// Returns a fragment of the host `*` with one prefix. Its payload is its namespace.
fn narrowed(
    namespace: &'static str,
    hostname: Option<&str>,
    exclusive: bool,
    prefix: &str,
) -> Change<&'static str, ()> {
    narrowed_with(namespace, hostname, prefix, |claims| claims.exclusive = exclusive)
}

fn narrowed_with(
    namespace: &'static str,
    hostname: Option<&str>,
    prefix: &str,
    edit: impl Fn(&mut Claims),
) -> Change<&'static str, ()> {
    let key = OrderKey { rank: vec![prefix.len() as u32], created: 0, tie: (namespace.into(), String::new(), 0) };
    let path = PathMatch::Prefix(prefix.to_owned());
    let matches = vec![Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }];
    let source = ObjectRef { kind: "HTTPRoute".into(), namespace: namespace.into(), name: "r".into() };
    let name = FragmentName { source, domain: Domain::any(), variant: hostname.unwrap_or_default().into() };
    let hostname = hostname.map(|text| text.parse().expect("a domain"));
    let mut claims = Claims {
        listeners: vec![ListenerName::tcp(80)],
        host: Domain::any(),
        hostname,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches,
    };
    edit(&mut claims);
    Change::Fragment(Fragment::new(name, claims, namespace))
}

fn namespace_for(router: &Router<&'static str, ()>, path: &str) -> Result<Option<&'static str>, router::MatchError> {
    let host = router.find_host(ListenerName::tcp(80), "a.x.io").expect("the host");
    let found = host
        .route_by_access("GET", path, &HeaderMap::new(), None, &Default::default(), |_, _| Some(Access::default()))?;
    Ok(found.map(|found| *found.fragment.payload()))
}

#[test]
fn an_exclusive_hostname_falls_through_only_to_its_namespace() {
    for (exclusive, expected) in
        [(false, [Some("own"), Some("other"), Some("other")]), (true, [Some("own"), Some("own"), None])]
    {
        let router = Router::default().update([
            narrowed("own", Some("a.x.io"), exclusive, "/a"),
            narrowed("other", Some("**.x.io"), false, "/"),
            narrowed("own", None, false, "/b"),
        ]);
        assert_eq!(["/a", "/b", "/c"].map(|path| namespace_for(&router, path).expect("a plain path")), expected);
    }
}

#[test]
fn a_closed_namespace_takes_only_the_unmatched_requests_that_may_fall_to_it() {
    for wider in [Some("**.x.io"), None] {
        for (exclusive, closed, expected) in [
            (false, &["other"][..], Some("other")),
            (true, &["other"], None),
            (true, &["other", "own"], Some("own")),
            (true, &["other", "trusted"], Some("trusted")),
        ] {
            let own = narrowed_with("own", Some("a.x.io"), "/a", |claims| {
                claims.exclusive = exclusive;
                claims.trusted.extend(exclusive.then(|| "trusted".to_owned()));
            });
            let close =
                |namespace: &&'static str| narrowed_with(namespace, wider, "/b", |it| it.closes_namespace = true);
            let router = Router::default().update(closed.iter().map(close).chain([own]));

            assert_eq!(namespace_for(&router, "/c"), Ok(expected), "{wider:?} {exclusive} {closed:?}");
            assert_eq!(namespace_for(&router, "/a"), Ok(Some("own")), "{wider:?} {exclusive} {closed:?}");
        }
    }
}

fn route_of_kind(namespace: &str, name: &'static str, grpc: bool, prefix: &str) -> Change<&'static str, ()> {
    let key = OrderKey { rank: vec![prefix.len() as u32], created: 0, tie: (namespace.into(), name.into(), 0) };
    let path = PathMatch::Prefix(prefix.to_owned());
    let matches = vec![Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }];
    let source = ObjectRef { kind: "Route".into(), namespace: namespace.into(), name: name.into() };
    let listeners = vec![ListenerName::tcp(80)];
    let claims = Claims {
        listeners,
        host: Domain::any(),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc,
        matches,
    };
    let id = FragmentName { source, domain: Domain::any(), variant: String::new() };
    Change::Fragment(Fragment::new(id, claims, name))
}

#[test]
fn the_content_type_does_not_choose_the_weaker_of_two_routes_to_one_service() {
    // The route of the other namespace ranks first among its kind, and must not hide the protected one.
    for (is_grpc_protected, has_neighbor) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut routes = vec![
            route_of_kind("own", "protected", is_grpc_protected, "/a"),
            route_of_kind("own", "open", !is_grpc_protected, "/a"),
            route_of_kind("own", "exception", !is_grpc_protected, "/a/public"),
        ];
        if has_neighbor {
            routes.push(route_of_kind("neighbor", "neighbor", is_grpc_protected, "/a"));
        }
        let router = Router::default().update(routes);
        let host = router.find_host(ListenerName::tcp(80), "a.x.io").expect("the host");
        let route = |path, types: &[&str], protected: Option<Access>| {
            let headers = types.iter().map(|value| (http::header::CONTENT_TYPE, value.parse().unwrap())).collect();
            let open = Access { destination: router::Destination::Services([1; 4]), ..Access::default() };
            let access = |of: &Fragment<&str>, _| {
                if *of.payload() == "protected" { protected.clone() } else { Some(open.clone()) }
            };
            let found = host.route_by_access("POST", path, &headers, None, &Default::default(), access);
            found.map_or("400", |found| *found.expect("a route").fragment.payload())
        };
        let access = |service, tls_only| {
            Some(Access { tls_only, destination: router::Destination::Services([service; 4]), ..Access::default() })
        };

        let weaker = if is_grpc_protected { "application/grpcx" } else { "application/grpc+json" };
        assert_eq!(route("/a/b", &[weaker], access(1, true)), "400");
        assert_eq!(route("/a/b", &[weaker], None), "400", "breaking the protected route opens nothing");
        assert_eq!(route("/a/b", &[weaker], access(1, false)), "open", "both have the same checks");
        assert_eq!(route("/a/b", &[weaker], access(2, true)), "open", "the Services differ");
        assert_eq!(route("/a/public", &[weaker], access(1, true)), "exception");
        assert_eq!(route("/a/public", &["application/json", weaker], access(1, true)), "400");
    }
}

#[test]
fn a_request_tries_its_own_kind_first_unless_that_bypasses_a_longer_path() {
    let fragment = |name, grpc, prefix| route_of_kind("own", name, grpc, prefix);
    let router = Router::default().update([
        fragment("grpc", true, "/a"),
        fragment("grpc-long", true, "/a/b/c"),
        fragment("http", false, "/a/b"),
    ]);
    let host = router.find_host(ListenerName::tcp(80), "a.x.io").expect("the host");
    for (types, path, expected) in [
        (&["application/grpc"][..], "/a/b", "grpc"),
        (&["application/grpcx"], "/a/b/c", "http"),
        (&["text/plain", "Application/GRPC+proto"], "/a/b", "grpc"),
        (&[], "/a/b/c", "http"),
        (&["text/plain"], "/a", "grpc"),
    ] {
        let headers = types.iter().map(|value| (http::header::CONTENT_TYPE, value.parse().expect("a value"))).collect();
        let route = |method, protected| {
            let access =
                |of: &Fragment<&str>, _| Some(Access { tls_only: *of.payload() == protected, ..Access::default() });
            let found = host.route_by_access(method, path, &headers, None, &Default::default(), access);
            found.map(|found| found.map(|found| *found.fragment.payload()))
        };
        assert_eq!(route("POST", ""), Ok(Some(expected)), "{types:?} {path}");
        if path != "/a" {
            assert_eq!(route("GET", "http"), Ok(Some("http")), "{types:?} {path}");
            let longer = if expected == "grpc" { "http" } else { "grpc-long" };
            assert_eq!(route("POST", longer), Err(router::MatchError::Ambiguous), "{types:?} {path} bypasses {longer}");
        }
    }
    let access = |of: &Fragment<&str>, _| Some(Access { tls_only: *of.payload() == "grpc-long", ..Access::default() });
    let found = host.route_by_access("POST", "/a/b/C", &HeaderMap::new(), None, &Default::default(), access);
    assert_eq!(found.err(), Some(router::MatchError::Ambiguous), "another case and content type bypass grpc-long");
}

#[test]
fn an_ambiguous_path_is_checked_against_every_hostname() {
    for (protected, open) in [(Some("a.x.io"), None), (Some("a.x.io"), Some("**.io")), (None, None)] {
        let router = Router::default()
            .update([narrowed("own", protected, false, "/a/admin"), narrowed("other", open, false, "/")]);
        assert_eq!(namespace_for(&router, "/a%5Cadmin"), Err(router::MatchError::Ambiguous), "{protected:?} {open:?}");
        assert_eq!(namespace_for(&router, "/a%5Cb"), Ok(Some("other")));
    }
}
