//! Parses request and response heads, and determines the framing of their bodies (RFC 9112 sections 2 to 6).
//!
//! Requests are parsed strictly, because a proxy in front of this one may read an ambiguous request differently.
//! Responses are repaired where nginx accepts them.

use std::mem::MaybeUninit;

use bytes::{Buf, Bytes};
use http::header::{CONNECTION, CONTENT_LENGTH, EXPECT, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, Version};
use httparse::{Header, Status};

use super::Framing;
use super::spelling::Spelling;
use crate::protocol::headers::{FORWARDING_HEADERS, tokens};
use crate::protocol::validate::{Rejection, has_unsupported_coding};

/// Heads with more fields are parsed again with a table on the heap.
const FIELDS_ON_STACK: usize = 32;
/// The longest target that the `http` crate stores.
const TARGET_MAX: usize = u16::MAX as usize - 1;

/// A parsed request head.
#[derive(Debug)]
pub struct RequestHead {
    /// The method, target, version and headers.
    pub request: Request<()>,
    /// The framing of the body, or why the request is ambiguous. The connection must then be closed.
    pub framing: Result<Framing, Rejection>,
    /// Whether the client allows another request on the connection (RFC 9112 section 9.3).
    pub keep_alive: bool,
    /// Whether the client waits for `100 Continue` (RFC 9110 section 10.1.1).
    pub expects_continue: bool,
}

/// A parsed final or 101 response head.
#[derive(Debug)]
pub struct ResponseHead {
    /// The status, version and headers.
    pub response: Response<()>,
    /// The framing of the body.
    pub framing: Framing,
    /// Whether the connection can carry another request.
    pub keep_alive: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MessageKind {
    Request,
    Response,
}

/// What the `Content-Length` fields of a head say.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ContentLength {
    #[default]
    Absent,
    Valid(u64),
    /// A value is not a number, or differs from another.
    Invalid,
}

/// The last coding in the `Transfer-Encoding` fields of a head.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LastCoding {
    #[default]
    Absent,
    Chunked,
    Other,
}

/// The fields of a head, and a summary of those that control the connection.
#[derive(Default)]
struct Fields {
    headers: HeaderMap,
    length: ContentLength,
    coding: LastCoding,
    close: bool,
    keep_alive: bool,
    expects_continue: bool,
}

impl Fields {
    fn collect(head: &Bytes, parsed: &[Header<'_>], kind: MessageKind) -> Option<Fields> {
        // Leaves room for the headers that the proxy adds.
        let capacity = parsed.len() + if kind == MessageKind::Request { FORWARDING_HEADERS } else { 1 };
        let mut fields = Fields { headers: HeaderMap::try_with_capacity(capacity).ok()?, ..Fields::default() };

        for Header { name, value } in parsed {
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            let value = HeaderValue::from_maybe_shared(head.slice_ref(value)).ok().or_else(|| unfold(value))?;
            fields.note(&name, value.as_bytes(), kind);
            fields.headers.try_append(name, value).ok()?;
        }
        Some(fields)
    }

    fn note(&mut self, name: &HeaderName, value: &[u8], kind: MessageKind) {
        match *name {
            CONTENT_LENGTH => {
                for token in tokens(value) {
                    // A length that is repeated as a list (RFC 9110 section 8.6) is accepted only in a response.
                    let digits = if kind == MessageKind::Response { token } else { value };
                    let length = decimal(digits).map_or(ContentLength::Invalid, ContentLength::Valid);
                    let agrees = self.length == ContentLength::Absent || self.length == length;
                    self.length = if agrees { length } else { ContentLength::Invalid };
                }
            }
            TRANSFER_ENCODING => {
                self.coding = match tokens(value).last() {
                    Some(coding) if coding.eq_ignore_ascii_case(b"chunked") => LastCoding::Chunked,
                    Some(_) => LastCoding::Other,
                    None => LastCoding::Absent,
                };
            }
            CONNECTION => {
                for token in tokens(value) {
                    self.close |= token.eq_ignore_ascii_case(b"close");
                    self.keep_alive |= token.eq_ignore_ascii_case(b"keep-alive");
                }
            }
            EXPECT => self.expects_continue |= tokens(value).any(|token| token.eq_ignore_ascii_case(b"100-continue")),
            _ => {}
        }
    }

    fn is_persistent(&self, version: Version) -> bool {
        !self.close && (self.keep_alive || version == Version::HTTP_11)
    }

    fn request_framing(&self, version: Version) -> Result<Framing, Rejection> {
        if self.coding == LastCoding::Absent {
            return match self.length {
                ContentLength::Absent => Ok(Framing::Length(0)),
                ContentLength::Valid(length) => Ok(Framing::Length(length)),
                ContentLength::Invalid => Err(Rejection::bad("invalid Content-Length")),
            };
        }

        if self.length != ContentLength::Absent {
            return Err(Rejection::bad("both Content-Length and Transfer-Encoding are present"));
        }
        if version == Version::HTTP_10 {
            return Err(Rejection::bad("Transfer-Encoding is not valid in HTTP/1.0"));
        }
        if self.coding != LastCoding::Chunked {
            return Err(Rejection::bad("the last transfer coding is not chunked"));
        }
        // An unknown transfer coding gets 501 (RFC 9112 section 6.1).
        if has_unsupported_coding(&self.headers) {
            return Err(Rejection { status: StatusCode::NOT_IMPLEMENTED, why: "unsupported Transfer-Encoding" });
        }
        Ok(Framing::Chunked)
    }

    fn response_framing(&self, version: Version) -> Result<Framing, &'static str> {
        if self.coding != LastCoding::Absent && version == Version::HTTP_10 {
            return Err("Transfer-Encoding is not valid in HTTP/1.0");
        }

        // `Transfer-Encoding` overrides `Content-Length` (RFC 9112 section 6.3).
        match (self.coding, self.length) {
            (LastCoding::Chunked, _) => Ok(Framing::Chunked),
            (LastCoding::Other, _) | (LastCoding::Absent, ContentLength::Absent) => Ok(Framing::UntilClose),
            (LastCoding::Absent, ContentLength::Valid(length)) => Ok(Framing::Length(length)),
            (LastCoding::Absent, ContentLength::Invalid) => Err("the response has an invalid Content-Length"),
        }
    }

