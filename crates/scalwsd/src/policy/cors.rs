//! Sets CORS response headers (WHATWG Fetch, "CORS protocol").

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, HeaderMap, HeaderName, HeaderValue, VARY,
};

use crate::protocol::headers::has_token;
use crate::resource::Fault;

/// The runtime form of [`config::Cors`].
#[derive(Debug)]
pub(super) struct Cors {
    /// Whether the response does not depend on the origin of the request.
    is_constant: bool,
    /// The headers sent to allowed origins.
    granted: Box<[(HeaderName, HeaderValue)]>,
    /// Response headers that repeat a request header in place of `*`.
    echoed: Box<[(HeaderName, HeaderName)]>,
    /// Whether the names of the response's headers replace `*` in `Access-Control-Expose-Headers`.
    exposes_all: bool,
}

/// The response headers that depend on a request from an allowed origin.
#[derive(Debug)]
pub(super) struct Grant {
    origin: HeaderValue,
    echoed: Box<[(HeaderName, HeaderValue)]>,
}

impl Cors {
    pub(super) fn build(cors: &config::Cors) -> Result<Cors, Fault> {
        // Browsers take `*` literally in a request with credentials.
        let is_replaced =
            |list: &str| cors.gateway_api && cors.credentials && list.split(',').any(|name| name.trim() == "*");

        let max_age = cors.max_age.to_string();
        let configured = [
            (ACCESS_CONTROL_ALLOW_CREDENTIALS, if cors.credentials { Some("true") } else { None }),
            (ACCESS_CONTROL_ALLOW_METHODS, Some(&cors.methods)),
            (ACCESS_CONTROL_ALLOW_HEADERS, Some(&cors.headers)),
            (ACCESS_CONTROL_EXPOSE_HEADERS, cors.expose.as_deref()),
            (ACCESS_CONTROL_MAX_AGE, Some(&max_age)),
        ];
        let mut granted = Vec::new();
        for (name, text) in configured {
            let Some(text) = text else { continue };
            if is_replaced(text) || (cors.gateway_api && text.is_empty()) {
                continue;
            }
            let value = HeaderValue::from_str(text).map_err(|_| Fault::invalid("cors: invalid header value"))?;
            granted.push((name, value));
        }

        let mut echoed = Vec::new();
        if is_replaced(&cors.methods) {
            echoed.push((ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_REQUEST_METHOD));
        }
        if is_replaced(&cors.headers) {
            echoed.push((ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_REQUEST_HEADERS));
        }

        Ok(Cors {
            is_constant: router::cors::is_constant(cors),
            granted: granted.into(),
            echoed: echoed.into(),
            exposes_all: cors.expose.as_deref().is_some_and(is_replaced),
        })
    }

    /// Returns `None` unless the origin of the request is allowed.
    pub(super) fn grant(&self, config: &config::Cors, request: &HeaderMap) -> Option<Grant> {
        let origin = router::cors::allowed_origin(config, request)?;
        let echoed = self.echoed.iter().flat_map(|(name, asked)| {
            request.get_all(asked).iter().filter(|value| !value.is_empty()).map(|value| (name.clone(), value.clone()))
        });
        Some(Grant { origin, echoed: echoed.collect() })
    }

    /// Sets the response headers. A backend cannot allow other origins or credentials.
    pub(super) fn decorate(&self, grant: Option<Grant>, headers: &mut HeaderMap) {
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);

        if let Some(Grant { origin, echoed }) = grant {
            if self.exposes_all
                && !headers.is_empty()
                && let Ok(names) = headers.keys().map(HeaderName::as_str).collect::<Vec<_>>().join(", ").try_into()
            {
                headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, names);
            }
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            for (name, value) in &self.granted {
                headers.insert(name, value.clone());
            }
            headers.extend(echoed);
        }

        // Needed for disallowed origins too, or a cache could serve this response to an allowed one.
        if !self.is_constant && !has_token(headers, &VARY, "origin") {
            headers.append(VARY, HeaderValue::from_static("Origin"));
        }
    }
}
