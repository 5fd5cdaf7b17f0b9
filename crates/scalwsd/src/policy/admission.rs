//! Evaluates a route's policies for one request, and applies their header changes.

use std::sync::Arc;

use config::Satisfy;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use router::RequestInfo;

use super::cors::{Cors, Grant};
use super::external::AuthOutput;
use super::header_changes::{HeaderChanges, ResponseHeader, header_value};
use super::{AdmissionRequest, Denial, Policy, Reason, Slot};
use crate::clock;
use crate::protocol::body::UnreadBody;
use crate::protocol::headers::{self, X_REQUEST_ID};

/// The next step for an allowed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admitted {
    /// Run the route's action.
    Request,
    /// Respond to the CORS preflight with 204.
    Preflight,
}

/// The policy state of one request.
#[derive(Debug)]
pub struct Admission<'a> {
    policies: &'a [Arc<Policy>],
    /// The first CORS policy, and what it grants to the request.
    cors: Option<(&'a Cors, Option<Grant>)>,
    auth_output: AuthOutput,
    /// The changes to the response, in order, with their expanded values.
    response_headers: Vec<(&'a ResponseHeader, Option<HeaderValue>)>,
    /// Whether `Authorization` holds a token that a policy has validated.
    has_valid_token: bool,
}

impl<'a> Admission<'a> {
    /// Prepares to evaluate `policies` for a request with these headers.
    pub fn new(policies: &'a [Arc<Policy>], headers: &HeaderMap) -> Admission<'a> {
        let cors = policies.iter().find_map(|policy| policy.cors.as_deref());
        let cors = cors.map(|cors| (cors, cors.grant(headers)));
        Admission {
            policies,
            cors,
            auth_output: AuthOutput::default(),
            response_headers: Vec::new(),
            has_valid_token: false,
        }
    }

    /// Returns the header changes from the last policy to the first, so that the outer level wins.
    fn header_changes(&self) -> impl Iterator<Item = &'a HeaderChanges> + use<'a> {
        self.policies.iter().rev().filter_map(|policy| policy.headers.as_deref())
    }

    /// Expands the response headers for [`Admission::decorate`], which runs after the request has been sent.
    pub fn expand_response_headers(&mut self, info: &RequestInfo<'_>) {
        if self.header_changes().all(|changes| changes.response.is_empty()) {
            return;
        }
        let hidden = without_password(self.policies, None, info.headers);
        let info = RequestInfo { headers: hidden.as_ref().unwrap_or(info.headers), ..*info };
        for header in self.header_changes().flat_map(|changes| &changes.response) {
            self.response_headers.push((header, header_value(&info, &header.value)));
        }
    }

    /// Returns the memory of the headers that wait for the response, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        let of_policies = self.response_headers.iter().flat_map(|(_, value)| value);
        let of_services = self.auth_output.for_client.iter().map(|(_, value, _)| value);
        of_policies.chain(of_services).map(headers::value_memory).sum()
    }

    /// Checks deny lists, limits and CORS preflight, each across all policies, and then the rules and access controls
    /// of each policy in turn. The caller must keep `slots` until the response ends.
    ///
    /// # Errors
    /// Fails if the request is denied.
    pub async fn decide(
        &mut self,
        incoming: &AdmissionRequest<'_>,
        body: &mut UnreadBody,
        slots: &mut Vec<Slot>,
    ) -> Result<Admitted, Denial> {
        let RequestInfo { client, method, headers, .. } = incoming.info;
        let clients = || incoming.origin.clients();
        if self.policies.iter().any(|policy| clients().any(|client| policy.deny.contains(client))) {
            return Err(forbidden("the address is on the deny list"));
        }
        for limits in self.policies.iter().filter_map(|policy| policy.limits.as_ref()) {
            slots.extend(limits.take(client, clock::now_ns())?);
        }
        // Preflight requests carry no credentials.
        if let Some((cors, _)) =
            self.cors.as_ref().filter(|(cors, _)| router::cors::is_preflight(&cors.config, method, headers))
        {
            let mut earlier = self.policies.iter().take_while(|policy| policy.cors.is_none());
            if cors.config.gateway_api && earlier.any(|policy| clients().any(|it| policy.excludes_address(it))) {
                return Err(forbidden("the address is not on the allow list"));
            }
            return Ok(Admitted::Preflight);
        }
        let policies = self.policies;
        for (at, policy) in policies.iter().enumerate() {
            // Boxed to keep the future small.
            let hidden = without_password(&policies[..at], Some(&policy.namespace), headers).map(Box::new);
            let info = RequestInfo { headers: hidden.as_deref().unwrap_or(headers), ..incoming.info };
            if let Some(rules) = &policy.rules {
                clients().try_for_each(|client| rules.check(&RequestInfo { client, ..info }))?;
            }
            self.satisfy(policy, incoming, info.headers, body).await?;
        }
        Ok(Admitted::Request)
    }

    /// Evaluates a policy's access controls, stopping once `satisfy` determines the result. An authentication
    /// service gets `visible_headers`.
    async fn satisfy(
        &mut self,
        policy: &Policy,
        incoming: &AdmissionRequest<'_>,
        visible_headers: &HeaderMap,
        body: &mut UnreadBody,
    ) -> Result<(), Denial> {
        let mut denied = None;
        let mut conclude = |vote: Result<(), Denial>| match (policy.satisfy, vote) {
            (Satisfy::All, Ok(())) => None,
            (Satisfy::Any, Err(denial)) => {
                denied = Some(denial.after(denied.take()));
                None
            }
            (_, outcome) => Some(outcome),
        };
        if let Some(allow) = &policy.allow {
            let listed = incoming.origin.clients().all(|client| allow.contains(client)).then_some(());
            if let Some(outcome) = conclude(listed.ok_or_else(|| forbidden("the address is not on the allow list"))) {
                return outcome;
            }
        }
        if let Some(basic) = &policy.basic
            && let Some(outcome) = conclude(basic.check(incoming.info.headers, incoming.info.client).await)
        {
            return outcome;
        }
        // Both are boxed to keep the future small for requests that do not need them.
        if let Some(jwt) = &policy.jwt {
            let vote = Box::pin(jwt.check(incoming.info.headers)).await;
            self.has_valid_token |= vote.is_ok();
            if let Some(outcome) = conclude(vote.map(|claims| self.auth_output.add_claims(claims))) {
                return outcome;
            }
        }
        if let Some(external) = &policy.external {
            self.auth_output.claim_names = claim_names(self.policies).cloned().collect();
            let vote = Box::pin(async {
                let info = RequestInfo { headers: visible_headers, ..incoming.info };
                external.check(&AdmissionRequest { info, ..*incoming }, body, &mut self.auth_output).await
            });
            if let Some(outcome) = conclude(vote.await) {
                return outcome;
            }
        }
        denied.map_or(Ok(()), Err)
    }

    /// Removes Basic credentials and spoofed identity headers, whichever control allowed the request.
    pub fn redact(&self, headers: &mut HeaderMap) {
        if !self.has_valid_token && self.policies.iter().any(|policy| policy.basic.is_some()) {
            headers.remove(AUTHORIZATION);
        }
        self.identity_names().for_each(|name| headers::remove_all_spellings(headers, name));
        if let Some(id) = self.request_id() {
            headers.insert(X_REQUEST_ID, id);
        }
    }

    fn identity_names(&self) -> impl Iterator<Item = &HeaderName> {
        let services = self.policies.iter().flat_map(|policy| &policy.external);
        services.flat_map(|external| &external.response_headers).chain(claim_names(self.policies))
    }

    /// Returns the request headers that the policies set or remove.
    pub fn request_header_names(&self) -> impl Iterator<Item = &HeaderName> {
        self.policies
            .iter()
            .flat_map(|policy| &policy.headers)
            .flat_map(|changes| &changes.request)
            .map(|(name, _)| name)
    }

    /// Expands the request headers of the policies, in the order to apply them. `None` removes a header.
    pub fn request_headers(&self, info: &RequestInfo<'_>) -> Vec<(&'a HeaderName, Option<HeaderValue>)> {
        let templates = self.header_changes().flat_map(|changes| &changes.request);
        templates.map(|(name, template)| (name, header_value(info, template))).collect()
    }

    /// Returns the headers that policies and authentication services control, and that a client must not send as trailers.
    pub fn reserved(&self) -> impl Iterator<Item = &HeaderName> {
        let edited = self.auth_output.edits.iter().map(|(name, _)| name);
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

    /// Applies the response headers of the policies, and then adds those from authentication services and CORS.
    pub fn decorate<B>(self, response: &mut Response<B>) {
        for (header, value) in self.response_headers {
            header.apply(value, response);
        }
        for (name, value, always) in self.auth_output.for_client {
            if always || response.status() < StatusCode::BAD_REQUEST {
                response.headers_mut().append(name, value);
            }
        }
        if let Some((cors, grant)) = self.cors {
            cors.decorate(grant, response.headers_mut());
        }
    }
}

/// Returns the headers without Basic credentials, if one of `owners` hides them and is not in the namespace `reader`.
fn without_password(owners: &[Arc<Policy>], reader: Option<&str>, headers: &HeaderMap) -> Option<HeaderMap> {
    let is_basic = |value: &HeaderValue| value.as_bytes().get(..5).is_some_and(|it| it.eq_ignore_ascii_case(b"basic"));
    let is_hidden = owners.iter().any(|owner| owner.hides_password && reader != Some(&owner.namespace));
    (is_hidden && headers.get_all(AUTHORIZATION).iter().any(is_basic)).then(|| {
        let mut headers = headers.clone();
        headers.remove(AUTHORIZATION);
        headers
    })
}

fn claim_names(policies: &[Arc<Policy>]) -> impl Iterator<Item = &HeaderName> {
    policies.iter().flat_map(|policy| &policy.jwt).flat_map(|jwt| jwt.header_names())
}

fn forbidden(why: &'static str) -> Denial {
    Denial::new(Reason::Address, StatusCode::FORBIDDEN, why)
}
