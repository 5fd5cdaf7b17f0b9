//! Recognizes the routes and policies that ingress-nginx does not serve, so that the report can say that it omits them.

use serde_json::Value;
use translate::ObjectKind;

use crate::client::cluster::text;
use crate::repository::{group_of, implemented_kind};

/// The API groups of Envoy Gateway and Traefik.
const GROUPS: [&str; 3] = ["gateway.envoyproxy.io", "traefik.io", "traefik.containo.us"];

/// The API paths that list the most common of these kinds.
pub(super) const PATHS: [&str; 5] = [
    "/apis/gateway.networking.k8s.io/v1/httproutes",
    "/apis/gateway.networking.k8s.io/v1/grpcroutes",
    "/apis/gateway.envoyproxy.io/v1alpha1/securitypolicies",
    "/apis/traefik.io/v1alpha1/ingressroutes",
    "/apis/traefik.io/v1alpha1/middlewares",
];

/// Returns the kind of a Gateway API route, or of an object of Envoy Gateway or Traefik.
pub(super) fn kind_of(object: &Value) -> Option<&str> {
    let is_route = implemented_kind(object).is_some_and(ObjectKind::is_route);
    (is_route || GROUPS.contains(&group_of(text(&object["apiVersion"])))).then(|| text(&object["kind"]))
}
