//! Tests that a request whose matching budget is spent gets no route, and whose regexes can spend it.

use config::{
    Claims, Domain, FragmentName, HeaderMatch, ListenerName, Match, ObjectRef, OrderKey, PathMatch, QueryMatch,
    ValueMatch,
};
use http::HeaderMap;
use router::{Change, Fragment, MatchBudget, MatchError, OverBudget, Router};

/// Takes the whole budget on a long run of `a`, which it does not match.
const COSTLY: &str = ".*.{0,9000}[^a/]";

fn route(namespace: &str, rank: u32, path: PathMatch) -> Match {
    let key = OrderKey { rank: vec![rank], created: 0, tie: (namespace.to_owned(), String::new(), 0) };
    Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }
}

fn prefix(text: &str) -> PathMatch {
    PathMatch::Prefix(text.to_owned())
}

/// Returns a route of the namespace `costly` for each place that can hold a regex.
fn costly_routes(rank: u32) -> [Match; 4] {
    let value = || ValueMatch::Regex(COSTLY.to_owned());
    let root = route("costly", rank, prefix("/"));
    [
        route("costly", rank, PathMatch::Regex(COSTLY.to_owned())),
        route("costly", rank, PathMatch::Regex(format!("/(?!{COSTLY})"))),
        Match { headers: vec![HeaderMatch { name: "x".to_owned(), value: value() }], ..root.clone() },
        Match { query: vec![QueryMatch { name: "q".to_owned(), value: value() }], ..root },
    ]
}

/// Returns the namespace of the route for a long request below `/a`, and the steps that finding it took.
fn find(routes: Vec<Match>) -> (Result<Option<String>, MatchError>, usize) {
    find_path(routes, &format!("/a/{}", "a".repeat(6_000)))
}

fn find_path(routes: Vec<Match>, path: &str) -> (Result<Option<String>, MatchError>, usize) {
    let router: Router<String, ()> = Router::default().update(routes.into_iter().enumerate().map(|(number, one)| {
        let namespace = one.key.tie.0.clone();
        let source = ObjectRef { kind: "HTTPRoute".into(), namespace: namespace.as_str().into(), name: "r".into() };
        let name = FragmentName { source, domain: Domain::any(), variant: number.to_string() };
        let listeners = vec![ListenerName::tcp(80)];
        let exclusive = namespace == "exclusive";
        let claims = Claims {
            listeners,
            host: Domain::any(),
            hostname: exclusive.then(|| serde_json::from_value("a.io".into()).expect("a domain")),
            exclusive,
            trusted: Vec::new(),
            closes_namespace: false,
            grpc: false,
            matches: vec![one],
        };
        Change::Fragment(Fragment::new(name, claims, namespace))
    }));
    let long = "a".repeat(6_000);
    let headers = HeaderMap::from_iter([("x".parse().expect("a name"), long.parse().expect("a value"))]);
    let host = router.find_host(ListenerName::tcp(80), "a.io").expect("the host");
    let budget = MatchBudget::default();
    let found = host.route("GET", path, &headers, Some(&format!("q={long}")), &budget);
    (found.map(|found| found.map(|found| found.fragment.payload().clone())), budget.used())
}

#[test]
fn a_request_over_the_budget_does_not_fall_through_to_another_route() {
    for costly in costly_routes(2) {
        let (found, _) = find(vec![costly.clone(), route("open", 1, prefix("/a"))]);
        assert_eq!(found, Err(MatchError::OverBudget(OverBudget)), "{costly:?}");
    }
}

#[test]
fn a_route_spends_nothing_on_a_request_that_a_preceding_route_takes() {
    let with_header = Match {
        headers: vec![HeaderMatch { name: "x".to_owned(), value: ValueMatch::Regex("a+".to_owned()) }],
        ..route("open", 2, prefix("/a"))
    };
    for open in [route("open", 2, prefix("/a")), route("open", 2, PathMatch::Regex("/[a]/".to_owned())), with_header] {
        let alone = find(vec![open.clone()]);
        assert_eq!(alone.0, Ok(Some("open".to_owned())));
        for costly in costly_routes(1) {
            assert_eq!(find(vec![costly.clone(), open.clone()]), alone, "{costly:?}");
        }
    }
}

#[test]
fn non_ascii_letters_take_steps_in_every_interpretation() {
    let routes = || vec![route("open", 1, prefix("/"))];
    let letters = "%C3%89".repeat(640);
    assert_eq!(find_path(routes(), &format!("/{letters}/{letters}")).0, Ok(Some("open".to_owned())));
    let ambiguous = format!("/a;b/c%2Fd//e%5Cf%3Bg/h%09{letters}");
    assert_eq!(find_path(routes(), &ambiguous).0, Err(MatchError::OverBudget(OverBudget)));
}

#[test]
fn literal_prefixes_take_steps_in_every_interpretation_and_alias() {
    let directory = "a".repeat(1_000);
    let routes = |namespace, rank| {
        let literals =
            (0..500).map(|number| route(namespace, rank, PathMatch::Regex(format!("/{directory}/{number}/"))));
        Vec::from_iter(literals.chain([route("open", 2, prefix("/"))]))
    };
    let ambiguous = format!("/{directory}/a;b/c%2Fd//e%5Cf%3Bg/h%09");
    for namespace in ["open", "other"] {
        assert_eq!(find_path(routes(namespace, 3), &format!("/{directory}/a")).0, Ok(Some("open".to_owned())));
        assert_eq!(find_path(routes(namespace, 3), &ambiguous).0, Err(MatchError::OverBudget(OverBudget)));
    }
    assert_eq!(find_path(routes("other", 3), &format!("/b{ambiguous}")).0, Ok(Some("open".to_owned())));
    assert_eq!(find_path(routes("other", 1), &ambiguous), (Ok(Some("open".to_owned())), 0));
}

#[test]
fn a_route_spends_nothing_on_the_exclusive_hostname_of_another_namespace() {
    for costly in costly_routes(2) {
        assert_eq!(find(vec![costly, route("exclusive", 1, prefix("/b"))]), (Ok(None), 0));
    }
}
