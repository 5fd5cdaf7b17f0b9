//! Parses kinds and object references in kubectl syntax.

use std::fmt;

use translate::ObjectKind;

const WITHOUT_STATUS: [ObjectKind; 3] = [ObjectKind::ConfigMap, ObjectKind::Namespace, ObjectKind::ProxyFleetTemplate];

/// Kinds that can have a status, each with its aliases. A new kind does not compile until it is in one of the two lists.
const KINDS: [(ObjectKind, &[&str]); ObjectKind::ALL.len() - WITHOUT_STATUS.len()] = [
    (ObjectKind::Ingress, &["ingresses", "ing"]),
    (ObjectKind::IngressClass, &["ingressclasses"]),
    (ObjectKind::ProxyFleet, &["proxyfleets", "pf"]),
    (ObjectKind::RoutePolicy, &["routepolicies", "rpol"]),
    (ObjectKind::GatewayClass, &["gatewayclasses", "gc"]),
    (ObjectKind::Gateway, &["gateways", "gtw"]),
    (ObjectKind::ListenerSet, &["listenersets", "lset"]),
    (ObjectKind::HttpRoute, &["httproutes"]),
    (ObjectKind::GrpcRoute, &["grpcroutes"]),
    (ObjectKind::TlsRoute, &["tlsroutes"]),
    (ObjectKind::TcpRoute, &["tcproutes"]),
    (ObjectKind::UdpRoute, &["udproutes"]),
    (ObjectKind::ReferenceGrant, &["referencegrants", "refgrant"]),
    (ObjectKind::BackendTlsPolicy, &["backendtlspolicies", "btlspolicy"]),
    (ObjectKind::Service, &["services", "svc"]),
    (ObjectKind::EndpointSlice, &["endpointslices"]),
    (ObjectKind::Secret, &["secrets"]),
];

fn known(text: &str) -> Result<ObjectKind, String> {
    // `kubectl get -o name` prints the group too.
    let word = text.split('.').next().unwrap_or_default().to_ascii_lowercase();
    for (kind, aliases) in KINDS {
        if kind.as_str().eq_ignore_ascii_case(&word) || aliases.contains(&word.as_str()) {
            return Ok(kind);
        }
    }

    let expected = KINDS.map(|(kind, _)| kind.as_str()).join(", ");
    Err(format!("unknown kind {text:?}; expected one of: {expected}"))
}

/// Parses a kind, its plural or its short name, ignoring case.
///
/// # Errors
/// Fails for an unknown kind, because waiting for a misspelled kind would succeed immediately.
pub fn kind(text: &str) -> Result<String, String> {
    known(text).map(|kind| kind.to_string())
}

/// Parses an object or namespace name. The result needs no URL escaping.
///
/// # Errors
/// Fails for characters that are not allowed in a DNS subdomain (RFC 1123).
pub fn name(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if text.starts_with(plain) && text.chars().all(|c| plain(c) || c == '-' || c == '.') {
        return Ok(text.to_owned());
    }
    Err(format!("invalid name {text:?}; use lowercase letters, digits, `-` and `.`"))
}

/// Returns `Kind/namespace/name`. `flag` is the value of `-n`, and `otherwise` is the default namespace.
///
/// # Errors
/// Fails if the reference is malformed or conflicts with `flag`.
pub fn object(text: &str, flag: Option<&str>, otherwise: &str) -> Result<String, String> {
    let (kind, namespace, object) = match text.split('/').collect::<Vec<_>>()[..] {
        [kind, object] => (kind, flag.unwrap_or(otherwise), object),
        [kind, namespace, object] if flag.is_none_or(|flag| flag == namespace) => (kind, namespace, object),
        [_, _, _] => return Err(format!("the namespace in {text:?} conflicts with -n; omit one")),
        _ => {
            return Err(format!(
                "invalid object reference {text:?}; expected Ingress/shop/web, or ingress/web -n shop"
            ));
        }
    };
    let kind = known(kind)?;
    let namespace = if kind.is_namespaced() { name(namespace)? } else { String::new() };
    Ok(format!("{kind}/{namespace}/{}", name(object)?))
}

/// An object, or a whole namespace.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Scope {
    /// Empty for an object that has none.
    pub(crate) namespace: String,
    /// As `Kind/namespace/name`.
    pub(crate) object: Option<String>,
}

