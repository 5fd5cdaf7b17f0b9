//! Compares the access control of two routes.

use std::sync::Arc;

use config::{Action, PolicyBody, PolicyName, Share};

use crate::shared_map::Hasher;

/// The checks of one policy that can deny a request. Equal values admit the same requests.
#[derive(Debug)]
pub struct AccessRules {
    body: PolicyBody,
    /// Of `body` without its limits, so that the time for a comparison does not depend on its size.
    digest: Option<blake3::Hash>,
    has_only_limits: bool,
    /// Set if the policy has limits, because each policy has its own counters.
    counters: Option<PolicyName>,
}

impl PartialEq for AccessRules {
    fn eq(&self, other: &AccessRules) -> bool {
        self.equals_except_limits(other) && self.counters == other.counters
    }
}

impl AccessRules {
    /// Returns the rules of a policy, or `None` if it admits every request.
    pub fn of(name: &PolicyName, body: &PolicyBody) -> Option<Arc<AccessRules>> {
        let mut body = PolicyBody { cors: None, request_headers: None, response_headers: Vec::new(), ..body.clone() };
        let limits = body.limits.take();
        let counters = limits.as_ref().map(|_| name.clone());
        let has_only_limits = body == PolicyBody { satisfy: body.satisfy, ..PolicyBody::default() };
        if has_only_limits && limits.is_none() {
            return None;
        }
        let digest = serde_json::to_vec(&body).ok().map(|json| blake3::hash(&json));
        Some(Arc::new(AccessRules { body: PolicyBody { limits, ..body }, digest, has_only_limits, counters }))
    }

    fn equals_except_limits(&self, other: &AccessRules) -> bool {
        self.digest.is_some() && self.digest == other.digest
    }

    /// Returns the policy without the settings that deny nothing.
    pub fn body(&self) -> &PolicyBody {
        &self.body
    }
}

/// Where a route sends the requests that it admits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Destination {
    /// Nowhere, because it redirects them.
    Redirect,
    /// To a few Services, with these hashes of their names. A collision only makes a check stricter.
    Services([u16; 4]),
    /// To any backend.
    #[default]
    Any,
}

impl Destination {
    /// Returns the destination of an action, or `None` if it neither forwards nor redirects HTTP requests.
    pub fn of(action: &Action) -> Option<Destination> {
        match action {
            Action::Respond(_) | Action::Stream(_) => None,
            Action::Redirect(_) | Action::RedirectTo { .. } => Some(Destination::Redirect),
            Action::Forward(forward) => {
                let canary = forward.options.canary.iter().map(|canary| &canary.pool);
                let pools = forward.shares.iter().filter_map(Share::pool).chain(canary);
                let mut hashes = pools.map(|pool| Hasher::of(&pool.service) as u16).peekable();
                let Some(&first) = hashes.peek() else { return Some(Destination::Any) };
                let services = std::array::from_fn(|_| hashes.next().unwrap_or(first));
                Some(if hashes.next().is_none() { Destination::Services(services) } else { Destination::Any })
            }
        }
    }
}

/// Why a request could be meant for another route than the selected one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// Its path or content type has several interpretations.
    Interpretation,
    /// The other route matches an [alias](super::alias) of its path.
    Alias,
    /// The other route is a regex that needs a trailing slash, such as `/api/.*` for `/api`.
    Parent,
    /// The other route has the same path, but only one of the two is for gRPC.
    ContentType,
}

/// What a route requires of a request.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// Whether plain HTTP is redirected to HTTPS.
    pub to_https: bool,
    /// Whether connections without TLS get 403.
    pub tls_only: bool,
    /// The rules of the route's policies, all of which must pass.
    pub rules: Vec<Arc<AccessRules>>,
    /// Whether the route responds to every CORS preflight itself.
    pub answers_preflights: bool,
    /// Where the route sends requests.
    pub destination: Destination,
}

impl Access {
    /// Returns whether this route can serve a request for `other` without bypassing a check. `other` is `None` if it
    /// serves no request.
    pub(crate) fn may_replace(&self, other: Option<&Access>, overlap: Overlap) -> bool {
        let is_unrelated = match (self.destination, other.map_or(Destination::Any, |other| other.destination)) {
            // A redirect from `/app` to `/app/` must neither be blocked nor block its target.
            (Destination::Redirect, _) => overlap != Overlap::Interpretation,
            (_, Destination::Redirect) => {
                overlap != Overlap::Interpretation && other.is_some_and(|other| self.admits_only_clients_of(other))
            }
            // A frontend may have the page `/products` while an API serves `/products/.*`, or gRPC.
            (Destination::Services(ours), Destination::Services(theirs)) => {
                matches!(overlap, Overlap::Parent | Overlap::ContentType)
                    && !ours.iter().any(|one| theirs.contains(one))
            }
            _ => false,
        };
        is_unrelated || other.is_some_and(|other| self.includes(other))
    }

    /// Like [`Access::includes`], but ignores limits and the HTTPS redirect.
    fn admits_only_clients_of(&self, other: &Access) -> bool {
        let has = |theirs: &AccessRules| self.rules.iter().any(|ours| ours.equals_except_limits(theirs));
        (self.tls_only || !other.tls_only) && other.rules.iter().all(|theirs| theirs.has_only_limits || has(theirs))
    }

    /// Returns whether every check of `other` is also one of `self`.
    fn includes(&self, other: &Access) -> bool {
        (self.to_https || !other.to_https)
            && (self.tls_only || !other.tls_only)
            && other.rules.iter().all(|rules| self.rules.contains(rules))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(yaml: &str) -> Option<Arc<AccessRules>> {
        let name = PolicyName { namespace: "t".into(), name: "p".into(), variant: String::new() };
        AccessRules::of(&name, &serde_saphyr::from_str(yaml).unwrap())
    }

    #[test]
    fn a_parent_path_is_served_only_if_the_routes_share_no_service() {
        let access = |services: &str, tls_only| {
            let share = |name| serde_json::json!({"pool": {"name": format!("t/{name}/80/"), "weight": 1}});
            let action = serde_json::json!({"forward": {"shares": Vec::from_iter(services.chars().map(share))}});
            let destination = Destination::of(&serde_json::from_value(action).unwrap()).unwrap();
            Access { tls_only, destination, ..Access::default() }
        };
        for (ours, theirs, is_served) in
            [("ab", "cd", true), ("ab", "cb", false), ("abcde", "e", false), ("a", "", false)]
        {
            assert_eq!(
                access(ours, false).may_replace(Some(&access(theirs, true)), Overlap::Parent),
                is_served,
                "{ours} {theirs}"
            );
        }
    }

    #[test]
    fn settings_that_deny_nothing_are_not_access_rules() {
        let request_headers = format!("requestHeaders: {}", "a".repeat(64));
        for setting in ["satisfy: any", &request_headers, "responseHeaders: [{name: x-a, value: [{text: a}]}]"] {
            assert_eq!(rules(setting), None, "{setting}");
            assert!(rules(&format!("{setting}\ndeny: [192.0.2.0/24]")).is_some(), "{setting}");
        }
    }
}
