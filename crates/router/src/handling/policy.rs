//! Compiles the checks of a policy that need no state.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use config::text::changeable_header;
use config::{Authentication, Cors, Limits, PolicyBody, PolicyName, Satisfy};
use http::{HeaderMap, HeaderName};

use super::{EarlyResponse, RuleResponse};
use crate::{AccessRules, MatchError, Networks, RequestInfo, Rules, paths_to_authorize};

/// A live policy. `P` holds what the caller needs to evaluate its limits and credentials.
#[derive(Debug)]
pub struct Policy<P> {
    name: PolicyName,
    deny: Networks,
    allow: Option<Networks>,
    cors: Option<Box<Cors>>,
    rules: Option<Rules>,
    identity_headers: Box<[HeaderName]>,
    /// `None` if the policy admits every request.
    access_rules: Option<Arc<AccessRules>>,
    /// The same for exempt routes. Few policies have any.
    access_rules_if_exempt: OnceLock<Option<Arc<AccessRules>>>,
    /// The caller's part.
    pub payload: P,
}

impl<P> Policy<P> {
    /// Compiles a policy.
    ///
    /// # Errors
    /// Fails if a rule or the name of an identity header is invalid.
    pub fn new(name: &PolicyName, body: &PolicyBody, payload: P) -> Result<Policy<P>, String> {
        // Without `..`, so that a new field does not compile until it has a `Check` or is declared to deny nothing.
        let PolicyBody {
            deny,
            allow,
            cors,
            rules,
            // The checks read these from `access_rules`.
            limits: _,
            basic: _,
            jwt: _,
            oidc: _,
            external: _,
            satisfy: _,
            // These deny nothing.
            request_headers: _,
            response_headers: _,
        } = body;

        let rules = if rules.is_empty() { None } else { Some(Rules::new(rules)?) };
        Ok(Policy {
            name: name.clone(),
            deny: Networks::new(deny),
            allow: allow.as_deref().map(Networks::new),
            cors: cors.clone().map(Box::new),
            rules,
            identity_headers: identity_headers(body)?,
            access_rules: AccessRules::of(name, body),
            access_rules_if_exempt: OnceLock::new(),
            payload,
        })
    }

    /// Returns the name.
    pub fn name(&self) -> &PolicyName {
        &self.name
    }

    /// Returns whether checks that were built with `old` are also correct [with](super::RouteChecks::with_policies) this
    /// policy. The checks have recorded which rules wait for which identity headers.
    pub fn can_replace(&self, old: &Policy<P>) -> bool {
        let tested = self.rules.iter().flat_map(Rules::tested_headers);
        let tested_before = old.rules.iter().flat_map(Rules::tested_headers);
        self.name == old.name && self.identity_headers == old.identity_headers && tested.eq(tested_before)
    }

    /// Returns the CORS settings.
    pub fn cors(&self) -> Option<&Cors> {
        self.cors.as_deref()
    }

    pub(super) fn access_rules(&self) -> Option<&Arc<AccessRules>> {
        self.access_rules.as_ref()
    }

    pub(super) fn access_rules_if_exempt(&self) -> Option<&Arc<AccessRules>> {
        let build = || AccessRules::of(&self.name, &self.body()?.without_authentication());
        self.access_rules_if_exempt.get_or_init(build).as_ref()
    }

    fn body(&self) -> Option<&PolicyBody> {
        self.access_rules.as_deref().map(AccessRules::body)
    }

    pub(super) fn limits(&self) -> Option<&Limits> {
        self.body()?.limits.as_ref()
    }

    pub(super) fn rules(&self) -> Option<&Rules> {
        self.rules.as_ref()
    }

    pub(super) fn identity_headers(&self) -> &[HeaderName] {
        &self.identity_headers
    }

    pub(super) fn has_authentication(&self) -> bool {
        self.body().is_some_and(PolicyBody::has_authentication)
    }

