//! Kinds and objects as people type them for kubectl.

/// The kinds that can have a status: name, plural and short names, and whether they are in a namespace.
const KINDS: [(&str, &[&str], bool); 15] = [
    ("Ingress", &["ingresses", "ing"], true),
    ("IngressClass", &["ingressclasses"], false),
    ("ProxyFleet", &["proxyfleets", "pf"], true),
    ("GatewayClass", &["gatewayclasses", "gc"], false),
    ("Gateway", &["gateways", "gtw"], true),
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
    found.map(|(kind, _, namespaced)| (*kind, *namespaced)).ok_or_else(|| {
        format!("{text:?} is no kind that has a status here; these are: {}", KINDS.map(|(kind, ..)| kind).join(", "))
    })
}

/// Reads a kind in any case, in the plural, or by its short name.
///
/// # Errors
/// When it is none: waiting for a misspelt kind would succeed at once.
pub fn kind(text: &str) -> Result<String, String> {
    known(text).map(|(kind, _)| kind.to_owned())
}

/// Reads the name of an object or a namespace, which can then stand in a URL as it is.
///
/// # Errors
/// When it has other characters than a DNS subdomain (RFC 1123).
pub fn name(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if text.starts_with(plain) && text.chars().all(|c| plain(c) || c == '-' || c == '.') {
        return Ok(text.to_owned());
    }
    Err(format!("{text:?} is not a name; names have small letters, digits, `-` and `.`"))
}

/// `Kind/namespace/name`, from what was typed, the namespace of `-n`, and the one that holds without it.
///
/// # Errors
/// When it names no object, or two namespaces.
pub fn object(text: &str, flag: Option<&str>, otherwise: &str) -> Result<String, String> {
    let (kind, namespace, object) = match text.split('/').collect::<Vec<_>>()[..] {
        [kind, object] => (kind, flag.unwrap_or(otherwise), object),
        [kind, namespace, object] if flag.is_none_or(|flag| flag == namespace) => (kind, namespace, object),
        [_, _, _] => return Err(format!("{text:?} names another namespace than -n; leave one out")),
        _ => return Err(format!("{text:?} is not an object; write Ingress/shop/web, or ingress/web -n shop")),
    };
    let (kind, namespaced) = known(kind)?;
    let namespace = if namespaced { name(namespace)? } else { String::new() };
    Ok(format!("{kind}/{namespace}/{}", name(object)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_kubectl_takes_or_prints_is_understood() {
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
