//! Describes journal records that are encoded only while they are written, so that a large write needs little memory.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;

use super::packed::{Changes, MemberSets, PackedResource, Resources};
use super::record::{Checksum, Commit, Record, encode_put};
use super::replay::Head;
use crate::Digest;

/// Encoded records are written when they exceed this size in bytes.
const WRITE_BYTES: usize = 64 * 1024;

/// Complete lines of a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lines {
    first: Bytes,
    bulk: Option<Bulk>,
    last: Bytes,
    len: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Bulk {
    /// The changes and the commit. The number is the size of the changes, with which the checksum starts.
    Transaction(Content, usize, Head),
    Sets(Arc<MemberSets>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Content {
    Changes(Arc<Changes>),
    State(Vec<Arc<Resources>>),
}

impl From<Vec<u8>> for Lines {
    fn from(text: Vec<u8>) -> Lines {
        Lines { len: text.len(), first: text.into(), ..Lines::default() }
    }
}

impl Lines {
    /// Returns a transaction up to its commit record.
    pub fn transaction(changes: Arc<Changes>, head: Head) -> Lines {
        Lines::default().with_transaction(Content::Changes(changes), head)
    }

    /// Returns a configuration journal. With a `head`, it has one accepted transaction that puts all `resources`.
    pub fn config_journal(
        id: &str,
        highest_epoch: u64,
        quarantined: Vec<Digest>,
        head: Option<Head>,
        resources: Vec<Arc<Resources>>,
    ) -> Lines {
        let mut first = Vec::new();
        Record::Journal { id: id.to_owned() }.encode_into(&mut first);
        if highest_epoch > 0 {
            Record::Epoch { highest: highest_epoch }.encode_into(&mut first);
        }
        if !quarantined.is_empty() {
            Record::Quarantined { leaves: quarantined }.encode_into(&mut first);
        }
        let Some(head) = head else { return first.into() };
        let mut last = Vec::new();
        Record::Accepted { id: head.commit }.encode_into(&mut last);
        let lines = Lines { len: first.len() + last.len(), first: first.into(), bulk: None, last: last.into() };
        lines.with_transaction(Content::State(resources), head)
    }

    /// Returns a member journal with one record per set.
    pub fn members_journal(id: &str, sets: Arc<MemberSets>) -> Lines {
        let mut first = Vec::new();
        Record::Journal { id: id.to_owned() }.encode_into(&mut first);
        let mut len = first.len();
        let mut line = Vec::new();
        for (name, set) in sets.iter() {
            set.record(&name).encode_into(&mut line);
            len += line.len();
            line.clear();
        }
        Lines { first: first.into(), bulk: Some(Bulk::Sets(sets)), last: Bytes::new(), len }
    }

    fn with_transaction(self, content: Content, head: Head) -> Lines {
        let mut line = Vec::with_capacity(256);
        content.removals().for_each(|record| record.encode_into(&mut line));
        let mut size = line.len();
        for put in content.puts() {
            line.clear();
            encode_resource(put, b"", &mut line);
            size += line.len() + put.body_len();
        }
        line.clear();
        // All checksums have the same length.
        commit(head, head.root).encode_into(&mut line);
        Lines { len: self.len + size + line.len(), bulk: Some(Bulk::Transaction(content, size, head)), ..self }
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no lines.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Encodes and writes the lines.
    ///
    /// # Errors
    /// Returns errors from `out`.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        out.write_all(&self.first)?;
        let Some(bulk) = &self.bulk else { return Ok(()) };
        let mut buffer = Vec::with_capacity(self.len.min(WRITE_BYTES));
        match bulk {
            Bulk::Transaction(content, size, head) => {
                let mut sum = Checksum::over(*size as u64);
                content.removals().for_each(|record| record.encode_into(&mut buffer));
                for put in content.puts() {
                    if buffer.len() >= WRITE_BYTES {
                        sum.add(&buffer);
                        out.write_all(&buffer)?;
                        buffer.clear();
                    }
                    encode_resource(put, &put.body(), &mut buffer);
                }
                sum.add(&buffer);
                let checksum = sum.end(head.commit, head.version.0, head.version.1, &head.root);
                commit(*head, checksum).encode_into(&mut buffer);
            }
            Bulk::Sets(sets) => {
                for (name, set) in sets.iter() {
                    if buffer.len() >= WRITE_BYTES {
                        out.write_all(&buffer)?;
                        buffer.clear();
                    }
                    set.record(&name).encode_into(&mut buffer);
                }
            }
        }
        buffer.extend_from_slice(&self.last);
        out.write_all(&buffer)
    }

    /// Encodes the lines into memory.
    pub fn to_vec(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.len);
        let _infallible = self.write_to(&mut text);
        debug_assert_eq!(text.len(), self.len, "the predicted length is correct");
        text
    }
}

impl Content {
    fn removals(&self) -> impl Iterator<Item = Record> {
        let keys = if let Content::Changes(changes) = self { Some(&changes.removes) } else { None };
        keys.into_iter().flatten().map(|key| Record::Remove { key: key.clone() })
    }

    fn puts(&self) -> impl Iterator<Item = PackedResource<'_>> {
        let (changed, state) = match self {
            Content::Changes(changes) => (Some(&changes.puts), [].as_slice()),
            Content::State(state) => (None, state.as_slice()),
        };
        changed.into_iter().chain(state.iter().map(|resources| &**resources)).flat_map(Resources::packed)
    }
}

fn encode_resource(resource: PackedResource<'_>, body: &[u8], out: &mut Vec<u8>) {
    let secrets: Vec<Digest> = resource.secrets().collect();
    encode_put(&resource.key().kind(), &resource.key().name(), &secrets, body, out);
}

fn commit(head: Head, checksum: Digest) -> Record {
    let (epoch, generation) = head.version;
    Record::Commit(Commit { id: head.commit, epoch, generation, root: head.root, checksum })
}
