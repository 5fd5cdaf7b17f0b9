//! Selects the route of a request within the host that serves its name.

use std::cell::LazyCell;
use std::cmp::Ordering;
use std::ptr;
use std::sync::Arc;

use config::{HostName, MatchBudget, OverBudget};
use http::HeaderMap;

use super::access::{Access, Overlap};
use super::entry::{Entry, Found};
use super::fragment::{Fragment, PathRule};
use super::request::Request;
use super::table::{HostTable, HostnameTable, Index, NamespaceCount};
use super::{alias, ambiguity};

/// The steps for comparing the access control of two routes.
const COMPARISON_STEPS: usize = 64;

/// The host that serves a name, and the routes that apply to that name.
#[derive(Debug)]
pub struct MatchedHost<'t, F, H> {
    pub(crate) table: &'t HostTable<F, H>,
    /// The hostnames that cover the name, the most specific first.
    pub(crate) hostnames: Vec<&'t HostnameTable<F>>,
}

/// Why a request cannot be matched safely. The request gets 400.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MatchError {
    /// A lenient backend could interpret the path as one that is protected differently.
    ///
    /// This concerns `%2F`, `%5C`, `//`, `;`, `%3B`, escaped control characters, case and a trailing slash. Otherwise
    /// `/x%5Cadmin` could reach the handler for `/x/admin` under the policies of `/x`.
    ///
    /// It also concerns a request whose content type would take it past a protected route of the other kind, gRPC or
    /// HTTP.
    #[error("the path or content type is ambiguous and could bypass the access control of a route")]
    Ambiguous,
    /// It is unknown whether a regex matches.
    #[error(transparent)]
    OverBudget(#[from] OverBudget),
}

/// A matching entry, and where it was found.
struct Candidate<'t, F> {
    /// The position in [`MatchedHost::indexes`].
    at: usize,
    /// Whether the entry is for gRPC and the request is not, or the reverse.
    is_other_kind: bool,
    entry: &'t Entry<F>,
    /// A match that lost only because the client chose gRPC or did not.
    passed_over: Option<(&'t Entry<F>, Overlap)>,
}

impl<F> Clone for Candidate<'_, F> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<F> Copy for Candidate<'_, F> {}

impl<F> Candidate<'_, F> {
    fn order(self, other: Self) -> Ordering {
        let searches = (self.at, self.is_other_kind).cmp(&(other.at, other.is_other_kind));
        searches.then_with(|| self.entry.order(other.entry))
    }

    /// Returns whether `other`, from the index at `at`, may be selected for an alias of the `request` that selected
    /// this entry.
    fn may_lose_alias_to(self, at: usize, other: &Entry<F>, request: &Request<'_>) -> bool {
        match (&self.entry.rule().path, &other.rule().path) {
            // Prefixes for both `/a` and `/A` show that their owner distinguishes them.
            (PathRule::Prefix(ours), PathRule::Prefix(theirs)) if ours.eq_ignore_ascii_case(theirs) => false,
            (PathRule::Exact(_) | PathRule::Prefix(_), _) => self.follows(at, other),
            // `/[A-Z]+` matches `/ADMIN` by accident. It is an intended exception only to routes that match too.
            _ => {
                self.follows(at, other)
                    || !(other.rule().matches_literal(request) && other.rule().matches_pattern(request))
            }
        }
    }

    /// Returns whether `other`, from the index at `at`, takes precedence where both match.
    fn follows(self, at: usize, other: &Entry<F>) -> bool {
        let ours = self.entry;
        if at != self.at {
            at < self.at
        } else if other.fragment.is_grpc() == ours.fragment.is_grpc() {
            other.order(ours).is_lt()
        } else {
            compare_lengths(other, ours).is_gt()
        }
    }
}

