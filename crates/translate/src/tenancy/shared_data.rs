//! Data that objects use in another namespace is admitted by itself, in an account beside that namespace's own
//! (ADR 0016). So neither the users nor the owner of the data can make the other exceed a budget.

use std::collections::{BTreeMap, BTreeSet};

use compact_str::{CompactString, format_compact};

use super::cost;
use crate::collections::Table;
use crate::objects::ObjectId;

/// No name of a namespace has a slash.
const SUFFIX: &str = "/shared";

/// Returns the name of the account for the data that a namespace shares.
pub(super) fn account(namespace: &str) -> CompactString {
    format_compact!("{namespace}{SUFFIX}")
}

/// Returns the namespace of such an account, or `None` for the account of a namespace's objects.
pub(super) fn owner(account: &str) -> Option<&str> {
    account.strip_suffix(SUFFIX)
}

/// Returns whether a reference of an object in `namespace` can stand for shared data.
pub(super) fn may_be_behind(namespace: &str, reference: &ObjectId) -> bool {
    *reference.key().namespace != *namespace || reference.kind() == cost::POLICY_DATA
}

/// A namespace, and a reference of its objects.
pub(super) type Use = (CompactString, ObjectId);

/// The shared data of one fleet, and who uses it.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedData {
    /// By namespace, the data behind each reference. There is none without the permission of its owner.
    references: Table<CompactString, BTreeMap<ObjectId, Vec<ObjectId>>>,
    users: BTreeMap<ObjectId, BTreeSet<Use>>,
    /// The uses that [`SharedData::set`] must be called for.
    pub(super) outdated: BTreeSet<Use>,
    /// The data that does not fit.
    pub(super) refused: BTreeSet<ObjectId>,
    /// The uses of that data, as of the last [`SharedData::update_refused_uses`].
    refused_uses: BTreeSet<Use>,
}

impl SharedData {
    pub(super) fn has_use(&self, namespace: &CompactString, reference: &ObjectId) -> bool {
        self.references.get(namespace).is_some_and(|references| references.contains_key(reference))
    }

    pub(super) fn is_used(&self, data: &ObjectId) -> bool {
        self.users.contains_key(data)
    }

    /// Marks all uses of a namespace as outdated.
    pub(super) fn permissions_changed(&mut self, namespace: &CompactString) {
        let references = self.references.get(namespace).into_iter().flat_map(BTreeMap::keys);
        self.outdated.extend(references.map(|reference| (namespace.clone(), reference.clone())));
    }

    /// Sets the data behind a use, or removes the use. Returns the data that was or is behind it.
    pub(super) fn set(&mut self, user: &Use, data: Option<Vec<ObjectId>>) -> Vec<ObjectId> {
        let (namespace, reference) = user;
        let references = self.references.or_default(namespace);
        let mut affected = references.remove(reference).unwrap_or_default();
        for id in &affected {
            let Some(users) = self.users.get_mut(id) else { continue };
            users.remove(user);
            if users.is_empty() {
                self.users.remove(id);
            }
        }

        if let Some(data) = data {
            for id in &data {
                self.users.entry(id.clone()).or_default().insert(user.clone());
            }
            affected.extend_from_slice(&data);
            references.insert(reference.clone(), data);
        }
        if references.is_empty() {
            self.references.remove(namespace);
        }
        affected
    }

    /// Returns the uses that have begun or ceased to need refused data.
    pub(super) fn update_refused_uses(&mut self) -> BTreeSet<Use> {
        let uses: BTreeSet<_> = self.refused.iter().filter_map(|id| self.users.get(id)).flatten().cloned().collect();
        let changed = uses.symmetric_difference(&self.refused_uses).cloned().collect();
        self.refused_uses = uses;
        changed
    }

    /// Returns whether any of the references of an object in `namespace` needs refused data.
    pub(super) fn refuses(&self, namespace: &CompactString, references: &[ObjectId]) -> bool {
        !self.refused_uses.is_empty()
            && references.iter().any(|id| self.refused_uses.contains(&(namespace.clone(), id.clone())))
    }
}
