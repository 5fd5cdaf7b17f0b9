//! The owner table says which namespace holds each host. It is an input and an output of translation (ADR 0015).

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;
use config::{Domain, ListenerName};

use crate::fleet_name::FleetName;
use crate::stored_format::{NewerFormat, STORED_FORMAT};

/// How long a row outlasts its claims, in seconds. If a deleted class or Gateway returns, all claims return together,
/// and the row decides between them.
const RELEASED_SECONDS: u32 = 24 * 3600;
/// The most rows without claims. The oldest are removed first.
const RELEASED_MAX: usize = 1 << 16;
const ID_BYTES: usize = 10;
const ROW_BYTES: usize = ID_BYTES + 5;
/// An encoded table begins with this and its format, as the name of a namespace without rows. No namespace has such a
/// name, and a release that knows no formats skips it.
const FORMAT_PREFIX: &str = "format=";

/// What a row covers of its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// A name on all ports, or the catch-all on the HTTP and HTTPS ports of the fleet.
    Host,
    /// The catch-all on another port, which for TCP and UDP is the whole port.
    Port(ListenerName),
    /// The routes on one port of a host that namespaces cannot share, although its listener admits several.
    Routes(ListenerName),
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
        };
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
    /// Whether its namespace has no claim. It then comes first only if nothing else has the host.
    pub(crate) is_released: bool,
}

/// The namespace that holds each host and port of all fleets.
#[derive(Clone, Debug, Default)]
pub struct OwnerTable {
    rows: BTreeMap<RowId, Row>,
    /// The rows without claims, oldest first.
    released: BTreeSet<(u32, RowId)>,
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

    /// Gives a row to a namespace, or releases it.
    pub(crate) fn update(&mut self, id: RowId, namespace: Option<&str>, now: u32) {
        let holder = self.rows.get(&id).filter(|row| !row.is_released).map(|row| &*row.namespace);
        if holder != namespace
            && let Some(name) = namespace.or(holder)
        {
            self.set(id, Some(Row { namespace: name.into(), since: now, is_released: namespace.is_none() }));
        }
    }

    pub(crate) fn set(&mut self, id: RowId, row: Option<Row>) {
        if let Some(old) = self.rows.remove(&id) {
            self.released.remove(&(old.since, id));
        }
        if let Some(row) = row {
            if row.is_released {
                self.released.insert((row.since, id));
            }
            self.rows.insert(id, row);
        }
        self.version += 1;
    }

    /// Removes the released rows that are too old or too many.
    pub(crate) fn expire(&mut self, now: u32) {
        while let Some(&(time, id)) = self.released.first()
            && (now.saturating_sub(time) > RELEASED_SECONDS || self.released.len() > RELEASED_MAX)
        {
            self.set(id, None);
        }
    }

    /// Replaces rows with those of `stored`. Returns the ones that differed in more than their time.
    pub(crate) fn overwrite(&mut self, stored: &OwnerTable) -> BTreeSet<RowId> {
        let mut changed = BTreeSet::new();
        for (id, row) in &stored.rows {
            if self.get(*id).is_none_or(|own| own.namespace != row.namespace || own.is_released != row.is_released) {
                changed.insert(*id);
            }
            self.set(*id, Some(row.clone()));
        }
        changed
    }

    /// Returns the format and as many rows as fit into `limit` bytes, and whether those are all that have claims.
    ///
    /// Namespaces share the space evenly, so one with many hosts displaces none of a smaller one.
    pub fn encode(&self, limit: usize) -> (Vec<u8>, bool) {
        let mut namespaces: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (id, row) in &self.rows {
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
        (bytes, is_whole)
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
        for _ in 0..u32::from_be_bytes(take(bytes)?) {
            let id = RowId(take(bytes)?);
            let since = u32::from_be_bytes(take(bytes)?);
            self.set(id, Some(Row { namespace: namespace.into(), since, is_released: take(bytes)? != [0] }));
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
            table.update(RowId([*id; ID_BYTES]), *namespace, 0);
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
            assert!(of_first.abs_diff(decoded.rows.len() - of_first) <= 2, "{limit}");
        }
    }

    #[test]
    fn a_newer_format_is_an_error_whatever_follows_it() {
        let (current, _) = table(&[(1, Some("a"))]).encode(usize::MAX);
        assert!(current.starts_with(b"\x08format=2\0\0\0\0\x01a"));
        assert_eq!(OwnerTable::decode(&current).unwrap().rows.len(), 1);
        for newer in [&b"\x08format=3"[..], b"\x09format=10\xff\xff"] {
            assert!(OwnerTable::decode(newer).is_err());
        }
    }

    #[test]
    fn the_oldest_released_rows_are_removed_above_the_limit() {
        let id = |number: u32| RowId([&number.to_be_bytes()[..], &[0; ID_BYTES - 4]].concat().try_into().unwrap());
        let mut table = table(&[(255, Some("claimed"))]);
        let last = u32::try_from(RELEASED_MAX).unwrap();
        for number in 0..=last {
            table.update(id(number), Some("a"), 0);
            table.update(id(number), None, number);
        }
        table.expire(last);
        assert_eq!(table.rows.len(), 1 + RELEASED_MAX);
        assert_eq!(table.get(id(0)), None);
    }
}
