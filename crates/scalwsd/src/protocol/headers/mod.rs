//! Removes hop-by-hop and spoofed headers.

mod edits;
mod request_source;
pub mod subrequest;

use bytes::Bytes;
pub use edits::HeaderEdits;
use edits::{cgi_byte, join_cookies};
pub(crate) use edits::{only_value, remove_where};
use http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, Entry, FORWARDED, HOST, HeaderMap,
    HeaderName, HeaderValue, SET_COOKIE, TE,
};
use http::{Response, Uri, Version};
pub use request_source::{CERTIFICATE_HEADERS, CertificateHeaders, ForwardingOptions, RequestSource};

use crate::budget::{Cost, Reservation};

/// `X-Forwarded-For`
pub const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// `X-Forwarded-Host`
pub const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
/// `X-Forwarded-Port`
pub const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
/// `X-Forwarded-Proto`
pub const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
/// `X-Forwarded-Scheme`
pub const X_FORWARDED_SCHEME: HeaderName = HeaderName::from_static("x-forwarded-scheme");
/// `X-Scheme`
pub const X_SCHEME: HeaderName = HeaderName::from_static("x-scheme");
/// `X-Real-IP`
pub const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// `X-Request-ID`
pub const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// `grpc-status`
pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// The number of headers that [`prepare_request`] usually adds.
pub(crate) const FORWARDING_HEADERS: usize = 8;

/// Returns whether a header is hop-by-hop even if `Connection` does not list it (RFC 9110 section 7.6.1).
fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Returns whether a header is kept even if `Connection` lists it.
fn is_protected(name: &HeaderName) -> bool {
    [AUTHORIZATION, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, FORWARDED, HOST, SET_COOKIE].contains(name)
        || name.as_str().starts_with("x-forwarded-")
        || [X_REAL_IP, X_REQUEST_ID, X_SCHEME].contains(name)
}

/// Removes hop-by-hop headers.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    remove_hop_by_hop_and(headers, |_| false);
}

/// Removes hop-by-hop headers and those that are `unwanted`, in one pass.
fn remove_hop_by_hop_and(headers: &mut HeaderMap, unwanted: impl Fn(&str) -> bool) {
    let listed = headers.get_all(CONNECTION).iter().flat_map(|value| tokens(value.as_bytes()));
    let listed = listed.filter(|token| !token.eq_ignore_ascii_case(b"keep-alive"));
    let listed: Vec<HeaderName> = listed.filter_map(|token| HeaderName::from_bytes(token).ok()).collect();
    for name in listed.iter().filter(|name| !is_protected(name)) {
        headers.remove(name);
    }
    remove_where(headers, |name| is_hop_by_hop(name) || unwanted(name));
}

/// Prepares an upstream response for the client. Its extensions keep the reason phrase and the case of header names.
pub fn for_client<B>(mut response: Response<B>) -> Response<B> {
    *response.version_mut() = Version::default();
    // These are instructions for nginx, and may name internal locations.
    remove_hop_by_hop_and(response.headers_mut(), |name| name.starts_with("x-accel-"));
    response
}

/// Returns whether any value of a comma-separated header contains `token`, ignoring case.
pub fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    let mut all = headers.get_all(name).iter().flat_map(|value| tokens(value.as_bytes()));
    all.any(|one| one.eq_ignore_ascii_case(token.as_bytes()))
}

/// Returns the credentials in `Authorization` if they have this scheme. Returns `None` for a repeated header, of which
/// the backend could use a value that was not verified.
pub(crate) fn credentials<'h>(headers: &'h HeaderMap, scheme: &str) -> Option<&'h str> {
    let mut lines = headers.get_all(AUTHORIZATION).iter();
    let (Some(only), None) = (lines.next(), lines.next()) else { return None };
    let (sent, credentials) = only.to_str().ok()?.split_once(' ')?;
    sent.eq_ignore_ascii_case(scheme).then(|| credentials.trim_start_matches(' '))
}

/// Parses a configured header name.
pub(crate) fn parse_name(name: &str) -> Result<HeaderName, String> {
    HeaderName::try_from(name).map_err(|_| format!("{name:?} is not a valid header name"))
}

/// Splits a comma-separated value (RFC 9110 section 5.6.1). Empty elements are kept.
pub(crate) fn tokens(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
}

/// Returns whether a header is accepted only from trusted proxies.
fn is_forwarding(name: &str) -> bool {
    name.starts_with("x-forwarded-") || name == "forwarded"
}

/// Returns whether a header is never accepted from a peer, even a trusted one.
fn is_proxy_only(name: &str) -> bool {
    name.starts_with("ssl-client-")
        || name.starts_with("x-original-forwarded-")
        || ["x-real-ip", "x-scheme"].contains(&name)
}

/// Returns whether the proxy sets or validates this header of every request.
fn is_controlled(name: &str) -> bool {
    let forwarded = name.strip_prefix("x-forwarded-");
    is_proxy_only(name)
        || matches!(forwarded, Some("for" | "host" | "port" | "proto" | "scheme"))
        || matches!(name, "content-length" | "x-request-id")
}