impl<'t, F, H> MatchedHost<'t, F, H> {
    /// Returns the listener and the host's domain.
    pub fn name(&self) -> &'t HostName {
        self.table.name()
    }

    /// Returns the host's payload, or `None` if only fragments reference the host.
    pub fn host(&self) -> Option<&'t Arc<H>> {
        self.table.host()
    }

    /// Returns whether the name is covered only by the host `*`, and by none of its hostnames.
    pub fn is_catch_all(&self) -> bool {
        self.hostnames.is_empty() && self.name().domain.is_any()
    }

    /// Calls `visit` with the fragment and the index of each match that may apply to the name, in no order.
    pub fn for_each_match(&self, visit: &mut impl FnMut(&Fragment<F>, usize)) {
        for (at, index) in self.indexes().enumerate() {
            index.for_each(&mut |entry| {
                if self.may_reach(at, entry) {
                    visit(&entry.fragment, entry.claim());
                }
            });
        }
    }

    /// Returns the first matching route in key order, from the most specific hostname that has one. `path` must come
    /// from [`crate::normalize`].
    ///
    /// As in nginx, `%2F` is a slash and adjacent slashes are one, unless a literal route contains them.
    ///
    /// # Errors
    /// Fails if a backend could interpret the path as that of any other route, or as one that a lookahead excludes.
    /// Also fails if `budget` is spent.
    pub fn route(
        &self,
        method: &str,
        path: &str,
        headers: &HeaderMap,
        query: Option<&str>,
        budget: &MatchBudget,
    ) -> Result<Option<Found<'t, F>>, MatchError> {
        // The callers choose the content type themselves, so it cannot be a way around the other route.
        self.select(&Request::new(method, path, headers, query, budget), |_, _, overlap| {
            overlap == Overlap::ContentType
        })
    }

    /// Like [`MatchedHost::route`], but serves an ambiguous path if doing so bypasses nothing.
    ///
    /// `access` takes a fragment and the index of a match. It returns `None` if that route serves no request, for
    /// example because it is not live.
    ///
    /// # Errors
    /// Fails if a backend could interpret the path as one that a lookahead excludes, or as that of a route that belongs
    /// to another namespace, serves no request, or has a check that the selected route lacks. Also fails if `budget` is
    /// spent.
    pub fn route_by_access(
        &self,
        method: &str,
        path: &str,
        headers: &HeaderMap,
        query: Option<&str>,
        budget: &MatchBudget,
        access: impl Fn(&Fragment<F>, usize) -> Option<Access>,
    ) -> Result<Option<Found<'t, F>>, MatchError> {
        let access = |entry: &Entry<F>| if entry.rule().built { access(&entry.fragment, entry.claim()) } else { None };
        self.select(&Request::new(method, path, headers, query, budget), |selected, other, overlap| {
            if budget.take(COMPARISON_STEPS).is_err() {
                return false;
            }
            ["", selected.namespace()].contains(&other.namespace())
                && access(selected).is_none_or(|ours| ours.may_replace(access(other).as_ref(), overlap))
        })
    }

    /// Returns the first route for a TCP stream or UDP flow, from the most specific hostname that has one. See
    /// [`config::Match::stream`].
    pub fn stream(&self) -> Option<Found<'t, F>> {
        let headers = HeaderMap::new();
        // Streams have no regexes.
        let budget = MatchBudget::default();
        let request = Request::new("", "/", &headers, None, &budget);
        self.first(&request, |_, _| true).map(|first| first.entry.found(&request, None))
    }

    /// Selects the route. `may_replace` says whether it may serve a request that could be meant for another.
    fn select(
        &self,
        written: &Request<'_>,
        may_replace: impl Fn(&Entry<F>, &Entry<F>, Overlap) -> bool,
    ) -> Result<Option<Found<'t, F>>, MatchError> {
        let selected = self.select_unchecked(written, may_replace);
        written.budget.check()?;
        let selected = selected?;

        // The missing matches of a wider hostname would not have got the request.
        let fragment = selected.as_ref().map(|found| &**found.fragment);
        let hostname = fragment.and_then(Fragment::hostname);
        let is_wider = |closing: &Entry<F>| {
            hostname.is_some_and(|own| closing.fragment.hostname().is_none_or(|other| !own.covers(other.as_str())))
        };
        match self.closing(fragment.and_then(Fragment::namespace)) {
            Some(closing) if !is_wider(closing) => Ok(Some(closing.found_closed())),
            _ => Ok(selected),
        }
    }

    /// Returns the entry that takes the requests for a route of `namespace`, or those without a route. See
    /// [`config::Claims::closes_namespace`].
    fn closing(&self, namespace: Option<&str>) -> Option<&'t Entry<F>> {
        self.indexes().enumerate().find_map(|(at, index)| {
            let reachable = self.reachable_namespaces(at);
            if namespace.is_some() || reachable.is_empty() {
                return index.closing(namespace);
            }
            reachable.iter().find_map(|(namespace, _)| index.closing(Some(namespace.as_deref()?)))
        })
    }

    /// The result is meaningless if the budget is spent.
    fn select_unchecked(
        &self,
        written: &Request<'_>,
        may_replace: impl Fn(&Entry<F>, &Entry<F>, Overlap) -> bool,
    ) -> Result<Option<Found<'t, F>>, MatchError> {
        let first = |request: &Request<'_>| match self.first(request, |_, _| true) {
            Some(Candidate { entry, passed_over: Some((other, overlap)), .. })
                if !may_replace(entry, other, overlap) =>
            {
                Err(MatchError::Ambiguous)
            }
            first => Ok(first),
        };

        // Most paths have only one interpretation.
        let as_written = first(written)?;
        if ambiguity::is_plain(written.path()) {
            let Some(selected) = as_written else { return Ok(None) };
            self.check_aliases(written, selected, &may_replace)?;
            return Ok(Some(selected.entry.found(written, None)));
        }

        // Select between the route of the path as written and that of the path with its slashes merged.
        let merged = ambiguity::merged(written.path());
        let merged = written.with_path(&merged);
        let as_merged = if merged.path() == written.path() { as_written } else { first(&merged)? };
        let (selected, by_merged) = match (as_written, as_merged) {
            (Some(one), Some(other)) if one.entry.rule().pattern().is_none() && one.order(other).is_le() => (one, None),
            (_, Some(other)) => (other, Some(&merged)),
            (Some(one), None) => (one, None),
            (None, None) => return Ok(None),
        };

        // A backend may read the path in any of these ways, and none may bypass the checks of another route.
        let pattern = selected.entry.rule().pattern();
        for interpretation in ambiguity::interpretations(written.path()).ok_or(MatchError::Ambiguous)? {
            written.budget.check()?;
            let request = written.with_path(&interpretation);
            if let Some(pattern) = pattern
                && request.encodings().any(|path| pattern.excludes(path, written.budget) != Ok(false))
            {
                return Err(MatchError::Ambiguous);
            }
            self.check_aliases(&request, selected, &may_replace)?;

            let other = if interpretation == written.path() { as_written } else { first(&request)? };
            let Some(other) = other else { continue };
            let conflicts = match other.order(selected) {
                Ordering::Less => true,
                Ordering::Equal => false,
                // The literal route `/a;b` is an intended exception to `/`. The regex `/[^/]+\.png` matches
                // `/admin;.png` by accident.
                Ordering::Greater => pattern.is_some() || by_merged.is_some(),
            };
            if conflicts && !may_replace(selected.entry, other.entry, Overlap::Interpretation) {
                return Err(MatchError::Ambiguous);
            }
        }
        Ok(Some(selected.entry.found(written, by_merged)))
    }

    /// Fails if an [alias] of the path belongs to a route that `selected` may not replace.
    fn check_aliases(
        &self,
        request: &Request<'_>,
        selected: Candidate<'t, F>,
        may_replace: impl Fn(&Entry<F>, &Entry<F>, Overlap) -> bool,
    ) -> Result<(), MatchError> {
        let may_differ = self.indexes().any(|index| index.may_distinguish_aliases(request));
        // An exact route is how the owner says that the backend distinguishes the path from its aliases.
        if !may_differ || selected.entry.rule().is_exactly(&request.compared) {
            return Ok(());
        }
        for form in alias::forms(request.path(), request.budget)? {
            if self.is_protected(&form, request, selected, &may_replace) {
                return Err(MatchError::Ambiguous);
            }
        }
        Ok(())
    }

    /// Returns whether `selected` may not serve one of the [`alias::forms`] of a request's path, in some ASCII case.
    fn is_protected(
        &self,
        form: &str,
        request: &Request<'_>,
        selected: Candidate<'t, F>,
        may_replace: impl Fn(&Entry<F>, &Entry<F>, Overlap) -> bool,
    ) -> bool {
        let alias = LazyCell::new(|| request.with_alias(form, selected.entry.namespace()));
        let mut any_case = request.with_alias(form, selected.entry.namespace());
        any_case.any_case = true;
        let adds_slash = form.ends_with('/') && !request.path().ends_with('/');
        let removes_slash = !form.ends_with('/') && request.path().ends_with('/');
        let alias_route = LazyCell::new(|| self.first(&alias, |_, _| true));
        let is_stricter = |entry: &Entry<F>| {
            let is_parent = adds_slash && entry.rule().indexed_path().is_none();
            !may_replace(selected.entry, entry, if is_parent { Overlap::Parent } else { Overlap::Alias })
        };

        if let Some(pattern) = selected.entry.rule().pattern()
            && any_case.encodings().any(|path| pattern.excludes_in_any_case(path, request.budget) != Ok(false))
        {
            // `/(?!api/)` may only make room for the route `/api/.*`.
            let makes_room =
                |route: Candidate<'t, F>| !ptr::eq(route.entry, selected.entry) && !is_stricter(route.entry);
            if !(adds_slash && alias_route.is_some_and(makes_room)) {
                return true;
            }
        }

        let is_written = form == request.path();
        let is_bypassed = |at: usize, entry: &Entry<F>| {
            let is_known = ptr::eq(entry, selected.entry) || (is_written && entry.rule().ignores_case());
            // An open `/users/.*` is an exception to the prefix `/users`, but not for the page `/users` itself.
            let [ours, theirs] = [selected.entry, entry].map(|it| it.rule().literal_text().trim_end_matches('/'));
            let is_named = removes_slash && !ours.is_empty() && ours.eq_ignore_ascii_case(theirs);
            !is_known
                && is_stricter(entry)
                && (is_named || selected.may_lose_alias_to(at, entry, request))
                // `/(?!health$)` leaves `/health` open on purpose.
                && !entry.rule().excludes(request)
        };
        let is_reachable = |at: usize, entry: &Entry<F>| {
            let Some(route) = *alias_route else { return true };
            ptr::eq(route.entry, entry)
                || route.may_lose_alias_to(at, entry, &alias)
                // A redirect outranks a protected route without opening its path.
                || may_replace(route.entry, entry, Overlap::Alias)
        };
        // The first search skips the regexes of open routes, and usually finds nothing.
        self.first(&any_case, is_bypassed).is_some()
            && self.first(&any_case, |at, entry| is_bypassed(at, entry) && is_reachable(at, entry)).is_some()
    }

    /// Returns the indexes of the hostnames, the most specific first, and then that of the host.
    fn indexes(&self) -> impl Iterator<Item = &'t Arc<Index<F>>> {
        self.hostnames.iter().map(|table| &table.index).chain([self.table.index()])
    }

    /// Returns the first match that `is_eligible` accepts. It gets the position in [`MatchedHost::indexes`].
    fn first(&self, request: &Request<'_>, is_eligible: impl Fn(usize, &Entry<F>) -> bool) -> Option<Candidate<'t, F>> {
        if self.hostnames.is_empty() {
            return search(self.table.index(), 0, request, |entry| is_eligible(0, entry));
        }
        let mut indexes = self.indexes().enumerate();
        indexes.find_map(|(at, index)| {
            search(index, at, request, |entry| is_eligible(at, entry) && self.may_reach(at, entry))
        })
    }

    /// Returns whether requests may fall to an entry of the index at position `at`.
    fn may_reach(&self, at: usize, entry: &Entry<F>) -> bool {
        let reachable = self.reachable_namespaces(at);
        reachable.is_empty() || reachable.iter().any(|(namespace, _)| namespace.as_deref() == Some(entry.namespace()))
    }

    /// Returns the only namespaces that requests may fall to in the index at position `at`. Empty means all.
    fn reachable_namespaces(&self, at: usize) -> &'t [NamespaceCount] {
        match self.hostnames.first() {
            Some(narrowest) if at > 0 => &narrowest.exclusive,
            _ => &[],
        }
    }
}

