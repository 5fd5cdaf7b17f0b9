//! On a shared host, protected paths reserve their prefixes against non-owner Ingresses (ADR 0014, 0015).

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;

use super::requests::{HostRequests, Mode};
use crate::ingress::annotations::AuthPath;
use crate::model::Claimant;
use crate::tenancy::claims::HostClaims;

/// The protected paths of a shared host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reservations {
    /// Whether the owning namespace has the prefix path `/`.
    pub(crate) owner_has_root: bool,
    /// Whether a non-owner Ingress has access control or is rejected.
    pub(crate) non_owner_protected: bool,
    /// The namespaces that claim the host although `tenancy.domains` assigns it to others.
    pub(super) excluded: BTreeSet<CompactString>,
    regex_mode: bool,
    /// The lowercase prefixes, each with its best claim.
    prefixes: BTreeMap<String, Reservation>,
    /// The protected regexes of non-owners, by literal prefix without trailing slashes.
    patterns: BTreeMap<String, Vec<ReservedPattern>>,
    /// The paths of authentication services on this host, each with the oldest users of two namespaces, oldest first.
    auth_paths: BTreeMap<AuthPath, Vec<Claimant>>,
    /// The users in `auth_paths` that are RoutePolicies.
    policy_users: BTreeSet<Claimant>,
    /// The path of the fleet's authentication service, if that is on this host.
    pub(crate) global_auth_path: Option<AuthPath>,
    /// The oldest claim of each namespace that is older than a user of an authentication service.
    older_namespaces: BTreeMap<CompactString, Claimant>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) claimant: Claimant,
    /// Whether the path belongs to an Ingress of the owning namespace that is not rejected.
    pub(crate) served_by_owner: bool,
    /// Whether a default backend of such an Ingress is among the routes with this prefix.
    pub(crate) has_default: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ReservedPattern {
    claimant: Claimant,
    /// The length of its text.
    length: usize,
}

impl Reservations {
    pub(super) fn new(requests: &HostRequests, owner: &str, owner_has_root: bool, regex_mode: bool) -> Reservations {
        let mut reservations = Reservations { owner_has_root, regex_mode, ..Reservations::default() };
        let is_owner = |claimant: &Claimant| &*claimant.source.namespace == owner;
        let mut all: Vec<_> = requests.values().flat_map(|namespace| namespace.requests(Mode::Protected)).collect();
        all.sort_by_key(|(claimant, request)| (!is_owner(claimant), is_owner(claimant) && request.rejected, *claimant));
        for (claimant, request) in all {
            let non_owner = !is_owner(claimant);
            reservations.non_owner_protected |= non_owner;
            // Outside regex mode, an exact path has nothing below it.
            for path in request.protected.iter().filter(|path| regex_mode || !path.exact || !path.literal) {
                let pattern = if regex_mode || !path.literal { path.pattern.as_ref() } else { None };
                let prefix = pattern.map_or(&path.prefix, |(prefix, _)| prefix);
                // The owner's `/` takes all requests of a non-owner's, which then has nothing to protect.
                if !(non_owner && owner_has_root && prefix == "/") {
                    let served_by_owner = !non_owner && !request.rejected;
                    let reservation =
                        || Reservation { claimant: claimant.clone(), served_by_owner, has_default: false };
                    let entry = reservations.prefixes.entry(prefix.clone()).or_insert_with(reservation);
                    entry.has_default |= served_by_owner && path.is_default;
                }
                if non_owner && let Some((prefix, length)) = pattern {
                    let trimmed = Some(prefix.trim_end_matches('/')).filter(|trimmed| !trimmed.is_empty());
                    let patterns = reservations.patterns.entry(trimmed.unwrap_or("/").to_owned()).or_default();
                    patterns.push(ReservedPattern { claimant: claimant.clone(), length: *length });
                }
            }
        }
        reservations
    }

