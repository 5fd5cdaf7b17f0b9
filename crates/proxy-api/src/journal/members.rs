//! Replays `members.jsonl`, which records the member sets that `scalwsd` accepted.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::record::Record;
use super::replay::read_file;
use super::transactions::{Corrupt, lines};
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
    /// Whether the journal ID record is present.
    pub named: bool,
    /// The end offset of the valid records.
    pub settled: u64,
    /// Why reading stopped before the end, if it did.
    pub corrupt: Option<Corrupt>,
}

impl MembersReplay {
    /// Replays a members journal, stopping at the first invalid record.
    pub fn of(text: &[u8]) -> MembersReplay {
        let mut replay = MembersReplay::default();
        for (from, to) in lines(text) {
            if let Err(why) = replay.line(text.get(from..to - 1).unwrap_or_default()) {
                replay.corrupt = Some(Corrupt { offset: from as u64, why });
                break;
            }
            replay.settled = to as u64;
        }
        replay
    }

    /// Replays a file. A missing file yields an empty state.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn read(path: &Path) -> io::Result<MembersReplay> {
        Ok(read_file(path)?.map(|text| MembersReplay::of(&text)).unwrap_or_default())
    }

    fn line(&mut self, line: &[u8]) -> Result<(), String> {
        let record = Record::decode(line).map_err(|e| e.to_string())?;
        if self.named == matches!(record, Record::Journal { .. }) {
            return Err("the journal ID record must come first and only once".to_owned());
        }
        match record {
            Record::Journal { .. } => self.named = true,
            Record::Set { name, members, digest: named } => {
                let set = MemberSet::new(&name, members.to_vec());
                if set.digest != named || set.members != members {
                    return Err(format!("digest mismatch in member set {name}"));
                }
                self.tree.insert(name.clone(), set.digest);
                self.sets.insert(name, set);
            }
            Record::Drop { name } => {
                self.tree.remove(&name);
                self.sets.remove(&name);
            }
            _ => return Err("unexpected configuration record in a members journal".to_owned()),
        }
        Ok(())
    }
}
