//! Explains a route's policies in [`PolicyBody`] order, running each check over all policies before the next.

use std::net::IpAddr;

use config::{Body, ExternalAuth, Kind, Network, ObjectRef, PolicyBody, PolicyName, Satisfy};
use router::{Networks, RequestInfo, cors};

use super::{Condition, Explainer, Need, Outcome, Stage, StepResult};
use crate::output::count;

/// A live policy.
#[derive(Clone, Copy)]
struct Policy<'a> {
    origin: &'a [ObjectRef],
    body: &'a PolicyBody,
}

impl<'a> Explainer<'a> {
    pub(super) fn policies(&mut self, names: &[PolicyName], info: &RequestInfo<'_>) -> StepResult {
        let policies = self.live(names).map_err(|why| Outcome::response(503, why))?;
        if policies.iter().any(|policy| self.denies(*policy, info.client)) {
            return Err(Outcome::response(403, format!("{} is on a deny list", info.client)));
        }
        policies.iter().for_each(|policy| self.limits(*policy, info.client));
        self.cors(&policies, info)?;
        policies.iter().try_for_each(|policy| self.access(*policy, info))
    }

    /// Applies policies to a passthrough connection, where only the peer address is known.
    pub(super) fn connection_policies(&mut self, names: &[PolicyName]) -> StepResult {
        let peer = self.request.peer;
        for policy in self.live(names).map_err(Outcome::closed)? {
            if self.denies(policy, peer) || self.allows(policy, peer) == Some(false) {
                return Err(Outcome::closed(format!("{peer} is denied")));
            }
            if policy.body.basic.is_some() || policy.body.external.is_some() {
                return Err(Outcome::closed(
                    "a policy requires credentials, which the proxy cannot see with TLS passthrough",
                ));
            }
        }
        Ok(())
    }

