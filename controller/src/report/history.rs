//! Keeps the latest changes, and finds out when each was live. Every replica has its own list, so it survives a failover.

pub(crate) mod stored;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use k8s_openapi::jiff::Timestamp;
use push::Version;
use serde::{Deserialize, Serialize};
use status::{ChangeRecord, Effect, EffectKind, namespace_of};
use translate::{FleetName, NamespacedName, ObjectId, ObjectKind};

use super::{FleetReport, Report};

/// The maximum number of entries. The namespace with most of them loses its oldest first.
const ENTRIES_MAX: usize = 2_000;
const EFFECTS_MAX: usize = 20;
/// The maximum number of hosts and objects by which an entry can be found.
const CONCERNED_MAX: usize = 200;
/// The maximum number of entries that one health check finds to be live.
const CHECKED_MAX: usize = 64;

/// A time by the wall clock, and by the report's clock in microseconds.
pub(crate) type Now = (Timestamp, u64);

/// One change. The fields that are serialized are a stored format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) record: ChangeRecord,
    /// Identifies the change on every replica: the object's new resourceVersion, or its UID after a deletion. Empty if
    /// the controller itself made the change.
    pub(crate) revision: String,
    #[serde(skip)]
    pub(crate) fleets: BTreeSet<FleetName>,
    /// Whether it may concern every host of its fleets.
    pub(crate) is_fleet_wide: bool,
    /// Whether it records that the settings of a ProxyFleet were rolled back.
    #[serde(skip)]
    pub(crate) is_rollback: bool,
    /// The hosts and objects of its effects.
    concerned: BTreeSet<String>,
    /// Negative if the change precedes the start of this replica.
    #[serde(skip)]
    at_us: i64,
    /// For each fleet, the version and the number of the root that include it. Empty once it is live.
    #[serde(skip)]
    awaited: Vec<(FleetName, Version, u64)>,
}

impl Entry {
    pub(crate) fn new(record: ChangeRecord) -> Entry {
        Entry { record, ..Entry::default() }
    }

    pub(crate) fn add(&mut self, effect: &Effect) {
        self.concerns(&effect.host, &effect.object);
        if self.record.effects.len() < EFFECTS_MAX {
            self.record.effects.push(effect.clone());
        } else {
            self.record.omitted += 1;
        }
    }

    pub(crate) fn concerns(&mut self, host: &str, object: &str) {
        if self.concerned.len() < CONCERNED_MAX {
            self.concerned.extend([host, object].into_iter().filter(|it| !it.is_empty()).map(str::to_owned));
        } else {
            self.is_fleet_wide = true;
        }
    }

    fn namespace(&self) -> &str {
        namespace_of(&self.record.object)
    }

    /// Returns what is equal in the entries that two replicas have for one change.
    fn identity(&self) -> (String, String) {
        let ChangeRecord { object, action, generation, .. } = &self.record;
        // A replica that translates a creation together with the next update has another action.
        let revision = if self.revision.is_empty() { format!("{action} {generation}") } else { self.revision.clone() };
        (object.clone(), revision)
    }

    fn age_ms(&self, now_us: u64) -> u64 {
        now_us.saturating_sub_signed(self.at_us) / 1_000
    }
}

/// Parses `Kind/namespace/name`.
pub(crate) fn parse_object(object: &str) -> Option<ObjectId> {
    let (kind, rest) = object.split_once('/')?;
    let (namespace, name) = rest.split_once('/')?;
    Some(ObjectId::new(ObjectKind::parse(kind)?, NamespacedName::new(namespace, name)))
}

/// Selects entries. All conditions must hold.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query {
    pub(crate) fleet: Option<String>,
    pub(crate) namespace: Option<String>,
    pub(crate) host: Option<String>,
    pub(crate) object: Option<String>,
}

impl Query {
    /// `fleets` are those that serve the selected object.
    fn matches(&self, entry: &Entry, fleets: &[String]) -> bool {
        let is_served = self.object.is_none() || entry.record.fleets.iter().any(|fleet| fleets.contains(fleet));
        let concerns = |test: &dyn Fn(&str) -> bool| {
            entry.is_fleet_wide && is_served || test(&entry.record.object) || entry.concerned.iter().any(|it| test(it))
        };
        let covers = |written: &str, host: &str| {
            written == host
                || written.strip_prefix('*').is_some_and(|suffix| !suffix.is_empty() && host.ends_with(suffix))
        };
        self.fleet.as_ref().is_none_or(|fleet| entry.record.fleets.contains(fleet))
            && self.namespace.as_ref().is_none_or(|wanted| concerns(&|it| namespace_of(it) == wanted))
            && self.host.as_ref().is_none_or(|wanted| concerns(&|it| covers(it, wanted)))
            && self.object.as_ref().is_none_or(|wanted| concerns(&|it| it == wanted))
    }
}

/// The entries by an increasing number.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    entries: BTreeMap<u64, Entry>,
    by_namespace: BTreeMap<String, VecDeque<u64>>,
    /// The entries that are not live yet.
    pending: BTreeSet<u64>,
    count: u64,
    /// The Unix time of the latest change of each kind.
    pub(super) latest: BTreeMap<String, i64>,
}

