//! The owner table says which namespace holds each host. It is an input and an output of translation (ADR 0015).

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;
use config::{Domain, ListenerName};

use crate::collections::ChunkedMap;
use crate::fleet_name::FleetName;
use crate::stored_format::{NewerFormat, STORED_FORMAT};

/// How long a row outlasts its claims, in seconds. If a deleted class or Gateway returns, all claims return together,
/// and the row decides between them.
const RELEASED_SECONDS: u32 = 24 * 3600;
/// The most rows without claims. The namespace that has the most loses its oldest first.
const RELEASED_MAX: usize = 1 << 16;
/// The most such rows of one namespace. It is more than the hosts that the default budget serves.
const RELEASED_PER_NAMESPACE_MAX: usize = 1 << 14;
/// The room for the names of released hosts in an encoded table.
const HOST_NAMES_BYTES_MAX: usize = 64 << 10;
const ID_BYTES: usize = 10;
const ROW_BYTES: usize = ID_BYTES + 5;
/// An encoded table begins with this and its format, as the name of a namespace without rows. No namespace has such a
/// name, and a release that knows no formats skips it.
const FORMAT_PREFIX: &str = "format=";
/// Starts `FLEET_NAMESPACE FLEET_NAME HOST` for a released row, which is encoded like the format.
const HOST_PREFIX: &str = "host=";

/// What a row covers of its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// A name on all ports, or the catch-all on the HTTP and HTTPS ports of the fleet.
    Host,
    /// The catch-all on another port, which for TCP and UDP is the whole port.
    Port(ListenerName),
    /// The routes on one port of a host that namespaces cannot share, although its listener admits several.
    Routes(ListenerName),
    /// The claim that keeps a host for its owner against one that would take it whatever their ages. See
    /// [`Owner::keeper`](crate::tenancy::owner::Owner::keeper).
    Keeper,
}

impl Scope {
    /// Returns the scope that covers a port of a host.
    pub(crate) fn of(host: &Domain, port: ListenerName, is_default_port: bool) -> Scope {
        if host.is_any() && !is_default_port { Scope::Port(port) } else { Scope::Host }
    }
}

/// The digest of a fleet, host and scope. It has a fixed size, so that one ConfigMap holds a large table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowId([u8; ID_BYTES]);

impl RowId {
    pub(crate) fn new(fleet: &FleetName, host: &Domain, scope: Scope) -> RowId {
        let text = match scope {
            Scope::Host => format!("{fleet} {host}"),
            Scope::Port(port) => format!("{fleet} {host} {port}"),
            Scope::Routes(port) => format!("{fleet} {host} {port} routes"),
            Scope::Keeper => format!("{fleet} {host} keeper"),
        };
        RowId::of_text(&text)
    }

    /// Identifies the released row whose time says when a namespace began to terminate. It outlasts the Namespace.
    fn of_termination(namespace: &str) -> RowId {
        RowId::of_text(&format!("{namespace} terminates"))
    }

    fn of_text(text: &str) -> RowId {
        let mut digest = [0; ID_BYTES];
        blake3::Hasher::new().update(text.as_bytes()).finalize_xof().fill(&mut digest);
        RowId(digest)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) namespace: CompactString,
    /// When the row was taken or released, in Unix seconds.
    pub(crate) since: u32,
    /// Whether its namespace has no claim. Once the reservation has ended, it comes first only if nothing else has the
    /// host.
    pub(crate) is_released: bool,
    /// What the ID stands for, if that is known. Without a claim, nothing else names the host.
    pub(crate) host: Option<RowHost>,
}

/// The fleet and host of a row.
pub(crate) type RowHost = (FleetName, Domain);

/// The rows without claims, oldest first.
#[derive(Clone, Debug, Default)]
struct Released {
    all: BTreeSet<(u32, RowId)>,
    by_namespace: BTreeMap<CompactString, BTreeSet<(u32, RowId)>>,
    /// The number of rows of each namespace.
    counts: BTreeSet<(usize, CompactString)>,
}

impl Released {
    fn set(&mut self, id: RowId, row: &Row, is_listed: bool) {
        let own = self.by_namespace.entry(row.namespace.clone()).or_default();
        self.counts.remove(&(own.len(), row.namespace.clone()));
        for rows in [&mut self.all, own] {
            if is_listed {
                rows.insert((row.since, id));
            } else {
                rows.remove(&(row.since, id));
            }
        }

        match self.by_namespace[&row.namespace].len() {
            0 => drop(self.by_namespace.remove(&row.namespace)),
            count => drop(self.counts.insert((count, row.namespace.clone()))),
        }
    }

