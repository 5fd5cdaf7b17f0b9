//! Decodes the bytes of a manifest file into one outcome per object.
//!
//! The file is split at `---` and between JSON objects first, so that a syntax error affects only its own document.

use std::convert::identity;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use config::ObjectRef;
use serde::de::IgnoredAny;
use serde_json::Value;
use translate::{DecodeError, Object, ObjectKind};
use zeroize::Zeroizing;

use crate::packed::Packed;
use crate::yaml;
use crate::{MAX_FILE_BYTES, MAX_FILE_OBJECTS, ManifestError};

/// One object in a file, or one invalid document.
#[derive(Clone, Debug)]
pub struct Document {
    /// The 1-based document number. Items of one list share it.
    pub number: usize,
    /// The 1-based line where the document starts.
    pub line: usize,
    /// The decoding result.
    pub outcome: Outcome,
}

impl Document {
    /// Returns whether the document is of `kind`, or too malformed to rule that out.
    pub(crate) fn may_be(&self, kind: ObjectKind) -> bool {
        match &self.outcome {
            Outcome::Object(object) => object.kind() == kind,
            Outcome::Refused { object, .. } => object.as_ref().is_none_or(|object| object.kind == kind),
            Outcome::Ignored { .. } => false,
        }
    }
}

/// The result of decoding one object.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// An object that an API server would admit.
    Object(Arc<Object>),
    /// An object of an unsupported kind.
    Ignored {
        /// Its kind.
        kind: String,
        /// Set for Gateway API kinds, which get a finding because users expect them to be served.
        expected: Option<Box<ObjectRef>>,
    },
    /// A document that an API server would reject.
    Refused {
        /// The object, if it could be identified.
        object: Option<Box<ObjectRef>>,
        /// The cause and fix. Never contains Secret values.
        message: String,
    },
}

/// The message for a document whose parsing panicked, which is always a bug.
pub const PANIC_MESSAGE: &str = "internal error while parsing this document; please report this bug";

/// Returns the text of a file as kubectl reads it: UTF-8, or UTF-16 after a byte order mark. An invalid byte becomes
/// U+FFFD. The text is zeroed on drop because it may contain keys.
pub fn text(bytes: &[u8]) -> Zeroizing<String> {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    Zeroizing::new(text.into_owned())
}

/// Decodes every document in a file.
///
/// Panics are caught per document, because the file would otherwise crash the process again after every restart.
pub fn documents(bytes: &[u8]) -> Vec<Document> {
    let whole = |error: ManifestError| {
        let outcome = Outcome::Refused { object: None, message: error.to_string() };
        vec![Document { number: 1, line: 1, outcome }]
    };
    if bytes.len() > MAX_FILE_BYTES {
        return whole(ManifestError::TooLong { bytes: bytes.len() as u64 });
    }
    let text = text(bytes);
    let chunks = chunks(&text);
    let too_many = |objects| whole(ManifestError::TooManyObjects { objects });
    if chunks.len() > MAX_FILE_OBJECTS {
        return too_many(chunks.len());
    }
    let mut documents = Vec::with_capacity(chunks.len());
    for (index, (line, chunk)) in chunks.into_iter().enumerate() {
        let number = index + 1;
        // The closure shares no mutable state.
        let outcomes = catch_unwind(AssertUnwindSafe(|| outcomes(chunk, line, text.len())))
            .unwrap_or_else(|_| vec![Outcome::Refused { object: None, message: PANIC_MESSAGE.to_owned() }]);
        documents.extend(outcomes.into_iter().map(|outcome| Document { number, line, outcome }));
        if documents.len() > MAX_FILE_OBJECTS {
            return too_many(documents.len());
        }
    }
    documents
}

/// One document of a file, parsed but not decoded.
#[derive(Debug)]
pub struct RawDocument<'a> {
    /// The 1-based line where the document starts.
    pub line: usize,
    /// The source, which may contain keys.
    pub text: &'a str,
    /// The value of the document, or the items of a list.
    pub values: Result<Vec<Packed>, ManifestError>,
}

impl RawDocument<'_> {
    /// Unpacks the values one at a time. An invalid document has none.
    pub fn unpacked(&self) -> impl Iterator<Item = Value> {
        self.values.iter().flatten().map(Packed::value)
    }
}

/// Parses each document in the [`text`] of a file, whether or not it is a manifest.
pub fn raw_documents(file: &str) -> Vec<RawDocument<'_>> {
    let parse = |(line, text)| {
        let values =
            yaml::values(text, file.len(), |value| Packed::new(&value)).map_err(|error| offset_line(error, line));
        RawDocument { line, text, values }
    };
    chunks(file).into_iter().map(parse).collect()
}

/// Parses a file into undecoded objects of any kind, with one error per invalid document.
pub fn values(bytes: &[u8]) -> Vec<Result<Value, ManifestError>> {
    let flatten = |document: RawDocument<'_>| match document.values {
        Ok(values) => values.iter().map(|packed| Ok(packed.value())).collect(),
        Err(error) => vec![Err(error)],
    };
    raw_documents(&text(bytes)).into_iter().flat_map(flatten).collect()
}

fn outcomes(chunk: &str, line: usize, file_len: usize) -> Vec<Outcome> {
    #[cfg(test)]
    assert!(!chunk.contains(tests::PANICS), "injected panic");
    let error = match yaml::values(chunk, file_len, identity) {
        Ok(values) if values.len() > MAX_FILE_OBJECTS => ManifestError::TooManyObjects { objects: values.len() },
        Ok(values) => return values.into_iter().map(decode).collect(),
        Err(error) => offset_line(error, line),
    };
    vec![Outcome::Refused { object: None, message: error.to_string() }]
}

