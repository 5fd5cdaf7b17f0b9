//! One request's way through the policies of its route, and what they leave on the request and on its answer.

use std::sync::Arc;

use config::Satisfy;
use http::header::{AUTHORIZATION, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use router::RequestInfo;

use super::cors::Cors;
use super::external::AuthOutput;
use super::{AdmissionRequest, Denial, Policy, Reason, Slot};
use crate::clock;
use crate::protocol::headers::{self, X_REQUEST_ID};

/// How a request that is not denied goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admitted {
    /// To the action of its route.
    Request,
    /// Nowhere: it is a CORS preflight, and the answer is 204.
    Preflight,
}

/// What the policies of a route make of one request.
#[derive(Debug)]
pub struct Admission<'a> {
    policies: &'a [Arc<Policy>],
    /// The first policy with CORS speaks for all, with the origin that it allows.
    cors: Option<(&'a Cors, Option<HeaderValue>)>,
    auth_output: AuthOutput,
}

impl<'a> Admission<'a> {
    /// Nothing is decided yet about a request with these headers.
    pub fn new(policies: &'a [Arc<Policy>], headers: &HeaderMap) -> Admission<'a> {
        let cors = policies.iter().find_map(|policy| policy.cors.as_deref());
        let cors = cors.map(|cors| (cors, router::cors::allowed_origin(&cors.origins, headers)));
        Admission { policies, cors, auth_output: AuthOutput::default() }
    }

    /// Takes each step for all policies before the next, the cheap ones first. What comes into `slots` is to be kept until the answer
    /// is over.
    ///
    /// # Errors
    /// When the request is not let in.
    pub async fn decide(&mut self, incoming: &AdmissionRequest<'_>, slots: &mut Vec<Slot>) -> Result<Admitted, Denial> {
        let RequestInfo { client, method, headers, .. } = incoming.info;
        if self.policies.iter().any(|policy| policy.deny.contains(client)) {
            return Err(forbidden("the address is on the deny list"));
        }
        for limits in self.policies.iter().filter_map(|policy| policy.limits.as_ref()) {
            slots.extend(limits.take(client, clock::now_ns())?);
        }
        // Browsers send no credentials with it.
        if self.cors.as_ref().is_some_and(|(cors, _)| router::cors::is_preflight(&cors.origins, method, headers)) {
            return Ok(Admitted::Preflight);
        }
        for policy in self.policies {
            self.satisfy(policy, incoming).await?;
        }
        Ok(Admitted::Request)
    }

    /// Asks the access controls of a policy until the outcome is certain.
    async fn satisfy(&mut self, policy: &Policy, incoming: &AdmissionRequest<'_>) -> Result<(), Denial> {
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
            let listed = allow.contains(incoming.info.client).then_some(());
            if let Some(outcome) = conclude(listed.ok_or_else(|| forbidden("the address is not on the allow list"))) {
                return outcome;
            }
        }
        if let Some(basic) = &policy.basic
            && let Some(outcome) = conclude(basic.check(incoming.info.headers).await)
        {
            return outcome;
        }
        // Boxed, or every request would carry the room for a second one.
        if let Some(external) = &policy.external
            && let Some(outcome) = conclude(Box::pin(external.check(incoming, &mut self.auth_output)).await)
        {
            return outcome;
        }
        denied.map_or(Ok(()), Err)
    }

    /// Takes from a request that was let in, by whichever control, its password and all that only a service may say of it.
    pub fn redact(&self, headers: &mut HeaderMap) {
        if self.policies.iter().any(|policy| policy.basic.is_some()) {
            headers.remove(AUTHORIZATION);
        }
        self.reserved().for_each(|name| headers::remove_all_spellings(headers, name));
        if let Some(id) = self.request_id() {
            headers.insert(X_REQUEST_ID, id);
        }
    }

    /// The headers that a backend gets from an authentication service or not at all.
    pub fn reserved(&self) -> impl Iterator<Item = &HeaderName> {
        self.policies.iter().flat_map(|policy| &policy.external).flat_map(|external| &external.response_headers)
    }

    /// The id under which authentication services saw the request, if any was asked.
    pub fn request_id(&self) -> Option<HeaderValue> {
        self.auth_output.id.clone()
    }

    /// Puts what authentication services say of the client into a request that is otherwise ready, so that nothing takes it away.
    pub fn set_identity(&self, headers: &mut HeaderMap) {
        for (name, _) in &self.auth_output.identity {
            headers.remove(name);
        }
        for (name, value) in &self.auth_output.identity {
            headers.append(name, value.clone());
        }
    }

    /// Adds to an answer, whoever made it, what the policies have for the client.
    pub fn decorate<B>(self, response: &mut Response<B>) {
        if let Some((cors, allowed)) = self.cors {
            cors.decorate(allowed, response.headers_mut());
        }
        for (cookie, always) in self.auth_output.cookies {
            if always || response.status() < StatusCode::BAD_REQUEST {
                response.headers_mut().append(SET_COOKIE, cookie);
            }
        }
    }
}

fn forbidden(why: &'static str) -> Denial {
    Denial::new(Reason::Address, StatusCode::FORBIDDEN, why)
}
