//! Lists the paths of Ingresses and routes for the banner, as their manifests describe them.

use std::collections::BTreeSet;

use gateway_types::{HttpMatch, Listener, RouteSpec, Rule, ServiceReference, StreamBackend, ValueMatch};
use status::hostnames_admit;
use translate::ObjectKind;
use translate::objects::{Backend, GatewayObject, GatewayObjectSpec, Ingress};

use crate::output::sanitize;

/// One path of one Ingress or route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) kind: ObjectKind,
    /// `namespace/name`.
    pub(super) object: String,
    pub(super) tls: bool,
    /// The port of a Gateway's listener, unless it stands for `--http` or `--https`.
    pub(super) port: Option<u16>,
    pub(super) host: String,
    pub(super) path: String,
    /// What a request needs besides the path, such as a header.
    pub(super) conditions: Vec<String>,
    pub(super) backend: String,
    /// Whether a request for this path is known to succeed.
    pub(super) works: bool,
}

impl Row {
    /// Returns the URL scheme of a stream route, which has no path.
    pub(super) fn stream_scheme(&self) -> Option<&'static str> {
        match self.kind {
            ObjectKind::TlsRoute => Some("tls"),
            ObjectKind::TcpRoute => Some("tcp"),
            ObjectKind::UdpRoute => Some("udp"),
            _ => None,
        }
    }
}

pub(super) fn rows_of(ingress: &Ingress) -> Vec<Row> {
    let name = ingress.metadata.key.to_string();
    let secured: Vec<&str> = ingress.spec.tls.iter().flat_map(|tls| &tls.hosts).map(String::as_str).collect();
    let row = |host: &str, path: &str, backend: &Backend| Row {
        kind: ObjectKind::Ingress,
        object: sanitize(&name),
        port: None,
        tls: secured.iter().any(|s| covers(s, host)),
        host: sanitize(host),
        path: sanitize(path),
        conditions: Vec::new(),
        backend: sanitize(&backend_of(ingress, backend)),
        works: false,
    };
    let mut out = Vec::new();
    for rule in &ingress.spec.rules {
        for path in rule.http.iter().flat_map(|http| &http.paths) {
            let at = path.path.as_deref().filter(|at| !at.is_empty()).unwrap_or("/");
            out.push(row(rule.host.as_deref().unwrap_or_default(), at, &path.backend));
        }
    }
    out.extend(ingress.spec.default_backend.iter().map(|backend| row("", "/", backend)));
    out
}

fn covers(pattern: &str, host: &str) -> bool {
    pattern.eq_ignore_ascii_case(host)
        || pattern.strip_prefix("*.").is_some_and(|rest| {
            host.split_once('.').is_some_and(|(label, tail)| !label.is_empty() && tail.eq_ignore_ascii_case(rest))
        })
}

fn backend_of(ingress: &Ingress, backend: &Backend) -> String {
    match &backend.service {
        Some(service) => format!("{}/{}:{}", ingress.metadata.namespace(), service.name, service.port),
        None => "(no Service)".to_owned(),
    }
}

/// Returns the rows of a route.
pub(super) fn rows_of_route(route: &GatewayObject, parents: &[&GatewayObject]) -> Vec<Row> {
    let values = |what: &str, all: &[ValueMatch]| -> Vec<_> {
        all.iter().map(|it| format!("{what} {}={}", it.name, it.value)).collect()
    };
    match &route.spec {
        GatewayObjectSpec::HttpRoute(spec) => rows_of_rules(route, spec, parents, |it: &HttpMatch| {
            let path = it.path.as_ref().and_then(|path| path.value.as_deref()).unwrap_or("/");
            let method = it.method.iter().cloned().collect();
            (path.to_owned(), [method, values("header", &it.headers), values("parameter", &it.query_params)].concat())
        }),
        GatewayObjectSpec::GrpcRoute(spec) => rows_of_rules(route, spec, parents, |it| {
            let path = it.method.as_ref().map_or("/".to_owned(), |it| {
                format!("/{}/{}", it.service.as_deref().unwrap_or("*"), it.method.as_deref().unwrap_or("*"))
            });
            (path, values("header", &it.headers))
        }),
        _ => rows_of_stream(route, parents),
    }
}