    /// Reserves the paths of authentication services: those on `$host`, and those of the Ingresses in `named` and of
    /// `policies`, whose URLs name this host.
    pub(super) fn reserve_auth_paths<'a>(
        &mut self,
        claims: &HostClaims,
        requests: &'a HostRequests,
        named: impl Iterator<Item = &'a (AuthPath, Claimant)>,
        policies: &[&'a (AuthPath, Claimant)],
    ) {
        let protected = requests.values().flat_map(|namespace| namespace.requests(Mode::Protected));
        let on_host = protected.filter_map(|(user, request)| Some((request.auth_path.as_ref()?, user)));
        let of_policies: BTreeSet<_> = policies.iter().copied().map(|(_, user)| user).collect();
        let named = named.chain(policies.iter().copied());
        let users: BTreeSet<_> = on_host.chain(named.map(|(path, user)| (path, user))).collect();
        for (path, user) in users {
            // One of the two is in another namespace than any route. More would only rebuild the host more often.
            let kept = self.auth_paths.entry(path.clone()).or_default();
            if kept.len() < 2 && kept.iter().all(|other| other.source.namespace != user.source.namespace) {
                kept.push(user.clone());
                self.policy_users.extend(of_policies.contains(user).then(|| user.clone()));
            }
        }
        let Some(newest) = self.auth_paths.values().flatten().max() else { return };
        for claimant in claims.all().take_while(|claimant| *claimant < newest) {
            self.older_namespaces.entry(claimant.source.namespace.clone()).or_insert_with(|| claimant.clone());
        }
    }

    /// Returns the oldest object whose authentication requests a route of `own` with this literal prefix may not take.
    pub(crate) fn auth_user(&self, own: &Claimant, prefix: &str) -> Option<&Claimant> {
        let users = self.auth_paths.iter().filter(|(path, _)| path.is_served_by(prefix)).flat_map(|(_, users)| users);
        users.filter(|user| *user < own && user.source.namespace != own.source.namespace).min()
    }

    /// Returns the kind of a result of [`Reservations::auth_user`].
    pub(crate) fn kind_of(&self, user: &Claimant) -> &'static str {
        if self.policy_users.contains(user) { "RoutePolicy" } else { "Ingress" }
    }

    /// Returns whether `namespace` claimed the host before `user`, a result of [`Reservations::auth_user`], was
    /// created.
    pub(crate) fn claimed_before(&self, namespace: &str, user: &Claimant) -> bool {
        self.older_namespaces.get(namespace).is_some_and(|oldest| oldest < user)
    }

    /// Returns the prefixes of the owner's protected paths, and the paths of authentication services.
    pub(crate) fn served_paths(&self) -> impl Iterator<Item = &str> {
        let protected = self.prefixes.iter().filter(|(_, one)| one.served_by_owner).map(|(prefix, _)| prefix);
        let auth = self.auth_paths.keys().chain(&self.global_auth_path).map(|path| &path.text);
        protected.chain(auth).map(String::as_str)
    }

    /// Returns the reserved prefixes that cover the lowercase `path`, shortest first.
    pub(crate) fn above(&self, path: &str) -> impl Iterator<Item = (&String, &Reservation)> {
        let is_element =
            move |part: &str| part.ends_with('/') || matches!(path.as_bytes().get(part.len()), None | Some(b'/'));
        let above = prefixes(path).filter(move |part| self.regex_mode || is_element(part));
        above.filter_map(|part| self.prefixes.get_key_value(part))
    }

    /// Returns another Ingress in the namespace of `own` whose protected regex a path would bypass. A non-owner's regex
    /// ranks by its literal prefix, so a shorter path below that prefix would take its requests.
    pub(crate) fn bypassed(&self, own: &Claimant, path: &str, exact: bool, length: usize) -> Option<&Claimant> {
        // In regex mode, the longer of two paths with the same prefix wins, unless the other is exact.
        let outranks = |part: &&str| !self.regex_mode || exact || part.len() < path.trim_end_matches('/').len();
        let patterns = prefixes(path).filter(outranks).filter_map(|part| self.patterns.get(part)).flatten();
        let mut longer = patterns.filter(|pattern| pattern.length >= length).map(|pattern| &pattern.claimant);
        longer.find(|other| other.source.namespace == own.source.namespace && other.source != own.source)
    }
}

/// Returns all non-empty prefixes of `text`.
fn prefixes(text: &str) -> impl Iterator<Item = &str> {
    (1..=text.len()).filter_map(|end| text.get(..end))
}
