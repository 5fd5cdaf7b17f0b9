//! Runs the checks of a route and its policies, in order.

mod identity_headers;

use std::net::IpAddr;
use std::sync::Arc;

use config::limits::RULES_MAX;
use config::{AuthExemption, LimitKey, PolicyName, RouteAction, ToHttps};
use http::HeaderMap;

use self::identity_headers::{DeferredRules, RepeatedRule};
pub use self::identity_headers::{without_headers, without_password};
use super::{Check, EarlyResponse, Policy, Responder};
use crate::subrequest::{self, Purpose, Subrequest};
use crate::{Access, Destination, Networks, RequestInfo, cors, redirect};

/// What the caller must evaluate before it runs the next check. The number is the index of the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pending {
    /// The client must be within the limits.
    Limits(usize),
    /// The [authentication methods](config::PolicyBody::authentication) must pass. One of them is enough if the
    /// policy [has alternatives](Policy::has_alternatives).
    Credentials(usize),
    /// [`RouteChecks::check_deferred_rules`] must pass.
    DeferredRules(usize),
}

/// A routed request.
#[derive(Clone, Copy, Debug)]
pub struct CheckedRequest<'a> {
    /// The request, with the trusted client address and scheme.
    pub info: &'a RequestInfo<'a>,
    /// Whether this connection has TLS, whatever the forwarded headers say.
    pub tls: bool,
    /// The subrequests that led to this request.
    pub subrequests: &'a [Subrequest],
    /// The route as a responder to authentication requests, unless the configuration has no namespaces to tell apart.
    pub responder: Option<Responder<'a>>,
    /// The clients that the listener blocks.
    pub blocked: &'a Networks,
    /// The length of the body in bytes, if it is declared.
    pub body_length: Option<u64>,
}

impl CheckedRequest<'_> {
    /// Returns the client, and the clients of the subrequests. Each must pass the address checks.
    pub fn clients(&self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(self.info.client).chain(self.subrequests.iter().map(|subrequest| subrequest.client))
    }

    /// Runs `check` for each client, and returns the result if it is the same for all. Anyone can name a client in
    /// `CDN-Loop`, so the response for another client must not be revealed.
    fn check_clients(&self, check: impl Fn(IpAddr) -> Result<(), EarlyResponse>) -> Result<(), EarlyResponse> {
        let result = check(self.info.client);
        if self.subrequests.iter().any(|subrequest| check(subrequest.client) != result) {
            return Err(EarlyResponse::RuleForSubrequest);
        }
        result
    }
}

/// What a route requires of a request before its action runs.
#[derive(Debug)]
pub struct RouteChecks<P> {
    to_https: Option<ToHttps>,
    tls_only: bool,
    shared_host: bool,
    destination: Option<Destination>,
    /// `None` if one of them is not live.
    policies: Option<Box<[Arc<Policy<P>>]>>,
    /// Each with the index of its policy.
    auth_exemptions: Box<[(usize, AuthExemption)]>,
    deferred_rules: Box<[DeferredRules]>,
    repeated_rules: Box<[RepeatedRule]>,
}

/// Not derived, because that would require `P: Clone`.
impl<P> Clone for RouteChecks<P> {
    fn clone(&self) -> RouteChecks<P> {
        self.with_policies(self.policies.clone())
    }
}

impl<P> RouteChecks<P> {
    /// Builds the checks. `live` returns a policy if it is live; otherwise the route fails closed.
    pub fn new(route: &RouteAction, live: impl FnMut(&PolicyName) -> Option<Arc<Policy<P>>>) -> RouteChecks<P> {
        // Without `..`, so that a new field does not compile until it is checked or declared to deny nothing.
        let RouteAction {
            action,
            to_https,
            policies,
            tls_only,
            shared_host,
            // Read by `auth_exemption`.
            auth_exemptions: _,
            // These deny nothing.
            response_headers: _,
            recording: _,
            proxy_protocol: _,
            sources: _,
        } = route;

        let exemption = |(at, name)| Some((at, route.auth_exemption(name)?));
        let mut checks = RouteChecks {
            to_https: to_https.clone(),
            tls_only: *tls_only,
            shared_host: *shared_host,
            destination: Destination::of(action),
            policies: policies.iter().map(live).collect(),
            auth_exemptions: policies.iter().enumerate().filter_map(exemption).collect(),
            deferred_rules: Box::default(),
            repeated_rules: Box::default(),
        };
        // `Policy::can_replace` must compare all that `find_deferred_rules` and `find_repeated_rules` read.
        checks.deferred_rules = (0..checks.policies().len()).filter_map(|at| checks.find_deferred_rules(at)).collect();
        checks.repeated_rules = (0..checks.policies().len()).flat_map(|at| checks.find_repeated_rules(at)).collect();
        checks
    }

