//! Tests the conversion on examples, and against `explain` on random Ingresses.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use translate::annotations::{Treatment, entries, entry};
use translate::{Change, FleetName, NamespacedName, Object, ObjectKind, translate};

use crate::cli::MigrateArguments;
use crate::explain::{Explanation, Outcome, Request, Resources, explain};
use crate::migrate::inventory::Inventory;
use crate::migrate::nginx::Nginx;
use crate::migrate::plan::{FLEET, Plan};
use crate::migrate::report::Compatibility;
use crate::migrate::{dry_run, settings};

type Annotations<'a> = &'a [(&'a str, &'a str)];

const BASIC: Annotations<'static> = &[("auth-type", "basic"), ("auth-secret", "users")];
const SERVICES: [&str; 4] = ["s0", "s1", "s2", "s3"];

/// `name` has a namespace, and each path is `(path, type, service)`.
fn ingress(name: &str, host: &str, paths: &[(&str, &str, &str)], annotations: Annotations<'_>) -> Value {
    let (namespace, name) = name.split_once('/').unwrap();
    let annotations = annotations.iter().map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), *value));
    let paths =
        paths.iter().map(|(path, kind, service)| json!({"path": path, "pathType": kind, "backend": backend(service)}));
    let mut rule = json!({"http": {"paths": Vec::from_iter(paths)}});
    if !host.is_empty() {
        rule["host"] = json!(host);
    }
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": namespace, "name": name, "annotations": Value::from_iter(annotations)},
        "spec": {"ingressClassName": "nginx", "rules": [rule]},
    })
}

fn backend(service: &str) -> Value {
    json!({"service": {"name": service, "port": {"name": "http"}}})
}

fn at(name: &str, path: &str, annotations: Annotations<'_>) -> Value {
    ingress(name, "h.test", &[(path, "Prefix", "s0")], annotations)
}

fn with_tls(mut ingress: Value) -> Value {
    let host = ingress["spec"]["rules"][0]["host"].clone();
    if let Some(name) = host.as_str() {
        ingress["spec"]["tls"] = json!([{"hosts": [name], "secretName": name.replace('*', "any")}]);
    }
    ingress
}

fn config_map(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "old", "name": name}, "data": data})
}

fn controller(flags: &[&str]) -> Value {
    let args = [&["/nginx-ingress-controller", "--configmap=old/main"], flags].concat();
    let pod = json!({"spec": {"containers": [{"args": args}]}});
    json!({"kind": "Deployment", "metadata": {"namespace": "old", "name": "nginx"}, "spec": {"template": pod}})
}

/// The configuration before and after a conversion.
struct Converted {
    plan: Plan,
    before: Resources,
    after: Resources,
}

