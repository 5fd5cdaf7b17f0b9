//! A route combines the policies of its fleet with those of its Ingress.

use std::sync::Arc;

use config::{ExternalAuth, ObjectRef, PolicyBody, Rule, RuleCondition, RuleTest, Satisfy, TextMatch};

use super::annotations::{Access, External};
use crate::model::SharedResources;
use crate::objects::IngressSettings;
use crate::references::policy::Policy;
use crate::references::pool;
use crate::references::route_policy::Compiled;

/// The policies of a fleet. They are separate resources, so `satisfy: any` on an Ingress cannot bypass them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FleetPolicies {
    blocked: Option<Policy>,
    deny: Option<Policy>,
    allow: Option<Policy>,
    agents: Option<Policy>,
    auth: Option<Policy>,
}

impl FleetPolicies {
    /// Returns the allow and deny lists, in the order in which they apply.
    pub(crate) fn address_lists(&self) -> Vec<Policy> {
        [&self.blocked, &self.deny, &self.allow].into_iter().flatten().cloned().collect()
    }

    /// Returns the policy of `blockedUserAgents`, which only HTTP routes can have.
    pub(crate) fn agents(&self) -> Option<&Policy> {
        self.agents.as_ref()
    }

    pub(crate) fn auth(&self) -> Option<&Policy> {
        self.auth.as_ref()
    }

    pub(crate) fn new(origin: &ObjectRef, settings: &IngressSettings, auth: Option<&External>) -> FleetPolicies {
        let make = |variant, body, shared| {
            let made = Policy::new(origin, variant, body, shared);
            made.unwrap_or_else(|why| Some(Policy::disabled(origin, variant, &why)))
        };
        let lists = |variant, deny: &[_], allow: &[_]| {
            let (deny, allow) = (deny.to_vec(), (!allow.is_empty()).then(|| allow.to_vec()));
            make(variant, PolicyBody { deny, allow, ..PolicyBody::default() }, SharedResources::default())
        };
        let mut shared = SharedResources::default();
        let external = auth.map(|External { server, auth, .. }| {
            let pool = server.as_ref().map(|server| pool::of_fleet_server(&mut shared, &origin.namespace, server));
            ExternalAuth { pool, ..auth.clone() }
        });
        let auth = make("fleet-auth", PolicyBody { external, ..PolicyBody::default() }, shared);
        let rules = Vec::from_iter(deny_user_agents(&settings.blocked_user_agents));
        FleetPolicies {
            agents: make("fleet-agents", PolicyBody { rules, ..PolicyBody::default() }, SharedResources::default()),
            blocked: lists("fleet-blocked", &settings.blocked_sources, &[]),
            deny: lists("fleet-deny", &settings.defaults.denylist_source_range, &[]),
            allow: lists("fleet-allow", &[], &settings.defaults.allowlist_source_range),
            auth,
        }
    }
}

fn deny_user_agents(regexes: &[String]) -> Option<Rule> {
    let test = RuleTest::Header("user-agent".to_owned(), regexes.iter().cloned().map(TextMatch::Regex).collect());
    let when = vec![RuleCondition { test, not: false }];
    (!regexes.is_empty()).then_some(Rule { when, status: 403, location: None, body: None, content_type: None })
}

/// Returns whether an allowed address replaces credentials. The fleet's allow list then moves into the Ingress's
/// policy.
pub(crate) fn address_suffices(access: &Access) -> bool {
    access.satisfy == Satisfy::Any && (access.basic.is_some() || access.external.is_some())
}

/// Returns the policies of a route, which may be `exempt` from authentication.
///
/// Global auth is last, so its headers win, unless a rule of a RoutePolicy could then respond before it.
pub(crate) fn of_route<'a>(
    fleet: &'a FleetPolicies,
    access: &Access,
    attached: &'a [Arc<Compiled>],
    own: Option<&'a Policy>,
    exempt: bool,
) -> impl Iterator<Item = &'a Policy> + use<'a> {
    let global = fleet.auth.as_ref().filter(|_| access.global_auth && !exempt);
    let has_rules = attached.iter().any(|policy| policy.has_rules);
    let of_fleet = [
        fleet.blocked.as_ref(),
        fleet.deny.as_ref().filter(|_| access.deny.is_none()),
        fleet.allow.as_ref().filter(|_| access.allow.is_none() && !address_suffices(access)),
        fleet.agents.as_ref(),
        global.filter(|_| has_rules),
    ];
    let attached = attached.iter().map(move |policy| policy.resource(exempt));
    of_fleet.into_iter().chain(attached).chain([own, global.filter(|_| !has_rules)]).flatten()
}
