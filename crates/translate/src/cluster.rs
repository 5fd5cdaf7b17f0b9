//! The cluster state holds every watched object and the controller's settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::{Domain, ObjectRef};

use crate::collections::{SmallSet, Table};
use crate::detached_policies::DetachedPolicies;
pub use crate::fleet_name::FleetName;
use crate::fleet_shares::FleetShares;
use crate::kept_certificates::KeptCertificates;
use crate::objects::{
    ConfigMap, EndpointSlice, GatewayObject, GatewayObjectSpec, Ingress, IngressClass, Namespace, NamespacedName,
    Object, ObjectId, ObjectKind, ProxyFleet, Secret, Service,
};
use crate::owner_table::OwnerTable;
pub use crate::settings::{BUILTIN_CLASS, BUILTIN_GATEWAY_CLASSES, FleetSettings, INGRESS_CONTROLLER, Settings};

/// A change to the cluster state.
#[derive(Clone, Debug)]
pub enum Change {
    /// An object was created or updated.
    Put(Arc<Object>),
    /// An object was deleted.
    Delete(ObjectRef),
    /// Replaces the settings. Different settings cause a full translation.
    Settings(Settings),
}

impl Change {
    /// Returns the ID of the changed object, or `None` for a settings change or an unsupported kind.
    pub fn object_id(&self) -> Option<ObjectId> {
        match self {
            Change::Put(object) => Some(object.id()),
            Change::Delete(reference) => ObjectId::of(reference),
            Change::Settings(_) => None,
        }
    }
}

/// The annotation that marks the default IngressClass.
pub(crate) const DEFAULT_CLASS: &str = "ingressclass.kubernetes.io/is-default-class";

type Objects = Table<NamespacedName, Arc<Object>>;

/// The input of translation: all watched objects and the settings.
#[derive(Clone, Debug)]
pub struct ClusterState {
    settings: Arc<Settings>,
    /// In Unix seconds.
    time: u32,
    owner_table: OwnerTable,
    /// The hosts that each oversized Ingress claims first.
    pinned_hosts: Table<NamespacedName, BTreeSet<Domain>>,
    detached_policies: DetachedPolicies,
    /// How full fleets are divided among their namespaces.
    pub fleet_shares: FleetShares,
    bytes: usize,
    /// The certificates that are served in place of invalid ones.
    pub kept_certificates: KeptCertificates,
    ingresses: Objects,
    classes: Objects,
    services: Objects,
    slices: Objects,
    secrets: Objects,
    config_maps: Objects,
    namespaces: Objects,
    proxy_fleets: Objects,
    fleet_templates: Objects,
    gateway: Table<ObjectId, Arc<Object>>,
    slices_of: Table<NamespacedName, SmallSet<NamespacedName>>,
    default_classes: BTreeSet<String>,
    gateway_classes: BTreeSet<ObjectId>,
    gateways: BTreeSet<ObjectId>,
    /// The ReferenceGrants, by [`grant_pairs`].
    grants: Table<NamespacedName, SmallSet<ObjectId>>,
    /// The RoutePolicies and BackendTLSPolicies, by namespace.
    policies: Table<CompactString, SmallSet<ObjectId>>,
}

impl ClusterState {
    /// Creates a state without objects.
    pub fn new(settings: Settings) -> ClusterState {
        ClusterState {
            settings: Arc::new(settings),
            time: 0,
            detached_policies: DetachedPolicies::default(),
            owner_table: OwnerTable::default(),
            pinned_hosts: Table::default(),
            fleet_shares: FleetShares::default(),
            bytes: 0,
            kept_certificates: KeptCertificates::default(),
            ingresses: Objects::default(),
            classes: Objects::default(),
            services: Objects::default(),
            slices: Objects::default(),
            secrets: Objects::default(),
            config_maps: Objects::default(),
            namespaces: Objects::default(),
            proxy_fleets: Objects::default(),
            fleet_templates: Objects::default(),
            gateway: Table::default(),
            slices_of: Table::default(),
            default_classes: BTreeSet::new(),
            gateway_classes: BTreeSet::new(),
            gateways: BTreeSet::new(),
            grants: Table::default(),
            policies: Table::default(),
        }
    }

