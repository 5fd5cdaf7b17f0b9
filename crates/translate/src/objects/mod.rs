//! These are the Kubernetes objects that translation reads, reduced to the fields that it needs.

mod crd;
mod decode;
mod fleet_template;
mod gateway;
mod ingress;
mod ingress_settings;
mod kind;
mod label_selector;
mod listener_settings;
mod meta;
mod named_fields;
mod nulls;
mod policy_external_auth;
mod policy_forwarding;
mod policy_jwt;
mod policy_oidc;
mod policy_targets;
mod proxy_fleet;
mod proxy_settings;
mod route_policy;
mod secret;
mod service;
mod settings_check;
mod settings_reference;
mod settings_schema;
mod size;
mod stand_in;
mod type_error;
mod validate;

use std::fmt;

use config::ObjectRef;

pub use crd::{fleet_definition, fleet_template_definition, route_policy_definition, settings_schema};
pub use decode::{DecodeError, LAST_APPLIED};
pub use fleet_template::{
    FleetTemplate, FleetTemplateSpec, Quantities, Resources, ServiceSettings, ServiceType, TemplateLimits,
    TrafficPolicy,
};
pub use gateway::{DecodedRoutePolicy, GatewayObject, GatewayObjectSpec};
pub use ingress::{
    Backend, ClassParameters, HttpPath, HttpRule, Ingress, IngressClass, IngressClassSpec, IngressSpec, IngressTls,
    PortRef, ResourceBackend, Rule, ServiceBackend,
};
pub use ingress_settings::{IngressSettings, RouteDefaults};
pub use kind::ObjectKind;
pub(crate) use label_selector::selects;
pub use listener_settings::{
    AccessLog, BackendSettings, ClientSettings, CompressionSettings, DefaultBackend, ForwardedSettings, HeaderSettings,
    Hsts, PublicPorts, TlsSettings, TlsVersion, TracingSettings,
};
pub use meta::{NO_TIME, NameParts, NamespacedName, ObjectMeta, StringMap};
pub use policy_external_auth::{PolicyAuthProtocol, PolicyAuthService, PolicyExternalAuth, PolicyForwardBody};
pub use policy_forwarding::{
    PolicyAlgorithm, PolicyBackendAddress, PolicyCompression, PolicyErrorBackend, PolicyErrorPages,
    PolicyLoadBalancing, PolicyProxyProtocol, PolicyRetry, PolicyTimeouts,
};
pub use policy_jwt::{PolicyClaimHeader, PolicyJwks, PolicyJwt, PolicyJwtIssuer, PolicyRequiredClaim};
pub use policy_oidc::{PolicyForwardedToken, PolicyOidc};
pub use proxy_fleet::{
    ExtraPort, FleetCondition, FleetListener, FleetProtocol, GROUP as FLEET_GROUP, PROMOTE_ANNOTATION, ProxyFleet,
    ProxyFleetSpec, ProxyFleetStatus, RolloutSpec, RolloutStrategy, StuckAgent, VERSION as FLEET_VERSION, Workload,
    WorkloadKind,
};
pub use proxy_settings::{
    BadSetting, Budget, DomainAssignment, GlobalAuth, Namespaces, ProxySettings, RequiredPolicy, Tenancy,
};
pub use route_policy::{
    PolicyBasicAuth, PolicyCondition, PolicyCors, PolicyHeaderMatch, PolicyLimits, PolicyRate, PolicyRedirect,
    PolicyRequestHeader, PolicyRequestHeaders, PolicyResponse, PolicyResponseHeader, PolicyResponseHeaders, PolicyRule,
    PolicySatisfy, PolicyTarget, PolicyTextMatch, PolicyUsersFormat, RoutePolicySpec,
};
pub use secret::{ConfigMap, Namespace, Secret, SecretBytes};
pub(crate) use secret::{DATA_DROPPED, SecretFile};
pub use service::{
    AddressType, Endpoint, EndpointConditions, EndpointHints, EndpointPort, EndpointSlice, Hint, IntOrString,
    LoadBalancerIngress, LoadBalancerStatus, Service, ServicePort, ServiceSpec, ServiceStatus, TargetRef,
};
pub(crate) use settings_check::deny_user_agents;
pub use settings_check::remove_bad_settings;
pub use settings_reference::settings_markdown;
pub(crate) use size::json_len;
pub(crate) use stand_in::{QUARANTINED, WHOLE_SPEC};

/// One object of the cluster.
#[derive(Clone, Debug, PartialEq)]
pub enum Object {
    /// `networking.k8s.io/v1` Ingress.
    Ingress(Ingress),
    /// `networking.k8s.io/v1` IngressClass.
    IngressClass(IngressClass),
    /// `v1` Service.
    Service(Service),
    /// `discovery.k8s.io/v1` EndpointSlice.
    EndpointSlice(EndpointSlice),
    /// `v1` Secret.
    Secret(Secret),
    /// `v1` ConfigMap.
    ConfigMap(ConfigMap),
    /// `v1` Namespace.
    Namespace(Namespace),
    /// `scalws.io/v1alpha1` ProxyFleet.
    ProxyFleet(Box<ProxyFleet>),
    /// `scalws.io/v1alpha1` ProxyFleetTemplate.
    FleetTemplate(FleetTemplate),
    /// Any kind of `gateway.networking.k8s.io`, or a `scalws.io/v1alpha1` RoutePolicy.
    Gateway(GatewayObject),
}

impl Object {
    /// The size up to which the data of a Secret or ConfigMap counts against no budget, so that a certificate can
    /// always be renewed.
    pub const ORDINARY_DATA_BYTES: usize = 8 << 10;

