//! Serves the static files of the status page, which loads its data from the status API.

use axum::Router;
use axum::routing::get;
use http::header;

const SCRIPT: &str = "text/javascript; charset=utf-8";
/// Tenants control much of the displayed text: forbid external and inline content, and require Trusted Types.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Returns the routes of the page's files.
pub(super) fn router() -> Router {
    let files = [
        ("/", "text/html; charset=utf-8", include_str!("page/index.html")),
        ("/page.css", "text/css; charset=utf-8", include_str!("page/page.css")),
        ("/icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
        ("/page.js", SCRIPT, include_str!("page/page.js")),
        ("/views.js", SCRIPT, include_str!("page/views.js")),
        ("/plot.js", SCRIPT, include_str!("page/plot.js")),
        ("/dom.js", SCRIPT, include_str!("page/dom.js")),
    ];
    files.into_iter().fold(Router::new(), |router, (path, kind, body)| {
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // The same forwarded port may later reach another release.
            (header::CACHE_CONTROL, "no-cache"),
        ];
        router.route(path, get((headers, body)))
    })
}
