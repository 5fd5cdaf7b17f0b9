//! Maps the set IDs of a stream to names and digests, without an allocation per set.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::Prefix;

/// The number of consecutive IDs that share a page.
const PAGE_IDS: u32 = 32;
/// The size of an ID, a digest prefix and the length of a name.
const HEADER: usize = 4 + Prefix::LEN + 4;

/// The name and latest digest for each set ID. A page holds entries that consist of a header and a name.
#[derive(Debug, Default)]
pub(super) struct SetNames(BTreeMap<u32, Box<[u8]>>);

/// Returns the range of an entry.
fn find(page: &[u8], id: u32) -> Option<Range<usize>> {
    let mut start = 0;
    loop {
        let header = page.get(start..start + HEADER)?;
        let end = start + HEADER + u32::from_le_bytes(*header.last_chunk()?) as usize;
        if header.starts_with(&id.to_le_bytes()) {
            return Some(start..end);
        }
        start = end;
    }
}

impl SetNames {
    /// Adds or replaces a set. The name must be within [`crate::limits::SET_NAME`].
    pub(super) fn insert(&mut self, id: u32, name: &str, digest: Prefix) {
        let Ok(len) = u32::try_from(name.len()) else { return };
        let page = self.0.entry(id / PAGE_IDS).or_default();
        let old = find(page, id).unwrap_or_default();
        let before = &page[..old.start];
        let after = &page[old.end..];
        *page = [before, after, &id.to_le_bytes(), &digest.0, &len.to_le_bytes(), name.as_bytes()].concat().into();
    }

    /// Removes an ID, unless it now stands for another set.
    pub(super) fn remove(&mut self, id: u32, name: &str) {
        let Some(page) = self.0.get_mut(&(id / PAGE_IDS)) else { return };
        let Some(entry) = find(page, id) else { return };
        if page[entry.start + HEADER..entry.end] == *name.as_bytes() {
            *page = [&page[..entry.start], &page[entry.end..]].concat().into();
        }
        if page.is_empty() {
            self.0.remove(&(id / PAGE_IDS));
        }
    }

    /// Replaces the digest of a set. Returns its name and previous digest.
    pub(super) fn update(&mut self, id: u32, digest: Prefix) -> Option<(Arc<str>, Prefix)> {
        let page = self.0.get_mut(&(id / PAGE_IDS))?;
        let entry = find(page, id)?;
        let (header, name) = page[entry].split_at_mut(HEADER);
        let previous = std::mem::replace(header[4..].first_chunk_mut()?, digest.0);
        Some((str::from_utf8(name).ok()?.into(), Prefix(previous)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_sets_leave_nothing_behind_and_keep_reassigned_ids() {
        let mut names = SetNames::default();
        for id in 0..100 {
            names.insert(id, "new", Prefix([0; 16]));
        }
        for id in 0..100 {
            names.remove(id, "old");
            assert!(names.update(id, Prefix([0; 16])).is_some());
            names.remove(id, "new");
        }
        assert!(names.0.is_empty());
    }

    #[test]
    fn each_id_keeps_its_latest_name_and_digest() {
        let (mut names, digest) = (SetNames::default(), |n| Prefix([n; 16]));
        for (id, name) in [(1, "old"), (0, "zero"), (33, "next page"), (u32::MAX, "last"), (1, "a longer name")] {
            names.insert(id, name, digest(1));
        }
        for (id, name) in [(0, "zero"), (1, "a longer name"), (33, "next page"), (u32::MAX, "last")] {
            assert_eq!(names.update(id, digest(2)), Some((name.into(), digest(1))));
            assert_eq!(names.update(id, digest(3)), Some((name.into(), digest(2))));
        }
        assert_eq!((names.update(2, digest(1)), names.update(64, digest(1))), (None, None));
    }
}