    /// Returns whether the connection can carry another request after a response with these fields.
    fn allows_reuse(&self, version: Version, status: StatusCode, framing: Framing) -> bool {
        if framing == Framing::UntilClose || status == StatusCode::SWITCHING_PROTOCOLS {
            return false;
        }

        // With two lengths, the member may not agree on where the response ends.
        let has_coding = self.coding != LastCoding::Absent;
        if has_coding && self.length != ContentLength::Absent {
            return false;
        }

        // A member that announces a body for a 204 may send it later, as the start of the next response.
        let announces_body = has_coding || !matches!(self.length, ContentLength::Absent | ContentLength::Valid(0));
        if status == StatusCode::NO_CONTENT && announces_body {
            return false;
        }
        self.is_persistent(version)
    }
}

/// Replaces the line breaks of a folded value with spaces (RFC 9112 section 5.2).
fn unfold(value: &[u8]) -> Option<HeaderValue> {
    let lines: Vec<&[u8]> = value.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect();
    HeaderValue::from_bytes(lines.join(&b' ').trim_ascii()).ok()
}

/// Unlike `str::parse`, this rejects a sign. Many servers store a length as `i64`.
fn decimal(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() {
        return None;
    }

    let mut number: i64 = 0;
    for digit in digits {
        let digit = char::from(*digit).to_digit(10)?;
        number = number.checked_mul(10)?.checked_add(digit.into())?;
    }
    u64::try_from(number).ok()
}

/// Returns how many fields fit in a head of `head_bytes`.
///
/// A field counts as at least 32 bytes, as in HTTP/2 (RFC 9113 section 6.5.2).
fn fields_max(head_bytes: u32) -> usize {
    // A `HeaderMap` panics beyond 24,576 names.
    head_bytes.min(config::ClientLimits::HEAD_BYTES_MAX) as usize / 32
}

/// RFC 9112 section 2.2 allows empty lines before a message.
fn skip_empty_lines(input: &mut Bytes) {
    while let [b'\n', ..] | [b'\r', b'\n', ..] = **input {
        input.advance(1);
    }
}

/// Returns whether `bytes` contain the empty line that ends a head.
pub fn has_end(bytes: &[u8]) -> bool {
    bytes.windows(2).any(|two| two == b"\n\n") || bytes.windows(3).any(|three| three == b"\n\r\n")
}

