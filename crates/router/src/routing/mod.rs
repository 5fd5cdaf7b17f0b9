//! Holds the route tables of a proxy and updates them incrementally.

pub(crate) mod access;
pub(crate) mod alias;
pub(crate) mod ambiguity;
mod domain_map;
pub(crate) mod entry;
pub(crate) mod fragment;
mod hosts;
mod list;
pub(crate) mod matched_host;
mod prefilter;
mod request;
pub(crate) mod table;
mod token;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, FragmentName, HostName, ListenerName, Name};

use self::domain_map::DomainKey;
use self::fragment::Fragment;
use self::hosts::Hosts;
use self::matched_host::MatchedHost;
use self::table::{HostTable, HostnameTable, Index, NamespaceCount};
use crate::shared_map::SharedMap;

/// The route tables of all listeners. `F` and `H` are the caller's payloads for fragments and hosts.
///
/// [`Router::update`] returns a new router that shares all unchanged tables.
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

/// The pending changes to one host.
struct Edit<F, H> {
    host: Option<Option<Arc<H>>>,
    fragments: Delta<F>,
}

/// The fragments that leave and join an index.
struct Delta<F> {
    removed: Vec<Arc<Fragment<F>>>,
    added: Vec<Arc<Fragment<F>>>,
}

impl<F> Default for Delta<F> {
    fn default() -> Delta<F> {
        Delta { removed: Vec::new(), added: Vec::new() }
    }
}

impl<F> Delta<F> {
    fn is(&self, other: &Delta<F>) -> bool {
        let same =
            |a: &[Arc<Fragment<F>>], b: &[Arc<Fragment<F>>]| a.iter().map(Arc::as_ptr).eq(b.iter().map(Arc::as_ptr));
        same(&self.removed, &other.removed) && same(&self.added, &other.added)
    }

    /// Updates the numbers of exclusive fragments by namespace.
    fn count_exclusive(&self, old: &[NamespaceCount]) -> Box<[NamespaceCount]> {
        let mut counts: BTreeMap<_, _> = old.iter().map(|(namespace, count)| (namespace.as_deref(), *count)).collect();
        for (fragments, change) in [(&self.added, 1), (&self.removed, -1)] {
            for fragment in fragments.iter().filter(|fragment| fragment.is_exclusive()) {
                for namespace in fragment.trusted().iter().map(|name| Some(&**name)).chain([fragment.namespace()]) {
                    let count = counts.entry(namespace).or_default();
                    *count = count.saturating_add_signed(change);
                }
            }
        }
        counts.into_iter().filter(|(_, count)| *count > 0).map(|(name, count)| (name.map(Box::from), count)).collect()
    }

    /// Groups the fragments that have a hostname.
    fn by_hostname(&self) -> BTreeMap<&Domain, Delta<F>> {
        let mut groups: BTreeMap<&Domain, Delta<F>> = BTreeMap::new();
        for fragment in &self.removed {
            if let Some(hostname) = fragment.hostname() {
                groups.entry(hostname).or_default().removed.push(Arc::clone(fragment));
            }
        }
        for fragment in &self.added {
            if let Some(hostname) = fragment.hostname() {
                groups.entry(hostname).or_default().added.push(Arc::clone(fragment));
            }
        }
        groups
    }
}

/// The index updates of one batch, by host and hostname. Listeners usually serve a domain with the same routes, and
/// can then share one index.
struct IndexUpdates<F>(BTreeMap<(Domain, Option<Domain>), Vec<IndexUpdate<F>>>);

struct IndexUpdate<F> {
    old: Option<Arc<Index<F>>>,
    delta: Delta<F>,
    new: Arc<Index<F>>,
}

impl<F> IndexUpdates<F> {
    fn apply(
        &mut self,
        host: &Domain,
        hostname: Option<&Domain>,
        old: Option<&Arc<Index<F>>>,
        delta: Delta<F>,
    ) -> Arc<Index<F>> {
        let others = self.0.entry((host.clone(), hostname.cloned())).or_default();
        let has_same_base = |other: &IndexUpdate<F>| other.old.as_ref().map(Arc::as_ptr) == old.map(Arc::as_ptr);
        if let Some(other) = others.iter().find(|other| has_same_base(other) && other.delta.is(&delta)) {
            return Arc::clone(&other.new);
        }

        let empty = Index::default();
        let new = Arc::new(old.map_or(&empty, |old| old).after(hostname, &delta.removed, &delta.added));
        others.push(IndexUpdate { old: old.cloned(), delta, new: Arc::clone(&new) });
        new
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
        Edit { host: None, fragments: Delta::default() }
    }
}

