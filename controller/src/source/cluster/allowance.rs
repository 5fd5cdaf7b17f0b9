//! Bounds the objects of one kind that a cache holds for each namespace (ADR 0016).
//!
//! Budgets apply only in translation, and a cache holds an object whether or not it is served.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use translate::collections::Table;
use translate::{NamespacedName, Object, ObjectKind};

use crate::source::retention::Retention;
use crate::source::stored::Stored;

/// The chart's memory limit. A lower one does not lower the allowance.
const MEMORY_BYTES_MIN: u64 = 1 << 30;
/// What an object takes in the cache and in translation, beside [`Object::size`].
const OBJECT_BYTES: usize = 1 << 10;
/// The number of refused objects of a namespace that the cache remembers and reports.
const REFUSED_MAX: usize = 256;

/// Why an object is not held.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The cache keeps the name of the object, with this message for its owner.
    Reported(String),
    /// The cache keeps nothing, so only a list finds the object again.
    Ignored,
}

/// The objects of one namespace, with their sizes.
#[derive(Debug, Default)]
struct Account {
    held: Table<NamespacedName, usize>,
    /// The sum of `held`.
    bytes: usize,
    /// The held objects by creation time, during the first list.
    by_age: BTreeSet<(i64, NamespacedName)>,
    refused: BTreeMap<NamespacedName, usize>,
    /// Whether an object was ignored since the latest list began.
    is_incomplete: bool,
}

/// The accounts of all namespaces for one kind.
#[derive(Debug)]
pub(super) struct Allowance {
    kind: &'static str,
    /// The limit for new objects, in bytes.
    limit: usize,
    accounts: HashMap<String, Account>,
    /// Refused objects for which there is room again.
    reloads: Vec<NamespacedName>,
}

impl Allowance {
    /// Derives the limit from the memory limit of the process.
    pub(super) fn new(kind: &'static str, memory_bytes: Option<u64>) -> Allowance {
        let divisor = match kind {
            "EndpointSlice" => 16,
            "Ingress" | "HTTPRoute" | "GRPCRoute" | "Service" | "Secret" | "ConfigMap" => 32,
            _ => 128,
        };
        let limit = usize::try_from(memory_bytes.unwrap_or(0).max(MEMORY_BYTES_MIN) / divisor).unwrap_or(1 << 30);
        Allowance { kind, limit, accounts: HashMap::new(), reloads: Vec::new() }
    }

    /// Returns the limit for held objects that grow. It is higher, so that new objects cannot stop their updates.
    fn edit_limit(&self) -> usize {
        self.limit + self.limit / 4
    }

    fn size(&self, object: Option<&Object>) -> usize {
        // The data is left to `Retention`, so a certificate can always be renewed.
        let own = object.filter(|object| !Retention::applies_to(object.kind())).map_or(0, Object::size);
        let status = if ObjectKind::parse(self.kind).is_some_and(Stored::has_status) { OBJECT_BYTES } else { 0 };
        OBJECT_BYTES + own.max(status)
    }

    /// Accounts for a new version of an object, which is `None` if it is invalid.
    ///
    /// # Errors
    /// Fails if there is no room. The previous version then stays in the account.
    pub(super) fn admit(&mut self, key: &NamespacedName, object: Option<&Object>) -> Result<(), Refusal> {
        let bytes = self.size(object);
        let edit_limit = self.edit_limit();
        let account = self.accounts.entry(key.namespace.to_string()).or_default();
        let limit = if account.held.contains_key(key) { edit_limit } else { self.limit };
        let old = account.held.get(key).copied().unwrap_or(0);
        // The cache keeps the last valid version.
        let bytes = if object.is_some() { bytes } else { bytes.max(old) };
        if bytes > old && account.bytes - old + bytes > limit {
            return Err(account.refuse(key, bytes, self.limit));
        }
        account.hold(key, bytes);
        if bytes < old {
            self.reloads.extend(account.with_room(self.limit));
        }
        Ok(())
    }