/// Converts `objects`, with the [`SERVICES`] in the namespaces `a` and `b`.
fn convert(objects: &[Value]) -> Converted {
    let mut inventory = Inventory::default();
    for object in objects.iter() {
        inventory.add(object.clone());
    }
    for (namespace, name) in ["a", "b"].into_iter().flat_map(|namespace| SERVICES.map(|name| (namespace, name))) {
        let metadata = json!({"namespace": namespace, "name": name, "labels": {"kubernetes.io/service-name": name}});
        let ports = json!([{"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]);
        inventory.add(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": ports}}));
        inventory.add(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "ports": ports, "endpoints": [{"addresses": ["192.0.2.7"]}],
        }));
    }
    let nginx = Nginx::find(&inventory, &MigrateArguments::default()).unwrap();
    let (values, settings) = settings::convert(&inventory, &nginx, FLEET.0);
    let mut plan = Plan { values, settings, ..Plan::default() };
    let resources = |plan: &Plan| {
        let settings = serde_json::from_value(plan.values["fleet"]["settings"].clone()).unwrap();
        let ingresses = nginx.ingresses(&inventory).selected;
        let (mut state, _) = dry_run::cluster_state(&inventory, plan, &ingresses, &settings, false).unwrap();
        for (_, service) in inventory.all(ObjectKind::Service) {
            state.apply(&Change::Put(Object::from_value(service).unwrap().into()));
        }
        Resources::of_fleet(&translate(&state).fleets[&FleetName::new(FLEET.0, FLEET.1)]).unwrap()
    };
    let before = resources(&plan);
    super::streams(&inventory, &nginx, &mut plan);
    super::convert(&inventory, &nginx, &mut plan, false).unwrap();
    Converted { before, after: resources(&plan), plan }
}

impl Converted {
    fn kinds(&self) -> BTreeSet<&str> {
        self.plan.objects.iter().map(|object| object["kind"].as_str().unwrap()).collect()
    }

    /// Returns the messages on a topic for all Ingresses.
    fn said(&self, about: &str) -> String {
        let remarks = self.plan.remarks.values().flatten().filter(|remark| remark.about == about);
        Vec::from_iter(remarks.map(|remark| remark.message.as_str())).join("\n")
    }

    fn outcome(&self, url: &str) -> String {
        let request = request(url);
        summary(&explain(&self.after, &request), &request)
    }
}

fn request(url: &str) -> Request {
    let (scheme, rest) = url.split_once("://").unwrap();
    let (authority, target) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    Request {
        peer: [203, 0, 113, 1].into(),
        tls: scheme == "https",
        raw: [("tcp", config::Transport::Tcp), ("udp", config::Transport::Udp)]
            .iter()
            .find(|one| one.0 == scheme)
            .map(|one| one.1),
        method: "GET".to_owned(),
        authority: authority.to_owned(),
        target: target.to_owned(),
        headers: http::HeaderMap::new(),
    }
}

/// Returns what clients and backends can observe.
fn summary(explanation: &Explanation, request: &Request) -> String {
    let outcomes = explanation.outcomes.iter().map(|branch| {
        let share = if branch.share < 1.0 { format!(" {:.3}", branch.share) } else { String::new() };
        match &branch.outcome {
            Outcome::Forward { pool, host, target, .. } => format!("{pool} {host}{target}{share}"),
            Outcome::Stream { pool, .. } => format!("stream {pool}"),
            // The trailing slash is reported for all routes.
            Outcome::Redirect { status, location }
                if !request.tls && location.starts_with(&format!("https://{}/", request.authority)) =>
            {
                format!("{status} to HTTPS")
            }
            Outcome::Redirect { status, location } => format!("{status} {location}"),
            Outcome::Response { status, .. } => status.to_string(),
            Outcome::Closed { .. } => "closed".to_owned(),
        }
    });
    let conditions = explanation.conditions.iter().map(|condition| format!("{:?}", condition.any_of));
    Vec::from_iter(outcomes.chain(conditions)).join(", ")
}

const HOSTS: [&str; 6] = ["h.test", "h.test", "i.test", "j.w.test", "*.w.test", ""];
const NAMES: [&str; 9] =
    ["h.test", "h.test", "h.test", "i.test", "j.w.test", "k.w.test", "l.k.w.test", "www.h.test", "alias.test"];
const PATHS: [&str; 7] = ["/", "/", "/a", "/a/", "/a/b", "/ab", "/c.png"];
const REGEXES: [&str; 7] = ["/a/[0-9]+", "/.*\\.png$", "/a/(b|c)", "/a|/b", "/(.*)", "/a/(?!b)", "/ab?$"];
const REWRITES: [(&str, &str); 8] = [
    ("/a(/|$)(.*)", "/$2"),
    ("/a/b(/|$)(.*)", "/v1/$2"),
    ("/b/(.*)", "/$1"),
    ("/ab(.*)", "/x$1"),
    ("/b/?(.*)", "/$1"),
    ("/(.*)", "/v2/$1"),
    ("/b", "/"),
    ("/a/([0-9]+)/(.*)", "/$2/$1"),
];
const SEGMENTS: [&str; 12] = ["a", "a", "a", "b", "b", "ab", "A", "B", "c.png", "1", "", "a;x"];
const FEATURES: [Annotations<'static>; 18] = [
    BASIC,
    BASIC,
    &[("allowlist-source-range", "10.0.0.0/8")],
    &[("denylist-source-range", "203.0.113.0/24")],
    &[("auth-url", "http://auth.test/check"), ("auth-signin", "https://sso.test/start")],
    &[("auth-url", "https://$host/auth")],
    &[("auth-type", "basic"), ("auth-secret", "users"), ("allowlist-source-range", "10.0.0.0/8"), ("satisfy", "any")],
    &[("limit-rps", "5")],
    &[("ssl-redirect", "false")],
    &[("force-ssl-redirect", "true")],
    &[("permanent-redirect", "https://new.test$request_uri")],
    &[("temporal-redirect", "/moved")],
    &[("app-root", "/a")],
    &[("server-alias", "alias.test")],
    &[("from-to-www-redirect", "true")],
    &[("upstream-vhost", "inner.test")],
    &[("proxy-body-size", "0")],
    &[("enable-cors", "true")],
];
const RARE_FEATURES: [Annotations<'static>; 4] = [
    &[("auth-tls-secret", "ca")],
    &[("ssl-passthrough", "true")],
    &[("backend-protocol", "GRPC")],
    &[("configuration-snippet", "deny all;")],
];
const CANARIES: [Annotations<'static>; 4] = [
    &[("canary-weight", "20")],
    &[("canary-by-header", "x-canary"), ("canary-by-cookie", "canary"), ("canary-weight", "50")],
    &[("canary-by-header", "x-canary"), ("canary-by-header-value", "beta")],
    &[("canary-by-header", "x-canary"), ("canary-by-header-pattern", "^(be|al)")],
];
const HEADERS: [(&str, &str); 6] = [
    ("x-canary", "always"),
    ("x-canary", "never"),
    ("x-canary", "beta"),
    ("cookie", "a=b; canary=always"),
    ("cookie", "canary=never; a=b"),
    ("content-length", "2000000"),
];

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(rng).unwrap()
}

fn random_ingresses(rng: &mut StdRng) -> Vec<Value> {
    let mut all = Vec::new();
    for index in 0..rng.random_range(1..=5) {
        let (namespace, host) = (if rng.random_ratio(1, 12) { "b" } else { "a" }, pick(rng, &HOSTS));
        let mut annotations = Vec::from_iter((0..rng.random_range(0..=2)).flat_map(|_| pick(rng, &FEATURES)).copied());
        if rng.random_ratio(1, 15) {
            annotations.extend(pick(rng, &RARE_FEATURES));
        }
        let (written, annotation) = match rng.random_range(0..6) {
            0 => (vec![pick(rng, &REGEXES), pick(rng, &REGEXES)], Some(("use-regex", "true"))),
            1 => {
                Some(pick(rng, &REWRITES)).map(|(path, target)| (vec![path], Some(("rewrite-target", target)))).unwrap()
            }
            _ => (vec![pick(rng, &PATHS), pick(rng, &PATHS)], None),
        };
        annotations.extend(annotation);
        let kinds: &[&str] =
            if annotation.is_some() { &["ImplementationSpecific"] } else { &["Prefix", "Prefix", "Exact"] };
        let paths = Vec::from_iter(written.into_iter().map(|path| (path, pick(rng, kinds), pick(rng, &SERVICES[..3]))));
        let mut main = ingress(&format!("{namespace}/i{index}"), host, &paths, &annotations);
        main["metadata"]["creationTimestamp"] = json!(format!("2020-01-0{}T00:00:00Z", rng.random_range(1..=9)));
        if rng.random_ratio(1, 10) {
            main["spec"]["defaultBackend"] = backend("s2");
        }
        all.push(if rng.random_ratio(2, 3) { with_tls(main) } else { main });
        if rng.random_ratio(1, 4) {
            let annotations = [&[("canary", "true")][..], pick(rng, &CANARIES)].concat();
            all.push(ingress(
                &format!("{namespace}/canary{index}"),
                host,
                &[(paths[0].0, paths[0].1, "s3")],
                &annotations,
            ));
        }
    }
    if rng.random_ratio(1, 8) {
        all.extend([controller(&[]), config_map("main", json!({"whitelist-source-range": "203.0.113.0/24"}))]);
    }
    all
}

fn random_request(rng: &mut StdRng) -> Request {
    let path = Vec::from_iter((0..rng.random_range(0..=3)).map(|_| pick(rng, &SEGMENTS))).join("/");
    let (scheme, host, query) = (pick(rng, &["http", "https"]), pick(rng, &NAMES), pick(rng, &["", "", "?q=1"]));
    let mut request = request(&format!("{scheme}://{host}/{path}{query}"));
    if rng.random() {
        request.peer = [10, 0, 0, 1].into();
    }
    for (name, value) in (0..rng.random_range(0..=2)).map(|_| pick(rng, &HEADERS)) {
        request.headers.insert(name, value.parse().unwrap());
    }
    request
}

/// Returns whether an Ingress that can serve `name` has a remark on the topic.
fn is_reported(converted: &Converted, objects: &[Value], name: &str, about: &str) -> bool {
    let host = |object: &Value| object["spec"]["rules"][0]["host"].as_str().map(str::to_owned);
    let is_claimed = objects
        .iter()
        .any(|object| host(object).as_deref() == Some(name) && converted.plan.replaced.contains_key(&key(object)));
    let mut candidates = objects.iter().filter(|object| !is_claimed || host(object).as_deref() == Some(name));
    candidates.any(|object| {
        converted.plan.remarks.get(&key(object)).into_iter().flatten().any(|remark| remark.about == about)
    })
}

fn key(object: &Value) -> NamespacedName {
    NamespacedName::new(object["metadata"]["namespace"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap())
}

fn reaches_backend(explanation: &Explanation) -> bool {
    matches!(explanation.outcomes[0].outcome, Outcome::Forward { .. } | Outcome::Stream { .. })
}

/// Returns whether the Ingresses denied `request`, or required more of it than `after` does.
fn was_more_protected(converted: &Converted, request: &Request, after: &Explanation) -> bool {
    let before = explain(&converted.before, request);
    let plain = request.target.replace(";x", "").replace("//", "/");
    match before.outcomes[0].outcome {
        // An ambiguous path was rejected for the sake of the route that a backend could take it for.
        Outcome::Response { status: 400, .. } if plain != request.target => {
            was_more_protected(converted, &Request { target: plain, ..request.clone() }, after)
        }
        Outcome::Response { status: 400 | 403 | 503, .. } | Outcome::Closed { .. } => true,
        _ => before.conditions.iter().any(|condition| !after.conditions.contains(condition)),
    }
}

#[test]
fn routes_handle_requests_as_the_ingresses_did_or_the_difference_is_reported() {
    let (mut ingresses, mut replaced, mut same, mut different, mut failures) = (0, 0, 0, 0, Vec::new());
    for seed in 0..testkit::scaled(120, 2_000) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let objects = random_ingresses(rng);
        let converted = convert(&objects);
        ingresses += objects.iter().filter(|object| object["kind"] == "Ingress").count();
        replaced += converted.plan.replaced.len();
        for request in (0..60).map(|_| random_request(rng)).filter(|_| !converted.plan.replaced.is_empty()) {
            let [before, after] = [&converted.before, &converted.after].map(|resources| explain(resources, &request));
            let [old, new] = [&before, &after].map(|explanation| summary(explanation, &request));
            if old == new && before.conditions == after.conditions {
                let mut sources = after.steps.iter().flat_map(|step| &step.from);
                same += usize::from(sources.any(|source| source.starts_with("HTTPRoute/")));
                continue;
            }
            different += 1;
            let reported = |about| is_reported(&converted, &objects, &request.authority, about);
            // The remark on all routes covers these.
            let is_ambiguous = request.target.contains(';') || request.target.contains("//");
            let is_named = reported("routing")
                || (request.tls && !reaches_backend(&after) && reported("tls"))
                || (new.starts_with("403") && reported("access"))
                || (is_ambiguous && (old == "400" || new == "400"));
            let is_exposed = reaches_backend(&after) && was_more_protected(&converted, &request, &after);
            if is_exposed || !is_named {
                let (input, remarks) = (json!(objects), &converted.plan.remarks);
                failures.push(format!(
                    "seed {seed}, exposed {is_exposed}: {request:?}: {old} -> {new}\n{input}\n{remarks:?}"
                ));
                break;
            }
        }
    }
    eprintln!("replaced {replaced} of {ingresses} Ingresses; routes handled {same} requests alike, {different} differ");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    // Keeping every Ingress, or reporting every request, must not pass.
    assert!(replaced * 3 > ingresses && same > 1_000 && same > different);
}

#[test]
fn a_plain_ingress_becomes_a_gateway_a_redirect_and_a_route() {
    let converted = convert(&[with_tls(at("a/web", "/app", &[("proxy-body-size", "0")]))]);
    let matches = json!([{"path": {"type": "PathPrefix", "value": "/app"}}]);
    let route = |listener: &str, rule: Value| json!({"parentRefs": [{"name": "h-test", "sectionName": listener}], "hostnames": ["h.test"], "rules": [rule]});
    let hsts = json!({"set": [{"name": "strict-transport-security", "value": "max-age=31536000; includeSubDomains"}]});
    let expected = [
        json!({"gatewayClassName": "scalws", "listeners": [
            {"name": "http", "hostname": "h.test", "port": 80, "protocol": "HTTP"},
            {"name": "https", "hostname": "h.test", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "h.test"}]}},
        ]}),
        route(
            "https",
            json!({
                "matches": matches,
                "filters": [{"type": "ResponseHeaderModifier", "responseHeaderModifier": hsts}],
                "backendRefs": [{"name": "s0", "port": 80}],
            }),
        ),
        route(
            "http",
            json!({
                "matches": matches,
                "filters": [{"type": "RequestRedirect", "requestRedirect": {"scheme": "https", "statusCode": 308}}],
            }),
        ),
    ];
    assert_eq!(Vec::from_iter(converted.plan.objects.iter().map(|object| object["spec"].clone())), expected);
    assert!(converted.plan.remarks.is_empty(), "{:?}", converted.plan.remarks);
}

