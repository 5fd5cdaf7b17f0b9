//! A shared resource exists once per fleet, for as long as any unit refers to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{CertificateName, Kind, MemberSetName, Resource, ResourceId, SecretDigest};

use super::{BackendRef, Members};
use crate::collections::{SmallMap, SmallSet};
use crate::objects::{SecretBytes, SecretFile};

/// The shared resources of one unit. Units that use the same name must agree on the contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedResources {
    pub(crate) pools: SmallSet<ServicePool>,
    pub(crate) extras: Option<Box<Extras>>,
}

/// The resource and the secret files of each policy that many objects may use. Its users hold only its ID, so they are
/// not translated again when an address or a password changes.
pub(crate) type PolicyContents = BTreeMap<ResourceId, Arc<SharedResources>>;

/// A pool that tracks the endpoints of a Service port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ServicePool {
    pub(crate) backend: BackendRef,
    /// Whether the pool has default options, and so is built from the Service. Others are in [`Extras::resources`].
    pub(crate) is_plain: bool,
}

/// Boxed separately because an Ingress without annotations needs none of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extras {
    pub(crate) certificates: SmallSet<CertificateName>,
    /// The keys of [`PolicyContents`].
    pub(crate) policies: SmallSet<ResourceId>,
    pub(crate) resources: SmallMap<ResourceId, Resource>,
    pub(crate) files: SmallMap<SecretDigest, SecretBytes>,
    /// Member sets that do not track endpoints.
    pub(crate) sets: SmallMap<MemberSetName, Members>,
}

impl SharedResources {
    /// Adds a certificate and its key. Some unit must declare a read of its Secret.
    pub(crate) fn certificate(&mut self, name: CertificateName) {
        self.extras.get_or_insert_default().certificates.insert(name, ());
    }

    pub(crate) fn resource(&mut self, resource: Resource) {
        self.extras.get_or_insert_default().resources.insert(resource.id.clone(), resource);
    }

    pub(crate) fn file(&mut self, file: &SecretFile) {
        self.extras.get_or_insert_default().files.insert(file.digest.clone(), file.bytes.clone());
    }

    pub(crate) fn set(&mut self, name: MemberSetName, members: Members) {
        self.extras.get_or_insert_default().sets.insert(name, members);
    }

    /// Moves the resource of a policy and all secret files to `contents`, and keeps a reference to them.
    pub(crate) fn move_policy(&mut self, id: ResourceId, contents: &mut PolicyContents) {
        let own = self.extras.get_or_insert_default();
        let mut moved = Extras { files: std::mem::take(&mut own.files), ..Extras::default() };
        if let Some(resource) = own.resources.remove(&id) {
            moved.resources.insert(id.clone(), resource);
        }

        own.policies.insert(id.clone(), ());
        contents.insert(id, Arc::new(SharedResources { extras: Some(Box::new(moved)), ..SharedResources::default() }));
    }

    pub(crate) fn extend(&mut self, other: &SharedResources) {
        copy(&mut self.pools, &other.pools);
        if let Some(other) = &other.extras {
            let own = self.extras.get_or_insert_default();
            copy(&mut own.certificates, &other.certificates);
            copy(&mut own.policies, &other.policies);
            copy(&mut own.resources, &other.resources);
            copy(&mut own.files, &other.files);
            copy(&mut own.sets, &other.sets);
        }
    }

    /// Returns the IDs of the resources, possibly with duplicates.
    pub(crate) fn ids(&self) -> impl Iterator<Item = ResourceId> {
        let plain = self.pools.keys().filter(|pool| pool.is_plain);
        let pools = plain.map(|pool| ResourceId { kind: Kind::Pool, name: pool.backend.plain_pool().to_name() });
        pools.chain(self.extras.iter().flat_map(|extras| {
            let id = |name: &CertificateName| ResourceId { kind: Kind::Certificate, name: name.to_name() };
            let others = extras.policies.keys().chain(extras.resources.keys());
            extras.certificates.keys().map(id).chain(others.cloned())
        }))
    }
}

fn copy<K: Ord + Clone, V: Clone>(to: &mut SmallMap<K, V>, from: &SmallMap<K, V>) {
    for (key, value) in from.iter() {
        to.insert(key.clone(), value.clone());
    }
}
