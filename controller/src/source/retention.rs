//! Bounds the data of Secrets and ConfigMaps that the controller holds (ADR 0016).
//!
//! A source passes each object through [`Retention::filter`], which drops its data if its namespace has no room. After
//! each translation, [`Retention::review`] finds the objects that must be read again because their use has changed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use translate::objects::Budget;
use translate::{Engine, Object, ObjectId, ObjectKind};

/// Smaller objects would shrink no further.
const DROPPED_BYTES_MIN: usize = 256;

/// The limits for unused data, per namespace and in total. An object above [`Object::ORDINARY_DATA_BYTES`] is held only
/// within an eighth of them. They are high because at startup all certificates are unused.
const UNUSED_BYTES_MAX: usize = 32 << 20;
const ALL_UNUSED_BYTES_MAX: usize = 256 << 20;

/// The latest version of an object that its source has seen.
#[derive(Clone, Copy, Debug)]
struct Entry {
    bytes: usize,
    is_held: bool,
}

/// The data that is held for one namespace.
#[derive(Debug, Default)]
struct Account {
    used: usize,
    unused: usize,
    /// The largest budget of the namespace in any fleet, which limits `used`.
    budget: u64,
    /// The objects that are in use but have no room.
    waiting: BTreeSet<ObjectId>,
}

#[derive(Debug, Default)]
struct State {
    entries: HashMap<ObjectId, Entry>,
    /// What translation refers to, whether or not it exists.
    in_use: HashSet<ObjectId>,
    accounts: HashMap<String, Account>,
    all_unused: usize,
    /// The objects that the first translation lacked, until they arrive. `None` before that translation.
    awaited: Option<HashSet<ObjectId>>,
}

/// The accounts of all namespaces, shared by the sources and the pipeline.
#[derive(Debug, Default)]
pub struct Retention(Mutex<State>);

impl Retention {
    /// Returns whether objects of a kind have data that can be dropped.
    pub(super) fn applies_to(kind: ObjectKind) -> bool {
        matches!(kind, ObjectKind::Secret | ObjectKind::ConfigMap)
    }

    /// Returns the object to store for a new version: `object` itself, or a copy without data.
    pub(super) fn filter(&self, object: Arc<Object>) -> Arc<Object> {
        if !Retention::applies_to(object.kind()) || object.is_data_dropped() {
            return object;
        }
        let id = object.id();
        let bytes = object.size();
        let mut state = self.0.lock();
        let has_not_grown = state.take(&id).is_some_and(|old| old.is_held && bytes <= old.bytes);
        let is_held = has_not_grown || state.has_room(&id, bytes);
        state.put(&id, Entry { bytes, is_held });
        if is_held {
            return object;
        }
        state.stop_awaiting(&id);
        Arc::new(object.without_data())
    }

    /// Removes an object that was filtered but will not reach translation.
    pub(super) fn forget(&self, id: &ObjectId) {
        self.0.lock().take(id);
    }

    /// Updates the accounts after a translation. `changed` has the changed objects, and `references` those whose
    /// use may have changed. Returns the objects that their source must read and filter again.
    pub(super) fn review(
        &self,
        engine: &Engine,
        changed: &[ObjectId],
        references: BTreeSet<ObjectId>,
    ) -> Vec<ObjectId> {
        let mut state = self.0.lock();
        let mut ids = references;
        for id in changed.iter().filter(|id| Retention::applies_to(id.kind())) {
            state.stop_awaiting(id);
            ids.insert(id.clone());
        }
        let acme_namespace = engine.cluster().settings().acme_namespace.as_deref();
        ids.retain(|id| id.kind() != ObjectKind::Secret || Some(&*id.key().namespace) != acme_namespace);

        // What is no longer used goes first, because it makes room.
        let (mut used, unused): (BTreeSet<_>, BTreeSet<_>) = ids.into_iter().partition(|id| engine.refers_to(id));
        let namespaces: BTreeSet<&str> = used.iter().chain(&unused).map(|id| &*id.key().namespace).collect();
        let mut waiting = Vec::new();
        if changed.iter().any(|id| matches!(id.kind(), ObjectKind::ProxyFleet | ObjectKind::ProxyFleetTemplate)) {
            waiting.extend(state.accounts.values().flat_map(|account| &account.waiting).cloned());
        } else {
            let accounts = namespaces.into_iter().filter_map(|namespace| state.accounts.get(namespace));
            waiting.extend(accounts.flat_map(|account| &account.waiting).cloned());
        }
        used.extend(waiting.into_iter().filter(|id| !unused.contains(id)));
        let mut reloads = Vec::new();
        for id in unused.into_iter().chain(used) {
            let has_changed = state.review(engine, &id);
            reloads.extend(has_changed.then_some(id));
        }
        state.awaited.get_or_insert_with(|| reloads.iter().filter(|id| engine.refers_to(id)).cloned().collect());
        reloads
    }