#[test]
fn other_spellings_of_a_protected_rewrite_do_not_fall_to_a_wider_route() {
    let admin = at("a/admin", "/admin(/|$)(.*)", &[BASIC, &[("rewrite-target", "/$2")]].concat());
    let converted = convert(&[admin, ingress("a/site", "h.test", &[("/", "Prefix", "s1")], &[])]);
    assert_eq!(converted.plan.replaced.len(), 2, "{}", converted.said("gateway"));
    assert_eq!(converted.outcome("http://h.test/admin/x"), "a/s0:80 h.test/x, [Password]");
    assert_eq!(converted.outcome("http://h.test/ADMIN/x"), "400");
    assert!(converted.plan.objects.iter().any(|object| object["spec"]["rules"][0]["respond"]["statusCode"] == 404));
    assert_eq!(converted.outcome("http://h.test/administer"), "a/s1:80 h.test/administer");
    assert!(converted.said("routing").contains("http://h.test/ADMIN gets 400"), "{}", converted.said("routing"));
}

#[test]
fn a_path_that_requires_https_does_not_lose_its_ambiguous_spellings_to_plain_http() {
    let protected = at("a/admin", "/[a-z]+min", &[BASIC, &[("use-regex", "true")]].concat());
    for admin in [protected, at("a/admin", "/admin", &[])] {
        let converted = convert(&[with_tls(admin), at("a/site", "/", &[("ssl-redirect", "false")])]);
        assert!(converted.said("gateway").contains("only some paths of h.test"), "{:?}", converted.plan.remarks);
        assert!(converted.plan.replaced.is_empty());
    }
}