/// Removes a request head of at most `head_bytes` from `input`. Returns `None` if it is incomplete.
///
/// # Errors
/// Returns 400, 414 or 431 if the head cannot be parsed.
pub fn parse_request(input: &mut Bytes, head_bytes: u32) -> Result<Option<RequestHead>, StatusCode> {
    const TOO_LARGE: StatusCode = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
    skip_empty_lines(input);
    let allowed = &input[..input.len().min(head_bytes as usize)];
    let incomplete = if allowed.len() == head_bytes as usize { Err(TOO_LARGE) } else { Ok(None) };

    let Some(line_end) = memchr::memchr(b'\n', allowed) else {
        // A TLS client would otherwise wait for the header timeout.
        let is_text = allowed.first().is_none_or(|byte| byte.is_ascii_graphic() || *byte == b'\r');
        return if is_text { incomplete } else { Err(StatusCode::BAD_REQUEST) };
    };
    let line = &allowed[..line_end];
    let rest = &allowed[line_end + 1..];
    let (method, target, version) = request_line(line).ok_or(StatusCode::BAD_REQUEST)?;

    let mut on_stack = [httparse::EMPTY_HEADER; FIELDS_ON_STACK];
    let mut on_heap = Vec::new();
    let mut parsed = httparse::parse_headers(rest, &mut on_stack);
    if parsed == Err(httparse::Error::TooManyHeaders) {
        on_heap.resize(fields_max(head_bytes), httparse::EMPTY_HEADER);
        parsed = httparse::parse_headers(rest, &mut on_heap);
    }
    let (length, parsed) = match parsed {
        Ok(Status::Complete((length, parsed))) => (line_end + 1 + length, parsed),
        Ok(Status::Partial) => return incomplete,
        Err(httparse::Error::TooManyHeaders) => return Err(TOO_LARGE),
        Err(_) => return Err(StatusCode::BAD_REQUEST),
    };
    let fields = Fields::collect(input, parsed, MessageKind::Request).ok_or(TOO_LARGE)?;

    // `Uri` would drop a fragment silently (RFC 9112 section 3.2).
    let has_fragment = target.contains(&b'#');
    let framing = if has_fragment {
        Err(Rejection::bad("the request target contains '#'"))
    } else {
        fields.request_framing(version)
    };
    let target = escape(target).unwrap_or_else(|| input.slice_ref(target));
    if target.len() > TARGET_MAX {
        return Err(StatusCode::URI_TOO_LONG);
    }

    let keep_alive = fields.is_persistent(version) && framing.is_ok();
    let expects_continue = fields.expects_continue && version == Version::HTTP_11 && framing.is_ok();

    let mut request = Request::new(());
    *request.uri_mut() = Uri::from_maybe_shared(target).map_err(|_| StatusCode::BAD_REQUEST)?;
    *request.method_mut() = method;
    *request.version_mut() = version;
    *request.headers_mut() = fields.headers;
    request.extensions_mut().insert(Spelling::new(input.clone(), parsed, None));
    input.advance(length);
    Ok(Some(RequestHead { request, framing, keep_alive, expects_continue }))
}

/// Returns the method, target and `Host` of a head that [`parse_request`] has rejected, for the access log only. A method
/// or target that is unknown is `-`.
pub fn summarize(input: &[u8]) -> Parts {
    const LOGGED_BYTES: usize = 1_024;
    let mut lines = input.split(|byte| *byte == b'\n').map(|line| line[..line.len().min(LOGGED_BYTES)].trim_ascii());
    let mut words = lines.next().unwrap_or_default().split(|byte| *byte == b' ');
    let (mut head, ()) = Request::new(()).into_parts();
    head.method = Method::from_bytes(words.next().unwrap_or_default()).or(Method::from_bytes(b"-")).unwrap_or_default();
    head.uri = Uri::try_from(words.next().unwrap_or_default()).unwrap_or(Uri::from_static("-"));

    for line in lines.take_while(|line| !line.is_empty()) {
        if let Some((name, value)) = line.split_at_checked("host:".len())
            && name.eq_ignore_ascii_case(b"host:")
            && let Ok(value) = HeaderValue::from_bytes(value.trim_ascii())
        {
            head.headers.insert(HOST, value);
            break;
        }
    }
    head
}

/// Returns the idle timeout that a response announces, in seconds (draft-thomson-hybi-http-timeout section 2.1).
pub fn keep_alive_timeout(headers: &HeaderMap) -> Option<u64> {
    const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
    tokens(headers.get(KEEP_ALIVE)?.as_bytes()).find_map(|parameter| {
        let (name, seconds) = parameter.split_at_checked("timeout=".len())?;
        if name.eq_ignore_ascii_case(b"timeout=") { decimal(seconds) } else { None }
    })
}

