//! Maps domains to values, and lists the domains that cover a name.

use config::Domain;

use crate::shared_map::SharedMap;

/// A persistent map. Wildcards are keyed by the suffix after their first dot.
#[derive(Clone, Debug)]
pub(crate) struct DomainMap<V> {
    exact: SharedMap<V>,
    one_label: SharedMap<V>,
    any_labels: SharedMap<V>,
    catch_all: Option<V>,
}

/// A borrowed domain.
#[derive(Clone, Copy)]
pub(crate) enum DomainKey<'a> {
    Exact(&'a str),
    OneLabel(&'a str),
    AnyLabels(&'a str),
    CatchAll,
}

impl<V> Default for DomainMap<V> {
    fn default() -> DomainMap<V> {
        DomainMap {
            exact: SharedMap::default(),
            one_label: SharedMap::default(),
            any_labels: SharedMap::default(),
            catch_all: None,
        }
    }
}

impl<V: Clone> DomainMap<V> {
    pub(crate) fn get(&self, key: DomainKey<'_>) -> Option<&V> {
        let (map, text) = match key {
            DomainKey::CatchAll => return self.catch_all.as_ref(),
            DomainKey::Exact(name) => (&self.exact, name),
            DomainKey::OneLabel(rest) => (&self.one_label, rest),
            DomainKey::AnyLabels(rest) => (&self.any_labels, rest),
        };
        // Most maps are empty, and need no hash.
        if map.len() == 0 { None } else { map.get(text) }
    }

    /// Puts or removes the value of a domain.
    pub(crate) fn set(&mut self, domain: &Domain, value: Option<V>) {
        let (map, text) = match DomainKey::of(domain) {
            DomainKey::CatchAll => {
                self.catch_all = value;
                return;
            }
            DomainKey::Exact(name) => (&mut self.exact, name),
            DomainKey::OneLabel(rest) => (&mut self.one_label, rest),
            DomainKey::AnyLabels(rest) => (&mut self.any_labels, rest),
        };
        match value {
            // An exact name can share the domain's allocation.
            Some(value) if text.len() == domain.as_str().len() => map.insert(domain.shared(), value),
            Some(value) => map.insert(text, value),
            None => map.remove(text),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.exact.len() + self.one_label.len() + self.any_labels.len() == 0 && self.catch_all.is_none()
    }

    pub(crate) fn for_each(&self, visit: &mut impl FnMut(&V)) {
        for map in [&self.exact, &self.one_label, &self.any_labels] {
            map.for_each(&mut |_, value| visit(value));
        }
        self.catch_all.iter().for_each(visit);
    }
}

impl<'a> DomainKey<'a> {
    pub(crate) fn of(domain: &'a Domain) -> DomainKey<'a> {
        let text = domain.as_str();
        if domain.is_any() {
            DomainKey::CatchAll
        } else if let Some(rest) = text.strip_prefix("**.") {
            DomainKey::AnyLabels(rest)
        } else if let Some(rest) = text.strip_prefix("*.") {
            DomainKey::OneLabel(rest)
        } else {
            DomainKey::Exact(text)
        }
    }

    /// Returns the next wider domain: `a.x` is followed by `*.x`, `**.x` and `*`.
    pub(crate) fn wider(self) -> Option<DomainKey<'a>> {
        // A wildcard does not match an empty label.
        let parent = |name: &'a str| name.split_once('.').filter(|(label, _)| !label.is_empty()).map(|(_, rest)| rest);
        match self {
            DomainKey::Exact(name) => Some(parent(name).map_or(DomainKey::CatchAll, DomainKey::OneLabel)),
            DomainKey::OneLabel(rest) => Some(DomainKey::AnyLabels(rest)),
            DomainKey::AnyLabels(rest) => Some(parent(rest).map_or(DomainKey::CatchAll, DomainKey::AnyLabels)),
            DomainKey::CatchAll => None,
        }
    }
}