impl History {
    fn insert(&mut self, entry: Entry) {
        self.count += 1;
        self.pending.extend((!entry.awaited.is_empty()).then_some(self.count));
        self.by_namespace.entry(entry.namespace().to_owned()).or_default().push_back(self.count);
        self.entries.insert(self.count, entry);
        if self.entries.len() <= ENTRIES_MAX {
            return;
        }
        let largest =
            self.by_namespace.values_mut().max_by_key(|all| (all.len(), std::cmp::Reverse(all.front().copied())));
        let Some(oldest) = largest.and_then(VecDeque::pop_front) else { return };
        self.pending.remove(&oldest);
        if let Some(entry) = self.entries.remove(&oldest)
            && self.by_namespace.get(entry.namespace()).is_some_and(VecDeque::is_empty)
        {
            self.by_namespace.remove(entry.namespace());
        }
    }
}

impl FleetReport {
    /// Returns for how many milliseconds all proxies have served a version, which has the root with this number.
    fn live_for_ms(&self, version: Version, root: u64, now_us: u64) -> Option<u64> {
        // The first generation of an epoch includes all earlier changes.
        let generation = if version.epoch == self.version.epoch { version.generation } else { 1 };
        let mut shortest = None;
        for agent in self.agents.values().filter(|agent| agent.is_awaited()) {
            if self.applied_by(agent) < generation {
                return None;
            }
            let since_us = agent.history.reached(generation)?;
            let for_ms =
                (now_us.saturating_sub(since_us) / 1_000).max(agent.served_earlier.for_ms(root, now_us).unwrap_or(0));
            shortest = Some(shortest.map_or(for_ms, |shortest: u64| shortest.min(for_ms)));
        }
        shortest
    }
}

impl Report {
    /// Adds a published change to the history, unless it concerns no fleet.
    pub(crate) fn record_change(&mut self, mut entry: Entry, (time, now_us): Now) {
        if entry.fleets.is_empty() {
            return;
        }
        let kind = entry.record.object.split('/').next().unwrap_or_default();
        self.history.latest.insert(kind.to_owned(), time.as_second());
        for name in std::mem::take(&mut entry.fleets) {
            entry.record.fleets.push(name.to_string());
            // The entry for the end of the rollout says when the settings were live.
            let awaits_rollout = kind == "ProxyFleet"
                && self.rollouts.get(&name).is_some_and(|it| it.state != status::RolloutState::Complete)
                && !entry.is_rollback;
            if let Some(fleet) = self.proxies.fleets.get(&name)
                && !awaits_rollout
            {
                entry.awaited.push((name, fleet.version, fleet.roots.newest()));
            }
        }
        entry.record.time = format!("{time:.3}");
        entry.at_us = now_us.cast_signed();
        self.history.insert(entry);
    }

    /// Records that the deletion of a class, or of a CRD with this object, awaits confirmation.
    pub(super) fn record_unconfirmed(&mut self, object: &ObjectId, message: &str, now: Now) {
        let action = "deletion paused".to_owned();
        let mut entry = Entry::new(ChangeRecord { object: object.to_string(), action, ..ChangeRecord::default() });
        entry.fleets.extend(self.proxies.fleets.keys().cloned());
        entry.is_fleet_wide = true;
        entry.add(&Effect { kind: EffectKind::Warning, message: message.to_owned(), ..Effect::default() });
        self.record_change(entry, now);
    }

    /// Notes the entries that all proxies now serve.
    pub(crate) fn check_history(&mut self, now_us: u64) {
        let History { entries, pending, .. } = &mut self.history;
        // Once one entry of a fleet is not live, no later one is.
        let mut behind = BTreeSet::new();
        let live = pending.extract_if(.., |number| {
            let Some(entry) = entries.get_mut(number) else { return true };
            let mut shortest_ms = u64::MAX;
            for (name, version, root) in &entry.awaited {
                let Some(fleet) = self.proxies.fleets.get(name) else { continue };
                let Some(for_ms) =
                    (!behind.contains(name)).then(|| fleet.live_for_ms(*version, *root, now_us)).flatten()
                else {
                    behind.insert(name.clone());
                    return false;
                };
                shortest_ms = shortest_ms.min(for_ms);
            }
            entry.awaited.clear();
            entry.record.live_after_ms = Some(entry.age_ms(now_us).saturating_sub(shortest_ms));
            true
        });
        live.take(CHECKED_MAX).for_each(drop);
    }

    /// Returns the fleets in which a change of a namespace is not live yet, such as one that an object has left.
    pub(crate) fn fleets_behind(&self, namespace: &str) -> BTreeSet<FleetName> {
        let numbers = self.history.by_namespace.get(namespace).into_iter().flatten();
        let entries = numbers.filter_map(|number| self.history.entries.get(number));
        entries.flat_map(|entry| &entry.awaited).map(|(fleet, ..)| fleet.clone()).collect()
    }

    /// Returns the changes for the overview. Their effects would reveal access rules to every reader of the status.
    pub(super) fn recent_changes(&self, now_us: u64) -> Vec<ChangeRecord> {
        let recent = self.changes(&Query::default(), 50, now_us).into_iter().filter(|record| record.age_ms < 600_000);
        recent.map(|record| ChangeRecord { effects: Vec::new(), omitted: 0, ..record }).collect()
    }

    /// Returns the latest `count` entries that match, oldest first.
    pub(crate) fn changes(&self, query: &Query, count: usize, now_us: u64) -> Vec<ChangeRecord> {
        let object = query.object.as_deref().and_then(parse_object);
        let fleets: Vec<_> = object.iter().flat_map(|it| self.objects.fleets_of(it)).map(ToString::to_string).collect();
        let entries = self.history.entries.values().rev().filter(|entry| query.matches(entry, &fleets)).take(count);
        let record = |entry: &Entry| ChangeRecord { age_ms: entry.age_ms(now_us), ..entry.record.clone() };
        let mut records: Vec<_> = entries.map(record).collect();
        records.reverse();
        records
    }
}
