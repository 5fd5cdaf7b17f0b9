//! Collects the objects and remarks of a conversion, and gives the objects unique names.

use std::collections::{BTreeMap, BTreeSet};

use config::Domain;
use serde_json::{Value, json};
use translate::{NamespacedName, ObjectId, ObjectKind};

use crate::migrate::report::{Compatibility, Remark};

/// The GatewayClass that the chart creates for a release named `scalws`.
pub(super) const GATEWAY_CLASS: &str = "scalws";

/// Leaves room for a number within the limit of an object name.
const NAME_MAX: usize = 240;

/// The `spec` of every object that exists or was generated, so that no name is used for two objects.
pub(super) type Specs = BTreeMap<ObjectId, Value>;

/// What replaces a group of Ingresses.
#[derive(Default)]
pub(super) struct Output {
    /// The manifests, each with the Ingresses that need it.
    pub(super) objects: BTreeMap<ObjectId, (Value, BTreeSet<NamespacedName>)>,
    pub(super) remarks: BTreeSet<(NamespacedName, Remark)>,
    /// The hosts without a listener on port 443.
    pub(super) http_only: BTreeSet<Domain>,
    /// The Gateways whose certificate may not exist yet.
    pub(super) awaiting_certificate: BTreeSet<ObjectId>,
}

impl Output {
    /// Adds an object for an Ingress and returns its name, which gets a number if `wanted` has another `spec`.
    pub(super) fn add(
        &mut self,
        specs: &mut Specs,
        ingress: &NamespacedName,
        wanted: &ObjectId,
        spec: Value,
    ) -> String {
        let kind = wanted.kind();
        let key = wanted.key();
        let base = key.name[..key.name.floor_char_boundary(NAME_MAX)].trim_end_matches(['-', '.']);
        let mut id = ObjectId::new(kind, NamespacedName::new(&key.namespace, base));
        let mut number = 1;
        while *specs.entry(id.clone()).or_insert_with(|| spec.clone()) != spec {
            number += 1;
            id = ObjectId::new(kind, NamespacedName::new(&key.namespace, format!("{base}-{number}")));
        }
        let name = id.key().name.to_string();
        let object = manifest(&id, spec);
        self.objects.entry(id).or_insert((object, BTreeSet::new())).1.insert(ingress.clone());
        name
    }

    pub(super) fn differs(&mut self, ingress: &NamespacedName, about: &str, message: impl Into<String>) {
        self.remarks.insert((ingress.clone(), Remark::new(Compatibility::Differs, about, message)));
    }
}

pub(super) fn manifest(id: &ObjectId, spec: Value) -> Value {
    let version = match id.kind() {
        ObjectKind::RoutePolicy => "scalws.io/v1alpha1",
        ObjectKind::ReferenceGrant => "gateway.networking.k8s.io/v1beta1",
        _ => "gateway.networking.k8s.io/v1",
    };
    let metadata = json!({ "namespace": id.key().namespace, "name": id.key().name });
    json!({ "apiVersion": version, "kind": id.kind().as_str(), "metadata": metadata, "spec": spec })
}

/// Removes the fields that are null or empty.
pub(super) fn without_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| ![Value::Null, json!(""), json!([]), json!({})].contains(value));
    }
    object
}
