//! Creates the ReferenceGrants for client CAs and the default certificate that are kept in another namespace.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use translate::NamespacedName;

use super::inventory::{Inventory, named};
use super::nginx::Nginx;
use super::plan::Plan;
use super::report::{Compatibility, Remark};
use super::typed_keys::parse_bool;

/// The maximum length of an object's name.
const NAME_MAX: usize = 253;

/// Adds one grant for each pair of a referring namespace and a Secret.
pub(super) fn add(inventory: &Inventory, nginx: &Nginx, fleet_namespace: &str, plan: &mut Plan) {
    let default = plan.values["fleet"]["settings"]["tls"]["defaultCertificate"].as_str();
    if let Some(secret) = default.and_then(|name| named(name, fleet_namespace))
        && &*secret.namespace != fleet_namespace
    {
        plan.objects.push(grant("scalws.io", "ProxyFleet", fleet_namespace, &secret));
    }
    // Do not grant what ingress-nginx was told to refuse.
    if nginx.key(inventory, "allow-cross-namespace-resources").as_deref().and_then(parse_bool) == Some(false) {
        return;
    }
    let mut granted = BTreeSet::new();
    for ingress in nginx.ingresses(inventory).selected {
        let namespace = &ingress.key().namespace;
        let secret = named(ingress.value("auth-tls-secret"), namespace);
        let Some(secret) = secret.filter(|secret| secret.namespace != *namespace) else { continue };
        let message = format!(
            "a new ReferenceGrant lets every Ingress in {namespace} use the CA in Secret {secret}; it needs the \
             ReferenceGrant CRD of the Gateway API"
        );
        plan.remark(ingress.key(), Remark::new(Compatibility::Same, "auth-tls-secret", message));
        if granted.insert((namespace.clone(), secret.clone())) {
            plan.objects.push(grant("networking.k8s.io", "Ingress", namespace, &secret));
        }
    }
    if !granted.is_empty() {
        let affects = granted.iter().map(|(namespace, secret)| format!("Secret/{secret} (from namespace {namespace})"));
        plan.decisions.push(super::decisions::client_cas(affects.collect()));
    }
}

/// Uses v1beta1, which every release of the Gateway API serves.
fn grant(group: &str, kind: &str, namespace: &str, secret: &NamespacedName) -> Value {
    // A namespace has no dots, so different grants get different names.
    let name = format!("{}.{namespace}.{}", kind.to_ascii_lowercase(), secret.name);
    let name = name.get(..NAME_MAX).unwrap_or(&name).trim_end_matches(['.', '-']);
    json!({
        "apiVersion": "gateway.networking.k8s.io/v1beta1",
        "kind": "ReferenceGrant",
        "metadata": { "namespace": secret.namespace, "name": name },
        "spec": {
            "from": [{ "group": group, "kind": kind, "namespace": namespace }],
            "to": [{ "group": "", "kind": "Secret", "name": secret.name }],
        },
    })
}
