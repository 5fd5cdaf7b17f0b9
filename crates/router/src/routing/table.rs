//! Merges and searches the routes of one domain on one listener.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, HostName};

use super::alias;
use super::entry::Entry;
use super::fragment::{Fragment, PathRule, Rule};
use super::list::List;
use super::request::Request;
use crate::shared_map::{Hasher, SharedMap};

/// One domain on one listener, with the ordered matches of its fragments that have no hostname.
#[derive(Debug)]
pub struct HostTable<F, H> {
    name: HostName,
    host: Option<Arc<H>>,
    /// Shared with other listeners that serve the domain with the same routes.
    index: Arc<Index<F>>,
}

/// The ordered matches of the fragments that narrow a host to one hostname.
#[derive(Debug)]
pub(crate) struct HostnameTable<F> {
    pub(crate) host: Domain,
    pub(crate) index: Arc<Index<F>>,
    /// The number of exclusive fragments by namespace. If there are any, requests fall through only to these
    /// namespaces.
    pub(crate) exclusive: Box<[NamespaceCount]>,
}

/// The namespace is `None` for fragments without matches.
pub(crate) type NamespaceCount = (Option<Box<str>>, usize);

/// The matches of a table, indexed by path.
#[derive(Debug)]
pub(crate) struct Index<F> {
    /// For a host, this includes the fragments of its hostnames.
    fragments: usize,
    /// The fragments for gRPC, without those of hostnames.
    grpc_fragments: usize,
    /// The fragments with a match that may require upper case or a trailing slash, without those of hostnames.
    alias_sensitive_fragments: usize,
    /// Keyed by the [`config::compared`] form of the path, in lower case.
    exact: SharedMap<List<F>>,
    prefix: SharedMap<List<F>>,
    regexes: Option<List<F>>,
    /// The fragments that close a namespace, by that namespace. The empty name has all of them.
    closing: Option<Box<SharedMap<List<F>>>>,
}

impl<F> Clone for HostnameTable<F> {
    fn clone(&self) -> HostnameTable<F> {
        HostnameTable { host: self.host.clone(), index: Arc::clone(&self.index), exclusive: self.exclusive.clone() }
    }
}

impl<F> Default for Index<F> {
    fn default() -> Index<F> {
        Index {
            fragments: 0,
            grpc_fragments: 0,
            alias_sensitive_fragments: 0,
            exact: SharedMap::default(),
            prefix: SharedMap::default(),
            regexes: None,
            closing: None,
        }
    }
}

impl<F, H> Clone for HostTable<F, H> {
    fn clone(&self) -> HostTable<F, H> {
        HostTable { name: self.name.clone(), host: self.host.clone(), index: Arc::clone(&self.index) }
    }
}

impl<F, H> HostTable<F, H> {
    pub(crate) fn new(name: HostName) -> HostTable<F, H> {
        HostTable { name, host: None, index: Arc::default() }
    }

    /// Returns the listener and domain.
    pub fn name(&self) -> &HostName {
        &self.name
    }

    /// Returns the host's payload, or `None` if only fragments reference the host.
    pub fn host(&self) -> Option<&Arc<H>> {
        self.host.as_ref()
    }

    /// Returns the number of fragments.
    pub fn fragments(&self) -> usize {
        self.index.fragments
    }

    pub(crate) fn set_host(&mut self, host: Option<Arc<H>>) {
        self.host = host;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.host.is_none() && self.index.is_empty()
    }

    pub(crate) fn index(&self) -> &Arc<Index<F>> {
        &self.index
    }

    pub(crate) fn set_index(&mut self, index: Arc<Index<F>>) {
        self.index = index;
    }
}

impl<F> Index<F> {
    pub(crate) fn is_empty(&self) -> bool {
        self.fragments == 0
    }

    /// Returns an entry that closes `namespace`, or without one any namespace.
    pub(crate) fn closing(&self, namespace: Option<&str>) -> Option<&Entry<F>> {
        self.closing.as_ref()?.get(namespace.unwrap_or(""))?.entries().first()
    }

    pub(crate) fn for_each(&self, visit: &mut impl FnMut(&Entry<F>)) {
        for lists in [&self.exact, &self.prefix] {
            lists.for_each(&mut |_, list| list.entries().iter().for_each(&mut *visit));
        }
        self.regexes.iter().flat_map(List::entries).for_each(visit);
    }

    pub(crate) fn has_grpc(&self) -> bool {
        self.grpc_fragments > 0
    }

