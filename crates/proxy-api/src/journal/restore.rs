//! Replays the journals into packed tables when the agent starts.

use std::collections::BTreeSet;
use std::io;

use super::members::read_sets;
use super::packed::{Changes, Digests, MemberSets, Resources};
use super::replay::Head;
use super::source::Source;
use super::transactions::{Collect, Corrupt, Event, Parser, Put, ReadError, Transaction};
use crate::{Digest, Key};

/// The content of `config.jsonl`, with every accepted root verified.
#[derive(Clone, Debug, Default)]
pub struct RestoredConfig {
    /// The ID of the journal; `None` when it has no first record.
    pub journal: Option<String>,
    /// The highest epoch that was recorded.
    pub highest_epoch: u64,
    /// The leaves that crashed `scalwsd`.
    pub quarantined: BTreeSet<Digest>,
    /// The last accepted transaction.
    pub head: Option<Head>,
    /// The accepted resources.
    pub resources: Resources,
    /// The end offset of the accepted records.
    pub settled: u64,
    /// The size of the file in bytes.
    pub len: u64,
    /// A trailing unaccepted commit.
    pub open: Option<Transaction<Changes>>,
    /// The first invalid record. The configuration is then discarded, because it may lack a later restriction.
    pub corrupt: Option<Corrupt>,
}

impl Collect for Changes {
    fn put(&mut self, key: Key, put: Put, body: &[u8]) {
        self.removes.remove(&key);
        self.puts.insert(&key, put.leaf, &put.secrets, body);
    }

    fn remove(&mut self, key: Key) {
        self.puts.remove(&key);
        self.removes.insert(key);
    }
}

impl RestoredConfig {
    /// Replays a configuration journal.
    ///
    /// # Errors
    /// Returns I/O errors.
    pub fn read(source: &dyn Source) -> io::Result<RestoredConfig> {
        let mut restored = RestoredConfig { len: source.size()?, ..RestoredConfig::default() };
        match restored.replay(source) {
            Ok(()) => Ok(restored),
            Err(ReadError::Io(error)) => Err(error),
            Err(ReadError::Corrupt(corrupt)) => {
                let RestoredConfig { highest_epoch, quarantined, len, .. } = restored;
                let corrupt = Some(corrupt);
                Ok(RestoredConfig { highest_epoch, quarantined, len, corrupt, ..RestoredConfig::default() })
            }
        }
    }

    fn replay(&mut self, source: &dyn Source) -> Result<(), ReadError> {
        let mut parser = Parser::<Changes>::new(source);
        while let Some(event) = parser.next_event()? {
            match event {
                Event::Committed => continue,
                Event::Journal(id) => self.journal = Some(id),
                Event::Epoch(highest) => self.highest_epoch = self.highest_epoch.max(highest),
                Event::Quarantined(leaves) => self.quarantined = leaves.into_iter().collect(),
                Event::Accepted(Transaction { commit, changes, start, .. }) => {
                    changes.apply_to(&mut self.resources);
                    if self.resources.current_root() != commit.root {
                        return Err(ReadError::Corrupt(Corrupt::root_mismatch(start, &commit)));
                    }
                    self.highest_epoch = self.highest_epoch.max(commit.epoch);
                    self.head = Some(Head::of(&commit));
                }
            }
            self.settled = parser.end();
        }
        self.open = parser.take_open();
        Ok(())
    }
}

/// The content of `members.jsonl` up to its first invalid record.
#[derive(Clone, Debug, Default)]
pub struct RestoredMembers {
    /// Every set.
    pub sets: MemberSets,
    /// Whether the journal has its ID record and no invalid record.
    pub is_intact: bool,
    /// The end offset of the valid records.
    pub settled: u64,
    /// The size of the file in bytes.
    pub len: u64,
}

impl RestoredMembers {
    /// Replays a members journal.
    ///
    /// # Errors
    /// Returns I/O errors.
    pub fn read(source: &dyn Source) -> io::Result<RestoredMembers> {
        let mut sets = MemberSets::default();
        let (settled, corrupt) = read_sets(source, |name, set| match set {
            Some(set) => sets.insert(&name, &set),
            None => sets.remove(&name),
        })?;
        Ok(RestoredMembers { sets, is_intact: settled > 0 && corrupt.is_none(), settled, len: source.size()? })
    }
}