    /// Accounts for an object of the first list, and returns the newest objects that no longer fit, which may include
    /// it.
    ///
    /// A list is sorted by name. Without this, new objects could displace those that were served before a restart.
    pub(super) fn admit_by_age(
        &mut self,
        key: &NamespacedName,
        object: Option<&Object>,
    ) -> Vec<(NamespacedName, Refusal)> {
        let bytes = self.size(object);
        let edit_limit = self.edit_limit();
        let account = self.accounts.entry(key.namespace.to_string()).or_default();
        account.hold(key, bytes);
        account.by_age.insert((object.map_or(i64::MAX, |object| object.metadata().creation_timestamp), key.clone()));
        let mut displaced = Vec::new();
        while account.bytes > edit_limit {
            let Some((_, newest)) = account.by_age.pop_last() else { break };
            let Some(bytes) = account.held.remove(&newest) else { continue };
            account.bytes -= bytes;
            displaced.push((newest.clone(), account.refuse(&newest, bytes, self.limit)));
        }
        displaced
    }

    pub(super) fn remove(&mut self, key: &NamespacedName) {
        let Some(account) = self.accounts.get_mut(&*key.namespace) else { return };
        account.refused.remove(key);
        if let Some(bytes) = account.held.remove(key) {
            account.bytes -= bytes;
            self.reloads.extend(account.with_room(self.limit));
        }
        if account.held.is_empty() && account.refused.is_empty() && !account.is_incomplete {
            self.accounts.remove(&*key.namespace);
        }
    }

    pub(super) fn begin_list(&mut self) {
        self.accounts.values_mut().for_each(|account| account.is_incomplete = false);
    }

    /// Removes the objects that a list no longer has.
    pub(super) fn end_list(&mut self, exists: impl Fn(&NamespacedName) -> bool) {
        let mut gone = Vec::new();
        for account in self.accounts.values_mut() {
            account.by_age.clear();
            let held = account.held.sorted().into_iter().map(|(key, _)| key);
            gone.extend(account.refused.keys().chain(held).filter(|key| !exists(key)).cloned());
        }
        for key in gone.iter() {
            self.remove(key);
        }
    }

    /// Returns whether the cache lacks objects of a namespace because it has ignored them.
    pub(super) fn is_incomplete(&self, namespace: &str) -> bool {
        self.accounts.get(namespace).is_some_and(|account| account.is_incomplete)
    }

    /// Returns whether a list could hold or report objects that were ignored.
    pub(super) fn needs_list(&self) -> bool {
        self.accounts.values().any(|account| account.is_incomplete && account.refused.len() < REFUSED_MAX)
    }

    /// Takes the names of the objects to read again.
    pub(super) fn take_reloads(&mut self) -> Vec<NamespacedName> {
        std::mem::take(&mut self.reloads)
    }
}

impl Account {
    fn hold(&mut self, key: &NamespacedName, bytes: usize) {
        self.refused.remove(key);
        self.bytes += bytes;
        self.bytes -= self.held.insert(key.clone(), bytes).unwrap_or(0);
    }

    fn refuse(&mut self, key: &NamespacedName, bytes: usize, limit: usize) -> Refusal {
        if self.refused.len() >= REFUSED_MAX && !self.refused.contains_key(key) && !self.held.contains_key(key) {
            self.is_incomplete = true;
            return Refusal::Ignored;
        }
        self.refused.insert(key.clone(), bytes);
        Refusal::Reported(format!(
            "it takes {} KiB in the controller, and the objects of this kind in namespace {} have less than that left \
             of their {} MiB; remove or shrink some, or raise the memory limit of the controller",
            bytes.div_ceil(1 << 10),
            key.namespace,
            limit >> 20
        ))
    }

