//! Sets CORS response headers (WHATWG Fetch, "CORS protocol").

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HeaderMap, HeaderName,
    HeaderValue, VARY,
};

use crate::protocol::headers::has_token;
use crate::resource::Fault;

/// The runtime form of [`config::Cors`].
#[derive(Debug)]
pub(super) struct Cors {
    pub(super) origins: Box<[String]>,
    /// The headers sent to allowed origins.
    granted: Box<[(HeaderName, HeaderValue)]>,
}

impl Cors {
    pub(super) fn build(cors: &config::Cors) -> Result<Cors, Fault> {
        let max_age = cors.max_age.to_string();
        let all = [
            (ACCESS_CONTROL_ALLOW_CREDENTIALS, cors.credentials.then_some("true")),
            (ACCESS_CONTROL_ALLOW_METHODS, Some(&cors.methods)),
            (ACCESS_CONTROL_ALLOW_HEADERS, Some(&cors.headers)),
            (ACCESS_CONTROL_EXPOSE_HEADERS, cors.expose.as_deref()),
            (ACCESS_CONTROL_MAX_AGE, Some(&max_age)),
        ];
        let given = all.into_iter().filter_map(|(name, text)| Some(HeaderValue::from_str(text?).map(|v| (name, v))));
        let granted = given.collect::<Result<_, _>>().map_err(|_| Fault::invalid("cors: invalid header value"))?;
        Ok(Cors { origins: cors.origins.as_slice().into(), granted })
    }

    /// Sets the headers for the `allowed` origin. A backend cannot allow other origins or credentials.
    pub(super) fn decorate(&self, allowed: Option<HeaderValue>, headers: &mut HeaderMap) {
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
        if let Some(origin) = allowed {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            for (name, value) in &self.granted {
                headers.insert(name, value.clone());
            }
        }
        // Needed for disallowed origins too, or a cache could serve this response to an allowed one.
        if !router::cors::is_any(&self.origins) && !has_token(headers, &VARY, "origin") {
            headers.append(VARY, HeaderValue::from_static("Origin"));
        }
    }
}
