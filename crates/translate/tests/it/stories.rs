//! Stories are YAML files with a few objects and their expected translation.
//!
//! A file is one story, or has `stories` by title, for which its other keys are defaults. The inputs are:
//!
//! - `services`: endpoint addresses, behind port 80 (`http`) with target port 8080.
//! - `certificates`: TLS Secrets, by the names that they cover.
//! - `secrets`, `configMaps`: values; `CERTIFICATE` and `KEY` are replaced by a generated pair, and `CA` by a
//!   certificate without names.
//! - `fleet` (`spec.settings`), `ingresses` (short form, annotations without prefix) and `objects` (manifests).
//! - `gatewayApi`: specs, also of RoutePolicies, by `Kind/namespace/name`, each optionally with the day on which it was
//!   `created`.
//! - `inCluster`: there are no built-in classes, and ports are not opened on request.
//!
//! Each part of `expect` must match exactly, and unlisted findings fail. `actions`, `resources` and `needs` match
//! partially: `null` means absent, and a string or key that ends with `...` is a prefix.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine as _;
use config::{Action, Body, HostTls, ListenerName, MemberSource, PathMatch, Share, State, Transport, TypedName};
use serde_json::{Map, Value, json};
use translate::{
    Change, ClusterState, Condition, Engine, GatewayStatus, Object, Settings, Severity, Translation, translate,
};

use crate::support;

/// Splits `namespace/name`.
fn halves(text: &str) -> (&str, &str) {
    text.split_once('/').unwrap_or_else(|| panic!("{text:?} is not namespace/name"))
}

fn entries(story: &Value, key: &str) -> Vec<(String, Value)> {
    let map = story.get(key).and_then(Value::as_object).cloned().unwrap_or_default();
    map.into_iter().collect()
}

fn list(value: &Value, key: &str) -> Vec<Value> {
    value.get(key).and_then(Value::as_array).cloned().unwrap_or_default()
}

fn services(story: &Value) -> Vec<Value> {
    let mut out = Vec::new();
    for (name, addresses) in entries(story, "services") {
        let (namespace, service) = halves(&name);
        let endpoints: Vec<Value> =
            addresses.as_array().unwrap().iter().map(|address| json!({"addresses": [address]})).collect();
        out.push(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": namespace, "name": service},
            "spec": {"ports": [{"name": "http", "port": 80, "targetPort": 8080}]},
        }));
        out.push(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"namespace": namespace, "name": format!("{service}-1"), "labels": {"kubernetes.io/service-name": service}},
            "endpoints": endpoints, "ports": [{"name": "http", "port": 8080}],
        }));
    }
    out
}

fn certificates(story: &Value) -> Vec<Value> {
    let encode = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
    let secrets = entries(story, "certificates").into_iter().map(|(name, names)| {
        let (namespace, secret) = halves(&name);
        let names: Vec<&str> = names.as_array().unwrap().iter().map(|name| name.as_str().unwrap()).collect();
        let (chain, key) = support::certificate(&names);
        json!({
            "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
            "metadata": {"namespace": namespace, "name": secret}, "data": {"tls.crt": encode(&chain), "tls.key": encode(&key)},
        })
    });
    secrets.collect()
}

fn referenced_objects(story: &Value) -> Vec<Value> {
    let mut out = Vec::new();
    for (part, kind, field) in [("secrets", "Secret", "stringData"), ("configMaps", "ConfigMap", "data")] {
        for (name, mut data) in entries(story, part) {
            let (namespace, name) = halves(&name);
            let (chain, key) = support::certificate(&[name]);
            for value in data.as_object_mut().unwrap().values_mut() {
                match value.as_str() {
                    Some("CERTIFICATE") => *value = json!(chain),
                    Some("CA") => *value = json!(support::certificate(&[]).0),
                    Some("KEY") => *value = json!(key),
                    _ => {}
                }
            }
            let metadata = json!({"namespace": namespace, "name": name});
            out.push(json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, field: data}));
        }
    }
    out
}

