//! Merges and searches the routes of one domain on one listener.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Captures, HostName, compared, decoded};
use http::HeaderMap;

use super::ambiguity::interpretations;
use super::fragment::{Fragment, PathRule, Rule};
use super::request::Request;
use crate::shared_map::{Hasher, SharedMap};

/// The ordered matches of all fragments that claim one domain on one listener.
#[derive(Debug)]
pub struct HostTable<F, H> {
    name: HostName,
    host: Option<Arc<H>>,
    /// Shared with other listeners that serve the domain with the same routes.
    index: Arc<Index<F>>,
}

/// The matches of a table, indexed by path.
#[derive(Debug)]
pub(crate) struct Index<F> {
    fragments: usize,
    /// Keyed by the [`compared`] form of the path.
    exact: SharedMap<List<F>>,
    prefix: SharedMap<List<F>>,
    /// The regex matches.
    unindexed: Option<List<F>>,
}

/// A non-empty, ordered list of matches; usually one.
#[derive(Debug)]
enum List<F> {
    One(Entry<F>),
    Many(Arc<[Entry<F>]>),
}

/// One match of one fragment.
#[derive(Debug)]
struct Entry<F> {
    fragment: Arc<Fragment<F>>,
    claim: u32,
}

/// The match selected for a request.
#[derive(Debug)]
pub struct Found<'t, F> {
    /// The fragment that it belongs to.
    pub fragment: &'t Arc<Fragment<F>>,
    /// The index in the fragment's claims and actions.
    pub claim: usize,
    /// False if the match failed to compile. The request must then get 503.
    pub built: bool,
    /// The length of the matched prefix in the normalized path, in bytes. 0 for `/` and for other match types.
    pub covered: usize,
    /// The capture groups, if the match is a non-literal regex.
    pub captures: Option<Captures>,
}

/// The error for a path that a lenient backend could interpret as another route's. The request gets 400.
///
/// This concerns `%2F`, `%5C`, `//`, `;` and `%3B`. Otherwise `/x%2Fadmin` could reach the handler for `/x/admin` under
/// the policies of `/x`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the path is ambiguous and could match another route")]
pub struct Ambiguous;

impl<F> Clone for Entry<F> {
    fn clone(&self) -> Entry<F> {
        Entry { fragment: Arc::clone(&self.fragment), claim: self.claim }
    }
}

impl<F> Clone for List<F> {
    fn clone(&self) -> List<F> {
        match self {
            List::One(entry) => List::One(entry.clone()),
            List::Many(entries) => List::Many(Arc::clone(entries)),
        }
    }
}

impl<F> List<F> {
    fn of(entries: Vec<Entry<F>>) -> Option<List<F>> {
        match <[Entry<F>; 1]>::try_from(entries) {
            Ok([one]) => Some(List::One(one)),
            Err(many) if many.is_empty() => None,
            Err(many) => Some(List::Many(many.into())),
        }
    }

    fn iter(&self) -> std::slice::Iter<'_, Entry<F>> {
        match self {
            List::One(entry) => std::slice::from_ref(entry).iter(),
            List::Many(entries) => entries.iter(),
        }
    }
}

impl<F> Entry<F> {
    fn rule(&self) -> &Rule {
        &self.fragment.rules()[self.claim()]
    }

    fn claim(&self) -> usize {
        self.claim as usize
    }

    /// Keys should be unique within a host. If not, names break the tie so that all proxies agree.
    fn order(&self, other: &Entry<F>) -> Ordering {
        let keys = self.fragment.key(self.claim()).cmp(&other.fragment.key(other.claim()));
        keys.then_with(|| match Arc::ptr_eq(&self.fragment, &other.fragment) {
            true => Ordering::Equal,
            false => self.fragment.decoded_name().cmp(&other.fragment.decoded_name()),
        })
        .then(self.claim.cmp(&other.claim))
    }
}

