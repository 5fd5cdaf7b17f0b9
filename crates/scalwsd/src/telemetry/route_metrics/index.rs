//! Assigns series to fragments, so that all fragments of an object and all their versions share them.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock, Weak};

use config::Name;

use super::counters::Counters;
use super::limit::NamespaceUsage;

/// The requests of one object to one backend. It exists as long as a fragment or a request refers to it.
#[derive(Debug)]
pub struct Series {
    key: Key,
    pub(super) namespace: Arc<NamespaceUsage>,
    pub(super) counters: OnceLock<Box<Counters>>,
}

impl Series {
    /// Returns the Service as `namespace/name`, or `None` for requests that were not assigned to one.
    pub fn backend(&self) -> Option<&str> {
        self.key.backend.as_deref()
    }

    /// Returns the object as `Kind/namespace/name`.
    pub fn object(&self) -> &str {
        let fragment = self.key.fragment.as_str();
        fragment.match_indices('/').nth(2).map_or(fragment, |(end, _)| fragment.split_at(end).0)
    }

    /// Returns the namespace of the object.
    pub fn namespace(&self) -> &str {
        namespace_of(self.key.fragment.as_str()).unwrap_or_default()
    }

    /// Returns the label values. They are parts of encoded names, so they need no escaping.
    pub(super) fn labels(&self) -> [&str; 4] {
        self.key.labels()
    }
}

/// Identifies a series by its labels. It shares the allocations of both names.
#[derive(Clone, Debug)]
struct Key {
    /// The name of any fragment of the object.
    fragment: Name,
    backend: Option<Arc<str>>,
}

impl Key {
    fn labels(&self) -> [&str; 4] {
        let mut parts = self.fragment.as_str().split('/');
        let mut next = || parts.next().unwrap_or_default();
        [next(), next(), next(), self.backend.as_deref().unwrap_or_default()]
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.labels() == other.labels()
    }
}

impl Eq for Key {}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.labels().hash(state);
    }
}

/// Returns the namespace in an encoded [`config::FragmentName`].
pub fn namespace_of(fragment: &str) -> Option<&str> {
    fragment.split('/').nth(1)
}

/// The series of one fragment.
#[derive(Debug)]
pub struct FragmentSeries {
    local: Arc<Series>,
    /// Sorted by backend.
    backends: Box<[Arc<Series>]>,
}

impl FragmentSeries {
    /// Returns the series for requests that are not assigned to a backend.
    pub fn local(&self) -> &Arc<Series> {
        &self.local
    }

    /// Returns the series of a Service, given as `namespace/name`.
    pub fn of_backend(&self, service: &str) -> Option<&Arc<Series>> {
        self.backends.get(self.backends.binary_search_by(|series| series.backend().cmp(&Some(service))).ok()?)
    }
}

/// The series of the loaded configuration. Only reloads use it.
#[derive(Debug, Default)]
pub(crate) struct SeriesIndex {
    series: HashMap<Key, Weak<Series>>,
    namespaces: HashMap<String, Arc<NamespaceUsage>>,
    /// The size at which the entries of dropped series are removed.
    purge_at: usize,
}

impl SeriesIndex {
    /// Returns the series for a fragment that forwards to `services`. Counters survive a reload because the previous
    /// version of the fragment is still in the router.
    pub(crate) fn of_fragment<'a>(
        &mut self,
        fragment: &Name,
        services: impl IntoIterator<Item = &'a Arc<str>>,
    ) -> FragmentSeries {
        let mut services: Vec<_> = services.into_iter().collect();
        services.sort_unstable();
        services.dedup();
        let mut series = |backend| self.get_or_create(Key { fragment: fragment.clone(), backend });
        FragmentSeries {
            local: series(None),
            backends: services.into_iter().map(|service| series(Some(Arc::clone(service)))).collect(),
        }
    }

    fn get_or_create(&mut self, key: Key) -> Arc<Series> {
        if self.series.len() >= self.purge_at {
            self.series.retain(|_, series| series.strong_count() > 0);
            self.namespaces.retain(|_, usage| Arc::strong_count(usage) > 1);
            self.purge_at = (self.series.len() * 2).max(64);
        }
        let entry = self.series.entry(key.clone()).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let namespace = namespace_of(key.fragment.as_str()).unwrap_or_default();
            let namespace = Arc::clone(self.namespaces.entry(namespace.to_owned()).or_default());
            let series = Arc::new(Series { key, namespace, counters: OnceLock::new() });
            *entry = Arc::downgrade(&series);
            series
        })
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.series.len().max(self.namespaces.len())
    }
}