fn fleet(ingress: &Value) -> Value {
    json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "scalws", "name": "default"},
        "spec": {"workload": {"kind": "Deployment", "name": "edge"}, "settings": ingress},
    })
}

fn backend(text: &str) -> Value {
    let (service, port) = text.split_once(':').unwrap();
    let port = port.parse::<u16>().map_or_else(|_| json!({"name": port}), |number| json!({"number": number}));
    json!({"service": {"name": service, "port": port}})
}

/// `host path type service:port`, or a host alone; `*` for no host.
fn rule(text: &str) -> Value {
    let parts: Vec<&str> = text.split(' ').collect();
    let mut rule = Map::new();
    if parts[0] != "*" {
        rule.insert("host".to_owned(), json!(parts[0]));
    }
    if let [_, path, kind, to] = parts[..] {
        rule.insert("http".to_owned(), json!({"paths": [{"path": path, "pathType": kind, "backend": backend(to)}]}));
    }
    Value::Object(rule)
}

fn ingress(short: &Value) -> Value {
    let text = |key: &str| short.get(key).and_then(Value::as_str);
    let (namespace, name) = halves(text("name").unwrap());
    let class = short.get("class").cloned().unwrap_or_else(|| json!("nginx"));
    let created = short.get("created").and_then(Value::as_u64).map(|day| format!("2024-01-{day:02}T00:00:00Z"));
    let rules: Vec<Value> = list(short, "rules").iter().map(|text| rule(text.as_str().unwrap())).collect();
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": namespace, "name": name, "creationTimestamp": created, "annotations": support::prefixed(&short["annotations"])},
        "spec": {"ingressClassName": class, "rules": rules, "tls": list(short, "tls"), "defaultBackend": text("default").map(backend)},
    })
}

fn gateway_api((name, mut spec): (String, Value)) -> Value {
    let (kind, name) = halves(&name);
    let (namespace, name) = halves(name);
    let day = spec.as_object_mut().unwrap().remove("created").and_then(|day| day.as_u64());
    let created = day.map(|day| format!("2024-01-{day:02}T00:00:00Z"));
    json!({
        "apiVersion": support::gateway_api::api_version(kind), "kind": kind, "spec": spec,
        "metadata": {"namespace": namespace, "name": name, "creationTimestamp": created},
    })
}

/// Returns the conditions that report a problem, and the `attachedRoutes` of each listener.
fn statuses(translation: &Translation) -> (Vec<String>, Map<String, Value>) {
    let (mut conditions, mut attached) = (Vec::new(), Map::new());
    for (object, draft) in &translation.drafts {
        let mut add = |subject: String, all: &[Condition]| {
            let is_healthy = |c: &&Condition| c.reason == c.kind || ["NoConflicts", "NamedByClass"].contains(&c.reason);
            let problems = all.iter().filter(|c| !is_healthy(c));
            conditions.extend(problems.map(|c| format!("{subject} {}={} {}", c.kind, c.status, c.reason)));
        };
        add(object.to_string(), &draft.conditions);
        match draft.gateway.as_ref().map(|gateway| &gateway.status) {
            Some(GatewayStatus::Gateway { listeners, .. } | GatewayStatus::ListenerSet { listeners }) => {
                for listener in listeners {
                    add(format!("{object}#{}", listener.name), &listener.conditions);
                    attached.insert(format!("{object}#{}", listener.name), json!(listener.attached_routes));
                }
            }
            Some(GatewayStatus::Route(parents) | GatewayStatus::Policy(parents)) => {
                for parent in parents.iter() {
                    add(format!("{object} on {}", parent.reference.name), &parent.conditions);
                }
            }
            _ => {}
        }
    }
    (conditions, attached)
}

