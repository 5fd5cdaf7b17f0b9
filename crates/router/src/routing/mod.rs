//! Holds the route tables of a proxy and updates them incrementally.

pub(crate) mod access;
mod ambiguity;
pub(crate) mod fragment;
mod hosts;
mod request;
pub(crate) mod table;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, FragmentName, HostName, ListenerName, Name};

use self::fragment::Fragment;
use self::hosts::Hosts;
use self::table::{HostTable, Index};
use crate::shared_map::SharedMap;

/// The route tables of all listeners. `F` and `H` are the caller's payloads for fragments and hosts.
///
/// A router is immutable. [`Router::update`] returns a new one that shares all unchanged tables.
#[derive(Debug)]
pub struct Router<F, H> {
    listeners: BTreeMap<ListenerName, Hosts<F, H>>,
    fragments: SharedMap<Arc<Fragment<F>>>,
}

/// One change of a router.
#[derive(Debug)]
pub enum Change<F, H> {
    /// Adds or replaces a host.
    Host(HostName, H),
    /// Removes a host. Its table remains while fragments claim it.
    NoHost(HostName),
    /// Adds or replaces a fragment.
    Fragment(Fragment<F>),
    /// Removes a fragment.
    NoFragment(FragmentName),
}

/// The pending changes to one table.
struct Edit<F, H> {
    host: Option<Option<Arc<H>>>,
    removed: Vec<Arc<Fragment<F>>>,
    added: Vec<Arc<Fragment<F>>>,
}

/// A cached index update, reused for other listeners.
struct IndexUpdate<F> {
    old: Option<Arc<Index<F>>>,
    removed: Vec<Arc<Fragment<F>>>,
    added: Vec<Arc<Fragment<F>>>,
    new: Arc<Index<F>>,
}

impl<F> IndexUpdate<F> {
    /// Returns whether this update had the same inputs.
    fn is(&self, old: &Option<Arc<Index<F>>>, removed: &[Arc<Fragment<F>>], added: &[Arc<Fragment<F>>]) -> bool {
        let same = |a: &[Arc<Fragment<F>>], b: &[Arc<Fragment<F>>]| {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| Arc::ptr_eq(a, b))
        };
        let base = match (&self.old, old) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            (None, None) => true,
            _ => false,
        };
        base && same(&self.removed, removed) && same(&self.added, added)
    }
}

/// Interns a domain.
fn shared(domains: &mut BTreeSet<Domain>, domain: &Domain) -> Domain {
    match domains.get(domain) {
        Some(known) => known.clone(),
        None => {
            domains.insert(domain.clone());
            domain.clone()
        }
    }
}

impl<F, H> Default for Router<F, H> {
    fn default() -> Router<F, H> {
        Router { listeners: BTreeMap::new(), fragments: SharedMap::default() }
    }
}

impl<F, H> Clone for Router<F, H> {
    fn clone(&self) -> Router<F, H> {
        Router { listeners: self.listeners.clone(), fragments: self.fragments.clone() }
    }
}

impl<F, H> Default for Edit<F, H> {
    fn default() -> Edit<F, H> {
        Edit { host: None, removed: Vec::new(), added: Vec::new() }
    }
}

impl<F, H> Router<F, H> {
    /// Returns a router with `changes` applied in order. Only the affected match lists are rebuilt.
    pub fn update(&self, changes: impl IntoIterator<Item = Change<F, H>>) -> Router<F, H> {
        let mut next = self.clone();
        let mut edits: BTreeMap<HostName, Edit<F, H>> = BTreeMap::new();
        let mut fragments: BTreeMap<Name, Option<Fragment<F>>> = BTreeMap::new();
        let mut domains: BTreeSet<Domain> = BTreeSet::new();
        for change in changes {
            match change {
                Change::Host(name, host) => {
                    let domain = shared(&mut domains, &name.domain);
                    edits.entry(HostName { domain, ..name }).or_default().host = Some(Some(Arc::new(host)));
                }
                Change::NoHost(name) => edits.entry(name).or_default().host = Some(None),
                Change::Fragment(fragment) => {
                    fragments.insert(fragment.name().clone(), Some(fragment));
                }
                Change::NoFragment(name) => {
                    fragments.insert(name.to_name(), None);
                }
            }
        }
        for (name, new) in fragments {
            let old = next.fragments.get(name.as_str()).cloned();
            for host in old.iter().flat_map(|old| hosts_of(old)) {
                edits.entry(host).or_default().removed.extend(old.clone());
            }
            let new = new.map(|mut new| {
                new.share_domain(shared(&mut domains, new.domain()));
                Arc::new(new)
            });
            for host in new.iter().flat_map(|new| hosts_of(new)) {
                edits.entry(host).or_default().added.extend(new.clone());
            }
            match new {
                Some(new) => next.fragments.insert(name.shared(), new),
                None => next.fragments.remove(name.as_str()),
            }
        }
        let mut indexed = BTreeMap::new();
        for (name, edit) in edits {
            next.edit(&name, edit, &mut indexed);
        }
        next
    }

