//! The guarantees of `docs/reference/tenancy.md` hold for random clusters, through translation and the router together.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Value, json};
use testkit::Rng;
use translate::{Change, ClusterState, Settings, translate};

use crate::support::proxy::{INTRUDER, Outcome, Proxy, Request, Response};
use crate::support::{self, gateway_api, object, shared_hosts};

/// The hosts of rules. The empty one is a rule without a host.
const HOSTS: [&str; 9] = ["h.x.io", "h.x.io", "h.x.io", "h.x.io", "g.x.io", "www.h.x.io", "*.x.io", "", ""];
/// The names of aliases and in `spec.tls`.
const NAMES: [&str; 4] = ["g.x.io", "alias.x.io", "*.x.io", "alias.y.io"];
const PATHS: [&str; 9] = ["/", "/", "/p", "/p", "/p/", "/P", "/p/q", "/p/q/r", "/.well-known"];
const REGEXES: [&str; 5] = ["/(.*)", "/p/.*", "/p/[a-z]+/r", "/p[0-9]", "/p.q"];

const REQUEST_HOSTS: [&str; 7] =
    ["h.x.io", "g.x.io", "www.h.x.io", "alias.x.io", "other.x.io", "alias.y.io", "unknown.io"];
pub(crate) const REQUEST_PATHS: [&str; 8] = ["/", "/p", "/P", "/p1", "/p/x", "/p/q", "/p/q/r", "/.well-known/x"];

/// Two certificates with their keys. Each is also a client CA.
static PAIRS: LazyLock<[(String, String); 2]> =
    LazyLock::new(|| [(); 2].map(|()| support::certificate(&["*.x.io", "www.h.x.io", "alias.y.io"])));

#[derive(Clone)]
struct Cluster {
    tenancy: Value,
    /// The hosts that its rules use.
    hosts: &'static [&'static str],
    referenced: Vec<Value>,
    ingresses: Vec<Value>,
}

impl Cluster {
    fn random(rng: &mut Rng) -> Cluster {
        // Conflicts between namespaces need many Ingresses on one shared host.
        let is_crowded = rng.one_in(2);
        let hosts = if is_crowded { &HOSTS[..1] } else { &HOSTS[..] };
        let ingresses = (0..2 + rng.index(4)).map(|i| {
            let (namespace, created) = (*rng.pick(&["a", "a", "a", "b", "b", "c"]), rng.index(5));
            ingress(rng, hosts, namespace, &format!("i{i}"), created)
        });
        let ingresses = ingresses.collect();
        let mut policies = policies(rng);
        // Its service is on a host that other namespaces compete for.
        policies[0]["spec"] = json!({"externalAuth": {"url": "http://h.x.io/p/q/r"}});
        Cluster {
            ingresses,
            tenancy: json!({"crossNamespacePaths": is_crowded || rng.one_in(4)}),
            hosts,
            referenced: ["a", "b", "c", INTRUDER].into_iter().flat_map(referenced).chain(policies).collect(),
        }
    }

    fn state(&self) -> ClusterState {
        let mut state = ClusterState::new(Settings::local(80, 443));
        let fleet = shared_hosts::fleet(&self.tenancy);
        for value in self.referenced.iter().chain(&self.ingresses).chain([&fleet]) {
            state.apply(&Change::Put(object(value.clone())));
        }
        state
    }

    fn proxy(&self) -> Proxy {
        Proxy::new(&translate(&self.state()))
    }