    /// Returns a row that is too old, or one too many.
    fn excess(&self, now: u32) -> Option<RowId> {
        let &(time, oldest) = self.all.first()?;
        if now.saturating_sub(time) > RELEASED_SECONDS {
            return Some(oldest);
        }

        let (count, largest) = self.counts.last()?;
        if *count > RELEASED_PER_NAMESPACE_MAX || self.all.len() > RELEASED_MAX {
            return self.by_namespace[largest].first().map(|(_, id)| *id);
        }
        None
    }
}

/// The namespace that holds each host and port of all fleets.
#[derive(Clone, Debug, Default)]
pub struct OwnerTable {
    rows: ChunkedMap<RowId, Row>,
    released: Released,
    version: u64,
}

impl OwnerTable {
    /// Returns a number that changes whenever the result of [`OwnerTable::encode`] may.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn get(&self, id: RowId) -> Option<&Row> {
        self.rows.get(&id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = RowId> {
        self.rows.keys().copied()
    }

    /// Returns the hosts that rows are known to stand for, possibly more than once.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &RowHost> {
        self.rows.values().filter_map(|row| row.host.as_ref())
    }

    /// Returns when a namespace last began to terminate, if that was within a day.
    pub(crate) fn termination(&self, namespace: &str) -> Option<u32> {
        self.get(RowId::of_termination(namespace)).map(|row| row.since)
    }

    pub(crate) fn set_termination(&mut self, namespace: &str, since: u32) {
        if self.termination(namespace) != Some(since) {
            let row = Row { namespace: namespace.into(), since, is_released: true, host: None };
            self.set(RowId::of_termination(namespace), Some(row));
        }
    }

    /// Gives a row to a namespace, or releases it. Without `host`, the row keeps the one that it has.
    pub(crate) fn update(&mut self, id: RowId, host: Option<RowHost>, namespace: Option<&str>, now: u32) {
        let old = self.rows.get_mut(&id);
        let host = host.or_else(|| old.as_ref()?.host.clone());
        let holder = old.as_ref().filter(|row| !row.is_released).map(|row| &*row.namespace);
        if holder != namespace
            && let Some(name) = namespace.or(holder)
        {
            let row = Row { namespace: name.into(), since: now, is_released: namespace.is_none(), host };
            self.set(id, Some(row));
        } else if let Some(row) = old.filter(|row| row.host != host) {
            row.host = host;
            self.version += u64::from(row.is_released);
        }
    }

    /// Returns the previous row.
    pub(crate) fn set(&mut self, id: RowId, row: Option<Row>) -> Option<Row> {
        let old = self.rows.remove(&id);
        if let Some(old) = old.as_ref().filter(|old| old.is_released) {
            self.released.set(id, old, false);
        }
        if let Some(row) = row {
            if row.is_released {
                self.released.set(id, &row, true);
            }
            self.rows.insert_new(id, row);
        }
        self.version += 1;
        old
    }

    /// Removes the released rows that are too old or too many, and returns their hosts.
    pub(crate) fn expire(&mut self, now: u32) -> Vec<RowHost> {
        let mut hosts = Vec::new();
        while let Some(id) = self.released.excess(now) {
            hosts.extend(self.set(id, None).and_then(|row| row.host));
        }
        hosts
    }

    /// Replaces rows with those of `stored`. Returns the ones that differed in more than the time at which they were
    /// taken.
    pub(crate) fn overwrite(&mut self, stored: &OwnerTable) -> BTreeSet<RowId> {
        let meaning = |row: &Row| (row.namespace.clone(), row.is_released.then_some(row.since));
        let mut changed = BTreeSet::new();
        for (id, row) in stored.rows.iter() {
            let own = self.get(*id);
            let host = row.host.clone().or_else(|| own?.host.clone());
            if own.is_none_or(|own| meaning(own) != meaning(row) || own.host != host) {
                changed.insert(*id);
            }
            self.set(*id, Some(Row { host, ..row.clone() }));
        }
        changed
    }

