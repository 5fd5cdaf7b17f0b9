//! Puts the policies of a route in order, whichever API the route and the policies were written in.

use config::{ACME_CHALLENGE_PATH, AuthExemption, ExternalAuth, ObjectRef, PolicyBody, PolicyName, RouteAction};

use super::policy::Policy;
use super::pool::Server;
use super::route_policy::Compiled;
use super::subrequest::fleet_pool;
use crate::model::{PolicyContents, SharedResources};
use crate::objects::{ProxySettings, deny_user_agents};

/// The policies of a fleet. They are separate resources, so `satisfy: any` on a route cannot bypass them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FleetPolicies {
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
            let allow = if allow.is_empty() { None } else { Some(allow.to_vec()) };
            let body = PolicyBody { deny: deny.to_vec(), allow, ..PolicyBody::default() };
            make(variant, body, SharedResources::default())
        };

        let mut shared = SharedResources::default();
        let external = auth.map(|(server, auth)| {
            let pool = server.map(|server| fleet_pool(&mut shared, &origin.namespace, server, &settings.tenancy));
            ExternalAuth { pool, ..auth.clone() }
        });

        let rules = Vec::from_iter(deny_user_agents(&settings.blocked_user_agents));
        let user_agents = PolicyBody { rules, ..PolicyBody::default() };
        FleetPolicies {
            deny: lists("fleet-deny", &settings.default_deny_source_ranges, &[]),
            allow: lists("fleet-allow", &[], &settings.default_allow_source_ranges),
            user_agents: make("fleet-agents", user_agents, SharedResources::default()),
            auth: make(PolicyName::GLOBAL_AUTH, PolicyBody { external, ..PolicyBody::default() }, shared),
        }
    }

    /// Takes the contents of the deny list and the allow list.
    pub(crate) fn take_lists(&mut self) -> PolicyContents {
        let mut contents = PolicyContents::new();
        for policy in self.deny.iter_mut().chain(&mut self.allow) {
            policy.move_contents(&mut contents);
        }
        contents
    }

    /// Returns whether the fleet has `globalAuth`.
    pub(crate) fn has_auth(&self) -> bool {
        self.auth.is_some()
    }
}

/// Returns the widest exemption that the fleet's `noAuthPaths` give a route. `lies_below` takes one of the paths.
pub(crate) fn auth_exemption(no_auth_paths: &[String], lies_below: impl Fn(&str) -> bool) -> Option<AuthExemption> {
    let exemption = |path: &String| match path.trim_end_matches('/') {
        ACME_CHALLENGE_PATH => AuthExemption::AcmeChallenges,
        _ => AuthExemption::All,
    };
    no_auth_paths.iter().filter(|path| lies_below(path)).map(exemption).max()
}

/// The policies of one route. They apply in the order fleet, outer, `globalAuth`, inner.
#[derive(Default)]
pub(crate) struct PolicyChain<'a> {
    pub(crate) fleet: Option<&'a FleetPolicies>,
    /// Whether the route replaces the fleet's default deny list.
    pub(crate) replaces_deny_list: bool,
    /// Whether the route replaces the fleet's default allow list.
    pub(crate) replaces_allow_list: bool,
    /// The requests that skip `globalAuth`.
    pub(crate) global_auth_exemption: Option<AuthExemption>,
    /// The requests that skip the authentication of other policies.
    pub(crate) auth_exemptions: Vec<(PolicyName, AuthExemption)>,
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
    /// Adds a RoutePolicy to the outer policies.
    pub(crate) fn push_outer(&mut self, policy: &'a Compiled, exemption: Option<AuthExemption>) {
        self.outer.extend(&policy.resource);
        self.outer_has_rules |= policy.has_rules;
        self.exempt(policy.resource.as_ref(), exemption);
    }

    /// Lets some requests skip the authentication of a policy, if it has any.
    ///
    /// A path that needs no login still needs its firewall, so only ACME challenges skip an authorization service.
    pub(crate) fn exempt(&mut self, policy: Option<&Policy>, exemption: Option<AuthExemption>) {
        if let Some((policy, exemption)) = policy.zip(exemption)
            && policy.has_auth
            && (!policy.has_ext_authz || exemption == AuthExemption::AcmeChallenges)
        {
            self.auth_exemptions.push((policy.name.clone(), exemption));
        }
    }

    /// Gives an HTTP route its policies and exemptions, and adds their resources to `shared`.
    pub(crate) fn apply(mut self, route: &mut RouteAction, shared: &mut SharedResources) {
        self.exempt(self.fleet.and_then(|fleet| fleet.auth.as_ref()), self.global_auth_exemption);
        route.policies = self.names(shared);
        route.auth_exemptions = self.auth_exemptions;
    }

    /// Returns the names of the policies in order, and adds their resources to `shared`.
    pub(crate) fn names(&self, shared: &mut SharedResources) -> Vec<PolicyName> {
        let mut all: Vec<&Policy> = Vec::new();
        let mut global_auth = None;
        if let Some(fleet) = self.fleet {
            if !self.replaces_deny_list {
                all.extend(&fleet.deny);
            }
            if !self.replaces_allow_list {
                all.extend(&fleet.allow);
            }
            if !self.is_stream {
                all.extend(&fleet.user_agents);
            }
            // An exempt HTTP route keeps the policy, which removes the client's copies of its identity headers.
            if !self.is_stream || self.global_auth_exemption != Some(AuthExemption::All) {
                global_auth = fleet.auth.as_ref();
            }
        }

        if self.outer_has_rules {
            all.extend(global_auth);
            all.extend(&self.outer);
        } else {
            all.extend(&self.outer);
            all.extend(global_auth);
        }
        all.extend(&self.inner);

        for policy in &all {
            shared.extend(&policy.shared);
        }
        all.into_iter().map(|policy| policy.name.clone()).collect()
    }
}
