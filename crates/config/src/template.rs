//! Texts that are filled from a request: lists of typed pieces, so that no text can become anything but text.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::is_default;

/// A text with places for parts of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Template(pub Vec<Piece>);

/// One piece of a template. What the request does not have is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Piece {
    /// This text.
    Text(String),
    /// This text, if the request has a query.
    IfQuery(String),
    /// A group, 1 to 9, of the expression that matched the path.
    Group(u8),
    /// `http` or `https`, as the client used it.
    Scheme,
    /// The host, in lower case and without port.
    Host,
    /// `:` and the port, if the client wrote one.
    Port,
    /// The method.
    Method,
    /// The path in normal form.
    Path,
    /// The query, without its `?`.
    Query,
    /// Path and query as the client wrote them.
    Target,
    /// The address of the client.
    ClientAddress,
    /// The first value of this header; the name is in lower case.
    Header(String),
    /// The first value of this cookie.
    Cookie(String),
    /// The first value of this query parameter, as it is written.
    Parameter(String),
    /// These pieces, percent-encoded to be the value of a query parameter (RFC 3986 section 2.1).
    Escaped(Template),
}

/// A URL in two parts, so that nothing that fills the second can change the server that the first names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UrlTemplate {
    /// Scheme, `://` and authority, of text, `scheme`, `host` and `port` alone. Empty: a relative reference.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Template,
    /// Path, query and fragment.
    #[serde(default, skip_serializing_if = "is_default")]
    pub target: Template,
}

impl Template {
    /// A text without places.
    pub fn text(text: impl Into<String>) -> Template {
        Template(vec![Piece::Text(text.into())])
    }

    /// The text, if no request changes it.
    pub fn literal(&self) -> Option<&str> {
        match self.0.as_slice() {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// Adds a piece; texts that follow each other become one.
    pub fn push(&mut self, piece: Piece) {
        match (self.0.last_mut(), piece) {
            (_, Piece::Text(more)) if more.is_empty() => {}
            (Some(Piece::Text(text)), Piece::Text(more)) => text.push_str(&more),
            (_, piece) => self.0.push(piece),
        }
    }

    /// Scheme and authority of the request itself.
    pub fn own_origin() -> Template {
        Template(vec![Piece::Scheme, Piece::Text("://".to_owned()), Piece::Host, Piece::Port])
    }
}
