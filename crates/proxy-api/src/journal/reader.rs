//! Reads `config.jsonl` incrementally, so that a reload parses only new records.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::record::{self, Commit, Record};
use super::replay::{Head, Outline};
use super::source::LineReader;
use super::transactions::{Change, Event, Parser, ReadError, Transaction, has_valid_checksum};
use crate::digest::{self, Place};
use crate::{Digest, Key, Tree};

/// A difference between the loaded state and the requested commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalChange {
    /// Kind and name.
    pub key: Key,
    /// The new body; `None` removes it.
    pub body: Option<Bytes>,
}

/// An error while reading up to a commit. The reader is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The file cannot be read.
    #[error("failed to read {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file has a different journal ID.
    #[error("{path} contains journal {found:?}, expected {requested:?}")]
    OtherJournal {
        /// The file.
        path: PathBuf,
        /// The id in the request.
        requested: String,
        /// The id in the file.
        found: Option<String>,
    },
    /// The commit is not in the file.
    #[error("commit {commit} not found in {path}: {why}")]
    NoCommit {
        /// The file.
        path: PathBuf,
        /// The commit.
        commit: u64,
        /// Where reading ended.
        why: String,
    },
    /// The resources do not hash to the commit's root.
    #[error("commit {commit} declares root {named}, but its resources hash to {found}")]
    Root {
        /// The commit.
        commit: u64,
        /// The declared root.
        named: Digest,
        /// The computed root.
        found: Digest,
    },
}

/// A commit that was read but not loaded yet. Pass this to [`JournalReader::keep`] to load it.
#[derive(Debug)]
pub struct Staged {
    /// The root of the commit, recomputed from the bodies.
    pub root: Digest,
    journal: String,
    commit: u64,
    position: Position,
    /// A newly opened journal file.
    file: Option<File>,
    update: Update,
}

/// A leaf digest and the location of its body.
type Located = (Digest, Place);

/// New values by key, where `None` is a removal.
type Edits = BTreeMap<Key, Option<Located>>;

/// How a commit differs from the loaded state.
#[derive(Debug)]
enum Update {
    /// The whole state, read from the start of the journal.
    Replace(Tree),
    Edit {
        /// The locations of all loaded bodies in a new journal, which has accepted the loaded state.
        moved: Option<Vec<(Key, Place)>>,
        /// The changes that lead from the loaded state to the last accepted one.
        settled: Edits,
        /// The changes of the commit itself.
        tail: Edits,
    },
}

/// Where the next read starts.
#[derive(Clone, Copy, Debug, Default)]
struct Position {
    /// The end of the accepted records.
    offset: u64,
    /// The last commit before `offset`.
    accepted: Option<Head>,
    /// The loaded commit and the offset of its record, if it follows `offset`.
    unaccepted: Option<(Commit, u64)>,
}

/// An incremental journal reader. It stores only body locations, and verifies each body when it is read.
#[derive(Debug)]
pub struct JournalReader {
    path: PathBuf,
    file: Option<File>,
    journal: Option<String>,
    commit: u64,
    root: Digest,
    position: Position,
    /// The accepted values of the keys that the unaccepted commit changed. They are unknown after an
    /// [`Update::Replace`], which would need an entry for every resource.
    before: Option<Edits>,
    /// The loaded state, including that commit.
    tree: Tree,
}

impl JournalReader {
    /// Opens a journal at its last accepted commit, which is also returned. A missing file yields an empty state.
    /// So does a corrupt one, because its readable commits may lack a later restriction.
    ///
    /// # Errors
    /// Fails if the file exists but cannot be read.
    pub fn open(path: &Path) -> io::Result<(JournalReader, Option<Head>)> {
        let file = match File::open(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((JournalReader::empty(path), None)),
            file => file?,
        };
        let Outline { journal, head, mut tree, settled, corrupt, .. } = Outline::read(&file)?;
        if corrupt.is_some() || journal.is_none() {
            return Ok((JournalReader::empty(path), None));
        }
        let reader = JournalReader {
            path: path.to_owned(),
            // The descriptor remains valid after compaction replaces the path.
            file: Some(file),
            journal,
            commit: head.map_or(0, |head| head.commit),
            root: tree.root(),
            position: Position { offset: settled, accepted: head, unaccepted: None },
            before: Some(Edits::new()),
            tree,
        };
        Ok((reader, head))
    }

