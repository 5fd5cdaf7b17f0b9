//! Stores the input objects as raw JSON, because the typed model omits Deployments and most ConfigMap data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result};
use manifests::display_path;
use serde_json::Value;
use translate::{NamespacedName, ObjectId};

use crate::client::cluster::text;

const KINDS: [&str; 8] =
    ["Ingress", "IngressClass", "Service", "EndpointSlice", "Secret", "ConfigMap", "Deployment", "DaemonSet"];

#[derive(Default)]
pub(super) struct Inventory {
    objects: BTreeMap<ObjectId, Value>,
    /// Objects for which the API server returned 404. Other missing objects may exist.
    pub(super) absent: BTreeSet<ObjectId>,
    /// Errors for unreadable input.
    pub(super) unread: Vec<String>,
}

impl Inventory {
    pub(super) fn from_directory(root: &Path) -> Result<Inventory> {
        let values = manifests::read_values(root)
            .with_context(|| format!("failed to read the manifest directory {}", root.display()))?;
        let mut inventory = Inventory::default();
        for (path, value) in values {
            if let Err(error) = value.and_then(|object| inventory.add_once(object)) {
                inventory.unread.push(format!("{}: {error}", display_path(&path)));
            }
        }
        Ok(inventory)
    }

    fn add_once(&mut self, object: Value) -> Result<(), String> {
        match id(&object) {
            Some(id) if self.get(&id).is_some_and(|first| *first != object) => Err(format!(
                "{id} is defined twice; using the first. Render overlays and charts before running migrate"
            )),
            _ => {
                self.add(object);
                Ok(())
            }
        }
    }

    pub(super) fn add(&mut self, object: Value) {
        self.objects.extend(id(&object).map(|id| (id, object)));
    }

    pub(super) fn get(&self, id: &ObjectId) -> Option<&Value> {
        self.objects.get(id)
    }

    pub(super) fn all(&self, kind: &'static str) -> impl Iterator<Item = (&NamespacedName, &Value)> {
        self.objects.iter().filter(move |(id, _)| id.kind() == kind).map(|(id, object)| (id.key(), object))
    }

    /// Returns whether the object was neither read nor confirmed absent.
    pub(super) fn is_unavailable(&self, id: &ObjectId) -> bool {
        self.get(id).is_none() && !self.absent.contains(id)
    }

    /// Returns a ConfigMap's data, converting unquoted numbers and booleans to strings.
    pub(super) fn data(&self, name: &NamespacedName) -> Option<BTreeMap<String, String>> {
        let data = self.get(&ObjectId::new("ConfigMap", name.clone()))?["data"].as_object().into_iter().flatten();
        let raw = |value: &Value| value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned());
        Some(data.filter(|(_, value)| !value.is_null()).map(|(key, value)| (key.clone(), raw(value))).collect())
    }
}

fn id(object: &Value) -> Option<ObjectId> {
    let kind = KINDS.into_iter().find(|kind| object["kind"] == *kind)?;
    let namespace = Some(text(&object["metadata"]["namespace"])).filter(|name| !name.is_empty()).unwrap_or("default");
    Some(ObjectId::new(kind, NamespacedName::new(namespace, text(&object["metadata"]["name"]))))
}

/// Parses `namespace/name`, or a name in `namespace`. The result needs no URL escaping.
pub(super) fn named(raw: &str, namespace: &str) -> Option<NamespacedName> {
    let (namespace, name) = raw.split_once('/').unwrap_or((namespace, raw));
    let checked = |text| crate::cli::reference::name(text).ok();
    Some(NamespacedName::new(checked(namespace)?, checked(name)?))
}
