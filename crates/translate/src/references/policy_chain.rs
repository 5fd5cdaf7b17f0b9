//! Puts the policies of a route in order, whichever API the route and the policies were written in.

use config::{ExternalAuth, ObjectRef, PolicyBody, PolicyName};

use super::policy::Policy;
use super::pool::{self, Server};
use super::route_policy::Compiled;
use crate::model::SharedResources;
use crate::objects::{ProxySettings, deny_user_agents};

/// The policies of a fleet. They are separate resources, so `satisfy: any` on a route cannot bypass them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FleetPolicies {
    blocked: Option<Policy>,
    deny: Option<Policy>,
    allow: Option<Policy>,
    user_agents: Option<Policy>,
    auth: Option<Policy>,
}

impl FleetPolicies {
    /// `auth` is the parsed `globalAuth`, without its pool. It has no server if its URL uses `$host`.
    pub(crate) fn new(
        origin: &ObjectRef,
        settings: &ProxySettings,
        auth: Option<(Option<&Server>, &ExternalAuth)>,
    ) -> FleetPolicies {
        let make = |variant, body, shared| {
            let made = Policy::new(origin, variant, body, shared);
            made.unwrap_or_else(|why| Some(Policy::disabled(origin, variant, &why)))
        };
        let lists = |variant, deny: &[_], allow: &[_]| {
            let allow = (!allow.is_empty()).then(|| allow.to_vec());
            let body = PolicyBody { deny: deny.to_vec(), allow, ..PolicyBody::default() };
            make(variant, body, SharedResources::default())
        };
        let mut shared = SharedResources::default();
        let external = auth.map(|(server, auth)| {
            let pool = server.map(|server| pool::of_fleet_server(&mut shared, &origin.namespace, server));
            ExternalAuth { pool, ..auth.clone() }
        });
        let rules = Vec::from_iter(deny_user_agents(&settings.blocked_user_agents));
        let user_agents = PolicyBody { rules, ..PolicyBody::default() };
        FleetPolicies {
            blocked: lists("fleet-blocked", &settings.blocked_source_ranges, &[]),
            deny: lists("fleet-deny", &settings.default_deny_source_ranges, &[]),
            allow: lists("fleet-allow", &[], &settings.default_allow_source_ranges),
            user_agents: make("fleet-agents", user_agents, SharedResources::default()),
            auth: make("fleet-auth", PolicyBody { external, ..PolicyBody::default() }, shared),
        }
    }

    /// Returns whether the fleet has `globalAuth`.
    pub(crate) fn has_auth(&self) -> bool {
        self.auth.is_some()
    }
}

/// The policies of one route. They apply in the order fleet, outer, `globalAuth`, inner.
#[derive(Default)]
pub(crate) struct PolicyChain<'a> {
    pub(crate) fleet: Option<&'a FleetPolicies>,
    /// Whether the route replaces the fleet's default deny list.
    pub(crate) replaces_deny_list: bool,
    /// Whether the route replaces the fleet's default allow list.
    pub(crate) replaces_allow_list: bool,
    /// Whether the route is exempt from `globalAuth`.
    pub(crate) skips_global_auth: bool,
    /// Whether the route forwards connections, which have no User-Agent.
    pub(crate) is_stream: bool,
    /// The policies before `globalAuth`, whose identity headers therefore win over theirs.
    pub(crate) outer: Vec<&'a Policy>,
    /// Whether one of `outer` has rules. `globalAuth` then comes before them, so that no tenant responds before it.
    pub(crate) outer_has_rules: bool,
    /// The policies after `globalAuth`.
    pub(crate) inner: Vec<&'a Policy>,
}

impl<'a> PolicyChain<'a> {
    /// Adds a RoutePolicy to the outer policies. An `exempt` route gets it without its authentication.
    pub(crate) fn push_outer(&mut self, policy: &'a Compiled, exempt: bool) {
        self.outer.extend(policy.resource(exempt));
        self.outer_has_rules |= policy.has_rules;
    }

    /// Returns the names of the policies in order, and adds their resources to `shared`.
    pub(crate) fn finish(self, shared: &mut SharedResources) -> Vec<PolicyName> {
        let mut all = Vec::new();
        let mut global_auth = None;
        if let Some(fleet) = self.fleet {
            all.extend(&fleet.blocked);
            if !self.replaces_deny_list {
                all.extend(&fleet.deny);
            }
            if !self.replaces_allow_list {
                all.extend(&fleet.allow);
            }
            if !self.is_stream {
                all.extend(&fleet.user_agents);
            }
            if !self.skips_global_auth {
                global_auth = fleet.auth.as_ref();
            }
        }
        if self.outer_has_rules {
            all.extend(global_auth);
            all.extend(self.outer);
        } else {
            all.extend(self.outer);
            all.extend(global_auth);
        }
        all.extend(self.inner);
        for policy in &all {
            shared.extend(&policy.shared);
        }
        all.into_iter().map(|policy| policy.name.clone()).collect()
    }
}