    /// Applies a change in amortized constant time.
    pub fn apply(&mut self, change: &Change) {
        if let Some(id) = change.object_id() {
            let new = if let Change::Put(new) = change { Some(&**new) } else { None };
            self.bytes = self.bytes + new.map_or(0, Object::size) - self.object(&id).map_or(0, |old| old.size());
            let mut detached = std::mem::take(&mut self.detached_policies);
            detached.update(self.object(&id).map(Arc::as_ref), new, self.time, |target| self.object(target).is_some());
            self.detached_policies = detached;
        }
        match change {
            Change::Settings(settings) => self.settings = Arc::new(settings.clone()),
            Change::Put(object) => {
                self.unlink(object.kind(), object.key());
                self.link(object);
                if let Object::Namespace(Namespace { metadata }) = &**object
                    && let Some(time) = metadata.deletion_timestamp
                {
                    self.owner_table.set_termination(metadata.name(), time);
                }
                match self.table(object.kind()) {
                    Some(table) => table.insert(object.key().clone(), Arc::clone(object)),
                    None => self.gateway.insert(object.id(), Arc::clone(object)),
                };
            }
            Change::Delete(reference) => {
                let Some(id) = ObjectId::of(reference) else { return };
                self.unlink(id.kind(), id.key());
                match self.table(id.kind()) {
                    Some(table) => table.remove(id.key()),
                    None => self.gateway.remove(&id),
                };
            }
        }
    }

    fn table(&mut self, kind: ObjectKind) -> Option<&mut Objects> {
        Some(match kind {
            ObjectKind::Ingress => &mut self.ingresses,
            ObjectKind::IngressClass => &mut self.classes,
            ObjectKind::Service => &mut self.services,
            ObjectKind::EndpointSlice => &mut self.slices,
            ObjectKind::Secret => &mut self.secrets,
            ObjectKind::ConfigMap => &mut self.config_maps,
            ObjectKind::Namespace => &mut self.namespaces,
            ObjectKind::ProxyFleet => &mut self.proxy_fleets,
            ObjectKind::ProxyFleetTemplate => &mut self.fleet_templates,
            _ => return None,
        })
    }

    fn link(&mut self, object: &Object) {
        match object {
            Object::EndpointSlice(slice) => {
                if let Some(service) = slice.service() {
                    self.slices_of.or_default(&service).insert(object.key().clone(), ());
                }
            }
            Object::IngressClass(class) if is_default_class(class) => {
                self.default_classes.insert(class.metadata.name().to_owned());
            }
            Object::Gateway(class) if class.kind() == ObjectKind::GatewayClass => {
                self.gateway_classes.insert(object.id());
            }
            Object::Gateway(gateway) if gateway.kind() == ObjectKind::Gateway => {
                self.gateways.insert(object.id());
            }
            Object::Gateway(policy) if policy.kind().is_policy() => {
                self.policies.or_default(&object.key().namespace).insert(object.id(), ());
            }
            Object::Gateway(grant) => {
                for pair in grant_pairs(grant) {
                    self.grants.or_default(&pair).insert(object.id(), ());
                }
            }
            _ => {}
        }
    }

    fn unlink(&mut self, kind: ObjectKind, key: &NamespacedName) {
        if kind == ObjectKind::IngressClass {
            self.default_classes.remove(&*key.name);
        }
        if kind == ObjectKind::GatewayClass {
            self.gateway_classes.remove(&ObjectId::new(kind, key.clone()));
        }
        if kind == ObjectKind::Gateway {
            self.gateways.remove(&ObjectId::new(kind, key.clone()));
        }
        if kind.is_policy() {
            self.policies.remove_nested(&key.namespace, &ObjectId::new(kind, key.clone()));
        }
        if kind == ObjectKind::ReferenceGrant {
            let id = ObjectId::new(kind, key.clone());
            let pairs = self.gateway_object(&id).map(grant_pairs).unwrap_or_default();
            for pair in pairs.iter() {
                self.grants.remove_nested(pair, &id);
            }
        }
        if kind == ObjectKind::EndpointSlice
            && let Some(service) = self.slice(key).and_then(EndpointSlice::service)
        {
            self.slices_of.remove_nested(&service, key);
        }
    }

    /// Returns the current settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the time that was last set, in Unix seconds.
    pub(crate) fn time(&self) -> u32 {
        self.time
    }

    pub(crate) fn set_time(&mut self, time: u32) {
        self.time = time;
    }

    /// Returns which namespace holds each host.
    pub fn owner_table(&self) -> &OwnerTable {
        &self.owner_table
    }

    pub(crate) fn owner_table_mut(&mut self) -> &mut OwnerTable {
        &mut self.owner_table
    }

    /// Returns the sum of [`Object::size`].
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn detached_policies(&self) -> &DetachedPolicies {
        &self.detached_policies
    }

    /// See [`DetachedPolicies::pop_expired`].
    pub(crate) fn pop_expired_warning(&mut self) -> Option<ObjectId> {
        self.detached_policies.pop_expired(self.time)
    }

    pub(crate) fn pinned_hosts(&self, ingress: &NamespacedName) -> Option<&BTreeSet<Domain>> {
        self.pinned_hosts.get(ingress)
    }

