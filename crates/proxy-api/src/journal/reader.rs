//! Reads `config.jsonl` incrementally, so that a reload parses only new records.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::record::{self, Commit, Record, checksum};
use super::replay::Outline;
use super::transactions::{Change, Event, Parser, Put, Transaction, lines};
use crate::digest::{self, Place};
use crate::{Digest, Head, Key, Tree};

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

/// Changes that were read but not loaded yet. Pass this to [`JournalReader::keep`] after loading them.
#[derive(Debug)]
pub struct Staged {
    /// The differences from the loaded state, sorted by key.
    pub changes: Vec<JournalChange>,
    /// The root after the changes, recomputed from the bodies.
    pub root: Digest,
    /// Epoch and generation.
    pub version: (u64, u64),
    journal: String,
    commit: u64,
    /// The changes accepted since the reader's offset.
    settled: BTreeMap<Key, Option<Located>>,
    settled_offset: u64,
    settled_commit: u64,
    settled_head: Option<(Digest, (u64, u64))>,
    /// The changes of the commit itself.
    tail: BTreeMap<Key, Option<Located>>,
    /// Whether `settled` replaces the whole state.
    from_start: bool,
    /// A new journal file. `moved` has the new locations of loaded bodies.
    file: Option<File>,
    moved: Vec<(Key, Place)>,
}

/// A leaf digest and the location of its body.
type Located = (Digest, Place);

/// A compacted transaction that equals the loaded state.
struct Skipped {
    head: Commit,
    /// The end offset.
    len: usize,
    places: Vec<(Key, Place)>,
}

/// An incremental journal reader. It stores only body locations, and verifies each body when it is read.
#[derive(Debug)]
pub struct JournalReader {
    path: PathBuf,
    file: Option<File>,
    journal: Option<String>,
    commit: u64,
    root: Digest,
    /// The end of the accepted records.
    offset: u64,
    offset_commit: u64,
    /// Root and version at `offset`, once something was accepted.
    accepted: Option<(Digest, (u64, u64))>,
    /// The previous values of the keys changed by a loaded but unaccepted commit.
    before: BTreeMap<Key, Option<Located>>,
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
        let mut text = Vec::new();
        let file = match File::open(path) {
            Ok(mut file) => {
                file.read_to_end(&mut text)?;
                Some(file)
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => None,
            Err(e) => return Err(e),
        };
        let outline = Outline::of(&text);
        if outline.corrupt.is_some() {
            return Ok((JournalReader::empty(path), None));
        }
        let head = outline.head.filter(|_| outline.journal.is_some());
        let commit = outline.head.map_or(0, |h| h.commit);
        let mut tree = outline.tree;
        let reader = JournalReader {
            path: path.to_owned(),
            // The descriptor remains valid after compaction replaces the path.
            file: file.filter(|_| outline.journal.is_some()),
            journal: outline.journal,
            commit,
            root: tree.root(),
            offset: outline.settled,
            offset_commit: commit,
            accepted: outline.head.map(|h| (h.root, h.version)),
            before: BTreeMap::new(),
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
            offset: 0,
            offset_commit: 0,
            accepted: None,
            before: BTreeMap::new(),
            tree,
        }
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
        self.tree.get_at(key).map(|loaded| self.read_body(key, loaded)).transpose()
    }

