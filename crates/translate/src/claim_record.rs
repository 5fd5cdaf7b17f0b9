//! The record of which namespaces claim which hosts. It protects them from edits that no engine saw (ADR 0088).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, ListenerName};

use crate::fleet_name::FleetName;

/// How long a namespace without objects stays in the record, in seconds. It may only be forbidden, and return.
const ABSENCE_MAX: u32 = 24 * 3600;
const ENTRY_BYTES: usize = 12;
/// The length of the name, the time since which the namespace is absent, and the number of entries.
const HEADER_BYTES: usize = 9;

/// The digest of a fleet, host and port. No port stands for both the HTTP and the HTTPS port of the fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostDigest([u8; 8]);

impl HostDigest {
    pub(crate) fn new(fleet: &FleetName, host: &Domain, port: Option<ListenerName>, is_weak: bool) -> HostDigest {
        let port = port.map(|port| port.to_string()).unwrap_or_default();
        let mut digest = [0; 8];
        blake3::Hasher::new()
            .update(format!("{fleet} {host} {port} {is_weak}").as_bytes())
            .finalize_xof()
            .fill(&mut digest);
        HostDigest(digest)
    }
}

/// A namespace, a host that it claims, and the date of its best claim in Unix seconds.
pub(crate) type Recorded = (Box<str>, HostDigest, i64);

/// The date of the best claim for each host.
type Hosts = BTreeMap<HostDigest, u32>;

/// Hosts with the namespaces that claim them.
type Claimants = BTreeSet<(HostDigest, Arc<str>)>;

/// The hosts that each namespace claims, each with the date of its best claim. Clones share what has not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimRecord {
    /// No namespace is without hosts.
    namespaces: BTreeMap<Arc<str>, Arc<Hosts>>,
    /// The same entries by host, grouped by the first byte of its digest.
    claimants: BTreeMap<u8, Arc<Claimants>>,
    /// When a namespace lost its last object, in Unix seconds.
    absent_since: BTreeMap<Arc<str>, u32>,
    /// The newest date of a claim that stays recorded although a class, fleet or parent has withdrawn it. Not stored.
    withdrawn_until: Option<i64>,
}

fn seconds(time: i64) -> u32 {
    u32::try_from(time.max(0)).unwrap_or(u32::MAX)
}