    /// Returns a reader that has loaded nothing, whatever the journal contains.
    pub fn empty(path: &Path) -> JournalReader {
        let mut tree = Tree::default();
        JournalReader {
            path: path.to_owned(),
            file: None,
            journal: None,
            commit: 0,
            root: tree.root(),
            position: Position::default(),
            before: None,
            tree,
        }
    }

    /// Forgets the loaded state.
    pub fn clear(&mut self) {
        *self = JournalReader::empty(&self.path);
    }

    /// Returns whether no resource is loaded.
    pub fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    /// Returns the keys of the loaded resources.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.tree.iter().map(|(key, _)| key)
    }

    /// Reads the body of a loaded resource.
    ///
    /// # Errors
    /// Fails if the file cannot be read or the body does not match its digest.
    pub fn body(&self, key: &Key) -> io::Result<Option<Bytes>> {
        self.tree.get_at(key).map(|loaded| read_body(self.file.as_ref(), key, loaded)).transpose()
    }

    /// Returns the ID of the loaded journal.
    pub fn journal(&self) -> Option<&str> {
        self.journal.as_deref()
    }

    /// Returns the loaded commit; 0 before the first.
    pub fn commit(&self) -> u64 {
        self.commit
    }

    /// Returns the root of the loaded state.
    pub fn root(&self) -> Digest {
        self.root
    }

    /// Reads up to `commit`. The loaded state does not change until [`JournalReader::keep`] is called.
    ///
    /// # Errors
    /// Fails if the journal ID differs, the commit is missing, or its root does not match.
    pub fn read_to(&mut self, journal: &str, commit: u64) -> Result<Staged, JournalError> {
        let is_known = self.journal.as_deref() == Some(journal);
        if is_known && commit > self.commit {
            self.skip_accepted_commit();
        }
        let (file, read) = match (&self.file, &self.before) {
            (Some(file), Some(before)) if is_known && !self.is_empty() => {
                (None, read_edits(file, self.position, before.clone(), None, commit))
            }
            _ => {
                let file = self.open_journal(journal)?;
                let read = match self.skip_loaded_state(&file) {
                    Some((position, moved)) => read_edits(&file, position, Edits::new(), Some(moved), commit),
                    None => read_all(&file, commit),
                };
                (Some(file), read)
            }
        };
        let no_commit = |why: String| JournalError::NoCommit { path: self.path.clone(), commit, why };
        let (named, position, mut update) = match read {
            Ok(Some(read)) => read,
            Ok(None) => return Err(no_commit("unexpected end of file".to_owned())),
            Err(ReadError::Corrupt(corrupt)) => return Err(no_commit(corrupt.to_string())),
            Err(ReadError::Io(source)) => return Err(self.io_error(source)),
        };
        let found = match &mut update {
            Update::Replace(tree) => tree.root(),
            Update::Edit { settled, tail, .. } => {
                let leaves = settled.iter().chain(&*tail).map(|(key, new)| (key.clone(), new.map(|(leaf, _)| leaf)));
                let mut changes = BTreeMap::new();
                changes.extend(leaves);
                self.tree.root_after(&changes)
            }
        };
        if found != named {
            return Err(JournalError::Root { commit, named, found });
        }
        Ok(Staged { root: named, journal: journal.to_owned(), commit, position, file, update })
    }

    fn io_error(&self, source: io::Error) -> JournalError {
        JournalError::Io { path: self.path.clone(), source }
    }

    fn open_journal(&self, journal: &str) -> Result<File, JournalError> {
        let file = File::open(&self.path).map_err(|e| self.io_error(e))?;
        let found = match next_record(&mut LineReader::new(&file, 0)).map_err(|e| self.io_error(e))? {
            Some(Record::Journal { id }) => Some(id),
            _ => None,
        };
        if found.as_deref() == Some(journal) {
            return Ok(file);
        }
        Err(JournalError::OtherJournal { path: self.path.clone(), requested: journal.to_owned(), found })
    }

    /// Moves past the loaded commit if it was accepted meanwhile, so that its changes are not parsed again. Its record
    /// identifies them by their checksum.
    fn skip_accepted_commit(&mut self) {
        let (Some(file), Some((commit, offset))) = (&self.file, self.position.unaccepted) else { return };
        let mut lines = LineReader::new(file, offset);
        let mut records = std::iter::from_fn(|| next_record(&mut lines).ok().flatten());
        let is_try = |record: &Record| matches!(record, Record::Try { commit: id, .. } if *id == commit.id);
        if records.next() == Some(Record::Commit(commit))
            && records.find(|record| !is_try(record)) == Some(Record::Accepted { id: commit.id })
        {
            self.position = Position { offset: lines.end, accepted: Some(Head::of(&commit)), unaccepted: None };
            self.before = Some(Edits::new());
        }
    }

    /// Skips the first transaction of a compacted journal if its checksum is valid and it equals the loaded state.
    /// Returns the position after it, and the new location of each body.
    fn skip_loaded_state(&self, file: &File) -> Option<(Position, Vec<(Key, Place)>)> {
        if self.is_empty() {
            return None;
        }
        let mut lines = LineReader::new(file, 0);
        lines.next_line().ok()??;
        let mut start = None;
        let mut places = Vec::with_capacity(self.tree.len());
        let (commit, end) = loop {
            let (offset, line) = lines.next_line().ok()??;
            if line.starts_with(br#"{"put":"#) {
                start.get_or_insert(offset);
                let (key, body) = record::put_at(line)?;
                places.push((self.tree.key(&key)?.clone(), Place::new(offset + body.start as u64, body.len())?));
                continue;
            }
            match Record::decode(line).ok()? {
                Record::Commit(commit) => break (commit, offset),
                Record::Epoch { .. } | Record::Quarantined { .. } if start.is_none() => {}
                _ => return None,
            }
        };
        let is_loaded = commit.root == self.root
            && places.len() == self.tree.len()
            && next_record(&mut lines).ok()? == Some(Record::Accepted { id: commit.id })
            && has_valid_checksum(file, start?..end, &commit).ok()?;
        is_loaded.then(|| (Position { offset: lines.end, accepted: Some(Head::of(&commit)), unaccepted: None }, places))
    }

    /// Returns the differences between the loaded state and `staged`, sorted by key.
    ///
    /// # Errors
    /// Fails if a body cannot be read or does not match its digest.
    pub fn changes(&self, staged: &Staged) -> Result<Vec<JournalChange>, JournalError> {
        let keys: BTreeSet<&Key> = match &staged.update {
            Update::Replace(tree) => {
                let changed = tree.iter().filter(|(key, leaf)| self.tree.get(key) != Some(**leaf)).map(|(key, _)| key);
                changed.chain(self.keys().filter(|key| tree.get(key).is_none())).collect()
            }
            Update::Edit { settled, tail, .. } => settled.keys().chain(tail.keys()).collect(),
        };
        let file = staged.file.as_ref().or(self.file.as_ref());
        let mut changes = Vec::with_capacity(keys.len());
        for key in keys {
            let new = match &staged.update {
                Update::Replace(tree) => tree.get_at(key),
                Update::Edit { settled, tail, .. } => tail.get(key).or_else(|| settled.get(key)).copied().flatten(),
            };
            if new.map(|(leaf, _)| leaf) != self.tree.get(key) {
                let body = new.map(|new| read_body(file, key, new)).transpose().map_err(|e| self.io_error(e))?;
                changes.push(JournalChange { key: key.clone(), body });
            }
        }
        Ok(changes)
    }

    /// Marks `staged` as loaded, so that the next read starts from it.
    pub fn keep(&mut self, staged: Staged) {
        match staged.update {
            Update::Replace(tree) => (self.tree, self.before) = (tree, None),
            Update::Edit { moved, settled, tail } => {
                for (key, place) in moved.into_iter().flatten() {
                    if let Some(leaf) = self.tree.get(&key) {
                        self.tree.insert_at(key, leaf, place);
                    }
                }
                for (key, new) in settled.into_iter() {
                    put(&mut self.tree, key, new);
                }
                self.before = Some(tail.keys().map(|key| (key.clone(), self.tree.get_at(key))).collect());
                for (key, new) in tail.into_iter() {
                    put(&mut self.tree, key, new);
                }
            }
        }
        self.file = staged.file.or(self.file.take());
        self.root = self.tree.root();
        self.journal = Some(staged.journal);
        self.commit = staged.commit;
        self.position = staged.position;
    }
}

