//! Converts translation output to the types of the push protocol.

use std::sync::{Arc, LazyLock};

use config::{Kind, Resource, ResourceId, SecretDigest};
use pki::FleetId;
use proxy_api::{Digest, Key};
use push::Secret;
use push::fleet::{FleetChange, Item};
use translate::{FleetDelta, FleetName};

/// Returns a resource's wire key. The strings are shared, because there can be 100,000s of keys.
pub fn key(id: &ResourceId) -> Key {
    static KINDS: LazyLock<[(Kind, Arc<str>); Kind::ALL.len()]> =
        LazyLock::new(|| Kind::ALL.map(|kind| (kind, kind.as_str().into())));
    let kind = KINDS.iter().find(|(kind, _)| *kind == id.kind).map(|(_, text)| Arc::clone(text));
    Key { kind: kind.unwrap_or_else(|| id.kind.as_str().into()), name: id.name.shared() }
}

/// Returns the name of the fleet in an agent's identity.
pub fn fleet_name(id: &FleetId) -> FleetName {
    FleetName::new(&id.namespace, &id.name)
}

/// Converts a resource to its wire form.
pub fn item(resource: Resource) -> Item {
    Item { key: key(&resource.id), secrets: resource.secrets.iter().filter_map(digest).collect(), body: resource.bytes }
}

/// A malformed digest is dropped; the resource then lacks its secret and is not live.
fn digest(digest: &SecretDigest) -> Option<Digest> {
    digest.0.parse().ok()
}

/// Converts a fleet's delta to its wire form.
pub fn change(delta: FleetDelta) -> FleetChange {
    let change = FleetChange {
        puts: delta.puts.into_iter().map(item).collect(),
        removes: delta.removes.iter().map(key).collect(),
        secrets: delta
            .secrets_added
            .into_iter()
            .filter_map(|(name, bytes)| Some((digest(&name)?, Secret::from(bytes.shared()))))
            .collect(),
        drop_secrets: delta.secrets_removed.iter().filter_map(digest).collect(),
        members: delta.sets.iter().map(|(name, set)| (Arc::from(name.to_string()), set.clone())).collect(),
    };
    #[cfg(all(feature = "skew", debug_assertions))]
    let change = super::skew::newer(change);
    change
}
