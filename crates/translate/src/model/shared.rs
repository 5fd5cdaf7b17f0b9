//! A shared resource exists once per fleet, for as long as any unit refers to it.

use config::{CertificateName, Kind, MemberSetName, PoolName, Resource, ResourceId, SecretDigest};

use super::Members;
use crate::collections::{Map, Set};
use crate::objects::SecretBytes;

/// A file that is sent separately from the configuration. Resources refer to it by digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SecretFile {
    pub(crate) digest: SecretDigest,
    bytes: SecretBytes,
}

impl SecretFile {
    pub(crate) fn new(bytes: Vec<u8>) -> SecretFile {
        let digest = SecretDigest(blake3::hash(&bytes).to_hex().as_str().into());
        SecretFile { digest, bytes: SecretBytes::new(bytes) }
    }
}

/// The shared resources of one unit. Units that use the same name must agree on the contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Held {
    /// Pools that track a Service. Plain pools are built from the Service; variants are in [`Extras::resources`].
    pub(crate) pools: Set<PoolName>,
    pub(crate) rare: Option<Box<Rare>>,
}

/// Boxed separately because an Ingress without annotations needs none of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rare {
    pub(crate) certificates: Set<CertificateName>,
    pub(crate) resources: Map<ResourceId, Resource>,
    pub(crate) files: Map<SecretDigest, SecretBytes>,
    /// Member sets that do not track endpoints.
    pub(crate) sets: Map<MemberSetName, Members>,
}

impl Held {
    /// Adds a certificate and its key. Some unit must declare a read of its Secret.
    pub(crate) fn certificate(&mut self, name: CertificateName) {
        self.rare.get_or_insert_default().certificates.insert(name, ());
    }

    pub(crate) fn resource(&mut self, resource: Resource) {
        self.rare.get_or_insert_default().resources.insert(resource.id.clone(), resource);
    }

    pub(crate) fn file(&mut self, file: &SecretFile) {
        self.rare.get_or_insert_default().files.insert(file.digest.clone(), file.bytes.clone());
    }

    pub(crate) fn set(&mut self, name: MemberSetName, members: Members) {
        self.rare.get_or_insert_default().sets.insert(name, members);
    }

    pub(crate) fn extend(&mut self, other: &Held) {
        copy(&mut self.pools, &other.pools);
        if let Some(other) = &other.rare {
            let own = self.rare.get_or_insert_default();
            copy(&mut own.certificates, &other.certificates);
            copy(&mut own.resources, &other.resources);
            copy(&mut own.files, &other.files);
            copy(&mut own.sets, &other.sets);
        }
    }

    /// Returns the IDs of the resources, possibly with duplicates.
    pub(crate) fn ids(&self) -> impl Iterator<Item = ResourceId> {
        let pools = self.pools.keys().map(|pool| ResourceId { kind: Kind::Pool, name: pool.to_name() });
        pools.chain(self.rare.iter().flat_map(|rare| {
            let id = |name: &CertificateName| ResourceId { kind: Kind::Certificate, name: name.to_name() };
            rare.certificates.keys().map(id).chain(rare.resources.keys().cloned())
        }))
    }
}

fn copy<K: Ord + Clone, V: Clone>(to: &mut Map<K, V>, from: &Map<K, V>) {
    for (key, value) in from.iter() {
        to.insert(key.clone(), value.clone());
    }
}