#[test]
fn a_host_without_a_certificate_does_not_fall_to_the_catch_all() {
    let converted = convert(&[at("a/admin", "/", BASIC), ingress("a/rest", "", &[("/", "Prefix", "s0")], &[])]);
    assert_eq!(converted.plan.replaced.len(), 2, "{}", converted.said("gateway"));
    assert_eq!(converted.outcome("https://h.test/"), "closed");
}

#[test]
fn an_ingress_that_cannot_be_converted_is_kept_with_all_that_share_its_hosts() {
    let cases: [(Annotations<'_>, &str); 6] = [
        (&[("auth-url", "https://$host/auth")], "uses $host"),
        (&[("auth-tls-secret", "ca")], "client certificates"),
        (&[("ssl-passthrough", "true"), ("allowlist-source-range", "10.0.0.0/8")], "passthrough with access control"),
        (&[("configuration-snippet", "deny all;")], "is rejected"),
        (&[("rewrite-target", "/x?y=1")], "changes the query"),
        (&[("backend-protocol", "GRPC")], "appProtocol"),
    ];
    for (annotations, why) in cases {
        let path = if annotations[0].0 == "ssl-passthrough" { "/" } else { "/admin" };
        let mut site = at("a/site", "/site", &[]);
        let rules = [
            site["spec"]["rules"][0].clone(),
            ingress("a/x", "i.test", &[("/", "Prefix", "s0")], &[])["spec"]["rules"][0].clone(),
        ];
        site["spec"]["rules"] = json!(rules);
        let apart = ingress("a/apart", "j.test", &[("/", "Prefix", "s0")], &[]);
        let converted = convert(&[with_tls(at("a/admin", path, annotations)), site, apart]);
        assert_eq!(Vec::from_iter(converted.plan.replaced.keys().map(ToString::to_string)), ["a/apart"], "{why}");
        assert_eq!(converted.said("gateway").matches(why).count(), 2, "{}", converted.said("gateway"));
    }
}

#[test]
fn a_host_is_kept_if_an_ingress_of_another_namespace_would_take_it() {
    let converted = convert(&[at("a/owner", "/", BASIC), at("b/loser", "/", &[])]);
    assert!(converted.plan.objects.is_empty(), "{:?}", converted.plan.objects);
}

#[test]
fn a_wildcard_is_kept_if_it_covers_a_host_of_another_namespace_at_any_depth() {
    let root = |name, host| ingress(name, host, &[("/", "Prefix", "s0")], &[]);
    let converted = convert(&[
        root("a/wide", "*.w.test"),
        root("a/own", "a.w.test"),
        root("b/deep", "b.c.w.test"),
        root("b/later", "z.y.w.test"),
        root("a/alike", "*.x.test"),
        root("b/suffix", "bx.test"),
    ]);
    let why = "remains an Ingress: a listener for *.w.test could take b.c.w.test from another namespace";
    assert_eq!(converted.said("gateway"), why);
}

#[test]
fn a_wildcard_whose_certificate_a_kept_ingress_uses_is_kept_in_each_namespace() {
    let root = |name, host, annotations| ingress(name, host, &[("/", "Prefix", "s0")], annotations);
    let unconvertible: Annotations<'_> = &[("rewrite-target", "/x?y=1")];
    let mut apart = root("c/apart", "c.test", &[]);
    apart["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"] = json!({"number": 80});
    let converted = convert(&[
        with_tls(root("a/wide", "*.a.test", &[])),
        root("a/old", "old.a.test", unconvertible),
        with_tls(root("b/wide", "*.b.test", &[])),
        root("b/old", "old.b.test", unconvertible),
        apart,
    ]);

    assert_eq!(Vec::from_iter(converted.plan.replaced.keys().map(ToString::to_string)), ["c/apart"]);
    for host in ["old.a.test", "old.b.test"] {
        assert_eq!(converted.said("gateway").matches(&format!("would change how {host} is served")).count(), 1);
    }
}

#[test]
fn a_default_backend_does_not_take_https_from_a_protected_catch_all() {
    let mut other = at("b/other", "/", &[("rewrite-target", "/x?y=1")]);
    other["spec"]["defaultBackend"] = backend("s1");
    let converted = convert(&[ingress("a/all", "", &[("/", "Prefix", "s0")], BASIC), other]);
    assert_eq!(converted.outcome("http://unknown.test/"), "a/s0:80 unknown.test/, [Password]");
    assert_eq!(converted.outcome("https://unknown.test/"), "404");
    assert!(converted.said("tls").contains("HTTPS"), "{}", converted.said("tls"));
}

#[test]
fn each_protocol_gets_its_kind() {
    for (annotation, kind) in [
        (("backend-protocol", "GRPC"), "GRPCRoute"),
        (("backend-protocol", "HTTPS"), "BackendTLSPolicy"),
        (("ssl-passthrough", "true"), "TLSRoute"),
    ] {
        let converted = convert(&[with_tls(at("a/web", "/", &[annotation]))]);
        assert!(converted.kinds().contains(kind), "{kind}: {}", converted.said("gateway"));
        assert_eq!(converted.said("routing"), "");
    }
}

#[test]
fn the_default_certificate_gets_a_grant() {
    let ingress = at("a/web", "/", &[("force-ssl-redirect", "true")]);
    let converted = convert(&[controller(&["--default-ssl-certificate=old/default"]), ingress]);
    let grant = converted.plan.objects.iter().find(|object| object["kind"] == "ReferenceGrant").unwrap();
    assert_eq!(
        (key(grant).to_string(), &grant["spec"]["to"][0]["name"]),
        ("old/gateways-of-a".to_owned(), &json!("default"))
    );
}

#[test]
fn attached_policies_stay_attached_and_give_their_headers_to_auth_url() {
    let mut ingress = at("a/web", "/", &[("auth-url", "http://auth.test/")]);
    ingress["metadata"]["annotations"]["scalws.io/policy"] = json!("web-annotations");
    let headers = json!({"set": [{"name": "x-method", "value": "$request_method"}]});
    let policy = json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": {"namespace": "a", "name": "web-annotations"},
        "spec": {"authRequestHeaders": headers, "rules": [{"when": [{"path": {"prefix": ["/x"]}}], "respond": {"statusCode": 403}}]},
    });
    let converted = convert(&[ingress, policy]);
    let added = converted.plan.objects.iter().find(|object| object["kind"] == "RoutePolicy").unwrap();
    assert_eq!((&*key(added).name, &added["spec"]["authRequestHeaders"]), ("web-annotations-2", &headers));
    assert_eq!(converted.outcome("http://h.test/x"), "403");
    assert_eq!(converted.outcome("http://h.test/"), "a/s0:80 h.test/, [Approval]");
}