impl<F, H> Clone for HostTable<F, H> {
    fn clone(&self) -> HostTable<F, H> {
        HostTable { name: self.name.clone(), host: self.host.clone(), index: Arc::clone(&self.index) }
    }
}

impl<F, H> HostTable<F, H> {
    pub(crate) fn new(name: HostName) -> HostTable<F, H> {
        HostTable {
            name,
            host: None,
            index: Arc::new(Index {
                fragments: 0,
                exact: SharedMap::default(),
                prefix: SharedMap::default(),
                unindexed: None,
            }),
        }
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

    /// Returns the first matching route in key order. `path` must come from [`crate::normalize`].
    ///
    /// # Errors
    /// Fails if a backend could interpret the path as that of an earlier route or, if a regex matched, of any other.
    pub fn route(
        &self,
        method: &str,
        path: &str,
        headers: &HeaderMap,
        query: Option<&str>,
    ) -> Result<Option<Found<'_, F>>, Ambiguous> {
        let compared = compared(path);
        let request = Request::new(method, path, &compared, headers, query);
        let Some(winner) = self.index.first(&request) else { return Ok(None) };
        if self.index.is_claimed_decoded(winner, path, &request) {
            return Err(Ambiguous);
        }
        for interpretation in interpretations(path, &compared) {
            let other = self.index.first(&request.with_path(&interpretation));
            // A regex may match only because of the encoding and bypass a later route: `/[^/]+\.png` and `/admin;.png`.
            let by_encoding = interpretation != compared && matches!(winner.rule().path, PathRule::Regex(_));
            if other
                .map(|other| other.order(winner))
                .is_some_and(|order| order.is_lt() || (by_encoding && order.is_gt()))
                || self.index.is_claimed_decoded(winner, &interpretation, &request)
            {
                return Err(Ambiguous);
            }
        }
        let rule = winner.rule();
        let captures = match &rule.path {
            PathRule::Regex(expression) => Some(expression.0.captures(path)),
            _ => None,
        };
        let covered = match &rule.path {
            PathRule::Prefix(prefix) if **prefix != *"/" => elements_end(path, prefix),
            _ => 0,
        };
        Ok(Some(Found { fragment: &winner.fragment, claim: winner.claim(), built: rule.built, covered, captures }))
    }

    pub(crate) fn set_host(&mut self, host: Option<Arc<H>>) {
        self.host = host;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.host.is_none() && self.index.fragments == 0
    }

    pub(crate) fn index(&self) -> &Arc<Index<F>> {
        &self.index
    }

    pub(crate) fn set_index(&mut self, index: Arc<Index<F>>) {
        self.index = index;
    }
}

impl<F> Index<F> {
    fn first(&self, request: &Request<'_>) -> Option<&Entry<F>> {
        let mut best: Option<&Entry<F>> = None;
        let mut hasher = Hasher::new();
        let path = request.compared;
        let bytes = path.as_bytes();
        for (at, byte) in bytes.iter().enumerate() {
            // Every `/` but the first ends an element, and with it a prefix.
            if *byte == b'/' && at > 0 {
                best = first_of(self.prefix.get_hashed(hasher.hash(), &path[..at]), request, best);
            }
            hasher.push(*byte);
            if at == 0 && bytes.len() > 1 {
                best = first_of(self.prefix.get_hashed(hasher.hash(), &path[..1]), request, best);
            }
        }
        best = first_of(self.prefix.get_hashed(hasher.hash(), path), request, best);
        best = first_of(self.exact.get_hashed(hasher.hash(), path), request, best);
        self.unindexed_before(best, request.path.as_bytes(), request).or(best)
    }

    /// Returns the first matching regex route that precedes `best`.
    fn unindexed_before(&self, best: Option<&Entry<F>>, path: &[u8], request: &Request<'_>) -> Option<&Entry<F>> {
        let all = self.unindexed.as_ref()?.iter().as_slice();
        let end = best.map_or(all.len(), |best| all.partition_point(|entry| entry.order(best) == Ordering::Less));
        all[..end]
            .iter()
            .find(|entry| entry.rule().matches_regex_path(path) && entry.rule().matches_conditions(request))
    }

