//! Matches CORS origins and detects preflight requests (WHATWG Fetch, "CORS protocol").

use http::header::{ACCESS_CONTROL_REQUEST_METHOD, ORIGIN};
use http::{HeaderMap, HeaderValue};

/// Returns the `Access-Control-Allow-Origin` value for a request, given [`config::Cors::origins`]. `*` is returned for
/// every request, so that a cache needs only one variant.
pub fn allowed_origin(origins: &[String], headers: &HeaderMap) -> Option<HeaderValue> {
    if is_any(origins) {
        return Some(HeaderValue::from_static("*"));
    }
    let mut lines = headers.get_all(ORIGIN).iter();
    let origin = lines.next().filter(|_| lines.next().is_none())?;
    let text = origin.to_str().ok()?;
    origins.iter().any(|allowed| covers(allowed, text)).then(|| origin.clone())
}

/// Returns whether this is a preflight from an allowed origin, which gets 204 without authentication.
pub fn is_preflight(origins: &[String], method: &str, headers: &HeaderMap) -> bool {
    method == "OPTIONS"
        && headers.contains_key(ORIGIN)
        && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
        && allowed_origin(origins, headers).is_some()
}

/// Returns whether every origin is allowed, in which case responses do not vary by origin.
pub fn is_any(origins: &[String]) -> bool {
    matches!(origins, [only] if only == "*")
}

fn covers(allowed: &str, origin: &str) -> bool {
    let Some((scheme, parent)) = allowed.split_once("://*.") else { return allowed.eq_ignore_ascii_case(origin) };
    let Some((its_scheme, authority)) = origin.split_once("://") else { return false };
    let Some((label, its_parent)) = authority.split_once('.') else { return false };
    let is_label = !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    is_label && its_scheme.eq_ignore_ascii_case(scheme) && its_parent.eq_ignore_ascii_case(parent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_compared_whole_and_a_star_is_one_label() {
        for (allowed, origin, wanted) in [
            ("https://a.test", "https://A.test", true),
            ("https://a.test", "http://a.test", false),
            ("https://a.test", "https://a.test:444", false),
            ("https://a.test", "https://a.test.evil.test", false),
            ("https://a.test", "xhttps://a.test", false),
            ("null", "null", true),
            ("https://*.a.test:444", "https://x-1.a.test:444", true),
            ("https://*.a.test", "http://x.a.test", false),
            ("https://*.a.test", "https://a.test", false),
            ("https://*.a.test", "https://.a.test", false),
            ("https://*.a.test", "https://x.y.a.test", false),
            ("https://*.a.test", "https://evil/.a.test", false),
        ] {
            assert_eq!(covers(allowed, origin), wanted, "{allowed} for {origin}");
        }
    }
}