#[test]
fn a_policy_with_only_auth_request_headers_gives_them_to_auth_url() {
    let mut ingress = at("a/web", "/", &[("auth-url", "http://auth.test/")]);
    ingress["metadata"]["annotations"]["scalws.io/policy"] = json!("headers");
    let headers = json!({"remove": ["x-role"]});
    let policy = json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": {"namespace": "a", "name": "headers"},
        "spec": {"authRequestHeaders": headers},
    });
    let converted = convert(&[ingress, policy]);
    let added = converted.plan.objects.iter().find(|object| object["kind"] == "RoutePolicy").unwrap();
    assert_eq!(added["spec"]["authRequestHeaders"], headers);
}

#[test]
fn any_origin_never_gains_credentials() {
    for (origin, credentials) in [("*", false), ("https://app.test", true)] {
        let converted = convert(&[at("a/web", "/", &[("enable-cors", "true"), ("cors-allow-origin", origin)])]);
        let policy = converted.plan.objects.iter().find(|object| object["kind"] == "RoutePolicy").unwrap();
        assert_eq!(policy["spec"]["cors"]["allowCredentials"], credentials);
    }
}

#[test]
fn many_paths_are_split_within_the_limits_of_a_route() {
    let paths = Vec::from_iter((0..40).map(|number| format!("/p{number}")));
    let paths =
        Vec::from_iter(paths.iter().zip(SERVICES.iter().cycle()).map(|(path, service)| (&**path, "Prefix", *service)));
    let converted = convert(&[ingress("a/web", "h.test", &paths, &[])]);
    let rules = converted.plan.objects.iter().filter_map(|object| object["spec"]["rules"].as_array());
    assert_eq!(Vec::from_iter(rules.map(Vec::len)), [16, 16, 8]);
    assert_eq!(converted.said("routing"), "");
}

