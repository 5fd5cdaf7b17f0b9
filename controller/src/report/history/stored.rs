//! Converts the history to and from its stored form: gzip, with one JSON entry per line, oldest first.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read as _, Write as _};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};
use translate::FleetName;

use super::{Entry, History, Now};
use crate::report::Report;

/// A Secret holds at most 1 MiB.
const STORED_BYTES_MAX: usize = 512 << 10;
/// The size before compression.
const JSON_BYTES_MAX: usize = 4 << 20;

/// The number of entries that were ever added, and the number of those that are not live yet.
pub(crate) type Revision = (u64, usize);

/// An entry, with the parts that the status API omits.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredEntry {
    #[serde(flatten)]
    entry: Entry,
    /// Whether the entry has yet to become live.
    is_pending: bool,
    /// The positions of the effects that describe only their own namespace. Tenants see the text of no other effect.
    local_effects: Vec<usize>,
}

/// Keeps the latest entries of each namespace. If not all fit, every namespace gets the same number of bytes.
pub(crate) fn encode(entries: &[StoredEntry]) -> io::Result<Vec<u8>> {
    let mut used: HashMap<&str, usize> = HashMap::new();
    // Each line has the bytes that its namespace needs in order to keep the line.
    let mut lines: VecDeque<(usize, String)> = VecDeque::new();
    for stored in entries.iter().rev() {
        let line = serde_json::to_string(stored)? + "\n";
        let needed = used.entry(stored.entry.namespace()).or_default();
        *needed += line.len();
        lines.push_front((*needed, line));
    }

    let mut share = JSON_BYTES_MAX;
    loop {
        let kept = lines.iter().filter(|(needed, _)| *needed <= share);
        let json: String = kept.map(|(_, line)| line.as_str()).collect();
        if json.len() <= JSON_BYTES_MAX {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(json.as_bytes())?;
            let bytes = encoder.finish()?;
            if bytes.len() <= STORED_BYTES_MAX {
                return Ok(bytes);
            }
        }
        share /= 2;
    }
}

/// # Errors
/// Fails if the data is corrupt, or larger than [`encode`] makes it.
pub(crate) fn decode(bytes: &[u8]) -> io::Result<Vec<StoredEntry>> {
    let mut json = Vec::new();
    GzDecoder::new(bytes).take(JSON_BYTES_MAX as u64 + 1).read_to_end(&mut json)?;
    if json.len() > JSON_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }

    // The error of the parser could quote an entry.
    let entries: Result<_, _> = serde_json::Deserializer::from_slice(&json).into_iter().collect();
    entries.map_err(|_| io::ErrorKind::InvalidData.into())
}

impl Report {
    /// Returns a value that changes whenever an entry is added or becomes live.
    pub(crate) fn history_revision(&self) -> Revision {
        (self.history.count, self.history.pending.len())
    }

    /// Returns all entries, oldest first.
    pub(crate) fn stored_history(&self) -> Vec<StoredEntry> {
        let stored = |entry: &Entry| {
            let local = entry.record.effects.iter().enumerate().filter(|(_, effect)| !effect.spans_namespaces);
            let local_effects = local.map(|(position, _)| position).collect();
            StoredEntry { entry: entry.clone(), is_pending: !entry.awaited.is_empty(), local_effects }
        };
        self.history.entries.values().map(stored).collect()
    }

    /// Merges stored entries into the history. A change that both have keeps its stored time.
    pub(crate) fn restore_history(&mut self, stored: Vec<StoredEntry>, now: Now) {
        let History { entries, count, latest, .. } = std::mem::take(&mut self.history);
        let mut own: HashMap<(String, String), VecDeque<Entry>> = HashMap::new();
        for entry in entries.into_values() {
            own.entry(entry.identity()).or_default().push_back(entry);
        }

        let fleets = self.proxies.fleets.keys().map(|name| (name.to_string(), name)).collect();
        let mut merged = Vec::new();
        for mut entry in stored.into_iter().filter_map(|stored| self.restored_entry(stored, &fleets, now)) {
            let own_copy = own.get_mut(&entry.identity()).and_then(VecDeque::pop_front);
            // This replica knows with which version it has published the change.
            if let Some(own_copy) = own_copy
                && !entry.awaited.is_empty()
            {
                entry.awaited = own_copy.awaited;
                entry.record.live_after_ms = own_copy.record.live_after_ms;
            }
            merged.push(entry);
        }
        merged.extend(own.into_values().flatten());
        merged.sort_by_key(|entry| entry.at_us);

        self.history = History { count, latest, ..History::default() };
        for entry in merged {
            self.history.insert(entry);
        }
    }

