//! Encodes and decodes journal records, one JSON object per line.
//!
//! Both files start with [`Record::Journal`]. In `config.jsonl`, a transaction is its puts and removes, a commit, one
//! `try` per reload attempt, and `accepted`. `members.jsonl` contains [`Record::Set`] and [`Record::Drop`].

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{Digest, Key, digest};

/// The commit record of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commit {
    /// Increases within a journal, starting at 1.
    pub id: u64,
    /// The epoch of the resulting configuration.
    pub epoch: u64,
    /// The generation of the resulting configuration.
    pub generation: u64,
    /// The root of the resulting configuration.
    pub root: Digest,
    /// [`checksum`] over the transaction.
    pub checksum: Digest,
}

/// A journal record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Identifies the journal. It appears only as the first record.
    Journal {
        /// A random ID.
        id: String,
    },
    /// The highest epoch that the agent has seen.
    Epoch {
        /// The epoch.
        highest: u64,
    },
    /// Adds or replaces a resource.
    Put {
        /// Kind and name.
        key: Key,
        /// The secrets that the body references.
        secrets: Arc<[Digest]>,
        /// One compact JSON value; see [`check_body`].
        body: Bytes,
    },
    /// Removes a resource.
    Remove {
        /// Kind and name.
        key: Key,
    },
    /// Ends the changes of a transaction.
    Commit(Commit),
    /// The agent is about to request a reload of the preceding commit.
    Try {
        /// The commit.
        commit: u64,
        /// The start id of that `scalwsd`.
        start: String,
    },
    /// `scalwsd` has activated the preceding commit.
    Accepted {
        /// The commit.
        id: u64,
    },
    /// The complete list of leaves that crashed `scalwsd`. It replaces any earlier list.
    Quarantined {
        /// Sorted.
        leaves: Vec<Digest>,
    },
    /// A member set that `scalwsd` accepted.
    Set {
        /// The set.
        name: Arc<str>,
        /// `address:port`, sorted.
        members: Arc<[Arc<str>]>,
        /// [`digest::members`] of both.
        digest: Digest,
    },
    /// Removes a member set.
    Drop {
        /// The set.
        name: Arc<str>,
    },
}

/// The serialized form of a record. Put bodies are written verbatim.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Line<'a> {
    Journal {
        #[serde(borrow)]
        id: Cow<'a, str>,
    },
    Epoch {
        highest: u64,
    },
    Put {
        #[serde(borrow)]
        kind: Cow<'a, str>,
        #[serde(borrow)]
        name: Cow<'a, str>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        secrets: Vec<Digest>,
        #[serde(borrow)]
        body: &'a RawValue,
    },
    Remove {
        #[serde(borrow)]
        kind: Cow<'a, str>,
        #[serde(borrow)]
        name: Cow<'a, str>,
    },
    Commit(Commit),
    Try {
        commit: u64,
        #[serde(borrow)]
        start: Cow<'a, str>,
    },
    Accepted {
        id: u64,
    },
    Quarantined {
        leaves: Vec<Digest>,
    },
    Set {
        #[serde(borrow)]
        name: Cow<'a, str>,
        members: Vec<Cow<'a, str>>,
        digest: Digest,
    },
    Drop {
        #[serde(borrow)]
        name: Cow<'a, str>,
    },
}

/// An invalid body or record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The body cannot be stored in a journal.
    #[error("the body of {key} {why}; it must be one compact JSON value without control characters")]
    Body {
        /// The resource.
        key: Key,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The line is not a valid record.
    #[error("not a journal record: {0}")]
    Line(String),
}

/// Checks that a body can be stored in a journal.
///
/// # Errors
/// Fails unless it is one UTF-8 JSON value without whitespace between tokens or bytes below 0x20.
pub fn check_body(key: &Key, body: &[u8]) -> Result<(), RecordError> {
    check_form(key, body)?;
    if serde_json::from_slice::<&RawValue>(body).is_err() {
        return Err(RecordError::Body { key: key.clone(), why: "is not one JSON value" });
    }
    Ok(())
}

