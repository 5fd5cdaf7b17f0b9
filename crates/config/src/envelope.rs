//! Wraps each body in an envelope that always loads, so that a resource with an invalid body keeps its claims.

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{ADDITIONS, Body, Domain, Kind, ListenerName, Match, ObjectRef, ResourceId, SecretDigest, schema_version};

/// An encoded resource, exactly as it is sent and hashed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// Kind and name.
    pub id: ResourceId,
    /// The encoded envelope.
    pub bytes: Bytes,
    /// The referenced secret files, sorted and deduplicated.
    pub secrets: Vec<SecretDigest>,
}

/// The requests that a fragment handles. The format is the same in every schema version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// The listeners it is served on, sorted.
    pub listeners: Vec<ListenerName>,
    /// The domain.
    pub host: Domain,
    /// Restricts the matches to a part of `host`. They are tried before those of wider hostnames and of the whole host
    /// (Gateway API, `HTTPRoute.spec.hostnames`). Among the hosts of the listener, the hostname stands for `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<Domain>,
    /// Whether requests for `hostname` may fall through only to fragments of the same namespace.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// With `exclusive`, further namespaces that requests may fall through to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted: Vec<String>,
    /// Whether the fragment stands for further matches that a budget has no room for. Its first match then also gets
    /// every request of the host that would reach a route of its namespace, or no route.
    #[serde(default, rename = "closesNamespace", skip_serializing_if = "std::ops::Not::not")]
    pub closes_namespace: bool,
    /// Whether the matches are for gRPC. Such a fragment is tried before the others of its hostname for a gRPC call,
    /// and after them for any other request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grpc: bool,
    /// The matches, in the same order as the body's actions.
    pub matches: Vec<Match>,
}

/// The reason a resource is sent without a body. Its claims remain and return 503.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Disabled {
    /// A machine-readable reason, such as `AnnotationRefused` or `Quarantined`.
    pub code: String,
    /// A human-readable explanation.
    pub message: String,
}

/// The serialized form of a resource: one compact JSON object. Default values are omitted.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Envelope {
    /// The lowest schema version that can express this body. Defaults to 1.
    #[serde(default = "version_one", skip_serializing_if = "is_version_one")]
    pub v: u32,
    /// The objects this resource came from, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origin: Vec<ObjectRef>,
    /// Required on fragments; not allowed on other kinds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claims: Option<Claims>,
    /// Set instead of `body`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<Disabled>,
    /// The unparsed [`Body`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<serde_json::Value>")]
    pub body: Option<Box<RawValue>>,
}

fn version_one() -> u32 {
    1
}

fn is_version_one(v: &u32) -> bool {
    *v == 1
}

/// The error for an invalid envelope, which indicates a controller bug.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{id}: {why}")]
pub struct EnvelopeError {
    /// The resource.
    pub id: ResourceId,
    /// The cause.
    pub why: String,
}

impl Envelope {
    /// Decodes an envelope without parsing its body.
    ///
    /// # Errors
    /// Fails on invalid JSON, on missing or unexpected claims, and unless exactly one of `body` and `disabled` is set.
    pub fn decode(id: &ResourceId, bytes: &[u8]) -> Result<Envelope, EnvelopeError> {
        let fail = |why: String| EnvelopeError { id: id.clone(), why };
        let envelope: Envelope = serde_json::from_slice(bytes).map_err(|e| fail(e.to_string()))?;
        if envelope.claims.is_some() != (id.kind == Kind::Fragment) {
            return Err(fail("claims are required on fragments and not allowed on other kinds".to_owned()));
        }
        if envelope.body.is_some() == envelope.disabled.is_some() {
            return Err(fail("exactly one of body and disabled must be set".to_owned()));
        }
        Ok(envelope)
    }

    /// Returns the resource without its body. Its claims remain and return 503.
    ///
    /// # Errors
    /// Fails if the envelope is invalid.
    pub fn disable(resource: &Resource, reason: Disabled) -> Result<Resource, EnvelopeError> {
        let mut envelope = Envelope::decode(&resource.id, &resource.bytes)?;
        envelope.body = None;
        envelope.disabled = Some(reason);
        Ok(envelope.encode(resource.id.clone(), Vec::new()))
    }

    /// Encodes a resource with a body.
    pub fn with_body(id: ResourceId, origin: Vec<ObjectRef>, claims: Option<Claims>, body: &Body) -> Resource {
        let raw = RawValue::from_string(body.to_json()).expect("a body that was just written is JSON");
        let v = schema_version(body.kind(), raw.get(), ADDITIONS);
        let envelope = Envelope { v, origin, claims, disabled: None, body: Some(raw) };
        envelope.encode(id, body.secrets())
    }

    /// Encodes a disabled resource.
    pub fn without_body(id: ResourceId, origin: Vec<ObjectRef>, claims: Option<Claims>, reason: Disabled) -> Resource {
        Envelope { v: 1, origin, claims, disabled: Some(reason), body: None }.encode(id, Vec::new())
    }

    fn encode(&self, id: ResourceId, secrets: Vec<SecretDigest>) -> Resource {
        let bytes = serde_json::to_vec(self).expect("an envelope has only string keys");
        // The buffer is long-lived, so drop its spare capacity.
        let bytes = bytes.into_boxed_slice().into();
        Resource { id, bytes, secrets }
    }
}
