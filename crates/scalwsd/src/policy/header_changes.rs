//! Expands and applies the request and response headers of a policy.

use std::fmt;

use config::{PolicyBody, SecretDigest, Template};
use http::{HeaderName, HeaderValue, StatusCode};
use proxy_api::admin::codes;
use router::RequestInfo;

use crate::protocol::headers::{HeaderEdits, parse_name};
use crate::resource::{Fault, Keys};

/// The statuses to which nginx's `add_header` applies without `always`.
const SUCCESS: [u16; 10] = [200, 201, 204, 206, 301, 302, 303, 304, 307, 308];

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
    /// Adds the change with its expanded value to `edits`, if it applies to a response with this status.
    pub(super) fn edit(&self, value: Option<HeaderValue>, status: StatusCode, edits: &mut HeaderEdits) {
        if self.only_on_success && !SUCCESS.contains(&status.as_u16()) {
            return;
        }
        if !self.append {
            edits.set(self.name.clone(), value);
        } else if let Some(value) = value {
            edits.add(self.name.clone(), value);
        }
    }
}

/// Expands templates into the edits that set their headers. A value that is empty or invalid removes its header.
pub(crate) fn expand_headers(templates: &[(HeaderName, Template)], info: &RequestInfo<'_>) -> HeaderEdits {
    let mut edits = HeaderEdits::default();
    for (name, template) in templates {
        edits.set(name.clone(), header_value(info, template));
    }
    edits
}

/// Expands a header's template. Returns `None` for a value that is empty or invalid.
pub(super) fn header_value(info: &RequestInfo<'_>, template: &Template) -> Option<HeaderValue> {
    let value = HeaderValue::from_str(info.text(template).trim()).ok()?;
    if value.is_empty() { None } else { Some(value) }
}

/// Parses the name of a header that is not reserved for the proxy.
pub(super) fn changeable_name(name: &str) -> Result<HeaderName, Fault> {
    config::text::changeable_header(name).map_err(Fault::invalid)?;
    parse_name(name).map_err(Fault::invalid)
}

/// Reads the file of header templates that `field` refers to.
pub(super) fn read_file(field: &str, digest: &SecretDigest, keys: &Keys) -> Result<Vec<(String, Template)>, Fault> {
    let headers = keys.read(digest).and_then(|bytes| config::read_secret_headers(&bytes).map_err(str::to_owned));
    headers.map_err(|why| Fault { code: codes::KEY_MISSING, message: format!("failed to load {field}: {why}") })
}
