//! Formats access log lines as JSON objects with the selected fields.

use std::collections::BTreeMap;

use http::HeaderName;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::{Line, milliseconds, truncate};
use crate::telemetry::route_metrics::namespace_of;
use crate::telemetry::{FailedAttempt, GrpcStatus};

/// Declares each field with its value, which is `None` where it does not apply.
macro_rules! fields {
    ($line:ident => $($name:literal: $value:expr,)*) => {
        /// The names of the JSON fields, in the order in which they are written.
        pub const FIELDS: &[&str] = &["time", $($name),*];

        impl Serialize for JsonLine<'_> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let JsonLine($line, Fields { selected, headers }) = self;
                let mut map = serializer.serialize_map(None)?;
                // Always first, because `scalwsctl dump` recognizes the lines that it must remove by this field.
                map.serialize_entry("time", &$line.time)?;
                let mut selected = selected.iter().skip(1);
                $(if selected.next() == Some(&true) && let Some(value) = $value {
                    map.serialize_entry($name, &value)?;
                })*
                let headers = present(headers, $line);
                if !headers.is_empty() {
                    map.serialize_entry("headers", &headers)?;
                }
                map.end()
            }
        }
    };
}

fields! { line =>
    "client": line.client,
    "peer": line.peer,
    "port": Some(line.port),
    "protocol": Some(line.protocol),
    "tls": Some(line.tls),
    "method": Some(line.method),
    "host": Some(line.host),
    "target": Some(line.target),
    "status": Some(line.status),
    "grpc_status": line.grpc_status.map(GrpcStatus::name),
    "bytes": Some(line.bytes),
    "request_bytes": Some(line.request_bytes),
    "duration_ms": Some(line.duration_ms),
    "upstream_ms": line.upstream_ms,
    "id": (!line.id.is_empty()).then_some(line.id),
    "subject": line.subject,
    "namespace": line.fragment.as_deref().and_then(namespace_of),
    "fragment": line.fragment.as_deref(),
    "service": line.service,
    "member": line.member.as_deref(),
    "tries": (line.tries > 1).then_some(line.tries),
    "earlier_attempts": (!line.earlier_attempts.is_empty()).then_some(line.earlier_attempts),
    "reason": line.reason,
    "why": line.why,
    "complete": (!line.complete).then_some(false),
    "agent": (!line.agent.is_empty()).then_some(line.agent),
}

/// The fields have the names that a line uses for the last attempt.
impl Serialize for FailedAttempt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("member", &self.member)?;
        map.serialize_entry("status", &self.status.as_u16())?;
        map.serialize_entry("duration_ms", &milliseconds(self.duration))?;
        if let Some(reason) = self.reason {
            map.serialize_entry("reason", reason.code())?;
        }
        map.serialize_entry("why", &self.why)?;
        map.end()
    }
}

/// Returns the chosen headers that a request has.
fn present<'a>(names: &'a [HeaderName], line: &Line<'_>) -> BTreeMap<&'a str, String> {
    let pairs = names.iter().zip(line.headers).filter_map(|(name, value)| Some((name.as_str(), value.as_ref()?)));
    pairs.map(|(name, value)| (name, truncate(&String::from_utf8_lossy(value.as_bytes())).to_owned())).collect()
}

/// A selection of [`FIELDS`], and further request headers. `time` is always written.
#[derive(Clone, Debug)]
pub struct Fields {
    selected: [bool; FIELDS.len()],
    pub(super) headers: Vec<HeaderName>,
}

impl Fields {
    /// Every field, and no header.
    pub const ALL: Fields = Fields { selected: [true; FIELDS.len()], headers: Vec::new() };

    /// Selects the named fields, or all of them if there are no names.
    pub fn named(names: &[String], headers: &[HeaderName]) -> Fields {
        let selected = std::array::from_fn(|at| names.is_empty() || names.iter().any(|name| name == FIELDS[at]));
        Fields { selected, headers: headers.to_vec() }
    }
}

pub(super) struct JsonLine<'a>(pub(super) &'a Line<'a>, pub(super) &'a Fields);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_time_and_the_selected_fields_that_apply() {
        let fragment = Some("Ingress/shop/web/a.example".to_owned());
        let headers = &[None, Some(http::HeaderValue::from_static("a\"b"))];
        let line = Line { status: 200, target: "/?secret", agent: "curl", fragment, headers, ..Line::default() };
        let names = ["x-absent", "x-team"].map(HeaderName::from_static);
        let fields = Fields::named(&["agent", "service", "namespace", "status"].map(str::to_owned), &names);
        assert_eq!(
            serde_json::to_string(&JsonLine(&line, &fields)).unwrap(),
            r#"{"time":"1970-01-01T00:00:00.000Z","status":200,"namespace":"shop","agent":"curl","headers":{"x-team":"a\"b"}}"#
        );
    }
}
