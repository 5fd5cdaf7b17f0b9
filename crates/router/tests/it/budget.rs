//! Tests that a request whose matching budget is spent gets no route, whose regexes can spend it, and
//! that the steps do not grow with the paths of a host.

use config::{
    Claims, Domain, FragmentName, HeaderMatch, ListenerName, Match, ObjectRef, OrderKey, PathMatch, QueryMatch,
    ValueMatch,
};
use http::HeaderMap;
use router::{Access, Change, Fragment, MatchBudget, MatchError, OverBudget, Router};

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

/// Returns a router with one fragment for each route. Its payload is the namespace.
fn router_of(routes: Vec<Match>) -> Router<String, ()> {
    Router::default().update(routes.into_iter().enumerate().map(|(number, one)| {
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
    }))
}

/// Returns the position of a fragment's route in the argument of [`router_of`].
fn position(fragment: &Fragment<String>) -> String {
    FragmentName::from_name(fragment.name()).expect("a fragment's name").variant
}

fn find_path(routes: Vec<Match>, path: &str) -> (Result<Option<String>, MatchError>, usize) {
    let router = router_of(routes);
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

#[test]
fn the_steps_of_a_request_do_not_grow_with_the_regex_paths_of_its_host() {
    for (regex, path) in [
        ("(?i)/api/v[0-9]+/svc-N(/|$)(.*)", "/api/v1/svc-N/items/17"),
        ("(?i)/svc-N/v1(/|$)(.*)", "/svc-N/v1/items/17"),
        ("(?i)/svc-N/", "/svc-N/items/17"),
        ("(?:/[^/]+/svc-N/[^/]+/(items|documents))$", "/eu/svc-N/17/items"),
    ] {
        let router = |count: u32| {
            let numbered = |number: u32| PathMatch::Regex(regex.replace('N', &(1_000 + number).to_string()));
            let routes = (0..count).map(|number| route("open", 1 + number, numbered(number)));
            router_of(routes.chain([route("open", 0, prefix("/"))]).collect())
        };
        let routers = [router(50), router(500)];

        // The first and the last regex of both routers, and no regex.
        for numbers in [["1049", "1499"], ["1000", "1000"], ["none", "none"]] {
            for (suffix, is_protected) in [("", false), ("", true), ("/My%20Files", false), ("/My%20Files", true)] {
                let steps = |at: usize| {
                    let host = routers[at].find_host(ListenerName::tcp(80), "a.io").expect("the host");
                    let path = path.replace('N', numbers[at]) + suffix;
                    let access = |fragment: &Fragment<String>, _| {
                        Some(Access { tls_only: is_protected && position(fragment) == "1", ..Access::default() })
                    };
                    let budget = MatchBudget::default();
                    let found = host.route_by_access("GET", &path, &HeaderMap::new(), None, &budget, access);
                    assert!(matches!(found, Ok(Some(_))), "{regex} {path}");
                    budget.used()
                };
                let [few, many] = [0, 1].map(steps);
                assert!(many <= 2 * few, "{regex} {numbers:?} {suffix}: {few} steps among 50, {many} among 500");
            }
        }
    }
}

#[test]
fn an_alias_of_a_protected_path_is_found_among_many_regexes() {
    let numbered = |number| PathMatch::Regex(format!("/api/v[0-9]+/svc-{number}/admin$"));
    let routes = (0..100).map(|number| route("open", 1, numbered(number)));
    let router = router_of(routes.chain([route("open", 0, prefix("/"))]).collect());
    let host = router.find_host(ListenerName::tcp(80), "a.io").expect("the host");
    let access =
        |fragment: &Fragment<String>, _| Some(Access { tls_only: position(fragment) == "42", ..Access::default() });
    let error = |path| host.route_by_access("GET", path, &HeaderMap::new(), None, &Default::default(), access).err();

    for path in ["/api/v1/SVC-42/admin", "/api/v1/svc-42/admin/", "/api/v1/svc-42;a/Admin", "/api/v1%5Csvc-42/admin"] {
        assert_eq!(error(path), Some(MatchError::Ambiguous), "{path}");
    }
    assert_eq!(error("/api/v1/SVC-43/admin"), None);
}
