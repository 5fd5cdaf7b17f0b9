//! Decodes and validates a resource. Translation runs this before sending, and `scalwsd` before serving.

pub(crate) mod body;
pub(crate) mod claims;
pub(crate) mod options;
mod policy;
pub(crate) mod rules;

use self::body::check_body;
use self::claims::check_envelope;
use crate::limits::{BODY_BYTES_MAX, MESSAGE_CHARS_MAX, RESOURCE_BYTES_MAX};
use crate::text::sanitize;
use crate::{Body, Claims, Disabled, Envelope, EnvelopeError, ObjectRef, ResourceId, SCHEMA_VERSION, TypedName};

/// A decoded resource. Its claims apply in every state.
#[derive(Clone, Debug, PartialEq)]
pub struct Loaded {
    /// Kind and name.
    pub id: ResourceId,
    /// The parsed name.
    pub name: TypedName,
    /// The objects it came from.
    pub origin: Vec<ObjectRef>,
    /// The claims, if this is a fragment.
    pub claims: Option<Claims>,
    /// Whether it can be used.
    pub state: State,
}

/// Whether a resource can be used.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "nearly all are live, and none is kept")]
pub enum State {
    /// The body is valid. Resources that it references may still be missing.
    Live(Body),
    /// The body is invalid or unsupported. Matching requests return 503.
    NotLive {
        /// [`CODE_INVALID`] or [`CODE_UNSUPPORTED`].
        code: &'static str,
        /// A human-readable explanation, truncated and free of control characters.
        message: String,
    },
    /// The controller sent only the claims. Matching requests return 503.
    Disabled(Disabled),
}

/// The body failed validation.
pub const CODE_INVALID: &str = "invalid";
/// The body uses an unknown schema version, field or variant.
pub const CODE_UNSUPPORTED: &str = "unsupported";

/// Decodes and validates a resource. An invalid body is not an error; it results in [`State::NotLive`].
///
/// # Errors
/// Fails if the name or envelope is invalid, which indicates a controller bug.
pub fn load(id: ResourceId, bytes: &[u8]) -> Result<Loaded, EnvelopeError> {
    let (name, envelope) = match read_envelope(&id, bytes) {
        Ok(read) => read,
        Err(why) => return Err(EnvelopeError { why: sanitize(&why, MESSAGE_CHARS_MAX), id }),
    };
    let Envelope { v, origin, claims, disabled, body } = envelope;
    let state = match (disabled, body) {
        (Some(disabled), _) => State::Disabled(disabled),
        (None, Some(body)) => read_body(&name, claims.as_ref(), v, body.get()),
        // Unreachable: `Envelope::decode` requires exactly one of the two.
        (None, None) => not_live(CODE_INVALID, "the body is missing"),
    };
    Ok(Loaded { id, name, origin, claims, state })
}

fn read_envelope(id: &ResourceId, bytes: &[u8]) -> Result<(TypedName, Envelope), String> {
    let name = TypedName::of(id).map_err(|e| e.to_string())?;
    if bytes.len() > RESOURCE_BYTES_MAX {
        return Err(format!("{} bytes exceeds the maximum of {RESOURCE_BYTES_MAX}", bytes.len()));
    }
    if let Some(at) = bytes.iter().position(|b| *b < 0x20) {
        return Err(format!("a control byte at offset {at}; one line of compact JSON is expected"));
    }
    // serde would also accept an array of the fields in order.
    if bytes.first() != Some(&b'{') {
        return Err("it is not a JSON object".to_owned());
    }
    let envelope = Envelope::decode(id, bytes).map_err(|e| e.why)?;
    check_envelope(&name, &envelope)?;
    Ok((name, envelope))
}

fn read_body(name: &TypedName, claims: Option<&Claims>, v: u32, text: &str) -> State {
    if v > SCHEMA_VERSION {
        return not_live(
            CODE_UNSUPPORTED,
            &format!("schema version {v} is newer than {SCHEMA_VERSION}, the highest known"),
        );
    }
    if text.len() > BODY_BYTES_MAX {
        return not_live(
            CODE_INVALID,
            &format!("a body of {} bytes exceeds the maximum of {BODY_BYTES_MAX}", text.len()),
        );
    }
    if !text.starts_with('{') {
        return not_live(CODE_INVALID, "the body is not a JSON object");
    }
    let body = match Body::from_json(name.kind(), text) {
        Ok(body) => body,
        Err(why) => {
            // serde exposes these cases only through its message.
            let unknown = why.starts_with("unknown field") || why.starts_with("unknown variant");
            return not_live(if unknown { CODE_UNSUPPORTED } else { CODE_INVALID }, &why);
        }
    };
    match check_body(name, claims, &body) {
        Ok(()) => State::Live(body),
        Err(why) => not_live(CODE_INVALID, &why),
    }
}

fn not_live(code: &'static str, message: &str) -> State {
    State::NotLive { code, message: sanitize(message, MESSAGE_CHARS_MAX) }
}
