//! Converts one path of an Ingress to HTTPRoute rules, with the RoutePolicies and BackendTLSPolicies that they need.

use std::collections::BTreeMap;

use config::{
    Action, AuthExemption, BODY_BYTES_DEFAULT, Canary, CanaryHeader, CertificateName, ForwardAction, HeaderChanges,
    PathMatch, Piece, PoolName, RouteAction, Setting, Share,
};
use serde_json::{Value, json};
use translate::annotations::POLICY;
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::compare::ROUTING;
use super::input::Input;
use super::output::{Output, Specs, without_empty};
use super::paths::{ConvertedPath, Role};
use super::policy;
use crate::client::cluster::list;

/// The limit of each list in a header filter.
const HEADERS_MAX: usize = 16;
/// The limit of `BackendRef.weight`.
const WEIGHT_MAX: u32 = 1_000_000;

/// Builds the rules of one host.
pub(super) struct RuleBuilder<'a> {
    pub(super) input: &'a Input<'a>,
    pub(super) specs: &'a mut Specs,
    pub(super) output: &'a mut Output,
    /// The certificate that the rules so far present to backends.
    pub(super) client_certificate: Option<CertificateName>,
}

impl RuleBuilder<'_> {
    /// Returns the rules for the HTTPS or HTTP listener, in order of precedence, or why the path has none.
    pub(super) fn rules(&mut self, path: &ConvertedPath<'_>, https: bool) -> Result<Vec<Value>, String> {
        let ingress = &path.route.ingress;
        let unserved = || format!("a path of Ingress {ingress} returns 503; fix that first");
        let route =
            path.route.action.filter(|route| !matches!(route.action, Action::Respond(_))).ok_or_else(unserved)?;
        let mut rule = json!({ "matches": [{ "path": path.to_json()? }] });
        if !https && let Some(redirect) = route.to_https.as_ref() {
            let port = (redirect.port != 443).then_some(redirect.port);
            let redirect = without_empty(json!({ "scheme": "https", "port": port, "statusCode": redirect.status }));
            rule["filters"] = json!([{ "type": "RequestRedirect", "requestRedirect": redirect }]);
            return Ok(vec![rule]);
        }
        if let (Role::Approximation, PathMatch::Prefix(prefix)) = (path.role, &path.path) {
            let message = format!(
                "the rewrite needs the path prefix {prefix}, which is case-sensitive and matches whole segments"
            );
            self.output.differs(ingress, ROUTING, message);
        }
        if path.role == Role::NotFound {
            let spec = json!({ "rules": [{ "respond": { "statusCode": 404 } }] });
            rule["filters"] = json!([self.add_policy(ingress, "not-found", spec)]);
            return Ok(vec![rule]);
        }
        let mut filters = self.policies(ingress, route)?;
        let hsts =
            if https { self.input.configuration.listener(443).and_then(|options| options.hsts.as_ref()) } else { None };
        filters.extend(response_headers(ingress, &route.response_headers, hsts)?);
        let forward = match &route.action {
            Action::Forward(forward) => forward,
            Action::RedirectTo { status, url } => {
                let unsupported =
                    || format!("the redirect of Ingress {ingress} uses a capture group or extends the query");
                let spec = policy::redirect(*status, url).ok_or_else(unsupported)?;
                filters.push(self.add_policy(ingress, &format!("{}-redirect", ingress.name), spec));
                rule["filters"] = filters.into();
                return Ok(vec![rule]);
            }
            _ => return Err(unserved()),
        };
        let [Share::Pool { name: main, .. }] = &forward.shares[..] else { return Err(unserved()) };
        filters.extend(request_filters(path, forward)?);
        rule["filters"] = filters.into();
        rule["backendRefs"] = json!([self.backend(ingress, main)?]);
        let rule = without_empty(rule);
        match &forward.options.canary {
            Some(canary) => self.canary(ingress, rule, canary),
            None => Ok(vec![rule]),
        }
    }

    /// Returns the filters for the read timeout, the RoutePolicies that the Ingress names, and its other annotations.
    fn policies(&mut self, ingress: &NamespacedName, route: &RouteAction) -> Result<Vec<Value>, String> {
        let configuration = self.input.configuration;
        let of_kind = |kind| route.policies.iter().filter(move |name| configuration.is_policy_of(name, kind));
        let id = |name: &str| ObjectId::new(ObjectKind::RoutePolicy, NamespacedName::new(&ingress.namespace, name));
        // A policy that has only `authRequestHeaders` is not among those of the route, so this reads the annotation.
        let named = self.input.ingresses.get(ingress).and_then(|one| one.object.metadata.annotations.get(POLICY));
        let names = named.unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty());
        let attached = Vec::from_iter(names.clone().filter_map(|name| self.specs.get(&id(name))));
        let own = of_kind(ObjectKind::Ingress).next();
        let mut body = own.and_then(|name| configuration.policy(name)).cloned().unwrap_or_default();
        // `noAuthPaths` do not apply to the policies of a rule.
        match own.and_then(|name| route.auth_exemption(name)) {
            None => {}
            Some(AuthExemption::All) => body = body.without_authentication(),
            Some(AuthExemption::AcmeChallenges) => {
                return Err(format!(
                    "a route cannot exempt ACME challenges from its own authentication; move that path of Ingress \
                     {ingress} to an Ingress without authentication"
                ));
            }
        }
        let mut spec = policy::access(self.input, ingress, &body, &attached)?;
        if let Action::Forward(forward) = &route.action {
            let limit = forward.options.body_bytes.unwrap_or(BODY_BYTES_DEFAULT);
            spec["maxBodyBytes"] = json!((limit > 0).then_some(limit));
        }
        if body.cors.is_some() {
            let message = "the proxy responds to every preflight, and * in an origin matches several labels; with \
                           credentials, * in a list of methods or headers allows all";
            self.output.differs(ingress, "enable-cors", message);
        }
        let mut filters = Vec::from_iter(self.read_timeout(ingress, route));
        filters.extend(names.map(extension_ref));
        let spec = without_empty(spec);
        if spec != json!({}) {
            filters.push(self.add_policy(ingress, &format!("{}-annotations", ingress.name), spec));
        }
        Ok(filters)
    }

    /// Adds a RoutePolicy and returns the filter that attaches it.
    fn add_policy(&mut self, ingress: &NamespacedName, name: &str, spec: Value) -> Value {
        let wanted = ObjectId::new(ObjectKind::RoutePolicy, NamespacedName::new(&ingress.namespace, name));
        extension_ref(&self.output.add(self.specs, ingress, &wanted, spec))
    }

    /// Returns the `BackendRef` of a pool, and adds its BackendTLSPolicy.
    fn backend(&mut self, ingress: &NamespacedName, pool: &PoolName) -> Result<Value, String> {
        let reference = json!({ "name": pool.service, "port": pool.port });
        let Some(tls) = self.input.configuration.pool(pool).and_then(|pool| pool.tls.as_ref()) else {
            return Ok(reference);
        };
        let service = NamespacedName::new(&pool.namespace, &pool.service);
        if tls.insecure_skip_verify {
            return Err(format!("Ingress {ingress} does not verify its backend, which a BackendTLSPolicy always does"));
        }
        if self.input.tcp_services.contains(&service) {
            return Err(format!("a BackendTLSPolicy for Service {service} would also apply to its TCPRoute"));
        }
        let declared = self.input.inventory.get(&ObjectId::new(ObjectKind::Service, service.clone()));
        let ports = declared.as_ref().map_or(&[][..], |service| list(&service["spec"]["ports"]));
        let port_name = ports.iter().find(|port| port["port"] == pool.port).map(|port| &port["name"]);
        let target = json!({ "group": "", "kind": "Service", "name": pool.service, "sectionName": port_name });
        let mut target = without_empty(target);
        target["group"] = json!("");
        let mut validation = json!({ "hostname": tls.server_name });
        let written = self.input.annotation(ingress, "proxy-ssl-secret");
        let ca_secret = if tls.ca_bundle.is_some() { written.rsplit('/').next() } else { None };
        match ca_secret {
            Some(name) => validation["caCertificateRefs"] = json!([{ "group": "", "kind": "Secret", "name": name }]),
            None => validation["wellKnownCACertificates"] = json!("System"),
        }
        let spec = json!({ "targetRefs": [target], "validation": validation });
        self.output.add(self.specs, ingress, &ObjectId::new(ObjectKind::BackendTlsPolicy, service), spec);
        self.client_certificate = self.client_certificate.take().or(tls.client_certificate.clone());
        Ok(reference)
    }

    /// Returns the filter for `proxy-read-timeout` or the fleet's default for it. It must come first, to win over the
    /// policies that the Ingress names.
    fn read_timeout(&mut self, ingress: &NamespacedName, route: &RouteAction) -> Option<Value> {
        let Action::Forward(forward) = &route.action else { return None };
        let source = route.sources.iter().find(|source| source.settings.contains(&Setting::IdleTimeout));
        let idle_ms = match source {
            Some(source) if source.policy.is_some() => return None,
            Some(_) => forward.timeouts.idle_ms.unwrap_or(config::Timeouts::IDLE_MS),
            None => forward.timeouts.idle_ms?,
        };
        let spec = json!({ "timeouts": { "idleSeconds": idle_ms / 1000 } });
        Some(self.add_policy(ingress, &format!("{}-timeouts", ingress.name), spec))
    }

    /// Returns a copy of `rule` for each header and cookie that selects a backend, and then the weighted rule.
    fn canary(&mut self, ingress: &NamespacedName, mut rule: Value, canary: &Canary) -> Result<Vec<Value>, String> {
        let mut main = rule["backendRefs"][0].clone();
        let mut other = self.backend(ingress, &canary.pool)?;
        let config::CanaryRule { header, cookie, weight, total, .. } = &canary.rule;
        if *total > WEIGHT_MAX {
            return Err(format!("the canary-weight-total for Ingress {ingress} exceeds {WEIGHT_MAX}"));
        }
        let exact = |name: &str, value: &str| json!({ "type": "Exact", "name": name, "value": value });
        let regex = |name: &str, value: String| json!({ "type": "RegularExpression", "name": name, "value": value });
        let mut conditions = match header {
            Some((name, CanaryHeader::AlwaysOrNever)) => {
                vec![(exact(name, "always"), &other), (exact(name, "never"), &main)]
            }
            Some((name, CanaryHeader::Value(value))) => vec![(exact(name, value), &other)],
            Some((name, CanaryHeader::Pattern(pattern))) => vec![(regex(name, format!(".*(?:{pattern}).*")), &other)],
            None => Vec::new(),
        };
        if let Some(name) = cookie {
            let cookie =
                |value| regex("cookie", format!("(?:.*[;,] *)?{}={value}(?:[;,].*)?", name.replace('.', "\\.")));
            conditions.extend([(cookie("always"), &other), (cookie("never"), &main)]);
        }
        let mut rules = Vec::new();
        for (condition, backend) in conditions {
            let mut rule = rule.clone();
            rule["matches"][0]["headers"] = json!([condition]);
            rule["backendRefs"] = json!([backend]);
            rules.push(rule);
        }
        if *weight > 0 {
            main["weight"] = json!(total.saturating_sub(*weight));
            other["weight"] = json!(weight);
            rule["backendRefs"] = json!([main, other]);
        }
        rules.push(rule);
        let message = "while the canary has no endpoints, its requests get 503 instead of going to the main backend";
        self.output.differs(ingress, "canary", message);
        Ok(rules)
    }
}

