//! Reads the claims of a token, including nested ones.

use config::RequiredClaim;
use http::{HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::{Map, Value};

/// The payload of a token.
#[derive(Clone, Debug, Deserialize)]
pub(in crate::policy) struct Claims(Map<String, Value>);

impl Claims {
    /// Returns a claim. Dots separate the names of nested objects, unless a name itself has them.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        find(&self.0, name)
    }

    /// Returns a claim as a header value, omitting what a backend would parse as another value.
    pub(in crate::policy) fn text(&self, name: &str) -> Option<String> {
        let is_exact = |text: &&str| !text.is_empty() && config::text::header_value(text).is_ok();
        let text = match self.get(name)? {
            Value::String(text) => Some(text.as_str()).filter(is_exact)?.to_owned(),
            scalar @ (Value::Number(_) | Value::Bool(_)) => scalar.to_string(),
            Value::Array(items) => {
                let items: Vec<&str> = items.iter().map(Value::as_str).collect::<Option<_>>()?;
                items.into_iter().filter(is_exact).filter(|item| !item.contains(',')).collect::<Vec<_>>().join(",")
            }
            Value::Null | Value::Object(_) => return None,
        };
        Some(text).filter(|text| !text.is_empty())
    }

    /// Returns a header for each claim that has a value, or `None` if the values together exceed `bytes_max`.
    pub(super) fn headers(
        &self,
        names: &[(String, HeaderName)],
        bytes_max: usize,
    ) -> Option<Vec<(HeaderName, HeaderValue)>> {
        let mut headers = Vec::new();
        let mut bytes_left = bytes_max;
        for (claim, name) in names {
            let Some(Ok(value)) = self.text(claim).map(HeaderValue::try_from) else { continue };
            bytes_left = bytes_left.checked_sub(value.len())?;
            headers.push((name.clone(), value));
        }
        Some(headers)
    }

    /// Returns whether the claim is, or contains, one of the required values.
    pub(super) fn satisfy(&self, RequiredClaim { claim, values }: &RequiredClaim) -> bool {
        let is_allowed = |text: &str| values.contains(text);
        match self.get(claim) {
            // Scopes are separated by spaces (RFC 8693 section 4.2). Microsoft Entra calls the claim `scp`.
            Some(Value::String(text)) if claim == "scope" || claim == "scp" => text.split(' ').any(is_allowed),
            Some(Value::String(text)) => is_allowed(text),
            Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).any(is_allowed),
            Some(scalar @ (Value::Number(_) | Value::Bool(_))) => is_allowed(&scalar.to_string()),
            Some(Value::Null | Value::Object(_)) | None => false,
        }
    }
}

fn find<'c>(object: &'c Map<String, Value>, name: &str) -> Option<&'c Value> {
    let nested = |(dot, _)| find(object.get(&name[..dot])?.as_object()?, &name[dot + 1..]);
    object.get(name).or_else(|| name.match_indices('.').find_map(nested))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_copy_of_a_claim_counts_against_the_limit_for_headers() {
        let claims: Claims = serde_json::from_str(r#"{"sub": "alice"}"#).unwrap();
        let names = [("sub", "x-a"), ("absent", "x-b"), ("sub", "x-c")];
        let names = names.map(|(claim, name)| (claim.to_owned(), HeaderName::from_static(name)));
        assert_eq!(claims.headers(&names, 10).unwrap().len(), 2);
        assert_eq!(claims.headers(&names, 9), None);
    }
}
