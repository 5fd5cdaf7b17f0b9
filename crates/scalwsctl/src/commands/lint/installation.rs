//! Reads from the flags of an installed controller what it watches, and the settings that it translates with.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use translate::{FleetName, INGRESS_CONTROLLER, ObjectKind, Settings};

use super::PORTS;
use crate::cli::reference;
use crate::client::cluster::{Installation, escaped};

/// Returns the settings of a controller whose agents run in pods, as the chart installs it.
pub(super) fn settings(installation: &Installation) -> Result<Settings> {
    let value = |flag: &str| installation.values_of(flag).first().copied();
    ensure!(
        value("--agent-auth") == Some("pod-token"),
        "the controller runs without --agent-auth=pod-token, unlike one of the chart; lint the manifests instead"
    );
    let fleet = value("--fleet").unwrap_or("scalws/default");
    let (namespace, name) = fleet.split_once('/').context("the controller's --fleet is not NAMESPACE/NAME")?;

    Ok(Settings {
        fleets: BTreeMap::new(),
        fleets_are_fixed: false,
        builtin_classes: false,
        opens_ports: false,
        default_fleet: FleetName::new(namespace, name),
        ingress_controller: value("--ingress-controller").unwrap_or(INGRESS_CONTROLLER).to_owned(),
        gateway_controller: value("--gateway-controller").unwrap_or(gateway_types::GATEWAY_CONTROLLER).to_owned(),
        acme_namespace: value("--acme-namespace").map(str::to_owned),
        cross_namespace_paths: installation.has("--cross-namespace-paths"),
        allow_loopback_endpoints: installation.has("--allow-loopback-endpoints"),
        ..Settings::local(PORTS.0, PORTS.1)
    })
}

/// Returns whether the controller watches a kind.
pub(super) fn watches(installation: &Installation, kind: ObjectKind) -> bool {
    use ObjectKind::*;
    let switch = match kind {
        Service | EndpointSlice | Secret | ConfigMap | Namespace | ProxyFleet | RoutePolicy | ReferenceGrant => {
            return true;
        }
        Ingress | IngressClass => "--ingress",
        _ => "--gateway-api",
    };
    installation.flag(switch) != Some("false")
}

/// Returns the list requests for the watched objects of a kind, relative to its API version.
pub(super) fn queries(installation: &Installation, kind: ObjectKind) -> Result<Vec<String>> {
    let selector = match kind {
        ObjectKind::Secret => installation.values_of("--secret-selector").concat(),
        ObjectKind::ConfigMap => installation.values_of("--config-map-selector").concat(),
        ObjectKind::ProxyFleet => installation.values_of("--fleet-selector").concat(),
        _ => String::new(),
    };
    let mut query = format!("{}?labelSelector={}&", plural(kind), escaped(&selector));
    if kind == ObjectKind::Secret {
        // Helm's records are of no use to translation, and so large that a page of them could time out.
        query.push_str("fieldSelector=type!%3Dhelm.sh/release.v1&");
    }

    let mut queries = Vec::new();
    for namespace in installation.values_of("--namespace") {
        // The list for a name such as `$(POD_NAMESPACE)` would be empty, and so pass the check.
        reference::name(namespace)
            .map_err(anyhow::Error::msg)
            .context("failed to read the controller's --namespace")?;
        queries.push(format!("namespaces/{namespace}/{query}"));
    }
    if queries.is_empty() || !kind.is_namespaced() {
        queries = vec![query];
    }
    if kind == ObjectKind::Secret {
        queries.extend(installation.flag("--acme-namespace").map(|acme| format!("namespaces/{acme}/secrets?")));
    }
    Ok(queries)
}

/// Returns the name of a kind in URLs.
fn plural(kind: ObjectKind) -> String {
    let name = kind.as_str().to_ascii_lowercase();
    if let Some(stem) = name.strip_suffix("policy") {
        return format!("{stem}policies");
    }
    if name.ends_with('s') { format!("{name}es") } else { format!("{name}s") }
}
