//! Serves the static files of the status page, which loads its data from the status API.

use http::StatusCode;
use http::header::{self, HeaderValue};

use super::{Answer, text};

const SCRIPT: &str = "text/javascript; charset=utf-8";
/// Tenants control much of the displayed text: forbid external and inline content, and require Trusted Types.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Returns the routes of the page's files.
pub(super) fn file(path: &str) -> Option<Answer> {
    let (kind, body) = match path {
        "/" => ("text/html; charset=utf-8", include_str!("page/index.html")),
        "/page.css" => ("text/css; charset=utf-8", include_str!("page/page.css")),
        "/icon.svg" => ("image/svg+xml", include_str!("page/icon.svg")),
        "/page.js" => (SCRIPT, include_str!("page/page.js")),
        "/views.js" => (SCRIPT, include_str!("page/views.js")),
        "/dom.js" => (SCRIPT, include_str!("page/dom.js")),
        _ => return None,
    };
    let mut answer = text(StatusCode::OK, kind, body);
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // The same forwarded port may later reach another release.
        (header::CACHE_CONTROL, "no-cache"),
    ] {
        answer.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Some(answer)
}
