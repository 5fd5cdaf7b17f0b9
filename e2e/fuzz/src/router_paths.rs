//! Checks that normalization is idempotent and that routes match only the paths they cover.

use config::{Claims, Domain, FragmentName, ListenerName, Match, ObjectRef, OrderKey, PathMatch, TypedName};
use router::{Access, Change, Fragment, Router, authority, normalize};

const LISTENER: ListenerName = ListenerName { transport: config::Transport::Tcp, port: 80 };

/// A claim on a path, with a key that makes longer paths come first.
fn claim(path: PathMatch, length: usize, number: u32) -> Match {
    let rank = vec![u32::try_from(length).unwrap_or(u32::MAX)];
    let key = OrderKey { rank, created: 0, tie: ("demo".to_owned(), "shop".to_owned(), number) };
    Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }
}

/// Builds a router with one path per line: `=` marks an exact match, `~` a regular expression, and others are prefixes.
fn router(lines: &[&str]) -> Option<(Router<(), ()>, Vec<Match>)> {
    let domain: Domain = "*".parse().ok()?;
    let matches = lines.iter().zip(0..).map(|(line, number)| match line.split_at_checked(1) {
        Some(("=", path)) => claim(PathMatch::Exact(path.to_owned()), line.len(), number),
        Some(("~", path)) => claim(PathMatch::Regex(path.to_owned()), line.len(), number),
        _ => claim(PathMatch::Prefix((*line).to_owned()), line.len(), number),
    });
    let claims = Claims {
        listeners: vec![LISTENER],
        host: domain.clone(),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches: matches.collect(),
    };
    let source = ObjectRef { kind: "Ingress".into(), namespace: "demo".into(), name: "shop".into() };
    let name = FragmentName { source, domain, variant: String::new() };
    // Invalid claims never reach a router.
    config::check_claims(&claims).ok()?;
    assert!(TypedName::of(&config::ResourceId { kind: config::Kind::Fragment, name: (&name).into() }).is_ok());
    let matches = claims.matches.clone();
    Some((Router::default().update([Change::Fragment(Fragment::new(name, claims, ()))]), matches))
}

/// The first line is the host, the second the path, the others are claims.
pub(crate) fn run(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let mut lines = text.split('\n');
    let (Some(host), Some(path)) = (lines.next(), lines.next()) else { return };
    if let Ok((name, _port)) = authority(host) {
        let (again, port) = authority(&name).expect("a host in its one form is a host");
        assert_eq!((&*again, port), (&*name, None));
    }
    let Ok(normal) = normalize(path) else { return };
    assert!(normal.starts_with('/'));
    assert_eq!(normalize(&normal).as_deref(), Ok(&*normal), "the normal form of a normal form is itself");
    assert!(!normal.split('/').any(|segment| segment == "." || segment == ".."), "dots are resolved: {normal}");
    let lines: Vec<&str> = lines.take(16).collect();
    let Some((router, matches)) = router(&lines) else { return };
    let Some(table) = router.find_host(LISTENER, "shop.example.com") else { return };
    let found = table.route_by_access("GET", &normal, &http::HeaderMap::new(), None, &Default::default(), |_, _| {
        Some(Access::default())
    });
    let Ok(Some(found)) = found else { return };
    assert!(normal.get(found.covered..).is_some(), "{} bytes of {normal} are covered", found.covered);
    if !found.built {
        return;
    }
    let path = &matches[found.claim].path;
    let (PathMatch::Exact(claimed) | PathMatch::Prefix(claimed)) = path else { return };
    let (claimed, normal) = (config::compared(claimed), config::compared(&normal));
    assert!(config::check_matchable(&claimed).is_ok(), "{path:?} won {normal} and cannot be spelled");
    let trimmed = claimed.strip_suffix('/').unwrap_or(&claimed);
    let covers = |normal: &str| {
        let below = normal.strip_prefix(trimmed).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        if matches!(path, PathMatch::Exact(_)) { claimed == normal } else { below }
    };
    let mut merged: Vec<char> = normal.replace("%2F", "/").chars().collect();
    merged.dedup_by(|one, other| (*one, *other) == ('/', '/'));
    assert!(covers(&normal) || covers(&String::from_iter(merged)), "{path:?} won {normal}");
}
