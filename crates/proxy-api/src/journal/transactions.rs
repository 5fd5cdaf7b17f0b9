//! Groups the records of `config.jsonl` into transactions.

use std::io::{self, Read as _};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::record::{Checksum, Commit, Read, Record};
use super::source::{Cursor, LineReader, Source};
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
pub struct Transaction<C = Vec<Change>> {
    /// The commit record.
    pub commit: Commit,
    /// The changes.
    pub changes: C,
    /// The `scalwsd` start ID of each reload attempt.
    pub tries: Vec<String>,
    /// Offset of its first line.
    pub start: u64,
    /// Offset of its commit record.
    pub commit_offset: u64,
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

impl Corrupt {
    pub(crate) fn root_mismatch(offset: u64, commit: &Commit) -> Corrupt {
        Corrupt { offset, why: format!("root mismatch in commit {}", commit.id) }
    }
}

/// The reason for which a journal cannot be read further.
#[derive(Debug)]
pub(crate) enum ReadError {
    Io(io::Error),
    Corrupt(Corrupt),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> ReadError {
        ReadError::Io(error)
    }
}

/// Collects the changes of a transaction, which arrive in the order of the file.
pub(crate) trait Collect: Default {
    fn put(&mut self, key: Key, put: Put, body: &[u8]);
    fn remove(&mut self, key: Key);
}

impl Collect for Vec<Change> {
    fn put(&mut self, key: Key, put: Put, _: &[u8]) {
        self.push(Change { key, put: Some(put) });
    }

    fn remove(&mut self, key: Key) {
        self.push(Change { key, put: None });
    }
}

/// A record that changes the state of a journal.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event<C> {
    /// The first record.
    Journal(String),
    Epoch(u64),
    Quarantined(Vec<Digest>),
    /// A commit with a valid checksum is waiting for its `accepted` record.
    Committed,
    Accepted(Transaction<C>),
}

pub(crate) struct Parser<'a, C = Vec<Change>> {
    source: &'a dyn Source,
    lines: LineReader<'a>,
    named: bool,
    last_commit: u64,
    /// The changes without a commit, and the offset of the first.
    changes: Option<(u64, C)>,
    open: Option<Transaction<C>>,
}

impl<'a, C: Collect> Parser<'a, C> {
    /// Creates a parser that reads from the start.
    pub(crate) fn new(source: &'a dyn Source) -> Parser<'a, C> {
        Parser { named: false, ..Parser::after(source, 0, 0) }
    }

    /// Creates a parser that resumes at `offset`, after `last_commit`.
    pub(crate) fn after(source: &'a dyn Source, offset: u64, last_commit: u64) -> Parser<'a, C> {
        Parser { source, lines: LineReader::new(source, offset), named: true, last_commit, changes: None, open: None }
    }

    /// Returns the offset after the last record that was read.
    pub(crate) fn end(&self) -> u64 {
        self.lines.end
    }

    /// Returns the commit that is waiting for `accepted`.
    pub(crate) fn open(&self) -> Option<&Transaction<C>> {
        self.open.as_ref()
    }

    pub(crate) fn take_open(&mut self) -> Option<Transaction<C>> {
        self.open.take()
    }

    /// Reads up to the next event, or returns `None` at the end.
    pub(crate) fn next_event(&mut self) -> Result<Option<Event<C>>, ReadError> {
        while let Some((offset, line)) = self.lines.next_line()? {
            let corrupt = |why: String| ReadError::Corrupt(Corrupt { offset, why });
            let read = Read::of(line).map_err(|e| corrupt(e.to_string()))?;
            if self.named == matches!(read, Read::Other(Record::Journal { .. })) {
                return Err(corrupt("the journal ID record must come first and only once".to_owned()));
            }
            match read {
                Read::Put { key, secrets, body } => {
                    // The body ends before two braces.
                    let place = Place::new(offset + (line.len() - 2 - body.len()) as u64, body.len());
                    let out_of_range = || corrupt(format!("the length or offset of the body of {key} is out of range"));
                    let put = Put { leaf: digest::leaf(&key, body), place: place.ok_or_else(out_of_range)?, secrets };
                    self.open = None;
                    self.changes.get_or_insert_with(|| (offset, C::default())).1.put(key, put, body);
                }
                Read::Other(record) => {
                    if let Some(event) = self.record(record, offset)? {
                        return Ok(Some(event));
                    }
                }
            }
        }
        Ok(None)
    }

    fn record(&mut self, record: Record, offset: u64) -> Result<Option<Event<C>>, ReadError> {
        let fail = |why: String| Err(ReadError::Corrupt(Corrupt { offset, why }));
        let end = self.end();
        match record {
            Record::Journal { id } => {
                self.named = true;
                Ok(Some(Event::Journal(id)))
            }
            Record::Epoch { highest } => {
                self.open = None;
                self.changes = None;
                Ok(Some(Event::Epoch(highest)))
            }
            Record::Quarantined { leaves } => {
                self.open = None;
                self.changes = None;
                Ok(Some(Event::Quarantined(leaves)))
            }
            // Handled by the caller.
            Record::Put { .. } => Ok(None),
            Record::Remove { key } => {
                self.open = None;
                self.changes.get_or_insert_with(|| (offset, C::default())).1.remove(key);
                Ok(None)
            }
            Record::Commit(commit) => {
                // A new commit discards an unaccepted one.
                self.open = None;
                let (start, changes) = self.changes.take().unwrap_or_else(|| (offset, C::default()));
                if !has_valid_checksum(self.source, start..offset, &commit)? {
                    return fail(format!("checksum mismatch in commit {}", commit.id));
                }
                if commit.id <= self.last_commit {
                    return fail(format!("commit {} follows commit {}", commit.id, self.last_commit));
                }
                self.open = Some(Transaction { commit, changes, tries: Vec::new(), start, commit_offset: offset, end });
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
}

/// Verifies the changes of a commit. They are read again, because the checksum starts with their size.
pub(crate) fn has_valid_checksum(source: &dyn Source, changes: Range<u64>, commit: &Commit) -> io::Result<bool> {
    let len = changes.end - changes.start;
    let mut sum = Checksum::over(len);
    let mut reader = Cursor { source, offset: changes.start }.take(len);
    let mut buffer = vec![0; usize::from(u16::try_from(len).unwrap_or(u16::MAX)) + 1];
    while let read @ 1.. = reader.read(&mut buffer)? {
        sum.add(&buffer[..read]);
    }
    Ok(sum.end(commit.id, commit.epoch, commit.generation, &commit.root) == commit.checksum)
}
