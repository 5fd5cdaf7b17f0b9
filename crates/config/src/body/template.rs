//! Defines templates as lists of typed pieces, so that literal text is never interpreted.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::is_default;

/// A string with placeholders for parts of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Template(pub Vec<Piece>);

/// One piece of a template. A value that is missing from the request expands to nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Piece {
    /// Literal text.
    Text(String),
    /// This text, if the request has a query.
    IfQuery(String),
    /// A capture group (1 to 9) of the path regex.
    Group(u8),
    /// `http` or `https`, as the client used it.
    Scheme,
    /// The host, in lower case and without port.
    Host,
    /// `:` and the port, if the client sent one.
    Port,
    /// The method.
    Method,
    /// The normalized path.
    Path,
    /// The query, without its `?`.
    Query,
    /// The original path and query.
    Target,
    /// The address of the client.
    ClientAddress,
    /// A field of the client's certificate.
    Certificate(CertificateField),
    /// The first value of this header; the name is in lower case.
    Header(String),
    /// The first value of this cookie.
    Cookie(String),
    /// The first value of this query parameter, not decoded.
    Parameter(String),
    /// These pieces, percent-encoded to be the value of a query parameter (RFC 3986 section 2.1).
    Escaped(Template),
}

/// A field of a client certificate. All but `verify` are empty unless the certificate is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum CertificateField {
    /// `SUCCESS`, `NONE`, or `FAILED:` and the reason.
    Verify,
    /// The certificate as percent-encoded PEM.
    Pem,
    /// The subject DN (RFC 4514).
    Subject,
    /// The issuer DN.
    Issuer,
    /// The serial number in uppercase hexadecimal.
    Serial,
    /// The SHA-1 digest in lowercase hexadecimal, as in nginx.
    Fingerprint,
    /// The DNS names among the subject alternative names, joined with `,`.
    DnsNames,
    /// The URIs among them, joined with `,`.
    Uris,
}

/// A URL template, split so that request data in the target cannot change the origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UrlTemplate {
    /// `scheme://authority`, using only text, `scheme`, `host` and `port`. Empty for a relative reference.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Template,
    /// Path, query and fragment.
    #[serde(default, skip_serializing_if = "is_default")]
    pub target: Template,
}

impl Template {
    /// Returns a template without placeholders.
    pub fn text(text: impl Into<String>) -> Template {
        Template(vec![Piece::Text(text.into())])
    }

    /// Returns the text if the template has no placeholders.
    pub fn literal(&self) -> Option<&str> {
        match self.0.as_slice() {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// Appends a piece, merging adjacent literals.
    pub fn push(&mut self, piece: Piece) {
        match (self.0.last_mut(), piece) {
            (_, Piece::Text(more)) if more.is_empty() => {}
            (Some(Piece::Text(text)), Piece::Text(more)) => text.push_str(&more),
            (_, piece) => self.0.push(piece),
        }
    }

    /// Returns a template for the request's scheme and authority.
    pub fn own_origin() -> Template {
        Template(vec![Piece::Scheme, Piece::Text("://".to_owned()), Piece::Host, Piece::Port])
    }
}