    /// Returns the refused objects that fit now.
    fn with_room(&self, limit: usize) -> impl Iterator<Item = NamespacedName> {
        let mut room = limit.saturating_sub(self.bytes);
        self.refused.iter().filter_map(move |(key, bytes)| {
            room = room.checked_sub(*bytes)?;
            Some(key.clone())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::super::{Event, Item, KINDS, KindWatch, Moment, ObjectVersion, Output, State, Timing, Uid, Version};
    use super::*;

    const END: Event = Event::Bookmark { version: Version::Number(0), initial_end: true };

    /// Returns an object as an API server sends it, with the labels of a Helm chart.
    fn ordinary(kind: &str) -> Value {
        let labels = ["name", "instance", "version", "managed-by", "component", "part-of"];
        let labels = labels.map(|name| (format!("app.kubernetes.io/{name}"), "application-12345"));
        let name = "application-12345";
        let host = "application-12345.apps.example.com";
        let path =
            json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}});
        let mut value = match kind {
            "Ingress" => json!({"spec": {
                "tls": [{"hosts": [host], "secretName": name}], "rules": [{"host": host, "http": {"paths": [path]}}],
            }}),
            "HTTPRoute" => json!({"spec": {
                "parentRefs": [{"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "shared"}],
                "hostnames": [host],
                "rules": [{
                    "matches": [{"path": {"type": "PathPrefix", "value": "/"}}],
                    "backendRefs": [{"group": "", "kind": "Service", "name": name, "port": 80, "weight": 1}],
                }],
            }}),
            "Service" => json!({"spec": {"ports": [{"port": 80}]}}),
            "EndpointSlice" => {
                json!({"addressType": "IPv4", "endpoints": vec![json!({"addresses": ["10.0.0.1"]}); 20]})
            }
            _ => json!({"stringData": {"tls.crt": "x".repeat(6_000)}}),
        };
        let known = KINDS.iter().find(|known| known.name == kind).unwrap();
        value["apiVersion"] = known.api_version(known.versions[0]).into();
        value["kind"] = kind.into();
        value["metadata"] = json!({"namespace": "a", "name": name, "labels": BTreeMap::from(labels)});
        value
    }

    #[test]
    fn ten_thousand_ordinary_objects_of_each_kind_fit_and_a_flood_does_not() {
        for kind in ["Ingress", "HTTPRoute", "Service", "EndpointSlice", "Secret"] {
            let object = Object::from_value(ordinary(kind)).unwrap();
            let mut allowance = Allowance::new(kind, None);
            let mut admit = |namespace, number: usize| {
                allowance.admit(&NamespacedName::new(namespace, number.to_string()), Some(&object))
            };
            let held = (0..40_000).take_while(|number| admit("a", *number).is_ok()).count();
            assert!((10_000..40_000).contains(&held), "{held} of {kind}");
            assert_eq!(admit("b", 0), Ok(()));
        }
    }

    /// Returns a watch of Services that has room for 8 new ones per namespace, and 10 after a restart.
    fn watch() -> KindWatch {
        let kind = KINDS.iter().find(|kind| kind.name == "Service").unwrap();
        let mut watch = KindWatch::new(kind, Timing::default(), Moment::default());
        watch.cache.allowance = Some(Allowance { limit: 8 * OBJECT_BYTES, ..Allowance::new("Service", None) });
        watch
    }

    /// Higher numbers are newer, and sort first by name.
    fn version(number: u64) -> ObjectVersion {
        let key = NamespacedName::new("a", format!("s{}", 9_999 - number));
        ObjectVersion { key, uid: Uid::from("u"), version: Version::Number(1 + number) }
    }

    fn put(number: u64, annotation_bytes: usize) -> Event {
        let ObjectVersion { key, uid, .. } = version(number);
        let created = format!("2024-01-01T00:{:02}:{:02}Z", number / 60, number % 60);
        let mut metadata = json!({"namespace": "a", "name": key.name.as_str(), "creationTimestamp": created});
        if annotation_bytes > 0 {
            metadata["annotations"] = json!({"a": "x".repeat(annotation_bytes)});
        }
        let value = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {}});
        let object = Ok(Arc::new(Object::from_value(value).unwrap()));
        let version = Version::Number(1 + number + annotation_bytes as u64);
        Event::Put(Item { key, uid, version, written: None, writer: None, object, stored: None })
    }