    /// Returns the checks with other versions of their policies, each of which [can replace](Policy::can_replace) the
    /// one that the checks were built with. With `None`, the route fails closed.
    #[must_use]
    pub fn with_policies(&self, policies: Option<Box<[Arc<Policy<P>>]>>) -> RouteChecks<P> {
        RouteChecks {
            to_https: self.to_https.clone(),
            tls_only: self.tls_only,
            shared_host: self.shared_host,
            destination: self.destination,
            policies,
            auth_exemptions: self.auth_exemptions.clone(),
            deferred_rules: self.deferred_rules.clone(),
            repeated_rules: self.repeated_rules.clone(),
        }
    }

    /// Returns whether all policies are live.
    pub fn is_live(&self) -> bool {
        self.policies.is_some()
    }

    /// See [`RouteAction::shared_host`].
    pub fn is_on_shared_host(&self) -> bool {
        self.shared_host
    }

    /// Returns the policies, outermost first, or none if one of them is not live.
    pub fn policies(&self) -> &[Arc<Policy<P>>] {
        self.policies.as_deref().unwrap_or_default()
    }

    /// Returns the requests that skip the authentication of the policy at this index, if any do.
    pub fn auth_exemption(&self, at: usize) -> Option<AuthExemption> {
        self.auth_exemptions.iter().find(|(policy, _)| *policy == at).map(|(_, exemption)| *exemption)
    }

    /// Returns whether the policy at this index has authentication, and the request is not exempt from it.
    pub fn authenticates(&self, at: usize, info: &RequestInfo<'_>) -> bool {
        let is_exempt = self.auth_exemption(at).is_some_and(|exemption| exemption.covers(info.method, info.target));
        self.policies()[at].has_authentication() && !is_exempt
    }

    /// Returns whether the allow list of a policy rejects the request, whatever its credentials.
    fn is_excluded(&self, at: usize, request: &CheckedRequest<'_>) -> bool {
        let policy = &self.policies()[at];
        let credentials_suffice = policy.has_alternatives() && self.authenticates(at, request.info);
        !credentials_suffice && policy.allows(request.clients()) == Some(false)
    }

    /// Returns the checks in the order in which they must be [run](RouteChecks::run).
    pub fn order(&self) -> impl Iterator<Item = Check> + use<P> {
        Check::order(self.policies().len())
    }

    /// Runs one check from [`RouteChecks::order`], and returns what is left to the caller.
    ///
    /// # Errors
    /// The error is the response.
    pub fn run(&self, check: Check, request: &CheckedRequest<'_>) -> Result<Option<Pending>, EarlyResponse> {
        let policies = self.policies();
        match check {
            Check::Route => self.check_route(request)?,
            Check::DenyList(at) => {
                if request.clients().any(|client| policies[at].denies(client)) {
                    return Err(EarlyResponse::OnDenyList);
                }
            }
            Check::Limits(at) => {
                if policies[at].limits().is_some_and(|limits| !counts_after_access(limits.key.as_ref())) {
                    return Ok(Some(Pending::Limits(at)));
                }
            }
            Check::LimitsAfterAccess(at) => {
                if policies[at].limits().is_some_and(|limits| counts_after_access(limits.key.as_ref())) {
                    return Ok(Some(Pending::Limits(at)));
                }
            }
            Check::Preflight => self.check_preflight(request)?,
            Check::Rules(at) => self.check_rules(at, request)?,
            Check::Access(at) => return self.check_access(at, request),
            Check::DeferredRules(at) => {
                let has_deferred = self.deferred_rules.iter().any(|rules| rules.after == at);
                if has_deferred || self.repeated_rules.iter().any(|rule| rule.after == at) {
                    return Ok(Some(Pending::DeferredRules(at)));
                }
            }
        }
        Ok(None)
    }

