//! Explains a route's policies in [`PolicyBody`] order, as the proxy evaluates them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use config::{Body, ExternalAuth, Jwks, Jwt, Kind, Network, ObjectRef, PolicyBody, PolicyName, Satisfy};
use router::{MatchError, Networks, RequestInfo, Rules, cors};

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
        self.list(&policies);
        if policies.iter().any(|policy| self.denies(*policy, info.client)) {
            return Err(Outcome::response(403, format!("{} is on a deny list", info.client)));
        }
        policies.iter().for_each(|policy| self.limits(*policy, info.client));
        self.cors(&policies, info)?;
        policies.iter().try_for_each(|policy| self.rules(*policy, info).and_then(|()| self.access(*policy, info)))
    }

    /// Lists the policies in order, including those that an earlier response keeps from being evaluated.
    fn list(&mut self, policies: &[Policy<'_>]) {
        for (index, Policy { origin, body }) in policies.iter().enumerate() {
            self.record(Stage::Policy, format!("{} of {}", index + 1, policies.len()), origin, contents(body));
        }
    }

    /// Applies policies to a passthrough connection, where only the peer address is known.
    pub(super) fn connection_policies(&mut self, names: &[PolicyName]) -> StepResult {
        let peer = self.request.peer;
        let policies = self.live(names).map_err(Outcome::closed)?;
        self.list(&policies);
        for policy in policies {
            if self.denies(policy, peer) || self.allows(policy, peer) == Some(false) {
                return Err(Outcome::closed(format!("{peer} is denied")));
            }
            if !policy.body.rules.is_empty() {
                return Err(Outcome::closed("a policy has rules, which apply only to HTTP requests"));
            }
            if has_authentication(policy.body) {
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

    fn rules(&mut self, Policy { origin, body }: Policy<'_>, info: &RequestInfo<'_>) -> StepResult {
        if body.rules.is_empty() {
            return Ok(());
        }
        let found = Rules::new(&body.rules).map_err(|why| Outcome::response(503, why))?.find(info);
        let detail = match found {
            Ok(Some(index)) => format!("rules[{index}] matches"),
            Ok(None) => "no rule matches".to_owned(),
            Err(MatchError::OverBudget(why)) => return Err(Outcome::response(400, why)),
            Err(MatchError::Ambiguous) => "a rule may match another interpretation of the path".to_owned(),
        };
        self.record(Stage::Policy, "rules", origin, detail);
        let found =
            found.map_err(|_| Outcome::response(400, "the path or method is ambiguous and could bypass a rule"))?;
        let Some(rule) = found.and_then(|index| body.rules.get(index)) else { return Ok(()) };
        Err(match &rule.location {
            Some(url) => Outcome::Redirect { status: rule.status, location: info.url(url) },
            None => Outcome::response(rule.status, "a rule of a policy responds"),
        })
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
        let token = body.jwt.as_ref().map(|jwt| self.jwt(jwt, origin));
        let approval = body.external.as_ref().map(|external| self.external(external, origin, info));
        let mut checks = password.into_iter().chain(token).map(Ok).chain(approval);
        if !has_choice {
            return checks.try_for_each(|check| check.map(|condition| self.conditions.push(condition)));
        }
        // The last check decides the response if none passes.
        let (mut any_of, mut last) = (Vec::new(), None);
        for check in checks {
            let Condition { any_of: needs, otherwise } =
                check.unwrap_or_else(|otherwise| Condition { any_of: Vec::new(), otherwise });
            any_of.extend(needs);
            last = Some(otherwise);
        }
        match last {
            Some(otherwise) if any_of.is_empty() => return Err(otherwise),
            last => self.conditions.extend(last.map(|otherwise| Condition { any_of, otherwise })),
        }
        Ok(())
    }

    fn jwt(&mut self, jwt: &Jwt, origin: &[ObjectRef]) -> Condition {
        let keys = match &jwt.keys {
            Jwks::File(_) => "a ConfigMap or Secret",
            Jwks::Remote { host, .. } => host.as_str(),
        };
        let mut detail = format!("issuer {}, audience {}, keys from {keys}", jwt.issuer, jwt.audiences.join(" or "));
        detail.extend(jwt.claim_headers.iter().map(|(claim, header)| format!("; {claim} sets {header}")));
        self.record(Stage::Policy, "JWT", origin, detail);
        Condition { any_of: vec![Need::Token], otherwise: Outcome::response(401, "missing or invalid bearer token") }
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
    body.satisfy == Satisfy::Any && has_authentication(body)
}

fn has_authentication(body: &PolicyBody) -> bool {
    body.basic.is_some() || body.jwt.is_some() || body.external.is_some()
}

/// Names what a policy configures. Header values are omitted, because they may be credentials.
fn contents(body: &PolicyBody) -> String {
    let rules = count(body.rules.len(), "rule");
    let names: BTreeSet<_> = body.response_headers.iter().map(|header| header.name.as_str()).collect();
    let response_headers = format!("response headers ({})", Vec::from_iter(names).join(", "));
    let parts = [
        (!body.deny.is_empty(), "deny list"),
        (body.limits.is_some(), "limits"),
        (body.cors.is_some(), "CORS"),
        (!body.rules.is_empty(), rules.as_str()),
        (body.allow.is_some(), "allow list"),
        (body.basic.is_some(), "basic auth"),
        (body.jwt.is_some(), "JWT"),
        (body.external.is_some(), "external auth"),
        (body.request_headers.is_some(), "request headers"),
        (!body.response_headers.is_empty(), response_headers.as_str()),
    ];
    parts.into_iter().filter_map(|(is_set, name)| is_set.then_some(name)).collect::<Vec<_>>().join(", ")
}