/// Like [`check_body`], for input that is known to be valid JSON.
fn check_form(key: &Key, body: &[u8]) -> Result<(), RecordError> {
    let fail = |why| Err(RecordError::Body { key: key.clone(), why });
    // Unlike `any`, this is vectorized.
    if body.iter().fold(u8::MAX, |least, byte| least.min(*byte)) < 0x20 {
        return fail("contains a byte below 0x20");
    }
    if has_loose_space(body) {
        return fail("contains whitespace between tokens");
    }
    Ok(())
}

/// Whether there is a space outside of strings.
fn has_loose_space(body: &[u8]) -> bool {
    if !body.contains(&b' ') {
        return false;
    }
    let mut quoted = false;
    let mut escaped = false;
    for byte in body {
        match (quoted, byte) {
            (false, b' ') => return true,
            (false, b'"') => quoted = true,
            (true, _) if escaped => escaped = false,
            (true, b'\\') => escaped = true,
            (true, b'"') => quoted = false,
            _ => {}
        }
    }
    false
}

/// Returns the checksum over a transaction's change records and commit fields.
pub fn checksum(lines: &[u8], id: u64, epoch: u64, generation: u64, root: &Digest) -> Digest {
    digest::hash(&[lines, &id.to_le_bytes(), &epoch.to_le_bytes(), &generation.to_le_bytes(), &root.0])
}

/// Computes [`checksum`] incrementally.
pub(crate) struct Checksum(blake3::Hasher);

impl Checksum {
    /// `len` is the total size of all lines.
    pub(crate) fn over(len: u64) -> Checksum {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&len.to_le_bytes());
        Checksum(hasher)
    }

    pub(crate) fn add(&mut self, line: &[u8]) {
        self.0.update(line);
    }

    pub(crate) fn end(mut self, id: u64, epoch: u64, generation: u64, root: &Digest) -> Digest {
        for part in [&id.to_le_bytes()[..], &epoch.to_le_bytes(), &generation.to_le_bytes(), &root.0] {
            self.0.update(&(part.len() as u64).to_le_bytes());
            self.0.update(part);
        }
        Digest(*self.0.finalize().as_bytes())
    }
}

impl Record {
    /// Appends the line, its line feed included. A body is written byte for byte.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        match self {
            Record::Put { key, secrets, body } => encode_put(&key.kind, &key.name, secrets, body, out),
            Record::Journal { id } => write_line(&Line::Journal { id: id.into() }, out),
            Record::Epoch { highest } => write_line(&Line::Epoch { highest: *highest }, out),
            Record::Remove { key } => {
                write_line(&Line::Remove { kind: Cow::from(&*key.kind), name: Cow::from(&*key.name) }, out);
            }
            Record::Commit(commit) => write_line(&Line::Commit(*commit), out),
            Record::Try { commit, start } => write_line(&Line::Try { commit: *commit, start: start.into() }, out),
            Record::Accepted { id } => write_line(&Line::Accepted { id: *id }, out),
            Record::Quarantined { leaves } => write_line(&Line::Quarantined { leaves: leaves.clone() }, out),
            Record::Set { name, members, digest } => {
                let members = members.iter().map(|m| Cow::from(&**m)).collect();
                write_line(&Line::Set { name: Cow::from(&**name), members, digest: *digest }, out);
            }
            Record::Drop { name } => write_line(&Line::Drop { name: Cow::from(&**name) }, out),
        }
    }

    /// Decodes a line without its newline.
    ///
    /// # Errors
    /// Fails on invalid JSON, unknown fields, or a body that fails [`check_body`] or is not the last field.
    pub fn decode(line: &[u8]) -> Result<Record, RecordError> {
        Ok(match Read::of(line)? {
            Read::Put { key, secrets, body } => Record::Put { key, secrets, body: Bytes::copy_from_slice(body) },
            Read::Other(record) => record,
        })
    }
}

/// A decoded record that borrows its body.
pub(crate) enum Read<'a> {
    Put { key: Key, secrets: Arc<[Digest]>, body: &'a [u8] },
    Other(Record),
}

