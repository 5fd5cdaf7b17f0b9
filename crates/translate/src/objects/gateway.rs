//! One type wraps all Gateway API kinds and RoutePolicy, which follows their conventions.

use gateway_types::{
    BackendTlsPolicySpec, GatewayClassSpec, GatewaySpec, GrpcRouteSpec, HttpRouteSpec, ListenerSetSpec,
    ParentReference, ReferenceGrantSpec, StreamRouteSpec, StreamRule, TlsRouteSpec,
};
use serde::{Deserialize, Deserializer};
use serde_ignored::Path;

use super::ObjectKind;
use super::meta::ObjectMeta;
use super::route_policy::RoutePolicySpec;

/// An object of the Gateway API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayObject {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    pub spec: GatewayObjectSpec,
    /// The paths of the fields in `spec` that this version does not know, such as `spec.rules[0].filters[1].jwt`. Any
    /// of them may restrict access, so whatever contains one is not served.
    pub unknown: Box<[String]>,
}

/// The spec of an object of the Gateway API, by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GatewayObjectSpec {
    /// The spec of a GatewayClass.
    GatewayClass(Box<GatewayClassSpec>),
    /// The spec of a Gateway.
    Gateway(Box<GatewaySpec>),
    /// The spec of a ListenerSet.
    ListenerSet(Box<ListenerSetSpec>),
    /// The spec of an HTTPRoute.
    HttpRoute(Box<HttpRouteSpec>),
    /// The spec of a GRPCRoute.
    GrpcRoute(Box<GrpcRouteSpec>),
    /// The spec of a TLSRoute.
    TlsRoute(Box<TlsRouteSpec>),
    /// The spec of a TCPRoute.
    TcpRoute(Box<StreamRouteSpec>),
    /// The spec of a UDPRoute.
    UdpRoute(Box<StreamRouteSpec>),
    /// The spec of a ReferenceGrant.
    ReferenceGrant(Box<ReferenceGrantSpec>),
    /// The spec of a BackendTLSPolicy.
    BackendTlsPolicy(Box<BackendTlsPolicySpec>),
    /// The spec of a RoutePolicy, which is in the group `scalws.io`.
    RoutePolicy(Box<DecodedRoutePolicy>),
}

/// The spec of a RoutePolicy. One that cannot be decoded is kept, so that its targets fail closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedRoutePolicy {
    /// Has only `targetRefs` if there is a `fault`, or if `bytes` exceeds [`DecodedRoutePolicy::BYTES_MAX`].
    pub spec: RoutePolicySpec,
    /// The size of the spec as compact JSON.
    pub bytes: usize,
    /// The field that cannot be decoded, and why.
    pub fault: Option<(String, String)>,
}

impl DecodedRoutePolicy {
    /// The size limit of one policy.
    pub const BYTES_MAX: usize = 128 << 10;
}

impl GatewayObject {
    /// Returns the `kind`.
    pub fn kind(&self) -> ObjectKind {
        match &self.spec {
            GatewayObjectSpec::GatewayClass(_) => ObjectKind::GatewayClass,
            GatewayObjectSpec::Gateway(_) => ObjectKind::Gateway,
            GatewayObjectSpec::ListenerSet(_) => ObjectKind::ListenerSet,
            GatewayObjectSpec::HttpRoute(_) => ObjectKind::HttpRoute,
            GatewayObjectSpec::GrpcRoute(_) => ObjectKind::GrpcRoute,
            GatewayObjectSpec::TlsRoute(_) => ObjectKind::TlsRoute,
            GatewayObjectSpec::TcpRoute(_) => ObjectKind::TcpRoute,
            GatewayObjectSpec::UdpRoute(_) => ObjectKind::UdpRoute,
            GatewayObjectSpec::ReferenceGrant(_) => ObjectKind::ReferenceGrant,
            GatewayObjectSpec::BackendTlsPolicy(_) => ObjectKind::BackendTlsPolicy,
            GatewayObjectSpec::RoutePolicy(_) => ObjectKind::RoutePolicy,
        }
    }

