//! Expands and applies the request and response headers of a policy.

use std::borrow::Cow;
use std::fmt;

use config::{PolicyBody, SecretDigest, Template};
use http::{HeaderName, HeaderValue, Response};
use proxy_api::admin::codes;
use router::RequestInfo;

use crate::resource::{Fault, Keys};

/// The statuses to which nginx's `add_header` applies without `always`.
const SUCCESS: [u16; 10] = [200, 201, 204, 206, 301, 302, 303, 304, 307, 308];
/// Without this budget, templates that repeat a variable could expand one request to gigabytes.
const EXPANDED_BYTES_MAX: usize = 2 << 20;

/// The header changes of a policy, in order.
pub(super) struct HeaderChanges {
    pub(super) request: Box<[(HeaderName, Template)]>,
    pub(super) response: Box<[ResponseHeader]>,
}

/// Omits the request headers, whose values may be credentials.
impl fmt::Debug for HeaderChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeaderChanges").field("response", &self.response).finish_non_exhaustive()
    }
}

/// The runtime form of [`config::ResponseHeader`].
#[derive(Debug)]
pub(super) struct ResponseHeader {
    name: HeaderName,
    pub(super) value: Template,
    append: bool,
    only_on_success: bool,
}

impl HeaderChanges {
    /// Returns `None` if the policy changes no header.
    pub(super) fn build(body: &PolicyBody, keys: &Keys) -> Result<Option<HeaderChanges>, Fault> {
        if body.request_headers.is_none() && body.response_headers.is_empty() {
            return Ok(None);
        }
        let file = body.request_headers.as_ref().map(|file| read_file("requestHeaders", file, keys)).transpose()?;
        let request = file.into_iter().flatten().map(|(name, value)| Ok((changeable_name(&name)?, value)));
        let response = body.response_headers.iter().map(|header| {
            let config::ResponseHeader { name, value, append, only_on_success } = header.clone();
            Ok(ResponseHeader { name: changeable_name(&name)?, value, append, only_on_success })
        });
        Ok(Some(HeaderChanges {
            request: request.collect::<Result<_, Fault>>()?,
            response: response.collect::<Result<_, Fault>>()?,
        }))
    }
}

impl ResponseHeader {
    /// Applies the change with its expanded value.
    pub(super) fn apply<B>(&self, value: Option<HeaderValue>, response: &mut Response<B>) {
        if self.only_on_success && !SUCCESS.contains(&response.status().as_u16()) {
            return;
        }
        if !self.append {
            response.headers_mut().remove(&self.name);
        }
        if let Some(value) = value {
            response.headers_mut().append(&self.name, value);
        }
    }
}

/// Expands the header templates of one message.
pub(crate) struct Expander<'a> {
    info: &'a RequestInfo<'a>,
    /// The size of the values so far, not counting literal ones.
    bytes: usize,
}

impl<'a> Expander<'a> {
    pub(crate) fn new(info: &'a RequestInfo<'a>) -> Expander<'a> {
        Expander { info, bytes: 0 }
    }

    /// Returns `None` for a value that is empty or invalid, or that has variables and exceeds the budget.
    pub(crate) fn value(&mut self, template: &Template) -> Option<HeaderValue> {
        let text = self.text(template)?;
        HeaderValue::from_str(text.trim()).ok().filter(|value| !value.is_empty())
    }

    /// Returns `None` for a template that has variables and exceeds the budget.
    pub(super) fn text<'t>(&mut self, template: &'t Template) -> Option<Cow<'t, str>> {
        if let Some(literal) = template.literal() {
            return Some(literal.into());
        }
        let text = (self.bytes <= EXPANDED_BYTES_MAX).then(|| self.info.text(template))?;
        self.bytes += text.len();
        (self.bytes <= EXPANDED_BYTES_MAX).then_some(text.into())
    }
}

/// Parses the name of a header that is not reserved for the proxy.
pub(super) fn changeable_name(name: &str) -> Result<HeaderName, Fault> {
    config::text::changeable_header(name).map_err(Fault::invalid)?;
    HeaderName::try_from(name).map_err(|_| Fault::invalid(format!("{name:?} is not a valid header name")))
}

/// Reads the file of header templates that `field` refers to.
pub(super) fn read_file(field: &str, digest: &SecretDigest, keys: &Keys) -> Result<Vec<(String, Template)>, Fault> {
    let headers = keys.read(digest).and_then(|bytes| config::read_secret_headers(&bytes).map_err(str::to_owned));
    headers.map_err(|why| Fault { code: codes::KEY_MISSING, message: format!("failed to load {field}: {why}") })
}