impl ClaimRecord {
    /// Returns whether no host is recorded.
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty()
    }

    /// Returns the date of the best claim of `namespace` for a host.
    pub(crate) fn get(&self, namespace: &str, host: HostDigest) -> Option<i64> {
        self.namespaces.get(namespace)?.get(&host).copied().map(i64::from)
    }

    /// Returns the namespaces that are recorded for a host, each with the date of its best claim.
    pub(crate) fn claimants(&self, host: HostDigest) -> impl Iterator<Item = (&str, i64)> {
        let from = self.claimants.get(&host.0[0]).into_iter().flat_map(move |all| all.range((host, Arc::from(""))..));
        let names = from.take_while(move |(known, _)| *known == host).map(|(_, name)| &**name);
        names.filter_map(move |name| Some((name, self.get(name, host)?)))
    }

    fn insert(&mut self, namespace: &str, host: HostDigest, date: u32) {
        let name =
            self.namespaces.get_key_value(namespace).map_or_else(|| namespace.into(), |(name, _)| Arc::clone(name));
        Arc::make_mut(self.namespaces.entry(Arc::clone(&name)).or_default()).insert(host, date);
        Arc::make_mut(self.claimants.entry(host.0[0]).or_default()).insert((host, name));
    }

    fn remove(&mut self, namespace: &str, host: HostDigest) {
        let Some(hosts) = self.namespaces.get_mut(namespace).map(Arc::make_mut) else { return };
        hosts.remove(&host);
        if hosts.is_empty() {
            self.namespaces.remove(namespace);
            self.absent_since.remove(namespace);
        }
        let group = Arc::make_mut(self.claimants.entry(host.0[0]).or_default());
        group.remove(&(host, namespace.into()));
        if group.is_empty() {
            self.claimants.remove(&host.0[0]);
        }
    }

    fn remove_namespace(&mut self, namespace: &str) {
        let hosts: Vec<_> =
            self.namespaces.get(namespace).into_iter().flat_map(|hosts| hosts.keys().copied()).collect();
        hosts.into_iter().for_each(|host| self.remove(namespace, host));
    }

    /// Notes that a claim with this date was withdrawn, and stays recorded.
    pub(crate) fn withdraw(&mut self, date: i64) {
        self.withdrawn_until = self.withdrawn_until.max(Some(date));
    }

    /// Returns the newest date of a withdrawn claim.
    pub(crate) fn newest_withdrawn(&self) -> Option<i64> {
        let absent = self.absent_since.keys().filter_map(|name| self.namespaces.get(name));
        absent.flat_map(|hosts| hosts.values()).max().copied().map(i64::from).max(self.withdrawn_until)
    }

    /// Returns whether a namespace has entries.
    pub(crate) fn has(&self, namespace: &str) -> bool {
        self.namespaces.contains_key(namespace)
    }

    /// Replaces `old` entries with `new` ones. A namespace that `is_absent` keeps its entries for a day.
    pub(crate) fn update(
        &mut self,
        old: &[(Box<str>, HostDigest)],
        new: &[Recorded],
        is_absent: impl Fn(&str) -> bool,
        now: i64,
    ) {
        let present: BTreeSet<_> = new.iter().map(|(namespace, ..)| &**namespace).collect();
        let mut removed: BTreeMap<&str, BTreeSet<HostDigest>> = BTreeMap::new();
        for (namespace, host) in old.iter().filter(|(namespace, host)| self.get(namespace, *host).is_some()) {
            removed.entry(namespace).or_default().insert(*host);
        }
        for (namespace, removed) in removed {
            let loses_all = self.namespaces.get(namespace).is_some_and(|hosts| hosts.len() == removed.len());
            if loses_all && !present.contains(namespace) && is_absent(namespace) {
                self.absent_since.entry(namespace.into()).or_insert(seconds(now));
            } else {
                removed.into_iter().for_each(|host| self.remove(namespace, host));
            }
        }
        for (namespace, host, date) in new {
            if self.absent_since.contains_key(&**namespace) {
                self.remove_namespace(namespace);
            }
            self.insert(namespace, *host, seconds(*date));
        }
        let expired = self.absent_since.iter().filter(|(_, since)| seconds(now).saturating_sub(**since) > ABSENCE_MAX);
        let expired: Vec<_> = expired.map(|(namespace, _)| Arc::clone(namespace)).collect();
        expired.iter().for_each(|namespace| self.remove_namespace(namespace));
    }

    /// Marks the namespaces that are absent, and removes the entries of all others unless it `keeps_all`.
    pub(crate) fn reset(&mut self, is_absent: impl Fn(&str) -> bool, keeps_all: bool, now: i64) {
        for namespace in self.namespaces.keys().cloned().collect::<Vec<_>>() {
            if is_absent(&namespace) {
                self.absent_since.entry(namespace).or_insert(seconds(now));
            } else if !keeps_all {
                self.remove_namespace(&namespace);
            }
        }
        let dates = self.namespaces.values().flat_map(|hosts| hosts.values());
        self.withdrawn_until = dates.max().filter(|_| keeps_all).copied().map(i64::from);
    }

    /// Returns at most `limit` bytes, and whether they hold the whole record.
    ///
    /// The space is shared evenly between namespaces, so one with many hosts displaces none of a smaller one. Absent
    /// namespaces get what is left.
    pub fn encode(&self, limit: usize) -> (Vec<u8>, bool) {
        let mut namespaces: Vec<_> =
            self.namespaces.iter().map(|(name, hosts)| (name, hosts, self.absent_since.get(name).copied())).collect();
        namespaces.sort_by_key(|(_, hosts, absent_since)| (absent_since.is_some(), hosts.len()));
        let present = namespaces.partition_point(|(.., absent_since)| absent_since.is_none());
        let (mut bytes, mut is_whole) = (Vec::new(), true);
        for (at, (name, hosts, absent_since)) in namespaces.into_iter().enumerate() {
            let share = (limit - bytes.len()) / present.saturating_sub(at).max(1);
            let count = hosts.len().min(share.saturating_sub(HEADER_BYTES + name.len()) / ENTRY_BYTES);
            is_whole &= count == hosts.len();
            let (Ok(length), Ok(entries @ 1..)) = (u8::try_from(name.len()), u32::try_from(count)) else { continue };
            bytes.push(length);
            bytes.extend(name.as_bytes());
            bytes.extend(absent_since.unwrap_or(0).to_be_bytes());
            bytes.extend(entries.to_be_bytes());
            for (host, date) in hosts.iter().take(count) {
                bytes.extend(host.0);
                bytes.extend(date.to_be_bytes());
            }
        }
        (bytes, is_whole)
    }

    /// Reads the bytes of [`ClaimRecord::encode`], up to the first namespace that is invalid.
    pub fn decode(mut bytes: &[u8]) -> ClaimRecord {
        let mut record = ClaimRecord::default();
        while let Some((namespace, hosts, absent_since)) = decode_namespace(&mut bytes) {
            record.remove_namespace(namespace);
            record
                .absent_since
                .extend(absent_since.filter(|_| !hosts.is_empty()).map(|since| (namespace.into(), since)));
            hosts.into_iter().for_each(|(host, date)| record.insert(namespace, host, date));
        }
        record
    }
}

fn decode_namespace<'a>(bytes: &mut &'a [u8]) -> Option<(&'a str, Hosts, Option<u32>)> {
    fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        bytes.split_off(..N)?.try_into().ok()
    }
    let [length] = take(bytes)?;
    let name = str::from_utf8(bytes.split_off(..usize::from(length))?).ok()?;
    let absent_since = Some(u32::from_be_bytes(take(bytes)?)).filter(|since| *since > 0);
    let entries = 0..u32::from_be_bytes(take(bytes)?);
    let dates = entries.map(|_| Some((HostDigest(take(bytes)?), u32::from_be_bytes(take(bytes)?))));
    Some((name, dates.collect::<Option<_>>()?, absent_since))
}