    /// Makes one random change that the guarantee covers, and describes it.
    fn disturb(&mut self, rng: &mut Rng) -> String {
        let at = rng.index(self.ingresses.len());
        let namespace = self.ingresses[at]["metadata"]["namespace"].as_str().unwrap().to_owned();
        match rng.index(10) {
            0..=2 => {
                let kind = *rng.pick(&["Secret", "Secret", "Service", "ConfigMap", "RoutePolicy", "RoutePolicy"]);
                let (name, deletes) = (*rng.pick(&["0", "0", "1"]), rng.one_in(2));
                let is_hit = |value: &Value| {
                    let metadata = &value["metadata"];
                    value["kind"] == kind
                        && metadata["namespace"] == *namespace
                        && metadata["name"] == *format!("o{name}")
                };
                self.referenced.retain(|value| !(deletes && is_hit(value)));
                for value in self.referenced.iter_mut().filter(|value| is_hit(value)) {
                    value["stringData"] = json!({"tls.crt": "x", "tls.key": "x", "ca.crt": "x", "auth": "x"});
                    value["data"] = if kind == "ConfigMap" { json!({"a b": "c"}) } else { Value::Null };
                    value["spec"] = json!({"ports": [{"port": 81}]});
                }
                format!("{} {kind} {namespace}/o{name}", if deletes { "deleted" } else { "broke" })
            }
            3 | 4 => format!("refused Ingress {at}: {}", refuse(rng, &mut self.ingresses[at])),
            5 => {
                let budget = &mut self.tenancy["budget"];
                let limit =
                    if rng.one_in(3) { &mut budget["fleetBytes"] } else { &mut budget["namespaces"][&namespace] };
                *limit = json!(rng.index(40) << 10);
                format!("lowered the budget: {}", self.tenancy)
            }
            6 => format!("enlarged Ingress {at}: {}", enlarge(rng, &mut self.ingresses[at])),
            _ => {
                self.add_intruder(rng);
                "added the last Ingress".to_owned()
            }
        }
    }

    fn add_intruder(&mut self, rng: &mut Rng) {
        let newer = ingress(rng, self.hosts, INTRUDER, &format!("new{}", self.ingresses.len()), 9);
        self.ingresses.push(newer);
    }

    fn describe(&self) -> String {
        let line = |ingress: &Value| {
            format!("{:.600} {:.900}\n", ingress["metadata"].to_string(), ingress["spec"].to_string())
        };
        let lines = self.ingresses.iter().map(line);
        format!("{}\n{}", self.tenancy, lines.collect::<String>()).replace("nginx.ingress.kubernetes.io/", "")
    }
}

/// Returns two each of Service, Secret and ConfigMap.
pub(crate) fn referenced(namespace: &str) -> Vec<Value> {
    let objects = PAIRS.iter().enumerate().flat_map(|(i, (chain, key))| {
        let secret = json!({"tls.crt": chain, "tls.key": key, "ca.crt": chain, "auth": "ann:{SHA}piGucRdTwGb7+i3S1svNik60+fw=", "jwks.json": r#"{"keys": [{}]}"#});
        let parts = [
            ("Service", "spec", json!({"ports": [{"port": 80}]})),
            ("Secret", "stringData", secret),
            ("ConfigMap", "data", json!({"x-token": "t"})),
        ];
        parts.map(|(kind, field, value)| {
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": namespace, "name": format!("o{i}")}, field: value})
        })
    });
    objects.collect()
}

/// Returns two RoutePolicies for each namespace.
pub(crate) fn policies(rng: &mut Rng) -> Vec<Value> {
    let names = ["a", "b", "c", INTRUDER].into_iter().flat_map(|namespace| [(namespace, "o0"), (namespace, "o1")]);
    names.map(|(namespace, name)| gateway_api::route_policy(rng, namespace, name, 0)).collect()
}

fn backend(name: &str) -> Value {
    json!({"service": {"name": name, "port": {"number": 80}}})
}

fn rule(host: &str, path: &str, kind: &str, service: &str) -> Value {
    json!({"host": host, "http": {"paths": [{"path": path, "pathType": kind, "backend": backend(service)}]}})
}

fn manifest(namespace: &str, name: &str, created: usize, annotations: &Value, mut spec: Value) -> Value {
    spec["ingressClassName"] = json!("nginx");
    let (time, annotations) = (format!("2024-01-01T00:00:0{created}Z"), support::prefixed(annotations));
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": spec,
        "metadata": {"namespace": namespace, "name": name, "creationTimestamp": time, "annotations": annotations},
    })
}

