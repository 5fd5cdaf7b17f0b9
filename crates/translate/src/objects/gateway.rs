//! One type wraps all Gateway API kinds.

use gateway_types::{
    BackendTlsPolicySpec, GatewayClassSpec, GatewaySpec, GrpcRouteSpec, HttpRouteSpec, OtherRouteSpec, ParentReference,
    ReferenceGrantSpec,
};
use serde::Deserialize;

use super::meta::ObjectMeta;

/// An object of the Gateway API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayObject {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    pub spec: GatewayObjectSpec,
}

/// The spec of an object of the Gateway API, by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GatewayObjectSpec {
    /// The spec of a GatewayClass.
    GatewayClass(GatewayClassSpec),
    /// The spec of a Gateway.
    Gateway(GatewaySpec),
    /// The spec of an HTTPRoute.
    HttpRoute(HttpRouteSpec),
    /// The spec of a GRPCRoute.
    GrpcRoute(GrpcRouteSpec),
    /// The spec of a TLSRoute.
    TlsRoute(OtherRouteSpec),
    /// The spec of a TCPRoute.
    TcpRoute(OtherRouteSpec),
    /// The spec of a UDPRoute.
    UdpRoute(OtherRouteSpec),
    /// The spec of a ReferenceGrant.
    ReferenceGrant(ReferenceGrantSpec),
    /// The spec of a BackendTLSPolicy.
    BackendTlsPolicy(BackendTlsPolicySpec),
}

impl GatewayObject {
    /// Returns the `kind`.
    pub fn kind(&self) -> &'static str {
        match &self.spec {
            GatewayObjectSpec::GatewayClass(_) => "GatewayClass",
            GatewayObjectSpec::Gateway(_) => "Gateway",
            GatewayObjectSpec::HttpRoute(_) => "HTTPRoute",
            GatewayObjectSpec::GrpcRoute(_) => "GRPCRoute",
            GatewayObjectSpec::TlsRoute(_) => "TLSRoute",
            GatewayObjectSpec::TcpRoute(_) => "TCPRoute",
            GatewayObjectSpec::UdpRoute(_) => "UDPRoute",
            GatewayObjectSpec::ReferenceGrant(_) => "ReferenceGrant",
            GatewayObjectSpec::BackendTlsPolicy(_) => "BackendTLSPolicy",
        }
    }

    /// Returns the `parentRefs` of a route, and `None` for other kinds.
    pub fn parents(&self) -> Option<&[ParentReference]> {
        match &self.spec {
            GatewayObjectSpec::HttpRoute(spec) => Some(&spec.parent_refs),
            GatewayObjectSpec::GrpcRoute(spec) => Some(&spec.parent_refs),
            GatewayObjectSpec::TlsRoute(spec)
            | GatewayObjectSpec::TcpRoute(spec)
            | GatewayObjectSpec::UdpRoute(spec) => Some(&spec.parent_refs),
            _ => None,
        }
    }
}

/// The JSON layout that all kinds share.
#[derive(Deserialize)]
pub(super) struct RawObject<S> {
    metadata: ObjectMeta,
    spec: S,
}

impl<S> RawObject<S> {
    pub(super) fn object(self, wrap: fn(S) -> GatewayObjectSpec) -> GatewayObject {
        GatewayObject { metadata: self.metadata, spec: wrap(self.spec) }
    }
}
