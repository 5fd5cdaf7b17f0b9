//! Evaluates a route's policies for one request, and applies their header changes.

use config::{AuthExemption, PolicyName};
use futures_util::future::{FutureExt, select_all};
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use router::{Check, CheckedRequest, EarlyResponse, Pending, Reason, RequestInfo};

use super::cors::{Cors, Grant};
use super::external::AuthOutput;
use super::header_changes::{HeaderChanges, expand_headers, header_value};
use super::jwt::{Claims, Jwt, bearer_token};
use super::limits::Counted;
use super::oidc::{LoginOutput, LoginRequest};
use super::{Authenticator, Denial, PolicyInput, PolicyState, RouteChecks, Slot};
use crate::clock;
use crate::protocol::body::{ResponseBody, UnreadBody};
use crate::protocol::headers::{self, HeaderEdits, X_REQUEST_ID};

/// The evaluation of a route's policies for one request, and the header changes that result from it.
#[derive(Debug)]
pub struct PolicyEvaluation<'a> {
    checks: &'a RouteChecks,
    /// The last check that has begun, which is the one that denies a request.
    last_check: Check,
    /// The CORS policy, and what it grants to the request.
    cors: Option<(&'a Cors, Option<Grant>)>,
    auth_output: AuthOutput,
    /// The expanded values of the response headers, in the order of [`PolicyEvaluation::header_changes`].
    response_values: Vec<Option<HeaderValue>>,
    /// Whether `Authorization` holds a token that a policy has validated.
    has_valid_token: bool,
    /// What only a few routes need. It is boxed, because every request has an evaluation.
    extras: Option<Box<Extras<'a>>>,
}

/// The results of logins, and of policies with alternatives.
#[derive(Debug, Default)]
struct Extras<'a> {
    logins: LoginOutput<'a>,
    /// The policies with alternatives whose JWT check has passed, by index.
    passed_tokens: Vec<usize>,
    /// The JWT checks whose tokens the backend must not get.
    failed_tokens: Vec<&'a Jwt>,
    /// The index of the policy whose login has denied the request.
    denying_login: Option<usize>,
}

/// The claim of a valid token by which the limits of a policy count.
#[derive(Clone, Copy)]
struct CountedClaim {
    /// The index of the policy.
    policy: usize,
    hash: u64,
}