    /// Returns whether an earlier regex matches the decoded path: `/a.b` is meant to match `/a%20b` too.
    fn is_claimed_decoded(&self, winner: &Entry<F>, path: &str, request: &Request<'_>) -> bool {
        self.unindexed.is_some()
            && path.contains('%')
            && self.unindexed_before(Some(winner), &decoded(path), request).is_some()
    }

    /// Returns the index with fragments removed and added. Each affected list is rebuilt once.
    pub(crate) fn after(&self, removed: &[Arc<Fragment<F>>], added: &[Arc<Fragment<F>>]) -> Index<F> {
        let mut index = Index {
            fragments: self.fragments + added.len() - removed.len(),
            exact: self.exact.clone(),
            prefix: self.prefix.clone(),
            unindexed: self.unindexed.clone(),
        };
        let gone: BTreeSet<*const Fragment<F>> = removed.iter().map(Arc::as_ptr).collect();
        let mut touched: BTreeMap<ListKey<'_>, Vec<Entry<F>>> = BTreeMap::new();
        for fragment in removed {
            for rule in fragment.rules() {
                touched.entry(ListKey::of(rule)).or_default();
            }
        }
        for fragment in added {
            for (claim, rule) in (0..).zip(fragment.rules()) {
                touched.entry(ListKey::of(rule)).or_default().push(Entry { fragment: Arc::clone(fragment), claim });
            }
        }
        for (place, added_entries) in touched {
            let merge = |old: Option<&List<F>>| {
                let kept = old.into_iter().flat_map(List::iter);
                let kept = kept.filter(|entry| !gone.contains(&Arc::as_ptr(&entry.fragment)));
                let mut list: Vec<Entry<F>> = kept.cloned().chain(added_entries).collect();
                // Mostly two sorted runs, which a stable sort merges in one pass.
                list.sort_by(Entry::order);
                List::of(list)
            };
            match place {
                ListKey::Exact(path) => put(&mut index.exact, path, merge),
                ListKey::Prefix(path) => put(&mut index.prefix, path, merge),
                ListKey::Unindexed => index.unindexed = merge(index.unindexed.as_ref()),
            }
        }
        index
    }
}

/// Identifies the list that a match belongs to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ListKey<'a> {
    Exact(&'a Arc<str>),
    Prefix(&'a Arc<str>),
    Unindexed,
}

impl<'a> ListKey<'a> {
    fn of(rule: &'a Rule) -> ListKey<'a> {
        match &rule.path {
            PathRule::Exact(path) => ListKey::Exact(path),
            PathRule::Prefix(path) => ListKey::Prefix(path),
            PathRule::Regex(..) | PathRule::Literal(_) => ListKey::Unindexed,
        }
    }
}

/// Returns where `prefix` ends in `path`. Counts segments, because the two may be encoded differently.
fn elements_end(path: &str, prefix: &str) -> usize {
    let elements = prefix.bytes().filter(|byte| *byte == b'/').count();
    path.match_indices('/').nth(elements).map_or(path.len(), |(at, _)| at)
}

fn put<F>(map: &mut SharedMap<List<F>>, path: &Arc<str>, merge: impl FnOnce(Option<&List<F>>) -> Option<List<F>>) {
    match merge(map.get(path)) {
        Some(list) => map.insert(Arc::clone(path), list),
        None => map.remove(path),
    }
}

/// Returns the earlier of `best` and the first entry whose conditions match.
fn first_of<'t, F>(
    list: Option<&'t List<F>>,
    request: &Request<'_>,
    best: Option<&'t Entry<F>>,
) -> Option<&'t Entry<F>> {
    for entry in list.into_iter().flat_map(List::iter) {
        if best.is_some_and(|best| best.order(entry) == Ordering::Less) {
            break;
        }
        if entry.rule().matches_conditions(request) {
            return Some(entry);
        }
    }
    best
}