impl Scope {
    /// Parses the words of an [`object`] or of `namespace/NAME`. No words mean the current namespace.
    pub(crate) fn parse(words: &[String], flag: Option<&str>, otherwise: &str) -> Result<Scope, String> {
        if words.is_empty() {
            return Ok(Scope { namespace: name(flag.unwrap_or(otherwise))?, object: None });
        }

        if let [first, second] = words
            && first.contains('/')
            && second.contains('/')
        {
            return Err(format!("{first:?} and {second:?} are two objects; name one, or namespace/NAME"));
        }

        let text = words.join("/");
        if let Some((kind, namespace)) = text.split_once('/')
            && matches!(kind.to_ascii_lowercase().as_str(), "namespace" | "namespaces" | "ns")
        {
            if flag.is_some_and(|flag| flag != namespace) {
                return Err(format!("the namespace in {text:?} conflicts with -n; omit one"));
            }
            return Ok(Scope { namespace: name(namespace)?, object: None });
        }

        let object = object(&text, flag, otherwise)?;
        Ok(Scope { namespace: status::namespace_of(&object).to_owned(), object: Some(object) })
    }

    /// Like [`Scope::parse`], but fails for a kind without requests.
    pub(crate) fn with_requests(words: &[String], flag: Option<&str>, otherwise: &str) -> Result<Scope, String> {
        let scope = Scope::parse(words, flag, otherwise)?;
        if !scope.has_requests() {
            return Err(format!(
                "{scope} has no HTTP requests of its own; name an Ingress, an HTTPRoute, a GRPCRoute or namespace/NAME"
            ));
        }
        Ok(scope)
    }

    pub(crate) fn kind(&self) -> ObjectKind {
        let kind = self.object.as_deref().and_then(|object| object.split('/').next());
        kind.and_then(ObjectKind::parse).unwrap_or(ObjectKind::Namespace)
    }

    /// Returns whether the traffic views cover the kind. The requests of a RoutePolicy are its login callbacks.
    pub(crate) fn has_requests(&self) -> bool {
        use ObjectKind::{GrpcRoute, HttpRoute, Ingress, Namespace, RoutePolicy};
        matches!(self.kind(), Namespace | Ingress | HttpRoute | GrpcRoute | RoutePolicy)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) => f.write_str(object),
            None => write!(f, "namespace {}", self.namespace),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_a_namespace_or_an_object_with_requests() {
        let scope = |line: &str, flag| {
            let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
            Scope::with_requests(&words, flag, "mine").map(|scope| scope.to_string())
        };
        for (line, flag, wanted) in [
            ("", None, "namespace mine"),
            ("", Some("shop"), "namespace shop"),
            ("ns/shop", None, "namespace shop"),
            ("Namespace shop", Some("shop"), "namespace shop"),
            ("grpcroute orders", None, "GRPCRoute/mine/orders"),
        ] {
            assert_eq!(scope(line, flag).as_deref(), Ok(wanted));
        }
        for bad in ["ns", "ns/", "ns/a/b", "ns/a&b", "service/web", "tcproute/db", "ingressclass/edge"] {
            assert!(scope(bad, None).is_err(), "{bad}");
        }
        assert!(scope("ns/shop", Some("blog")).unwrap_err().contains("conflicts with -n"));
        assert!(scope("ingress/web ingress/ok", None).unwrap_err().contains("are two objects"));
    }

    #[test]
    fn kubectl_references_are_parsed() {
        for (text, flag, wanted) in [
            ("Ingress/shop/web", None, "Ingress/shop/web"),
            ("ing/web", Some("shop"), "Ingress/shop/web"),
            ("ingress.networking.k8s.io/web.v2", None, "Ingress/mine/web.v2"),
            ("HTTPRoutes/shop/web", Some("shop"), "HTTPRoute/shop/web"),
            ("ingressclass/edge", Some("shop"), "IngressClass//edge"),
            ("IngressClass//edge", None, "IngressClass//edge"),
        ] {
            assert_eq!(object(text, flag, "mine").as_deref(), Ok(wanted));
        }
        for bad in ["web", "ingres/web", "ing/other/web", "ing/", "ing/..", "ing/a?b", "ing/shop/a/b"] {
            assert!(object(bad, Some("shop"), "mine").is_err(), "{bad}");
        }
    }
}
