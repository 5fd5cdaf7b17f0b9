//! The cluster state records how each fleet is divided among its namespaces (ADR 0016).

use std::collections::BTreeMap;
use std::sync::Arc;

use compact_str::CompactString;
use serde::{Deserialize, Serialize};

use crate::objects::json_len;

pub(crate) type ByNamespace<T> = BTreeMap<CompactString, T>;

/// The part of a fleet's budget that one namespace has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Share {
    pub(crate) bytes: u64,
    /// The part of it that is kept for data.
    pub(crate) data: u64,
    /// The objects that were served until they no longer fitted, as `KIND/NAME` and oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) displaced: Vec<String>,
    /// The objects that the fleet has never had room for, in the same form.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) new: Vec<String>,
}

/// The shares in all fleets, by the name of the budget. The leader stores them, so that a restart closes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shares {
    /// For each namespace with waiting objects, what its served objects may cost without their data. Release 0.2.0
    /// reads and writes only this.
    #[serde(rename = "shares", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) of_objects: BTreeMap<String, ByNamespace<u64>>,
    /// `None` in the state of release 0.2.0 or 0.1.0.
    #[serde(rename = "fleetShares", skip_serializing_if = "Option::is_none")]
    pub(crate) fleets: Option<BTreeMap<String, ByNamespace<Share>>>,
}

impl Default for Shares {
    fn default() -> Shares {
        Shares { of_objects: BTreeMap::new(), fleets: Some(BTreeMap::new()) }
    }
}

impl Shares {
    /// Returns whether any object waits for room in a fleet.
    pub fn has_waiting_objects(&self) -> bool {
        !self.of_objects.is_empty()
    }

    /// Leaves out the smallest shares and the newest waiting objects, until the rest is about `bytes_max` of JSON. A
    /// starting controller admits the smallest namespaces and the oldest objects first, so it misses these the least.
    pub fn truncate(&mut self, bytes_max: usize) {
        let Some(fleets) = &mut self.fleets else { return };

        // The lists get at most half of the room, and the longest are cut first.
        let mut lists = Vec::new();
        for share in fleets.values_mut().flat_map(BTreeMap::values_mut) {
            lists.extend([&mut share.displaced, &mut share.new].into_iter().filter(|list| !list.is_empty()));
        }
        let mut length = lists.iter().map(|list| list.len()).max().unwrap_or(0);
        while length > 0 && json_len(&lists) > bytes_max / 2 {
            length /= 2;
            for list in &mut lists {
                list.truncate(length);
            }
        }

        let mut sizes = Vec::new();
        for (fleet, shares) in fleets.iter() {
            sizes.extend(shares.iter().map(|(name, share)| (share.bytes, fleet.clone(), name.clone())));
        }
        sizes.sort_unstable();
        let mut excess = json_len(fleets).saturating_sub(bytes_max);
        for (_, fleet, name) in sizes {
            if excess == 0 {
                break;
            }
            excess = excess.saturating_sub(json_len(&name) + json_len(&get(fleets, &fleet, &name)));
            set(fleets, &fleet, &name, None);
        }
    }
}

fn get<'a, T>(fleets: &'a BTreeMap<String, ByNamespace<T>>, fleet: &str, name: &str) -> Option<&'a T> {
    fleets.get(fleet)?.get(name)
}

/// Sets or removes the value of a namespace, and keeps no fleet without one.
fn set<T>(fleets: &mut BTreeMap<String, ByNamespace<T>>, fleet: &str, name: &str, value: Option<T>) {
    let values = fleets.entry(fleet.to_owned()).or_default();
    match value {
        Some(value) => values.insert(name.into(), value),
        None => values.remove(name),
    };
    if values.is_empty() {
        fleets.remove(fleet);
    }
}

/// The [engine](crate::Engine) derives the shares from the order of changes, and a [full translation](crate::translate)
/// takes them as given.
#[derive(Clone, Debug)]
pub struct FleetShares {
    pub(crate) current: Arc<Shares>,
    /// The shares that the next step starts from. `None` once an engine has taken them over.
    pub(crate) restored: Option<Arc<Shares>>,
}

impl Default for FleetShares {
    fn default() -> FleetShares {
        FleetShares::restored_from(Arc::default())
    }
}

impl FleetShares {
    pub(crate) fn restored_from(shares: Arc<Shares>) -> FleetShares {
        FleetShares { current: Arc::default(), restored: Some(shares) }
    }

    /// Returns what another engine would have to start from. The pointer changes whenever the shares do, as long as the
    /// caller holds a clone.
    pub fn latest(&self) -> &Arc<Shares> {
        self.restored.as_ref().unwrap_or(&self.current)
    }

    /// Records the share of a namespace, whose served objects cost `objects` without their data.
    pub(crate) fn record(&mut self, fleet: &str, name: &str, share: Option<Share>, objects: u64) {
        // As in release 0.2.0, this value does not fall while objects wait.
        let has_waiting = share.as_ref().is_some_and(|share| !share.displaced.is_empty() || !share.new.is_empty());
        let before = get(&self.latest().of_objects, fleet, name).copied().unwrap_or(0);
        let of_objects = has_waiting.then_some(objects.max(before));

        let old = self.current.fleets.as_ref().and_then(|fleets| get(fleets, fleet, name));
        if old == share.as_ref() && get(&self.current.of_objects, fleet, name) == of_objects.as_ref() {
            return;
        }
        let current = Arc::make_mut(&mut self.current);
        set(&mut current.of_objects, fleet, name, of_objects);
        set(current.fleets.get_or_insert_default(), fleet, name, share);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_waiting_objects_and_small_namespaces_leaves_room_for_the_large_ones() {
        let names = |count| Vec::from_iter((0..count).map(|number| format!("Ingress/i{number}")));
        let mut shares = FleetShares::default();
        shares.record("f", "flood", Some(Share { bytes: 5_000, new: names(10_000), ..Share::default() }), 0);
        shares.record("f", "shop", Some(Share { bytes: 9_000, new: names(2), ..Share::default() }), 0);
        for bytes in 0..1_000 {
            shares.record("f", &format!("n{bytes}"), Some(Share { bytes, ..Share::default() }), 0);
        }

        let mut stored = Shares::clone(&shares.current);
        stored.truncate(1 << 20);
        assert_eq!(stored, *shares.current);

        stored.truncate(8 << 10);
        let fleets = stored.fleets.unwrap();
        assert!(json_len(&fleets) <= 8 << 10);
        assert_eq!(fleets["f"]["shop"].new, names(2));
        assert_eq!(fleets["f"]["flood"].new[..100], names(100));
        assert!(fleets["f"].contains_key("n999") && !fleets["f"].contains_key("n0"));
    }
}