/// The declared root of a commit, the position after loading it and its changes, or `None` if it was not found.
type Found = Result<Option<(Digest, Position, Update)>, ReadError>;

/// Reads from `position`. `settled` leads from the loaded state to the accepted state at that position.
fn read_edits(
    file: &File,
    mut position: Position,
    mut settled: Edits,
    moved: Option<Vec<(Key, Place)>>,
    commit: u64,
) -> Found {
    // A request for the accepted commit rolls back a loaded commit that was never accepted.
    if let Some(head) = position.accepted.filter(|head| head.commit == commit) {
        let update = Update::Edit { moved, settled, tail: Edits::new() };
        return Ok(Some((head.root, Position { unaccepted: None, ..position }, update)));
    }
    let parser = Parser::after(file, position.offset, position.accepted.map_or(0, |head| head.commit));
    let open = scan(parser, &mut position, commit, |changes| settled.extend(changes.into_iter().map(located)))?;
    Ok(open.map(|open| {
        let mut tail = Edits::new();
        tail.extend(open.changes.into_iter().map(located));
        (open.commit.root, position, Update::Edit { moved, settled, tail })
    }))
}

/// Reads from the start.
fn read_all(file: &File, commit: u64) -> Found {
    let mut tree = Tree::default();
    let mut position = Position::default();
    let mut apply =
        |changes: Vec<Change>| changes.into_iter().map(located).for_each(|(key, new)| put(&mut tree, key, new));
    let Some(open) = scan(Parser::new(file), &mut position, commit, &mut apply)? else { return Ok(None) };
    apply(open.changes);
    Ok(Some((open.commit.root, position, Update::Replace(tree))))
}

