//! Gives match conditions access to a request, parsing the query lazily.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeMap;

use config::{MatchBudget, Pattern};
use http::header::{CONTENT_TYPE, COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::alias;
use super::token::Token;

/// A request being matched.
pub(crate) struct Request<'r> {
    pub(crate) method: &'r str,
    /// The normalized path.
    path: &'r str,
    /// The [`config::compared`] form, used for exact and prefix matches.
    pub(crate) compared: Cow<'r, str>,
    /// `compared` in lower case, unless they are equal.
    pub(crate) lowercased: Option<String>,
    /// Whether the path is matched as a case-insensitive backend would.
    pub(crate) any_case: bool,
    /// If set, the routes of other namespaces neither match nor take steps.
    pub(crate) namespace: Option<&'r str>,
    /// The [`config::decoded`] form, unless it equals `compared`.
    decoded: OnceCell<Option<Vec<u8>>>,
    headers: &'r HeaderMap,
    query: Option<&'r str>,
    parameters: OnceCell<BTreeMap<Vec<u8>, Vec<u8>>>,
    header_tokens: OnceCell<Vec<Token>>,
    parameter_tokens: OnceCell<Vec<Token>>,
    pub(crate) budget: &'r MatchBudget,
}

impl<'r> Request<'r> {
    pub(crate) fn new(
        method: &'r str,
        path: &'r str,
        headers: &'r HeaderMap,
        query: Option<&'r str>,
        budget: &'r MatchBudget,
    ) -> Request<'r> {
        let compared = config::compared(path);
        Request {
            method,
            path,
            lowercased: alias::lowercased(&compared),
            any_case: false,
            namespace: None,
            compared,
            decoded: OnceCell::new(),
            headers,
            query,
            parameters: OnceCell::new(),
            header_tokens: OnceCell::new(),
            parameter_tokens: OnceCell::new(),
            budget,
        }
    }

    /// Returns the same request with another interpretation of its path.
    pub(crate) fn with_path<'s>(&self, interpretation: &'s str) -> Request<'s>
    where
        'r: 's,
    {
        Request::new(self.method, interpretation, self.headers, self.query, self.budget)
    }

    /// Returns the same request with an [alias] of its path. It is limited to one namespace, because another could
    /// otherwise block paths by claiming their aliases.
    pub(crate) fn with_alias<'s>(&self, form: &'s str, namespace: &'s str) -> Request<'s>
    where
        'r: 's,
    {
        Request { namespace: Some(namespace), ..self.with_path(form) }
    }

    /// Returns false once the budget is spent, so the budget must be checked before a route is used.
    pub(crate) fn is_match(&self, pattern: &Pattern, text: &[u8]) -> bool {
        pattern.is_match(text, self.budget) == Ok(true)
    }

    /// Returns whether this is a call of gRPC or gRPC-Web. Servers differ in which of several content types they read.
    pub(crate) fn is_grpc(&self) -> bool {
        const GRPC: &[u8] = b"application/grpc";
        let is_grpc = |value: &HeaderValue| {
            let Some((start, rest)) = value.as_bytes().split_at_checked(GRPC.len()) else { return false };
            start.eq_ignore_ascii_case(GRPC) && (matches!(rest, [] | [b'+' | b';', ..]) || rest.starts_with(b"-web"))
        };
        self.method == "POST" && self.headers.get_all(CONTENT_TYPE).iter().any(is_grpc)
    }

    /// Returns whether the request has several content types, of which a backend may read any.
    pub(crate) fn repeats_content_type(&self) -> bool {
        self.headers.get_all(CONTENT_TYPE).iter().nth(1).is_some()
    }

    /// Returns the normalized path.
    pub(crate) fn path(&self) -> &'r str {
        self.path
    }

    /// Returns the forms of the path that a regex is tried on, least decoded first: `/a.b` matches `/a%20b` too.
    pub(crate) fn encodings(&self) -> impl Iterator<Item = &[u8]> {
        let compared = Some(self.compared.as_bytes()).filter(|compared| compared.len() != self.path.len());
        let decoded = self.decoded.get_or_init(|| self.compared.contains('%').then(|| config::decoded(self.path)));
        [Some(self.path.as_bytes()), compared, decoded.as_deref()].into_iter().flatten()
    }

    /// The value of a header; several lines of one name are joined (RFC 9110 section 5.3, RFC 6265 section 5.4).
    pub(crate) fn header(&self, name: &HeaderName) -> Option<Cow<'_, [u8]>> {
        let mut values = self.headers.get_all(name).iter();
        let first = values.next()?.as_bytes();
        let mut out = Cow::Borrowed(first);
        for more in values {
            let joined = out.to_mut();
            joined.extend_from_slice(if name == COOKIE { b"; " } else { b", " });
            joined.extend_from_slice(more.as_bytes());
        }
        Some(out)
    }

    /// The first value of a query parameter, decoded (Gateway API, `HTTPQueryParamMatch`).
    pub(crate) fn parameter(&self, name: &[u8]) -> Option<&[u8]> {
        self.parameters().get(name).map(Vec::as_slice)
    }

    fn parameters(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        self.parameters.get_or_init(|| read_query(self.query.unwrap_or("")))
    }

    /// Returns the tokens for the presence and the value of each header.
    pub(crate) fn header_tokens(&self) -> &[Token] {
        self.header_tokens.get_or_init(|| {
            let tokens = |name| [Token::header(name, None), Token::header(name, self.header(name).as_deref())];
            self.headers.keys().flat_map(tokens).collect()
        })
    }

    /// Returns the tokens for the presence and the value of each query parameter.
    pub(crate) fn parameter_tokens(&self) -> &[Token] {
        self.parameter_tokens.get_or_init(|| {
            let all = self.parameters().iter();
            all.flat_map(|(name, value)| [Token::parameter(name, None), Token::parameter(name, Some(value))]).collect()
        })
    }
}

fn read_query(query: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut out = BTreeMap::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        out.entry(decode(name)).or_insert_with(|| decode(value));
    }
    out
}

/// Decodes `application/x-www-form-urlencoded` to bytes, preserving invalid escapes and invalid UTF-8.
fn decode(text: &str) -> Vec<u8> {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).collect()
}
