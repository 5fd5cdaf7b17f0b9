//! Defines the ProxyFleetTemplate resource (`scalws.io/v1alpha1`), from which the CRD schema is generated.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::meta::ObjectMeta;
use super::{BadSetting, ProxySettings};

/// A ProxyFleetTemplate.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct FleetTemplate {
    /// The object metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    #[serde(default)]
    pub spec: Box<FleetTemplateSpec>,
    /// The invalid settings that were removed from `spec.settings`.
    #[serde(skip)]
    pub bad_settings: Box<[BadSetting]>,
}

/// The proxies of each Gateway of a class. As the parameters of one Gateway, it may set only replicas, resources,
/// service.type and service.externalTrafficPolicy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct FleetTemplateSpec {
    /// The pod template (core/v1 PodTemplateSpec), which the chart provides. Required in the template of a class.
    #[schemars(schema_with = "any_object")]
    pub pod: Option<Arc<Map<String, Value>>>,
    /// The number of proxies. If unset, the Deployment starts with one and may be scaled by others. In the template of
    /// a class, autoscaling overrides it. In the parameters of a Gateway, it turns autoscaling off for that Gateway.
    #[schemars(with = "u32", extend("format" = "int32"))]
    pub replicas: Option<u32>,
    /// The resources of the scalwsd container. Each value overrides that in the pod template.
    #[schemars(with = "Resources")]
    pub resources: Option<Resources>,
    /// The update strategy of the Deployment (apps/v1 DeploymentStrategy). By default, a new proxy is ready before an
    /// old one terminates.
    #[schemars(schema_with = "any_object")]
    pub strategy: Option<Arc<Map<String, Value>>>,
    /// The spec of the PodDisruptionBudget, without its selector. Defaults to maxUnavailable 1.
    #[schemars(schema_with = "any_object")]
    pub pod_disruption_budget: Option<Arc<Map<String, Value>>>,
    /// The spec of a HorizontalPodAutoscaler (autoscaling/v2), without its scaleTargetRef. If unset, there is none.
    #[schemars(schema_with = "any_object")]
    pub autoscaling: Option<Arc<Map<String, Value>>>,
    /// The Service that exposes the proxies.
    pub service: ServiceSettings,
    /// A second Service for the same proxies, whose address is not published. It inherits nothing from the first or
    /// from the Gateway. A load balancer is private only if its annotations or class make it so.
    #[schemars(with = "ServiceSettings")]
    pub internal_service: Option<ServiceSettings>,
    /// What the owners of Gateways may ask for.
    #[schemars(with = "TemplateLimits")]
    pub limits: Option<TemplateLimits>,
    /// Settings of the proxies, as in a ProxyFleet. Those that concern only Ingresses have no effect.
    #[schemars(with = "ProxySettings")]
    pub settings: Option<ProxySettings>,
}

/// The compute resources of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Resources {
    /// What the container is guaranteed.
    pub requests: Quantities,
    /// What the container may use at most.
    pub limits: Quantities,
}

/// Amounts of CPU and memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Quantities {
    /// Processors, such as 500m.
    #[serde(skip_serializing_if = "Value::is_null")]
    #[schemars(schema_with = "quantity")]
    pub cpu: Value,
    /// Bytes, such as 256Mi.
    #[serde(skip_serializing_if = "Value::is_null")]
    #[schemars(schema_with = "quantity")]
    pub memory: Value,
}

/// Fields of a core/v1 Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ServiceSettings {
    /// The type of the Service. Defaults to LoadBalancer.
    #[serde(rename = "type")]
    #[schemars(with = "ServiceType")]
    pub kind: Option<ServiceType>,
    /// Local, the default, preserves the client IP address. It has no effect on a Service of type ClusterIP.
    #[schemars(with = "TrafficPolicy")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// The implementation of the load balancer.
    #[schemars(with = "String")]
    pub load_balancer_class: Option<String>,
    /// The client networks that the load balancer accepts, in CIDR notation. Empty means all.
    pub load_balancer_source_ranges: Vec<String>,
    /// SingleStack, PreferDualStack or RequireDualStack.
    #[schemars(with = "String")]
    pub ip_family_policy: Option<String>,
    /// IPv4, IPv6 or both, with the primary family first.
    pub ip_families: Vec<String>,
    /// Labels of the Service only.
    pub labels: BTreeMap<String, String>,
    /// Annotations of the Service only.
    pub annotations: BTreeMap<String, String>,
}

/// The type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "their names are those of the types")]
pub enum ServiceType {
    #[default]
    LoadBalancer,
    NodePort,
    ClusterIP,
}

/// The external traffic policy of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "their names are those of the policies")]
pub enum TrafficPolicy {
    #[default]
    Local,
    Cluster,
}

/// Bounds on the Gateways of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TemplateLimits {
    /// The namespaces whose Gateways get proxies. Empty means all.
    pub namespaces: Vec<String>,
    /// The maximum number of Gateways. Those that have proxies keep them if it is lowered. Unset means no limit.
    #[schemars(with = "u32", extend("format" = "int32"))]
    pub gateways: Option<u32>,
    /// The maximum number of Gateways in one namespace. Unset means no limit.
    #[schemars(with = "u32", extend("format" = "int32"))]
    pub gateways_per_namespace: Option<u32>,
    /// The largest number of replicas that a Gateway's parameters may ask for. Defaults to 10.
    #[schemars(with = "u32", extend("format" = "int32"))]
    pub replicas: Option<u32>,
    /// The Service types that a Gateway's parameters may choose besides the template's.
    pub service_types: Vec<ServiceType>,
    /// The networks, in CIDR notation, that spec.addresses of a Gateway must lie in. Empty allows no static address.
    pub addresses: Vec<String>,
    /// The keys allowed in spec.infrastructure.labels of a Gateway. A trailing `*` matches any suffix; `*` alone does
    /// not match keys under kubernetes.io or k8s.io. Labels can select network policies, so the default is none.
    pub labels: Vec<String>,
    /// The keys allowed in spec.infrastructure.annotations, written like labels. Annotations can select cloud
    /// identities and load balancer addresses, so the default is none.
    pub annotations: Vec<String>,
}

fn any_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

fn quantity(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-int-or-string": true, "pattern": "^[0-9]+([.][0-9]+)?(m|k|[KMGT]i|[MGT])?$" })
}