pub(crate) fn ingress(rng: &mut Rng, hosts: &[&str], namespace: &str, name: &str, created: usize) -> Value {
    let own = |rng: &mut Rng| *rng.pick(&["o0", "o0", "o1"]);
    let mut annotations = match rng.index(14) {
        0..=2 => json!({"allowlist-source-range": "10.0.0.0/8"}),
        3 => json!({"auth-type": "basic", "auth-secret": own(rng)}),
        4 | 8 => json!({"auth-url": "http://$host/p/q/r", "auth-proxy-set-headers": own(rng)}),
        9 => json!({"auth-url": format!("http://{}/p/q/r", rng.pick(&["h.x.io", "h.x.io", "alias.x.io"]))}),
        5 => json!({"auth-tls-secret": own(rng)}),
        6 => json!({"auth-tls-secret": own(rng), "auth-tls-match-cn": "CN=admin"}),
        7 => json!({"ssl-passthrough": true, "allowlist-source-range": "10.0.0.0/8"}),
        _ => json!({}),
    };
    let is_regex = rng.one_in(5);
    let extras = [
        ("use-regex", json!(true), is_regex),
        ("server-alias", json!(rng.pick(&NAMES)), rng.one_in(4)),
        ("from-to-www-redirect", json!(true), rng.one_in(8)),
        ("app-root", json!("/p"), rng.one_in(4)),
        ("canary", json!(true), rng.one_in(12)),
        ("scalws.io/policy", json!(rng.pick(&["o0", "o1", "o1,o0"])), rng.one_in(4)),
    ];
    extras.into_iter().filter(|(.., is_set)| *is_set).for_each(|(name, value, _)| annotations[name] = value);
    let count = *rng.pick(&[0, 1, 1, 1, 1, 1, 1, 2, 2, 2]);
    let rules = (0..count).map(|_| {
        let path = if is_regex && rng.one_in(2) { *rng.pick(&REGEXES) } else { *rng.pick(&PATHS) };
        let (host, kind) = (*rng.pick(hosts), *rng.pick(&["Prefix", "Prefix", "Prefix", "Exact"]));
        rule(host, path, kind, own(rng))
    });
    let mut spec = json!({"rules": rules.collect::<Vec<_>>()});
    if count == 0 || rng.one_in(5) {
        spec["defaultBackend"] = backend(own(rng));
    }
    if rng.one_in(4) {
        spec["tls"] = json!([{"hosts": [rng.pick(&NAMES)], "secretName": own(rng)}]);
    }
    manifest(namespace, name, created, &annotations, spec)
}

/// Gets an Ingress rejected by an invalid value, an unsupported regex or an unknown annotation.
pub(crate) fn refuse(rng: &mut Rng, ingress: &mut Value) -> String {
    let names = ["allowlist-source-range", "auth-tls-match-cn", "auth-tls-secret", "ssl-passthrough", "use-regex"];
    let present = names.map(|name| format!("nginx.ingress.kubernetes.io/{name}"));
    let present: Vec<_> =
        present.iter().filter(|name| ingress["metadata"]["annotations"].get(name).is_some()).collect();
    let other = *rng.pick(&["scalws.io/unknown", "nginx.ingress.kubernetes.io/server-snippet"]);
    let name = if present.is_empty() || rng.one_in(3) { other } else { rng.pick(&present).as_str() };
    let path = ingress.pointer_mut("/spec/rules/0/http/paths/0/path").filter(|_| name.ends_with("use-regex"));
    if let Some(path) = path {
        *path = json!(format!("{}(x)\\1", path.as_str().unwrap()));
        return "a backreference".to_owned();
    }
    let name = if name.ends_with("use-regex") { other } else { name };
    ingress["metadata"]["annotations"][name] = json!("(");
    name.to_owned()
}

