//! Groups the records of `config.jsonl` into transactions, without I/O.

use std::sync::Arc;

use bytes::Bytes;

use super::record::{Commit, Read, Record, checksum};
use crate::digest::{self, Place};
use crate::{Digest, Key};

/// One change of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Kind and name.
    pub key: Key,
    /// The new value, or `None` for a removal.
    pub put: Option<Put>,
}

/// A put record without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// Its leaf.
    pub leaf: Digest,
    /// The location of the body in the file.
    pub place: Place,
    /// The secrets that the body references.
    pub secrets: Arc<[Digest]>,
}

impl Put {
    /// Returns the body from the journal `text` that this record was parsed from.
    pub fn body(&self, text: &[u8]) -> Bytes {
        body_at(text, self.place)
    }
}

pub(crate) fn body_at(text: &[u8], place: Place) -> Bytes {
    let from = usize::try_from(place.offset()).unwrap_or(usize::MAX);
    Bytes::copy_from_slice(text.get(from..from.saturating_add(place.len())).unwrap_or_default())
}

/// A commit with its changes and reload attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The commit record.
    pub commit: Commit,
    /// In the order of the file.
    pub changes: Vec<Change>,
    /// The `scalwsd` start ID of each reload attempt.
    pub tries: Vec<String>,
    /// Offset of its first line.
    pub start: u64,
    /// The end offset of its last complete record.
    pub end: u64,
}

/// The first invalid record. All records before it are valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("offset {offset}: {why}")]
pub struct Corrupt {
    /// Offset of the line.
    pub offset: u64,
    /// What is wrong with it.
    pub why: String,
}

/// The result of parsing a line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The first record.
    Journal(String),
    Epoch(u64),
    Quarantined(Vec<Digest>),
    /// A commit with a valid checksum is waiting for its `accepted` record.
    Committed,
    Accepted(Transaction),
}

#[derive(Debug, Default)]
pub(crate) struct Parser {
    named: bool,
    last_commit: u64,
    changes: Vec<Change>,
    /// Offset of the first line of the changes above.
    start: u64,
    open: Option<Transaction>,
}

impl Parser {
    /// Creates a parser that resumes after `last_commit`.
    pub(crate) fn after(last_commit: u64) -> Parser {
        Parser { named: true, last_commit, ..Parser::default() }
    }

    /// Returns the commit that is waiting for `accepted`.
    pub(crate) fn open(&self) -> Option<&Transaction> {
        self.open.as_ref()
    }

    pub(crate) fn take_open(&mut self) -> Option<Transaction> {
        self.open.take()
    }

    /// Parses `text[from..to]`, which includes the newline. `base` is the file offset of `text`.
    pub(crate) fn line(&mut self, text: &[u8], from: usize, to: usize, base: u64) -> Result<Option<Event>, Corrupt> {
        let offset = base + from as u64;
        let end = base + to as u64;
        let fail = |why: String| Err(Corrupt { offset, why });
        let line = text.get(from..to).and_then(|l| l.strip_suffix(b"\n")).unwrap_or_default();
        let record = match Read::of(line) {
            Ok(Read::Other(record)) => record,
            Ok(Read::Put { key, secrets, body }) if self.named => {
                let leaf = digest::leaf(&key, body);
                // The body ends before two braces and the line feed.
                let from = end - 3 - body.len() as u64;
                let Some(place) = Place::new(from, body.len()) else {
                    return fail(format!("the length or offset of the body of {key} is out of range"));
                };
                self.change(Change { key, put: Some(Put { leaf, place, secrets }) }, offset);
                return Ok(None);
            }
            Ok(Read::Put { .. }) => {
                return fail("the journal ID record must come first and only once".to_owned());
            }
            Err(e) => return fail(e.to_string()),
        };
        if self.named == matches!(record, Record::Journal { .. }) {
            return fail("the journal ID record must come first and only once".to_owned());
        }
        match record {
            Record::Journal { id } => {
                self.named = true;
                Ok(Some(Event::Journal(id)))
            }
            Record::Epoch { highest } => {
                self.discard_pending();
                Ok(Some(Event::Epoch(highest)))
            }
            Record::Quarantined { leaves } => {
                self.discard_pending();
                Ok(Some(Event::Quarantined(leaves)))
            }
            // Handled above.
            Record::Put { .. } => Ok(None),
            Record::Remove { key } => {
                self.change(Change { key, put: None }, offset);
                Ok(None)
            }
            Record::Commit(commit) => {
                // A new commit discards an unaccepted one.
                self.open = None;
                let start = if self.changes.is_empty() { offset } else { self.start };
                let lines = usize::try_from(start - base).ok().and_then(|s| text.get(s..from)).unwrap_or_default();
                let sum = checksum(lines, commit.id, commit.epoch, commit.generation, &commit.root);
                if sum != commit.checksum {
                    return fail(format!("checksum mismatch in commit {}", commit.id));
                }
                if commit.id <= self.last_commit {
                    return fail(format!("commit {} follows commit {}", commit.id, self.last_commit));
                }
                let changes = std::mem::take(&mut self.changes);
                self.open = Some(Transaction { commit, changes, tries: Vec::new(), start, end });
                Ok(Some(Event::Committed))
            }
            Record::Try { commit, start } => match &mut self.open {
                Some(open) if open.commit.id == commit => {
                    open.tries.push(start);
                    open.end = end;
                    Ok(None)
                }
                _ => fail(format!("try record for commit {commit}, which is not pending")),
            },
            Record::Accepted { id } => match self.open.take() {
                Some(mut open) if open.commit.id == id => {
                    open.end = end;
                    self.last_commit = id;
                    Ok(Some(Event::Accepted(open)))
                }
                _ => fail(format!("accepted record for commit {id}, which is not pending")),
            },
            Record::Set { .. } | Record::Drop { .. } => {
                fail("unexpected member record in a configuration journal".to_owned())
            }
        }
    }

    fn change(&mut self, change: Change, offset: u64) {
        self.open = None;
        if self.changes.is_empty() {
            self.start = offset;
        }
        self.changes.push(change);
    }

    fn discard_pending(&mut self) {
        self.open = None;
        self.changes.clear();
    }
}

/// Returns the byte ranges of all complete lines, including their newlines.
pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = (usize, usize)> + '_ {
    let mut from = 0;
    std::iter::from_fn(move || {
        let rest = text.get(from..)?;
        let to = from + rest.iter().position(|b| *b == b'\n')? + 1;
        let line = (from, to);
        from = to;
        Some(line)
    })
}
