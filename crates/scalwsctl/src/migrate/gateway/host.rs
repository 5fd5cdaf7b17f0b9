//! Converts one host to a Gateway, and to a route for each of its Ingresses.

use std::collections::BTreeMap;

use config::{Action, Domain, HostTls, PathMatch, PoolName, Share, UpstreamProtocol};

use serde_json::{Value, json};
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::compare::ACCESS;
use super::configuration::{Host, Route};
use super::input::{Input, wider_hosts};
use super::output::{GATEWAY_CLASS, Output, Specs, without_empty};
use super::paths::{self, ConvertedPath};
use super::rule::{self, RuleBuilder};
use crate::client::cluster::list;

/// The topic of remarks on certificates and HTTPS.
pub(super) const TLS: &str = "tls";

/// The limits of a route's rules, and of a rule's matches so that a route has at most 128.
const RULES_MAX: usize = 16;
const MATCHES_MAX: usize = 8;

/// The kind of the routes on one listener, and the rules of each Ingress, in one list per route.
type ListenerRules = (ObjectKind, BTreeMap<NamespacedName, Vec<Vec<Value>>>);

/// Adds the objects for a host with routes to `output`, or returns why it cannot be converted.
pub(super) fn convert<'a>(
    input: &'a Input<'a>,
    domain: &'a Domain,
    host: &'a Host<'a>,
    specs: &'a mut Specs,
    output: &'a mut Output,
) -> Result<(), String> {
    let Some(first) = host.routes.first().map(|route| &route.ingress) else { return Ok(()) };
    if host.ingresses.iter().any(|ingress| *ingress.namespace != *host.owner) {
        return Err(format!("several namespaces share {domain}, and on a listener each could take the others' paths"));
    }
    if let Some(other) = input.foreign_below.get(domain) {
        return Err(format!("a listener for {domain} could take {other} from another namespace"));
    }
    if domain.is_wildcard() && !domain.is_any() && input.hosts.get(&Domain::any()).is_some_and(|rest| rest.is_protected)
    {
        return Err(format!("a listener for {domain} would take names with more labels from the protected catch-all"));
    }
    // A rule that redirects is not a check, so a rule for `/` would serve `/ADMIN` and `/admin;x` in plain HTTP.
    let redirects = || host.routes.iter().filter_map(|route| route.action).map(|route| route.to_https.is_some());
    if redirects().any(|it| it) && !redirects().all(|it| it) {
        let fix = "give its Ingresses the same ssl-redirect and force-ssl-redirect";
        return Err(format!("only some paths of {domain} redirect to HTTPS; {fix}"));
    }
    let rules = RuleBuilder { input, specs, output, client_certificate: None };
    HostBuilder { input, domain, host, first, rules }.build()
}

struct HostBuilder<'a> {
    input: &'a Input<'a>,
    domain: &'a Domain,
    host: &'a Host<'a>,
    /// The Ingress on which remarks about the whole host are reported.
    first: &'a NamespacedName,
    rules: RuleBuilder<'a>,
}

