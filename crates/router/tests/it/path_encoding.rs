//! Tests path normalization, and that no encoding of a protected path bypasses its route.

use std::sync::LazyLock;

use config::{Claims, FragmentName, ListenerName, Match, ObjectRef, OrderKey, PathMatch};
use http::HeaderMap;
use proptest::prelude::*;
use router::{Access, Change, Fragment, Router, authority, normalize};

/// Pieces that servers are known to read differently.
fn piece() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec![
        "/", "/", "x", "admin", "ad", "min", ".", "..", "%2e", "%2E", "%2f", "%2F", "%5c", "%5C", "\\", ";", ";v=1",
        "%61", "%61dmin", "%78", "%25", "%252f", "%3b", "%", "%0a", "%09", "%00", "~", "%7e", "ü", "%c3%bc", "?", "#",
        "A",
    ])
}

fn odd_path() -> impl Strategy<Value = String> {
    prop::collection::vec(piece(), 0..9).prop_map(|pieces| format!("/{}", pieces.concat()))
}

/// `/x/admin` with inserted pieces and alternative separators.
fn disguised_path() -> impl Strategy<Value = String> {
    let gap = || prop_oneof![3 => Just(""), 2 => piece()];
    let separator = || prop::sample::select(vec!["/", "/", "//", "%2F", "%5c", "\\", "/./", "/y/../", "/;/"]);
    let admin = prop::sample::select(vec!["admin", "%61dmin"]);
    let start = prop::sample::select(vec!["/", "//", "/./", "/y/../", "/;/", "/y;/../", "//y/"]);
    (start, gap(), gap(), separator(), gap(), admin, gap(), gap())
        .prop_map(|(start, a, b, separator, c, admin, d, e)| format!("{start}{a}x{b}{separator}{c}{admin}{d}{e}"))
}

/// How a backend may read the path that it is sent.
#[derive(Clone, Copy, Debug)]
struct Backend {
    decodes_before_splitting: bool,
    backslash_separates: bool,
    cuts_parameters: bool,
    merges_slashes: bool,
    drops_controls: bool,
    parses_authority: bool,
}

fn backends() -> impl Iterator<Item = Backend> {
    (0..64u8).map(|bits| Backend {
        decodes_before_splitting: bits & 1 != 0,
        backslash_separates: bits & 2 != 0,
        cuts_parameters: bits & 4 != 0,
        merges_slashes: bits & 8 != 0,
        drops_controls: bits & 16 != 0,
        parses_authority: bits & 32 != 0,
    })
}

