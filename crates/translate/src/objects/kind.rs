//! These are the supported kinds and their API versions.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

/// A supported kind, its API versions (preferred first), and whether it is namespaced.
pub(super) type KnownKind = (&'static str, &'static [&'static str], bool);

pub(super) const KINDS: [KnownKind; 20] = [
    ("Ingress", &["networking.k8s.io/v1"], true),
    ("IngressClass", &["networking.k8s.io/v1"], false),
    ("Service", &["v1"], true),
    ("EndpointSlice", &["discovery.k8s.io/v1"], true),
    ("Secret", &["v1"], true),
    ("ConfigMap", &["v1"], true),
    ("Namespace", &["v1"], false),
    ("ProxyFleet", &["scalws.io/v1alpha1"], true),
    ("ProxyFleetTemplate", &["scalws.io/v1alpha1"], true),
    ("RoutePolicy", &["scalws.io/v1alpha1"], true),
    ("GatewayClass", GATEWAY_VERSIONS, false),
    ("Gateway", GATEWAY_VERSIONS, true),
    ("ListenerSet", GATEWAY_VERSIONS, true),
    ("HTTPRoute", GATEWAY_VERSIONS, true),
    ("GRPCRoute", GATEWAY_VERSIONS, true),
    ("TLSRoute", GATEWAY_VERSIONS, true),
    ("TCPRoute", GATEWAY_VERSIONS, true),
    ("UDPRoute", GATEWAY_VERSIONS, true),
    ("ReferenceGrant", GATEWAY_VERSIONS, true),
    ("BackendTLSPolicy", GATEWAY_VERSIONS, true),
];

/// Returns every supported kind with its preferred `apiVersion`.
pub fn supported_kinds() -> impl Iterator<Item = (&'static str, &'static str)> {
    KINDS.into_iter().map(|(kind, versions, _)| (kind, versions[0]))
}

/// The fields that are decoded are the same in all these versions.
const GATEWAY_VERSIONS: &[&str] = &[
    "gateway.networking.k8s.io/v1",
    "gateway.networking.k8s.io/v1beta1",
    "gateway.networking.k8s.io/v1alpha3",
    "gateway.networking.k8s.io/v1alpha2",
];

/// The name of a kind, in one word. Names of supported kinds are interned, so equal ones compare by address.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct KindName(Arc<String>);

impl KindName {
    pub(super) fn new(name: &str) -> KindName {
        static NAMES: LazyLock<[KindName; KINDS.len()]> =
            LazyLock::new(|| KINDS.map(|(kind, _, _)| KindName(Arc::new(kind.to_owned()))));
        let known = NAMES.iter().find(|kind| kind.as_str() == name);
        known.cloned().unwrap_or_else(|| KindName(Arc::new(name.to_owned())))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Ord for KindName {
    fn cmp(&self, other: &KindName) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for KindName {
    fn partial_cmp(&self, other: &KindName) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