    /// Decodes and validates an object.
    ///
    /// # Errors
    /// [`DecodeError::UnknownKind`] for an unsupported kind; [`DecodeError::Invalid`] for wrong types, missing required
    /// fields or invalid names.
    pub fn from_value(value: serde_json::Value) -> Result<Object, DecodeError> {
        decode::decode(value)
    }

    /// Returns the `kind`.
    pub fn kind(&self) -> ObjectKind {
        match self {
            Object::Ingress(_) => ObjectKind::Ingress,
            Object::IngressClass(_) => ObjectKind::IngressClass,
            Object::Service(_) => ObjectKind::Service,
            Object::EndpointSlice(_) => ObjectKind::EndpointSlice,
            Object::Secret(_) => ObjectKind::Secret,
            Object::ConfigMap(_) => ObjectKind::ConfigMap,
            Object::Namespace(_) => ObjectKind::Namespace,
            Object::ProxyFleet(_) => ObjectKind::ProxyFleet,
            Object::FleetTemplate(_) => ObjectKind::ProxyFleetTemplate,
            Object::Gateway(o) => o.kind(),
        }
    }

    /// Returns the metadata.
    pub fn metadata(&self) -> &ObjectMeta {
        match self {
            Object::Ingress(o) => &o.metadata,
            Object::IngressClass(o) => &o.metadata,
            Object::Service(o) => &o.metadata,
            Object::EndpointSlice(o) => &o.metadata,
            Object::Secret(o) => &o.metadata,
            Object::ConfigMap(o) => &o.metadata,
            Object::Namespace(o) => &o.metadata,
            Object::ProxyFleet(o) => &o.metadata,
            Object::FleetTemplate(o) => &o.metadata,
            Object::Gateway(o) => &o.metadata,
        }
    }

    /// Returns the size of the usable data of a Secret or ConfigMap, even if it was dropped, and 0 for other kinds.
    pub fn data_bytes(&self) -> usize {
        match self {
            Object::Secret(Secret { dropped_bytes: Some(bytes), .. })
            | Object::ConfigMap(ConfigMap { dropped_bytes: Some(bytes), .. }) => *bytes,
            Object::Secret(secret) => secret.data.iter().map(|(key, value)| key.len() + value.as_slice().len()).sum(),
            Object::ConfigMap(map) => {
                let headers = if map.headers.is_ok() { map.bytes } else { 0 };
                headers + map.data.values().map(String::len).sum::<usize>()
            }
            _ => 0,
        }
    }

    /// Returns a Secret or ConfigMap without its data, labels and annotations. Whatever refers to it fails closed.
    /// Objects of other kinds are copied.
    pub fn without_data(&self) -> Object {
        let metadata = ObjectMeta {
            key: self.key().clone(),
            uid: self.metadata().uid.clone(),
            labels: StringMap::default(),
            annotations: StringMap::default(),
            ..*self.metadata()
        };
        let dropped_bytes = Some(self.data_bytes());
        match self {
            Object::Secret(_) => Object::Secret(Secret { metadata, dropped_bytes, ..Secret::default() }),
            Object::ConfigMap(map) => {
                let headers = Err(DATA_DROPPED.into());
                Object::ConfigMap(ConfigMap {
                    metadata,
                    data: Default::default(),
                    headers,
                    bytes: map.bytes,
                    ca_bundle: Default::default(),
                    dropped_bytes,
                })
            }
            _ => self.clone(),
        }
    }

    /// Returns whether the object is a result of [`Object::without_data`].
    pub fn is_data_dropped(&self) -> bool {
        matches!(
            self,
            Object::Secret(Secret { dropped_bytes: Some(_), .. })
                | Object::ConfigMap(ConfigMap { dropped_bytes: Some(_), .. })
        )
    }

    /// Returns the kind, namespace and name as owned strings.
    pub fn reference(&self) -> ObjectRef {
        self.id().reference()
    }

    /// Returns the kind, namespace and name without allocating.
    pub fn id(&self) -> ObjectId {
        ObjectId::new(self.kind(), self.key().clone())
    }

    /// Returns the namespace and name.
    pub fn key(&self) -> &NamespacedName {
        &self.metadata().key
    }
}

/// Identifies an object and is cheap to clone. Sorts like [`ObjectRef`].
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ObjectId {
    kind: ObjectKind,
    key: NamespacedName,
}

impl ObjectId {
    /// Creates an ID from a `kind` and a name.
    pub fn new(kind: ObjectKind, key: NamespacedName) -> ObjectId {
        ObjectId { kind, key }
    }

    /// Returns the ID of a reference, or `None` if its kind is not supported.
    pub fn of(reference: &ObjectRef) -> Option<ObjectId> {
        let kind = ObjectKind::parse(&reference.kind)?;
        Some(ObjectId::new(kind, NamespacedName::new(&reference.namespace, &reference.name)))
    }

    /// Returns the `kind`.
    pub fn kind(&self) -> ObjectKind {
        self.kind
    }

    /// Returns the namespace and name.
    pub fn key(&self) -> &NamespacedName {
        &self.key
    }

    /// Converts the ID to owned strings.
    pub fn reference(&self) -> ObjectRef {
        let namespace = self.key.namespace.to_string();
        let name = self.key.name.to_string();
        ObjectRef { kind: self.kind.to_string(), namespace, name }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind(), self.key)
    }
}

impl fmt::Debug for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

/// The maximum number of findings that one stage reports for an object.
pub(crate) const FINDINGS_MAX: usize = 100;
