//! GatewayClasses select the Gateways of this controller and the fleet that serves them.

use std::sync::Arc;

use gateway_types::ObjectReference;

use super::fleet::GatewayFleet;
use super::problem::{DraftParts, Problem, condition};
use crate::cluster::{BUILTIN_GATEWAY_CLASSES, FleetName, Settings};
use crate::model::{Draft, GatewayStatus, reasons};
use crate::objects::{FLEET_GROUP, GatewayObject, GatewayObjectSpec};

/// The value of `status.supportedFeatures`, sorted. The conformance suite selects its tests by it.
const SUPPORTED_FEATURES: &[&str] = &[
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "GRPCRouteRequestHeaderModifier",
    "Gateway",
    "GatewayAddressEmpty",
    "GatewayBackendClientCertificate",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayPort8080",
    "GatewayRouteHostnameIntersectionPrecedence",
    "GatewayStaticAddresses",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteBackendURLRewrite",
    "HTTPRouteCORS",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteRetryCodes",
    "HTTPRouteRetryConnectionError",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
];

/// Read access to GatewayClasses and fleets.
pub(crate) trait GatewayClassView {
    fn controller_settings(&self) -> &Settings;
    fn gateway_class(&self, name: &str) -> Option<&GatewayObject>;
    /// Returns `None` if the fleet is missing or rejected.
    fn gateway_fleet(&self, name: &FleetName) -> Option<&GatewayFleet>;
}

/// Returns the fleet that a GatewayClass refers to, or `None` if it does not belong to this controller.
pub(crate) fn fleet_of(settings: &Settings, class: &GatewayObject) -> Option<Result<FleetName, Problem>> {
    let GatewayObjectSpec::GatewayClass(spec) = &class.spec else { return None };
    let invalid = |field: &str, message| Err(Problem::new("InvalidParameters", field, message));
    Some(match &spec.parameters_ref {
        _ if spec.controller_name != settings.gateway_controller => return None,
        None => Ok(settings.default_fleet.clone()),
        Some(ObjectReference { group: Some(group), kind: Some(kind), name, namespace: Some(namespace) })
            if group == FLEET_GROUP && kind == "ProxyFleet" =>
        {
            Ok(FleetName::new(namespace, name))
        }
        _ => invalid("spec.parametersRef", format!("must name a ProxyFleet of {FLEET_GROUP} and its namespace")),
    })
}

/// As [`fleet_of`], for the class `name`, which may be built in.
pub(crate) fn select(
    settings: &Settings,
    name: &str,
    class: Option<&GatewayObject>,
) -> Option<Result<FleetName, Problem>> {
    match class {
        Some(class) => fleet_of(settings, class),
        None => (settings.builtin_classes && BUILTIN_GATEWAY_CLASSES.contains(&name))
            .then(|| Ok(settings.default_fleet.clone())),
    }
}

/// As [`select`], but the fleet must also be usable.
pub(crate) fn resolve(view: &dyn GatewayClassView, name: &str) -> Option<Result<FleetName, Problem>> {
    let selected = select(view.controller_settings(), name, view.gateway_class(name))?;
    Some(selected.and_then(|fleet| {
        let message = || format!("ProxyFleet {fleet} does not exist or is rejected; create it or see its Events");
        let usable = view.gateway_fleet(&fleet).map(|_| fleet.clone());
        usable.ok_or_else(|| Problem::new("InvalidParameters", "spec.parametersRef", message()))
    }))
}

/// Returns the first unknown field of a class. Its Gateways are then not served, but keep their fleet and claims.
pub(crate) fn unknown_field(view: &dyn GatewayClassView, name: &str) -> Option<Problem> {
    let field = view.gateway_class(name)?.unknown.first()?;
    Some(Problem { reason: "InvalidParameters", ..Problem::unknown_field(field) })
}

/// Returns the status of a GatewayClass of this controller.
pub(crate) fn draft(view: &dyn GatewayClassView, name: &str) -> Option<Arc<Draft>> {
    let generation = view.gateway_class(name)?.metadata.generation;
    let fleet = resolve(view, name)?;
    let unknown = unknown_field(view, name);
    let problem = unknown.as_ref().or(fleet.as_ref().err());
    let parts = DraftParts {
        generation,
        findings: problem.iter().map(|problem| problem.finding(reasons::REJECTED)).collect(),
        conditions: vec![condition("Accepted", problem)],
        is_refused: problem.is_some(),
        fleets: fleet.iter().cloned().collect(),
        status: GatewayStatus::Class { supported_features: SUPPORTED_FEATURES },
    };
    Some(parts.finish())
}
