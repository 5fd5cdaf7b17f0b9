//! Defines a read-only view of a Merkle tree, whether it is packed or not.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::digest::{Bucketed, Buckets};
use crate::{Digest, Key};

/// A borrowed [`Key`] with the same order. The key of a member set has an empty kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRef<'a> {
    pub(super) kind: &'a [u8],
    pub(super) name: &'a [u8],
}

impl<'a> KeyRef<'a> {
    /// Returns the kind.
    pub fn kind(self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.kind)
    }

    /// Returns the name.
    pub fn name(self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.name)
    }

    /// Returns an owned key.
    pub fn to_key(self) -> Key {
        Key::new(&self.kind(), &self.name())
    }
}

impl<'a> From<&'a Key> for KeyRef<'a> {
    fn from(key: &'a Key) -> KeyRef<'a> {
        KeyRef { kind: key.kind.as_bytes(), name: key.name.as_bytes() }
    }
}

impl<'a> From<&'a Arc<str>> for KeyRef<'a> {
    fn from(name: &'a Arc<str>) -> KeyRef<'a> {
        KeyRef { kind: b"", name: name.as_bytes() }
    }
}

/// The digests of a configuration or of all member sets.
pub trait Digests<K> {
    /// Returns the root.
    fn current_root(&self) -> Digest;
    /// Returns the digests of all 256 buckets.
    fn current_buckets(&self) -> Vec<Digest>;
    /// Returns whether there are no leaves.
    fn is_empty(&self) -> bool;
    /// Returns the leaf for `key`.
    fn leaf(&self, key: &K) -> Option<Digest>;
    /// Visits the leaves of one bucket in key order.
    fn for_each_leaf(&self, bucket: u8, visit: &mut dyn FnMut(KeyRef<'_>, Digest));
}

impl<K: Bucketed> Digests<K> for Buckets<K>
where
    for<'a> &'a K: Into<KeyRef<'a>>,
{
    fn current_root(&self) -> Digest {
        self.root_after(&BTreeMap::new())
    }

    fn current_buckets(&self) -> Vec<Digest> {
        self.digests_after(&BTreeMap::new())
    }

    fn is_empty(&self) -> bool {
        Buckets::is_empty(self)
    }

    fn leaf(&self, key: &K) -> Option<Digest> {
        self.get(key)
    }

    fn for_each_leaf(&self, bucket: u8, visit: &mut dyn FnMut(KeyRef<'_>, Digest)) {
        self.bucket(bucket).for_each(|(key, leaf)| visit(key.into(), *leaf));
    }
}
