//! Compares the access control of two routes.

use std::sync::Arc;

use config::{PolicyBody, PolicyName};

/// The checks of one policy that can deny a request. Equal values admit the same requests.
#[derive(Debug, PartialEq, Eq)]
pub struct AccessRules {
    body: PolicyBody,
    /// Set if the policy has limits, because each policy has its own counters.
    counters: Option<PolicyName>,
}

impl AccessRules {
    /// Returns the rules of a policy, or `None` if it admits every request.
    pub fn of(name: &PolicyName, body: &PolicyBody) -> Option<Arc<AccessRules>> {
        let body = PolicyBody { cors: None, request_headers: None, response_headers: Vec::new(), ..body.clone() };
        let counters = body.limits.as_ref().map(|_| name.clone());
        let is_open = body == PolicyBody { satisfy: body.satisfy, ..PolicyBody::default() };
        (!is_open).then(|| Arc::new(AccessRules { body, counters }))
    }

    /// Returns the policy without the settings that deny nothing.
    pub fn body(&self) -> &PolicyBody {
        &self.body
    }
}

/// What a route requires of a request.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// Whether plain HTTP is redirected to HTTPS.
    pub to_https: bool,
    /// Whether connections without TLS get 403.
    pub tls_only: bool,
    /// The rules of the route's policies, all of which must pass.
    pub rules: Vec<Arc<AccessRules>>,
    /// Whether the route responds to every CORS preflight itself.
    pub answers_preflights: bool,
}

impl Access {
    /// Returns whether every check of `other` is also one of `self`.
    pub(crate) fn includes(&self, other: &Access) -> bool {
        (self.to_https || !other.to_https)
            && (self.tls_only || !other.tls_only)
            && other.rules.iter().all(|rules| self.rules.contains(rules))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(yaml: &str) -> Option<Arc<AccessRules>> {
        let name = PolicyName { namespace: "t".into(), name: "p".into(), variant: String::new() };
        AccessRules::of(&name, &serde_saphyr::from_str(yaml).unwrap())
    }

    #[test]
    fn settings_that_deny_nothing_are_not_access_rules() {
        let request_headers = format!("requestHeaders: {}", "a".repeat(64));
        for setting in ["satisfy: any", &request_headers, "responseHeaders: [{name: x-a, value: [{text: a}]}]"] {
            assert_eq!(rules(setting), None, "{setting}");
            assert!(rules(&format!("{setting}\ndeny: [192.0.2.0/24]")).is_some(), "{setting}");
        }
    }
}