fn route(path: &PathMatch, action: Option<&config::RouteAction>) -> String {
    let path = match path {
        PathMatch::Exact(path) => format!("exact {path}"),
        PathMatch::Prefix(path) => format!("prefix {path}"),
        PathMatch::Regex(path) => format!("regex {path}"),
    };
    let Some(action) = action else { return format!("{path} -> disabled") };
    let target = match &action.action {
        Action::Respond(status) => status.to_string(),
        Action::Redirect(_) | Action::RedirectTo { .. } => "redirect".to_owned(),
        Action::Stream(shares) => {
            let share = |share: &Share| match share {
                Share::Pool { name, weight } => format!("{name}={weight}"),
                Share::Status { weight, .. } => format!("refused={weight}"),
            };
            return format!("stream -> [{}]", shares.iter().map(share).collect::<Vec<_>>().join(" "));
        }
        Action::Forward(forward) => match &forward.shares[..] {
            [Share::Pool { name, .. }] => format!("{}/{}:{}", name.namespace, name.service, name.port),
            other => format!("{other:?}"),
        },
    };
    let https = action.to_https.as_ref().map_or(String::new(), |to| format!(" ({} to https)", to.status));
    format!("{path} -> {target}{https}")
}

fn port_of(ListenerName { transport, port }: ListenerName) -> String {
    format!(":{port}{}", if transport == Transport::Udp { "/UDP" } else { "" })
}

/// Summarizes a translation in the format of `expect`.
fn summary(translation: &Translation) -> Map<String, Value> {
    let mut hosts: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    let mut routes = BTreeMap::new();
    let (mut actions, mut bodies) = (Map::new(), Map::new());
    let (mut members, mut pools) = (Map::new(), Map::new());
    for (fleet_name, fleet) in &translation.fleets {
        let place = |domain: &config::Domain| {
            if &*fleet_name.namespace == "scalws" { domain.to_string() } else { format!("{fleet_name} {domain}") }
        };
        for resource in fleet.resources.values() {
            let loaded = config::load(resource.id.clone(), &resource.bytes).unwrap();
            let body = match &loaded.state {
                State::Live(body) => serde_json::from_str(&body.to_json()).unwrap(),
                _ => json!("disabled"),
            };
            bodies.insert(resource.id.to_string(), body);
            match (&loaded.name, &loaded.state) {
                (TypedName::Host(name), State::Live(Body::Host(body))) => {
                    let port = if body.options == translate::GATEWAY_LISTENER {
                        port_of(name.listener)
                    } else {
                        String::new()
                    };
                    let host = hosts.entry(place(&name.domain) + &port).or_default();
                    host.insert("owner".to_owned(), json!(body.owner));
                    if let Some(
                        HostTls::Terminate { certificates, .. } | HostTls::Stream { terminate: Some(certificates) },
                    ) = &body.tls
                    {
                        let names: Vec<String> = certificates.iter().map(ToString::to_string).collect();
                        host.insert("certificates".to_owned(), json!(names));
                    }
                }
                (TypedName::Fragment(name), state) => {
                    let claims = loaded.claims.as_ref().unwrap();
                    // The fragments of routes are listed under the host of their first port.
                    let port = if name.variant.contains(':') { &port_of(claims.listeners[0]) } else { "" };
                    let only = if claims.exclusive { "only " } else { "" };
                    let hostname = claims.hostname.as_ref().map_or(String::new(), |name| format!("{only}{name} "));
                    for (i, one) in claims.matches.iter().enumerate() {
                        let action = match state {
                            State::Live(Body::Fragment(body)) => Some(&body.actions[i]),
                            _ => None,
                        };
                        let at = (place(&claims.host) + port, one.key.clone(), hostname.clone());
                        assert!(
                            routes.insert(at, (hostname.clone() + &route(&one.path, action), json!(action))).is_none(),
                            "two matches with one key"
                        );
                    }
                }
                (TypedName::Pool(name), State::Live(Body::Pool(body))) => {
                    if let MemberSource::Dns { host, port } = &body.members {
                        pools.insert(
                            format!("{}/{}:{}", name.namespace, name.service, name.port),
                            json!(format!("{host}:{port}")),
                        );
                    }
                }
                _ => {}
            }
        }
        for (set, addresses) in &fleet.members {
            let port = ListenerName { transport: set.transport, port: set.port };
            let list: Vec<&str> = addresses.iter().map(AsRef::as_ref).collect();
            members.insert(format!("{}/{}{}", set.namespace, set.service, port_of(port)), json!(list));
        }
    }
    for ((host, ..), (route, action)) in routes {
        let action = if action.is_null() { json!("disabled") } else { action };
        actions.entry(format!("{host} {}", route.split(" -> ").next().unwrap())).or_insert(action);
        let list = hosts.entry(host).or_default().entry("routes").or_insert_with(|| json!([]));
        list.as_array_mut().unwrap().push(json!(route));
    }
    let mut out = Map::new();
    out.insert("hosts".to_owned(), json!(hosts));
    out.insert("actions".to_owned(), Value::Object(actions));
    out.insert("resources".to_owned(), Value::Object(bodies));
    let needs = translation
        .drafts
        .iter()
        .map(|(object, draft)| (object.to_string(), draft.resources.iter().map(|(_, id)| id.to_string()).collect()));
    out.insert("needs".to_owned(), Value::Object(needs.collect()));
    let files = translation.fleets.values().flat_map(|fleet| fleet.secrets.values());
    let files = files.map(|bytes| String::from_utf8_lossy(bytes.as_slice()));
    out.insert("users".to_owned(), files.filter(|text| !text.starts_with("-----")).collect());
    out.insert("members".to_owned(), Value::Object(members));
    out.insert("external".to_owned(), Value::Object(pools));
    let served =
        translation.drafts.iter().map(|(object, draft)| (object.to_string(), json!(format!("{:?}", draft.served))));
    out.insert("served".to_owned(), Value::Object(served.collect()));
    let backends = translation.backends.iter().map(|(backend, members)| {
        (backend.to_string(), json!(members.iter().map(AsRef::as_ref).collect::<Vec<&str>>()))
    });
    let (conditions, attached) = statuses(translation);
    out.insert("conditions".to_owned(), json!(conditions));
    out.insert("attached".to_owned(), Value::Object(attached));
    out.insert("backends".to_owned(), Value::Object(backends.collect()));
    out
}

