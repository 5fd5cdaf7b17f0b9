//! One request's way through the policies of its route, and what they leave on the request and on its answer.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use router::Facts;

use super::cors::Cors;
use super::{Denial, Policy, Reason};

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
    /// Headers in which authentication services tell the backend about the client.
    pub identity: Vec<(HeaderName, HeaderValue)>,
}

impl<'a> Admission<'a> {
    /// Nothing is decided yet about a request with these headers.
    pub fn new(policies: &'a [Arc<Policy>], headers: &HeaderMap) -> Admission<'a> {
        let cors = policies.iter().find_map(|policy| policy.cors.as_deref());
        let cors = cors.map(|cors| (cors, router::cors::allowed_origin(&cors.origins, headers)));
        Admission { policies, cors, identity: Vec::new() }
    }

    /// Decides.
    ///
    /// # Errors
    /// When the request is not let in.
    pub fn decide(&mut self, facts: &Facts<'_>) -> Result<Admitted, Denial> {
        if !self.policies.iter().all(|policy| policy.admits_address(facts.client)) {
            return Err(Denial::new(Reason::Address, StatusCode::FORBIDDEN, "the address is not allowed"));
        }
        let cors = self.cors.as_ref();
        let preflight =
            cors.is_some_and(|(cors, _)| router::cors::is_preflight(&cors.origins, facts.method, facts.headers));
        Ok(if preflight { Admitted::Preflight } else { Admitted::Request })
    }

    /// Adds to an answer, whoever made it, what the policies have for the client.
    pub fn decorate<B>(self, response: &mut Response<B>) {
        if let Some((cors, allowed)) = self.cors {
            cors.decorate(allowed, response.headers_mut());
        }
    }
}

/// Puts [`Admission::identity`] into a request that is ready for the backend, in the place of whatever has these names.
pub fn set_identity(identity: &[(HeaderName, HeaderValue)], headers: &mut HeaderMap) {
    for (name, _) in identity {
        headers.remove(name);
    }
    for (name, value) in identity {
        headers.append(name, value.clone());
    }
}
