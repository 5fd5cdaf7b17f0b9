//! What a unit keeps in its fleet beside its own resources. Each thing is there once, for as long as any unit holds it.

use config::{CertificateName, Kind, MemberSetName, PoolName, Resource, ResourceId, SecretDigest};

use super::Members;
use crate::collections::{Map, Set};
use crate::objects::SecretBytes;

/// A file that travels beside the configuration and never in it: resources name it by its digest.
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

/// What one unit holds. Units that hold a thing of the same name must agree on what it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Held {
    /// The pools that follow a Service. The plain ones are made from it; variants are among the resources.
    pub(crate) pools: Set<PoolName>,
    pub(crate) rare: Option<Box<Rare>>,
}

/// What an Ingress without annotations never holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rare {
    pub(crate) certificates: Set<CertificateName>,
    pub(crate) resources: Map<ResourceId, Resource>,
    pub(crate) files: Map<SecretDigest, SecretBytes>,
    /// Sets that do not follow endpoints.
    pub(crate) sets: Map<MemberSetName, Members>,
}

impl Held {
    /// The certificate of a Secret, with its key. Some unit must read that Secret.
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

    /// Holds what another holds, too.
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

    /// The resources among it; one may come twice.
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
