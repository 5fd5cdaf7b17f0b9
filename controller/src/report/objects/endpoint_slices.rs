//! Finds the EndpointSlices of a Service, which name the pods in traffic views.

use std::sync::Arc;

use translate::collections::{SmallMap, Table};
use translate::{Change, NamespacedName, Object};

/// Shares the objects with translation, so that the cost does not depend on the number of endpoints.
#[derive(Clone, Debug, Default)]
pub(super) struct EndpointSlices {
    by_service: Table<NamespacedName, SmallMap<NamespacedName, Arc<Object>>>,
    /// The Service of each slice, because a deletion names only the slice.
    services: Table<NamespacedName, NamespacedName>,
}

impl EndpointSlices {
    /// Replaces or removes the slice `key`.
    pub(super) fn apply(&mut self, key: &NamespacedName, change: &Change) {
        if let Some(service) = self.services.remove(key) {
            self.by_service.remove_nested(&service, key);
        }

        if let Change::Put(object) = change
            && let Object::EndpointSlice(slice) = &**object
            && let Some(service) = slice.service()
        {
            self.by_service.or_default(&service).insert(key.clone(), Arc::clone(object));
            self.services.insert(key.clone(), service);
        }
    }

    pub(super) fn of(&self, service: &NamespacedName) -> Vec<Arc<Object>> {
        self.by_service.get(service).into_iter().flat_map(SmallMap::values).cloned().collect()
    }
}
