//! Changes the headers of a message. Every configured change goes through [`HeaderEdits`].

use http::header::{COOKIE, HeaderMap, HeaderName, HeaderValue};

use super::{is_controlled, parse_name, value_memory};

/// The header changes of one source, such as a filter, a policy or an authentication service.
///
/// Many applications take `X_User` for `X-User` (RFC 3875 section 4.1.18). Changing a request header therefore removes
/// the aliases that the request had before.
#[derive(Clone, Default)]
pub struct HeaderEdits(Vec<(HeaderName, Edit)>);

#[derive(Clone)]
enum Edit {
    Remove,
    Set(HeaderValue),
    Add(HeaderValue),
}

/// Omits the values, which may be credentials.
impl std::fmt::Debug for HeaderEdits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}

impl HeaderEdits {
    /// Parses configured changes, which apply in the order remove, set, add.
    ///
    /// # Errors
    /// Fails if a name or value is invalid.
    pub fn compile(changes: &config::HeaderChanges) -> Result<HeaderEdits, String> {
        let value = |name: &str, text: &str| {
            HeaderValue::from_str(text).map_err(|_| format!("header {name:?} has an invalid value"))
        };
        let mut edits = HeaderEdits::default();
        for text in &changes.remove {
            edits.remove(parse_name(text)?);
        }
        for (header, text) in &changes.set {
            edits.set(parse_name(header)?, Some(value(header, text)?));
        }
        for (header, text) in &changes.add {
            edits.add(parse_name(header)?, value(header, text)?);
        }
        edits.0.shrink_to_fit();
        Ok(edits)
    }

    /// Returns the edits that remove these headers.
    pub fn removing<'a>(names: impl IntoIterator<Item = &'a HeaderName>) -> HeaderEdits {
        HeaderEdits(names.into_iter().map(|name| (name.clone(), Edit::Remove)).collect())
    }

    /// Returns the edits that replace headers with these values. A name may have several.
    pub fn replacing(headers: &[(HeaderName, HeaderValue)]) -> HeaderEdits {
        let mut edits = HeaderEdits::removing(headers.iter().map(|(name, _)| name));
        for (name, value) in headers {
            edits.add(name.clone(), value.clone());
        }
        edits
    }

    /// Removes all values of a header.
    pub fn remove(&mut self, name: HeaderName) {
        self.0.push((name, Edit::Remove));
    }

    /// Replaces all values of a header. `None` removes them.
    pub fn set(&mut self, name: HeaderName, value: Option<HeaderValue>) {
        self.0.push((name, value.map_or(Edit::Remove, Edit::Set)));
    }

    /// Appends a value to a header.
    pub fn add(&mut self, name: HeaderName, value: HeaderValue) {
        self.0.push((name, Edit::Add(value)));
    }

    /// Returns the names of the headers that are changed.
    pub fn names(&self) -> impl Iterator<Item = &HeaderName> {
        self.0.iter().map(|(name, _)| name)
    }

    /// Returns the memory of the values in bytes.
    pub(crate) fn memory(&self) -> u64 {
        let sizes = self.0.iter().map(|(_, edit)| match edit {
            Edit::Remove => 0,
            Edit::Set(value) | Edit::Add(value) => value_memory(value),
        });
        sizes.sum()
    }

    /// Changes the headers of a request: removes the aliases, and then applies the edits in order.
    pub fn apply(&self, headers: &mut HeaderMap) {
        if self.0.is_empty() {
            return;
        }
        // Editing `content_length` or `x_real_ip` must not remove the proxy's own header.
        remove_where(headers, |other| self.names().any(|name| is_alias(other, name)) && !is_controlled(other));
        self.apply_exact(headers);
    }

    /// Applies the edits in order and keeps aliases. This is for responses, whose readers do not conflate names.
    pub fn apply_exact(&self, headers: &mut HeaderMap) {
        for (name, edit) in &self.0 {
            match edit {
                Edit::Remove => drop(headers.remove(name)),
                Edit::Set(value) => drop(headers.insert(name, value.clone())),
                Edit::Add(value) => {
                    headers.append(name, value.clone());
                    if name == COOKIE {
                        join_cookies(headers);
                    }
                }
            }
        }
    }
}

