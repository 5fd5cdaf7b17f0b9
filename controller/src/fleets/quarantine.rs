//! Disables resources that crashed a proxy, so that their routes return 503 across the fleet until they change.

use std::collections::{BTreeMap, BTreeSet};

use config::{Disabled, Envelope, Kind, Name, ObjectRef, Resource, ResourceId};
use proxy_api::{Digest, Key};
use push::fleet::{Fleet, FleetChange, Item};

/// The reason code of a quarantined resource.
pub const CODE: &str = "Quarantined";

/// Replaces the quarantined resources in a change with their disabled form.
pub fn disable_in(change: &mut FleetChange, fleet: &Fleet) {
    if !fleet.quarantines() {
        return;
    }
    let mut removes = Vec::new();
    change.puts.retain_mut(|item| {
        if !fleet.is_quarantined(&proxy_api::digest::leaf(&item.key, &item.body)) {
            return true;
        }
        match disabled(&item.key, item.body.clone())
            .filter(|new| !fleet.is_quarantined(&proxy_api::digest::leaf(&new.key, &new.body)))
        {
            Some(new) => {
                *item = new;
                true
            }
            None => {
                removes.push(item.key.clone());
                false
            }
        }
    });
    change.removes.extend(removes);
}

/// Quarantines `leaves` and returns the change to publish. Resources that cannot be disabled are removed.
pub fn quarantine(fleet: &mut Fleet, leaves: &[Digest]) -> FleetChange {
    let mut change = FleetChange::default();
    for key in fleet.quarantine(leaves) {
        let body = fleet.body(&key).cloned();
        match body.and_then(|body| disabled(&key, body)) {
            Some(item) => change.puts.push(item),
            None => change.removes.push(key),
        }
    }
    disable_in(&mut change, fleet);
    change
}

/// Returns the quarantined resources in a change, with their source objects.
pub fn origins(change: &FleetChange) -> BTreeMap<String, BTreeSet<ObjectRef>> {
    let disabled = change.puts.iter().filter_map(|item| {
        let envelope = Envelope::decode(&id(&item.key)?, &item.body).ok()?;
        let quarantined = envelope.disabled.as_ref().is_some_and(|disabled| disabled.code == CODE);
        quarantined.then(|| (item.key.to_string(), envelope.origin.into_iter().collect()))
    });
    disabled.collect()
}

fn id(key: &Key) -> Option<ResourceId> {
    let kind: Kind = key.kind.parse().ok()?;
    Some(ResourceId { kind, name: Name::from_wire(&*key.name) })
}

/// Returns the resource with only its claims, or `None` if it is malformed or already in that form.
fn disabled(key: &Key, body: bytes::Bytes) -> Option<Item> {
    let resource = Resource { id: id(key)?, bytes: body, secrets: Vec::new() };
    let reason = Disabled {
        code: CODE.to_owned(),
        message: "the resource crashed a proxy; change its source object to retry".to_owned(),
    };
    let new = Envelope::disable(&resource, reason).ok()?;
    (new.bytes != resource.bytes).then(|| super::convert::item(new))
}
