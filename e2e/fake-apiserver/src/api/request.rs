//! Defines requests and responses as plain values.

use bytes::Bytes;
use serde_json::Value;

/// An HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Read.
    Get,
    /// Create.
    Post,
    /// Replace.
    Put,
    /// Change parts.
    Patch,
    /// Delete.
    Delete,
}

/// A request.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method.
    pub method: Method,
    /// Path and query: `/api/v1/secrets?limit=5`.
    pub target: String,
    /// The `Accept` header; empty means anything.
    pub accept: String,
    /// The `Content-Type` header, which selects the patch type.
    pub content_type: String,
    /// The body.
    pub body: Bytes,
}

impl Request {
    /// Creates a request without a body that accepts JSON.
    pub fn new(method: Method, target: &str) -> Request {
        let [accept, content_type] = ["application/json", ""].map(str::to_owned);
        Request { method, target: target.to_owned(), accept, content_type, body: Bytes::new() }
    }

    /// Sets the body.
    pub fn with(mut self, content_type: &str, body: &Value) -> Request {
        self.content_type = content_type.to_owned();
        self.body = body.to_string().into();
        self
    }
}

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status code.
    pub code: u16,
    /// The `Content-Type` header.
    pub content_type: &'static str,
    /// The `Retry-After` header, in seconds.
    pub retry_after: Option<u32>,
    /// The body.
    pub body: Bytes,
}

impl Response {
    pub(crate) fn json(code: u16, object: &Value) -> Response {
        Response { code, content_type: "application/json", retry_after: None, body: object.to_string().into() }
    }

    pub(crate) fn text(code: u16, text: &'static str) -> Response {
        Response { code, content_type: "text/plain; charset=utf-8", retry_after: None, body: text.into() }
    }

    /// Parses the body as JSON, or returns null.
    pub fn object(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// The API verb of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    /// Reads one object.
    Get,
    /// Reads a collection.
    List,
    /// Streams changes.
    Watch,
    /// `POST`.
    Create,
    /// `PUT`.
    Replace,
    /// `PATCH`.
    Patch,
    /// `DELETE`.
    Delete,
    /// Non-resource and unknown URLs.
    Other,
}