impl<F, H> Router<F, H> {
    /// Returns a router with `changes` applied in order. Only the affected match lists are rebuilt.
    pub fn update(&self, changes: impl IntoIterator<Item = Change<F, H>>) -> Router<F, H> {
        let mut next = self.clone();
        next.apply(changes);
        next
    }

    /// Like [`Router::update`], but in place. Clones are unaffected. The temporary memory grows with `changes`, so
    /// apply many in several calls.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change<F, H>>) {
        let mut edits: BTreeMap<HostName, Edit<F, H>> = BTreeMap::new();
        let mut fragments: BTreeMap<Name, Option<Fragment<F>>> = BTreeMap::new();
        let mut domains: BTreeSet<Domain> = BTreeSet::new();
        for change in changes {
            match change {
                Change::Host(name, host) => {
                    let domain = self.shared(&mut domains, &name.domain);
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

        // Only the last change of each fragment is left. It affects the hosts of its old and its new version.
        for (name, new) in fragments {
            let old = self.fragments.get(name.as_str()).cloned();
            for host in old.iter().flat_map(|old| hosts_of(old)) {
                edits.entry(host).or_default().fragments.removed.extend(old.clone());
            }

            let new = new.map(|mut new| {
                new.share_domain(self.shared(&mut domains, new.domain()));
                Arc::new(new)
            });
            for host in new.iter().flat_map(|new| hosts_of(new)) {
                edits.entry(host).or_default().fragments.added.extend(new.clone());
            }

            match new {
                Some(new) => self.fragments.insert(name.shared(), new),
                None => self.fragments.remove(name.as_str()),
            }
        }

        let mut updates = IndexUpdates(BTreeMap::new());
        for (name, edit) in edits {
            self.edit(&name, edit, &mut updates);
        }
    }

    /// Interns a domain among those of this batch and of the first listeners, which are usually all.
    fn shared(&self, domains: &mut BTreeSet<Domain>, domain: &Domain) -> Domain {
        let table = self.listeners.values().take(4).find_map(|hosts| hosts.tables.get(DomainKey::of(domain)));
        if let Some(known) = table.map(|table| &table.name().domain).or(domains.get(domain)) {
            return known.clone();
        }

        domains.insert(domain.clone());
        domain.clone()
    }

    fn edit(&mut self, name: &HostName, edit: Edit<F, H>, updates: &mut IndexUpdates<F>) {
        let hosts = self.listeners.entry(name.listener).or_default();
        for (hostname, delta) in edit.fragments.by_hostname() {
            let old = hosts.hostname(&name.domain, DomainKey::of(hostname));
            let exclusive = delta.count_exclusive(old.map_or(&[], |old| &old.exclusive));
            let index = updates.apply(&name.domain, Some(hostname), old.map(|old| &old.index), delta);
            hosts.set_hostname(hostname, HostnameTable { host: name.domain.clone(), index, exclusive });
        }

        let old = hosts.tables.get(DomainKey::of(&name.domain));
        let mut table = old.map_or_else(|| HostTable::new(name.clone()), |table| HostTable::clone(table));
        if let Some(host) = edit.host {
            table.set_host(host);
        }
        if !edit.fragments.removed.is_empty() || !edit.fragments.added.is_empty() {
            // Hosts without fragments have separate empty indexes, which must not prevent sharing.
            let old = old.map(|table| table.index()).filter(|index| !index.is_empty());
            table.set_index(updates.apply(&name.domain, None, old, edit.fragments));
        }

        let table = if table.is_empty() { None } else { Some(Arc::new(table)) };
        hosts.tables.set(&name.domain, table);
        if hosts.tables.is_empty() {
            self.listeners.remove(&name.listener);
        }
    }

    /// Returns the host for a name: the exact match, else the longest wildcard (`*.x` before `**.x`), else `*`. The
    /// hostname of a fragment stands for its host, unless a host has the same domain. Unmatched paths do not fall
    /// through to another host.
    ///
    /// `name` is case-insensitive (RFC 4343) and must not include a port.
    pub fn find_host(&self, listener: ListenerName, name: &str) -> Option<MatchedHost<'_, F, H>> {
        let lower = if name.bytes().any(|b| b.is_ascii_uppercase()) {
            Cow::Owned(name.to_ascii_lowercase())
        } else {
            Cow::Borrowed(name)
        };
        self.listeners.get(&listener)?.find(&lower)
    }

    /// Returns the table of exactly this host.
    pub fn host(&self, name: &HostName) -> Option<&Arc<HostTable<F, H>>> {
        self.listeners.get(&name.listener)?.tables.get(DomainKey::of(&name.domain))
    }

    /// Returns the fragment with this name.
    pub fn fragment(&self, name: &FragmentName) -> Option<&Arc<Fragment<F>>> {
        self.fragments.get(name.to_name().as_str())
    }

    /// Returns the number of fragments.
    pub fn fragments(&self) -> usize {
        self.fragments.len()
    }

    /// Visits every fragment. Too slow for the request path.
    pub fn for_each_fragment(&self, visit: &mut impl FnMut(&Fragment<F>)) {
        self.fragments.for_each(&mut |_, fragment| visit(fragment));
    }

    /// Returns all tables, sorted by name. Too slow for the request path.
    pub fn hosts(&self) -> Vec<Arc<HostTable<F, H>>> {
        let mut out = Vec::new();
        self.listeners.values().for_each(|hosts| hosts.tables.for_each(&mut |table| out.push(Arc::clone(table))));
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
        let name = FragmentName { source, domain: domain.clone(), variant: String::new() };
        Change::Fragment(Fragment::new(
            name,
            Claims {
                listeners,
                host: domain,
                hostname: None,
                exclusive: false,
                trusted: Vec::new(),
                closes_namespace: false,
                grpc: false,
                matches,
            },
            (),
        ))
    }

    fn index(router: &Router<(), ()>, port: u16) -> &Arc<Index<()>> {
        router.find_host(ListenerName::tcp(port), "shop.example").unwrap().table.index()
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
            [80, 443].map(|port| apart.find_host(ListenerName::tcp(port), "shop.example").unwrap().table.fragments());
        assert_eq!(tables, [1, 2]);
    }

    #[test]
    fn hosts_that_were_added_before_their_routes_share_one_index_and_domain() {
        let name = |port| HostName { listener: ListenerName::tcp(port), domain: "shop.example".parse().unwrap() };
        let mut router = Router::default();
        for change in [Change::Host(name(80), ()), Change::Host(name(443), ()), fragment("a", &[80, 443], "/a")] {
            router.apply([change]);
        }
        assert!(Arc::ptr_eq(index(&router, 80), index(&router, 443)));
        let domain = |port| router.host(&name(port)).unwrap().name().domain.shared();
        assert!(Arc::ptr_eq(&domain(80), &domain(443)));
    }

    #[test]
    fn a_change_to_one_hostname_shares_the_indexes_of_all_others() {
        let narrowed = |hostname: &str| {
            let source = ObjectRef { kind: "HTTPRoute".into(), namespace: "demo".into(), name: hostname.into() };
            let name = FragmentName { source, domain: Domain::any(), variant: String::new() };
            let (listeners, hostname) = (vec![ListenerName::tcp(80), ListenerName::tcp(443)], hostname.parse().ok());
            let claims = Claims {
                listeners,
                host: Domain::any(),
                hostname,
                exclusive: false,
                trusted: Vec::new(),
                closes_namespace: false,
                grpc: false,
                matches: Vec::new(),
            };
            Change::Fragment(Fragment::new(name, claims, ()))
        };
        let before = Router::default().update([narrowed("a.x"), narrowed("b.x")]);
        let after = before.update([narrowed("a.x")]);
        let index = |router: &Router<(), ()>, port, name| {
            Arc::as_ptr(&router.find_host(ListenerName::tcp(port), name).unwrap().hostnames[0].index)
        };
        assert_eq!(index(&before, 80, "b.x"), index(&after, 443, "b.x"));
        assert_eq!(index(&after, 80, "a.x"), index(&after, 443, "a.x"));
        assert_ne!(index(&before, 80, "a.x"), index(&after, 80, "a.x"));
    }
}
