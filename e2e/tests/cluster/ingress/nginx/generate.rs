//! This module generates Ingresses and requests from a small vocabulary, so that they collide.

use std::collections::{BTreeMap, BTreeSet};

use testkit::Rng;

use crate::ingress::fixture::client::Request;

/// The one address on every list.
pub(super) const LISTED: &str = "192.0.2.1";

const HOSTS: [&str; 3] = ["h.test", "*.w.test", "one.w.test"];
const LITERALS: [&str; 11] =
    ["/", "/", "/foo", "/foo", "/foo/", "/foo/bar", "/foo/bar/", "/fo", "/Bar", "/v1.0", "/api/v1"];
const EXPRESSIONS: [&str; 9] = [
    "/foo(/|$)(.*)",
    "/(.*)",
    "/api/v([0-9]+)/?(.*)",
    "/(foo|bar)/([^/]+)$",
    r"/.*\.(png|css)$",
    "/[a-z]{3}/bar",
    r"/v\d(\.\d)?",
    "/fo(.*)",
    "/foo/(?!(bar|x))(.*)",
];
const TARGETS: [&str; 8] = ["/", "/$2", "/new/$1", "/$1/x/$2", "/foo", "/p?from=$1", "/$2?", "https://other.test/$1"];
/// Annotations with their values and frequency (one in N Ingresses).
const ANNOTATIONS: [(&str, &[&str], u64); 14] = [
    ("permanent-redirect", &["https://other.test/new", "https://other.test$request_uri"], 10),
    ("permanent-redirect-code", &["308", "303"], 3),
    ("temporal-redirect", &["$scheme://other.test/soon?x=1"], 16),
    ("ssl-redirect", &["false"], 3),
    ("force-ssl-redirect", &["true"], 10),
    ("preserve-trailing-slash", &["true"], 3),
    ("from-to-www-redirect", &["true"], 5),
    ("app-root", &["/app", "/start"], 5),
    ("x-forwarded-prefix", &["/prefix", "/$1"], 3),
    ("upstream-vhost", &["inner.test", "$host", "inner.test:81"], 4),
    ("allowlist-source-range", &[LISTED], 6),
    ("denylist-source-range", &[LISTED], 16),
    ("proxy-cookie-domain", &["inner.test h.test"], 3),
    ("proxy-cookie-path", &["/inner/ /", "/ /outer/"], 3),
];

const ODD_HOSTS: [&str; 8] =
    ["H.Test", "h.test.", "h.test:8080", "www.h.test", "www.h.test:8080", "w.test", "x.y.w.test", "none.test"];
const PATHS: [&str; 14] = [
    "/", "/", "/foo", "/foo", "/foo/bar", "/FOO", "/fo", "/bar", "/Bar", "/v1.0", "/v1x0", "/api/v1", "/api/v22",
    "/else",
];
const ENDS: [&str; 9] = ["", "", "", "", "/", "x", "/x", "/X/y/", "/a.png"];
const ODD_ENDS: [&str; 13] = [
    "/a%20b",
    "/%C3%a9",
    "/a+b&c=d",
    "/a%3Fb",
    "/a%3Ab",
    "/100%25",
    ";v=1",
    "/..;/x",
    "/a\\b",
    "/%0A",
    "/%00",
    "/%zz",
    "/../../../..",
];
const ODD_SLASHES: [&str; 5] = ["//", "/./", "/y/../", "/y/%2e%2E/", "%2F"];
const QUERIES: [&str; 7] = ["", "", "", "", "?q=1", "?a=%2f&b=c+d", "?to=/x/"];
const HEADERS: [(&str, &str); 17] = [
    ("X-Forwarded-For", LISTED),
    ("X-Real-IP", LISTED),
    ("X-Forwarded-Host", "forged.test"),
    ("X-Forwarded-Proto", "https"),
    ("X-Forwarded-Port", "1"),
    ("X-Scheme", "https"),
    ("X-Forwarded-Prefix", "/forged"),
    ("Forwarded", "for=10.9.0.1"),
    ("Ssl-Client-Verify", "SUCCESS"),
    ("X-Request-ID", "mine"),
    ("X_Forwarded_For", LISTED),
    ("X.Dotted", "1"),
    ("Proxy", "x"),
    ("Keep-Alive", "timeout=5"),
    ("Authorization", "Bearer x"),
    ("Cookie", "a=1; b=2"),
    ("X-Custom", "Some Value"),
];
const RESPONSES: [&str; 7] = [
    "Location: http://inner.test/next?x=1",
    "Location: https://else.test/",
    "Refresh: 3; url=http://inner.test/next",
    "Set-Cookie: s=1; Domain=.Inner.test; Path=/inner/x; HttpOnly",
    "Set-Cookie: s=1; domain=x.inner.test; path=/",
    "404",
    "X-Custom: 1",
];