fn is_plain(name: &str) -> bool {
    name.bytes().all(|byte| cgi_byte(byte) == byte)
}

/// Returns whether `_` is the only unusual character and the name is no alias of a header that the proxy controls.
fn has_harmless_underscores(name: &str) -> bool {
    let read = name.replace('_', "-");
    is_plain(&read) && !(is_controlled(&read) || is_forwarding(&read) || is_hop_by_hop(&read))
}

/// Removes spoofable request trailers, because some upstreams merge them into the headers (RFC 9110 section 6.5.1).
pub fn clean_trailers(trailers: &mut HeaderMap) {
    remove_where(trailers, |name| {
        !is_plain(name)
            || is_proxy_only(name)
            || is_forwarding(name)
            || ["host", "proxy", "x-request-id"].contains(&name)
    });
}

/// Prepares client headers for the upstream and returns the request ID.
///
/// Forwarding headers are replaced with trusted values. By default, names with characters other than letters, digits
/// and `-` are dropped, because many applications treat those characters as `-`.
pub fn prepare_request(headers: &mut HeaderMap, source: &RequestSource<'_>, keep_te: bool) -> HeaderValue {
    let options = source.options;
    let forwarded = source.forwarded(headers);
    let trusted = source.trusts_all_headers();

    // Remove hop-by-hop headers first, so that `Connection` cannot remove the headers set below.
    let trailers = keep_te && has_token(headers, &TE, "trailers");
    remove_hop_by_hop_and(headers, |name| match name {
        // The proxy sends 100 Continue itself when it starts reading the body (RFC 9110 section 10.1.1).
        "expect" | "http2-settings" => true,
        // CGI applications read this header as HTTP_PROXY (CVE-2016-5385).
        "proxy" => true,
        _ if is_plain(name) => is_proxy_only(name) || (is_forwarding(name) && !trusted),
        _ => !(options.underscores && has_harmless_underscores(name)),
    });
    if trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }

    join_cookies(headers);
    headers.reserve(FORWARDING_HEADERS);
    source.set_headers(headers, forwarded);

    let id = match headers.entry(X_REQUEST_ID) {
        Entry::Vacant(entry) => entry.insert(new_request_id()).clone(),
        Entry::Occupied(mut entry) => {
            let id = if is_harmless_id(entry.get()) { entry.get().clone() } else { new_request_id() };
            entry.insert(id.clone());
            id
        }
    };

    for edits in source.listener_headers() {
        edits.apply(headers);
    }
    id
}

fn text(text: String) -> HeaderValue {
    // Callers pass only validated ASCII.
    HeaderValue::from_maybe_shared(Bytes::from(text)).unwrap_or(HeaderValue::from_static(""))
}

/// Returns whether a client's request ID is safe to log, to pass on and to send back.
pub(crate) fn is_harmless_id(id: &HeaderValue) -> bool {
    (1..=128).contains(&id.len()) && id.as_bytes().iter().all(u8::is_ascii_graphic)
}

/// Returns a random ID of 32 hexadecimal digits.
pub fn new_request_id() -> HeaderValue {
    let random: u128 = rand::random();
    let digits: [u8; 32] = std::array::from_fn(|at| b"0123456789abcdef"[(random >> (4 * at)) as usize % 16]);
    HeaderValue::from_bytes(&digits).unwrap_or(HeaderValue::from_static(""))
}

/// Validates client-influenced text as `host[:port]`.
pub(crate) fn as_host(text: String) -> Option<HeaderValue> {
    router::authority(&text).ok()?;
    text.try_into().ok()
}

/// Returns whether a message has the content type of gRPC, which that of gRPC-Web is not.
pub(crate) fn has_grpc_type(headers: &HeaderMap) -> bool {
    let suffix = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    matches!(suffix, Some([] | [b'+' | b';', ..]))
}

/// Returns the memory of one field in bytes, without its name.
pub(crate) fn value_memory(value: &HeaderValue) -> u64 {
    const FIELD_OVERHEAD: u64 = 160;
    FIELD_OVERHEAD + value.len() as u64
}

/// Returns the memory of parsed headers in bytes, or 0 if it is within the fixed cost of a request.
pub(crate) fn excess_memory(headers: &HeaderMap) -> u64 {
    let bytes = headers.iter().map(|(name, value)| name.as_str().len() as u64 + value_memory(value)).sum();
    if bytes > Cost::ORDINARY_HEAD_BYTES { bytes } else { 0 }
}

/// Ties the memory of large trailers to their first value, because they can wait in any later stage.
pub(crate) fn account_for_trailers(trailers: &mut HeaderMap, reservation: &mut Reservation) {
    let memory @ 1.. = excess_memory(trailers) else { return };
    if let Some(value) = trailers.values_mut().next() {
        reservation.resize(memory);
        reservation.move_to_field(value);
    }
}

