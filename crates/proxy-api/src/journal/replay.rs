//! Replays `config.jsonl` to recover the last accepted state and any pending transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::record::Commit;
use super::source::Source;
use super::transactions::{Change, Corrupt, Event, Parser, Put, ReadError, Transaction, body_at};
use crate::{Digest, Key, Tree};

/// A journaled resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The raw bytes of its body.
    pub body: Bytes,
    /// The secrets that the body references.
    pub secrets: Arc<[Digest]>,
}

/// The last accepted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Its commit.
    pub commit: u64,
    /// Epoch and generation.
    pub version: (u64, u64),
    /// The root of the state.
    pub root: Digest,
}

impl Head {
    /// Returns the head that a commit produces.
    pub fn of(commit: &Commit) -> Head {
        Head { commit: commit.id, version: (commit.epoch, commit.generation), root: commit.root }
    }
}

/// The result of replaying a whole journal, with every accepted root verified.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    /// The id of the journal; `None` when it has no first record.
    pub journal: Option<String>,
    /// The highest epoch that was recorded.
    pub highest_epoch: u64,
    /// The leaves that crashed `scalwsd`.
    pub quarantined: BTreeSet<Digest>,
    /// The last accepted transaction.
    pub head: Option<Head>,
    /// The accepted resources.
    pub resources: BTreeMap<Key, Stored>,
    /// Its digests.
    pub tree: Tree,
    /// The end offset of the accepted records. Anything after it, except `open`, can be discarded.
    pub settled: u64,
    /// A trailing unaccepted commit. It is discarded unless the agent finds that `scalwsd` has activated it.
    pub open: Option<Transaction>,
    /// Why reading stopped before the end, if it did.
    pub corrupt: Option<Corrupt>,
}

impl Replay {
    /// Replays a journal, stopping at the first invalid record.
    pub fn of(text: &[u8]) -> Replay {
        // Reading from memory cannot fail.
        let outline = Outline::read(&text).unwrap_or_default();
        let Outline { journal, highest_epoch, quarantined, head, tree, secrets, settled, open, corrupt } = outline;
        let mut resources: BTreeMap<Key, Stored> = BTreeMap::new();
        for (key, place) in tree.places() {
            let secrets = secrets.get(key).cloned().unwrap_or_default();
            resources.insert(key.clone(), Stored { body: body_at(text, place), secrets });
        }
        Replay { journal, highest_epoch, quarantined, head, resources, tree, settled, open, corrupt }
    }

    /// Discards the configuration of a corrupt journal, whose readable commits may lack a later restriction.
    #[must_use]
    pub fn unless_corrupt(self) -> Replay {
        let Some(corrupt) = self.corrupt else { return self };
        let Replay { highest_epoch, quarantined, .. } = self;
        Replay { highest_epoch, quarantined, corrupt: Some(corrupt), ..Replay::default() }
    }
}

/// A [`Replay`] that stores body locations instead of bodies.
#[derive(Clone, Debug, Default)]
pub struct Outline {
    /// As in [`Replay::journal`].
    pub journal: Option<String>,
    /// As in [`Replay::highest_epoch`].
    pub highest_epoch: u64,
    /// As in [`Replay::quarantined`].
    pub quarantined: BTreeSet<Digest>,
    /// As in [`Replay::head`].
    pub head: Option<Head>,
    /// The digests and body locations of the accepted resources.
    pub tree: Tree,
    /// The secrets of each resource that references any.
    pub secrets: BTreeMap<Key, Arc<[Digest]>>,
    /// As in [`Replay::settled`].
    pub settled: u64,
    /// As in [`Replay::open`].
    pub open: Option<Transaction>,
    /// As in [`Replay::corrupt`].
    pub corrupt: Option<Corrupt>,
}

impl Outline {
    /// Replays a journal, stopping at the first invalid record.
    ///
    /// # Errors
    /// Returns I/O errors.
    pub fn read(source: &dyn Source) -> io::Result<Outline> {
        let mut outline = Outline::default();
        match outline.replay(source) {
            Ok(()) => {}
            Err(ReadError::Corrupt(corrupt)) => outline.corrupt = Some(corrupt),
            Err(ReadError::Io(error)) => return Err(error),
        }
        Ok(outline)
    }

    fn replay(&mut self, source: &dyn Source) -> Result<(), ReadError> {
        let mut parser = Parser::new(source);
        while let Some(event) = parser.next_event()? {
            self.take(event, parser.end()).map_err(ReadError::Corrupt)?;
        }
        self.open = parser.take_open();
        Ok(())
    }

    fn take(&mut self, event: Event<Vec<Change>>, end: u64) -> Result<(), Corrupt> {
        match event {
            Event::Committed => return Ok(()),
            Event::Journal(id) => self.journal = Some(id),
            Event::Epoch(highest) => self.highest_epoch = self.highest_epoch.max(highest),
            Event::Quarantined(leaves) => self.quarantined = leaves.into_iter().collect(),
            Event::Accepted(transaction) => self.accept(transaction)?,
        }
        self.settled = end;
        Ok(())
    }

    fn accept(&mut self, transaction: Transaction) -> Result<(), Corrupt> {
        let Transaction { commit, changes, start, .. } = transaction;
        let mut undo = Vec::new();
        let first = self.tree.is_empty();
        for Change { key, put } in changes {
            if !first {
                let old = self.tree.get_at(&key).map(|(leaf, place)| {
                    let secrets = self.secrets.get(&key).cloned().unwrap_or_default();
                    Put { leaf, place, secrets }
                });
                undo.push((key.clone(), old));
            }
            self.apply(key, put);
        }
        if self.tree.root() == commit.root {
            self.highest_epoch = self.highest_epoch.max(commit.epoch);
            self.head = Some(Head::of(&commit));
            return Ok(());
        }
        if first {
            self.tree = Tree::default();
            self.secrets = BTreeMap::new();
        }
        for (key, old) in undo.into_iter().rev() {
            self.apply(key, old);
        }
        Err(Corrupt::root_mismatch(start, &commit))
    }

    fn apply(&mut self, key: Key, put: Option<Put>) {
        match put {
            Some(Put { leaf, place, secrets }) => {
                if secrets.is_empty() {
                    self.secrets.remove(&key);
                } else {
                    self.secrets.insert(key.clone(), secrets);
                }
                self.tree.insert_at(key, leaf, place);
            }
            None => {
                self.tree.remove(&key);
                self.secrets.remove(&key);
            }
        }
    }
}
