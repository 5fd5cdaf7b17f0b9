//! Refers to one match of a fragment, and locates that match in the path of a request.

use std::cmp::Ordering;
use std::sync::Arc;

use config::{Captures, Pattern};

use super::ambiguity::{self, offsets};
use super::fragment::{Fragment, PathRule, Rule};
use super::request::Request;

/// One match of one fragment.
#[derive(Debug)]
pub(crate) struct Entry<F> {
    pub(crate) fragment: Arc<Fragment<F>>,
    claim: u32,
}

/// The match selected for a request.
#[derive(Debug)]
pub struct Found<'t, F> {
    /// The fragment that it belongs to.
    pub fragment: &'t Arc<Fragment<F>>,
    /// The index in the fragment's claims and actions.
    pub claim: usize,
    /// False if the match failed to compile or closes its namespace. The request must then get 503.
    pub built: bool,
    /// The length of the matched prefix in the normalized path, in bytes. 0 for `/` and for other match types.
    pub covered: usize,
    /// The capture groups in the normalized path, if the match is a non-literal regex.
    pub captures: Option<Captures>,
}

impl<F> Found<'_, F> {
    pub(crate) fn matches_on_method(&self) -> bool {
        self.fragment.rules()[self.claim].has_method()
    }
}

impl<F> Clone for Entry<F> {
    fn clone(&self) -> Entry<F> {
        Entry { fragment: Arc::clone(&self.fragment), claim: self.claim }
    }
}

impl<F> Entry<F> {
    pub(crate) fn new(fragment: &Arc<Fragment<F>>, claim: u32) -> Entry<F> {
        Entry { fragment: Arc::clone(fragment), claim }
    }

    pub(crate) fn rule(&self) -> &Rule {
        &self.fragment.rules()[self.claim()]
    }

    pub(crate) fn claim(&self) -> usize {
        self.claim as usize
    }

    /// Returns the namespace of the source object. It is empty for the fleet's default backend.
    pub(crate) fn namespace(&self) -> &str {
        self.fragment.key(self.claim()).tie.0
    }

    /// Locates the match in the path of `written`. `merged` is given if it selected the route.
    pub(crate) fn found(&self, written: &Request<'_>, merged: Option<&Request<'_>>) -> Found<'_, F> {
        let rule = self.rule();
        let path = written.path();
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

    /// Returns the entry as the result for a request that it does not match.
    pub(crate) fn found_closed(&self) -> Found<'_, F> {
        Found { fragment: &self.fragment, claim: self.claim(), built: false, covered: 0, captures: None }
    }

    /// Keys should be unique within a host. If not, names break the tie so that all proxies agree.
    pub(crate) fn order(&self, other: &Entry<F>) -> Ordering {
        let keys = self.fragment.key(self.claim()).cmp(&other.fragment.key(other.claim()));
        keys.then_with(|| {
            if Arc::ptr_eq(&self.fragment, &other.fragment) {
                Ordering::Equal
            } else {
                self.fragment.decoded_name().cmp(&other.fragment.decoded_name())
            }
        })
        .then(self.claim.cmp(&other.claim))
    }
}

/// Returns the groups of the first form of the path that matches. They refer to the path of `written`, so a rewrite
/// preserves its escapes. There are none once the budget is spent.
fn captures(pattern: &Pattern, written: &Request<'_>, merged: Option<&Request<'_>>) -> Captures {
    let path = written.path();
    if ambiguity::is_plain(path) {
        return pattern.captures(path, written.budget).unwrap_or_default();
    }
    let merged = merged.into_iter().flat_map(Request::encodings).map(|form| (form, true));
    let mut forms = written.encodings().map(|form| (form, false)).chain(merged);
    let Some((form, is_merged)) = forms.find(|(form, _)| written.is_match(pattern, form)) else {
        return Captures::default();
    };
    let offsets = offsets(path, form, is_merged);
    pattern.captures(form, written.budget).unwrap_or_default().map_offsets(|at| offsets[at])
}

/// Returns where `prefix` ends in `path`. Counts segments, because the two may be encoded differently.
fn elements_end(path: &str, prefix: &str) -> usize {
    let elements = prefix.bytes().filter(|byte| *byte == b'/').count();
    path.match_indices('/').nth(elements).map_or(path.len(), |(at, _)| at)
}