/// Returns [`excess_memory`] plus the memory of the target, which is also held normalized and encoded.
pub(crate) fn request_memory(target: &Uri, headers: &HeaderMap) -> u64 {
    excess_memory(headers) + 3 * target.path_and_query().map_or(0, |target| target.as_str().len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::validate::Authority;
    use router::Hop;

    fn map(pairs: &[(&str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(HeaderName::try_from(*name).unwrap(), HeaderValue::from_str(value).unwrap());
        }
        headers
    }

    fn prepared(pairs: &[(&str, &str)]) -> HeaderMap {
        let authority = Authority { written: "a.example:8080".to_owned(), host: "a.example".to_owned() };
        let client = Hop { address: "192.0.2.7".parse().unwrap(), https: true, port: 8443 };
        let mut headers = map(pairs);
        prepare_request(&mut headers, &RequestSource::direct(client, &authority, &ForwardingOptions::default()), true);
        headers
    }

    #[test]
    fn hop_by_hop_headers_are_removed() {
        let headers = prepared(&[
            ("connection", "close, X-Mine"),
            ("connection", "x-more"),
            ("keep-alive", "1"),
            ("proxy-connection", "x"),
            ("transfer-encoding", "chunked"),
            ("upgrade", "foo"),
            ("http2-settings", "x"),
            ("proxy", "evil"),
            ("expect", "100-continue"),
            ("x-mine", "1"),
            ("x-more", "1"),
            ("kept", "1"),
        ]);
        assert!(headers.contains_key("kept"));
        for gone in ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade", "http2-settings"] {
            assert!(!headers.contains_key(gone), "{gone}");
        }
        for gone in ["x-mine", "x-more", "proxy", "expect"] {
            assert!(!headers.contains_key(gone), "{gone}");
        }
    }

    #[test]
    fn a_client_cannot_remove_or_spoof_forwarding_headers() {
        let headers = prepared(&[
            ("connection", "x-forwarded-for, x-real-ip, host, authorization, cookie"),
            ("host", "a.example:8080"),
            ("authorization", "Basic x"),
            ("cookie", "a=b"),
            ("x-forwarded-for", "6.6.6.6"),
            ("x-forwarded-prefix", "/evil"),
            ("x_forwarded_for", "6.6.6.6"),
            ("x-real_ip", "6.6.6.6"),
            ("x-real-ip", "6.6.6.6"),
            ("forwarded", "for=6.6.6.6"),
            ("x-scheme", "ftp"),
        ]);
        let get = |name: &str| headers.get_all(name).iter().map(|v| v.to_str().unwrap()).collect::<Vec<_>>();
        assert_eq!(get("x-forwarded-for"), ["192.0.2.7"]);
        assert_eq!(get("x-real-ip"), ["192.0.2.7"]);
        assert_eq!(get("x-forwarded-host"), ["a.example:8080"]);
        assert_eq!(get("x-forwarded-port"), ["8443"]);
        assert_eq!(get("x-forwarded-proto"), ["https"]);
        assert_eq!(get("x-scheme"), ["https"]);
        assert_eq!(
            (get("host"), get("authorization"), get("cookie")),
            (vec!["a.example:8080"], vec!["Basic x"], vec!["a=b"])
        );
        for gone in ["forwarded", "x_forwarded_for", "x-real_ip", "x-forwarded-prefix"] {
            assert!(!headers.contains_key(gone), "{gone}");
        }
    }

    #[test]
    fn te_trailers_is_kept_only_for_http_2() {
        assert_eq!(prepared(&[("te", "gzip, trailers;q=1, Trailers")]).get("te").unwrap(), "trailers");
        assert!(!prepared(&[("te", "gzip")]).contains_key("te"));
        let authority = Authority { written: "a".to_owned(), host: "a".to_owned() };
        let client = Hop { address: "::1".parse().unwrap(), https: false, port: 80 };
        let mut headers = map(&[("te", "trailers")]);
        prepare_request(&mut headers, &RequestSource::direct(client, &authority, &ForwardingOptions::default()), false);
        assert!(!headers.contains_key("te"));
    }

    #[test]
    fn a_request_id_is_kept_if_it_is_harmless_and_made_otherwise() {
        assert_eq!(prepared(&[("x-request-id", "abc-1")]).get(X_REQUEST_ID).unwrap(), "abc-1");
        for made in [&[][..], &[("x-request-id", "")], &[("x-request-id", "a b")]] {
            assert_eq!(prepared(made).get(X_REQUEST_ID).unwrap().len(), 32);
        }
    }

    #[test]
    fn connection_removes_a_listed_header_unless_it_is_protected() {
        let listed = ["x-forwarded-prefix", "x-real-ip", "x-request-id", "x-scheme", "x-other"];
        let mut headers = map(&listed.map(|name| (name, "1")));
        headers.insert("connection", listed.join(", ").try_into().unwrap());
        remove_hop_by_hop(&mut headers);
        assert_eq!(listed.map(|name| headers.contains_key(name)), [true, true, true, true, false]);
    }
}
