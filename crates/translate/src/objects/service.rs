//! These types model Service (`v1`) and EndpointSlice (`discovery.k8s.io/v1`).

use std::collections::BTreeMap;
use std::sync::Arc;

use compact_str::CompactString;
use config::Transport;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use super::meta::{NamespacedName, ObjectMeta, or_default};

/// The label that links an EndpointSlice to its Service.
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// The labels of the slices that Kubernetes derives from a selector, directly or by mirroring the Service's Endpoints.
const SELECTOR_LABELS: [(&str, &str); 2] = [
    ("endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"),
    ("endpoints.kubernetes.io/managed-by", "endpoint-controller"),
];

/// A Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Service {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: Box<ServiceSpec>,
    /// The observed state.
    #[serde(default, deserialize_with = "or_default")]
    pub status: ServiceStatus,
}

/// `Service.status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceStatus {
    /// The load balancer.
    #[serde(default, deserialize_with = "or_default")]
    pub load_balancer: LoadBalancerStatus,
}

/// `Service.status.loadBalancer`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct LoadBalancerStatus {
    /// The ingress points of the load balancer.
    #[serde(default, deserialize_with = "or_default")]
    pub ingress: Box<[LoadBalancerIngress]>,
}

/// An ingress point of a load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct LoadBalancerIngress {
    /// The IP address, or empty.
    #[serde(default, deserialize_with = "or_default")]
    pub ip: String,
    /// The DNS name, or empty.
    #[serde(default, deserialize_with = "or_default")]
    pub hostname: String,
}

/// `Service.spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceSpec {
    /// The `type`. Defaults to `ClusterIP`.
    #[serde(default, rename = "type", deserialize_with = "or_default")]
    pub kind: CompactString,
    /// The DNS name of an `ExternalName` Service.
    #[serde(default, deserialize_with = "or_default")]
    pub external_name: Box<str>,
    /// The ports.
    #[serde(default, deserialize_with = "or_default")]
    pub ports: Arc<[ServicePort]>,
    /// `None` for headless Services.
    #[serde(default, rename = "clusterIP", deserialize_with = "or_default")]
    pub cluster_ip: CompactString,
    /// The cluster IP of each IP family.
    #[serde(default, rename = "clusterIPs", deserialize_with = "or_default")]
    pub cluster_ips: Box<[CompactString]>,
    /// Additional addresses on which nodes accept traffic for the Service.
    #[serde(default, rename = "externalIPs", deserialize_with = "or_default")]
    pub external_ips: Box<[String]>,
    /// Whether there is a `selector`, so that Kubernetes maintains the EndpointSlices.
    #[serde(default, rename = "selector", deserialize_with = "has_entries")]
    pub has_selector: bool,
    /// Whether the `internalTrafficPolicy` is `Local` rather than `Cluster`.
    #[serde(default, rename = "internalTrafficPolicy", deserialize_with = "is_local")]
    pub is_node_local: bool,
}

fn is_local<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    or_default(deserializer).map(|policy: CompactString| policy == "Local")
}

fn has_entries<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    or_default(deserializer).map(|map: BTreeMap<String, IgnoredAny>| !map.is_empty())
}

/// A port of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServicePort {
    /// The name; empty when the Service has only one port.
    #[serde(default, deserialize_with = "or_default")]
    pub name: CompactString,
    /// The number.
    pub port: u16,
    /// The port on the pods. Defaults to `port`.
    #[serde(default)]
    pub target_port: Option<IntOrString>,
    /// Defaults to `TCP`.
    #[serde(default, deserialize_with = "or_default")]
    pub protocol: CompactString,
    /// The application protocol.
    #[serde(default, deserialize_with = "or_default")]
    pub app_protocol: String,
}

impl ServicePort {
    /// Returns whether the protocol is TCP.
    pub fn is_tcp(&self) -> bool {
        self.transport() == Some(Transport::Tcp)
    }

    /// Returns the protocol, or `None` for SCTP.
    pub fn transport(&self) -> Option<Transport> {
        transport(&self.protocol)
    }
}

