//! Selects the requests for a canary by header, cookie and weight.

use config::{CanaryHeader, Pattern};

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
    pub fn decide(&self, request: &RequestInfo<'_>) -> CanaryDecision {
        let by_cookie = || always_or_never(request.cookies(self.rule.cookie.as_ref()?).next()?.as_bytes());
        self.by_header(request).or_else(by_cookie).unwrap_or(match (self.rule.weight, self.rule.total) {
            (0, _) => CanaryDecision::Main,
            (weight, total) if weight >= total => CanaryDecision::Canary,
            (weight, total) => CanaryDecision::Weighted { weight, total },
        })
    }

    fn by_header(&self, request: &RequestInfo<'_>) -> Option<CanaryDecision> {
        let (name, wanted) = self.rule.header.as_ref()?;
        let value = request.headers.get(name)?.as_bytes();
        match wanted {
            CanaryHeader::AlwaysOrNever => always_or_never(value),
            CanaryHeader::Value(wanted) => (value == wanted.as_bytes()).then_some(CanaryDecision::Canary),
            CanaryHeader::Pattern(_) => self.pattern.as_ref()?.is_match(value).then_some(CanaryDecision::Canary),
        }
    }
}

fn always_or_never(value: &[u8]) -> Option<CanaryDecision> {
    match value {
        b"always" => Some(CanaryDecision::Canary),
        b"never" => Some(CanaryDecision::Main),
        _ => None,
    }
}