fn findings(translation: &Translation) -> Vec<String> {
    let all = translation.drafts.iter().flat_map(|(object, draft)| {
        draft.findings.iter().map(move |finding| {
            let severity = if finding.severity == Severity::Warning { "Warning" } else { "Note" };
            format!("{object} {severity} {}: {finding}", finding.reason)
        })
    });
    all.collect()
}

/// Returns whether `got` partially matches `wanted`.
fn has(got: &Value, wanted: &Value) -> bool {
    let fits =
        |got: &str, wanted: &str| wanted.strip_suffix("...").map_or(got == wanted, |start| got.starts_with(start));
    match (got, wanted) {
        (Value::Object(got), Value::Object(wanted)) => wanted.iter().all(|(key, wanted)| {
            let mut found = got.iter().filter(|(name, _)| fits(name, key));
            if wanted.is_null() { found.next().is_none() } else { found.any(|(_, got)| has(got, wanted)) }
        }),
        (Value::Array(got), Value::Array(wanted)) => {
            got.len() == wanted.len() && got.iter().zip(wanted).all(|(got, wanted)| has(got, wanted))
        }
        (Value::String(got), Value::String(wanted)) => fits(got, wanted),
        _ => got == wanted,
    }
}

pub(crate) fn stories(file: &Path) -> Vec<(String, Value)> {
    let name = file.file_stem().unwrap().to_string_lossy().into_owned();
    let text = std::fs::read_to_string(file).unwrap();
    let mut shared: Map<String, Value> =
        serde_saphyr::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
    let Some(Value::Object(several)) = shared.remove("stories") else { return vec![(name, shared.into())] };
    let whole = |own: Value| shared.clone().into_iter().chain(own.as_object().unwrap().clone()).collect();
    several.into_iter().map(|(title, own)| (format!("{name}: {title}"), whole(own))).collect()
}

