//! Names the fields in which two values differ, without their values, which may be credentials.

use std::collections::BTreeSet;

use config::RouteAction;
use serde::Serialize;
use serde_json::Value;

/// The number of levels that are named below a setting. Deeper keys may be data, such as the names of headers.
const NESTING_MAX: usize = 2;
const NAMED_MAX: usize = 8;

/// Returns a list such as `hsts.enabled, tls.versions`, which is empty if the values are equal.
pub(crate) fn changed_fields(old: &impl Serialize, new: &impl Serialize) -> String {
    changed_settings(old, new, 1)
}

/// Like [`changed_fields`] for a route, whose settings are as deep as `action.forward.options.errorPages`.
pub(super) fn changed_route_fields(old: Option<&RouteAction>, new: Option<&RouteAction>) -> String {
    changed_settings(&old, &new, 4)
}

/// `depth` is the length of a setting's path. The levels above it only group settings, and may be omitted if empty.
fn changed_settings(old: &impl Serialize, new: &impl Serialize, depth: usize) -> String {
    let mut fields = Vec::new();
    let old = serde_json::to_value(old).unwrap_or_default();
    compare(&old, &serde_json::to_value(new).unwrap_or_default(), depth, &mut Vec::new(), &mut fields);
    if fields.len() > NAMED_MAX {
        let more = fields.split_off(NAMED_MAX).len();
        return format!("{} and {more} more", fields.join(", "));
    }
    fields.join(", ")
}

fn compare(old: &Value, new: &Value, depth: usize, path: &mut Vec<String>, fields: &mut Vec<String>) {
    if old == new {
        return;
    }
    let keys: BTreeSet<_> = [old, new].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys()).collect();
    let is_added_or_removed = path.len() >= depth && (old.is_null() || new.is_null());
    if keys.is_empty() || is_added_or_removed || path.len() == depth + NESTING_MAX {
        return fields.push(path.join("."));
    }
    for key in keys {
        path.push(config::text::sanitize(key, 64));
        compare(&old[key], &new[key], depth, path, fields);
        path.pop();
    }
}