    /// Returns whether data that the first translation lacked is still being read. Agents must not get that
    /// translation.
    pub(super) fn is_loading(&self) -> bool {
        self.0.lock().awaited.as_ref().is_some_and(|awaited| !awaited.is_empty())
    }
}

impl State {
    /// Returns whether the data of an object must now be loaded or dropped.
    fn review(&mut self, engine: &Engine, id: &ObjectId) -> bool {
        let known = self.take(id);
        let is_used = engine.refers_to(id);
        if is_used {
            self.in_use.insert(id.clone());
        } else {
            self.in_use.remove(id);
            self.stop_awaiting(id);
        }
        let Some(object) = engine.cluster().object(id) else { return false };
        let old = known.unwrap_or_else(|| Entry { bytes: object.size(), is_held: !object.is_data_dropped() });
        let namespace = &id.key().namespace;
        self.accounts.entry(namespace.to_string()).or_default().budget = engine.largest_budget(namespace);
        let has_room = self.has_room(id, old.bytes);
        let is_held = if is_used { old.is_held || has_room } else { old.is_held && has_room };
        self.put(id, Entry { is_held, ..old });
        is_held != old.is_held
    }

    fn stop_awaiting(&mut self, id: &ObjectId) {
        if let Some(awaited) = &mut self.awaited {
            awaited.remove(id);
        }
    }

    /// Returns whether an object that is not in the accounts can be held. Large ones leave room for certificates.
    fn has_room(&self, id: &ObjectId, bytes: usize) -> bool {
        let empty = Account::default();
        let account = self.accounts.get(&*id.key().namespace).unwrap_or(&empty);
        let is_large = bytes > Object::ORDINARY_DATA_BYTES;
        if bytes < DROPPED_BYTES_MIN {
            true
        } else if self.in_use.contains(id) {
            let budget = account.budget.max(Budget::NAMESPACE_BYTES);
            (account.used + bytes) as u64 <= if is_large { budget / 2 } else { budget }
        } else {
            let share = if is_large { 8 } else { 1 };
            account.unused + bytes <= UNUSED_BYTES_MAX / share
                && self.all_unused + bytes <= ALL_UNUSED_BYTES_MAX / share
        }
    }

    /// Removes an object from the accounts.
    fn take(&mut self, id: &ObjectId) -> Option<Entry> {
        let entry = self.entries.remove(id)?;
        let namespace = &*id.key().namespace;
        let account = self.accounts.get_mut(namespace)?;
        if !entry.is_held {
            account.waiting.remove(id);
        } else if self.in_use.contains(id) {
            account.used -= entry.bytes;
        } else {
            account.unused -= entry.bytes;
            self.all_unused -= entry.bytes;
        }
        // A raised budget is kept for the next version of the object.
        if account.used + account.unused == 0 && account.waiting.is_empty() && account.budget <= Budget::NAMESPACE_BYTES
        {
            self.accounts.remove(namespace);
        }
        Some(entry)
    }