    fn edit(&mut self, name: &HostName, edit: Edit<F, H>, indexed: &mut BTreeMap<Domain, Vec<IndexUpdate<F>>>) {
        let hosts = self.listeners.entry(name.listener).or_default();
        let old = hosts.get(&name.domain);
        let mut table = old.map_or_else(|| HostTable::new(name.clone()), |table| HostTable::clone(table));
        if let Some(host) = edit.host {
            table.set_host(host);
        }
        if !edit.removed.is_empty() || !edit.added.is_empty() {
            // Listeners usually serve a domain with the same routes, and can then share one index.
            let old = old.map(|table| Arc::clone(table.index()));
            let others = indexed.entry(name.domain.clone()).or_default();
            let same = others.iter().find(|other| other.is(&old, &edit.removed, &edit.added));
            let new = match same {
                Some(other) => Arc::clone(&other.new),
                None => {
                    let new = Arc::new(table.index().after(&edit.removed, &edit.added));
                    let Edit { removed, added, .. } = edit;
                    others.push(IndexUpdate { old, removed, added, new: Arc::clone(&new) });
                    new
                }
            };
            table.set_index(new);
        }
        hosts.set(&name.domain, (!table.is_empty()).then(|| Arc::new(table)));
        if hosts.len() == 0 {
            self.listeners.remove(&name.listener);
        }
    }

    /// Returns the table for a host name: the exact match, else the longest wildcard, else `*`. Unmatched paths do not
    /// fall through to another table.
    ///
    /// `name` is case-insensitive (RFC 4343) and must not include a port.
    pub fn find_host(&self, listener: ListenerName, name: &str) -> Option<&Arc<HostTable<F, H>>> {
        let lower = if name.bytes().any(|b| b.is_ascii_uppercase()) {
            Cow::Owned(name.to_ascii_lowercase())
        } else {
            Cow::Borrowed(name)
        };
        self.listeners.get(&listener)?.find(&lower)
    }

    /// Returns the table of exactly this host.
    pub fn host(&self, name: &HostName) -> Option<&Arc<HostTable<F, H>>> {
        self.listeners.get(&name.listener)?.get(&name.domain)
    }

    /// Returns the fragment with this name.
    pub fn fragment(&self, name: &FragmentName) -> Option<&Arc<Fragment<F>>> {
        self.fragments.get(name.to_name().as_str())
    }

    /// Returns the number of fragments.
    pub fn fragments(&self) -> usize {
        self.fragments.len()
    }

    /// Returns all tables, sorted by name. Too slow for the request path.
    pub fn hosts(&self) -> Vec<Arc<HostTable<F, H>>> {
        let mut out = Vec::new();
        self.listeners.values().for_each(|hosts| hosts.for_each(&mut |table| out.push(Arc::clone(table))));
        out.sort_by(|a, b| a.name().cmp(b.name()));
        out
    }
}

/// Returns the distinct hosts that a fragment claims.
fn hosts_of<F>(fragment: &Fragment<F>) -> impl Iterator<Item = HostName> {
    let mut listeners = fragment.listeners().to_vec();
    listeners.sort_unstable();
    listeners.dedup();
    let domain = fragment.domain().clone();
    listeners.into_iter().map(move |listener| HostName { listener, domain: domain.clone() })
}

#[cfg(test)]
mod tests {
    use config::{Claims, Match, ObjectRef, OrderKey, PathMatch};

    use super::*;

    fn fragment(object: &str, listeners: &[u16], path: &str) -> Change<(), ()> {
        let domain: Domain = "shop.example".parse().unwrap();
        let key = OrderKey { rank: vec![1], created: 0, tie: ("demo".to_owned(), object.to_owned(), 0) };
        let path = PathMatch::Prefix(path.to_owned());
        let matches = vec![Match { path, method: None, headers: Vec::new(), query: Vec::new(), key }];
        let listeners = listeners.iter().map(|port| ListenerName::tcp(*port)).collect();
        let source = ObjectRef { kind: "Ingress".into(), namespace: "demo".into(), name: object.into() };
        let name = FragmentName { source, domain: domain.clone() };
        Change::Fragment(Fragment::new(name, Claims { listeners, host: domain, matches }, ()))
    }

    fn index(router: &Router<(), ()>, port: u16) -> &Arc<Index<()>> {
        router.find_host(ListenerName::tcp(port), "shop.example").unwrap().index()
    }

    #[test]
    fn listeners_that_serve_a_domain_with_the_same_routes_share_one_index() {
        let both = Router::default().update([fragment("a", &[80, 443], "/a"), fragment("b", &[80, 443], "/b")]);
        assert!(Arc::ptr_eq(index(&both, 80), index(&both, 443)));
        let changed = both.update([fragment("a", &[80, 443], "/c")]);
        assert!(Arc::ptr_eq(index(&changed, 80), index(&changed, 443)), "as long as they change together");
        let apart = changed.update([fragment("a", &[443], "/c")]);
        assert!(!Arc::ptr_eq(index(&apart, 80), index(&apart, 443)));
        let tables =
            [80, 443].map(|port| apart.find_host(ListenerName::tcp(port), "shop.example").unwrap().fragments());
        assert_eq!(tables, [1, 2]);
    }
}