pub(crate) fn inputs(name: &str, story: &Value) -> (Settings, Vec<Object>) {
    let mut settings = support::settings(true, false);
    settings.allow_loopback_endpoints = story.get("loopback").is_some_and(|v| v == true);
    if story.get("inCluster").is_some() {
        (settings.builtin_classes, settings.opens_ports) = (false, false);
    }
    let mut objects =
        [services(story), certificates(story), referenced_objects(story), list(story, "objects")].concat();
    objects.extend(story.get("fleet").map(fleet));
    objects.extend(entries(story, "gatewayApi").into_iter().map(gateway_api));
    objects.extend(list(story, "ingresses").iter().map(ingress));
    let read = |value| Object::from_value(value).unwrap_or_else(|error| panic!("{name}: {error}"));
    (settings, objects.into_iter().map(read).collect())
}

/// Translates a story, comparing the engine with the full translation as each object is added and removed.
fn translated(name: &str, story: &Value) -> Translation {
    let (settings, objects) = inputs(name, story);
    let mut cluster = ClusterState::new(settings.clone());
    for object in objects.iter() {
        cluster.apply(&Change::Put(object.clone().into()));
    }
    let whole = translate(&cluster);
    let mut engine = Engine::new(settings);
    let mut step = |change: Change| {
        let mut cluster = engine.cluster().clone();
        cluster.apply(&change);
        engine.apply(vec![change.clone()]);
        assert!(translate(&cluster) == engine.translation(), "{name}: the engine differs after {change:?}");
    };
    for object in &objects {
        step(Change::Put(object.clone().into()));
    }
    for object in &objects {
        step(Change::Delete(object.reference()));
        step(Change::Put(object.clone().into()));
    }
    support::assert_consistent(&whole);
    whole
}

fn check(name: &str, story: &Value) -> Vec<String> {
    let translation = translated(name, story);
    let (seen, reported) = (summary(&translation), findings(&translation));
    let mut wrong = Vec::new();
    for (part, wanted) in entries(story, "expect") {
        if part != "findings" {
            let got = seen.get(&part).unwrap_or_else(|| panic!("{name}: there is no part {part}"));
            let partial = ["actions", "resources", "needs"].contains(&part.as_str());
            if !(*got == wanted || (partial && has(got, &wanted))) {
                wrong.push(format!("{name}: {part}\n  wanted {wanted}\n  got    {got}"));
            }
        }
    }
    // An expected finding is `prefix ... part of the message`.
    let wanted: Vec<String> = story["expect"].get("findings").map_or_else(Vec::new, |list| {
        list.as_array().unwrap().iter().map(|text| text.as_str().unwrap().to_owned()).collect()
    });
    let fits = |wanted: &str, got: &str| {
        let (start, part) = wanted.split_once(" ... ").unwrap_or((wanted, ""));
        got.starts_with(start) && got.contains(part)
    };
    if wanted.len() != reported.len() || !wanted.iter().all(|w| reported.iter().any(|got| fits(w, got))) {
        wrong.push(format!("{name}: findings\n  wanted {wanted:#?}\n  got    {reported:#?}"));
    }
    wrong
}

#[test]
fn all_stories_pass() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stories");
    let mut files: Vec<_> = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 25, "only {} stories were found", files.len());
    let wrong: Vec<String> =
        files.iter().flat_map(|file| stories(file)).flat_map(|(name, story)| check(&name, &story)).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