    fn check_route(&self, request: &CheckedRequest<'_>) -> Result<(), EarlyResponse> {
        if request.subrequests.len() > subrequest::DEPTH_MAX {
            return Err(EarlyResponse::Loop);
        }
        if let Some(last) = request.subrequests.last()
            && last.purpose == Purpose::Authentication
            && !self.may_answer(last.sender.as_deref(), request)
        {
            return Err(EarlyResponse::SharedHost);
        }

        // Redirect before authenticating, so that passwords are never requested in plain text.
        if let Some(to) = &self.to_https
            && !request.info.https
        {
            let location = redirect::to_https(request.info, to.port, to.trim_slash);
            return Err(EarlyResponse::ToHttps { status: to.status, location });
        }
        // Forwarded headers do not count: client certificates are verified on this connection.
        if self.tls_only && !request.tls {
            return Err(EarlyResponse::TlsOnly);
        }

        if !self.is_live() {
            return Err(EarlyResponse::PolicyNotLive);
        }
        if request.clients().any(|client| request.blocked.contains(client)) {
            return Err(EarlyResponse::Blocked);
        }
        Ok(())
    }

    /// Returns whether the route may answer a request for authentication. One without a `sender` is from a proxy of the
    /// previous release, which must keep working during an upgrade.
    fn may_answer(&self, sender: Option<&str>, request: &CheckedRequest<'_>) -> bool {
        let is_trusted = |responder: Responder<'_>| {
            responder.may_answer(request.info.host, sender.is_some_and(|sender| sender != responder.namespace))
        };
        !self.shared_host && request.responder.is_none_or(is_trusted)
    }

    /// Returns the index of the policy whose CORS settings apply, which is the first that has any.
    pub fn cors_policy(&self) -> Option<usize> {
        self.policies().iter().position(|policy| policy.cors().is_some())
    }

    fn check_preflight(&self, request: &CheckedRequest<'_>) -> Result<(), EarlyResponse> {
        let Some(at) = self.cors_policy() else { return Ok(()) };
        let Some(cors) = self.policies()[at].cors() else { return Ok(()) };
        if !cors::is_preflight(cors, request.info.method, request.info.headers) {
            return Ok(());
        }

        // The CORS settings of an inner policy must not answer a client that an outer allow list excludes.
        if cors.gateway_api && (0..at).any(|earlier| self.is_excluded(earlier, request)) {
            return Err(EarlyResponse::NotOnAllowList);
        }
        Err(EarlyResponse::Preflight)
    }

    fn check_rules(&self, at: usize, request: &CheckedRequest<'_>) -> Result<(), EarlyResponse> {
        let policy = &self.policies()[at];
        if policy.rules().is_none() {
            return Ok(());
        }
        let deferred = self.deferred_rules.iter().find(|rules| rules.policy == at);
        let end = deferred.map_or(RULES_MAX, |rules| rules.first());

        // These rules test at most whether the client has sent an identity header. Their variables must not read it.
        let without_password = self.without_hidden_password(at, request.info.headers);
        let sent = without_password.as_ref().unwrap_or(request.info.headers);
        let visible = self.headers_for_policy(at, request.info.headers);
        let headers = visible.as_ref().unwrap_or(request.info.headers);
        request.check_clients(|client| {
            policy.check_rules(0..end, &RequestInfo { client, headers, ..*request.info }, |_| sent)
        })
    }

    /// Runs the rules of [`Pending::DeferredRules`]. `verified` is the result of [`RouteChecks::headers_after_policy`],
    /// with the identity headers that have been set so far.
    ///
    /// # Errors
    /// The error is the response.
    pub fn check_deferred_rules(
        &self,
        after: usize,
        request: &CheckedRequest<'_>,
        verified: &HeaderMap,
    ) -> Result<(), EarlyResponse> {
        for &RepeatedRule { policy, rule, .. } in self.repeated_rules.iter().filter(|rule| rule.after == after) {
            request.check_clients(|client| {
                let info = RequestInfo { client, headers: verified, ..*request.info };
                self.policies()[policy].check_rules(rule..rule + 1, &info, |_| verified)
            })?;
        }

        for rules in self.deferred_rules.iter().filter(|rules| rules.after == after) {
            let without_password = self.without_hidden_password(rules.policy, request.info.headers);
            let sent = without_password.as_ref().unwrap_or(request.info.headers);
            let headers_of = |rule| if rules.tests_verified_value(rule) { verified } else { sent };
            request.check_clients(|client| {
                let info = RequestInfo { client, headers: verified, ..*request.info };
                self.policies()[rules.policy].check_rules(rules.first()..RULES_MAX, &info, headers_of)
            })?;
        }
        Ok(())
    }

    fn check_access(&self, at: usize, request: &CheckedRequest<'_>) -> Result<Option<Pending>, EarlyResponse> {
        if self.is_excluded(at, request) {
            return Err(EarlyResponse::NotOnAllowList);
        }

        let policy = &self.policies()[at];
        let address_suffices = policy.has_alternatives() && policy.allows(request.clients()) == Some(true);
        if address_suffices || !self.authenticates(at, request.info) {
            return Ok(None);
        }
        policy.check_authorizable(request.info.path, request.body_length)?;
        Ok(Some(Pending::Credentials(at)))
    }

    /// Returns whether a TCP stream or UDP flow is admitted. A policy with authentication or rules admits none.
    pub fn admits_stream(&self, client: IpAddr) -> bool {
        let policies = self.policies();
        self.order().all(|check| match check {
            Check::Route => self.is_live(),
            Check::DenyList(at) => !policies[at].denies(client),
            Check::Rules(at) => policies[at].rules().is_none(),
            Check::Access(at) => !policies[at].has_authentication() && policies[at].allow_list_admits(client),
            // `Check::Rules` has refused any policy with rules.
            Check::DeferredRules(_) => true,
            // Limits and CORS apply only to HTTP requests.
            Check::Limits(_) | Check::LimitsAfterAccess(_) | Check::Preflight => true,
        })
    }

    /// Returns whether an authentication subrequest may use the route.
    ///
    /// `authorized_by` are the policies whose authorization services have admitted the original request. They are not
    /// asked again, or a firewall for a whole host would block the login service on that host.
    pub fn admits_subrequest(&self, info: &RequestInfo<'_>, authorized_by: &[Arc<PolicyName>]) -> bool {
        let policies = self.policies();
        self.order().all(|check| match check {
            Check::Route => self.is_live(),
            Check::DenyList(at) => !policies[at].denies(info.client),
            Check::Access(at) => {
                let policy = &policies[at];
                let is_authorized =
                    !self.authenticates(at, info) || authorized_by.iter().any(|name| **name == *policy.name());
                is_authorized && policy.allow_list_admits(info.client)
            }
            // All rules of a policy wait for its access control, so that a denied subrequest takes no regex steps.
            Check::Rules(_) => true,
            Check::DeferredRules(at) => policies[at].check_rules(0..RULES_MAX, info, |_| info.headers).is_ok(),
            // Limits and CORS apply only to the requests of clients.
            Check::Limits(_) | Check::LimitsAfterAccess(_) | Check::Preflight => true,
        })
    }

    /// Returns the checks in a form that can be compared with those of another route, or `None` if the route serves no
    /// request.
    pub fn access(&self) -> Option<Access> {
        if !self.is_live() {
            return None;
        }
        let destination = self.destination?;
        let rules = self.policies().iter().enumerate().filter_map(|(at, policy)| match self.auth_exemption(at) {
            Some(AuthExemption::All) => policy.access_rules_if_exempt(),
            // The exempt requests have a plain path, so any other spelling is authenticated.
            Some(AuthExemption::AcmeChallenges) | None => policy.access_rules(),
        });
        let rules = rules.cloned().collect();

        let cors = self.cors_policy().and_then(|at| self.policies()[at].cors());
        let answers_preflights = cors.is_some_and(|cors| cors.gateway_api);
        Some(Access {
            to_https: self.to_https.is_some(),
            tls_only: self.tls_only,
            rules,
            answers_preflights,
            destination,
        })
    }
}

/// Returns whether limits with this key count only the requests that their policy admits.
fn counts_after_access(key: Option<&LimitKey>) -> bool {
    key.is_some_and(LimitKey::applies_after_access)
}
