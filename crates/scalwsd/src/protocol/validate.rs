//! Rejects malformed and ambiguous messages (RFC 9112 sections 3.2 and 6.1, RFC 9113 section 8.3).

use http::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::Scheme;
use http::{HeaderMap, Method, Response, StatusCode, Version};
use hyper::body::Body;

/// The host of an HTTP/1.0 request without `Host`, as in ingress-nginx. No Ingress can claim it.
const NO_HOST: &[u8] = b"_";

/// The HTTP authority of a request. Routing, logging and forwarding all use this value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// The value as received, including the port.
    pub written: String,
    /// Lower case, without port and trailing dot. An IPv6 address keeps its brackets.
    pub host: String,
}

/// The reason why a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The response status.
    pub status: StatusCode,
    /// The reason for the access log.
    pub why: &'static str,
}

impl Rejection {
    pub(super) fn bad(why: &'static str) -> Rejection {
        Rejection { status: StatusCode::BAD_REQUEST, why }
    }
}

/// Validates a request head and returns its HTTP authority.
///
/// `tls` describes the connection, whatever its forwarded headers say.
///
/// # Errors
/// Fails if the request is malformed or ambiguous. An HTTP/1 connection must then be closed.
pub fn check(head: &Parts, tls: bool) -> Result<Authority, Rejection> {
    if head.method == Method::CONNECT {
        return Err(Rejection { status: StatusCode::METHOD_NOT_ALLOWED, why: "CONNECT is not supported" });
    }
    let authority = if head.version >= Version::HTTP_2 { authority_h2(head)? } else { authority_h1(head, tls)? };
    if !head.uri.path().starts_with('/') {
        return Err(Rejection::bad("the request target is not a path"));
    }
    Ok(authority)
}

/// Makes a response's `Content-Length` agree with its body (RFC 9112 section 6.3).
///
/// # Errors
/// Fails if the body has a transfer coding that is not forwarded to the client.
pub fn normalize_framing(response: &mut Response<impl Body>) -> Result<(), &'static str> {
    let is_single_number = |headers: &HeaderMap| {
        let mut lengths = headers.get_all(CONTENT_LENGTH).iter();
        let is_number = |value: &[u8]| !value.is_empty() && value.iter().all(u8::is_ascii_digit);
        lengths.next().is_some_and(|first| is_number(first.as_bytes())) && lengths.next().is_none()
    };
    if response.headers().contains_key(TRANSFER_ENCODING) {
        if has_unsupported_coding(response.headers()) {
            return Err("the response has an unsupported Transfer-Encoding");
        }
        response.headers_mut().remove(CONTENT_LENGTH);
    } else if response.status() == StatusCode::NO_CONTENT {
        // HTTP/2 clients reject the response otherwise (RFC 9110 section 8.6).
        response.headers_mut().remove(CONTENT_LENGTH);
    } else if !is_single_number(response.headers()) {
        // The member may have sent a list, such as `2, 2`.
        match response.body().size_hint().exact() {
            Some(length @ 1..) => response.headers_mut().insert(CONTENT_LENGTH, length.into()),
            _ => response.headers_mut().remove(CONTENT_LENGTH),
        };
    }
    Ok(())
}

pub(super) fn has_unsupported_coding(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    codings.next().is_some_and(|first| codings.next().is_some() || !first.as_bytes().eq_ignore_ascii_case(b"chunked"))
}

fn authority_h1(head: &Parts, tls: bool) -> Result<Authority, Rejection> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let host = match hosts.next() {
        Some(host) => host.as_bytes(),
        None if head.version == Version::HTTP_10 => NO_HOST,
        None => return Err(Rejection::bad("missing Host header")),
    };
    if hosts.next().is_some() {
        return Err(Rejection::bad("duplicate Host header"));
    }
    let host = parse(host).ok_or_else(|| Rejection::bad("invalid Host header"))?;

    if let Some(target) = head.uri.authority() {
        // An absolute-form target must agree with Host and the connection (RFC 9112 section 3.2.2).
        let scheme = if tls { Scheme::HTTPS } else { Scheme::HTTP };
        if head.uri.scheme() != Some(&scheme) {
            return Err(Rejection::bad("the scheme of the request target does not match the connection"));
        }
        let default_port = if tls { ":443" } else { ":80" };
        let [target, written] =
            [target.as_str(), &host.written].map(|one| one.strip_suffix(default_port).unwrap_or(one));
        if !target.eq_ignore_ascii_case(written) {
            return Err(Rejection::bad("the request target does not match Host"));
        }
    }
    Ok(host)
}