    /// Returns the `parentRefs` of a route, and `None` for other kinds.
    pub fn parents(&self) -> Option<&[ParentReference]> {
        match &self.spec {
            GatewayObjectSpec::HttpRoute(spec) => Some(&spec.parent_refs),
            GatewayObjectSpec::GrpcRoute(spec) => Some(&spec.parent_refs),
            GatewayObjectSpec::TlsRoute(spec) => Some(&spec.parent_refs),
            GatewayObjectSpec::TcpRoute(spec) | GatewayObjectSpec::UdpRoute(spec) => Some(&spec.parent_refs),
            _ => None,
        }
    }

    /// Returns the `hostnames` of a route, and `None` for kinds without that field.
    pub fn hostnames(&self) -> Option<&[String]> {
        match &self.spec {
            GatewayObjectSpec::HttpRoute(spec) => Some(&spec.hostnames),
            GatewayObjectSpec::GrpcRoute(spec) => Some(&spec.hostnames),
            GatewayObjectSpec::TlsRoute(spec) => Some(&spec.hostnames),
            _ => None,
        }
    }

    /// Returns the rules of a TLSRoute, TCPRoute or UDPRoute, and `None` for other kinds.
    pub fn stream_rules(&self) -> Option<&[StreamRule]> {
        match &self.spec {
            GatewayObjectSpec::TlsRoute(spec) => Some(&spec.rules),
            GatewayObjectSpec::TcpRoute(spec) | GatewayObjectSpec::UdpRoute(spec) => Some(&spec.rules),
            _ => None,
        }
    }

    /// Returns the first unknown field inside `field`, such as `spec.rules[0]`.
    pub(crate) fn unknown_in(&self, field: &str) -> Option<&str> {
        let is_inside = |path: &&str| path.strip_prefix(field).is_some_and(|rest| rest.starts_with('.'));
        self.unknown.iter().map(String::as_str).find(is_inside)
    }

    /// Returns the first unknown field that is not inside an element of the list `field`.
    pub(crate) fn unknown_outside(&self, field: &str) -> Option<&str> {
        let is_inside = |path: &str| path.strip_prefix(field).is_some_and(|rest| rest.starts_with('['));
        self.unknown.iter().map(String::as_str).find(|path| !is_inside(path))
    }
}

/// The JSON layout that all kinds share.
#[derive(Deserialize)]
pub(super) struct RawObject<S> {
    metadata: ObjectMeta,
    #[serde(deserialize_with = "with_unknown_fields", bound = "S: Deserialize<'de>")]
    spec: (S, Vec<String>),
}

impl<S> RawObject<S> {
    pub(super) fn object(self, wrap: impl FnOnce(S) -> GatewayObjectSpec) -> GatewayObject {
        let (spec, unknown) = self.spec;
        GatewayObject { metadata: self.metadata, spec: wrap(spec), unknown: unknown.into() }
    }
}

fn with_unknown_fields<'de, D: Deserializer<'de>, S: Deserialize<'de>>(spec: D) -> Result<(S, Vec<String>), D::Error> {
    let mut unknown = Vec::new();
    let spec = serde_ignored::deserialize(spec, |path| unknown.push(field_path(&path)))?;
    Ok((spec, unknown))
}

fn field_path(path: &Path<'_>) -> String {
    match path {
        Path::Root => "spec".to_owned(),
        Path::Seq { parent, index } => format!("{}[{index}]", field_path(parent)),
        Path::Map { parent, key } => {
            // Otherwise a key such as `rules[0].x` would pass for a field of one rule.
            let key = config::text::sanitize(key, 64).replace(['[', '.'], "_");
            format!("{}.{key}", field_path(parent))
        }
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => field_path(parent),
    }
}