    /// Returns whether an address on the allow list and credentials can replace each other.
    pub fn has_alternatives(&self) -> bool {
        self.body().is_some_and(|body| body.satisfy == Satisfy::Any && body.has_authentication())
    }

    pub(super) fn denies(&self, client: IpAddr) -> bool {
        self.deny.contains(client)
    }

    /// Returns whether the allow list has all of `clients`, or `None` if there is no allow list.
    pub(super) fn allows(&self, mut clients: impl Iterator<Item = IpAddr>) -> Option<bool> {
        let allow = self.allow.as_ref()?;
        Some(clients.all(|client| allow.contains(client)))
    }

    /// Returns whether the policy has no allow list, or one with `client`.
    pub(super) fn allow_list_admits(&self, client: IpAddr) -> bool {
        self.allow.as_ref().is_none_or(|allow| allow.contains(client))
    }

    /// Returns whether Basic credentials are hidden from exempt backends, and from later policies of other namespaces.
    /// Those of annotations are not, because ingress-nginx sends them to both.
    pub fn hides_password(&self) -> bool {
        self.name.variant == PolicyName::ROUTE_POLICY && self.body().is_some_and(|body| body.basic.is_some())
    }

    /// Returns the response of the first rule in `range` that matches as an error. Conditions read the headers from
    /// `headers_of`, and variables those of `info`.
    pub(super) fn check_rules<'h>(
        &self,
        range: Range<usize>,
        info: &RequestInfo<'_>,
        headers_of: impl Fn(usize) -> &'h HeaderMap,
    ) -> Result<(), EarlyResponse> {
        let (Some(rules), Some(body)) = (&self.rules, self.body()) else { return Ok(()) };
        let index = match rules.find(range, info, headers_of) {
            Ok(Some(index)) => index,
            Ok(None) => return Ok(()),
            Err(MatchError::Ambiguous) => return Err(EarlyResponse::AmbiguousRule),
            Err(MatchError::OverBudget(error)) => return Err(error.into()),
        };
        let rule = &body.rules[index];
        let location = rule.location.as_ref().map(|url| info.url(url));
        info.budget.check()?;
        // A 205 must have no content (RFC 9110 section 15.3.6).
        let body = rule.body.clone().or_else(|| (rule.status == 205).then(String::new));
        let content_type = rule.content_type.clone().unwrap_or_else(|| "text/plain".to_owned());
        let policy = self.name.to_string();
        Err(EarlyResponse::Rule(Box::new(RuleResponse {
            policy,
            index,
            status: rule.status,
            location,
            body,
            content_type,
        })))
    }

    /// Checks that the request can be sent to an external authorization service.
    pub(super) fn check_authorizable(&self, path: &str, body_length: Option<u64>) -> Result<(), EarlyResponse> {
        let Some(settings) = self.body().and_then(|body| body.external.as_ref()?.ext_authz.as_ref()) else {
            return Ok(());
        };
        if paths_to_authorize(path).is_none() {
            return Err(EarlyResponse::TooManyInterpretations);
        }
        if settings.body_bytes > 0 && !settings.partial_body && body_length > Some(settings.body_bytes.into()) {
            return Err(EarlyResponse::TooLargeToAuthorize(settings.body_bytes));
        }
        Ok(())
    }
}

/// Returns the headers that tell the backend who the client is.
fn identity_headers(body: &PolicyBody) -> Result<Box<[HeaderName]>, String> {
    let mut names = Vec::new();
    for method in body.authentication() {
        match method {
            Authentication::Basic(_) => {}
            Authentication::Jwt(jwt) => names.extend(jwt.claim_headers.iter().map(|(_, header)| header)),
            Authentication::Oidc(oidc) => names.extend(oidc.claim_headers.iter().map(|(_, header)| header)),
            Authentication::External(external) => {
                names.extend(external.response_headers.iter().filter(|name| changeable_header(name).is_ok()));
            }
        }
    }
    let parse = |name: &String| HeaderName::try_from(name).map_err(|_| format!("{name:?} is not a valid header name"));
    names.into_iter().map(parse).collect()
}
