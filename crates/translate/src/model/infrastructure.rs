//! The infrastructure of a Gateway describes the objects that the controller creates for its own fleet.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde_json::{Map, Value};

use crate::cluster::FleetName;
use crate::objects::{NamespacedName, Resources, ServiceType, TrafficPolicy};

/// The template of a Gateway's class merged with what the Gateway asks for, as far as the template allows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Infrastructure {
    /// The fleet. The objects are named after [`FleetName::workload_name`].
    pub fleet: FleetName,
    /// The Gateway, which owns the objects. They are in its namespace.
    pub gateway: NamespacedName,
    /// The UID of the Gateway.
    pub uid: String,
    /// The name of the GatewayClass.
    pub class: String,
    /// The allowed part of `spec.infrastructure.labels`, for the pods and all objects except the internal Service.
    pub labels: BTreeMap<String, String>,
    /// The allowed part of `spec.infrastructure.annotations`, for the same objects as the labels.
    pub annotations: BTreeMap<String, String>,
    /// The PodTemplateSpec of the class's template. The owner of the Gateway has no influence on it.
    pub pod: Arc<Map<String, Value>>,
    /// `None` leaves the field to others, such as an autoscaler.
    pub replicas: Option<u32>,
    /// Overrides single requests and limits of the `scalwsd` container.
    pub resources: Option<Resources>,
    /// `spec.strategy` of the Deployment; `None` for the default.
    pub strategy: Option<Arc<Map<String, Value>>>,
    /// The spec of the PodDisruptionBudget, without its selector; `None` for the default.
    pub pod_disruption_budget: Option<Arc<Map<String, Value>>>,
    /// The spec of the HorizontalPodAutoscaler, without its target. If it is set, `replicas` is `None`.
    pub autoscaling: Option<Arc<Map<String, Value>>>,
    /// The Service whose address is published.
    pub service: GatewayService,
    /// The second Service. The owner of the Gateway chooses only its ports.
    pub internal_service: Option<GatewayService>,
}

/// A Service in front of a Gateway's proxies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayService {
    /// `spec.type`.
    pub kind: ServiceType,
    /// `spec.externalTrafficPolicy`; `None` for the type ClusterIP.
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// `spec.loadBalancerClass`; only for the type LoadBalancer.
    pub load_balancer_class: Option<String>,
    /// `spec.loadBalancerIP`, from `spec.addresses` of the Gateway; only for the type LoadBalancer.
    pub address: Option<IpAddr>,
    /// `spec.loadBalancerSourceRanges`; only for the type LoadBalancer.
    pub load_balancer_source_ranges: Vec<String>,
    /// `spec.ipFamilyPolicy`.
    pub ip_family_policy: Option<String>,
    /// `spec.ipFamilies`; empty for the cluster's default.
    pub ip_families: Vec<String>,
    /// The template's labels for the Service.
    pub labels: BTreeMap<String, String>,
    /// The template's annotations for the Service.
    pub annotations: BTreeMap<String, String>,
    /// The ports of the Gateway's and its ListenerSets' listeners, sorted. Empty if no listener is usable.
    pub ports: Vec<GatewayPort>,
}

/// A port of a Gateway's Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GatewayPort {
    /// The port that clients use.
    pub port: u16,
    /// Whether the protocol is UDP rather than TCP.
    pub is_udp: bool,
    /// The port that the proxies listen on.
    pub target_port: u16,
}
