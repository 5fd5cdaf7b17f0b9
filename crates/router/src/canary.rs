//! Selects the requests for a canary by header, cookie and weight.

use config::{CanaryHeader, OverBudget, Pattern};

use crate::RequestInfo;

/// The destination of a request on a route with a canary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CanaryDecision {
    /// To the shares of the route.
    Main,
    /// To the canary.
    Canary,
    /// The caller chooses at random.
    Weighted {
        /// The numerator of the canary's probability.
        weight: u32,
        /// The denominator.
        total: u32,
    },
}

/// A compiled [`config::CanaryRule`]. The caller handles the affinity cookie, which takes precedence.
#[derive(Clone, Debug)]
pub struct CanaryRule {
    rule: config::CanaryRule,
    pattern: Option<Pattern>,
}

impl CanaryRule {
    /// Compiles the rule.
    ///
    /// # Errors
    /// Fails if the header regex is invalid.
    pub fn new(rule: &config::CanaryRule) -> Result<CanaryRule, String> {
        let pattern = match &rule.header {
            Some((_, CanaryHeader::Pattern(text))) => Some(Pattern::anywhere(text)?),
            _ => None,
        };
        Ok(CanaryRule { rule: rule.clone(), pattern })
    }

    /// Evaluates the header, the cookie and the weight, in that order.
    ///
    /// # Errors
    /// Fails if the request's budget is spent.
    pub fn decide(&self, request: &RequestInfo<'_>) -> Result<CanaryDecision, OverBudget> {
        let by_cookie = || always_or_never(request.cookies(self.rule.cookie.as_ref()?).next()?.as_bytes());
        Ok(self.by_header(request)?.or_else(by_cookie).unwrap_or(match (self.rule.weight, self.rule.total) {
            (0, _) => CanaryDecision::Main,
            (weight, total) if weight >= total => CanaryDecision::Canary,
            (weight, total) => CanaryDecision::Weighted { weight, total },
        }))
    }

    fn by_header(&self, request: &RequestInfo<'_>) -> Result<Option<CanaryDecision>, OverBudget> {
        let Some((name, wanted)) = &self.rule.header else { return Ok(None) };
        let Some(value) = request.headers.get(name).map(|value| value.as_bytes()) else { return Ok(None) };
        let matches = match (wanted, &self.pattern) {
            (_, Some(pattern)) => pattern.is_match(value, request.budget)?,
            (CanaryHeader::Value(wanted), None) => value == wanted.as_bytes(),
            (_, None) => return Ok(always_or_never(value)),
        };
        Ok(matches.then_some(CanaryDecision::Canary))
    }
}

fn always_or_never(value: &[u8]) -> Option<CanaryDecision> {
    match value {
        b"always" => Some(CanaryDecision::Canary),
        b"never" => Some(CanaryDecision::Main),
        _ => None,
    }
}
