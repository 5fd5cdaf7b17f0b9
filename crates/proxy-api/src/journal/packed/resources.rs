//! Stores resources with compressed bodies.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::digests::{Digests, KeyRef};
use super::table::{Entry, Table, put_number, take, take_number};
use crate::digest::root_of;
use crate::{Digest, Key};

/// The LZ4 dictionary, which is followed by the resource's name. Bodies are too short to compress without one.
///
/// It only affects how much memory a body takes, and compressed bodies never leave the process.
const DICTIONARY: &str = concat!(
    r#""certificates":[""],"policies":[""],"toHttps":{"status":308,"port":443},"timeouts":{"path":{"exact":"/"#,
    r#"{"origin":[{"kind":"HTTPRoute","namespace":"","host":"*","hostname":"","exclusive":true,"#,
    r#""matches":[{"path":{"prefix":"/","weight":1}}],"options":{"bodyBytes":0,"streamRequest":true,"#,
    r#""retry":{"onError":true,"onTimeout":false}}}}}]}}"#,
    r#"{"origin":[{"kind":"Service","namespace":""}],"body":{"members":{"set":":80/tcp"}}}"#,
    r#""}],"body":{"owner":"","tls":{"terminate":{}}}}"#,
    r#"{"origin":[{"kind":"Ingress","namespace":"","name":""}],"claims":{"listeners":["tcp/443","tcp/80"],"#,
    r#""host":"","matches":[{"path":{"prefix":"/"},"key":{"rank":[1,1],"created":17,"tie":["",0]}}]},"#,
    r#""body":{"actions":[{"action":{"forward":{"shares":[{"pool":{"name":"","weight":1}}]}}}]}}"#,
);

fn dictionary(key: KeyRef<'_>) -> Vec<u8> {
    [DICTIONARY.as_bytes(), key.name].concat()
}

/// A resource with its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// Kind and name.
    pub key: Key,
    /// The body.
    pub body: Bytes,
    /// The digest of key and body.
    pub leaf: Digest,
    /// The secrets that the body references.
    pub secrets: Vec<Digest>,
}

/// A resource in [`Resources`]. Its value is the secrets, the length of the body and the compressed body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackedResource<'a>(Entry<'a>);

impl<'a> PackedResource<'a> {
    /// Returns kind and name.
    pub fn key(self) -> KeyRef<'a> {
        self.0.key
    }

    /// Returns the digest of key and body.
    pub fn leaf(self) -> Digest {
        self.0.digest
    }

    fn parts(self) -> (&'a [[u8; 32]], usize, &'a [u8]) {
        let mut value = self.0.value;
        let count = take_number(&mut value);
        let (secrets, _) = take(&mut value, count * size_of::<Digest>()).as_chunks();
        (secrets, take_number(&mut value), value)
    }

    /// Returns the secrets that the body references.
    pub fn secrets(self) -> impl ExactSizeIterator<Item = Digest> + use<'a> {
        self.parts().0.iter().map(|digest| Digest(*digest))
    }

    /// Returns the length of the uncompressed body in bytes.
    pub fn body_len(self) -> usize {
        self.parts().1
    }

    /// Decompresses the body.
    pub fn body(self) -> Vec<u8> {
        let (_, len, compressed) = self.parts();
        let body = lz4_flex::block::decompress_with_dict(compressed, len, &dictionary(self.key()));
        body.expect("this process compressed the body with the same dictionary")
    }

    /// Returns an owned copy.
    pub fn unpack(self) -> Resource {
        let key = self.key().to_key();
        let body = self.body().into();
        Resource { key, body, leaf: self.leaf(), secrets: self.secrets().collect() }
    }
}

/// Resources by key, with their Merkle tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources(Table);

impl Resources {
    /// Adds or replaces a resource. `leaf` must be the digest of key and body.
    pub fn insert(&mut self, key: &Key, leaf: Digest, secrets: &[Digest], body: &[u8]) {
        let compressed = lz4_flex::block::compress_with_dict(body, &dictionary(key.into()));
        let mut value = Vec::with_capacity(size_of_val(secrets) + compressed.len() + 6);
        put_number(secrets.len(), &mut value);
        for secret in secrets.iter() {
            value.extend_from_slice(&secret.0);
        }
        put_number(body.len(), &mut value);
        value.extend_from_slice(&compressed);
        self.0.insert(Entry { bucket: key.bucket(), key: key.into(), digest: leaf, value: &value });
    }