#[test]
fn annotations_without_an_equivalent_are_reported() {
    for name in super::annotations::CARRIED_OVER.split_whitespace() {
        assert!(entry(name).is_some_and(|entry| matches!(entry.treatment, Treatment::Supported(_))), "{name}");
    }
    let ignored = entries().filter(|entry| matches!(entry.treatment, Treatment::Ignored | Treatment::Harmless));
    let mut annotations =
        Vec::from_iter(ignored.map(|entry| (entry.name, "1")).filter(|(name, _)| !name.starts_with("auth-")));
    annotations.extend([("affinity", "cookie"), ("mirror-target", "http://copy.test/")]);
    let mut ingress = at("a/web", "/", &annotations);
    ingress["metadata"]["annotations"]["cert-manager.io/issuer"] = json!("ca");
    let converted = convert(&[ingress]);
    for name in annotations.iter().map(|(name, _)| *name).chain(["cert-manager.io/issuer"]) {
        assert_ne!(converted.said(name), "", "{name}: {}", converted.said("gateway"));
    }
}

#[test]
fn tcp_and_udp_services_become_ports_and_routes_unless_they_cannot_work() {
    let refused = json!({
        "443": "a/s0:80", "2": "a/s0:80:PROXY", "3": "a/unknown:named", "4": "s0", "x": "a/s0:80",
    });
    let mut tcp = refused.clone();
    (tcp["53"], tcp["5432"]) = (json!("a/s1:80"), json!("b/s0:http"));
    let flags = ["--tcp-services-configmap=old/tcp", "--udp-services-configmap=old/udp"];
    let udp = config_map("udp", json!({"53": "a/s2:53"}));
    let converted = convert(&[controller(&flags), config_map("tcp", tcp), udp]);
    let ports =
        json!([{"port": 53, "protocol": "TCP"}, {"port": 5432, "protocol": "TCP"}, {"port": 53, "protocol": "UDP"}]);
    assert_eq!(converted.plan.values["fleet"]["extraPorts"], ports);
    for (url, backend) in [("tcp://h:53", "a/s1:80"), ("tcp://h:5432", "b/s0:80"), ("udp://h:53", "a/s2:53")] {
        assert_eq!(converted.outcome(url), format!("stream {backend}"));
    }
    let remarks = converted.plan.settings.iter().filter(|remark| remark.result == Compatibility::Refused);
    let reported = BTreeSet::from_iter(remarks.map(|remark| remark.message.split(' ').nth(1).unwrap()));
    assert_eq!(reported, refused.as_object().unwrap().keys().map(String::as_str).collect());
}