/// Returns a row per origin of a TLSRoute, TCPRoute or UDPRoute.
fn rows_of_stream(route: &GatewayObject, parents: &[&GatewayObject]) -> Vec<Row> {
    let backends = route.stream_rules().and_then(<[_]>::first).into_iter().flat_map(|rule| &rule.backend_refs);
    let backend = sanitize(&services(backends.map(StreamBackend::reference), route.metadata.namespace()));
    let row = |(host, tls, port)| Row {
        kind: route.kind(),
        object: sanitize(&route.metadata.key.to_string()),
        tls,
        port: Some(port).filter(|port| !tls || *port != 443),
        host: sanitize(host),
        path: String::new(),
        conditions: Vec::new(),
        backend: backend.clone(),
        works: false,
    };
    origins(route.hostnames().unwrap_or_default(), &listeners(route, parents)).into_iter().map(row).collect()
}

/// Returns a row per origin and match. `describe` returns the path and the other conditions of a match.
fn rows_of_rules<M>(
    route: &GatewayObject,
    spec: &RouteSpec<M>,
    parents: &[&GatewayObject],
    describe: impl Fn(&M) -> (String, Vec<String>),
) -> Vec<Row> {
    let mut rows = Vec::new();
    for (host, tls, port) in origins(&spec.hostnames, &listeners(route, parents)) {
        for rule in spec.rules.iter().flatten() {
            let any = rule.matches.is_empty().then(|| ("/".to_owned(), Vec::new()));
            rows.extend(rule.matches.iter().map(&describe).chain(any).map(|(path, conditions)| Row {
                kind: route.kind(),
                object: sanitize(&route.metadata.key.to_string()),
                tls,
                port: Some(port).filter(|port| ![80, 443].contains(port)),
                host: sanitize(host),
                path: sanitize(&path),
                conditions,
                backend: sanitize(&destination(rule, route.metadata.namespace())),
                works: false,
            }));
        }
    }
    rows
}

/// Returns the listeners that the `parentRefs` of a route select and whose protocol takes its kind.
fn listeners<'a>(route: &GatewayObject, parents: &[&'a GatewayObject]) -> Vec<&'a Listener> {
    let mut listeners = Vec::new();
    for reference in route.parents().unwrap_or_default() {
        let kind = reference.kind.as_deref().unwrap_or("Gateway");
        let namespace = reference.namespace.as_deref().unwrap_or(route.metadata.namespace());
        let key = translate::NamespacedName::new(namespace, &reference.name);
        let parent = parents.iter().find(|it| kind == it.kind() && it.metadata.key == key);
        let all = match parent.map(|parent| &parent.spec) {
            Some(GatewayObjectSpec::Gateway(parent)) => &parent.listeners,
            Some(GatewayObjectSpec::ListenerSet(parent)) => &parent.listeners,
            _ => continue,
        };
        let named = all.iter().filter(|it| reference.section_name.as_ref().is_none_or(|name| *name == it.name));
        listeners.extend(named.filter(|it| reference.port.is_none_or(|port| port == it.port)));
    }
    listeners.retain(|listener| match route.stream_rules() {
        Some(_) => route.kind().as_str().strip_suffix("Route") == Some(&listener.protocol),
        None => ["HTTP", "HTTPS"].contains(&&*listener.protocol),
    });
    listeners
}

/// Returns each (host, TLS, port) that a route is reachable at. Port 80 is omitted for a host that is also on 443.
fn origins<'a>(hostnames: &'a [String], listeners: &[&'a Listener]) -> Vec<(&'a str, bool, u16)> {
    let mut origins = BTreeSet::new();
    for listener in listeners {
        let own = listener.hostname.as_slice();
        let narrower = hostnames.iter().filter(|name| hostnames_admit(own, name));
        let hosts = narrower.chain(own.iter().filter(|name| hostnames_admit(hostnames, name))).map(String::as_str);
        let any = (own.is_empty() && hostnames.is_empty()).then_some("");
        origins.extend(
            hosts.chain(any).map(|host| (host, ["HTTPS", "TLS"].contains(&&*listener.protocol), listener.port)),
        );
    }
    let is_redundant = |(host, _, port): &(&str, bool, u16)| *port == 80 && origins.contains(&(host, true, 443));
    origins.iter().copied().filter(|origin| !is_redundant(origin)).collect()
}

fn destination<M>(rule: &Rule<M>, own: &str) -> String {
    if rule.filters.iter().any(|filter| filter.request_redirect.is_some()) {
        return "redirect".to_owned();
    }
    services(rule.backend_refs.iter().map(gateway_types::Backend::reference), own)
}

fn services(references: impl Iterator<Item = ServiceReference>, own: &str) -> String {
    let backends = references
        .map(|it| format!("{}/{}:{}", it.namespace.as_deref().unwrap_or(own), it.name, it.port.unwrap_or_default()));
    backends.reduce(|all, one| format!("{all}, {one}")).unwrap_or_else(|| "(no Service)".to_owned())
}