/// Returns the transaction of `commit`. Passes the accepted changes before it to `accept`, and advances `position`.
fn scan(
    mut parser: Parser<'_>,
    position: &mut Position,
    commit: u64,
    mut accept: impl FnMut(Vec<Change>),
) -> Result<Option<Transaction>, ReadError> {
    while let Some(event) = parser.next_event()? {
        match event {
            Event::Committed if parser.open().is_some_and(|open| open.commit.id == commit) => {
                let open = parser.take_open();
                position.unaccepted = open.as_ref().map(|open| (open.commit, open.commit_offset));
                return Ok(open);
            }
            Event::Committed => continue,
            Event::Accepted(done) => {
                position.accepted = Some(Head::of(&done.commit));
                accept(done.changes);
            }
            Event::Journal(_) | Event::Epoch(_) | Event::Quarantined(_) => {}
        }
        position.offset = parser.end();
    }
    Ok(None)
}

/// Returns the next record, or `None` at the end or if it is invalid.
fn next_record(lines: &mut LineReader<'_>) -> io::Result<Option<Record>> {
    Ok(lines.next_line()?.and_then(|(_, line)| Record::decode(line).ok()))
}

fn located(change: Change) -> (Key, Option<Located>) {
    (change.key, change.put.map(|put| (put.leaf, put.place)))
}

fn put(tree: &mut Tree, key: Key, new: Option<Located>) {
    match new {
        Some((leaf, place)) => drop(tree.insert_at(key, leaf, place)),
        None => drop(tree.remove(&key)),
    }
}

fn read_body(file: Option<&File>, key: &Key, (leaf, place): Located) -> io::Result<Bytes> {
    let mut body = vec![0; place.len()];
    file.ok_or(io::ErrorKind::NotFound)?.read_exact_at(&mut body, place.offset())?;
    if digest::leaf(key, &body) != leaf {
        let why = format!("the journaled body of {key} no longer matches its digest");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(body.into())
}