fn authority_h2(head: &Parts) -> Result<Authority, Rejection> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let host = hosts.next();
    if hosts.next().is_some() {
        return Err(Rejection::bad("duplicate Host header"));
    }
    let host = match host {
        Some(host) => Some(parse(host.as_bytes()).ok_or_else(|| Rejection::bad("invalid Host header"))?),
        None => None,
    };

    match (head.uri.authority(), host) {
        (None, None) => Err(Rejection::bad("missing :authority")),
        (None, Some(host)) => Ok(host),
        (Some(authority), host) => {
            let authority = parse(authority.as_str().as_bytes()).ok_or_else(|| Rejection::bad("invalid :authority"))?;
            if host.is_some_and(|h| !h.written.eq_ignore_ascii_case(&authority.written)) {
                return Err(Rejection::bad(":authority does not match Host"));
            }
            Ok(authority)
        }
    }
}

/// Parses `host[:port]` strictly.
fn parse(text: &[u8]) -> Option<Authority> {
    let written = std::str::from_utf8(text).ok()?;
    let (host, _) = router::authority(written).ok()?;
    Some(Authority { host: host.into_owned(), written: written.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    fn h1(target: &str, headers: &[(&str, &str)]) -> Result<String, u16> {
        let mut request = Request::builder().uri(target);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        check(&head, false).map(|a| a.host).map_err(|r| r.status.as_u16())
    }

    fn h2(target: &str, headers: &[(&str, &str)]) -> Result<String, u16> {
        let mut request = Request::builder().uri(target).version(Version::HTTP_2);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        check(&head, true).map(|a| a.host).map_err(|r| r.status.as_u16())
    }

    #[test]
    fn hosts_are_read_in_their_normal_form() {
        for (host, wanted) in [
            ("a.example", "a.example"),
            ("A.Example:80", "a.example"),
            ("a.example.", "a.example"),
            ("a.example.:8080", "a.example"),
            ("under_score.example", "under_score.example"),
            ("10.0.0.1:80", "10.0.0.1"),
            ("[::1]:80", "[::1]"),
            ("[2001:DB8::1]", "[2001:db8::1]"),
        ] {
            assert_eq!(h1("/", &[("host", host)]), Ok(wanted.to_owned()), "{host}");
        }
    }

    #[test]
    fn ambiguous_hosts_are_rejected() {
        for host in [
            "", ".", "a b", "a/b", "user@a", "a:b", "a:80:80", "a:123456", "a:+80", "a:000080", "a%2eb", "a,b", "[::1",
            "[x]", "[::1]x", "a?b", "a#b", "a\\b", "*.a",
        ] {
            assert_eq!(h1("/", &[("host", host)]), Err(400), "{host}");
        }
    }

    #[test]
    fn http_1_requests_need_exactly_one_host_that_agrees_with_the_target() {
        assert_eq!(h1("/", &[]), Err(400));
        assert_eq!(h1("/", &[("host", "a"), ("host", "a")]), Err(400));
        assert_eq!(h1("http://a/x", &[("host", "a")]), Ok("a".to_owned()));
        assert_eq!(h1("http://A/x", &[("host", "a")]), Ok("a".to_owned()));
        assert_eq!(h1("http://a:80/x", &[("host", "a")]), Ok("a".to_owned()));
        assert_eq!(h1("http://b/x", &[("host", "a")]), Err(400));
        assert_eq!(h1("http://a:81/x", &[("host", "a")]), Err(400));
        assert_eq!(h1("https://a/x", &[("host", "a")]), Err(400));
        assert_eq!(h1("*", &[("host", "a")]), Err(400));
    }

    #[test]
    fn http_2_requests_need_an_authority_that_agrees_with_host() {
        assert_eq!(h2("https://a/", &[]), Ok("a".to_owned()));
        assert_eq!(h2("/", &[("host", "a")]), Ok("a".to_owned()));
        assert_eq!(h2("/", &[]), Err(400));
        assert_eq!(h2("https://a/", &[("host", "a")]), Ok("a".to_owned()));
        assert_eq!(h2("https://a/", &[("host", "b")]), Err(400));
        assert_eq!(h2("https://a/", &[("host", "a"), ("host", "a")]), Err(400));
        assert_eq!(h2("https://user@a/", &[]), Err(400));
    }

    #[test]
    fn connect_is_rejected() {
        let (head, ()) = Request::builder().method("CONNECT").uri("a:80").body(()).unwrap().into_parts();
        assert_eq!(check(&head, false).unwrap_err().status, 405);
    }
}