    /// Returns the format and as many rows as fit into `limit` bytes, and whether those are all that have claims.
    ///
    /// Namespaces share the space evenly, so one with many hosts displaces none of a smaller one.
    pub fn encode(&self, limit: usize) -> (Vec<u8>, bool) {
        let mut namespaces: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (id, row) in self.rows.iter() {
            namespaces.entry(&row.namespace).or_default().push((row.is_released, *id, row.since));
        }
        let mut namespaces = Vec::from_iter(namespaces);
        namespaces.sort_by_key(|(_, rows)| std::cmp::Reverse(rows.len()));

        let mut bytes = Vec::new();
        encode_namespace(&format!("{FORMAT_PREFIX}{STORED_FORMAT}"), &[], &mut bytes);
        let mut is_whole = true;
        while let Some((name, mut rows)) = namespaces.pop() {
            let share = limit.saturating_sub(bytes.len()) / (namespaces.len() + 1);
            let count = rows.len().min(share.saturating_sub(1 + name.len() + 4) / ROW_BYTES);
            rows.sort_unstable();
            is_whole &= rows.drain(count..).all(|(is_released, ..)| is_released);
            if !rows.is_empty() {
                encode_namespace(name, &rows, &mut bytes);
            }
        }
        self.encode_hosts(limit.saturating_sub(bytes.len()).min(HOST_NAMES_BYTES_MAX), &mut bytes);
        (bytes, is_whole)
    }

    /// Appends the names of the latest released hosts, so that the next leader keeps them from wildcards too.
    fn encode_hosts(&self, limit: usize, bytes: &mut Vec<u8>) {
        let host_of = |(_, id): &(u32, RowId)| self.rows.get(id)?.host.as_ref();
        let has_hosts = |rows: &&BTreeSet<(u32, RowId)>| rows.iter().any(|row| host_of(row).is_some());
        let namespaces: Vec<_> = self.released.by_namespace.values().filter(has_hosts).collect();
        for rows in &namespaces {
            let end = bytes.len() + limit / namespaces.len();
            for (fleet, host) in rows.iter().rev().filter_map(host_of) {
                let name = format!("{HOST_PREFIX}{} {} {host}", fleet.namespace, fleet.name);
                if bytes.len() + 1 + name.len() + 4 > end {
                    break;
                }
                encode_namespace(&name, &[], bytes);
            }
        }
    }

    /// Reads the bytes of [`OwnerTable::encode`], as far as they are valid.
    ///
    /// # Errors
    /// Fails if they have a newer format.
    pub fn decode(mut bytes: &[u8]) -> Result<OwnerTable, NewerFormat> {
        let first_name = take_name(&mut &*bytes);
        NewerFormat::check(first_name.and_then(|name| name.strip_prefix(FORMAT_PREFIX)?.parse().ok()))?;

        let mut table = OwnerTable::default();
        while table.decode_namespace(&mut bytes).is_some() {}
        Ok(table)
    }

    fn decode_namespace(&mut self, bytes: &mut &[u8]) -> Option<()> {
        let namespace = take_name(bytes)?;
        if let Some((fleet, host)) = decode_host(namespace)
            && let Some(row) = self.rows.get_mut(&RowId::new(&fleet, &host, Scope::Host))
        {
            row.host = Some((fleet, host));
        }

        for _ in 0..u32::from_be_bytes(take(bytes)?) {
            let id = RowId(take(bytes)?);
            let since = u32::from_be_bytes(take(bytes)?);
            let is_released = take(bytes)? != [0];
            self.set(id, Some(Row { namespace: namespace.into(), since, is_released, host: None }));
        }
        Some(())
    }
}

/// Appends a name and its rows, each given as `is_released`, the ID and `since`.
fn encode_namespace(name: &str, rows: &[(bool, RowId, u32)], bytes: &mut Vec<u8>) {
    let (Ok(length), Ok(count)) = (u8::try_from(name.len()), u32::try_from(rows.len())) else { return };
    bytes.push(length);
    bytes.extend(name.as_bytes());
    bytes.extend(count.to_be_bytes());
    for (is_released, id, since) in rows {
        bytes.extend(id.0);
        bytes.extend(since.to_be_bytes());
        bytes.push(u8::from(*is_released));
    }
}

