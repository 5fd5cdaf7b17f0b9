//! Runs the checks of a route and its policies, in order.

use std::net::IpAddr;
use std::sync::Arc;

use config::{AuthExemption, LimitKey, PolicyName, RouteAction, ToHttps};
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};

use super::{EarlyResponse, Policy};
use crate::subrequest::{self, Purpose, Subrequest};
use crate::{Access, Destination, Networks, RequestInfo, cors, redirect};

/// One check of a route. A number is an index into [`RouteChecks::policies`].
///
/// A check runs only if [`RouteChecks::order`] lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// Checks subrequests, redirects to HTTPS, requires TLS and live policies, and denies blocked clients.
    Route,
    /// The deny list of a policy.
    DenyList(usize),
    /// The rate and concurrency limits of a policy.
    Limits(usize),
    /// Responds to a CORS preflight.
    Preflight,
    /// The rules of a policy.
    Rules(usize),
    /// The allow list and the authentication of a policy.
    Access(usize),
    /// The limits of a policy if they [count only the requests that it admits](LimitKey::applies_after_access).
    LimitsAfterAccess(usize),
}

/// What the caller must evaluate before it runs the next check. The number is the index of the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pending {
    /// The client must be within the limits.
    Limits(usize),
    /// The [authentication methods](config::PolicyBody::authentication) must pass. One of them is enough if the
    /// policy [has alternatives](Policy::has_alternatives).
    Credentials(usize),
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
}

impl<P> RouteChecks<P> {
    /// Builds the checks. `live` returns a policy if it is live; otherwise the route fails closed.
    pub fn new(route: &RouteAction, live: impl FnMut(&PolicyName) -> Option<Arc<Policy<P>>>) -> RouteChecks<P> {
        let exemption = |(at, name)| Some((at, route.auth_exemption(name)?));
        RouteChecks {
            to_https: route.to_https.clone(),
            tls_only: route.tls_only,
            shared_host: route.shared_host,
            destination: Destination::of(&route.action),
            policies: route.policies.iter().map(live).collect(),
            auth_exemptions: route.policies.iter().enumerate().filter_map(exemption).collect(),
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
    ///
    /// All deny lists come before any limit, so that a blocked client uses up no limit. A preflight carries no
    /// credentials, so it comes before authentication.
    pub fn order(&self) -> impl Iterator<Item = Check> + use<P> {
        let policies = 0..self.policies().len();
        std::iter::once(Check::Route)
            .chain(policies.clone().map(Check::DenyList))
            .chain(policies.clone().map(Check::Limits))
            .chain([Check::Preflight])
            .chain(policies.flat_map(|at| [Check::Rules(at), Check::Access(at), Check::LimitsAfterAccess(at)]))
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
        }
        Ok(None)
    }

    fn check_route(&self, request: &CheckedRequest<'_>) -> Result<(), EarlyResponse> {
        if request.subrequests.len() > subrequest::DEPTH_MAX {
            return Err(EarlyResponse::Loop);
        }
        if self.shared_host && request.subrequests.last().is_some_and(|last| last.purpose == Purpose::Authentication) {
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
        if !policy.has_rules() {
            return Ok(());
        }
        let hidden = self.headers_for_policy(at, request.info.headers);
        let headers = hidden.as_ref().unwrap_or(request.info.headers);
        request.clients().try_for_each(|client| policy.check_rules(&RequestInfo { client, headers, ..*request.info }))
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

    /// Returns the headers that the rules and the authentication service of a policy may see, or `None` for all.
    pub fn headers_for_policy(&self, at: usize, headers: &HeaderMap) -> Option<HeaderMap> {
        let reader = &self.policies()[at].name().namespace;
        let mut earlier = self.policies()[..at].iter();
        if earlier.any(|owner| owner.hides_password() && owner.name().namespace != *reader) {
            return without_password(headers);
        }
        None
    }

    /// Returns whether a TCP stream or UDP flow is admitted. A policy with authentication or rules admits none.
    pub fn admits_stream(&self, client: IpAddr) -> bool {
        let admits = |policy: &Arc<Policy<P>>| {
            !policy.has_rules() && !policy.has_authentication() && policy.admits_address(client)
        };
        self.is_live() && self.policies().iter().all(admits)
    }

    /// Returns whether an authentication subrequest may use the route.
    ///
    /// `authorized_by` are the policies whose authorization services have admitted the original request. They are not
    /// asked again, or a firewall for a whole host would block the login service on that host.
    pub fn admits_subrequest(&self, info: &RequestInfo<'_>, authorized_by: &[Arc<PolicyName>]) -> bool {
        let admits = |(at, policy): (usize, &Arc<Policy<P>>)| {
            let is_authorized =
                !self.authenticates(at, info) || authorized_by.iter().any(|name| **name == *policy.name());
            is_authorized && policy.admits_address(info.client) && policy.check_rules(info).is_ok()
        };
        self.is_live() && self.policies().iter().enumerate().all(admits)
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

/// Returns the headers without `Authorization`, or `None` if they have no Basic credentials.
pub fn without_password(headers: &HeaderMap) -> Option<HeaderMap> {
    let is_basic = |value: &HeaderValue| value.as_bytes().get(..5).is_some_and(|it| it.eq_ignore_ascii_case(b"basic"));
    if !headers.get_all(AUTHORIZATION).iter().any(is_basic) {
        return None;
    }
    let mut headers = headers.clone();
    headers.remove(AUTHORIZATION);
    Some(headers)
}
