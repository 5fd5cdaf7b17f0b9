//! Responds to the requests that match a rule of a policy.

use bytes::Bytes;
use config::UrlTemplate;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use router::{MatchError, RequestInfo};

use super::{Denial, Reason};
use crate::protocol::final_status;
use crate::resource::Fault;

/// The runtime form of a list of [`config::Rule`]s.
#[derive(Debug)]
pub(super) struct Rules {
    conditions: router::Rules,
    responses: Box<[RuleResponse]>,
}

#[derive(Debug)]
struct RuleResponse {
    status: StatusCode,
    location: Option<UrlTemplate>,
    /// The body and its content type.
    body: Option<(Bytes, HeaderValue)>,
    /// For the access log.
    why: String,
}

impl Rules {
    pub(super) fn build(name: &config::PolicyName, rules: &[config::Rule]) -> Result<Rules, Fault> {
        let response = |(index, rule): (usize, &config::Rule)| -> Result<RuleResponse, String> {
            let content_type = HeaderValue::from_str(rule.content_type.as_deref().unwrap_or("text/plain"))
                .map_err(|_| format!("rules[{index}].contentType: invalid header value"))?;
            // A 205 must have no content (RFC 9110 section 15.3.6).
            let body = rule.body.clone().or_else(|| (rule.status == 205).then(String::new));
            Ok(RuleResponse {
                status: final_status(rule.status)?,
                location: rule.location.clone(),
                body: body.map(|body| (body.into(), content_type)),
                why: format!("rules[{index}] of the policy {name} matched"),
            })
        };
        let responses = rules.iter().enumerate().map(response).collect::<Result<_, _>>().map_err(Fault::invalid)?;
        Ok(Rules { conditions: router::Rules::new(rules).map_err(Fault::invalid)?, responses })
    }

    /// Returns the response of the first rule that matches as an error.
    pub(super) fn check(&self, info: &RequestInfo<'_>) -> Result<(), Denial> {
        let bad_request = |why| Denial::new(Reason::Rule, StatusCode::BAD_REQUEST, why);
        let found = self.conditions.find(info).map_err(|error| match error {
            MatchError::Ambiguous => bad_request("the path or method is ambiguous and could bypass a rule"),
            MatchError::OverBudget(error) => error.into(),
        })?;
        let Some(response) = found.and_then(|index| self.responses.get(index)) else { return Ok(()) };
        let mut denial = Denial::new(Reason::Rule, response.status, response.why.clone());
        if let Some(url) = &response.location {
            let location = info.url(url).try_into().map_err(|_| bad_request("the redirect location is invalid"))?;
            denial.headers.push((LOCATION, location));
        }
        if let Some((body, content_type)) = &response.body {
            denial.headers.push((CONTENT_TYPE, content_type.clone()));
            denial.body = Some(body.clone());
        }
        Err(denial)
    }
}
