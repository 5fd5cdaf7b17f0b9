//! Stores member sets without an allocation per set or member.

use std::sync::Arc;

use super::digests::{Digests, KeyRef};
use super::table::{Entry, Table, put_number, take, take_number};
use crate::Digest;
use crate::digest::Bucketed;
use crate::journal::members::MemberSet;

/// Member sets by name, with their Merkle tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSets(Table);

fn unpack(entry: Entry<'_>) -> MemberSet {
    let mut value = entry.value;
    let mut members = Vec::new();
    while !value.is_empty() {
        let len = take_number(&mut value);
        members.push(Arc::from(String::from_utf8_lossy(take(&mut value, len))));
    }
    MemberSet { members: members.into(), digest: entry.digest }
}

impl MemberSets {
    /// Adds or replaces a set.
    pub fn insert(&mut self, name: &Arc<str>, set: &MemberSet) {
        let mut value = Vec::with_capacity(set.members.iter().map(|member| member.len() + 1).sum());
        for member in set.members.iter() {
            put_number(member.len(), &mut value);
            value.extend_from_slice(member.as_bytes());
        }
        self.0.insert(Entry { bucket: name.bucket_number(), key: name.into(), digest: set.digest, value: &value });
    }

    /// Removes a set if it exists.
    pub fn remove(&mut self, name: &Arc<str>) {
        self.0.remove(name.bucket_number(), name.into());
    }

    /// Returns a copy of a set.
    pub fn get(&self, name: &Arc<str>) -> Option<MemberSet> {
        self.0.get(name.bucket_number(), name.into()).map(unpack)
    }

    /// Returns the name and digest of every set in bucket order.
    pub fn digests(&self) -> impl Iterator<Item = (KeyRef<'_>, Digest)> {
        self.0.iter().map(|entry| (entry.key, entry.digest))
    }

    /// Returns copies of all sets in bucket order.
    pub fn iter(&self) -> impl Iterator<Item = (Arc<str>, MemberSet)> {
        self.0.iter().map(|entry| (entry.key.name().into(), unpack(entry)))
    }
}

impl Digests<Arc<str>> for MemberSets {
    fn current_root(&self) -> Digest {
        self.0.root()
    }

    fn current_buckets(&self) -> Vec<Digest> {
        self.0.bucket_digests()
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn leaf(&self, name: &Arc<str>) -> Option<Digest> {
        self.0.get(name.bucket_number(), name.into()).map(|entry| entry.digest)
    }

    fn for_each_leaf(&self, bucket: u8, visit: &mut dyn FnMut(KeyRef<'_>, Digest)) {
        self.0.bucket(bucket).for_each(|entry| visit(entry.key, entry.digest));
    }
}
