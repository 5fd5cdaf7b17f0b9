//! Stores the input objects as raw JSON, because the typed model omits Deployments and most ConfigMap data.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use manifests::display_path;
use serde_json::Value;
use translate::objects::WorkloadKind;
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::helm::{self, Release};
use super::metric_users::MetricUser;
use crate::client::cluster::text;

const KINDS: [ObjectKind; 8] = [
    ObjectKind::Ingress,
    ObjectKind::IngressClass,
    ObjectKind::Service,
    ObjectKind::EndpointSlice,
    ObjectKind::Secret,
    ObjectKind::ConfigMap,
    ObjectKind::RoutePolicy,
    ObjectKind::ReferenceGrant,
];

#[derive(Default)]
pub(super) struct Inventory {
    objects: BTreeMap<ObjectId, Value>,
    workloads: BTreeMap<(WorkloadKind, NamespacedName), Value>,
    /// Objects for which the API server returned 404. Other missing objects may exist.
    pub(super) absent: BTreeSet<ObjectId>,
    /// Errors for unreadable input.
    pub(super) unread: Vec<String>,
    /// Helm releases whose output is not in the input, except those of ingress-nginx.
    pub(super) releases: Vec<Release>,
    /// The objects that query the metrics of ingress-nginx.
    pub(super) metric_users: Vec<MetricUser>,
}

impl Inventory {
    /// Reads a directory, a file, or standard input if `path` is `-`.
    pub(super) fn read(path: &Path) -> Result<Inventory> {
        if path == Path::new("-") {
            let mut bytes = Vec::new();
            std::io::stdin().read_to_end(&mut bytes).context("failed to read standard input")?;
            return Ok(Inventory::from_bytes("/dev/stdin", &bytes));
        }
        if path.is_dir() || !path.exists() {
            return Inventory::from_directory(path);
        }
        let bytes = std::fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
        Ok(Inventory::from_bytes(&display_path(path), &bytes))
    }

    pub(super) fn from_directory(root: &Path) -> Result<Inventory> {
        let values = manifests::read_values(root)
            .with_context(|| format!("failed to read the manifest directory {}", root.display()))?;
        Ok(Inventory::from_documents(values.into_iter().map(|(path, value)| (display_path(&root.join(&*path)), value))))
    }

    pub(super) fn from_bytes(file: &str, bytes: &[u8]) -> Inventory {
        let values = manifests::values(bytes).into_iter();
        Inventory::from_documents(values.map(|value| (file.to_owned(), value.map_err(|error| error.to_string()))))
    }

    /// Takes each document with the path of its file.
    fn from_documents(input: impl Iterator<Item = (String, Result<Value, String>)>) -> Inventory {
        let mut inventory = Inventory::default();
        let mut documents = Vec::new();
        for (file, value) in input {
            match value {
                Ok(document) => documents.push((file, document)),
                Err(error) => inventory.unread.push(format!("{file}: {error}")),
            }
        }
        let outputs = documents.iter().map(|(_, object)| object);
        let outputs = outputs.filter(|it| matches!(text(&it["kind"]), "Ingress" | "Deployment" | "DaemonSet"));
        let rendered: BTreeSet<_> =
            outputs.filter_map(|it| it["metadata"]["labels"]["app.kubernetes.io/instance"].as_str()).collect();
        let mut from_charts = Vec::new();
        for (file, document) in &documents {
            let releases = helm::releases(file, document, &documents).into_iter();
            for release in releases.filter(|release| !rendered.contains(release.name.as_str())) {
                if !release.is_ingress_nginx() {
                    inventory.releases.push(release);
                    continue;
                }
                from_charts.extend(release.ingress_nginx_objects().into_iter().map(|object| (file.clone(), object)));
                if release.has_other_values {
                    inventory.unread.push(format!(
                        "{} has values in other files or objects, which were not read; add them to: {}",
                        release.reference,
                        release.unrendered(0).command
                    ));
                }
            }
        }
        for (file, object) in documents.into_iter().chain(from_charts) {
            if let Err(error) = inventory.add_once(object) {
                inventory.unread.push(format!("{file}: {error}"));
            }
        }
        inventory
    }