/// Takes an Ingress over a size limit, with additions that no request of the test matches.
fn enlarge(rng: &mut Rng, ingress: &mut Value) -> &'static str {
    if let Some(aliases) = ingress["metadata"]["annotations"].get_mut("nginx.ingress.kubernetes.io/server-alias") {
        let more: String = (0..130).map(|i| format!("z{i}.z.io,")).collect();
        *aliases = json!(more + aliases.as_str().unwrap());
        return "aliases";
    }
    if let Some(Value::Array(paths)) = ingress.pointer_mut("/spec/rules/0/http/paths").filter(|_| rng.one_in(10)) {
        let path =
            |i| json!({"path": format!("/z{i}/{}", "z".repeat(8_000)), "pathType": "Exact", "backend": backend("o0")});
        paths.extend((0..160).map(path));
        return "paths";
    }
    let entries = ingress["spec"]["tls"].as_array().into_iter().flatten().cloned();
    ingress["spec"]["tls"] = entries.chain(std::iter::repeat_n(json!({}), 5_000)).collect();
    "spec.tls"
}

pub(crate) fn requests<'a>(paths: &'a [&'a str]) -> impl Iterator<Item = Request<'a>> {
    let clients = [(false, None), (true, None), (true, Some(&*PAIRS[0].0)), (true, Some(&*PAIRS[1].0))];
    let targets = REQUEST_HOSTS.into_iter().flat_map(move |host| paths.iter().map(move |path| (host, *path)));
    targets.flat_map(move |(host, path)| clients.map(|(tls, ca)| Request { tls, host, path, ca }))
}

/// Returns how a response breaks the guarantee, given the response before the cluster was disturbed.
fn violation(before: &Response, after: &Response, shares_hosts: bool) -> Option<&'static str> {
    let Outcome::Forwarded(to) = &after.outcome else { return None };
    // A name that no Ingress claims is free, and is not the traffic of a default backend's namespace.
    if before.owner.is_none() && after.owner.is_some() {
        return None;
    }
    if before.outcome == Outcome::Denied {
        return Some("a denied request is let through");
    }
    let from = match &before.route {
        Some((source, is_default)) if before.owner.is_some() || !is_default => &source.namespace,
        _ => before.owner.as_ref()?,
    };
    // Taking unprotected paths is the purpose of sharing a host.
    (to != from && !(shares_hosts && to == INTRUDER)).then_some("a request goes to another namespace")
}

