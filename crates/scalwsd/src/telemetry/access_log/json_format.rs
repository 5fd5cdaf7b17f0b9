//! Formats access log lines as JSON objects with the selected fields.

use serde::ser::{Serialize, SerializeMap, Serializer};

use super::Line;
use crate::telemetry::route_metrics::namespace_of;

/// Declares each field with its value, which is `None` where it does not apply.
macro_rules! fields {
    ($line:ident => $($name:literal: $value:expr,)*) => {
        /// The names of the JSON fields, in the order in which they are written.
        pub const FIELDS: &[&str] = &["time", $($name),*];

        impl Serialize for JsonLine<'_> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let JsonLine($line, Fields(selected)) = self;
                let mut map = serializer.serialize_map(None)?;
                // Always first, because `scalwsctl dump` recognizes the lines that it must remove by this field.
                map.serialize_entry("time", &$line.time)?;
                let mut selected = selected.iter().skip(1);
                $(if selected.next() == Some(&true) && let Some(value) = $value {
                    map.serialize_entry($name, &value)?;
                })*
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
    "bytes": Some(line.bytes),
    "request_bytes": Some(line.request_bytes),
    "duration_ms": Some(line.duration_ms),
    "upstream_ms": line.upstream_ms,
    "id": (!line.id.is_empty()).then_some(line.id),
    "namespace": line.fragment.as_deref().and_then(namespace_of),
    "fragment": line.fragment.as_deref(),
    "service": line.service,
    "member": line.member.as_deref(),
    "tries": (line.tries > 1).then_some(line.tries),
    "why": line.why,
    "complete": (!line.complete).then_some(false),
    "agent": (!line.agent.is_empty()).then_some(line.agent),
}

/// A selection of [`FIELDS`]. `time` is always written.
#[derive(Clone, Copy, Debug)]
pub struct Fields([bool; FIELDS.len()]);

impl Fields {
    /// Every field.
    pub const ALL: Fields = Fields([true; FIELDS.len()]);

    /// Selects the named fields, or all of them if there are no names.
    pub fn named(names: &[String]) -> Fields {
        Fields(std::array::from_fn(|at| names.is_empty() || names.iter().any(|name| name == FIELDS[at])))
    }
}

pub(super) struct JsonLine<'a>(pub(super) &'a Line<'a>, pub(super) &'a Fields);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_time_and_the_selected_fields_that_apply() {
        let fragment = Some("Ingress/shop/web/a.example".to_owned());
        let line = Line { status: 200, target: "/?secret", agent: "curl", fragment, ..Line::default() };
        let fields = Fields::named(&["agent", "service", "namespace", "status"].map(str::to_owned));
        assert_eq!(
            serde_json::to_string(&JsonLine(&line, &fields)).unwrap(),
            r#"{"time":"1970-01-01T00:00:00.000Z","status":200,"namespace":"shop","agent":"curl"}"#
        );
    }
}