/// An Ingress with one host. Its Service and its pod have its name.
#[derive(Debug)]
pub(super) struct Ingress {
    pub(super) name: String,
    pub(super) host: &'static str,
    pub(super) tls: bool,
    /// Paths and path types.
    pub(super) paths: Vec<(&'static str, &'static str)>,
    pub(super) annotations: BTreeMap<&'static str, &'static str>,
}

/// Oldest first. No path is there twice, since nginx would not start with some such pairs.
pub(super) fn ingresses(rng: &mut Rng) -> Vec<Ingress> {
    let (mut all, mut taken, with_expressions) = (Vec::new(), BTreeSet::new(), rng.one_in(2));
    if with_expressions {
        all.push(stripping(rng));
        taken.insert((all[0].host, all[0].paths[0].0, false));
    }
    for number in 1..8 {
        let (host, asks) = (*rng.pick(&HOSTS), with_expressions && rng.one_in(2));
        let mut paths = Vec::new();
        for _ in 0..=rng.below(3) {
            let path = if asks && rng.one_in(2) { *rng.pick(&EXPRESSIONS) } else { *rng.pick(&LITERALS) };
            let path_type =
                if path == "/" { "Prefix" } else { *rng.pick(&["Exact", "Prefix", "ImplementationSpecific"]) };
            if taken.insert((host, path.trim_end_matches('/'), path_type == "Exact" && LITERALS.contains(&path))) {
                paths.push((path, path_type));
            }
        }
        all.push(Ingress {
            name: format!("i{number}"),
            host,
            tls: rng.one_in(10),
            paths,
            annotations: annotations(rng, asks),
        });
    }
    all.retain(|ingress| !ingress.paths.is_empty());
    all
}

/// Returns an Ingress that strips a prefix, the most common use of regular expressions.
fn stripping(rng: &mut Rng) -> Ingress {
    let paths = vec![(*rng.pick(&["/foo(.*)", "/[a-z]+(.*)", "/(?:foo|api)/(.*)"]), "ImplementationSpecific")];
    let annotations = [("rewrite-target", *rng.pick(&["/$1", "/new/$1"])), ("ssl-redirect", "false")].into();
    Ingress { name: "i0".to_owned(), host: HOSTS[rng.index(HOSTS.len())], tls: false, paths, annotations }
}

fn annotations(rng: &mut Rng, asks_for_expressions: bool) -> BTreeMap<&'static str, &'static str> {
    let mut all = BTreeMap::new();
    for (name, values, n) in ANNOTATIONS.iter() {
        if rng.one_in(*n) {
            all.insert(*name, *rng.pick(values));
        }
    }
    if asks_for_expressions {
        all.extend([if rng.one_in(4) { ("use-regex", "true") } else { ("rewrite-target", *rng.pick(&TARGETS)) }]);
    }
    if rng.one_in(3) {
        all.extend([("proxy-redirect-from", "http://inner.test/"), ("proxy-redirect-to", "https://$host/outer/")]);
    }
    all
}

pub(super) fn request(rng: &mut Rng, ingresses: &[Ingress]) -> Request {
    let host = if rng.one_in(5) { rng.pick(&ODD_HOSTS) } else { rng.pick(&HOSTS) }.replace('*', "any");
    let scheme = if rng.one_in(6) { "https" } else { "http" };
    let mut request = Request::get(&format!("{scheme}://{host}"));
    request.target = path(rng) + *rng.pick(&QUERIES);
    if rng.one_in(3) {
        request.from = [192, 0, 2, 2].into();
    }
    for (name, value) in HEADERS.iter().filter(|_| rng.one_in(30)) {
        request.header(name, value);
    }
    let response = rng.pick(&RESPONSES);
    for ingress in ingresses.iter() {
        request.header(&format!("tell-{}", ingress.name), response);
    }
    request
}

/// Returns a path with at most one unusual feature.
fn path(rng: &mut Rng) -> String {
    let oddity = rng.below(8);
    let end = if oddity == 0 { rng.pick(&ODD_ENDS) } else { rng.pick(&ENDS) };
    let mut path = format!("{}{end}", rng.pick(&PATHS)).replace("//", "/");
    let slashes: Vec<usize> = path.match_indices('/').map(|(at, _)| at).collect();
    let (slash, any) = (*rng.pick(&slashes), rng.index(path.len()));
    match oddity {
        1 => path.replace_range(slash..=slash, ODD_SLASHES[rng.index(ODD_SLASHES.len())]),
        2 if !slashes.contains(&any) => path.replace_range(any..=any, &format!("%{:x}", path.as_bytes()[any])),
        3 if rng.one_in(6) && !path.ends_with('/') => path += "../x",
        _ => {}
    }
    path
}
