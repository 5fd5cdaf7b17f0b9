//! Keeps what the `http` crate drops and some HTTP/1 peers depend on: the case of field names and the reason phrase.

use std::ops::Range;

use bytes::Bytes;
use http::StatusCode;

/// Further names are written in lowercase, which bounds the cost of a lookup.
const NAMES_MAX: usize = 128;

/// The spelling of a received head. It travels in the extensions of the message.
#[derive(Clone, Debug)]
pub(super) struct Spelling {
    head: Bytes,
    /// The names with an uppercase letter, as positions in `head`.
    names: Vec<Range<usize>>,
    /// The union of their [`signature`]s, which rules out most other names at once.
    signatures: u64,
    reason: Option<(StatusCode, Range<usize>)>,
}

impl Spelling {
    /// `fields` and `reason` must have been parsed from `head`.
    pub(super) fn new(head: Bytes, fields: &[httparse::Header<'_>], reason: Option<(StatusCode, &str)>) -> Spelling {
        let position = |part: &str| {
            let start = if part.is_empty() { 0 } else { part.as_ptr().addr().wrapping_sub(head.as_ptr().addr()) };
            start..start.saturating_add(part.len())
        };
        let mut names = Vec::with_capacity(fields.len().min(NAMES_MAX));
        let mixed = fields.iter().filter(|field| field.name.bytes().any(|byte| byte.is_ascii_uppercase()));
        let mut signatures = 0;
        for field in mixed.take(NAMES_MAX) {
            names.push(position(field.name));
            signatures |= signature(field.name.as_bytes());
        }
        let reason = reason.map(|(status, phrase)| (status, position(phrase)));
        Spelling { head, names, signatures, reason }
    }

    /// Returns the received spelling of a name.
    pub(super) fn name(&self, name: &[u8]) -> Option<&[u8]> {
        if self.signatures & signature(name) == 0 {
            return None;
        }
        let same_length = self.names.iter().filter(|range| range.len() == name.len());
        same_length.filter_map(|range| self.head.get(range.clone())).find(|one| one.eq_ignore_ascii_case(name))
    }

    /// Returns the received reason phrase, unless the status has changed.
    pub(super) fn reason(&self, status: StatusCode) -> Option<&[u8]> {
        let (_, range) = self.reason.as_ref().filter(|(received, _)| *received == status)?;
        self.head.get(range.clone())
    }
}

/// Returns one bit, chosen by the length of a name and its first byte in any case.
fn signature(name: &[u8]) -> u64 {
    1 << ((3 * name.len() + usize::from(name.first().map_or(0, u8::to_ascii_lowercase))) % 64)
}