    fn add_once(&mut self, object: Value) -> Result<(), String> {
        let first = match workload_id(&object) {
            Some(id) => self.workloads.get(&id),
            None => id(&object).and_then(|id| self.get(&id)),
        };
        if first.is_some_and(|first| *first != object) {
            return Err(format!(
                "{}/{} is defined twice; using the first. Render overlays and charts before running migrate",
                text(&object["kind"]),
                key(&object)
            ));
        }
        self.add(object);
        Ok(())
    }

    pub(super) fn add(&mut self, object: Value) {
        if let Some(id) = workload_id(&object) {
            self.workloads.insert(id, object);
        } else if let Some(id) = id(&object) {
            self.objects.insert(id, object);
        } else {
            self.metric_users.extend(MetricUser::of(&object));
        }
    }

    /// Returns the Deployments and then the DaemonSets.
    pub(super) fn workloads(&self) -> impl Iterator<Item = (&NamespacedName, &Value)> {
        self.workloads.iter().map(|((_, name), object)| (name, object))
    }

    pub(super) fn get(&self, id: &ObjectId) -> Option<&Value> {
        self.objects.get(id)
    }

    pub(super) fn all(&self, kind: ObjectKind) -> impl Iterator<Item = (&NamespacedName, &Value)> {
        self.objects.iter().filter(move |(id, _)| id.kind() == kind).map(|(id, object)| (id.key(), object))
    }

    /// Returns whether the object was neither read nor confirmed absent.
    pub(super) fn is_unavailable(&self, id: &ObjectId) -> bool {
        self.get(id).is_none() && !self.absent.contains(id)
    }

    /// Returns the data of the ConfigMap `namespace/name`, which is empty if it is known not to exist.
    pub(super) fn referenced_data(&self, name: &str) -> Option<BTreeMap<String, String>> {
        let name = named(name, "")?;
        self.data(&name)
            .or_else(|| self.absent.contains(&ObjectId::new(ObjectKind::ConfigMap, name)).then(BTreeMap::new))
    }

    /// Returns a ConfigMap's data, converting unquoted numbers and booleans to strings.
    pub(super) fn data(&self, name: &NamespacedName) -> Option<BTreeMap<String, String>> {
        let data =
            self.get(&ObjectId::new(ObjectKind::ConfigMap, name.clone()))?["data"].as_object().into_iter().flatten();
        let raw = |value: &Value| value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned());
        Some(data.filter(|(_, value)| !value.is_null()).map(|(key, value)| (key.clone(), raw(value))).collect())
    }
}

fn id(object: &Value) -> Option<ObjectId> {
    let kind = KINDS.into_iter().find(|kind| object["kind"] == kind.as_str())?;
    Some(ObjectId::new(kind, key(object)))
}

fn workload_id(object: &Value) -> Option<(WorkloadKind, NamespacedName)> {
    let kinds = [WorkloadKind::Deployment, WorkloadKind::DaemonSet];
    Some((kinds.into_iter().find(|kind| object["kind"] == kind.as_str())?, key(object)))
}

fn key(object: &Value) -> NamespacedName {
    let namespace = Some(text(&object["metadata"]["namespace"])).filter(|name| !name.is_empty()).unwrap_or("default");
    NamespacedName::new(namespace, text(&object["metadata"]["name"]))
}

/// Parses `namespace/name`, or a name in `namespace`. The result needs no URL escaping.
pub(super) fn named(raw: &str, namespace: &str) -> Option<NamespacedName> {
    let (namespace, name) = raw.split_once('/').unwrap_or((namespace, raw));
    let checked = |text| crate::cli::reference::name(text).ok();
    Some(NamespacedName::new(checked(namespace)?, checked(name)?))
}