impl Read<'_> {
    /// As [`Record::decode`].
    pub(crate) fn of(line: &[u8]) -> Result<Read<'_>, RecordError> {
        let fail = |e: serde_json::Error| RecordError::Line(e.to_string());
        let key = |kind: Cow<'_, str>, name: Cow<'_, str>| Key::new(&kind, &name);
        Ok(Read::Other(match serde_json::from_slice::<Line<'_>>(line).map_err(fail)? {
            Line::Put { kind, name, secrets, body } => {
                let key = key(kind, name);
                let body = body.get().as_bytes();
                check_form(&key, body)?;
                if !line.strip_suffix(b"}}").is_some_and(|head| head.ends_with(body)) {
                    return Err(RecordError::Line(format!("the body of {key} is not last in its line")));
                }
                // The common empty list needs no allocation.
                let secrets = if secrets.is_empty() { Arc::default() } else { secrets.into() };
                return Ok(Read::Put { key, secrets, body });
            }
            Line::Journal { id } => Record::Journal { id: id.into_owned() },
            Line::Epoch { highest } => Record::Epoch { highest },
            Line::Remove { kind, name } => Record::Remove { key: key(kind, name) },
            Line::Commit(commit) => Record::Commit(commit),
            Line::Try { commit, start } => Record::Try { commit, start: start.into_owned() },
            Line::Accepted { id } => Record::Accepted { id },
            Line::Quarantined { leaves } => Record::Quarantined { leaves },
            Line::Set { name, members, digest } => {
                let members = members.iter().map(|m| Arc::from(&**m)).collect();
                Record::Set { name: Arc::from(&*name), members, digest }
            }
            Line::Drop { name } => Record::Drop { name: Arc::from(&*name) },
        }))
    }
}

/// Returns the key and body range of a put record without parsing the body. The caller must verify the checksum.
pub(crate) fn put_at(line: &[u8]) -> Option<(Key, std::ops::Range<usize>)> {
    #[derive(Deserialize)]
    struct Head<'a> {
        #[serde(borrow)]
        kind: Cow<'a, str>,
        #[serde(borrow)]
        name: Cow<'a, str>,
        #[serde(default, rename = "secrets")]
        _secrets: Vec<Digest>,
    }
    const BODY: &[u8] = br#","body":"#;
    let inner = line.strip_prefix(br#"{"put":"#)?;
    // Quotes in earlier strings are escaped, so the first match is the field.
    let at = inner.windows(BODY.len()).position(|window| window == BODY)?;
    let head = [inner.get(..at)?, b"}"].concat();
    let head: Head<'_> = serde_json::from_slice(&head).ok()?;
    let from = line.len() - inner.len() + at + BODY.len();
    Some((Key::new(&head.kind, &head.name), from..line.len().checked_sub(2)?))
}

fn write_line(line: &Line<'_>, out: &mut Vec<u8>) {
    // Writing to a Vec cannot fail, and all map keys are strings.
    let _infallible = serde_json::to_writer(&mut *out, line);
    out.push(b'\n');
}

pub(crate) fn encode_put(kind: &str, name: &str, secrets: &[Digest], body: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(br#"{"put":{"kind":"#);
    let _infallible = serde_json::to_writer(&mut *out, kind);
    out.extend_from_slice(br#","name":"#);
    let _infallible = serde_json::to_writer(&mut *out, name);
    if !secrets.is_empty() {
        out.extend_from_slice(br#","secrets":"#);
        let _infallible = serde_json::to_writer(&mut *out, secrets);
    }
    out.extend_from_slice(br#","body":"#);
    out.extend_from_slice(body);
    out.extend_from_slice(b"}}\n");
}

/// Appends a whole transaction up to its commit: the changes and the commit with its checksum.
pub fn encode_transaction(
    changes: impl IntoIterator<Item = Record>,
    id: u64,
    version: (u64, u64),
    root: Digest,
    out: &mut Vec<u8>,
) {
    let start = out.len();
    for change in changes {
        change.encode_into(out);
    }
    let (epoch, generation) = version;
    let checksum = checksum(&out[start..], id, epoch, generation, &root);
    Record::Commit(Commit { id, epoch, generation, root, checksum }).encode_into(out);
}