impl<'a> PolicyEvaluation<'a> {
    /// Prepares to run `checks` for a request with these headers.
    pub fn new(checks: &'a RouteChecks, headers: &HeaderMap) -> PolicyEvaluation<'a> {
        let cors = checks.cors_policy().and_then(|at| {
            let policy = &checks.policies()[at];
            let cors = policy.payload.cors.as_deref()?;
            Some((cors, cors.grant(policy.cors()?, headers)))
        });
        let auth_output = AuthOutput::default();
        let response_values = Vec::new();
        let last_check = Check::Route;
        PolicyEvaluation {
            checks,
            last_check,
            cors,
            auth_output,
            response_values,
            has_valid_token: false,
            extras: None,
        }
    }

    fn policies(&self) -> impl DoubleEndedIterator<Item = &'a PolicyState> + use<'a> {
        self.checks.policies().iter().map(|policy| &policy.payload)
    }

    /// Returns the header changes from the last policy to the first, so that the outer level wins.
    fn header_changes(&self) -> impl Iterator<Item = &'a HeaderChanges> + use<'a> {
        self.policies().rev().filter_map(|policy| policy.headers.as_deref())
    }

    /// Expands the response headers for [`PolicyEvaluation::decorate`], which runs after the request has been sent.
    pub fn expand_response_headers(&mut self, info: &RequestInfo<'_>) {
        if self.header_changes().all(|changes| changes.response.is_empty()) {
            return;
        }
        let hidden = self.headers_for_variables(info.headers);
        let info = RequestInfo { headers: hidden.as_ref().unwrap_or(info.headers), ..*info };
        for header in self.header_changes().flat_map(|changes| &changes.response) {
            self.response_values.push(header_value(&info, &header.value));
        }
    }

    /// Returns the memory of the expanded response headers, in bytes.
    pub(crate) fn expanded_memory(&self) -> u64 {
        self.response_values.iter().flatten().map(headers::value_memory).sum()
    }

    /// Frees the expanded response headers, as if they had expanded to nothing.
    pub(crate) fn omit_expanded(&mut self) {
        self.response_values.fill(None);
    }

    /// Returns the memory of the headers that authentication services add to the response, in bytes.
    pub(crate) fn auth_memory(&self) -> u64 {
        self.auth_output.for_client.iter().map(|header| headers::value_memory(&header.value)).sum()
    }

    /// Runs all checks of the route. The caller must keep `slots` until the response ends.
    ///
    /// # Errors
    /// The error is the response.
    pub async fn decide(
        &mut self,
        input: &PolicyInput<'_>,
        body: &mut UnreadBody,
        slots: &mut Vec<Slot>,
    ) -> Result<(), Denial> {
        let checks = self.checks;
        let request = CheckedRequest {
            info: &input.info,
            tls: input.source.tls,
            subrequests: input.source.subrequests,
            responder: input.responder,
            blocked: &input.source.options.blocked,
            body_length: body.length(),
        };

        // One claim is enough, because the limits that count by it directly follow the authentication of their policy.
        let mut claim: Option<CountedClaim> = None;
        for check in checks.order() {
            self.last_check = check;
            match checks.run(check, &request)? {
                None => {}
                Some(Pending::Limits(at)) => {
                    let Some(limits) = &checks.policies()[at].payload.limits else { continue };
                    let RequestInfo { client: address, headers, .. } = input.info;
                    let claim = claim.filter(|claim| claim.policy == at).map(|claim| claim.hash);
                    let request = Counted { address, headers, claim, fragment: input.fragment };

                    slots.extend(limits.take(request, clock::now_ns())?);
                    if limits.is_fleet_wide() {
                        Box::pin(limits.take_in_fleet(request)).await?;
                    }
                }
                // Boxed to keep the future small for requests that need no credentials.
                Some(Pending::Credentials(at)) => Box::pin(self.authenticate(at, input, body, &mut claim)).await?,
                Some(Pending::DeferredRules(at)) => self.check_deferred_rules(at, &request)?,
            }
        }

        if checks.policies().iter().any(|policy| policy.has_alternatives()) {
            Box::pin(self.find_failed_tokens(&input.info)).await;
        }
        Ok(())
    }

    /// Checks the tokens of the policies that an alternative has satisfied. A backend may trust any token that it gets.
    async fn find_failed_tokens(&mut self, info: &RequestInfo<'_>) {
        for (at, authenticator) in self.authenticators() {
            let Authenticator::Jwt(jwt) = authenticator else { continue };
            let is_optional = self.checks.policies()[at].has_alternatives() && self.checks.authenticates(at, info);
            if !is_optional || self.extras.as_ref().is_some_and(|extras| extras.passed_tokens.contains(&at)) {
                continue;
            }
            match jwt.check(info.headers).await {
                Ok(_) => self.has_valid_token |= bearer_token(info.headers).is_some(),
                Err(_) => self.extras.get_or_insert_default().failed_tokens.push(jwt),
            }
        }
    }

    /// Runs the rules that have waited for the policy at index `at`, with the identity that the backend would get.
    fn check_deferred_rules(&self, at: usize, request: &CheckedRequest<'_>) -> Result<(), EarlyResponse> {
        let mut verified = self.checks.headers_after_policy(at, request.info.headers);
        self.apply_filters(&mut verified);
        self.set_identity(&mut verified);
        self.checks.check_deferred_rules(at, request, &verified)
    }

    /// Returns the headers for the authentication service of the policy at index `at`, or `None` for the client's.
    fn headers_for_service(&self, at: usize, headers: &HeaderMap) -> Option<HeaderMap> {
        let visible = self.checks.headers_for_policy(at, headers);
        if self.checks.replaced_headers(at).next().is_none() {
            return visible;
        }
        let mut visible = visible.unwrap_or_else(|| headers.clone());
        self.set_identity(&mut visible);
        Some(visible)
    }

    /// Verifies the credentials for the policy at index `at`.
    async fn authenticate(
        &mut self,
        at: usize,
        input: &PolicyInput<'_>,
        body: &mut UnreadBody,
        claim: &mut Option<CountedClaim>,
    ) -> Result<(), Denial> {
        let policy = &self.checks.policies()[at];
        let one_suffices = policy.has_alternatives();

        let mut has_passed = false;
        let mut denied = None;
        for authenticator in &policy.payload.authenticators {
            match self.verify(at, authenticator, input, body, claim).await {
                Ok(()) if one_suffices => return Ok(()),
                Ok(()) => has_passed = true,
                Err(denial) if one_suffices => denied = Some(denial.after(denied)),
                Err(denial) => return Err(denial),
            }
        }

        // The router has asked for credentials, so the request also fails if no method ran.
        if has_passed { Ok(()) } else { Err(denied.unwrap_or_else(|| EarlyResponse::PolicyNotLive.into())) }
    }

    async fn verify(
        &mut self,
        at: usize,
        authenticator: &'a Authenticator,
        input: &PolicyInput<'_>,
        body: &mut UnreadBody,
        claim: &mut Option<CountedClaim>,
    ) -> Result<(), Denial> {
        let checks = self.checks;
        let policy = &checks.policies()[at].payload;
        let RequestInfo { client, headers, .. } = input.info;
        let mut count_by = |valid: &Claims| {
            if let Some(hash) = policy.limits.as_ref().and_then(|limits| limits.hash_claim(valid)) {
                *claim = Some(CountedClaim { policy: at, hash });
            }
        };

        match authenticator {
            Authenticator::Basic(basic) => basic.check(headers, client).await,
            Authenticator::Jwt(jwt) => {
                let valid = Box::pin(jwt.check(headers)).await?;
                self.auth_output.add_claims(jwt.headers(&valid)?);
                self.has_valid_token |= bearer_token(headers).is_some();
                if checks.policies()[at].has_alternatives() {
                    self.extras.get_or_insert_default().passed_tokens.push(at);
                }
                count_by(&valid);
                Ok(())
            }
            Authenticator::Oidc(oidc) => {
                let PolicyInput { info, login_cookies, logins, charge, .. } = input;
                let request = LoginRequest { info, cookies: *login_cookies, lookup: *logins, charge };
                let cors = checks.cors_policy().and_then(|at| checks.policies()[at].cors());
                let extras = self.extras.get_or_insert_default();
                let checked = oidc.check(&request, cors, &mut extras.logins).await;
                let valid = checked.inspect_err(|_| extras.denying_login = Some(at))?;
                self.auth_output.add_claims(oidc.headers(&valid)?);
                count_by(&valid);
                Ok(())
            }
            Authenticator::External(external) => {
                self.auth_output.claim_names = self.claim_names().cloned().collect();
                let hidden = self.headers_for_service(at, headers);
                let info = RequestInfo { headers: hidden.as_ref().unwrap_or(headers), ..input.info };
                let input = PolicyInput { info, ..*input };
                Box::pin(external.check(&input, body, &mut self.auth_output)).await
            }
        }
    }

    /// Removes Basic credentials, failed tokens and spoofed identity headers, whichever control allowed the request.
    pub fn redact(&self, headers: &mut HeaderMap) {
        for (at, authenticator) in self.authenticators() {
            let Authenticator::Basic(_) = authenticator else { continue };
            if !self.is_exempt(at) && !self.has_valid_token {
                headers.remove(AUTHORIZATION);
            } else if self.checks.policies()[at].hides_password()
                && let Some(others) = router::without_password(headers)
            {
                // Browsers send the password to exempt paths too.
                *headers = others;
            }
        }

        for jwt in self.extras.iter().flat_map(|extras| &extras.failed_tokens) {
            jwt.remove_token(headers, self.has_valid_token);
        }

        HeaderEdits::removing(self.identity_names()).apply(headers);
        if let Some(id) = self.request_id() {
            headers.insert(X_REQUEST_ID, id);
        }
    }

    /// Returns the headers for variables that are expanded before [`PolicyEvaluation::redact`], or `None` if the route has no
    /// authentication.
    pub fn headers_for_variables(&self, headers: &HeaderMap) -> Option<HeaderMap> {
        self.authenticators().next()?;
        let mut redacted = headers.clone();
        self.redact(&mut redacted);
        Some(redacted)
    }

    /// Returns the headers that every authentication service of the route may read, or `None` for all.
    pub fn headers_for_all_services(&self, headers: &HeaderMap) -> Option<HeaderMap> {
        let hides_password = self.checks.policies().iter().any(|policy| policy.hides_password());
        let visible = if hides_password { router::without_password(headers) } else { None };

        let services = self.authenticators().filter(|(_, one)| matches!(one, Authenticator::External(_)));
        let replaced = services.flat_map(|(at, _)| self.checks.replaced_headers(at));
        router::without_headers(visible.as_ref().unwrap_or(headers), replaced).or(visible)
    }

    /// Returns the authentication methods of all policies, each with the index of its policy.
    fn authenticators(&self) -> impl Iterator<Item = (usize, &'a Authenticator)> + use<'a> {
        self.policies().enumerate().flat_map(|(at, policy)| policy.authenticators.iter().map(move |one| (at, one)))
    }

    /// Returns whether the whole route is exempt from the authentication of the policy at index `at`.
    fn is_exempt(&self, at: usize) -> bool {
        self.checks.auth_exemption(at) == Some(AuthExemption::All)
    }

    fn identity_names(&self) -> impl Iterator<Item = &HeaderName> {
        (0..self.checks.policies().len()).flat_map(|at| self.checks.identity_headers(at))
    }

    fn claim_names(&self) -> impl Iterator<Item = &HeaderName> {
        self.authenticators().flat_map(|(_, authenticator)| authenticator.claim_headers())
    }

    /// Returns the request headers that the policies set or remove.
    pub fn request_header_names(&self) -> impl Iterator<Item = &HeaderName> {
        self.header_changes().flat_map(|changes| &changes.request).map(|(name, _)| name)
    }

    /// Expands the request headers of each policy, in the order to apply them.
    pub fn request_headers(&self, info: &RequestInfo<'_>) -> Vec<HeaderEdits> {
        self.header_changes().map(|changes| expand_headers(&changes.request, info)).collect()
    }

    /// Returns the headers that policies and authentication services control, and that a client must not send as
    /// trailers.
    pub fn reserved(&self) -> impl Iterator<Item = &HeaderName> {
        let edited = self.auth_output.edits.iter().flat_map(HeaderEdits::names);
        self.identity_names().chain(self.request_header_names()).chain(edited)
    }

    /// Returns the request ID sent to authentication services, if any were called.
    pub fn request_id(&self) -> Option<HeaderValue> {
        self.auth_output.id.clone()
    }

    /// Applies the header changes of `ExternalAuth` filters and of the filters before them, in order.
    pub fn apply_filters(&self, headers: &mut HeaderMap) {
        self.auth_output.apply_edits(headers);
    }

    /// Sets the identity headers from tokens and `auth-url` services. Call this last, so that they are not overwritten.
    pub fn set_identity(&self, headers: &mut HeaderMap) {
        self.auth_output.set_identity(headers);
    }

    /// Sets the token that a login forwards. Unlike the identity headers, it is for the backend alone.
    pub(crate) fn set_forwarded_token(&self, headers: &mut HeaderMap) {
        if let Some(value) = self.extras.as_ref().and_then(|extras| extras.logins.authorization.clone()) {
            headers.insert(AUTHORIZATION, value);
        }
    }

    /// Returns the user of a login, once.
    pub(crate) fn take_subject(&mut self) -> Option<String> {
        self.extras.as_mut()?.logins.subject.take()
    }

    /// Returns the `Set-Cookie` values that store refreshed tokens, once.
    pub(crate) fn take_login_cookies(&mut self) -> Vec<HeaderValue> {
        self.extras.as_mut().map(|extras| std::mem::take(&mut extras.logins.cookies)).unwrap_or_default()
    }

    /// Returns whether a login of `namespace` has denied the request, and no policy of another namespace has been left
    /// out. Only then may a page of that namespace answer, which could otherwise stand in for its application.
    pub(crate) fn is_denied_by_login_of(&self, namespace: &str) -> bool {
        let Some(at) = self.extras.as_ref().and_then(|extras| extras.denying_login) else { return false };
        self.checks.policies()[at..].iter().all(|policy| policy.name().namespace == namespace)
    }

    /// Returns whether `denial` may be from the fleet, or from a policy of another namespace than `namespace`.
    pub(crate) fn is_foreign(&self, denial: &Denial, namespace: &str) -> bool {
        let all = self.checks.policies();
        let deciding = match self.last_check {
            // Only the fleet blocks addresses before the policies run.
            Check::Route => return denial.reason == Reason::Address,
            Check::DenyList(at)
            | Check::Limits(at)
            | Check::Rules(at)
            | Check::Access(at)
            | Check::LimitsAfterAccess(at) => &all[at..=at],
            Check::Preflight | Check::DeferredRules(_) => all,
        };
        let mut names = deciding.iter().map(|policy| policy.name());
        names.any(|name| name.namespace != namespace || name.variant == PolicyName::GLOBAL_AUTH)
    }

    /// Makes a tunnel or a body without a length end with the sessions that have admitted its request.
    pub(crate) fn limit_to_sessions(&self, body: &mut ResponseBody) {
        let ends = self.extras.as_ref().map_or(&[][..], |extras| &extras.logins.ends);
        if !ends.is_empty() && body.is_stream() {
            body.abort_at(select_all(ends.iter().map(|end| end.wait())).map(drop).boxed());
        }
    }

    /// Applies the response headers of the policies, and then adds those from authentication services and CORS.
    pub fn decorate<B>(self, response: &mut Response<B>) {
        let all_changes = self.header_changes();
        let mut values = self.response_values.into_iter();
        for changes in all_changes {
            let mut edits = HeaderEdits::default();
            for (header, value) in changes.response.iter().zip(&mut values) {
                header.edit(value, response.status(), &mut edits);
            }
            edits.apply_exact(response.headers_mut());
        }

        for header in self.auth_output.for_client {
            if header.always || response.status() < StatusCode::BAD_REQUEST {
                response.headers_mut().append(header.name, header.value);
            }
        }
        if let Some((cors, grant)) = self.cors {
            cors.decorate(grant, response.headers_mut());
        }
    }
}