    /// Returns false only if every entry that matches an [alias] of the path also matches the path. This spares
    /// most requests the search for one.
    pub(crate) fn may_distinguish_aliases(&self, request: &Request<'_>) -> bool {
        if self.alias_sensitive_fragments > 0 {
            return true;
        }
        let path = request.lowercased.as_deref().unwrap_or(&request.compared);
        let trimmed = path.strip_suffix('/').filter(|rest| !rest.is_empty());
        if request.lowercased.is_none() && trimmed.is_none() {
            return false;
        }
        // The search charges the budget for escapes, which are slow to convert to lower case.
        if request.compared.contains('%') || self.regexes.is_some() || self.exact.get(trimmed.unwrap_or(path)).is_some()
        {
            return true;
        }
        let Some(first_upper) = request.compared.bytes().position(|byte| byte.is_ascii_uppercase()) else {
            return false;
        };
        // Shorter prefixes match the path as it is.
        let mut hasher = Hasher::new();
        for (at, byte) in path.bytes().chain(*b"/").enumerate() {
            if byte == b'/' && at >= first_upper && self.prefix.get_hashed(hasher.hash(), &path[..at]).is_some() {
                return true;
            }
            hasher.push(byte);
        }
        false
    }

    /// Returns the first matching entry among those that `is_eligible` accepts.
    ///
    /// Regexes run last and in key order, so a route can spend the budget only of requests that it could take.
    pub(crate) fn first(&self, request: &Request<'_>, is_eligible: impl Fn(&Entry<F>) -> bool) -> Option<&Entry<F>> {
        let matches = |entry: &Entry<F>| {
            let rule = entry.rule();
            // An ineligible route must take no steps. The search for aliases is within one namespace, and its
            // `is_eligible` is expensive.
            request.namespace.map_or_else(|| is_eligible(entry), |namespace| namespace == entry.namespace())
                && rule.matches_literal(request)
                && (request.namespace.is_none() || is_eligible(entry))
                && rule.matches_pattern(request)
                && rule.matches_conditions(request)
        };
        let mut best: Option<&Entry<F>> = None;
        let mut deferred = Deferred { entries: Vec::new(), lists: 0 };
        let mut search = |list| {
            if let Some(list) = list {
                best = first_of(list, request, matches, best, &mut deferred);
            }
        };

        let mut hasher = Hasher::new();
        let path = request.lowercased.as_deref().unwrap_or(&request.compared);
        let bytes = path.as_bytes();
        for (at, byte) in bytes.iter().enumerate() {
            // A later `/` ends an element, and with it a prefix. The prefix `/` is searched below.
            if *byte == b'/' && at > 1 {
                search(self.prefix.get_hashed(hasher.hash(), &path[..at]));
            }
            hasher.push(*byte);
            if at == 0 && bytes.len() > 1 {
                search(self.prefix.get_hashed(hasher.hash(), &path[..1]));
            }
        }
        search(self.prefix.get_hashed(hasher.hash(), path));
        search(self.exact.get_hashed(hasher.hash(), path));

        let mut regexes = self.regexes.iter().flat_map(|list| list.candidates(request, best)).peekable();
        for entry in deferred.before(best) {
            while let Some(earlier) = regexes.next_if(|regex| regex.order(entry).is_lt()) {
                if matches(earlier) {
                    return Some(earlier);
                }
            }
            if matches(entry) {
                return Some(entry);
            }
        }
        regexes.find(|entry| matches(entry)).or(best)
    }