    fn read_body(&self, key: &Key, (leaf, place): Located) -> io::Result<Bytes> {
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let mut body = vec![0; place.len()];
        file.read_exact_at(&mut body, place.offset())?;
        if digest::leaf(key, &body) != leaf {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the journaled body of {key} no longer matches its digest"),
            ));
        }
        Ok(body.into())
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

    /// Reads up to `commit`. The reader does not advance until [`JournalReader::keep`] is called.
    ///
    /// # Errors
    /// Fails if the journal ID differs, the commit is missing, or its root does not match.
    pub fn read_to(&mut self, journal: &str, commit: u64) -> Result<Staged, JournalError> {
        let io = |source| JournalError::Io { path: self.path.clone(), source };
        let known = self.journal.as_deref() == Some(journal) && self.file.is_some();
        if known && commit == self.offset_commit && self.accepted.is_some() {
            return self.back_to_accepted();
        }
        let mut opened = if known { None } else { Some(File::open(&self.path).map_err(io)?) };
        let (from, after) = if known { (self.offset, self.offset_commit) } else { (0, 0) };
        let mut text = Vec::new();
        if let Some(file) = opened.as_mut().or(self.file.as_mut()) {
            file.seek(SeekFrom::Start(from)).map_err(io)?;
            file.read_to_end(&mut text).map_err(io)?;
        }
        let mut found = self.scan((&text, from, after, known), journal, commit)?;
        found.file = opened;
        Ok(found)
    }

    /// Rolls back a loaded commit that was never accepted.
    fn back_to_accepted(&mut self) -> Result<Staged, JournalError> {
        let (root, version) = self.accepted.unwrap_or((self.root, (0, 0)));
        let mut staged = Staged {
            changes: Vec::new(),
            root,
            version,
            journal: self.journal.clone().unwrap_or_default(),
            commit: self.offset_commit,
            settled: BTreeMap::new(),
            settled_offset: self.offset,
            settled_commit: self.offset_commit,
            settled_head: self.accepted,
            tail: BTreeMap::new(),
            from_start: false,
            file: None,
            moved: Vec::new(),
        };
        staged.changes = self.difference(&staged, &[], 0)?;
        Ok(staged)
    }

    /// Parses `text`, which starts at file offset `base`, following commit `after`. A new file is read from its start.
    fn scan(
        &mut self,
        (text, base, after, known): (&[u8], u64, u64, bool),
        journal: &str,
        commit: u64,
    ) -> Result<Staged, JournalError> {
        let no_commit = |why: String| JournalError::NoCommit { path: self.path.clone(), commit, why };
        if !known {
            let found = lines(text).next().and_then(|(from, to)| match Record::decode(&text[from..to - 1]) {
                Ok(Record::Journal { id }) => Some(id),
                _ => None,
            });
            if found.as_deref() != Some(journal) {
                return Err(JournalError::OtherJournal {
                    path: self.path.clone(),
                    requested: journal.to_owned(),
                    found,
                });
            }
        }
        let skipped = if known { None } else { self.skip_loaded_state(text) };
        // Skip the state that is already loaded.
        let (whole, whole_base) = (text, base);
        let (text, base, after) = match &skipped {
            Some(skipped) => (text.get(skipped.len..).unwrap_or_default(), skipped.len as u64, skipped.head.id),
            None => (text, base, after),
        };
        let from_start = !known && skipped.is_none();
        let mut parser = if from_start { Parser::default() } else { Parser::after(after) };
        let mut staged = Staged {
            changes: Vec::new(),
            root: self.root,
            version: (0, 0),
            journal: journal.to_owned(),
            commit,
            settled: BTreeMap::new(),
            settled_offset: base,
            settled_commit: after,
            settled_head: self.accepted.filter(|_| known),
            tail: BTreeMap::new(),
            from_start,
            file: None,
            moved: Vec::new(),
        };
        if let Some(Skipped { head, places, .. }) = skipped {
            let (root, version) = (head.root, (head.epoch, head.generation));
            staged.settled_head = Some((root, version));
            // The roots match, so the last loaded commit is accepted in the new file.
            let kept = self.before.keys().map(|key| (key.clone(), self.tree.get_at(key)));
            staged.settled.extend(kept);
            for (key, place) in &places {
                if let Some(Some(loaded)) = staged.settled.get_mut(key) {
                    loaded.1 = *place;
                }
            }
            staged.moved = places;
            if head.id == commit {
                (staged.root, staged.version) = (root, version);
                staged.changes = self.difference(&staged, whole, whole_base)?;
                return Ok(staged);
            }
        }
        let loaded = |put: Option<Put>| put.map(|put| (put.leaf, put.place));
        for (from, to) in lines(text) {
            match parser.line(text, from, to, base).map_err(|e| no_commit(e.to_string()))? {
                Some(Event::Accepted(done)) => {
                    staged.settled_commit = done.commit.id;
                    staged.settled_head = Some((done.commit.root, (done.commit.epoch, done.commit.generation)));
                    staged.settled.extend(done.changes.into_iter().map(|c| (c.key, loaded(c.put))));
                    staged.settled_offset = base + to as u64;
                }
                Some(Event::Committed) if parser.open().is_some_and(|open| open.commit.id == commit) => break,
                Some(Event::Committed) | None => {}
                Some(Event::Journal(_) | Event::Epoch(_) | Event::Quarantined(_)) => {
                    staged.settled_offset = base + to as u64;
                }
            }
        }
        let Some(Transaction { commit: head, changes, .. }) = parser.take_open().filter(|t| t.commit.id == commit)
        else {
            return Err(no_commit("unexpected end of file".to_owned()));
        };
        staged.tail = changes.into_iter().map(|Change { key, put }| (key, loaded(put))).collect();
        (staged.root, staged.version) = (head.root, (head.epoch, head.generation));
        staged.changes = self.difference(&staged, whole, whole_base)?;
        let after = staged.changes.iter().map(|c| (c.key.clone(), c.body.as_ref().map(|b| digest::leaf(&c.key, b))));
        let found = self.tree.root_after(&after.collect());
        if found != head.root {
            return Err(JournalError::Root { commit, named: head.root, found });
        }
        Ok(staged)
    }

    /// Skips the first transaction of a compacted journal if its checksum is valid and it equals the loaded state.
    fn skip_loaded_state(&self, text: &[u8]) -> Option<Skipped> {
        let mut start = None;
        let mut places = Vec::new();
        let mut all = lines(text).skip(1);
        let (line, to) = loop {
            let (from, to) = all.next()?;
            let line = text.get(from..to - 1)?;
            if line.starts_with(br#"{"put":"#) {
                start.get_or_insert(from);
                let (key, body) = record::put_at(line)?;
                places.push((key, Place::new((from + body.start) as u64, body.len())?));
                continue;
            }
            match Record::decode(line).ok()? {
                Record::Commit(head) => break ((head, start.unwrap_or(from), from), to),
                Record::Epoch { .. } | Record::Quarantined { .. } if start.is_none() => {}
                _ => return None,
            }
        };
        let (head, start, end) = line;
        let sum = checksum(text.get(start..end)?, head.id, head.epoch, head.generation, &head.root);
        let (from, to_accepted) = all.next().filter(|(from, _)| *from == to)?;
        let accepted = Record::decode(text.get(from..to_accepted - 1)?).ok()?;
        let loaded = head.root == self.root && self.commit > 0 && places.len() == self.tree.len();
        (loaded && sum == head.checksum && accepted == Record::Accepted { id: head.id }).then_some(Skipped {
            head,
            len: to_accepted,
            places,
        })
    }

    /// Diffs `staged` against the loaded state. Only changed keys are compared, unless the journal is new.
    fn difference(&self, staged: &Staged, text: &[u8], base: u64) -> Result<Vec<JournalChange>, JournalError> {
        let touched = self.before.keys().chain(staged.settled.keys()).chain(staged.tail.keys());
        let all = staged.from_start.then(|| self.keys()).into_iter().flatten();
        let keys: BTreeSet<&Key> = touched.chain(all).collect();
        let mut changes = Vec::new();
        for key in keys {
            let staged_new = staged.tail.get(key).or_else(|| staged.settled.get(key));
            let new = match staged_new {
                Some(new) => *new,
                None if staged.from_start => None,
                None => self.accepted(key),
            };
            if new.map(|(leaf, _)| leaf) == self.tree.get(key) {
                continue;
            }
            let body = match (new, staged_new) {
                (None, _) => None,
                (Some((_, place)), Some(_)) if place.offset() >= base => {
                    let from = usize::try_from(place.offset() - base).unwrap_or(usize::MAX);
                    let body = text.get(from..from.saturating_add(place.len())).unwrap_or_default();
                    Some(Bytes::copy_from_slice(body))
                }
                (Some(loaded), _) => {
                    let read = self.read_body(key, loaded);
                    Some(read.map_err(|source| JournalError::Io { path: self.path.clone(), source })?)
                }
            };
            changes.push(JournalChange { key: key.clone(), body });
        }
        Ok(changes)
    }

    /// Returns the last accepted value of `key`.
    fn accepted(&self, key: &Key) -> Option<Located> {
        match self.before.get(key) {
            Some(before) => *before,
            None => self.tree.get_at(key),
        }
    }

    /// Marks `staged` as loaded, so that the next read starts from it.
    pub fn keep(&mut self, staged: Staged) {
        // Undo the unaccepted commit, apply the newly accepted changes, then apply the new commit.
        for (key, loaded) in std::mem::take(&mut self.before) {
            self.put(key, loaded);
        }
        if staged.from_start {
            self.tree = Tree::default();
        }
        for (key, place) in staged.moved {
            if let Some(leaf) = self.tree.get(&key) {
                self.tree.insert_at(key, leaf, place);
            }
        }
        if let Some(file) = staged.file {
            self.file = Some(file);
            self.journal = Some(staged.journal);
        }
        for (key, loaded) in staged.settled {
            self.put(key, loaded);
        }
        for (key, loaded) in staged.tail {
            let old = self.tree.get_at(&key);
            self.put(key.clone(), loaded);
            self.before.insert(key, old);
        }
        self.tree.root();
        self.offset = staged.settled_offset;
        self.offset_commit = staged.settled_commit;
        self.accepted = staged.settled_head;
        self.commit = staged.commit;
        self.root = staged.root;
    }

    fn put(&mut self, key: Key, loaded: Option<Located>) {
        match loaded {
            Some((leaf, place)) => drop(self.tree.insert_at(key, leaf, place)),
            None => drop(self.tree.remove(&key)),
        }
    }
}
