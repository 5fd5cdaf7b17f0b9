//! Merges and searches the routes of one domain on one listener.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Captures, HostName, Pattern};
use http::HeaderMap;

use super::access::Access;
use super::ambiguity::{self, offsets};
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
    /// Keyed by the [`config::compared`] form of the path.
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
    /// The capture groups in the normalized path, if the match is a non-literal regex.
    pub captures: Option<Captures>,
}

/// The error for a path that a lenient backend could interpret as one that is protected differently. The request gets
/// 400.
///
/// This concerns `%2F`, `%5C`, `//`, `;`, `%3B` and escaped control characters. Otherwise `/x%5Cadmin` could reach the
/// handler for `/x/admin` under the policies of `/x`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the path is ambiguous and could bypass the access control of a route")]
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

    /// Returns the namespace of the source object. It is empty for the fleet's default backend.
    fn namespace(&self) -> &str {
        self.fragment.key(self.claim()).tie.0
    }

    /// Locates the match in the path of `written`. `merged` is given if it selected the route.
    fn found(&self, written: &Request<'_>, merged: Option<&Request<'_>>) -> Found<'_, F> {
        let (rule, path) = (self.rule(), written.path());
        let captures = rule.pattern().map(|pattern| captures(pattern, written, merged));
        let covered = match &rule.path {
            PathRule::Prefix(prefix) if **prefix != *"/" => match merged.map(Request::path) {
                Some(merged) => offsets(path, merged.as_bytes(), true)[elements_end(merged, prefix)],
                None => elements_end(path, prefix),
            },
            _ => 0,
        };
        Found { fragment: &self.fragment, claim: self.claim(), built: rule.built, covered, captures }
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
    /// As in nginx, `%2F` is a slash and adjacent slashes are one, unless a literal route contains them.
    ///
    /// # Errors
    /// Fails if a backend could interpret the path as that of any other route, or as one that a lookahead excludes.
    pub fn route(
        &self,
        method: &str,
        path: &str,
        headers: &HeaderMap,
        query: Option<&str>,
    ) -> Result<Option<Found<'_, F>>, Ambiguous> {
        self.index.select(&Request::new(method, path, headers, query), |_, _| false)
    }

    /// Like [`HostTable::route`], but serves an ambiguous path if doing so bypasses nothing.
    ///
    /// `access` takes a fragment and the index of a match. It returns `None` if that route serves no request, for
    /// example because it is not live. It is called only for ambiguous paths.
    ///
    /// # Errors
    /// Fails if a backend could interpret the path as one that a lookahead excludes, or as that of a route that belongs
    /// to another namespace, serves no request, or has a check that the selected route lacks.
    pub fn route_by_access(
        &self,
        method: &str,
        path: &str,
        headers: &HeaderMap,
        query: Option<&str>,
        access: impl Fn(&Fragment<F>, usize) -> Option<Access>,
    ) -> Result<Option<Found<'_, F>>, Ambiguous> {
        let access = |entry: &Entry<F>| access(&entry.fragment, entry.claim()).filter(|_| entry.rule().built);
        self.index.select(&Request::new(method, path, headers, query), |selected, other| {
            ["", selected.namespace()].contains(&other.namespace())
                && access(selected).is_none_or(|ours| access(other).is_some_and(|theirs| ours.includes(&theirs)))
        })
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
    /// Selects the route. `may_replace` says whether it may serve a request that could be meant for another.
    fn select(
        &self,
        written: &Request<'_>,
        may_replace: impl Fn(&Entry<F>, &Entry<F>) -> bool,
    ) -> Result<Option<Found<'_, F>>, Ambiguous> {
        let as_written = self.first(written);
        if ambiguity::is_plain(written.path()) {
            return Ok(as_written.map(|entry| entry.found(written, None)));
        }
        let merged = ambiguity::merged(written.path());
        let merged = written.with_path(&merged);
        let as_merged = if merged.path() == written.path() { as_written } else { self.first(&merged) };
        let (selected, by_merged) = match (as_written, as_merged) {
            (Some(one), Some(other)) if one.rule().pattern().is_none() && one.order(other).is_le() => (one, None),
            (_, Some(other)) => (other, Some(&merged)),
            (Some(one), None) => (one, None),
            (None, None) => return Ok(None),
        };
        let pattern = selected.rule().pattern();
        for interpretation in ambiguity::interpretations(written.path()).ok_or(Ambiguous)? {
            let request = written.with_path(&interpretation);
            if pattern.is_some_and(|pattern| request.encodings().any(|path| pattern.excludes(path))) {
                return Err(Ambiguous);
            }
            let other = if interpretation == written.path() { as_written } else { self.first(&request) };
            let Some(other) = other else { continue };
            let conflicts = match other.order(selected) {
                Ordering::Less => true,
                Ordering::Equal => false,
                // The literal route `/a;b` is an intended exception to `/`. The regex `/[^/]+\.png` matches
                // `/admin;.png` by accident.
                Ordering::Greater => pattern.is_some() || by_merged.is_some(),
            };
            if conflicts && !may_replace(selected, other) {
                return Err(Ambiguous);
            }
        }
        Ok(Some(selected.found(written, by_merged)))
    }

    fn first(&self, request: &Request<'_>) -> Option<&Entry<F>> {
        let mut best: Option<&Entry<F>> = None;
        let mut hasher = Hasher::new();
        let path = &*request.compared;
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
        self.unindexed_before(best, request).or(best)
    }

    /// Returns the first matching regex route that precedes `best`.
    fn unindexed_before(&self, best: Option<&Entry<F>>, request: &Request<'_>) -> Option<&Entry<F>> {
        let all = self.unindexed.as_ref()?.iter().as_slice();
        let end = best.map_or(all.len(), |best| all.partition_point(|entry| entry.order(best) == Ordering::Less));
        all[..end]
            .iter()
            .find(|entry| entry.rule().matches_regex_path(request) && entry.rule().matches_conditions(request))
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

/// Returns the groups of the first form of the path that matches. They refer to the path of `written`, so a rewrite
/// preserves its escapes.
fn captures(pattern: &Pattern, written: &Request<'_>, merged: Option<&Request<'_>>) -> Captures {
    let path = written.path();
    if ambiguity::is_plain(path) {
        return pattern.captures(path);
    }
    let merged = merged.into_iter().flat_map(Request::encodings).map(|form| (form, true));
    let mut forms = written.encodings().map(|form| (form, false)).chain(merged);
    let Some((form, is_merged)) = forms.find(|(form, _)| pattern.is_match(form)) else { return Captures::default() };
    let offsets = offsets(path, form, is_merged);
    pattern.captures(form).map_offsets(|at| offsets[at])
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
