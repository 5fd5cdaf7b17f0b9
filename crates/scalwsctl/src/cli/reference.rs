//! Parses kinds and object references in kubectl syntax.

/// Kinds that can have a status, as (name, aliases, is namespaced).
const KINDS: [(&str, &[&str], bool); 17] = [
    ("Ingress", &["ingresses", "ing"], true),
    ("IngressClass", &["ingressclasses"], false),
    ("ProxyFleet", &["proxyfleets", "pf"], true),
    ("RoutePolicy", &["routepolicies", "rpol"], true),
    ("GatewayClass", &["gatewayclasses", "gc"], false),
    ("Gateway", &["gateways", "gtw"], true),
    ("ListenerSet", &["listenersets", "lset"], true),
    ("HTTPRoute", &["httproutes"], true),
    ("GRPCRoute", &["grpcroutes"], true),
    ("TLSRoute", &["tlsroutes"], true),
    ("TCPRoute", &["tcproutes"], true),
    ("UDPRoute", &["udproutes"], true),
    ("ReferenceGrant", &["referencegrants", "refgrant"], true),
    ("BackendTLSPolicy", &["backendtlspolicies", "btlspolicy"], true),
    ("Service", &["services", "svc"], true),
    ("EndpointSlice", &["endpointslices"], true),
    ("Secret", &["secrets"], true),
];

fn known(text: &str) -> Result<(&'static str, bool), String> {
    // `kubectl get -o name` prints the group too.
    let word = text.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let found = KINDS.iter().find(|(kind, others, _)| kind.eq_ignore_ascii_case(&word) || others.contains(&&*word));
    found
        .map(|(kind, _, namespaced)| (*kind, *namespaced))
        .ok_or_else(|| format!("unknown kind {text:?}; expected one of: {}", KINDS.map(|(kind, ..)| kind).join(", ")))
}

/// Parses a kind, its plural or its short name, ignoring case.
///
/// # Errors
/// Fails for an unknown kind, because waiting for a misspelled kind would succeed immediately.
pub fn kind(text: &str) -> Result<String, String> {
    known(text).map(|(kind, _)| kind.to_owned())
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
    let (kind, namespaced) = known(kind)?;
    let namespace = if namespaced { name(namespace)? } else { String::new() };
    Ok(format!("{kind}/{namespace}/{}", name(object)?))
}

#[cfg(test)]
mod tests {
    use super::*;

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
