//! Matches CORS origins and detects preflight requests (WHATWG Fetch, "CORS protocol").

use config::Cors;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, ORIGIN};
use http::{HeaderMap, HeaderValue};

/// Returns the `Access-Control-Allow-Origin` value for a request.
pub fn allowed_origin(cors: &Cors, headers: &HeaderMap) -> Option<HeaderValue> {
    if is_constant(cors) {
        return Some(HeaderValue::from_static("*"));
    }
    let mut lines = headers.get_all(ORIGIN).iter();
    let origin = lines.next()?;
    if lines.next().is_some() {
        return None;
    }
    let text = origin.to_str().ok()?;
    let covers = if cors.gateway_api { covers_greedily } else { covers };
    cors.origins.iter().any(|allowed| covers(allowed, text)).then(|| origin.clone())
}

/// Returns whether this is a preflight that gets 204 without authentication. Its origin must be allowed, except with
/// the Gateway API.
pub fn is_preflight(cors: &Cors, method: &str, headers: &HeaderMap) -> bool {
    requested_method(method, headers).is_some() && (cors.gateway_api || allowed_origin(cors, headers).is_some())
}

/// Returns the method that a preflight asks about, or `None` for any other request.
pub(crate) fn requested_method<'h>(method: &str, headers: &'h HeaderMap) -> Option<&'h HeaderValue> {
    if method != "OPTIONS" || !headers.contains_key(ORIGIN) {
        return None;
    }
    headers.get(ACCESS_CONTROL_REQUEST_METHOD)
}

/// Returns whether every response allows the origin `*`, so that a cache needs only one variant.
pub fn is_constant(cors: &Cors) -> bool {
    !cors.gateway_api && matches!(&cors.origins[..], [only] if only == "*")
}

/// Matches as `HTTPCORSFilter.allowOrigins` does: `*` stands for one or more labels, and ports have defaults.
fn covers_greedily(allowed: &str, origin: &str) -> bool {
    let origin = origin.to_ascii_lowercase();
    let (Some((scheme, pattern, port)), Some((its_scheme, host, its_port))) = (split(allowed), split(&origin)) else {
        return allowed == "*";
    };
    let is_name =
        |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    (scheme, port) == (its_scheme, its_port)
        && match pattern.strip_prefix('*') {
            Some("") => true,
            Some(suffix) => host.strip_suffix(suffix).is_some_and(is_name),
            None => pattern == host,
        }
}

/// Splits an origin into scheme, host and port (RFC 6454 section 4).
fn split(origin: &str) -> Option<(&str, &str, u16)> {
    let (scheme, authority) = origin.split_once("://")?;
    match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => Some((scheme, host, port.parse().ok()?)),
        _ => Some((scheme, authority, if scheme == "https" { 443 } else { 80 })),
    }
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

    #[test]
    fn with_the_gateway_api_a_star_is_greedy_and_default_ports_are_implied() {
        for (allowed, origin, wanted) in [
            ("*", "https://a.test:444", true),
            ("*", "null", true),
            ("https://*", "https://[::1]", true),
            ("https://*", "http://a.test", false),
            ("https://*", "https://a.test:444", false),
            ("https://*", "null", false),
            ("https://a.test:443", "https://A.test", true),
            ("http://a.test", "http://a.test:80", true),
            ("http://a.test", "http://a.test:443", false),
            ("https://a.test", "https://a.test.evil.test", false),
            ("https://*.a.test", "https://x.y.a.test", true),
            ("https://*.a.test", "https://a.test", false),
            ("https://*.a.test", "https://xa.test", false),
            ("https://*.a.test", "https://evil/.a.test", false),
        ] {
            assert_eq!(covers_greedily(allowed, origin), wanted, "{allowed} for {origin}");
        }
    }
}