    /// Adds or replaces a resource with one from another table.
    pub fn insert_packed(&mut self, resource: PackedResource<'_>) {
        self.0.insert(resource.0);
    }

    /// Returns a resource.
    pub fn get(&self, key: &Key) -> Option<PackedResource<'_>> {
        self.0.get(key.bucket(), key.into()).map(PackedResource)
    }

    /// Returns the resource with the same key as one from another table.
    pub fn same_key(&self, other: PackedResource<'_>) -> Option<PackedResource<'_>> {
        self.0.get(other.0.bucket, other.0.key).map(PackedResource)
    }

    /// Removes a resource if it exists.
    pub fn remove(&mut self, key: &Key) {
        self.0.remove(key.bucket(), key.into());
    }

    /// Removes the resources for which `keep` returns `false`.
    pub fn retain(&mut self, mut keep: impl FnMut(PackedResource<'_>) -> bool) {
        self.0.retain(|entry| keep(PackedResource(entry)));
    }

    /// Moves all resources of `other` into this table.
    pub fn append(&mut self, other: Resources) {
        self.0.append(other.0);
    }

    /// Returns the number of resources.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no resources.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the memory that the resources take, in bytes.
    pub fn allocated(&self) -> usize {
        self.0.allocated()
    }

    /// Returns all resources in bucket order.
    pub fn packed(&self) -> impl Iterator<Item = PackedResource<'_>> {
        self.0.iter().map(PackedResource)
    }

    /// Returns copies of all resources in bucket order.
    pub fn iter(&self) -> impl Iterator<Item = Resource> {
        self.packed().map(PackedResource::unpack)
    }

    /// Returns the root that `base` would have with these resources and without `removes`, which must be sorted.
    pub fn root_over<'a>(&self, base: &dyn Digests<Key>, removes: impl IntoIterator<Item = &'a Key>) -> Digest {
        let mut changed: BTreeMap<u8, Vec<KeyRef<'_>>> = self.0.bucket_numbers().map(|n| (n, Vec::new())).collect();
        for key in removes {
            changed.entry(key.bucket()).or_default().push(key.into());
        }
        let mut digests = base.current_buckets();
        let mut leaves = Vec::new();
        for (number, removed) in changed {
            let mut puts = self.0.bucket(number).peekable();
            base.for_each_leaf(number, &mut |key, leaf| {
                while let Some(put) = puts.next_if(|put| put.key < key) {
                    leaves.push(put.digest);
                }
                let is_replaced = puts.peek().is_some_and(|put| put.key == key);
                if !is_replaced && removed.binary_search(&key).is_err() {
                    leaves.push(leaf);
                }
            });
            leaves.extend(puts.map(|put| put.digest));
            digests[usize::from(number)] = root_of(&leaves);
            leaves.clear();
        }
        root_of(&digests)
    }
}

impl FromIterator<Resource> for Resources {
    fn from_iter<I: IntoIterator<Item = Resource>>(all: I) -> Resources {
        let mut resources = Resources::default();
        all.into_iter().for_each(|one| resources.insert(&one.key, one.leaf, &one.secrets, &one.body));
        resources
    }
}

impl Digests<Key> for Resources {
    fn current_root(&self) -> Digest {
        self.0.root()
    }

    fn current_buckets(&self) -> Vec<Digest> {
        self.0.bucket_digests()
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn leaf(&self, key: &Key) -> Option<Digest> {
        self.get(key).map(PackedResource::leaf)
    }

    fn for_each_leaf(&self, bucket: u8, visit: &mut dyn FnMut(KeyRef<'_>, Digest)) {
        self.0.bucket(bucket).for_each(|entry| visit(entry.key, entry.digest));
    }
}

/// The changes of one transaction. No key is both put and removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// New and replaced resources.
    pub puts: Resources,
    /// Removed resources.
    pub removes: BTreeSet<Key>,
}

impl Changes {
    /// Returns whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.removes.is_empty()
    }

    /// Applies the changes.
    pub fn apply_to(self, resources: &mut Resources) {
        self.removes.iter().for_each(|key| resources.remove(key));
        resources.append(self.puts);
    }
}