/// Searches the index at position `at`. The ranks of gRPC and HTTP matches cannot be compared, so those of the
/// request's own kind come first.
fn search<'t, F>(
    index: &'t Index<F>,
    at: usize,
    request: &Request<'_>,
    is_eligible: impl Fn(&Entry<F>) -> bool,
) -> Option<Candidate<'t, F>> {
    if !index.has_grpc() {
        return Some(Candidate {
            at,
            is_other_kind: false,
            entry: index.first(request, is_eligible)?,
            passed_over: None,
        });
    }
    let is_grpc = request.is_grpc();
    let first = |grpc| index.first(request, |entry| entry.fragment.is_grpc() == grpc && is_eligible(entry));
    let other = first(!is_grpc);
    let Some(entry) = first(is_grpc) else {
        return Some(Candidate { at, is_other_kind: true, entry: other?, passed_over: None });
    };

    let passed_over = other.and_then(|other| {
        if compare_lengths(other, entry).is_gt() || request.repeats_content_type() {
            return Some((other, Overlap::Interpretation));
        }
        // Equal paths are compared within a namespace, so that another can neither block nor hide one of them.
        let is_sibling =
            |other: &Entry<F>| other.fragment.is_grpc() != is_grpc && other.namespace() == entry.namespace();
        let sibling =
            if is_sibling(other) { other } else { index.first(request, |it| is_sibling(it) && is_eligible(it))? };
        compare_lengths(sibling, entry).is_ge().then_some((sibling, Overlap::ContentType))
    });
    Some(Candidate { at, is_other_kind: false, entry, passed_over })
}

/// Compares the longest path that `one` may stand for with the shortest of `other`. A regex may be as wide as `/` or as
/// narrow as any path.
fn compare_lengths<F>(one: &Entry<F>, other: &Entry<F>) -> Ordering {
    one.rule().indexed_path().map_or(usize::MAX, str::len).cmp(&other.rule().indexed_path().map_or(1, str::len))
}
