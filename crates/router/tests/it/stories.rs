//! Runs the stories in `stories/`, each a list of ordered routes and the expected result of requests.

use std::collections::BTreeMap;
use std::path::Path;

use config::{
    Claims, FragmentName, HeaderMatch, ListenerName, Match, Method, ObjectRef, OrderKey, PathMatch, PolicyBody,
    PolicyName, ValueMatch,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use router::{Access, AccessRules, Change, Fragment, Router, authority, normalize};
use serde::Deserialize;

/// One story.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Story {
    story: String,
    routes: Vec<Route>,
    /// Maps `METHOD authority/path?query` to a route name, `NAME unbuilt`, or a status.
    requests: BTreeMap<String, String>,
    /// Headers of all requests.
    #[serde(default)]
    headers: Vec<(String, String)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Route {
    name: String,
    #[serde(default = "default_host")]
    host: String,
    exact: Option<String>,
    prefix: Option<String>,
    regex: Option<String>,
    method: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    query: BTreeMap<String, String>,
    #[serde(default = "default_namespace")]
    namespace: String,
    /// `https`, `tls`, `refused` or policy bodies. By default, every route has its own rate limit.
    access: Option<Vec<Check>>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Check {
    Word(String),
    Policy(Box<PolicyBody>),
}

impl Route {
    fn access(&self) -> Option<Access> {
        let limits = Some(config::Limits {
            rates: vec![],
            concurrent: Some(1),
            exempt: vec![],
            status: 429,
            key: None,
            per_route: false,
            fleet_wide: false,
        });
        let limited = [Check::Policy(Box::new(PolicyBody { limits, ..PolicyBody::default() }))];
        let name = PolicyName { namespace: self.namespace.clone(), name: self.name.clone(), variant: String::new() };
        let mut access = Access::default();
        for check in self.access.as_deref().unwrap_or(&limited) {
            match check {
                Check::Policy(body) => access.rules.extend(AccessRules::of(&name, body)),
                Check::Word(word) => match word.as_str() {
                    "https" => access.to_https = true,
                    "tls" => access.tls_only = true,
                    "refused" => return None,
                    "redirect" => access.destination = router::Destination::Redirect,
                    "service1" => access.destination = router::Destination::Services([1; 4]),
                    "service2" => access.destination = router::Destination::Services([2; 4]),
                    _ => panic!("route {}: unknown check {word}", self.name),
                },
            }
        }
        Some(access)
    }
}

fn default_namespace() -> String {
    "demo".to_owned()
}

fn default_host() -> String {
    "x.io".to_owned()
}

fn value(text: &str) -> ValueMatch {
    match text.strip_prefix('~') {
        Some(pattern) => ValueMatch::Regex(pattern.to_owned()),
        None if text == "*" => ValueMatch::Present,
        None => ValueMatch::Exact(text.to_owned()),
    }
}

fn fragment(place: usize, route: &Route) -> Fragment<&Route> {
    let path = match (&route.exact, &route.prefix, &route.regex) {
        (Some(path), None, None) => PathMatch::Exact(path.clone()),
        (None, Some(path), None) => PathMatch::Prefix(path.clone()),
        (None, None, Some(text)) => PathMatch::Regex(text.clone()),
        _ => panic!("route {} needs exactly one path", route.name),
    };
    let header = |(name, text): (&String, &String)| HeaderMatch { name: name.clone(), value: value(text) };
    let parameter = |(name, text): (&String, &String)| config::QueryMatch { name: name.clone(), value: value(text) };
    let one = Match {
        path,
        method: route.method.clone().map(Method),
        headers: route.headers.iter().map(header).collect(),
        query: route.query.iter().map(parameter).collect(),
        key: OrderKey {
            rank: Vec::new(),
            created: i64::try_from(place).expect("legal in a test"),
            tie: (route.namespace.clone(), String::new(), 0),
        },
    };
    config::check_match(&one).unwrap_or_else(|why| panic!("route {}: {why}", route.name));
    let host: config::Domain = route.host.parse().expect("a legal text");
    let source =
        ObjectRef { kind: "Ingress".into(), namespace: "demo".into(), name: format!("{}-{place}", route.name) };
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
    Fragment::new(FragmentName { source, domain: host, variant: String::new() }, claims, route)
}

/// What a proxy would do with the request.
fn route_request(router: &Router<&Route, ()>, request: &str, headers: &HeaderMap) -> String {
    let (method, target) = request.split_once(' ').expect("METHOD target");
    let (host, rest) = target.split_at(target.find('/').expect("a path"));
    let (path, query) = rest.split_once('?').map_or((rest, None), |(path, query)| (path, Some(query)));
    let (Ok((name, _)), Ok(path)) = (authority(host), normalize(path)) else { return "400".to_owned() };
    let Some(table) = router.find_host(ListenerName::tcp(80), &name) else { return "404".to_owned() };
    match table
        .route_by_access(method, &path, headers, query, &Default::default(), |fragment, _| fragment.payload().access())
    {
        Err(_) => "400".to_owned(),
        Ok(None) => "404".to_owned(),
        Ok(Some(found)) if !found.built => format!("{} unbuilt", found.fragment.payload().name),
        Ok(Some(found)) => match &found.captures {
            Some(captures) if !captures.text(&path, 1).is_empty() => {
                format!("{} $1={}", found.fragment.payload().name, captures.text(&path, 1))
            }
            _ => found.fragment.payload().name.clone(),
        },
    }
}

fn run(file: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stories").join(file);
    let text = std::fs::read_to_string(&path).expect("legal in a test");
    let stories: Vec<Story> = serde_saphyr::from_str(&text).expect("legal in a test");
    let mut wrong = Vec::new();
    for story in &stories {
        let changes = story.routes.iter().enumerate().map(|(i, route)| Change::Fragment(fragment(i, route)));
        let router: Router<&Route, ()> = Router::default().update(changes);
        let mut headers = HeaderMap::new();
        for (name, value) in &story.headers {
            headers.append(
                HeaderName::try_from(name).expect("legal in a test"),
                HeaderValue::from_str(value).expect("legal in a test"),
            );
        }
        for (request, wanted) in &story.requests {
            let seen = route_request(&router, request, &headers);
            if seen != *wanted {
                wrong.push(format!("{}: {request}: wanted {wanted}, seen {seen}", story.story));
            }
        }
    }
    assert!(!stories.is_empty() && wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn hosts() {
    run("hosts.yaml");
}

#[test]
fn paths() {
    run("paths.yaml");
}

#[test]
fn spellings() {
    run("spellings.yaml");
}

#[test]
fn conditions() {
    run("conditions.yaml");
}

#[test]
fn patterns() {
    run("patterns.yaml");
}