fn extension_ref(name: &str) -> Value {
    json!({ "type": "ExtensionRef", "extensionRef": { "group": "scalws.io", "kind": "RoutePolicy", "name": name } })
}

/// Returns the filter for `custom-headers` and the fleet's HSTS header, which listeners of Gateways do not send.
fn response_headers(
    ingress: &NamespacedName,
    changes: &HeaderChanges,
    hsts: Option<&String>,
) -> Result<Option<Value>, String> {
    let mut set = BTreeMap::from_iter(hsts.map(|value| ("strict-transport-security", value)));
    set.extend(changes.set.iter().map(|(name, value)| (name.as_str(), value)));
    if set.len().max(changes.remove.len()) > HEADERS_MAX {
        return Err(format!("Ingress {ingress} changes more than {HEADERS_MAX} response headers"));
    }
    let set = Vec::from_iter(set.into_iter().map(|(name, value)| json!({ "name": name, "value": value })));
    let modifier = without_empty(json!({ "set": set, "remove": changes.remove }));
    Ok((modifier != json!({})).then(|| json!({ "type": "ResponseHeaderModifier", "responseHeaderModifier": modifier })))
}

/// Returns the filters for `rewrite-target`, `upstream-vhost` and `x-forwarded-prefix`.
fn request_filters(path: &ConvertedPath<'_>, forward: &ForwardAction) -> Result<Vec<Value>, String> {
    let ingress = &path.route.ingress;
    if forward.options.query.is_some() {
        return Err(format!("the rewrite-target of Ingress {ingress} changes the query, which a route cannot"));
    }
    let is_hostname =
        |host: &str| host.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c));
    if !forward.host.as_deref().is_none_or(is_hostname) {
        return Err(format!("the upstream-vhost of Ingress {ingress} is not a lowercase name without a port"));
    }
    let mut set = Vec::new();
    for (name, template) in &forward.options.computed_headers {
        match (name.as_str(), template.literal(), &template.0[..]) {
            ("host", _, [Piece::Host] | [Piece::Host, Piece::Port]) => {}
            (name, Some(value), _) if name != "host" => set.push(json!({ "name": name, "value": value })),
            _ => {
                return Err(format!(
                    "the request header {name} of Ingress {ingress} has a variable, which a route cannot"
                ));
            }
        }
    }
    let rewrite = without_empty(json!({ "hostname": forward.host, "path": path.rewrite }));
    let filters = [
        (rewrite != json!({})).then(|| json!({ "type": "URLRewrite", "urlRewrite": rewrite })),
        (!set.is_empty()).then(|| json!({ "type": "RequestHeaderModifier", "requestHeaderModifier": { "set": set } })),
    ];
    Ok(filters.into_iter().flatten().collect())
}

