//! The validating webhook turns an AdmissionReview request into its response (ADR 0083).
//!
//! The endpoint is unauthenticated, so a response depends only on the request and on [`Classes`].

mod checks;
mod classes;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use self::checks::Checked;
pub use self::classes::Classes;
use crate::model::Finding;

/// The maximum size of a request in bytes, including the previous version of the object.
pub const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The maximum number of faults, and of warnings, in a response.
pub const MESSAGES_MAX: usize = 10;
/// The maximum number of characters of a fault or warning.
const MESSAGE_CHARS_MAX: usize = 600;
/// The API server sends a UUID.
const UID_BYTES_MAX: usize = 128;

#[derive(Deserialize)]
struct AdmissionReview {
    request: Request,
}

/// An `admission.k8s.io/v1` AdmissionRequest.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    uid: String,
    operation: String,
    #[serde(default)]
    object: Value,
    #[serde(default)]
    old_object: Value,
}

/// The result of a review.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// The UID of the request.
    pub uid: String,
    /// Why the request is denied. It is allowed if this is empty.
    pub faults: Vec<String>,
    /// Problems that do not deny the request.
    pub warnings: Vec<String>,
}

impl Response {
    /// Returns the `admission.k8s.io/v1` AdmissionReview.
    pub fn to_json(&self) -> String {
        let mut response = json!({ "uid": self.uid, "allowed": self.faults.is_empty(), "warnings": self.warnings });
        if !self.faults.is_empty() {
            // With the reason Invalid, kubectl would print the causes instead of the message.
            response["status"] = json!({ "code": 400, "reason": "BadRequest", "message": self.faults.join("\n") });
        }
        json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }).to_string()
    }
}

/// Reviews a request. Returns `None` if `body` is not an AdmissionReview or exceeds [`REQUEST_BYTES_MAX`].
pub fn review(classes: &Classes, body: &[u8]) -> Option<Response> {
    if body.len() > REQUEST_BYTES_MAX {
        return None;
    }
    let Request { uid, operation, object, old_object } = serde_json::from_slice::<AdmissionReview>(body).ok()?.request;
    if uid.len() > UID_BYTES_MAX {
        return None;
    }
    // Removing a finalizer is an update.
    let is_terminating = !object["metadata"]["deletionTimestamp"].is_null();
    if is_terminating || !matches!(operation.as_str(), "CREATE" | "UPDATE") {
        return Some(Response { uid, ..Response::default() });
    }
    let Checked { faults, warnings } = checks::check(classes, object);
    let before = if faults.is_empty() { Vec::new() } else { checks::check(classes, old_object).faults };
    let (counts, counts_before) = (count_by_field(&faults), count_by_field(&before));
    let (added, kept): (Vec<_>, Vec<_>) = faults.into_iter().partition(|fault| {
        let field = without_indices(&fault.field);
        counts.get(&field) > counts_before.get(&field)
    });
    Some(Response { uid, faults: messages(added), warnings: messages(kept.into_iter().chain(warnings)) })
}

/// Messages cannot be compared: they quote only the first invalid entry of a list, so a partial fix changes them.
fn count_by_field(faults: &[Finding]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for fault in faults {
        *counts.entry(without_indices(&fault.field)).or_default() += 1;
    }
    counts
}

/// Removes the list indices from a field path, because inserting a rule moves the faults after it.
fn without_indices(field: &str) -> String {
    let parts = field.split_inclusive('[').map(|part| match part.split_once(']') {
        Some((index, rest)) if index.bytes().all(|byte| byte.is_ascii_digit()) => rest,
        _ => part,
    });
    parts.collect()
}

fn messages(findings: impl IntoIterator<Item = Finding>) -> Vec<String> {
    let findings = findings.into_iter().take(MESSAGES_MAX);
    findings.map(|finding| config::text::sanitize(&finding.to_string(), MESSAGE_CHARS_MAX)).collect()
}