    fn live(&self, names: &[PolicyName]) -> Result<Vec<Policy<'a>>, String> {
        let live = |name| match self.resources.get(Kind::Policy, name) {
            (origin, Ok(Body::Policy(body))) => Ok(Policy { origin, body }),
            (_, other) => Err(format!("the policy {name} is not live: {}", other.err().unwrap_or_default())),
        };
        names.iter().map(live).collect()
    }

    fn denies(&mut self, Policy { origin, body }: Policy<'_>, client: IpAddr) -> bool {
        !body.deny.is_empty() && self.is_listed("deny list", origin, &body.deny, client)
    }

    /// Returns `None` if there is no allow list.
    fn allows(&mut self, Policy { origin, body }: Policy<'_>, client: IpAddr) -> Option<bool> {
        body.allow.as_ref().map(|allow| self.is_listed("allow list", origin, allow, client))
    }

    /// Returns whether the address alone decides that the client is denied.
    fn excludes(&mut self, policy: Policy<'_>, client: IpAddr) -> bool {
        self.allows(policy, client) == Some(false) && !has_choice(policy.body)
    }

    fn is_listed(&mut self, list: &str, origin: &[ObjectRef], networks: &[Network], client: IpAddr) -> bool {
        let found = networks.iter().find(|network| Networks::new(std::slice::from_ref(network)).contains(client));
        let detail = match (found, networks) {
            (Some(network), _) => format!("{client} is in {network}"),
            (None, [only]) => format!("{client} is not in {only}"),
            (None, _) => format!("{client} is in none of {}", count(networks.len(), "network")),
        };
        self.record(Stage::Policy, list, origin, detail);
        found.is_some()
    }

    fn limits(&mut self, Policy { origin, body }: Policy<'_>, client: IpAddr) {
        let Some(limits) = &body.limits else { return };
        if Networks::new(&limits.exempt).contains(client) {
            return self.record(Stage::Policy, "limits", origin, format!("{client} is exempt"));
        }
        let rates =
            limits.rates.iter().map(|rate| format!("{} in {} s (burst {})", rate.requests, rate.seconds, rate.burst));
        let all: Vec<_> = rates.chain(limits.concurrent.map(|limit| format!("{limit} concurrent"))).collect();
        self.record(Stage::Policy, "limits", origin, format!("{}, per client address and proxy", all.join(", ")));
        let otherwise = Outcome::response(limits.status, "limit exceeded");
        self.conditions.push(Condition { any_of: vec![Need::WithinLimits], otherwise });
    }

    /// Applies the first policy that configures CORS.
    fn cors(&mut self, policies: &[Policy<'_>], info: &RequestInfo<'_>) -> StepResult {
        let mut all = policies.iter().enumerate();
        let Some((at, origin, rule)) = all.find_map(|(at, it)| Some((at, it.origin, it.body.cors.as_ref()?))) else {
            return Ok(());
        };
        let detail = match cors::allowed_origin(rule, info.headers) {
            Some(allowed) => format!("the response allows origin {}", allowed.to_str().unwrap_or_default()),
            None => format!("no CORS headers, because Origin is not one of {}", rule.origins.join(", ")),
        };
        self.record(Stage::Policy, "CORS", origin, detail);
        if cors::is_preflight(rule, info.method, info.headers) {
            if rule.gateway_api && policies[..at].iter().any(|it| self.excludes(*it, info.client)) {
                return Err(Outcome::response(403, format!("{} is not on an allow list", info.client)));
            }
            return Err(Outcome::response(204, "a CORS preflight, which needs no credentials"));
        }
        Ok(())
    }

    fn access(&mut self, policy: Policy<'_>, info: &RequestInfo<'_>) -> StepResult {
        let Policy { origin, body } = policy;
        let has_choice = has_choice(body);
        match (self.allows(policy, info.client), has_choice) {
            (Some(false), false) => {
                return Err(Outcome::response(403, format!("{} is not on an allow list", info.client)));
            }
            (Some(true), true) => {
                self.record(Stage::Policy, "satisfy any", origin, "no credentials are required");
                return Ok(());
            }
            _ => {}
        }
        let password = body.basic.as_ref().map(|basic| {
            self.record(Stage::Policy, "basic auth", origin, format!("realm {:?}", basic.realm));
            Condition {
                any_of: vec![Need::Password],
                otherwise: Outcome::response(401, "missing or invalid credentials"),
            }
        });
        let approval = body.external.as_ref().map(|external| self.external(external, origin, info));
        match (password, approval) {
            (Some(_), Some(Ok(approval))) if has_choice => {
                self.conditions.push(Condition { any_of: vec![Need::Password, Need::Approval], ..approval });
            }
            (Some(password), Some(Err(otherwise))) if has_choice => {
                self.conditions.push(Condition { otherwise, ..password })
            }
            (password, approval) => {
                self.conditions.extend(password);
                self.conditions.extend(approval.transpose()?);
            }
        }
        Ok(())
    }

    fn external(
        &mut self,
        external: &ExternalAuth,
        origin: &[ObjectRef],
        info: &RequestInfo<'_>,
    ) -> StepResult<Condition> {
        let pool = external.pool.as_ref().map(|pool| self.resources.pool(pool));
        let service = pool.as_ref().map_or("a route of this host", |pool| &pool.name);
        let denial = if external.ext_authz.is_some() { "its denial" } else { "a 403" };
        let detail = format!("calls {service}; {denial} is forwarded and a failure returns 500");
        self.record(Stage::Policy, "external auth", origin, detail);
        if let Some(pool) = pool.filter(|pool| pool.endpoints.is_empty()) {
            return Err(Outcome::response(500, format!("the authentication service {}", pool.unavailable_reason())));
        }
        let otherwise = match &external.signin {
            Some(url) => Outcome::Redirect { status: 302, location: info.url(url) },
            None => Outcome::response(401, "denied by the authentication service"),
        };
        Ok(Condition { any_of: vec![Need::Approval], otherwise })
    }
}

/// Returns whether credentials can replace an address on the allow list.
fn has_choice(body: &PolicyBody) -> bool {
    body.satisfy == Satisfy::Any && (body.basic.is_some() || body.external.is_some())
}