    /// Returns the index with fragments removed and added. Each affected list is rebuilt once. Fragments with a
    /// hostname other than `hostname` are only counted.
    pub(crate) fn after(
        &self,
        hostname: Option<&Domain>,
        removed: &[Arc<Fragment<F>>],
        added: &[Arc<Fragment<F>>],
    ) -> Index<F> {
        let grpc = |fragments: &[Arc<Fragment<F>>]| {
            fragments.iter().filter(|fragment| fragment.is_grpc() && fragment.hostname() == hostname).count()
        };
        let alias_sensitive = |fragments: &[Arc<Fragment<F>>]| {
            let own = fragments.iter().filter(|fragment| fragment.hostname() == hostname);
            own.filter(|fragment| fragment.rules().iter().any(Rule::may_require_upper_case_or_slash)).count()
        };
        let mut index = Index {
            alias_sensitive_fragments: self.alias_sensitive_fragments + alias_sensitive(added)
                - alias_sensitive(removed),
            grpc_fragments: self.grpc_fragments + grpc(added) - grpc(removed),
            fragments: self.fragments + added.len() - removed.len(),
            exact: self.exact.clone(),
            prefix: self.prefix.clone(),
            regexes: self.regexes.clone(),
            closing: self.closing.clone(),
        };
        let gone: BTreeSet<*const Fragment<F>> = removed.iter().map(Arc::as_ptr).collect();
        let mut touched: BTreeMap<ListKey, Vec<Entry<F>>> = BTreeMap::new();
        for fragment in removed.iter().filter(|fragment| fragment.hostname() == hostname) {
            for (_, key) in ListKey::all(fragment) {
                touched.entry(key).or_default();
            }
        }
        for fragment in added.iter().filter(|fragment| fragment.hostname() == hostname) {
            for (claim, key) in ListKey::all(fragment) {
                touched.entry(key).or_default().push(Entry::new(fragment, claim));
            }
        }
        for (place, added_entries) in touched {
            let merge = |old: Option<&List<F>>| {
                let kept = old.into_iter().flat_map(List::entries);
                let kept = kept.filter(|entry| !gone.contains(&Arc::as_ptr(&entry.fragment)));
                let mut list: Vec<Entry<F>> = kept.cloned().chain(added_entries).collect();
                // Mostly two sorted runs, which a stable sort merges in one pass.
                list.sort_by(Entry::order);
                List::of(list)
            };
            match place {
                ListKey::Exact(path) => put(&mut index.exact, &path, merge),
                ListKey::Prefix(path) => put(&mut index.prefix, &path, merge),
                ListKey::Closing(namespace) => put(index.closing.get_or_insert_default(), &namespace, merge),
                ListKey::Regexes => index.regexes = merge(index.regexes.as_ref()),
            }
        }
        index
    }
}

/// Identifies the list that a match belongs to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ListKey {
    Exact(Arc<str>),
    Prefix(Arc<str>),
    Regexes,
    Closing(Arc<str>),
}

impl ListKey {
    /// Returns the lists of a fragment, each with the index of a match.
    fn all<F>(fragment: &Fragment<F>) -> impl Iterator<Item = (u32, ListKey)> {
        let closed = fragment.closed_namespace().into_iter().flat_map(|namespace| [namespace, ""]);
        let closing = closed.map(|namespace| (0, ListKey::Closing(namespace.into())));
        (0..).zip(fragment.rules().iter().map(ListKey::of)).chain(closing)
    }

    fn of(rule: &Rule) -> ListKey {
        let key = |path: &Arc<str>| alias::lowercased(path).map_or_else(|| Arc::clone(path), Arc::from);
        match &rule.path {
            PathRule::Exact(path) => ListKey::Exact(key(path)),
            PathRule::Prefix(path) => ListKey::Prefix(key(path)),
            PathRule::Regex(..) | PathRule::Literal(_) => ListKey::Regexes,
        }
    }
}

fn put<F>(map: &mut SharedMap<List<F>>, path: &Arc<str>, merge: impl FnOnce(Option<&List<F>>) -> Option<List<F>>) {
    match merge(map.get(path)) {
        Some(list) => map.insert(Arc::clone(path), list),
        None => map.remove(path),
    }
}

/// The exact and prefix matches with a regex condition, which wait until the best match without a regex is known.
struct Deferred<'t, F> {
    entries: Vec<&'t Entry<F>>,
    /// The number of lists that added entries. Those of one list are in order.
    lists: usize,
}

impl<'t, F> Deferred<'t, F> {
    /// Returns the entries that precede `best`, in order.
    fn before(&mut self, best: Option<&Entry<F>>) -> &[&'t Entry<F>] {
        if self.lists > 1 {
            // A stable sort only merges the sorted runs.
            self.entries.sort_by(|one, other| one.order(other));
        }
        let end = self.entries.partition_point(|entry| best.is_none_or(|best| entry.order(best).is_lt()));
        &self.entries[..end]
    }
}

/// Returns the earlier of `best` and the first entry that `matches` accepts. Entries with a regex condition are added
/// to `deferred` instead.
fn first_of<'t, F>(
    list: &'t List<F>,
    request: &Request<'_>,
    matches: impl Fn(&Entry<F>) -> bool,
    mut best: Option<&'t Entry<F>>,
    deferred: &mut Deferred<'t, F>,
) -> Option<&'t Entry<F>> {
    let deferred_before = deferred.entries.len();
    for entry in list.candidates(request, best) {
        if entry.rule().has_regex_condition {
            deferred.entries.push(entry);
        } else if matches(entry) {
            best = Some(entry);
            break;
        }
    }
    deferred.lists += usize::from(deferred.entries.len() > deferred_before);
    best
}

#[cfg(test)]
mod tests;