    fn list(watch: &mut KindWatch, numbers: Range<u64>) {
        watch.events(Moment::default(), numbers.rev().map(|number| put(number, 0)).chain([END]).collect());
    }

    fn held(watch: &KindWatch) -> BTreeSet<u64> {
        watch.cache.objects().map(|object| 9_999 - object.key().name[1..].parse::<u64>().unwrap()).collect()
    }

    #[test]
    fn a_flood_takes_bounded_room_and_stops_no_update_or_verification() {
        let mut watch = watch();
        list(&mut watch, 0..2);
        watch.events(Moment::default(), (2..600).map(|number| put(number, 0)).chain([put(0, 1_000)]).collect());
        assert_eq!((held(&watch), watch.objects()), ((0..8).collect(), 8 + REFUSED_MAX));
        assert!(watch.cache.objects().any(|object| object.size() > 1_000), "the edit was refused");

        watch.take();
        watch.verify(Moment::default(), 1);
        let mut versions: Vec<_> = (0..600).map(version).collect();
        versions[0].version = Version::Number(1_001);
        watch.verification_page(Moment::default(), versions, Version::Number(1_001), None);
        assert!(watch.take().iter().any(|output| matches!(output, Output::Synced(1))));
    }

    #[test]
    fn an_endpoint_slice_whose_update_is_refused_loses_its_old_addresses() {
        let kind = KINDS.iter().find(|kind| kind.name == "EndpointSlice").unwrap();
        let mut watch = KindWatch::new(kind, Timing::default(), Moment::default());
        watch.cache.allowance = Some(Allowance { limit: 8 * OBJECT_BYTES, ..Allowance::new(kind.name, None) });
        let with_endpoints = |count: u64| {
            let mut value = ordinary(kind.name);
            value["endpoints"] =
                (0..count).map(|n| json!({"addresses": [format!("10.0.{}.{}", n / 256, n % 256)]})).collect();
            let object = Arc::new(Object::from_value(value).unwrap());
            let key = object.key().clone();
            let version = Version::Number(count);
            Event::Put(Item {
                key,
                uid: Uid::from("u"),
                version,
                written: None,
                writer: None,
                object: Ok(object),
                stored: None,
            })
        };
        watch.events(Moment::default(), vec![with_endpoints(1), END]);
        assert_eq!(watch.cache.objects().count(), 1);
        watch.events(Moment::default(), vec![with_endpoints(1_000)]);
        assert_eq!(watch.cache.objects().count(), 0);
    }

    #[test]
    fn a_restart_holds_the_oldest_objects_and_a_later_list_displaces_none() {
        let mut watch = watch();
        list(&mut watch, 5..600);
        assert_eq!((held(&watch), watch.objects()), ((5..15).collect(), 10 + REFUSED_MAX));
        watch.list(Moment::default());
        list(&mut watch, 0..600);
        assert_eq!((held(&watch), watch.objects()), ((5..15).collect(), 10 + REFUSED_MAX));
    }

    #[test]
    fn an_ignored_object_is_listed_once_the_flood_is_deleted() {
        let mut watch = watch();
        list(&mut watch, 0..1);
        watch.events(Moment::default(), (1..600).map(|number| put(number, 0)).collect());
        watch.events(Moment::default(), (1..599).map(|number| Event::Deleted(version(number))).collect());
        watch.tick(Moment { now_ms: watch.wake_at().unwrap(), jitter: 0 });
        assert_eq!(watch.state(), State::Listing);
        watch.events(Moment::default(), vec![put(599, 0), put(0, 0), END]);
        assert_eq!(held(&watch), [0, 599].into());
        assert!(!watch.cache.needs_list());
    }
}