/// Parses a request line without its LF (RFC 9112 section 3).
fn request_line(line: &[u8]) -> Option<(Method, &[u8], Version)> {
    let (rest, version) = line.strip_suffix(b"\r").unwrap_or(line).split_last_chunk()?;
    let version = match version {
        b" HTTP/1.1" => Version::HTTP_11,
        b" HTTP/1.0" => Version::HTTP_10,
        _ => return None,
    };

    let (method, target) = rest.split_at(rest.iter().position(|byte| *byte == b' ')?);
    let target = &target[1..];
    if target.iter().any(|byte| *byte == b' ' || byte.is_ascii_control()) {
        return None;
    }
    Some((Method::from_bytes(method).ok()?, target, version))
}

/// Percent-encodes the bytes of a target that nginx accepts and `Uri` does not. Returns `None` if it has none.
fn escape(target: &[u8]) -> Option<Bytes> {
    if !target.iter().any(|byte| matches!(byte, b'<' | b'>' | b'`' | b'"' | 0x80..)) {
        return None;
    }

    let mut escaped = Vec::new();
    let mut in_query = false;
    for byte in target {
        in_query |= *byte == b'?';
        let needs_escape = match byte {
            b'<' | b'>' | 0x80.. => true,
            b'`' => !in_query,
            b'"' => in_query,
            _ => false,
        };
        if needs_escape {
            escaped.extend_from_slice(percent_encoding::percent_encode_byte(*byte).as_bytes());
        } else {
            escaped.push(*byte);
        }
    }
    Some(escaped.into())
}

/// Removes a response head of at most `head_bytes` from `input`, and any interim responses before it. Returns `None`
/// if it is incomplete. `method` is that of the request.
///
/// # Errors
/// Returns the reason if the head is invalid.
pub fn parse_response(
    input: &mut Bytes,
    head_bytes: u32,
    method: &Method,
) -> Result<Option<ResponseHead>, &'static str> {
    const TOO_LARGE: &str = "the response head is too large";
    const INVALID: &str = "the response is not valid HTTP/1";

    let mut parser = httparse::ParserConfig::default();
    // One malformed field does not fail the response: it is repaired (RFC 9112 section 5) or dropped.
    parser
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true);

    loop {
        skip_empty_lines(input);
        let allowed = &input[..input.len().min(head_bytes as usize)];

        let mut on_stack = [MaybeUninit::uninit(); FIELDS_ON_STACK];
        let mut on_heap = Vec::new();
        let mut parsed = httparse::Response::new(&mut []);
        let mut result = parser.parse_response_with_uninit_headers(&mut parsed, allowed, &mut on_stack);
        if result == Err(httparse::Error::TooManyHeaders) {
            on_heap.resize(fields_max(head_bytes), MaybeUninit::uninit());
            result = parser.parse_response_with_uninit_headers(&mut parsed, allowed, &mut on_heap);
        }
        let length = match result {
            Ok(Status::Complete(length)) => length,
            Ok(Status::Partial) if allowed.len() < head_bytes as usize => return Ok(None),
            Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => return Err(TOO_LARGE),
            Err(_) => return Err(INVALID),
        };

        let status = parsed.code.and_then(|code| StatusCode::from_u16(code).ok()).ok_or(INVALID)?;
        if status.is_informational() && status != StatusCode::SWITCHING_PROTOCOLS {
            input.advance(length);
            continue;
        }

        let version = if parsed.version == Some(1) { Version::HTTP_11 } else { Version::HTTP_10 };
        let fields = Fields::collect(input, parsed.headers, MessageKind::Response).ok_or(INVALID)?;
        let framing = if has_body(method, status) { fields.response_framing(version)? } else { Framing::Length(0) };
        let keep_alive = fields.allows_reuse(version, status, framing);

        let mut response = Response::new(());
        *response.status_mut() = status;
        *response.version_mut() = version;
        *response.headers_mut() = fields.headers;
        let reason = parsed.reason.map(|phrase| (status, phrase));
        response.extensions_mut().insert(Spelling::new(input.clone(), parsed.headers, reason));
        input.advance(length);
        return Ok(Some(ResponseHead { response, framing, keep_alive }));
    }
}

