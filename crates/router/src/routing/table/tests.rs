//! Compares the search of an index with a scan of all its matches, and counts the matches that it tries.

use std::cell::Cell;

use config::{
    Claims, FragmentName, HeaderMatch, Match, MatchBudget, ObjectRef, OrderKey, PathMatch, QueryMatch, ValueMatch,
};
use http::{HeaderMap, HeaderName};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

fn fragment(number: usize, one: Match) -> Arc<Fragment<()>> {
    let source = ObjectRef { kind: "HTTPRoute".into(), namespace: "demo".into(), name: format!("r{number}") };
    let claims = Claims {
        listeners: Vec::new(),
        host: Domain::any(),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches: vec![one],
    };
    Arc::new(Fragment::new(FragmentName { source, domain: Domain::any(), variant: String::new() }, claims, ()))
}

fn of_path(path: PathMatch) -> Match {
    let key = OrderKey { rank: Vec::new(), created: 0, tie: ("a".to_owned(), String::new(), 0) };
    Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }
}

fn header_map(lines: &[(&'static str, &str)]) -> HeaderMap {
    lines.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
}

/// Tries every entry in order.
fn scan<'t>(entries: &'t [Entry<()>], request: &Request<'_>) -> Option<&'t Entry<()>> {
    let path = request.compared.to_ascii_lowercase();
    entries.iter().find(|entry| {
        let rule = entry.rule();
        let is_listed = match &rule.path {
            PathRule::Exact(exact) => path.eq_ignore_ascii_case(exact),
            PathRule::Prefix(prefix) => {
                &**prefix == "/" || format!("{path}/").starts_with(&format!("{}/", prefix.to_ascii_lowercase()))
            }
            PathRule::Regex(_) | PathRule::Literal(_) => true,
        };
        is_listed
            && request.namespace.is_none_or(|namespace| namespace == entry.namespace())
            && rule.matches_literal(request)
            && rule.matches_pattern(request)
            && rule.matches_conditions(request)
    })
}

fn regex() -> impl Strategy<Value = String> {
    let parts = vec![
        "/api",
        "/api",
        "/Cart",
        "/cart",
        "/v1",
        "/v[0-9]+",
        "/[^/]+",
        "/a b",
        "/a%20b",
        "/a@b",
        "/ca?rt",
        "/c(ar)t",
        "/c[Aa]rt",
        "/c[A-Z]rt",
        "/c(?i:A)rt",
        "(/api)?",
        "(/api)*",
        "(/api)+",
        "(/api|/cart)",
        "/(?!api)",
        "/é",
        r"/api\b",
        r"/a\x00b",
        "/ap.",
        "/api|/v1",
        "/(",
        ".*",
    ];
    let start = select(vec!["", "(?i)", "^", "(?i)^"]);
    let end = select(vec!["", "$", "$", "(/|$)(.*)", "/"]);
    (start, vec(select(parts), 1..4), end).prop_map(|(start, parts, end)| format!("{start}{}{end}", parts.concat()))
}

fn conditions() -> impl Strategy<Value = Vec<(&'static str, ValueMatch)>> {
    let value = prop_oneof![
        4 => select(vec!["1", "2", "1, 2", "A", "a b", ""]).prop_map(|text| ValueMatch::Exact(text.to_owned())),
        1 => Just(ValueMatch::Regex("[1a].*".to_owned())),
        1 => Just(ValueMatch::Present),
    ];
    vec((select(vec!["x", "y"]), value), 0..3)
}

fn one_match() -> impl Strategy<Value = Match> {
    let literal = prop_oneof![
        select(vec!["/", "/api", "/API"]).prop_map(|path| PathMatch::Prefix(path.to_owned())),
        Just(PathMatch::Exact("/api".to_owned())),
    ];
    let path_and_conditions = prop_oneof![
        3 => (regex().prop_map(PathMatch::Regex), Just(Vec::new()), Just(Vec::new())),
        1 => (regex().prop_map(PathMatch::Regex), conditions(), conditions()),
        4 => (literal, conditions(), conditions()).prop_filter("takes most requests", |it| it.1.len() + it.2.len() > 0),
    ];
    (path_and_conditions, 0u32..8, select(vec!["a", "b"])).prop_map(|((path, headers, query), rank, namespace)| Match {
        path,
        method: None,
        headers: headers.into_iter().map(|(name, value)| HeaderMatch { name: name.to_owned(), value }).collect(),
        query: query.into_iter().map(|(name, value)| QueryMatch { name: name.to_owned(), value }).collect(),
        key: OrderKey { rank: vec![rank], created: 0, tie: (namespace.to_owned(), String::new(), 0) },
    })
}

/// Returns a path, header lines and a query.
fn request() -> impl Strategy<Value = (String, Vec<(&'static str, &'static str)>, String)> {
    let elements = vec![
        "/api", "/api", "/API", "/cart", "/Cart", "/cArt", "/crt", "/v1", "/V22", "/a%20b", "/a%40b", "/%C3%A9",
        "/a%00b", "/",
    ];
    let headers = vec((select(vec!["x", "y"]), select(vec!["1", "2", "a", "A", ""])), 0..3);
    let query = vec(select(vec!["x=1", "x=2", "%78=%31", "y=a+b", "y", "y=A"]), 0..3);
    (vec(select(elements), 1..4).prop_map(|all| all.concat()), headers, query.prop_map(|all| all.join("&")))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::scaled(24, 400), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_index_finds_what_a_scan_finds_in_no_more_steps(
        matches in vec(one_match(), 20..200),
        requests in vec(request(), 24),
    ) {
        let fragments = Vec::from_iter(matches.into_iter().enumerate().map(|(number, one)| fragment(number, one)));
        let (old, new) = fragments.split_at(fragments.len() / 2);
        let (removed, _) = old.split_at(old.len() / 4);
        let kept = &fragments[removed.len()..];
        let edited = Index::default().after(None, &[], old).after(None, removed, new);
        let fresh = Index::default().after(None, &[], kept);
        let mut entries = Vec::from_iter(kept.iter().map(|fragment| Entry::new(fragment, 0)));
        entries.sort_by(Entry::order);

        for (path, headers, query) in &requests {
            let headers = header_map(headers);
            for (any_case, namespace) in [(false, None), (false, Some("a")), (true, Some("b"))] {
                let search = |index: Option<&Index<()>>| {
                    let budget = MatchBudget::default();
                    let mut request = Request::new("GET", path, &headers, Some(query), &budget);
                    request.any_case = any_case;
                    request.namespace = namespace;
                    let found = match index {
                        Some(index) => index.first(&request, |_| true),
                        None => scan(&entries, &request),
                    };
                    (found.map(|entry| entry.fragment.name().clone()), budget.used())
                };
                let (expected, steps_of_scan) = search(None);
                let (found, steps) = search(Some(&edited));
                prop_assert_eq!(&found, &expected, "{} {:?} {} any case: {}", path, headers, query, any_case);
                prop_assert!(steps <= steps_of_scan, "{} took {} steps, and a scan {}", path, steps, steps_of_scan);
                prop_assert_eq!(search(Some(&fresh)), (found, steps), "the steps depend on earlier edits");
            }
        }
    }
}

/// Returns how many of 1,000 matches are tried for a request, and whether one of them takes it.
fn tried(one: impl Fn(String) -> Match, path: &str, headers: &HeaderMap, query: &str) -> (usize, bool) {
    let fragments = Vec::from_iter((0..1_000).map(|number| fragment(number, one(format!("tenant-{number}")))));
    let index = Index::default().after(None, &[], &fragments);
    let budget = MatchBudget::default();
    let count = Cell::new(0);
    let found = index.first(&Request::new("GET", path, headers, Some(query), &budget), |_| {
        count.set(count.get() + 1);
        true
    });
    (count.get(), found.is_some())
}

#[test]
fn a_request_tries_only_the_match_for_the_value_of_its_header_or_parameter() {
    let exact = |text: &str| ValueMatch::Exact(text.to_owned());
    let header = |name: &str, value: &str| HeaderMatch { name: name.to_owned(), value: exact(value) };
    for path in [PathMatch::Prefix("/".into()), PathMatch::Exact("/a".into()), PathMatch::Regex("/a".into())] {
        let by_header = |tenant: String| Match {
            headers: vec![header("common", "1"), header("tenant", &tenant)],
            ..of_path(path.clone())
        };
        let by_parameter = |tenant: String| Match {
            query: vec![QueryMatch { name: "tenant".to_owned(), value: exact(&tenant) }],
            ..of_path(path.clone())
        };
        for (value, expected) in [("tenant-999", (1, true)), ("other", (0, false))] {
            let headers = header_map(&[("common", "1"), ("tenant", value)]);
            assert_eq!(tried(by_header, "/a", &headers, ""), expected, "{path:?} {value}");
            assert_eq!(tried(by_parameter, "/a", &headers, &format!("tenant={value}")), expected, "{path:?} {value}");
        }
    }
}

#[test]
fn a_request_with_more_parameters_than_are_worth_looking_up_still_finds_its_match() {
    let by_parameter = |tenant| Match {
        query: vec![QueryMatch { name: "tenant".to_owned(), value: ValueMatch::Exact(tenant) }],
        ..of_path(PathMatch::Prefix("/".into()))
    };
    let query = String::from_iter((0..3_000).map(|number| format!("{number}&"))) + "tenant=tenant-999";
    assert_eq!(tried(by_parameter, "/", &HeaderMap::new(), &query), (1_000, true));
}

#[test]
fn a_path_with_more_bytes_than_are_worth_looking_up_still_finds_its_match() {
    let by_text = |tenant: String| of_path(PathMatch::Regex(format!("/v[0-9]/{tenant}/.*")));
    let (short, is_found) = tried(by_text, "/v1/tenant-999/x", &HeaderMap::new(), "");
    assert!(is_found && short < 100, "{short} matches were tried");

    let long = format!("/v1/tenant-999/{}", "x".repeat(4_000));
    assert_eq!(tried(by_text, &long, &HeaderMap::new(), ""), (1_000, true));
}

/// Every host has an index, and every path a list.
#[test]
fn a_list_is_no_larger_than_its_one_entry_and_a_tag() {
    assert!(size_of::<Option<List<()>>>() <= 24, "a list has {} bytes", size_of::<Option<List<()>>>());
}
