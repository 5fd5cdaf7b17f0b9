//! Deserializes JSON, and describes a value of the wrong type in the terms of a manifest.
//!
//! serde reports such a value only as text, which names Rust types and quotes values that may be credentials.

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;

use super::named_fields::NamedFields;

type SerdeError = serde_path_to_error::Error<serde_json::Error>;

/// The range of each integer type, by the name that serde gives it.
const INTEGERS: [(&str, i64, i64); 7] = [
    ("u8", 0, u8::MAX as i64),
    ("u16", 0, u16::MAX as i64),
    ("u32", 0, u32::MAX as i64),
    ("u64", 0, i64::MAX),
    ("usize", 0, i64::MAX),
    ("i32", i32::MIN as i64, i32::MAX as i64),
    ("i64", i64::MIN, i64::MAX),
];

/// A field that is missing, or whose value has the wrong type.
pub(super) struct TypeError {
    /// The path of the field, which is `.` for the whole value.
    pub(super) field: String,
    /// A scalar as JSON, `a list`, `a mapping` or `not set`.
    pub(super) value: String,
    /// Whether the value was meant as free text, which can be a token or a URL with a password.
    pub(super) may_be_credential: bool,
    /// What to write instead. Never quotes the value.
    pub(super) why: String,
}

/// What a field takes.
enum Expected {
    /// A value for this absent field of a mapping.
    Field(String),
    String,
    Boolean,
    Integer {
        min: i64,
        max: i64,
    },
    List,
    Mapping,
    /// The names of an enumeration, or the description that a type of ours gives.
    Described(String),
    /// One name of an enumeration. serde lists the names only if the value is a string.
    Name,
}

impl Expected {
    fn of(error: &SerdeError) -> Expected {
        let message = error.inner().to_string();
        if let Some(name) = message.strip_prefix("missing field `") {
            return Expected::Field(name.trim_end_matches('`').to_owned());
        }

        // The value comes first, so the last separator is serde's own.
        let expected = message.rsplit_once("expected ").map_or("another value", |(_, expected)| expected);
        if let Some(&(_, min, max)) = INTEGERS.iter().find(|(name, ..)| *name == expected) {
            return Expected::Integer { min, max };
        }
        match expected {
            "a string" => Expected::String,
            "a boolean" => Expected::Boolean,
            "f64" => Expected::Described("a number without quotes".to_owned()),
            "a sequence" => Expected::List,
            "a map" => Expected::Mapping,
            "string or map" | "map with a single key" | "unit" => Expected::Name,
            _ if expected.starts_with("struct ") => Expected::Mapping,
            _ => Expected::Described(expected.to_owned()),
        }
    }

    /// Says what to write in `field` instead of `value`.
    fn advice(&self, field: &str, value: &Value) -> String {
        match (self, value) {
            (Expected::Field(_), _) => "the field is required".to_owned(),
            (Expected::String, Value::Bool(_)) => {
                "expected a string; put it in quotes, because YAML reads on, off, yes and no as booleans".to_owned()
            }
            (Expected::String, Value::Number(_)) => "expected a string; put it in quotes".to_owned(),
            (Expected::String, Value::Null) => "expected a string; fill it in or remove it".to_owned(),
            (Expected::String, _) => "expected a string; put it in quotes if it starts with [ or {".to_owned(),
            (Expected::Boolean, _) => "expected true or false, without quotes".to_owned(),
            (Expected::Integer { min, max }, Value::Number(_)) => format!("expected an integer from {min} to {max}"),
            (Expected::Integer { .. }, _) => format!("expected {}, without quotes or a unit", quantity(field)),
            (Expected::List, _) => "expected a list; start each entry with a dash".to_owned(),
            (Expected::Mapping, Value::Array(_)) => "expected a mapping; remove the dash or the brackets".to_owned(),
            (Expected::Mapping, _) => "expected a mapping of `name: value` lines".to_owned(),
            (Expected::Described(description), _) => format!("expected {description}"),
            (Expected::Name, _) => "expected a name".to_owned(),
        }
    }
}

/// Describes the value of an integer field, whose name ends with its unit.
fn quantity(field: &str) -> String {
    let field = field.to_ascii_lowercase();
    match ["bytes", "milliseconds", "seconds"].into_iter().find(|unit| field.ends_with(unit)) {
        Some(unit) => format!("a number of {unit}"),
        None => "an integer".to_owned(),
    }
}

/// Deserializes `value`, or describes its first field that does not fit.
pub(super) fn deserialize<T: DeserializeOwned>(value: &Value) -> Result<T, TypeError> {
    let first_error = |value: &Value| serde_path_to_error::deserialize::<_, T>(NamedFields(value)).err();
    serde_path_to_error::deserialize(NamedFields(value))
        .map_err(|error| describe(value, &with_names(value, error, first_error)))
}

/// Returns an error that lists the names of an enumeration, which serde does only if the value is a string.
fn with_names(root: &Value, error: SerdeError, first_error: fn(&Value) -> Option<SerdeError>) -> SerdeError {
    if !matches!(Expected::of(&error), Expected::Name) {
        return error;
    }

    let mut probe = root.clone();
    let Some(field) = probe.pointer_mut(&pointer(&error)) else { return error };
    *field = "".into();
    first_error(&probe).unwrap_or(error)
}

/// Returns the JSON pointer (RFC 6901) to the field of an error.
fn pointer(error: &SerdeError) -> String {
    let mut pointer = String::new();
    for segment in error.path() {
        let token = match segment {
            Segment::Seq { index } => index.to_string(),
            Segment::Map { key } => key.replace('~', "~0").replace('/', "~1"),
            Segment::Enum { .. } | Segment::Unknown => break,
        };
        pointer = format!("{pointer}/{token}");
    }
    pointer
}

fn describe(root: &Value, error: &SerdeError) -> TypeError {
    let expected = Expected::of(error);
    let path = error.path().to_string();
    let value = root.pointer(&pointer(error)).unwrap_or(&Value::Null);
    let why = expected.advice(&path, value);

    if let Expected::Field(name) = expected {
        let field = if path == "." { name } else { format!("{path}.{name}") };
        return TypeError { field, value: "not set".to_owned(), may_be_credential: false, why };
    }

    let shown = match value {
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "a mapping".to_owned(),
        scalar => scalar.to_string(),
    };
    let takes_text = matches!(expected, Expected::String | Expected::List | Expected::Mapping);
    let may_be_credential = takes_text && (value.is_string() || value.is_number());
    TypeError { field: path, value: shown, may_be_credential, why }
}