/// Splits a file into its documents that are not blank, each with its starting line.
fn chunks(file: &str) -> Vec<(usize, &str)> {
    let mut chunks = Vec::new();
    for (mut line, mut rest) in split_at_markers(file) {
        while let Some((object, next)) = split_json_stream(rest) {
            chunks.push((line, object));
            line += object.matches('\n').count();
            rest = next;
        }
        if !is_blank(rest) {
            chunks.push((line, rest));
        }
    }
    chunks
}

/// Splits off the first of several JSON objects in a row, as `jq '.items[]'` prints them.
fn split_json_stream(text: &str) -> Option<(&str, &str)> {
    if !text.trim_ascii_start().starts_with('{') {
        return None;
    }
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    stream.next()?.ok()?;

    let next = text.get(stream.byte_offset()..)?.trim_ascii_start();
    if next.starts_with('{') { text.split_at_checked(text.len() - next.len()) } else { None }
}

/// Splits a file into YAML documents with their starting lines (YAML 1.2, section 9.1.4). `---` at the start of a line
/// is always a marker, even inside a scalar (section 9.1.2).
fn split_at_markers(text: &str) -> Vec<(usize, &str)> {
    let mut out = Vec::new();
    let mut start = 0;
    let mut start_line = 1;
    let mut offset = 0;
    let mut follows_marker = false;
    for (index, line) in text.split_inclusive('\n').enumerate() {
        let marker = strip_bom(line)
            .strip_prefix("---")
            .is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n']));
        // Files that were joined with `---` have their byte order marks after the markers.
        let begins_file = follows_marker && line.starts_with('\u{feff}');
        follows_marker = marker;
        if (marker || begins_file) && offset > start {
            out.push((start_line, strip_bom(&text[start..offset])));
            start = offset;
            start_line = index + 1;
        }
        offset += line.len();
    }
    out.push((start_line, strip_bom(&text[start..])));
    out
}

/// Strips a byte order mark. Concatenated files may have one before each document (YAML 1.2, section 5.2).
fn strip_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// Returns whether a document contains only comments, directives and markers.
fn is_blank(chunk: &str) -> bool {
    // A carriage return alone also ends a comment (YAML 1.2, section 5.4).
    chunk.split(['\n', '\r']).all(|line| {
        let line = line.trim();
        line.is_empty() || line == "---" || line == "..." || line.starts_with('#') || line.starts_with('%')
    })
}

fn offset_line(error: ManifestError, first_line: usize) -> ManifestError {
    match error {
        ManifestError::Syntax { line, column, cause } if line > 0 => {
            ManifestError::Syntax { line: line + first_line as u64 - 1, column, cause }
        }
        other => other,
    }
}

/// Decodes one object as an API server would.
pub fn decode(value: Value) -> Outcome {
    let object = reference(&value).map(Box::new);
    let kind = value.get("kind").and_then(Value::as_str).unwrap_or_default().to_owned();
    match Object::from_value(value) {
        Ok(object) => Outcome::Object(Arc::new(object)),
        Err(DecodeError::UnknownKind { api_version, .. }) if !kind.is_empty() => {
            let expected = if api_version.starts_with(GATEWAY_API) { object } else { None };
            Outcome::Ignored { kind, expected }
        }
        Err(error) => Outcome::Refused { object, message: error.to_string() },
    }
}

/// The `apiVersion` prefix of the Gateway API.
const GATEWAY_API: &str = "gateway.networking.k8s.io/";

const CLUSTER_SCOPED: [&str; 3] = ["IngressClass", "GatewayClass", "Namespace"];

/// Extracts the kind, namespace and name from a possibly invalid object.
fn reference(value: &Value) -> Option<ObjectRef> {
    let kind = value.get("kind")?.as_str()?;
    let metadata = value.get("metadata")?;
    let name = metadata.get("name")?.as_str()?;
    let namespace = match metadata.get("namespace") {
        _ if CLUSTER_SCOPED.contains(&kind) => "",
        None | Some(Value::Null) => "default",
        // A non-string namespace leaves the object unidentified.
        Some(given) => match given.as_str()? {
            "" => "default",
            given => given,
        },
    };
    let plain = |text: &str| text.len() <= 253 && !text.chars().any(|c| c.is_control() || c == '/');
    (plain(kind) && plain(name) && plain(namespace)).then(|| ObjectRef {
        kind: kind.to_owned(),
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parsing panics on a document that contains this.
    pub(crate) const PANICS: &str = "panics-in-a-test";

    #[test]
    fn a_comment_that_ends_with_a_carriage_return_does_not_hide_its_document() {
        assert_eq!(values(b"# about A\rkind: A\r"), [Ok(serde_json::json!({"kind": "A"}))]);
    }

    #[test]
    fn files_with_a_byte_order_mark_may_be_joined_with_markers() {
        let values = values("\u{feff}kind: A\r\n---\n\u{feff}kind: B\r\n\u{feff}---\r\nkind: C\r\n".as_bytes());
        assert_eq!(values, ["A", "B", "C"].map(|kind| Ok(serde_json::json!({ "kind": kind }))));
    }

    #[test]
    fn a_panic_affects_only_its_document() {
        let map = |name: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\n");
        let text = [map("a"), map(PANICS), map("c")].join("---\n");
        let read: Vec<(usize, String)> = documents(text.as_bytes())
            .into_iter()
            .map(|document| match document.outcome {
                Outcome::Object(object) => (document.line, object.reference().to_string()),
                Outcome::Refused { object: None, message } => (document.line, message),
                other => panic!("{other:?}"),
            })
            .collect();
        let wanted = [(1, "ConfigMap/default/a"), (4, PANIC_MESSAGE), (8, "ConfigMap/default/c")];
        assert_eq!(read, wanted.map(|(line, text)| (line, text.to_owned())));
    }
}