fn transport(protocol: &str) -> Option<Transport> {
    match protocol {
        "" | "TCP" => Some(Transport::Tcp),
        "UDP" => Some(Transport::Udp),
        _ => None,
    }
}

/// A number or a name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "expected the number or the name of a port")]
pub enum IntOrString {
    /// A number.
    Int(i32),
    /// A name.
    String(String),
}

/// `EndpointSlice.addressType`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum AddressType {
    /// IPv4 addresses.
    #[default]
    IPv4,
    /// IPv6 addresses.
    IPv6,
    /// DNS names. Such slices are ignored.
    FQDN,
}

/// A part of the endpoints of a Service.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EndpointSlice {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The type of all addresses in the slice.
    pub address_type: AddressType,
    /// The endpoints.
    #[serde(default, deserialize_with = "or_default")]
    pub endpoints: Box<[Endpoint]>,
    /// The ports of every endpoint.
    #[serde(default, deserialize_with = "or_default")]
    pub ports: Box<[EndpointPort]>,
    #[serde(skip)]
    service: Option<NamespacedName>,
    /// Whether Kubernetes derived it from a selector.
    #[serde(skip)]
    pub(crate) is_from_selector: bool,
}

impl EndpointSlice {
    /// Returns the Service named by the `kubernetes.io/service-name` label.
    pub fn service(&self) -> Option<NamespacedName> {
        self.service.clone()
    }

    /// Replaces the labels with what they say about the slice.
    pub(super) fn read_labels(&mut self) {
        let labels = std::mem::take(&mut self.metadata.labels);
        self.service = labels.get(SERVICE_NAME_LABEL).map(|name| NamespacedName::new(self.metadata.namespace(), name));
        self.is_from_selector = SELECTOR_LABELS.iter().any(|(label, value)| labels.get(label) == Some(value));
    }
}

/// One endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Endpoint {
    /// Interchangeable addresses of the endpoint.
    #[serde(default, deserialize_with = "or_default")]
    pub addresses: Box<[CompactString]>,
    /// The state.
    #[serde(default, deserialize_with = "or_default")]
    pub conditions: EndpointConditions,
    /// The object behind the endpoint.
    #[serde(default, rename = "targetRef")]
    pub target_ref: Option<TargetRef>,
    /// Which clients should use the endpoint. Kubernetes derives this from the Service's `trafficDistribution` or its
    /// `service.kubernetes.io/topology-mode` annotation.
    #[serde(default)]
    pub hints: Option<Box<EndpointHints>>,
}

/// `Endpoint.hints`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EndpointHints {
    /// The zones whose clients should use the endpoint.
    #[serde(default, deserialize_with = "or_default")]
    pub for_zones: Box<[Hint]>,
    /// The nodes whose clients should use the endpoint.
    #[serde(default, deserialize_with = "or_default")]
    pub for_nodes: Box<[Hint]>,
}

/// A zone or node in [`EndpointHints`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Hint {
    /// The name.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

/// The object behind an endpoint, usually a Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct TargetRef {
    /// The name.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

/// The state of an endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct EndpointConditions {
    /// Whether the endpoint is ready. Defaults to true.
    #[serde(default)]
    pub ready: Option<bool>,
    /// Whether the endpoint accepts traffic, even while terminating. Defaults to `ready`.
    #[serde(default)]
    pub serving: Option<bool>,
    /// Whether the endpoint is terminating. Defaults to false.
    #[serde(default)]
    pub terminating: Option<bool>,
}

/// A port of a slice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct EndpointPort {
    /// The name of the Service's port that it belongs to.
    #[serde(default, deserialize_with = "or_default")]
    pub name: CompactString,
    /// The port number. Unset means all ports.
    #[serde(default)]
    pub port: Option<u16>,
    /// Defaults to `TCP`.
    #[serde(default, deserialize_with = "or_default")]
    pub protocol: CompactString,
}

impl EndpointPort {
    /// Returns the protocol, or `None` for SCTP.
    pub fn transport(&self) -> Option<Transport> {
        transport(&self.protocol)
    }
}