fn decode(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let escaped = text.get(at + 1..at + 3).and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match escaped.filter(|_| bytes[at] == b'%') {
            Some(byte) => {
                out.push(byte);
                at += 3;
            }
            None => {
                out.push(bytes[at]);
                at += 1;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

impl Backend {
    fn elements(self, path: &str) -> Vec<String> {
        let authority = path.strip_prefix("//").filter(|_| self.parses_authority);
        let path = authority.map_or(path, |rest| rest.find('/').map_or("/", |at| &rest[at..]));
        let path = if self.decodes_before_splitting { decode(path) } else { path.to_owned() };
        let separates = |c: char| c == '/' || (c == '\\' && self.backslash_separates);
        let mut out: Vec<String> = Vec::new();
        for element in path.split(separates).skip(1) {
            let element = if self.cuts_parameters { element.split(';').next().unwrap_or("") } else { element };
            let element = if self.decodes_before_splitting { element.to_owned() } else { decode(element) };
            let element = element.replace(|c: char| self.drops_controls && c.is_ascii_control(), "");
            match element.as_str() {
                "." => {}
                ".." => {
                    out.pop();
                }
                "" if self.merges_slashes => {}
                _ => out.push(element),
            }
        }
        out
    }

    fn serves(self, handler: &[String], path: &str) -> bool {
        self.elements(path).starts_with(handler)
    }
}

/// Returns the segments of a protected path, percent-decoded once.
fn handler(guard: &str) -> Vec<String> {
    guard.split('/').skip(1).map(decode).collect()
}

/// Elements with every character that RFC 3986 reserves and a path may hold, as it is and escaped.
fn reserved_element() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec![
        "g;v", "g%3Bv", ";g", "g;", "g:v", "g%3av", "g@v", "g%40v", "$g", "g&v", "g%26v", "g=v", "g+v", "g%2Bv", "g,v",
        "g!v", "g'v", "(g)", "g*v", "g;v=1,2", "g%2Fv", "g%5Cv", "g%3Fv", "g%25v", "g v", "\u{fc}", "g",
    ])
}

fn guard() -> impl Strategy<Value = String> {
    prop::collection::vec(prop_oneof![3 => reserved_element(), 1 => Just("admin")], 1..4)
        .prop_map(|elements| format!("/{}", elements.join("/")))
}

/// Encodes one character of a protected path as an attacker might.
fn spelled(character: char, choice: u8) -> String {
    let escaped: String = character.to_string().bytes().map(|byte| format!("%{byte:02X}")).collect();
    match (character, choice) {
        ('/', 0) => "//".to_owned(),
        ('/', 1) => "%2F".to_owned(),
        ('/', 2) => "%5c".to_owned(),
        ('/', 3) => "/;/".to_owned(),
        ('/', 4) => ";p/".to_owned(),
        ('/', 5) => "%3Bp/".to_owned(),
        ('/', 6) => "/./".to_owned(),
        ('/', 7) => "/y/../".to_owned(),
        ('/', 8) => "/y%2Fy/../".to_owned(),
        ('/', 9) => "%0a/".to_owned(),
        // Preserve the protected path's own escapes.
        ('%', _) | ('/', _) => character.to_string(),
        (_, 0..4) => escaped,
        (_, 4) => escaped.to_lowercase(),
        _ => character.to_string(),
    }
}

/// A protected path and an attempt to bypass it.
fn attack() -> impl Strategy<Value = (String, String)> {
    (guard(), prop::collection::vec(0u8..14, 40), piece()).prop_map(|(guard, choices, end)| {
        let mut escape = 0u8;
        let path: String = guard
            .chars()
            .zip(choices.iter().cycle())
            .map(|(character, choice)| {
                let inside = escape > 0;
                escape = if character == '%' { 2 } else { escape.saturating_sub(1) };
                if inside { character.to_string() } else { spelled(character, *choice) }
            })
            .collect();
        let end = if choices[0] % 2 == 0 { end } else { "" };
        (guard, format!("/{}{end}", path.strip_prefix('/').unwrap_or(&path)))
    })
}

/// Builds a router whose routes are tried in the given order.
fn router_of(routes: Vec<(&'static str, PathMatch)>) -> Router<&'static str, ()> {
    Router::default().update(routes.into_iter().zip(0..).map(|((name, path), place)| {
        let host = config::Domain::any();
        let source = ObjectRef { kind: "Ingress".into(), namespace: "demo".into(), name: name.into() };
        let key = OrderKey { rank: vec![], created: 0, tie: ("demo".to_owned(), String::new(), place) };
        let one = Match { path, method: None, headers: vec![], query: vec![], key };
        let claims = Claims {
            listeners: vec![ListenerName::tcp(80)],
            host: host.clone(),
            hostname: None,
            exclusive: false,
            trusted: Vec::new(),
            closes_namespace: false,
            grpc: false,
            matches: vec![one],
        };
        Change::Fragment(Fragment::new(FragmentName { source, domain: host, variant: String::new() }, claims, name))
    }))
}

fn prefix(path: &str) -> PathMatch {
    PathMatch::Prefix(path.to_owned())
}

fn guarded(guard: &str) -> Router<&'static str, ()> {
    let below = guard.rfind('/').filter(|at| *at > 0).map_or("/", |at| &guard[..at]);
    router_of(vec![("guarded", prefix(guard)), ("open", prefix(below)), ("open2", prefix("/"))])
}

/// Returns the name of the route for a normalized path. Only the route `guarded` has access control.
fn route(router: &Router<&'static str, ()>, normal: &str) -> Option<&'static str> {
    let table = router.find_host(ListenerName::tcp(80), "a.io").expect("the catch-all");
    let found = table.route_by_access("GET", normal, &HeaderMap::new(), None, &Default::default(), |fragment, _| {
        Some(Access { tls_only: *fragment.payload() == "guarded", ..Access::default() })
    });
    Some(*found.ok()??.fragment.payload())
}

/// Asserts that `path` does not reach the handler for `guard` through an open route.
fn check(router: &Router<&'static str, ()>, guard: &str, path: &str) -> Result<(), TestCaseError> {
    let Ok(normal) = normalize(path) else { return Ok(()) };
    if route(router, &normal).is_some_and(|name| name.starts_with("open")) {
        let handler = handler(guard);
        // The written path is forwarded unless it has dot segments.
        let has_dots = path.split('/').any(|segment| matches!(decode(segment).as_str(), "." | ".."));
        for backend in backends() {
            let is_sent = !(has_dots && backend.parses_authority);
            prop_assert!(!(is_sent && backend.serves(&handler, path)), "{} around {} by {:?}", path, guard, backend);
            prop_assert!(!backend.serves(&handler, &normal), "{} around {} by {:?}", normal, guard, backend);
        }
    }
    Ok(())
}

static LOOKAHEAD: LazyLock<Router<&'static str, ()>> =
    LazyLock::new(|| router_of(vec![("open", PathMatch::Regex("/(?!x/admin)(.*)".to_owned()))]));

proptest! {
    #![proptest_config(ProptestConfig { cases: 4_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_spelling_reaches_a_guarded_handler_through_an_open_route(path in prop_oneof![odd_path(), disguised_path(), disguised_path()]) {
        check(&guarded("/x/admin"), "/x/admin", &path)?;
    }

    #[test]
    fn no_spelling_reaches_a_handler_that_a_lookahead_excludes(path in disguised_path()) {
        check(&LOOKAHEAD, "/x/admin", &path)?;
    }

    #[test]
    fn without_access_control_every_spelling_is_routed_as_in_nginx(path in disguised_path()) {
        let Ok(normal) = normalize(&path) else { return Ok(()) };
        // Paths that combine many ambiguities exceed the limit on interpretations.
        let ambiguities = ["//", "%2F", "%5C", ";", "%3B", "%0"].iter().filter(|odd| normal.contains(**odd)).count();
        if ambiguities <= 3 {
            let router = router_of(vec![("admin", prefix("/x/admin")), ("x", prefix("/x")), ("rest", prefix("/"))]);
            let decoded = decode(&normal);
            let wanted = match decoded.split('/').filter(|segment| !segment.is_empty()).collect::<Vec<_>>()[..] {
                ["x", "admin", ..] => "admin",
                ["x", ..] => "x",
                _ => "rest",
            };
            prop_assert_eq!(route(&router, &normal), Some(wanted), "{}", normal);
        }
    }

    #[test]
    fn no_spelling_reaches_a_handler_with_reserved_characters_through_an_open_route((guard, path) in attack()) {
        check(&guarded(&guard), &guard, &path)?;
    }

    #[test]
    fn a_route_matches_percent_encoded_forms_of_its_path(guard in guard(), picks in any::<u64>()) {
        let mut escape = 0u8;
        let path: String = guard.chars().enumerate().map(|(i, character)| {
            let inside = escape > 0;
            escape = if character == '%' { 2 } else { escape.saturating_sub(1) };
            let escapes = !inside && !"/%".contains(character) && (picks >> (i % 64)) & 1 == 1;
            if escapes { spelled(character, 1) } else { character.to_string() }
        }).collect();
        // A literal space is invalid in a request path.
        let path = path.replace(' ', "%20");
        let router = guarded(&guard);
        let table = router.find_host(ListenerName::tcp(80), "a.io").expect("the catch-all");
        let normal = normalize(&path).expect("nothing in it is refused");
        let found = table.route("GET", &normal, &HeaderMap::new(), None, &Default::default()).expect("not ambiguous").expect("a route");
        prop_assert_eq!(*found.fragment.payload(), "guarded", "{} for {}", path, guard);
        prop_assert_eq!(found.covered, normal.len(), "all of {} is the prefix", normal);
    }

    #[test]
    fn normalization_is_idempotent(path in prop_oneof![odd_path(), any::<String>(), "/\\PC*"]) {
        if let Ok(normal) = normalize(&path) {
            prop_assert_eq!(normalize(&normal).map(String::from), Ok(normal.to_string()));
            prop_assert!(normal.starts_with('/') && normal.is_ascii());
            prop_assert!(!normal.split('/').any(|element| matches!(element, "." | "..")));
        }
    }

    #[test]
    fn escaping_what_needs_no_escape_changes_nothing(plain in "(/[a-zA-Z0-9_~-]{1,4}){1,4}", picks in any::<u64>()) {
        let spelled: String = plain.bytes().enumerate().map(|(i, byte)| {
            let escape = byte != b'/' && (picks >> (i % 64)) & 1 == 1;
            if escape { format!("%{byte:02x}") } else { char::from(byte).to_string() }
        }).collect();
        prop_assert_eq!(normalize(&spelled).map(String::from), Ok(plain.clone()));
    }

    #[test]
    fn host_headers_are_normalized_or_rejected(text in prop_oneof![any::<String>(), "[a-zA-Z0-9.:_\\[\\]@-]{0,20}"]) {
        if let Ok((host, port)) = authority(&text) {
            prop_assert_eq!(authority(&host).map(|(host, port)| (host.into_owned(), port)), Ok((host.to_string(), None)));
            prop_assert!(!host.is_empty() && host.len() <= 253 && !host.bytes().any(|b| b.is_ascii_uppercase()));
            prop_assert!(port != Some(0));
        }
    }
}