    /// Returns `None` if the time of the entry is invalid. `fleets` has all fleets by the name that entries use.
    fn restored_entry(
        &self,
        stored: StoredEntry,
        fleets: &HashMap<String, &FleetName>,
        (time, now_us): Now,
    ) -> Option<Entry> {
        let StoredEntry { mut entry, is_pending, local_effects } = stored;
        let changed_at: Timestamp = entry.record.time.parse().ok()?;
        entry.at_us = now_us.cast_signed() - (time.as_microsecond() - changed_at.as_microsecond());

        for (position, effect) in entry.record.effects.iter_mut().enumerate() {
            effect.spans_namespaces = !local_effects.contains(&position);
        }

        // Versions differ between replicas, but the current version includes the change.
        for name in entry.record.fleets.iter().filter_map(|name| fleets.get(name).copied()) {
            if is_pending && let Some(fleet) = self.proxies.fleets.get(name) {
                entry.awaited.push((name.clone(), fleet.version, fleet.roots.newest()));
            }
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use status::{ChangeRecord, Effect};

    use super::*;
    use crate::report::history::{ENTRIES_MAX, Query};

    fn at(second: i64) -> Now {
        (Timestamp::from_second(second).unwrap(), 0)
    }

    fn record(report: &mut Report, object: &str, revision: usize, now: Now, effects: &[Effect]) {
        let mut entry = Entry::new(ChangeRecord { object: object.to_owned(), ..ChangeRecord::default() });
        entry.revision = revision.to_string();
        entry.fleets.insert(FleetName::new("scalws", "edge"));
        for effect in effects {
            entry.add(effect);
        }
        report.record_change(entry, now);
    }

    fn restore(from: &Report, to: &mut Report, now: Now) -> Vec<ChangeRecord> {
        let bytes = encode(&from.stored_history()).unwrap();
        assert!(bytes.len() <= STORED_BYTES_MAX);
        to.restore_history(decode(&bytes).unwrap(), now);
        to.changes(&Query::default(), usize::MAX, now.1)
    }

    /// Returns an effect whose message does not compress well.
    fn effect(seed: usize, bytes: usize) -> Effect {
        let hash = |part| blake3::hash(format!("{seed} {part}").as_bytes()).to_hex().to_string();
        Effect { host: "shop.test".to_owned(), message: (0..bytes / 64).map(hash).collect(), ..Effect::default() }
    }

    #[test]
    fn a_change_that_two_replicas_saw_is_listed_once_with_the_time_and_delay_of_the_leader() {
        let mut leader = Report::default();
        record(&mut leader, "Service/shop/web", 1, at(10), &[]);
        record(&mut leader, "Service/shop/web", 2, at(20), &[]);
        leader.history.entries.values_mut().for_each(|entry| entry.record.live_after_ms = Some(7));

        let mut follower = Report::default();
        follower.add_fleet(&FleetName::new("scalws", "edge"), push::Version::new(1, 1));
        record(&mut follower, "Service/shop/web", 2, (at(21).0, 1_000_000), &[]);
        record(&mut follower, "Service/shop/web", 3, (at(22).0, 2_000_000), &[]);

        for _ in 0..2 {
            let changes = restore(&leader, &mut follower, (at(30).0, 10_000_000));
            let seen: Vec<_> = changes.iter().map(|change| (change.age_ms, change.live_after_ms)).collect();
            assert_eq!(seen, [(20_000, Some(7)), (10_000, Some(7)), (8_000, None)]);
            assert_eq!(changes[1].time, "1970-01-01T00:00:20.000Z");
        }
    }

    #[test]
    fn a_change_that_was_not_live_is_awaited_by_the_next_leader() {
        let fleet = FleetName::new("scalws", "edge");
        let mut leader = Report::default();
        leader.add_fleet(&fleet, push::Version::new(1, 1));
        let mut next = leader.clone();
        record(&mut leader, "Ingress/shop/web", 1, at(10), &[]);

        restore(&leader, &mut next, at(20));
        assert_eq!(next.fleets_behind("shop"), [fleet].into());
    }

    #[test]
    fn an_effect_that_involves_another_namespace_stays_marked_and_its_host_can_be_searched() {
        let effects = [effect(0, 64), Effect { spans_namespaces: true, ..effect(1, 64) }];
        let mut leader = Report::default();
        record(&mut leader, "Ingress/shop/web", 1, at(10), &effects);

        let mut next = Report::default();
        assert_eq!(restore(&leader, &mut next, at(20))[0].effects, effects);
        assert_eq!(next.changes(&Query { host: Some("shop.test".to_owned()), ..Query::default() }, 9, 0).len(), 1);
    }

    #[test]
    fn a_full_history_of_usual_entries_is_stored_whole() {
        let mut leader = Report::default();
        for number in 0..ENTRIES_MAX {
            let object = format!("Ingress/shop/app-{number}");
            let route = |path| Effect {
                host: format!("app-{number}.example.com"),
                message: format!("/{path}: added, to shop/app-{number}:80"),
                object: object.clone(),
                ..Effect::default()
            };
            record(&mut leader, &object, number, at(10), &["api", "assets", "health"].map(route));
        }
        assert_eq!(restore(&leader, &mut Report::default(), at(20)).len(), ENTRIES_MAX);
    }

    #[test]
    fn large_changes_of_one_namespace_displace_only_its_own_oldest() {
        let mut leader = Report::default();
        record(&mut leader, "Ingress/blog/web", 0, at(1), &[effect(0, 64)]);
        for number in 1..=100 {
            record(&mut leader, &format!("Ingress/shop/{number}"), number, at(2), &[effect(number, 16 << 10)]);
        }

        let objects: Vec<_> = restore(&leader, &mut Report::default(), at(3)).into_iter().map(|it| it.object).collect();
        assert!((10..100).contains(&objects.len()), "{objects:?}");
        assert_eq!([&objects[0], objects.last().unwrap()], ["Ingress/blog/web", "Ingress/shop/100"]);
    }

    #[test]
    fn corrupt_or_oversized_data_is_an_error() {
        let compress = |json: &[u8]| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(json).unwrap();
            encoder.finish().unwrap()
        };
        for bytes in [b"text".to_vec(), compress(b"[1]"), compress(&vec![b' '; JSON_BYTES_MAX + 1])] {
            assert!(decode(&bytes).is_err());
        }
    }
}