/// Returns whether a response to `method` has a body, whatever its headers say (RFC 9112 section 6.3).
pub fn has_body(method: &Method, status: StatusCode) -> bool {
    method != Method::HEAD && !matches!(status.as_u16(), ..200 | 204 | 304)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(text: &str) -> Result<Option<RequestHead>, u16> {
        parse_request(&mut Bytes::copy_from_slice(text.as_bytes()), 4096).map_err(|status| status.as_u16())
    }

    /// Returns the framing of a request with these fields, or the status that rejects it.
    fn framing(fields: &str) -> Result<Framing, u16> {
        let head = request(&format!("POST / HTTP/1.1\r\n{fields}\r\n\r\n"))?.unwrap();
        assert_eq!(head.keep_alive, head.framing.is_ok(), "{fields:?}");
        head.framing.map_err(|rejection| rejection.status.as_u16())
    }

    fn response(text: &str, method: Method) -> Result<(u16, Framing, bool), &'static str> {
        let mut input = Bytes::from(format!("{text}\r\n\r\nrest"));
        let head = parse_response(&mut input, 4096, &method)?.unwrap();
        assert_eq!(input, "rest");
        Ok((head.response.status().as_u16(), head.framing, head.keep_alive))
    }

    #[test]
    fn padding_does_not_change_a_length() {
        let (spaces, tabs, zeros) = (" ".repeat(300), "\t".repeat(300), "0".repeat(300));
        for value in [format!("{spaces}3"), format!("3{spaces}"), format!("{tabs}3{tabs}"), format!("{zeros}3")] {
            assert_eq!(framing(&format!("Content-Length:{value}")), Ok(Framing::Length(3)));
        }
        assert_eq!(framing("Content-Length: 1\r\ncontent-length: 01"), Ok(Framing::Length(1)));
        assert_eq!(framing(&format!("TRANSFER-ENCODING:{spaces}Chunked{tabs}")), Ok(Framing::Chunked));
        assert_eq!(framing("Content-Length-X: 3\r\nX: #"), Ok(Framing::Length(0)));
    }

    #[test]
    fn ambiguous_request_fields_are_400() {
        for fields in [
            "Content-Length: 4\r\nTransfer-Encoding: chunked",
            "TRANSFER-ENCODING: chunked\r\ncontent-length: 4",
            "Transfer-Encoding:chunked\ncontent-LENGTH:0",
            "Content-Length: 4\r\nTransfer-Encoding: x",
            "Content-Length: 4\r\nTransfer-Encoding:",
            "X: a\r\n Content-Length: 3",
            " Content-Length: 3",
            "X: a\r\n ",
            "X",
            "Content-Length : 3",
            "Content\0Length: 3",
            ": 3",
            "X: a\rContent-Length: 3",
            "\rX: a",
            "Content-Length:",
            "Content-Length: +3",
            "Content-Length: 3, 3",
            "Content-Length: 3 3",
            "Content-Length: 18446744073709551616",
            "Content-Length: 9223372036854775808",
            "Content-Length: 0x3",
            "Content-Length: \x0c3",
            "Content-Length: 3\r\nContent-Length: 4",
            "Content-Length: x\r\nContent-Length: 4",
            "Content-Length: 4\r\nContent-Length: 3\r\nContent-Length: 3",
        ] {
            assert_eq!(framing(fields), Err(400), "{fields:?}");
        }
    }

    #[test]
    fn the_only_transfer_coding_of_a_request_is_one_chunked() {
        for (status, codings) in [
            (400, &["gzip", "identity", "xchunked", "chunkedx", "chunk", "", "chunked,", "chunked, identity"][..]),
            (501, &["gzip, chunked", "chunked, chunked", ",chunked", "chunked\r\nTransfer-Encoding: chunked"]),
        ] {
            for coding in codings {
                assert_eq!(framing(&format!("Transfer-Encoding: {coding}")), Err(status), "{coding:?}");
            }
        }
        assert!(request("POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n").unwrap().unwrap().framing.is_err());
    }

    #[test]
    fn a_request_line_has_exactly_three_parts() {
        for line in ["GET /", "GET  / HTTP/1.1", "GET /  HTTP/1.1", "GET  HTTP/1.1", " / HTTP/1.1", "GET / HTTP/1.1 "] {
            assert_eq!(request(&format!("{line}\r\n")).and(request(&format!("{line}\r\n\r\n"))).err(), Some(400));
        }
        for line in ["GET /\r HTTP/1.1", "\rGET / HTTP/1.1", "GET /a\tb HTTP/1.1", "GET / HTTP/1.2", "G(T / HTTP/1.1"] {
            assert_eq!(request(&format!("{line}\r\n\r\n")).err(), Some(400), "{line:?}");
        }
        assert_eq!(request("\x16\x03\x01").err(), Some(400), "a TLS record");
        assert!(request("GET /a#b HTTP/1.1\r\n\r\n").unwrap().unwrap().framing.is_err());
    }

    #[test]
    fn every_prefix_of_a_head_is_incomplete() {
        let head = "\r\n\nGET /a HTTP/1.1\r\nHost: a\nX: b\r\n\r\n";
        (0..head.len()).for_each(|end| assert!(request(&head[..end]).unwrap().is_none(), "{end}"));
        assert_eq!(request(head).unwrap().unwrap().request.headers().len(), 2);
    }

    #[test]
    fn heads_are_limited_in_bytes_and_fields() {
        let with_bytes = |bytes: usize| format!("GET / HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(bytes - 23));
        let with_fields = |count| format!("GET / HTTP/1.1\r\n{}\r\n", "X: 1\r\n".repeat(count));
        for (head, error) in [(with_bytes(4096), None), (with_bytes(4097), Some(431))].into_iter().chain([
            (with_fields(128), None),
            (with_fields(129), Some(431)),
            ("x".repeat(4096), Some(431)),
        ]) {
            assert_eq!(request(&head).map(Option::unwrap).err(), error);
        }
        let mut long = Bytes::from(format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(TARGET_MAX)));
        assert_eq!(parse_request(&mut long, 128 << 10).err(), Some(StatusCode::URI_TOO_LONG));
    }

    #[test]
    fn only_the_target_is_escaped() {
        let head = request("M`T /<`\"ä?<>`\"{ä HTTP/1.1\r\nX: <\"\r\n\r\n").unwrap().unwrap().request;
        assert_eq!(head.uri(), "/%3C%60\"%C3%A4?%3C%3E`%22{%C3%A4");
        assert_eq!((head.method().as_str(), head.headers()["x"].as_bytes()), ("M`T", &b"<\""[..]));
    }

    #[test]
    fn a_connection_persists_by_version_unless_a_field_says_otherwise() {
        for (rest, expected) in [
            ("1.1", true),
            ("1.1\r\nConnection: a, Close\r\nConnection: keep-alive", false),
            ("1.0", false),
            ("1.0\r\nConnection: Keep-Alive", true),
        ] {
            assert_eq!(request(&format!("GET / HTTP/{rest}\r\n\r\n")).unwrap().unwrap().keep_alive, expected, "{rest}");
        }
    }

    #[test]
    fn a_response_is_framed_as_in_rfc_9112() {
        use Framing::{Chunked, Length, UntilClose};
        for (text, expected) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2, 2", (200, Length(2), true)),
            ("HTTP/1.1 200\r\nTransfer-Encoding: chunked", (200, Chunked, true)),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 1", (200, Chunked, false)),
            ("HTTP/1.1 200 OK", (200, UntilClose, false)),
            ("HTTP/1.0 200 OK\r\nContent-Length: 1", (200, Length(1), false)),
            ("HTTP/1.1 304 OK\r\nContent-Length: 9", (304, Length(0), true)),
            ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 X\r\nA: 1\r\n\r\nHTTP/1.1 204 OK", (204, Length(0), true)),
            ("HTTP/1.1 101 OK\r\nContent-Length: 9", (101, Length(0), false)),
        ] {
            assert_eq!(response(text, Method::GET), Ok(expected), "{text:?}");
        }
        assert_eq!(response("HTTP/1.1 200 OK\r\nContent-Length: 9", Method::HEAD), Ok((200, Length(0), true)));
        for rest in ["1 200 OK\r\nContent-Length: 1, 2", "0 200 OK\r\nTransfer-Encoding: chunked", "1 099 OK", "1"] {
            assert!(response(&format!("HTTP/1.{rest}"), Method::GET).is_err(), "{rest:?}");
        }
    }

    #[test]
    fn a_response_head_is_limited_in_bytes() {
        let head = |bytes: usize| Bytes::from(format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\n", "x".repeat(bytes - 24)));
        let parse = |mut input: Bytes| parse_response(&mut input, 4096, &Method::GET).map(|head| head.is_some());
        assert_eq!(parse(head(4096)), Ok(true));
        assert_eq!(parse(head(4097).slice(..4095)), Ok(false));
        for input in [head(4097).slice(..4096), head(4097), head(10_000)] {
            assert_eq!(parse(input), Err("the response head is too large"));
        }
    }
}