    fn put(&mut self, id: &ObjectId, entry: Entry) {
        self.entries.insert(id.clone(), entry);
        let account = self.accounts.entry(id.key().namespace.to_string()).or_default();
        match (self.in_use.contains(id), entry.is_held) {
            (true, true) => account.used += entry.bytes,
            (true, false) => drop(account.waiting.insert(id.clone())),
            (false, true) => {
                account.unused += entry.bytes;
                self.all_unused += entry.bytes;
            }
            (false, false) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use translate::{Change, Settings};

    use super::*;

    const MIB: usize = 1 << 20;

    /// A source that reloads at once.
    struct Fixture {
        retention: Retention,
        engine: Engine,
        whole: HashMap<ObjectId, Arc<Object>>,
    }

    impl Fixture {
        fn new() -> Fixture {
            Fixture {
                retention: Retention::default(),
                engine: Engine::new(Settings::local(80, 443)),
                whole: HashMap::new(),
            }
        }

        fn put(&mut self, values: impl IntoIterator<Item = Value>) {
            let objects: Vec<_> =
                values.into_iter().map(|value| Arc::new(Object::from_value(value).unwrap())).collect();
            let mut ids: Vec<_> = objects.iter().map(|object| object.id()).collect();
            self.whole.extend(ids.iter().cloned().zip(objects));
            while !ids.is_empty() {
                let filtered = ids.iter().map(|id| self.retention.filter(Arc::clone(&self.whole[id])));
                self.engine.apply(filtered.map(Change::Put).collect());
                let references = self.engine.take_changed_references();
                ids = self.retention.review(&self.engine, &ids, references);
            }
        }

        fn held(&self) -> Vec<&str> {
            let held =
                self.engine.cluster().iter().filter(|object| object.data_bytes() > 0 && !object.is_data_dropped());
            held.map(|object| object.metadata().name()).collect()
        }
    }

    fn config_map(namespace: &str, name: &str, bytes: usize) -> Value {
        let metadata = json!({"namespace": namespace, "name": name});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"ca.crt": "x".repeat(bytes)}})
    }

    /// Returns an Ingress in namespace `a` that refers to a ConfigMap.
    fn user(name: &str, config_map: &str) -> Value {
        let annotations = json!({"nginx.ingress.kubernetes.io/custom-headers": config_map});
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"namespace": "a", "name": name, "annotations": annotations},
            "spec": {"ingressClassName": "nginx", "rules": [{"host": "a.io"}]},
        })
    }

    #[test]
    fn unused_data_is_held_only_up_to_a_limit_and_follows_its_references() {
        let mut fixture = Fixture::new();
        fixture.put(["c0", "c1", "c2"].map(|name| config_map("a", name, 3 * MIB)));
        fixture.put([config_map("a", "small", 4 << 10), config_map("b", "other", 3 * MIB)]);
        assert_eq!(fixture.held(), ["c0", "small", "other"]);
        fixture.put([user("i", "c2")]);
        assert_eq!(fixture.held(), ["c0", "c2", "small", "other"]);
        fixture.put([user("i", "c1")]);
        assert_eq!(fixture.held(), ["c0", "c1", "small", "other"]);
    }

    #[test]
    fn a_reference_from_another_namespace_counts_only_while_it_is_granted() {
        const GATEWAY_API: &str = "gateway.networking.k8s.io";
        let object = |group: &str, kind: &str, namespace: &str, spec: Value| {
            let metadata = json!({"namespace": namespace, "name": "x"});
            json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": metadata, "spec": spec})
        };
        let to = |kind: &str| json!([{"group": "", "kind": kind, "namespace": "b", "name": "large"}]);
        let gateway = |certificates: Value, tls: Value| {
            let listener =
                json!({"name": "l", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": certificates}});
            let spec = json!({"gatewayClassName": "scalws", "listeners": [listener], "tls": tls});
            object(GATEWAY_API, "Gateway", "a", spec)
        };
        let own = json!([{"name": "own"}]);
        let client_ca = |kind| json!({"frontend": {"default": {"validation": {"caCertificateRefs": to(kind)}}}});
        let mut ingress = user("i", "none");
        ingress["metadata"]["annotations"] = json!({"nginx.ingress.kubernetes.io/auth-tls-secret": "b/large"});
        for (kind, group, referrer) in [
            ("Secret", "networking.k8s.io", ingress),
            ("Secret", GATEWAY_API, gateway(to("Secret"), json!({}))),
            (
                "Secret",
                GATEWAY_API,
                gateway(own.clone(), json!({"backend": {"clientCertificateRef": to("Secret")[0]}})),
            ),
            ("Secret", GATEWAY_API, gateway(own.clone(), client_ca("Secret"))),
            ("ConfigMap", GATEWAY_API, gateway(own, client_ca("ConfigMap"))),
        ] {
            let grant = |name: &str| {
                let from = json!([{"group": group, "kind": referrer["kind"], "namespace": "a"}]);
                let to = json!([{"group": "", "kind": kind, "name": name}]);
                object(GATEWAY_API, "ReferenceGrant", "b", json!({"from": from, "to": to}))
            };
            // Too large to be held while it is unused.
            let mut large = config_map("b", "large", 6 * MIB);
            large["kind"] = json!(kind);
            let mut fixture = Fixture::new();
            fixture.put([large, referrer.clone()]);
            assert!(fixture.held().is_empty(), "{referrer}");
            fixture.put([grant("large")]);
            assert_eq!(fixture.held(), ["large"], "{referrer}");
            fixture.put([grant("another")]);
            assert!(fixture.held().is_empty(), "{referrer}");
        }
    }

    #[test]
    fn annotations_count_as_data() {
        let mut annotated = config_map("a", "c", 1);
        annotated["metadata"]["annotations"] = json!({"a": "x".repeat(5 * MIB)});
        let object = Retention::default().filter(Arc::new(Object::from_value(annotated).unwrap()));
        assert_eq!(object.metadata().annotations.iter().count(), 0);
    }

    #[test]
    fn used_data_is_bounded_too_and_is_loaded_when_there_is_room() {
        let mut fixture = Fixture::new();
        fixture.put(["c0", "c1"].into_iter().flat_map(|name| [config_map("a", name, 33 * MIB), user(name, name)]));
        assert_eq!(fixture.held(), ["c0"]);
        fixture.put([user("c0", "none")]);
        assert_eq!(fixture.held(), ["c1"]);
    }
}
