//! A claim that an edit added is newer than its object. These dates record how much newer (ADR 0087).

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use config::{Domain, ListenerName};

use crate::fleet_name::FleetName;
use crate::objects::{NamespacedName, Object, ObjectId};

/// The fleet, host and port of a claim. An Ingress has no port, because it claims HTTP and HTTPS together.
pub(crate) type ClaimKey = (FleetName, Domain, Option<ListenerName>);

/// The dates of the claims of one object, in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectDates {
    uid: Box<str>,
    claims: BTreeMap<ClaimKey, i64>,
    /// The date of its namespace. Only [`ClaimDates::of`] sets it.
    all: Option<i64>,
}

impl ObjectDates {
    pub(crate) fn get(&self, fleet: &FleetName, host: &Domain, port: Option<ListenerName>) -> Option<i64> {
        self.claims.get(&(fleet.clone(), host.clone(), port)).copied().max(self.all)
    }

    /// Returns whether the claim of an Ingress has a date of its own.
    pub(crate) fn has(&self, fleet: &FleetName, host: &Domain) -> bool {
        self.claims.contains_key(&(fleet.clone(), host.clone(), None))
    }
}

/// The dates of all claims that would otherwise take a host by means of an edit. It is an input of translation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimDates {
    objects: BTreeMap<ObjectId, Arc<ObjectDates>>,
    /// One date for all claims of a namespace whose own dates were too many to store.
    namespaces: BTreeMap<Box<str>, i64>,
}

impl ClaimDates {
    /// Returns whether no claim has a date.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.namespaces.is_empty()
    }

    pub(crate) fn of(&self, object: &Object) -> Option<Arc<ObjectDates>> {
        if self.is_empty() {
            return None;
        }
        let own = self.objects.get(&object.id()).filter(|dates| dates.uid == object.metadata().uid);
        match self.namespaces.get(object.metadata().namespace()) {
            Some(all) => {
                Some(Arc::new(ObjectDates { all: Some(*all), ..own.map(Arc::as_ref).cloned().unwrap_or_default() }))
            }
            None => own.cloned(),
        }
    }

    pub(crate) fn has(&self, id: &ObjectId, claim: &ClaimKey) -> bool {
        self.objects.get(id).is_some_and(|dates| dates.claims.contains_key(claim))
    }

    /// Returns whether an object or Namespace has dates.
    pub(crate) fn mentions(&self, id: &ObjectId) -> bool {
        self.objects.contains_key(id) || id.kind() == "Namespace" && self.namespaces.contains_key(&*id.key().name)
    }

    /// Dates a claim, unless it already has a later date.
    pub(crate) fn insert(&mut self, id: &ObjectId, uid: &str, claim: ClaimKey, date: i64) {
        let dates = Arc::make_mut(self.objects.entry(id.clone()).or_default());
        if *dates.uid != *uid {
            *dates = ObjectDates { uid: uid.into(), ..ObjectDates::default() };
        }
        let known = dates.claims.entry(claim).or_insert(date);
        *known = date.max(*known);
    }

    pub(crate) fn remove(&mut self, id: &ObjectId, claim: &ClaimKey) {
        let Some(dates) = self.objects.get_mut(id).map(Arc::make_mut) else { return };
        dates.claims.remove(claim);
        if dates.claims.is_empty() {
            self.objects.remove(id);
        }
    }

    /// Removes the dates of objects that no longer exist and of namespaces without objects. No translation depends on them.
    pub(crate) fn prune<'a>(
        &mut self,
        object: &dyn Fn(&ObjectId) -> Option<&'a Arc<Object>>,
        is_used: &dyn Fn(&str) -> bool,
    ) {
        self.objects.retain(|id, dates| object(id).is_some_and(|object| object.metadata().uid == dates.uid));
        self.namespaces.retain(|name, _| is_used(name));
    }

    /// Adds the dates of `other`. The later date of a claim wins.
    pub(crate) fn merge(&mut self, other: &ClaimDates) {
        for (id, dates) in &other.objects {
            dates.claims.iter().for_each(|(claim, date)| self.insert(id, &dates.uid, claim.clone(), *date));
        }
        for (namespace, date) in &other.namespaces {
            let known = self.namespaces.entry(namespace.clone()).or_insert(*date);
            *known = (*date).max(*known);
        }
    }

    /// Returns one line per claim: `NAMESPACE DATE KIND NAME UID FLEET HOST PORT`.
    ///
    /// While the text exceeds `limit` bytes, the namespace with the most text gets the single line `NAMESPACE DATE`,
    /// which makes all its claims as new as its newest. So a tenant that adds dates can lose hosts, but not gain any.
    pub fn encode(&self, limit: usize) -> String {
        let summary = |namespace: &str, date: i64| format!("{namespace} {date}\n");
        let mut parts: BTreeMap<&str, (String, i64)> =
            self.namespaces.iter().map(|(name, date)| (&**name, (summary(name, *date), *date))).collect();
        for (id, ObjectDates { uid, claims, .. }) in self.objects.iter().map(|(id, dates)| (id, &**dates)) {
            let (kind, namespace, name) = (id.kind(), &id.key().namespace, &id.key().name);
            let (text, newest) = parts.entry(namespace).or_insert((String::new(), i64::MIN));
            for ((fleet, host, port), date) in claims {
                let port = port.map_or_else(|| "-".to_owned(), |port| port.to_string());
                // Writing to a `String` cannot fail.
                let _ = writeln!(text, "{namespace} {date} {kind} {name} {uid} {fleet} {host} {port}");
                *newest = (*date).max(*newest);
            }
        }
        let mut size: usize = parts.values().map(|(text, _)| text.len()).sum();
        let mut by_size: Vec<_> = parts.iter_mut().collect();
        by_size.sort_by_key(|(_, (text, _))| text.len());
        while let Some((namespace, (text, newest))) = by_size.pop().filter(|_| size > limit) {
            size -= text.len();
            *text = summary(namespace, *newest);
            size += text.len();
        }
        parts.into_values().map(|(text, _)| text).collect()
    }

    /// Reads the text of [`ClaimDates::encode`]. Invalid lines are skipped.
    pub fn decode(text: &str) -> ClaimDates {
        let mut dates = ClaimDates::default();
        for line in text.lines() {
            dates.decode_line(line);
        }
        dates
    }

    fn decode_line(&mut self, line: &str) -> Option<()> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [namespace, date] => drop(self.namespaces.insert(namespace.into(), date.parse().ok()?)),
            [namespace, date, kind, name, uid, fleet, host, port] => {
                let fleet = fleet.split_once('/').map(|(namespace, name)| FleetName::new(namespace, name))?;
                let port = if port == "-" { None } else { Some(port.parse().ok()?) };
                let id = ObjectId::new(kind, NamespacedName::new(namespace, name));
                self.insert(&id, uid, (fleet, host.parse().ok()?, port), date.parse().ok()?);
            }
            _ => {}
        }
        Some(())
    }
}
