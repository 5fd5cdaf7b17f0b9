//! Stores the input objects as packed JSON, because the typed model omits Deployments and most ConfigMap data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::Result;
use manifests::{Packed, display_path};
use serde_json::Value;
use translate::objects::WorkloadKind;
use translate::{DecodeError, NamespacedName, Object, ObjectId, ObjectKind};

use super::metric_users::MetricUser;
use super::{nginx_chart, other_gateways};
use crate::client::cluster::text;
use crate::output::progress;
use crate::repository::helm::Release;
use crate::repository::{Cause, Repository, Unchecked, implemented_kind, kinds, namespace_of};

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
    objects: BTreeMap<ObjectId, Packed>,
    workloads: BTreeMap<(WorkloadKind, NamespacedName), Packed>,
    /// Objects for which the API server returned 404. Other missing objects may exist.
    pub(super) absent: BTreeSet<ObjectId>,
    /// Errors for unreadable input.
    pub(super) unread: Vec<String>,
    /// The sources that must be rendered first, and may have an object that `migrate` reads.
    pub(super) unchecked: Vec<Unchecked>,
    /// The number of files without a manifest.
    pub(super) other_files: usize,
    /// The number of routes and policies of each kind that ingress-nginx does not serve.
    pub(super) other_gateways: BTreeMap<String, usize>,
    /// Helm releases whose output is not in the input, except those of ingress-nginx.
    pub(super) releases: Vec<Release>,
    /// The objects that query the metrics of ingress-nginx.
    pub(super) metric_users: Vec<MetricUser>,
}

impl Inventory {
    /// Reads files and directories, and standard input for `-`.
    pub(super) fn read(paths: &[PathBuf]) -> Result<Inventory> {
        Ok(Inventory::of(Repository::read(paths)?))
    }

    pub(super) fn of(repository: Repository) -> Inventory {
        let mut inventory = Inventory::default();
        for (place, error) in repository.errors {
            inventory.unread.push(format!("{}: {error}", display_path(&place.file)));
        }
        for source in repository.unchecked {
            inventory.count_other_gateway(&source.value);
            // A missing Secret is assumed to be valid anyway.
            let is_read = |kind: &str| KINDS.iter().any(|it| it.as_str() == kind) && kind != "Secret";
            if source.may_have(|kind| is_read(kind) || matches!(kind, "Deployment" | "DaemonSet")) {
                inventory.unchecked.push(source);
            }
        }

        let manifests = repository.manifests.into_iter();
        let mut objects = Vec::from_iter(manifests.map(|it| (display_path(&it.place.file), it.packed)));
        for release in repository.releases {
            if !release.is_ingress_nginx() {
                inventory.releases.push(release);
                continue;
            }
            objects
                .extend(nginx_chart::objects(&release).iter().map(|it| (release.reference.clone(), Packed::new(it))));
            if release.has_other_values {
                inventory.unread.push(format!(
                    "{} has values in other files or objects, which were not read; add them to: {}",
                    release.reference,
                    release.command()
                ));
            }
        }
        for (source, packed) in progress::track("collecting objects", objects.into_iter()) {
            let object = packed.value();
            inventory.unread.extend(describe_bad_kind(&object).map(|error| format!("{source}: {error}")));
            if let Err(error) = inventory.add_once(object) {
                inventory.unread.push(format!("{source}: {error}"));
            }
        }
        // The settings of ingress-nginx are often a patch for the empty ConfigMap of its published manifest.
        let maps = inventory
            .unchecked
            .iter()
            .filter(|source| source.value["kind"] == "ConfigMap" && source.cause != Cause::Encrypted);
        for map in maps {
            inventory
                .objects
                .entry(ObjectId::new(ObjectKind::ConfigMap, key(&map.value)))
                .or_insert_with(|| Packed::new(&map.value));
        }
        inventory.other_files = repository.other_files;
        inventory
    }

    fn count_other_gateway(&mut self, object: &Value) {
        if let Some(kind) = other_gateways::kind_of(object) {
            *self.other_gateways.entry(kind.to_owned()).or_default() += 1;
        }
    }

    fn add_once(&mut self, object: Value) -> Result<(), String> {
        let first = match workload_id(&object) {
            Some(id) => self.workloads.get(&id),
            None => id(&object).and_then(|id| self.objects.get(&id)),
        };
        if first.is_some_and(|first| first.value() != object) {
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
            self.workloads.insert(id, Packed::new(&object));
        } else if let Some(id) = id(&object) {
            self.objects.insert(id, Packed::new(&object));
        } else {
            self.count_other_gateway(&object);
            self.metric_users.extend(MetricUser::of(&object));
        }
    }

    /// Returns the Deployments and then the DaemonSets.
    pub(super) fn workloads(&self) -> impl Iterator<Item = (&NamespacedName, Value)> {
        self.workloads.iter().map(|((_, name), object)| (name, object.value()))
    }

    pub(super) fn get(&self, id: &ObjectId) -> Option<Value> {
        self.objects.get(id).map(Packed::value)
    }

    pub(super) fn all(&self, kind: ObjectKind) -> impl Iterator<Item = (&NamespacedName, Value)> {
        self.objects.iter().filter(move |(id, _)| id.kind() == kind).map(|(id, object)| (id.key(), object.value()))
    }

    /// Returns whether the object was neither read nor confirmed absent.
    pub(super) fn is_unavailable(&self, id: &ObjectId) -> bool {
        !self.objects.contains_key(id) && !self.absent.contains(id)
    }

    /// Returns the data of the ConfigMap `namespace/name`, which is empty if it is known not to exist.
    pub(super) fn referenced_data(&self, name: &str) -> Option<BTreeMap<String, String>> {
        let name = named(name, "")?;
        self.data(&name)
            .or_else(|| self.absent.contains(&ObjectId::new(ObjectKind::ConfigMap, name)).then(BTreeMap::new))
    }

    /// Returns a ConfigMap's data, converting unquoted numbers and booleans to strings.
    pub(super) fn data(&self, name: &NamespacedName) -> Option<BTreeMap<String, String>> {
        Some(self.untrimmed_data(name)?.into_iter().map(|(key, text)| (key, text.trim().to_owned())).collect())
    }

    /// Like [`Inventory::data`], but keeps the whitespace around each value.
    pub(super) fn untrimmed_data(&self, name: &NamespacedName) -> Option<BTreeMap<String, String>> {
        let map = self.get(&ObjectId::new(ObjectKind::ConfigMap, name.clone()))?;
        let data = map["data"].as_object().into_iter().flatten();
        let raw = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Some(data.filter(|(_, value)| !value.is_null()).map(|(key, value)| (key.clone(), raw(value))).collect())
    }
}

/// Describes an object that would be left out because its kind is missing or mistyped.
fn describe_bad_kind(object: &Value) -> Option<String> {
    if implemented_kind(object).is_some() {
        return None;
    }
    if text(&object["kind"]).is_empty() {
        return Some("an object has no kind".to_owned());
    }
    let Err(DecodeError::UnknownKind { api_version, kind }) = Object::from_value(object.clone()) else { return None };
    kinds::describe_typo(&api_version, &kind)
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
    NamespacedName::new(namespace_of(object), text(&object["metadata"]["name"]))
}

/// Parses `namespace/name`, or a name in `namespace`. The result needs no URL escaping.
pub(super) fn named(raw: &str, namespace: &str) -> Option<NamespacedName> {
    let (namespace, name) = raw.split_once('/').unwrap_or((namespace, raw));
    let checked = |text| crate::cli::reference::name(text).ok();
    Some(NamespacedName::new(checked(namespace)?, checked(name)?))
}
