//! Defines the typed result of converting one snippet, and the context in which it is converted.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::parse::Directive;
use crate::migrate::ingress::NginxIngress;

/// Where ingress-nginx inserts a snippet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Context {
    /// The `http` block.
    Http,
    /// The `server` block of a host, before its locations.
    Server,
    /// The location of each path.
    Location,
    /// The location that calls the `auth-url` service.
    Auth,
}

#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) context: Context,
    /// `None` for a snippet in the ConfigMap.
    pub(super) ingress: Option<&'a NginxIngress>,
    /// The directives that the owner chose to drop, each with an optional `*` at the end.
    pub(super) omitted: &'a [String],
}

impl Scope<'_> {
    /// Returns an annotation of the Ingress, or `""`.
    pub(super) fn annotation(&self, name: &str) -> &str {
        self.ingress.map_or("", |ingress| ingress.value(name))
    }
}

/// A rule of a RoutePolicy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) when: Vec<Value>,
    /// An object with the key `respond` or `redirect`.
    pub(super) action: Value,
}

impl Rule {
    pub(super) fn status(when: Vec<Value>, status: u16) -> Rule {
        Rule { when, action: json!({ "respond": { "statusCode": status } }) }
    }

    /// Returns whether the rule responds with an error status.
    pub(super) fn denies(&self) -> bool {
        self.action["respond"]["statusCode"].as_u64().is_some_and(|status| status >= 400)
    }

    pub(super) fn into_value(mut self) -> Value {
        if !self.when.is_empty() {
            self.action["when"] = self.when.into();
        }
        self.action
    }
}

/// Inverts a condition of a rule.
pub(super) fn not(mut condition: Value) -> Value {
    if let Some(fields) = condition.as_object_mut()
        && fields.remove("not").is_none()
    {
        fields.insert("not".to_owned(), true.into());
    }
    condition
}

/// An `allow` or `deny` directive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AccessEntry {
    pub(super) allows: bool,
    /// `None` for `all`.
    pub(super) range: Option<String>,
}

/// How a response header changes, in the order in which nginx applies the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    /// `proxy_hide_header`.
    Hide,
    /// `more_set_headers` and `more_clear_headers`. An empty value removes the header.
    Set,
    /// `expires`, which replaces the header of successful responses.
    SetOnSuccess,
    /// `add_header`.
    Add { always: bool },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResponseHeader {
    pub(super) operation: Operation,
    pub(super) name: String,
    pub(super) value: String,
}

/// Request headers by lowercase name, as the name and the value. An empty value removes the header.
pub(super) type RequestHeaders = BTreeMap<String, (String, String)>;

/// How a `location` matches, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Modifier {
    /// `=`.
    Exact,
    /// `^~`.
    PreferredPrefix,
    /// `~` and `~*`.
    Regex,
    Prefix,
}

/// A `location` that responds to every request itself.
#[derive(Clone, Debug)]
pub(super) struct Location {
    pub(super) directive: Directive,
    pub(super) modifier: Modifier,
    /// The path or regex.
    pub(super) path: String,
    /// Each has the location's path as its first condition.
    pub(super) rules: Vec<Rule>,
}

/// The effects of a snippet.
#[derive(Clone, Debug, Default)]
pub(super) struct Conversion {
    /// From `limit_except`, `if`, `return` and `rewrite`, in order.
    pub(super) rules: Vec<Rule>,
    pub(super) locations: Vec<Location>,
    pub(super) access: Vec<AccessEntry>,
    pub(super) request_headers: RequestHeaders,
    pub(super) auth_request_headers: RequestHeaders,
    pub(super) response_headers: Vec<ResponseHeader>,
    /// Annotations to add to the Ingress, by name without the prefix.
    pub(super) annotations: BTreeMap<&'static str, String>,
    /// Changes that clients or backends may notice.
    pub(super) differences: BTreeSet<String>,
    /// Directives that had no effect in ingress-nginx, although they appear to.
    pub(super) notes: BTreeSet<String>,
}

impl Conversion {
    pub(super) fn changes_headers(&self) -> bool {
        !(self.request_headers.is_empty() && self.auth_request_headers.is_empty() && self.response_headers.is_empty())
    }

    /// Returns whether two `server-snippet`s pass the same headers and address list on to their locations.
    pub(super) fn inherits_like(&self, other: &Conversion) -> bool {
        (&self.access, &self.request_headers, &self.response_headers)
            == (&other.access, &other.request_headers, &other.response_headers)
    }

    /// Returns whether the snippet can respond to a request.
    pub(super) fn responds(&self) -> bool {
        !(self.rules.is_empty() && self.locations.is_empty() && self.access.is_empty())
    }
}
