//! Replays `members.jsonl`, which records the member sets that `scalwsd` accepted.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::record::Record;
use super::source::{LineReader, Source};
use super::transactions::Corrupt;
use crate::{Digest, MemberTree, digest};

/// One member set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSet {
    /// Sorted, unique `address:port` entries.
    pub members: Arc<[Arc<str>]>,
    /// [`digest::members`] of its name and members.
    pub digest: Digest,
}

impl MemberSet {
    /// Sorts and deduplicates the members and computes the digest.
    pub fn new(name: &str, mut members: Vec<Arc<str>>) -> MemberSet {
        members.sort_unstable();
        members.dedup();
        let digest = digest::members(name, members.iter().map(|m| &**m));
        MemberSet { members: members.into(), digest }
    }

    /// Returns a copy with members removed and added.
    pub fn changed(&self, name: &str, add: &[Arc<str>], remove: &[Arc<str>]) -> MemberSet {
        let kept = self.members.iter().filter(|m| !remove.contains(m)).cloned();
        MemberSet::new(name, kept.chain(add.iter().cloned()).collect())
    }

    /// Returns the journal record for this set.
    pub fn record(&self, name: &Arc<str>) -> Record {
        Record::Set { name: name.clone(), members: self.members.clone(), digest: self.digest }
    }
}

/// The result of replaying a members journal.
#[derive(Clone, Debug, Default)]
pub struct MembersReplay {
    /// Every set, by name.
    pub sets: BTreeMap<Arc<str>, MemberSet>,
    /// Their digests.
    pub tree: MemberTree,
    /// The end offset of the valid records.
    pub settled: u64,
    /// Why reading stopped before the end, if it did.
    pub corrupt: Option<Corrupt>,
}

impl MembersReplay {
    /// Replays a members journal, stopping at the first invalid record.
    pub fn of(text: &[u8]) -> MembersReplay {
        let mut sets = BTreeMap::new();
        let mut tree = MemberTree::default();
        let read = read_sets(&text, |name, set| match set {
            Some(set) => {
                tree.insert(name.clone(), set.digest);
                sets.insert(name, set);
            }
            None => {
                tree.remove(&name);
                sets.remove(&name);
            }
        });
        // Reading from memory cannot fail.
        let (settled, corrupt) = read.unwrap_or_default();
        MembersReplay { sets, tree, settled, corrupt }
    }
}

/// Passes each record of a members journal to `visit`, where `None` drops the set. Returns the end offset of the valid
/// records and the first invalid one.
///
/// # Errors
/// Returns I/O errors.
pub fn read_sets(
    source: &dyn Source,
    mut visit: impl FnMut(Arc<str>, Option<MemberSet>),
) -> io::Result<(u64, Option<Corrupt>)> {
    let mut lines = LineReader::new(source, 0);
    while let Some((offset, line)) = lines.next_line()? {
        if let Err(why) = read_line(line, offset == 0, &mut visit) {
            return Ok((offset, Some(Corrupt { offset, why })));
        }
    }
    Ok((lines.end, None))
}

fn read_line(line: &[u8], is_first: bool, visit: impl FnOnce(Arc<str>, Option<MemberSet>)) -> Result<(), String> {
    let record = Record::decode(line).map_err(|e| e.to_string())?;
    if is_first != matches!(record, Record::Journal { .. }) {
        return Err("the journal ID record must come first and only once".to_owned());
    }
    match record {
        Record::Journal { .. } => {}
        Record::Set { name, members, digest: named } => {
            let set = MemberSet::new(&name, members.to_vec());
            if set.digest != named || set.members != members {
                return Err(format!("digest mismatch in member set {name}"));
            }
            visit(name, Some(set));
        }
        Record::Drop { name } => visit(name, None),
        _ => return Err("unexpected configuration record in a members journal".to_owned()),
    }
    Ok(())
}