    /// Returns whether the hosts changed.
    pub(crate) fn pin_hosts(&mut self, ingress: &NamespacedName, hosts: BTreeSet<Domain>) -> bool {
        let new = (!hosts.is_empty()).then_some(hosts);
        self.pinned_hosts.set(ingress, new.clone()) != new
    }

    fn tables(&self) -> [&Objects; 9] {
        [
            &self.classes,
            &self.config_maps,
            &self.slices,
            &self.ingresses,
            &self.namespaces,
            &self.proxy_fleets,
            &self.fleet_templates,
            &self.secrets,
            &self.services,
        ]
    }

    /// Returns all objects, grouped by kind and sorted by namespace and name. Sorts on every call.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Object>> {
        let tables = self.tables().into_iter().flat_map(Table::sorted).map(|(_, object)| object);
        tables.chain(self.gateway_objects())
    }

    /// Returns the number of objects.
    pub fn len(&self) -> usize {
        self.tables().into_iter().map(Table::len).sum::<usize>() + self.gateway.len()
    }

    /// Returns whether there are no objects.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Looks up an object by reference.
    pub fn get(&self, reference: &ObjectRef) -> Option<&Arc<Object>> {
        self.object(&ObjectId::of(reference)?)
    }

    /// Looks up an object by ID.
    pub fn object(&self, id: &ObjectId) -> Option<&Arc<Object>> {
        let key = id.key();
        match id.kind() {
            ObjectKind::Ingress => self.ingresses.get(key),
            ObjectKind::IngressClass => self.classes.get(key),
            ObjectKind::Service => self.services.get(key),
            ObjectKind::EndpointSlice => self.slices.get(key),
            ObjectKind::Secret => self.secrets.get(key),
            ObjectKind::ConfigMap => self.config_maps.get(key),
            ObjectKind::Namespace => self.namespaces.get(key),
            ObjectKind::ProxyFleet => self.proxy_fleets.get(key),
            ObjectKind::ProxyFleetTemplate => self.fleet_templates.get(key),
            _ => self.gateway.get(id),
        }
    }

    /// Returns the names of all Ingresses, sorted.
    pub(crate) fn ingress_keys(&self) -> impl Iterator<Item = &NamespacedName> {
        self.ingresses.sorted().into_iter().map(|(key, _)| key)
    }

    /// Returns the names of all Services, sorted.
    pub(crate) fn service_keys(&self) -> impl Iterator<Item = &NamespacedName> {
        self.services.sorted().into_iter().map(|(key, _)| key)
    }

    /// Returns all Gateway API objects and RoutePolicies, sorted.
    pub fn gateway_objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.gateway.sorted().into_iter().map(|(_, object)| object)
    }

    pub(crate) fn gateway_object(&self, id: &ObjectId) -> Option<&GatewayObject> {
        match self.gateway.get(id).map(Arc::as_ref) {
            Some(Object::Gateway(o)) => Some(o),
            _ => None,
        }
    }

    pub(crate) fn gateway_class(&self, name: &str) -> Option<&GatewayObject> {
        self.gateway_object(&ObjectId::new(ObjectKind::GatewayClass, NamespacedName::new("", name)))
    }

    /// Returns the Gateways of all controllers, sorted.
    pub(crate) fn gateways(&self) -> impl Iterator<Item = &GatewayObject> {
        self.gateways.iter().filter_map(|id| self.gateway_object(id))
    }

    pub(crate) fn fleet_template_object(&self, key: &NamespacedName) -> Option<&Arc<Object>> {
        self.fleet_templates.get(key)
    }

    /// Returns the ReferenceGrants in namespace `to` that mention namespace `from`.
    pub(crate) fn grants(&self, from: &str, to: &str) -> Vec<&GatewayObject> {
        let ids = self.grants.get(&NamespacedName::new(from, to)).into_iter().flat_map(SmallSet::keys);
        ids.filter_map(|id| self.gateway_object(id)).collect()
    }

    /// Returns the RoutePolicies of a namespace, sorted by name.
    pub(crate) fn route_policies(&self, namespace: &str) -> Vec<&Arc<Object>> {
        let ids = self.policies(namespace).filter(|id| id.kind() == ObjectKind::RoutePolicy);
        ids.filter_map(|id| self.gateway.get(id)).collect()
    }

    /// Returns the RoutePolicies and BackendTLSPolicies of a namespace.
    pub(crate) fn policies(&self, namespace: &str) -> impl Iterator<Item = &ObjectId> {
        self.policies.get(&namespace.into()).into_iter().flat_map(SmallSet::keys)
    }

    pub(crate) fn ingress(&self, key: &NamespacedName) -> Option<&Ingress> {
        match self.ingresses.get(key).map(Arc::as_ref) {
            Some(Object::Ingress(o)) => Some(o),
            _ => None,
        }
    }

    pub(crate) fn class(&self, name: &str) -> Option<&IngressClass> {
        match self.classes.get(&NamespacedName::new("", name)).map(Arc::as_ref) {
            Some(Object::IngressClass(o)) => Some(o),
            _ => None,
        }
    }

    /// Returns all IngressClasses and GatewayClasses.
    pub(crate) fn classes(&self) -> impl Iterator<Item = &Object> {
        let ingress = self.classes.sorted().into_iter().map(|(_, class)| class.as_ref());
        ingress.chain(self.gateway_classes.iter().filter_map(|id| self.gateway.get(id)).map(Arc::as_ref))
    }

    pub(crate) fn proxy_fleet(&self, name: &FleetName) -> Option<&ProxyFleet> {
        match self.proxy_fleets.get(name.key()).map(Arc::as_ref) {
            Some(Object::ProxyFleet(o)) => Some(o),
            _ => None,
        }
    }

    /// Returns the fleets in the settings and all ProxyFleets, including rejected ones.
    pub(crate) fn fleet_names(&self) -> BTreeSet<FleetName> {
        let objects = self.proxy_fleets.sorted().into_iter().map(|(key, _)| FleetName::of(key));
        self.settings.fleets.keys().cloned().chain(objects).collect()
    }

    /// Returns the default class. As in API server admission, the newest wins, then the first by name.
    pub(crate) fn default_class(&self) -> Option<&IngressClass> {
        let classes = self.default_classes.iter().filter_map(|name| self.class(name));
        classes.min_by_key(|c| (std::cmp::Reverse(c.metadata.creation_timestamp), c.metadata.key.clone()))
    }

    pub(crate) fn service(&self, key: &NamespacedName) -> Option<&Service> {
        match self.services.get(key).map(Arc::as_ref) {
            Some(Object::Service(o)) => Some(o),
            _ => None,
        }
    }

    /// Replaces the name of a Service with the stored copy, if there is one. The value is equal, so this is not a read.
    pub(crate) fn share_service_name(&self, name: &mut NamespacedName) {
        if let Some(stored) = self.services.key(name) {
            name.clone_from(stored);
        }
    }

    pub(crate) fn slice(&self, key: &NamespacedName) -> Option<&EndpointSlice> {
        match self.slices.get(key).map(Arc::as_ref) {
            Some(Object::EndpointSlice(o)) => Some(o),
            _ => None,
        }
    }

    pub(crate) fn slices_of(&self, service: &NamespacedName) -> impl Iterator<Item = &EndpointSlice> {
        self.slices_of.get(service).into_iter().flat_map(SmallSet::keys).filter_map(|key| self.slice(key))
    }

    pub(crate) fn secret(&self, key: &NamespacedName) -> Option<&Secret> {
        match self.secrets.get(key).map(Arc::as_ref) {
            Some(Object::Secret(o)) => Some(o),
            _ => None,
        }
    }

    /// Returns whether a Secret is in [`Settings::acme_namespace`].
    pub(crate) fn is_acme_secret(&self, key: &NamespacedName) -> bool {
        self.settings.acme_namespace.as_deref() == Some(&*key.namespace)
    }

    /// Returns the names of the Secrets in [`Settings::acme_namespace`], sorted.
    pub(crate) fn acme_secrets(&self) -> impl Iterator<Item = &NamespacedName> {
        let secrets = self.settings.acme_namespace.iter().flat_map(|_| self.secrets.sorted());
        secrets.map(|(key, _)| key).filter(|key| self.is_acme_secret(key))
    }

    /// Looks up a ConfigMap.
    pub fn config_map(&self, key: &NamespacedName) -> Option<&ConfigMap> {
        match self.config_maps.get(key).map(Arc::as_ref) {
            Some(Object::ConfigMap(o)) => Some(o),
            _ => None,
        }
    }

    /// Looks up a Namespace.
    pub fn namespace(&self, name: &str) -> Option<&Namespace> {
        match self.namespaces.get(&NamespacedName::new("", name)).map(Arc::as_ref) {
            Some(Object::Namespace(o)) => Some(o),
            _ => None,
        }
    }
}

/// Returns the source and target namespaces of a ReferenceGrant, each pair as one name.
pub(crate) fn grant_pairs(grant: &GatewayObject) -> Vec<NamespacedName> {
    match &grant.spec {
        GatewayObjectSpec::ReferenceGrant(spec) => {
            spec.from.iter().map(|from| NamespacedName::new(&from.namespace, grant.metadata.namespace())).collect()
        }
        _ => Vec::new(),
    }
}

fn is_default_class(class: &IngressClass) -> bool {
    class.metadata.annotations.get(DEFAULT_CLASS) == Some("true")
}