/// Runs `check` on `count` clusters, and fails with the first example and the number of each kind of violation.
fn for_random_clusters(count: u64, check: impl Fn(&mut Rng, Cluster) -> Option<(&'static str, String)>) {
    let mut violations: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for seed in 0..count {
        let mut rng = Rng::new(seed);
        let cluster = Cluster::random(&mut rng);
        if let Some((kind, example)) = check(&mut rng, cluster) {
            violations.entry(kind).or_default().push(format!("seed {seed}: {example}"));
        }
    }
    let report =
        violations.iter().map(|(kind, examples)| format!("{kind}, {} times; {}\n", examples.len(), examples[0]));
    assert!(violations.is_empty(), "{}", report.collect::<String>());
}

#[test]
fn breaking_refusing_capping_or_adding_never_admits_or_diverts_a_request() {
    for_random_clusters(testkit::scaled(50, 2_000), |rng, mut cluster| {
        let proxy = cluster.proxy();
        let before: Vec<_> = requests(&REQUEST_PATHS).map(|request| (request, proxy.send(request))).collect();
        let mut changes = Vec::new();
        (0..3).find_map(|_| {
            changes.push(cluster.disturb(rng));
            let (proxy, shares_hosts) = (cluster.proxy(), cluster.tenancy["crossNamespacePaths"] == true);
            before.iter().find_map(|(request, before)| {
                let after = proxy.send(*request);
                let kind = violation(before, &after, shares_hosts)?;
                let request = Request { ca: request.ca.map(|_| "some"), ..*request };
                Some((kind, format!("{changes:?}\n{request:?}\n{before:?}\n{after:?}\n{}", cluster.describe())))
            })
        })
    });
}

#[test]
fn a_namespace_beyond_its_allowance_keeps_its_hosts_and_opens_none_of_its_routes() {
    for_random_clusters(testkit::scaled(25, 2_000), |rng, mut cluster| {
        let before = cluster.proxy();
        cluster.tenancy["budget"]["namespaces"]["a"] = json!(rng.index(40) << 10);
        cluster.referenced.push(shared_hosts::ballast("a"));
        let after = cluster.proxy();
        let shares_hosts = cluster.tenancy["crossNamespacePaths"] == true;
        requests(&REQUEST_PATHS).find_map(|request| {
            let [before, after] = [&before, &after].map(|proxy| proxy.send(request));
            // On a shared host, the routes of other namespaces stay, and get the requests that they match.
            let was_own = before.route.as_ref().is_some_and(|(source, _)| source.namespace == "a");
            let is_others = shares_hosts && was_own && after.outcome != Outcome::Forwarded("a".to_owned());
            let kind = if before.owner != after.owner {
                "a host changes its owner"
            } else {
                violation(&before, &after, shares_hosts).filter(|_| !is_others)?
            };
            let request = Request { ca: request.ca.map(|_| "some"), ..request };
            Some((kind, format!("\n{request:?}\n{before:?}\n{after:?}\n{}", cluster.describe())))
        })
    });
}

#[test]
fn a_newer_namespace_neither_disables_nor_opens_the_protected_routes_of_the_owner() {
    for_random_clusters(testkit::scaled(80, 3_000), |rng, mut cluster| {
        // Few random clusters serve their own authentication service.
        if rng.one_in(2) {
            let url = json!({"auth-url": format!("http://{}/p/q/r", rng.pick(&["$host", "h.x.io"]))});
            let user = json!({"rules": [rule("h.x.io", "/p1", "Prefix", "o0")]});
            let service = json!({"rules": [rule("h.x.io", PATHS[rng.index(PATHS.len())], "Prefix", "o1")], "defaultBackend": backend("o1")});
            cluster.ingresses.truncate(1);
            cluster
                .ingresses
                .extend([manifest("a", "user", 0, &url, user), manifest("a", "sso", 0, &json!({}), service)]);
        }
        let proxy = cluster.proxy();
        let metadata = cluster.ingresses.iter().map(|ingress| &ingress["metadata"]);
        let annotations: BTreeMap<_, _> =
            metadata.map(|one| (one["name"].as_str().unwrap().to_owned(), one["annotations"].to_string())).collect();
        let responses = requests(&REQUEST_PATHS).map(|request| (request, proxy.send(request)));
        let responses: Vec<_> = responses.filter(|(_, response)| response.owner.is_some()).collect();
        let has = |response: &Response, texts: &[&str]| {
            let mut all = response.route.iter().map(|(source, _)| &annotations[&source.name]);
            response.outcome == Outcome::Denied && all.any(|all| texts.iter().any(|text| all.contains(text)))
        };
        let is_protected = |response: &Response| {
            let namespace = response.route.as_ref().map(|(source, _)| &source.namespace);
            namespace == response.owner.as_ref()
                && has(response, &["/allowlist-", "/auth-type", "/auth-url", "/policy"])
        };
        let kept: Vec<_> = responses.iter().filter(|(_, response)| is_protected(response)).collect();
        (0..2).for_each(|_| cluster.add_intruder(rng));
        if rng.one_in(20) {
            enlarge(rng, cluster.ingresses.last_mut()?);
        }
        let with_intruders = cluster.proxy();
        kept.into_iter().find_map(|(request, before)| {
            let after = with_intruders.send(*request);
            // A rejected Ingress serves nothing, so it does not matter which route returns its 503.
            let stays_closed = proxy.is_closed(*request) && with_intruders.is_closed(*request);
            let is_lost = after.route != before.route && !stays_closed;

            let request = Request { ca: request.ca.map(|_| "some"), ..*request };
            let example = || format!("\n{request:?}\n{before:?}\n{after:?}\n{}", cluster.describe());
            (is_lost || violation(before, &after, true).is_some()).then(|| ("a route loses its requests", example()))
        })
    });
}

/// The protected path is longer than all others, so ingress-nginx would give it its requests.
#[test]
fn a_protected_path_never_falls_to_a_wider_route_of_its_namespace() {
    let protected = [
        ("/p/q/r/private", "/p/q/r/private", false),
        ("/P/private-path", "/P/private-path", false),
        ("/.well-known/acme-", "/.well-known/acme-", false),
        ("/p/[a-z]+/private", "/p/q/private", true),
        ("/p/([a-z]+)/private/\\1", "/p/q/private/q", true),
        ("/p/q/r/privatex(?#c)?", "/p/q/r/private", true),
        ("/p/q/r/privatex\\E?", "/p/q/r/private", true),
        ("/p/q/r/privatex\\Q\\E?(?=/)", "/p/q/r/private/", true),
        ("/p/q/r/private(?x) x ? (?=/)", "/p/q/r/private/", true),
        ("/other(?#()|/p/q/r/private", "/p/q/r/private", true),
        ("/other\\c(|/p/q/r/private", "/p/q/r/private", true),
        ("/other\\Q(\\E|/p/q/r/private(?=/)", "/p/q/r/private/", true),
        ("/other(*MARK:()|/p/q/r/private", "/p/q/r/private", true),
    ];
    for_random_clusters(testkit::scaled(200, 5_000), |rng, mut cluster| {
        let neighbor = rng.pick(&cluster.ingresses).clone();
        let namespace = neighbor["metadata"]["namespace"].as_str()?;
        let host = neighbor["spec"]["rules"][0]["host"].as_str()?;
        let (path, target, is_regex) = *rng.pick(&protected);
        let annotations = json!({"allowlist-source-range": "10.0.0.0/8", "use-regex": is_regex});
        let spec = json!({"rules": [rule(host, path, "ImplementationSpecific", "o0")]});
        cluster.ingresses.push(manifest(namespace, "guard", rng.index(6), &annotations, spec));
        let proxy = cluster.proxy();
        // Every name that serves the routes of the host must also serve the protected one.
        let serves_host = |name: &str, request: &Request<'_>| {
            let ingress = cluster.ingresses.iter().find(|ingress| ingress["metadata"]["name"] == name).unwrap();
            let mut hosts = ingress["spec"]["rules"].as_array().unwrap().iter().map(|rule| &rule["host"]);
            if request.host == host { hosts.any(|own| own == host) } else { hosts.eq([host]) }
        };
        requests(&[target]).find_map(|request| {
            let response = proxy.send(request);
            let (source, _) = response.route.as_ref()?;
            let is_open = response.outcome == Outcome::Forwarded(namespace.to_owned());
            let falls = is_open && serves_host(&source.name, &request);
            let request = Request { ca: request.ca.map(|_| "some"), ..request };
            falls.then(|| ("a protected path is open", format!("\n{request:?}\n{response:?}\n{}", cluster.describe())))
        })
    });
}

#[test]
fn the_values_of_auth_headers_are_only_in_a_secret_file() {
    let mut referenced = referenced("a");
    referenced
        .iter_mut()
        .filter(|value| value["kind"] == "ConfigMap")
        .for_each(|map| map["data"]["x-token"] = json!("hunter2"));
    let annotations = json!({"auth-url": "http://auth.x.io/", "auth-proxy-set-headers": "o0"});
    let ingress = manifest("a", "i", 0, &annotations, json!({"rules": [rule("h.x.io", "/", "Prefix", "o0")]}));
    let state = Cluster { tenancy: json!({}), hosts: &[], referenced, ingresses: vec![ingress] }.state();
    let translation = translate(&state);
    support::assert_consistent(&translation);
    assert!(!format!("{state:?} {translation:?}").contains("hunter2"));
    let mut files = translation.fleets.values().flat_map(|fleet| fleet.secrets.values());
    let headers = config::read_secret_headers(files.next().unwrap().as_slice()).unwrap();
    assert_eq!(headers, [("x-token".to_owned(), config::Template::text("hunter2"))]);
}