impl HostBuilder<'_> {
    fn build(mut self) -> Result<(), String> {
        let domain = self.domain;
        let host = self.host;
        let paths = paths::convert(&host.routes, host.is_protected)?;
        // A GRPCRoute cannot match a regex on the path, and generated requests may miss it.
        if paths.iter().any(|path| matches!(path.path, PathMatch::Regex(_)) && self.uses_http2(path.route)) {
            return Err(format!("{domain} has a gRPC backend and regex paths"));
        }
        let mut passthrough = None;
        let mut awaits_certificate = false;
        let secure = match host.tls {
            Some(HostTls::Terminate { client_auth: Some(_), .. }) => {
                return Err(format!(
                    "{domain} verifies client certificates, and a Gateway cannot limit their depth or subject"
                ));
            }
            Some(HostTls::Terminate { certificates, .. }) if !certificates.is_empty() => {
                let references = certificates.iter().map(|secret| self.secret(&secret.namespace, &secret.name));
                Some(("HTTPS", json!({ "certificateRefs": Vec::from_iter(references) })))
            }
            Some(HostTls::Passthrough { policies, .. }) if self.input.configuration.restricts(policies) => {
                return Err(format!("{domain} has TLS passthrough with access control, and a TLSRoute has no filters"));
            }
            Some(HostTls::Passthrough { pool, .. }) => {
                passthrough = Some(pool);
                Some(("TLS", json!({ "mode": "Passthrough" })))
            }
            _ => {
                awaits_certificate = true;
                self.without_certificate()?.map(|tls| ("HTTPS", tls))
            }
        };
        let http = self.listener_rules(&paths, false)?;
        let https = matches!(secure, Some(("HTTPS", _))).then(|| self.listener_rules(&paths, true)).transpose()?;
        if secure.is_none() {
            self.rules.output.http_only.insert(domain.clone());
        }
        let gateway = self.gateway(secure);
        if awaits_certificate {
            self.rules.output.awaiting_certificate.insert(self.id(ObjectKind::Gateway, &gateway));
        }
        self.routes(&gateway, http, https);
        for pool in passthrough.iter() {
            self.tls_route(&gateway, pool);
        }
        self.remarks();
        Ok(())
    }

    fn redirects_to_https(&self) -> bool {
        self.host.routes.iter().any(|route| route.action.is_some_and(|route| route.to_https.is_some()))
    }

    /// Returns whether a load balancer may terminate TLS and say so in `X-Forwarded-Proto`.
    fn trusts_forwarded_scheme(&self) -> bool {
        let forwarded = self.input.configuration.listener(80).and_then(|options| options.forwarded.as_ref());
        forwarded.is_some_and(|forwarded| !forwarded.address_only)
    }

    fn id(&self, kind: ObjectKind, name: &str) -> ObjectId {
        ObjectId::new(kind, NamespacedName::new(self.host.owner, name))
    }

    /// Returns the `hostname` of the listeners, which the catch-all lacks.
    fn hostname(&self) -> Option<&str> {
        (!self.domain.is_any()).then(|| self.domain.as_str())
    }

    /// Returns the host as part of an object name.
    fn label(&self) -> String {
        self.hostname().map_or("catch-all".to_owned(), |name| name.replace('*', "wildcard").replace('.', "-"))
    }

    /// Returns the reference to a Secret, and adds a ReferenceGrant if it is in another namespace.
    fn secret(&mut self, namespace: &str, name: &str) -> Value {
        let owner = self.host.owner;
        if namespace == owner {
            return json!({ "name": name });
        }
        let spec = json!({
            "from": [{ "group": gateway_types::GROUP, "kind": "Gateway", "namespace": owner }],
            "to": [{ "group": "", "kind": "Secret", "name": name }],
        });
        let wanted =
            ObjectId::new(ObjectKind::ReferenceGrant, NamespacedName::new(namespace, format!("gateways-of-{owner}")));
        self.rules.output.add(self.rules.specs, self.first, &wanted, spec);
        let message = format!(
            "a ReferenceGrant lets every Gateway of namespace {owner} use Secret {namespace}/{name}; one with its own \
             fleet can read the key"
        );
        self.rules.output.differs(self.first, TLS, message);
        json!({ "namespace": namespace, "name": name })
    }

    /// Returns the `tls` of the listener for a host that has the default certificate, or `None` for no listener.
    fn without_certificate(&mut self) -> Result<Option<Value>, String> {
        let input = self.input;
        let domain = self.domain;
        let drafts = self
            .host
            .ingresses
            .iter()
            .filter_map(|key| input.translation.drafts.get(&ObjectId::new(ObjectKind::Ingress, key.clone())));
        let uses_acme =
            drafts.flat_map(|draft| &draft.certificate_requests).any(|request| request.host.host == *domain);
        let entries = self
            .host
            .ingresses
            .iter()
            .filter_map(|key| input.ingresses.get(key))
            .flat_map(|ingress| &ingress.object.spec.tls);
        let mut entries = entries.filter(|tls| tls.hosts.iter().any(|name| name == domain.as_str()));
        let declared = entries.find_map(|tls| tls.secret_name.as_deref().filter(|name| !name.is_empty()));
        let default = input.settings.tls.default_certificate.as_deref().and_then(|name| name.split_once('/'));
        let has_own = uses_acme || declared.is_some();
        if !has_own && self.redirects_to_https() && (default.is_none() || self.trusts_forwarded_scheme()) {
            return Err(format!(
                "{domain} redirects to HTTPS without a certificate of its own, and a route ignores X-Forwarded-Proto"
            ));
        }
        let mut references = Vec::from_iter(declared.map(|name| json!({ "name": name })));
        references.extend(default.map(|(namespace, name)| self.secret(namespace, name)));
        if default.is_none() {
            let message = format!(
                "{domain} is not served over HTTPS until it has a certificate; a Gateway has no self-signed one"
            );
            self.rules.output.differs(self.first, TLS, message);
        }
        if references.is_empty() && !uses_acme {
            if wider_hosts(input.hosts, domain).is_empty() {
                return Ok(None);
            }
            // Without a listener, HTTPS requests would reach the wider host and bypass the access control of this one.
            references.push(json!({ "name": format!("{}-tls", self.label()) }));
        }
        let options = uses_acme.then(|| json!({ "scalws.io/acme": "true" }));
        Ok(Some(without_empty(json!({ "certificateRefs": references, "options": options }))))
    }

    /// Adds the Gateway and returns its name. `secure` is the protocol and `tls` of the listener on port 443.
    fn gateway(&mut self, secure: Option<(&str, Value)>) -> String {
        let listener = |protocol: &str, port: u16, tls: Value| {
            let name = protocol.to_ascii_lowercase();
            let hostname = self.hostname();
            without_empty(json!({ "name": name, "hostname": hostname, "port": port, "protocol": protocol, "tls": tls }))
        };
        let mut listeners = vec![listener("HTTP", 80, Value::Null)];
        listeners.extend(secure.map(|(protocol, tls)| listener(protocol, 443, tls)));
        let mut spec = json!({ "gatewayClassName": GATEWAY_CLASS, "listeners": listeners });
        if let Some(secret) = &self.rules.client_certificate {
            spec["tls"] = json!({ "backend": { "clientCertificateRef": { "name": secret.name } } });
        }
        let wanted = self.id(ObjectKind::Gateway, &self.label());
        self.rules.output.add(self.rules.specs, self.first, &wanted, spec)
    }

    fn listener_rules(&mut self, paths: &[ConvertedPath<'_>], https: bool) -> Result<ListenerRules, String> {
        let mut rules = paths.iter().map(|path| self.rules.rules(path, https)).collect::<Result<Vec<_>, _>>()?;
        // An HTTPRoute and a GRPCRoute cannot share a hostname.
        let is_grpc = paths.iter().all(|path| self.uses_http2(path.route));
        let as_grpc = rules.iter().map(|rules| rules.iter().map(rule::to_grpc).collect::<Option<Vec<_>>>());
        let mut kind = ObjectKind::HttpRoute;
        if is_grpc && let Some(converted) = as_grpc.collect::<Option<Vec<_>>>() {
            kind = ObjectKind::GrpcRoute;
            rules = converted;
        }
        let mut routes: BTreeMap<_, Vec<Vec<Value>>> = BTreeMap::new();
        for (path, rules) in paths.iter().zip(rules) {
            append(routes.entry(path.route.ingress.clone()).or_default(), rules);
        }
        Ok((kind, routes))
    }

    fn uses_http2(&self, route: &Route<'_>) -> bool {
        let Some(Action::Forward(forward)) = route.action.map(|route| &route.action) else { return false };
        let [Share::Pool { name, .. }] = &forward.shares[..] else { return false };
        self.input.configuration.pool(name).is_some_and(|pool| pool.protocol == UpstreamProtocol::H2)
    }

    /// Adds the routes. An Ingress with the same rules on both listeners gets one route for both.
    fn routes(&mut self, gateway: &str, http: ListenerRules, https: Option<ListenerRules>) {
        let (secure_kind, mut secure) = https.unwrap_or((ObjectKind::HttpRoute, BTreeMap::new()));
        for (ingress, routes) in http.1 {
            match secure.remove(&ingress) {
                None => self.route(&ingress, http.0, "", gateway, &["http"], routes),
                Some(same) if same == routes && secure_kind == http.0 => {
                    self.route(&ingress, http.0, "", gateway, &["http", "https"], routes);
                }
                Some(other) => {
                    self.route(&ingress, http.0, "-http", gateway, &["http"], routes);
                    self.route(&ingress, secure_kind, "", gateway, &["https"], other);
                }
            }
        }
    }

    fn tls_route(&mut self, gateway: &str, pool: &PoolName) {
        let rule = json!({ "backendRefs": [{ "name": pool.service, "port": pool.port }] });
        self.route(self.first, ObjectKind::TlsRoute, "", gateway, &["tls"], vec![vec![rule]]);
    }

    /// Adds one route for each list of rules.
    fn route(
        &mut self,
        ingress: &NamespacedName,
        kind: ObjectKind,
        suffix: &str,
        gateway: &str,
        listeners: &[&str],
        routes: Vec<Vec<Value>>,
    ) {
        let has_one_host = self.input.domains_of.get(ingress).is_some_and(|domains| domains.len() == 1);
        let host = if has_one_host { String::new() } else { format!("-{}", self.label()) };
        let wanted = self.id(kind, &format!("{}{host}{suffix}", ingress.name));
        let parents = Vec::from_iter(listeners.iter().map(|name| json!({ "name": gateway, "sectionName": name })));
        for rules in routes {
            let spec =
                json!({ "parentRefs": parents, "hostnames": self.hostname().map(|name| [name]), "rules": rules });
            self.rules.output.add(self.rules.specs, ingress, &wanted, without_empty(spec));
        }
    }

    fn remarks(&mut self) {
        let settings = self.input.settings;
        if settings.global_auth.is_some() || settings.has_address_lists() {
            let message = "the fleet's address lists and globalAuth apply before the redirect to HTTPS, and a \
                 RoutePolicy never replaces them";
            self.rules.output.differs(self.first, ACCESS, message);
        }
        if self.redirects_to_https() && self.trusts_forwarded_scheme() {
            let message = "the redirect to HTTPS ignores X-Forwarded-Proto, so it loops if a load balancer terminates \
                           TLS and forwards to port 80";
            self.rules.output.differs(self.first, "ssl-redirect", message);
        }
    }
}

/// Appends the rules of one path to the last route if they fit, because only their order ranks them. A rule that
/// differs from the previous one only in its matches is merged with it.
fn append(routes: &mut Vec<Vec<Value>>, rules: Vec<Value>) {
    if routes.last().is_none_or(|last| last.len() + rules.len() > RULES_MAX) {
        routes.push(Vec::new());
    }
    let Some(route) = routes.last_mut() else { return };
    for rule in rules {
        // `ReplacePrefixMatch` allows only one match.
        let replaces_prefix = |filter: &Value| filter["urlRewrite"]["path"]["type"] == "ReplacePrefixMatch";
        let can_merge = |last: &&mut Value| {
            ["filters", "backendRefs"].iter().all(|field| last[field] == rule[field])
                && list(&last["matches"]).len() < MATCHES_MAX
                && !list(&rule["filters"]).iter().any(replaces_prefix)
        };
        match route.last_mut().filter(can_merge).and_then(|last| last["matches"].as_array_mut()) {
            Some(matches) => matches.push(rule["matches"][0].clone()),
            None => route.push(rule),
        }
    }
}