fn decode_host(name: &str) -> Option<RowHost> {
    let mut words = name.strip_prefix(HOST_PREFIX)?.split(' ');
    Some((FleetName::new(words.next()?, words.next()?), words.next()?.parse().ok()?))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn take_name<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let [length] = take(bytes)?;
    str::from_utf8(bytes.split_off(..usize::from(length))?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: &[(u8, Option<&str>)]) -> OwnerTable {
        let mut table = OwnerTable::default();
        for (id, namespace) in rows {
            table.update(RowId([*id; ID_BYTES]), None, *namespace, 0);
        }
        table
    }

    #[test]
    fn the_version_changes_with_the_encoding() {
        let history = [(1, Some("a")), (1, Some("b")), (1, None)];
        let versions: BTreeSet<_> = (0..=3).map(|length| table(&history[..length]).version()).collect();
        assert_eq!(versions.len(), 4);
    }

    #[test]
    fn a_stored_row_differs_in_its_namespace_or_in_being_released() {
        let mut own = table(&[(1, Some("a")), (2, Some("a")), (3, Some("a"))]);
        let stored = table(&[(1, Some("a")), (2, Some("b")), (3, Some("a")), (3, None)]);
        assert_eq!(own.overwrite(&stored), [2, 3].map(|id| RowId([id; ID_BYTES])).into());
    }

    #[test]
    fn namespaces_share_any_limit_evenly() {
        let rows: Vec<_> = (0..20).map(|id| (id, Some(["first", "other"][usize::from(id % 2)]))).collect();
        for limit in table(&[]).encode(0).0.len()..400 {
            let (bytes, _) = table(&rows).encode(limit);
            assert!(bytes.len() <= limit, "{limit}");
            let decoded = OwnerTable::decode(&bytes).unwrap();
            let of_first = decoded.rows.values().filter(|row| row.namespace == "first").count();
            assert!(of_first.abs_diff(decoded.rows.keys().count() - of_first) <= 2, "{limit}");
        }
    }

    #[test]
    fn a_newer_format_is_an_error_whatever_follows_it() {
        let (current, _) = table(&[(1, Some("a"))]).encode(usize::MAX);
        assert!(current.starts_with(b"\x08format=2\0\0\0\0\x01a"));
        assert_eq!(OwnerTable::decode(&current).unwrap().rows.keys().count(), 1);
        for newer in [&b"\x08format=3"[..], b"\x09format=10\xff\xff"] {
            assert!(OwnerTable::decode(newer).is_err());
        }
    }

    fn release(table: &mut OwnerTable, namespace: &str, count: usize, time: u32) {
        for number in 0..count {
            let host = (FleetName::new("proxies", "edge"), format!("{number}.{namespace}.test").parse().unwrap());
            let id = RowId::new(&host.0, &host.1, Scope::Host);
            table.update(id, Some(host), Some(namespace), time);
            table.update(id, None, None, time);
        }
        table.expire(time);
    }

    fn count(table: &OwnerTable, namespace: &str) -> usize {
        table.rows.values().filter(|row| row.namespace == namespace).count()
    }

    #[test]
    fn no_namespace_pushes_out_the_released_rows_of_a_smaller_one() {
        let mut table = table(&[(255, Some("claimed"))]);
        release(&mut table, "honest", 10_000, 1);
        release(&mut table, "flood", RELEASED_PER_NAMESPACE_MAX + 1, 2);
        assert_eq!(count(&table, "flood"), RELEASED_PER_NAMESPACE_MAX);

        for namespace in ["second", "third", "fourth"] {
            release(&mut table, namespace, RELEASED_PER_NAMESPACE_MAX, 3);
        }
        assert_eq!(table.rows.keys().count(), 1 + RELEASED_MAX);
        assert_eq!(count(&table, "honest"), 10_000);

        table.expire(4 + RELEASED_SECONDS);
        assert_eq!(table.rows.keys().count(), 1);
        assert!(table.released.counts.is_empty() && table.released.by_namespace.is_empty());
    }

    #[test]
    fn the_names_of_released_hosts_are_stored_whatever_another_namespace_releases() {
        let mut table = OwnerTable::default();
        release(&mut table, "honest", 100, 1);
        release(&mut table, "flood", 5_000, 2);

        let (bytes, _) = table.encode(usize::MAX);
        assert!(bytes.len() < 5_200 * ROW_BYTES + HOST_NAMES_BYTES_MAX);
        let decoded = OwnerTable::decode(&bytes).unwrap();
        assert_eq!(decoded.hosts().filter(|(_, host)| host.as_str().ends_with(".honest.test")).count(), 100);
    }
}
