//! Parses and validates the query parameters of lists and watches.

use crate::api::selector::Selector;
use crate::api::status::Failure;
use crate::kinds::Kind;

/// The options of a list or a watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) watch: bool,
    pub(crate) limit: u64,
    pub(crate) continue_token: String,
    /// Kept as text, because empty and `0` differ.
    pub(crate) version: String,
    pub(crate) version_match: String,
    pub(crate) selector: Selector,
    pub(crate) bookmarks: bool,
    pub(crate) initial_events: Option<bool>,
    pub(crate) timeout_seconds: Option<u64>,
}

/// Decodes a path segment.
pub(crate) fn decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Decodes a query string.
pub(crate) fn pairs(query: &str) -> Vec<(String, String)> {
    form_urlencoded::parse(query.as_bytes()).into_owned().collect()
}

/// Returns whether the query requests a watch.
pub(crate) fn is_watch(query: &[(String, String)]) -> bool {
    query.iter().any(|(name, value)| name == "watch" && flag(value))
}

/// Parses a boolean like kube-apiserver does.
fn flag(value: &str) -> bool {
    !matches!(value.to_ascii_lowercase().as_str(), "false" | "0")
}

impl Options {
    pub(crate) fn read(query: &[(String, String)], kind: &Kind) -> Result<Options, Failure> {
        let mut options = Options { watch: is_watch(query), ..Options::default() };
        let number = |name: &str, value: &str| {
            value.parse::<u64>().map_err(|error| Failure::bad_request(format!("{name}: {value:?}: {error}")))
        };
        for (name, value) in query {
            match name.as_str() {
                "limit" => options.limit = number(name, value)?,
                "continue" => options.continue_token.clone_from(value),
                "resourceVersion" => options.version.clone_from(value),
                "resourceVersionMatch" => options.version_match.clone_from(value),
                "labelSelector" => options.selector.read_labels(value)?,
                "fieldSelector" => options.selector.read_fields(value, kind)?,
                "allowWatchBookmarks" => options.bookmarks = flag(value),
                "sendInitialEvents" => options.initial_events = Some(flag(value)),
                "timeoutSeconds" => options.timeout_seconds = Some(number(name, value)?),
                _ => {}
            }
        }
        if options.watch {
            options.check_watch()?;
        } else {
            options.check_list()?;
        }
        Ok(options)
    }

    /// Returns the requested resourceVersion, or 0 if unset.
    pub(crate) fn version_number(&self) -> Result<u64, Failure> {
        if self.version.is_empty() {
            return Ok(0);
        }
        let number = self.version.parse::<u64>();
        number.map_err(|error| Failure::bad_request(format!("invalid resource version: {:?}: {error}", self.version)))
    }

    fn check_list(&self) -> Result<(), Failure> {
        let invalid = |field, why: &str| Err(forbidden(field, why));
        if self.initial_events.is_some() {
            return invalid("sendInitialEvents", "sendInitialEvents is forbidden for list");
        }
        match (self.version_match.as_str(), self.version.as_str()) {
            ("", _) => Ok(()),
            (_, "") => {
                invalid("resourceVersionMatch", "resourceVersionMatch is forbidden unless resourceVersion is provided")
            }
            _ if !self.continue_token.is_empty() => {
                invalid("resourceVersionMatch", "resourceVersionMatch is forbidden when continue is provided")
            }
            ("Exact", "0") => {
                let why = "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"";
                invalid("resourceVersionMatch", why)
            }
            ("Exact" | "NotOlderThan", _) => Ok(()),
            (other, _) => Err(unsupported(other)),
        }
    }

    /// Validates a watch. Without a resourceVersion, it defaults to sending initial events.
    fn check_watch(&mut self) -> Result<(), Failure> {
        let invalid = |why: &str| Err(forbidden("resourceVersionMatch", why));
        match (self.initial_events, self.version_match.as_str()) {
            (None, "") => {
                if matches!(self.version.as_str(), "" | "0") {
                    self.initial_events = Some(true);
                }
                Ok(())
            }
            (None, _) => invalid("resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"),
            (Some(_), "NotOlderThan") if !self.continue_token.is_empty() => {
                invalid("resourceVersionMatch is forbidden when continue is provided")
            }
            (Some(_), "NotOlderThan") => Ok(()),
            (Some(_), _) => invalid("sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"),
        }
    }
}

fn forbidden(field: &str, why: &str) -> Failure {
    Failure::invalid("meta.k8s.io", "ListOptions", "", field, "FieldValueForbidden", &format!("Forbidden: {why}"))
}

fn unsupported(value: &str) -> Failure {
    let why = format!("Unsupported value: {value:?}: supported values: \"Exact\", \"NotOlderThan\", \"\"");
    Failure::invalid("meta.k8s.io", "ListOptions", "", "resourceVersionMatch", "FieldValueNotSupported", &why)
}

#[cfg(test)]
mod tests {
    use super::{decode, pairs};

    #[test]
    fn percent_signs_and_pluses_are_decoded_and_broken_ones_stay() {
        assert_eq!(pairs("a%20b%2Fc+d")[0].0, "a b/c d");
        assert_eq!(decode("a+b%2"), "a+b%2");
        assert_eq!(pairs("%zz%")[0].0, "%zz%");
        let query = pairs("labelSelector=a%3Db&watch&x=");
        assert_eq!(query[0], ("labelSelector".to_owned(), "a=b".to_owned()));
        assert_eq!(query[1], ("watch".to_owned(), String::new()));
        assert_eq!(query.len(), 3);
    }
}
