//! Defines the output of a conversion, which `--write` stores and `dry_run` translates.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use translate::{NamespacedName, ObjectId};

use super::report::{Decision, Remark};

/// The namespace and name of the ProxyFleet of the dry run. They must not appear in the output.
pub(super) const FLEET: (&str, &str) = ("scalws", "default");
/// The namespace in which the guides install the chart.
pub(super) const RELEASE_NAMESPACE: &str = "scalws-system";

/// Helm values and objects, with remarks on what they do not cover.
#[derive(Default)]
pub(super) struct Plan {
    /// The values for the `scalws` chart.
    pub(super) values: Value,
    /// Remarks on the ConfigMap, flags and Services of ingress-nginx.
    pub(super) settings: Vec<Remark>,
    /// The manifest of each Ingress that changes.
    pub(super) ingresses: BTreeMap<NamespacedName, Value>,
    /// New objects, such as RoutePolicies, ReferenceGrants, Gateways and routes.
    pub(super) objects: Vec<Value>,
    /// The Ingresses that routes replace, each with the objects whose findings count for it.
    pub(super) replaced: BTreeMap<NamespacedName, Vec<ObjectId>>,
    /// Remarks on each Ingress.
    pub(super) remarks: BTreeMap<NamespacedName, Vec<Remark>>,
    /// For each snippet, by Ingress and annotation, the text that replaces the controller's general message.
    pub(super) advice: BTreeMap<(NamespacedName, &'static str), String>,
    /// Directives that stopped a conversion, and that the owner may choose to drop.
    pub(super) droppable: BTreeSet<&'static str>,
    pub(super) decisions: Vec<Decision>,
    /// The names given to `--accept`.
    pub(super) accepted: Vec<String>,
}

impl Plan {
    pub(super) fn remark(&mut self, ingress: &NamespacedName, remark: Remark) {
        self.remarks.entry(ingress.clone()).or_default().push(remark);
    }
}