/// Normalizes a byte of a header name as CGI does, which conflates punctuation (RFC 3875 section 4.1.18).
pub(super) fn cgi_byte(byte: u8) -> u8 {
    if byte.is_ascii_alphanumeric() { byte } else { b'-' }
}

/// Returns whether two names differ, but only in their punctuation.
fn is_alias(one: &str, other: &HeaderName) -> bool {
    let other = other.as_str();
    one.len() == other.len() && one != other && one.bytes().map(cgi_byte).eq(other.bytes().map(cgi_byte))
}

/// Returns the value of a request header, unless it is empty or a backend could read another one instead.
pub(crate) fn only_value<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h HeaderValue> {
    let is_same = |other: &HeaderName| other == name || is_alias(name, other);
    let count = headers.iter().filter(|(other, _)| is_same(other)).count();
    headers.get(name).filter(|value| count == 1 && !value.is_empty())
}

pub(crate) fn remove_where(headers: &mut HeaderMap, unwanted: impl Fn(&str) -> bool) {
    let names: Vec<HeaderName> = headers.keys().filter(|name| unwanted(name.as_str())).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

/// HTTP/2 clients may split `Cookie`, but many applications read only one value (RFC 9113 section 8.2.3).
pub(super) fn join_cookies(headers: &mut HeaderMap) {
    let lines = headers.get_all(COOKIE);
    if lines.iter().nth(1).is_some()
        && let Ok(line) = lines.iter().map(HeaderValue::as_bytes).collect::<Vec<_>>().join(&b"; "[..]).try_into()
    {
        headers.insert(COOKIE, line);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn compile(changes: Value) -> Result<HeaderEdits, String> {
        HeaderEdits::compile(&serde_json::from_value(changes).unwrap())
    }

    /// Returns the headers after the changes as `name=value`, sorted by name.
    fn edited(changes: Value, before: &str) -> String {
        let pairs = before.split(' ').filter_map(|pair| pair.split_once('='));
        let mut headers: HeaderMap =
            pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        compile(changes).unwrap().apply(&mut headers);
        let mut after: Vec<_> = headers.iter().collect();
        after.sort_by_key(|(name, _)| name.as_str());
        after.iter().map(|(name, value)| format!("{name}={}", value.to_str().unwrap())).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn changes_remove_then_set_then_add() {
        let changes = json!({"remove": ["a", "b"], "set": [["b", "1"], ["c", "2"]], "add": [["c", "3"]]});
        assert_eq!(edited(changes, "a=x b=x c=x c=y"), "b=1 c=2 c=3");
    }

    #[test]
    fn invalid_names_and_values_are_rejected() {
        assert!(compile(json!({"remove": ["a b"]})).is_err());
        assert!(compile(json!({"set": [["a", "x\r\ny: z"]]})).is_err());
    }

    #[test]
    fn every_edit_removes_the_aliases_that_the_message_had() {
        let before = "a-b=old a.b=old a_b=old ab=old";
        assert_eq!(edited(json!({"remove": ["a-b"]}), before), "ab=old");
        assert_eq!(edited(json!({"set": [["a_b", "new"]]}), before), "a_b=new ab=old");
        assert_eq!(edited(json!({"add": [["a-b", "new"]]}), before), "a-b=old a-b=new ab=old");
    }

    #[test]
    fn one_source_may_set_two_spellings() {
        assert_eq!(edited(json!({"set": [["a-b", "1"], ["a_b", "2"]]}), "a-b=old"), "a-b=1 a_b=2");
    }

    #[test]
    fn editing_an_alias_keeps_a_header_that_the_proxy_controls() {
        for name in ["content-length", "x-forwarded-proto", "x-real-ip", "x-request-id", "ssl-client-verify"] {
            let header = format!("{name}=1");
            assert_eq!(edited(json!({"remove": [name.replace('-', "_")]}), &header), header);
        }
        // A trusted proxy may have passed this on from its client.
        assert_eq!(edited(json!({"remove": ["x_forwarded_user"]}), "x-forwarded-user=1"), "");
    }

    #[test]
    fn a_response_keeps_the_aliases() {
        let mut headers = HeaderMap::from_iter([(http::header::CONTENT_TYPE, HeaderValue::from_static("text/plain"))]);
        compile(json!({"set": [["content_type", "1"]]})).unwrap().apply_exact(&mut headers);
        assert_eq!(headers.len(), 2);
    }
}