/// Converts an HTTPRoute rule with one match to a GRPCRoute rule, if it needs nothing that only an HTTPRoute has.
pub(super) fn to_grpc(rule: &Value) -> Option<Value> {
    let path = &rule["matches"][0]["path"];
    let headers = &rule["matches"][0]["headers"];
    let is_identifier = |text: &str| {
        text.starts_with(|c: char| !c.is_ascii_digit()) && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let is_service = |text: &str| text.split('.').all(is_identifier);
    let segments = Vec::from_iter(path["value"].as_str()?.split('/').skip(1));
    let method = match (path["type"].as_str()?, &segments[..]) {
        ("PathPrefix", [""]) => Value::Null,
        ("PathPrefix", [service]) if is_service(service) => json!({ "service": service }),
        ("PathPrefix" | "Exact", [service, method]) if is_service(service) && is_identifier(method) => {
            json!({ "service": service, "method": method })
        }
        _ => return None,
    };
    let is_http_only = |filter: &Value| filter["type"] == "URLRewrite" || filter["type"] == "RequestRedirect";
    if list(&rule["filters"]).iter().any(is_http_only) {
        return None;
    }
    let matches = [without_empty(json!({ "method": method, "headers": headers }))];
    Some(without_empty(json!({ "matches": matches, "filters": rule["filters"], "backendRefs": rule["backendRefs"] })))
}
