//! This index decides which Ingress gets a path when several claim it.

use compact_str::CompactString;

use crate::collections::{SmallMap, SmallSet, Table};
use crate::model::{Claimant, HostKey};

/// A path on a host. Only one route can win a slot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct PathSlot {
    pub(crate) host: HostKey,
    pub(crate) kind: PathKind,
    pub(crate) path: CompactString,
}

/// How a path is matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum PathKind {
    Exact,
    Prefix,
    /// The fallback route of `spec.defaultBackend`.
    Default,
}

/// A route that claims a slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contender {
    pub(crate) claimant: Claimant,
    /// The position of the route in its Ingress.
    pub(crate) number: u32,
}

/// The contenders for paths, by namespace.
///
/// A path may be absent if it has one contender and no other Ingress claims its host. The engine omits these paths, and
/// the full translation does not.
#[derive(Clone, Debug, Default)]
pub(crate) struct PathClaims {
    paths: Table<PathSlot, SmallMap<CompactString, SmallSet<Contender>>>,
}

impl PathClaims {
    /// Returns the oldest contender of the `owner` namespace, or else the oldest of all.
    pub(crate) fn winner(&self, slot: &PathSlot, owner: &str) -> Option<&Contender> {
        let namespaces = self.paths.get(slot)?;
        let first = namespaces
            .get(owner)
            .and_then(SmallSet::first)
            .or_else(|| namespaces.values().filter_map(SmallSet::first).min());
        first.map(|(contender, ())| contender)
    }

    pub(crate) fn contenders(&self, slot: &PathSlot) -> impl Iterator<Item = &Contender> {
        self.paths.get(slot).into_iter().flat_map(SmallMap::values).flat_map(SmallSet::keys)
    }

    /// Adds a contender and returns whether the winner within its namespace changed.
    pub(crate) fn add_path(&mut self, slot: PathSlot, contender: Contender) -> bool {
        let namespaces = self.paths.or_default(&slot);
        let set = namespaces.or_default(contender.claimant.source.namespace.clone());
        let wins = set.first().is_none_or(|(first, ())| contender < *first);
        set.insert(contender, ());
        wins
    }

    /// Removes a contender and returns whether the winner within its namespace changed.
    pub(crate) fn remove_path(&mut self, slot: &PathSlot, contender: &Contender) -> bool {
        let Some(namespaces) = self.paths.get_mut(slot) else { return false };
        let namespace = &contender.claimant.source.namespace;
        let Some(set) = namespaces.get_mut(namespace) else { return false };
        let won = set.first().is_some_and(|(first, ())| first == contender);
        set.remove(contender);
        if set.is_empty() {
            self.paths.remove_nested(slot, namespace);
        }
        won
    }
}