#[test]
fn a_port_that_expects_the_proxy_protocol_is_converted_if_the_fleet_accepts_it() {
    let main = config_map("main", json!({"use-proxy-protocol": "true", "proxy-real-ip-cidr": "10.0.0.0/8"}));
    let tcp = config_map("tcp", json!({"1": "a/s0:80:PROXY", "2": "a/s0:80"}));
    let converted = convert(&[controller(&["--tcp-services-configmap=old/tcp"]), main, tcp]);
    let remarks = converted.plan.settings.iter().filter(|remark| remark.about == "--tcp-services-configmap");
    let remarks = Vec::from_iter(remarks.map(|remark| (remark.result, remark.message.contains("must now send"))));
    assert_eq!(remarks, [(Compatibility::Differs, false), (Compatibility::Differs, true)]);
}

impl Converted {
    /// Returns the setting `name` of a request as `explain` shows it.
    fn setting(&self, url: &str, name: &str) -> String {
        let steps = explain(&self.after, &request(url)).steps;
        steps.into_iter().filter(|step| step.name == name).map(|step| step.detail).collect()
    }
}

#[test]
fn a_port_that_sends_the_proxy_protocol_still_does() {
    let tcp = config_map("tcp", json!({"1": "a/s0:80::PROXY", "2": "a/s0:80"}));
    let converted = convert(&[controller(&["--tcp-services-configmap=old/tcp"]), tcp]);
    assert!(converted.setting("tcp://h:1", "PROXY protocol").starts_with("V1"));
    assert_eq!(converted.setting("tcp://h:2", "PROXY protocol"), "");
}

#[test]
fn routes_keep_the_forwarding_settings_of_policies_and_the_read_timeout_that_overrides_them() {
    let policy = json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": {"namespace": "a", "name": "slow"},
        "spec": {"timeouts": {"connectSeconds": 9, "idleSeconds": 30}},
    });
    for (annotations, idle) in [(&[][..], "30s"), (&[("proxy-read-timeout", "60")], "1m")] {
        let mut ingress = at("a/web", "/", annotations);
        ingress["metadata"]["annotations"]["scalws.io/policy"] = json!("slow");
        let converted = convert(&[policy.clone(), ingress]);
        assert!(converted.kinds().contains("HTTPRoute"), "{}", converted.said("gateway"));
        assert!(converted.setting("http://h.test/", "connect").starts_with("9s"));
        assert!(converted.setting("http://h.test/", "idle").starts_with(idle), "{annotations:?}");
    }
}
