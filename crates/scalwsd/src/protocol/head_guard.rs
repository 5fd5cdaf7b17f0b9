//! Scans raw HTTP/1 requests for signs of request smuggling that hyper hides.
//!
//! hyper silently drops `Content-Length` when `Transfer-Encoding` is present, and strips `#fragment` from the target
//! (RFC 9112 sections 3.2 and 6.1). The scanner tracks message framing without buffering, so padding cannot evade it.
//! After any byte it does not understand, all further requests on the connection are rejected.
//!
//! The scanner also percent-encodes the characters in a request target that nginx accepts and hyper does not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

/// A reason to reject a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// `Content-Length` and `Transfer-Encoding` together.
    TwoLengths,
    /// A `#` in the request line.
    Fragment,
    /// The head or the preceding body violates RFC 9112, so the message boundaries are uncertain.
    AmbiguousFraming,
}

impl Violation {
    /// Returns the reason for the access log.
    pub fn message(self) -> &'static str {
        match self {
            Violation::TwoLengths => "both Content-Length and Transfer-Encoding are present",
            Violation::Fragment => "the request target contains '#'",
            Violation::AmbiguousFraming => "ambiguous request framing",
        }
    }
}

/// The scanner's results, shared with the handler. Requests on a connection are numbered from 0.
#[derive(Clone, Debug, Default)]
pub struct Violations(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The number of the first rejected request plus 1, or 0 if there is none.
    first: AtomicU64,
    kind: AtomicU8,
    upgraded: AtomicBool,
    /// The number of requests with `Upgrade` that have not been declined. The bytes after one may not be HTTP.
    upgrades_pending: AtomicU64,
}

impl Violations {
    /// Returns the violation in request `number` or in any earlier request.
    pub fn violation(&self, number: u64) -> Option<Violation> {
        let first = self.0.first.load(Ordering::Acquire);
        if first == 0 || number + 1 < first {
            return None;
        }
        Some(match self.0.kind.load(Ordering::Acquire) {
            1 => Violation::TwoLengths,
            2 => Violation::Fragment,
            _ => Violation::AmbiguousFraming,
        })
    }

    /// Stops scanning after a protocol upgrade.
    pub fn stop(&self) {
        self.0.upgraded.store(true, Ordering::Release);
    }

    /// Reports that a request with an `Upgrade` header got a response other than 101.
    pub fn decline_upgrade(&self) {
        let _none = self.0.upgrades_pending.fetch_update(Ordering::AcqRel, Ordering::Acquire, |n| n.checked_sub(1));
    }

    fn record(&self, number: u64, violation: Violation) {
        let kind = match violation {
            Violation::TwoLengths => 1,
            Violation::Fragment => 2,
            Violation::AmbiguousFraming => 3,
        };
        self.0.kind.store(kind, Ordering::Release);
        self.0.first.store(number + 1, Ordering::Release);
    }
}

/// Only these two headers determine the body length (RFC 9112 section 6).
const CONTENT_LENGTH: &[u8] = b"content-length";
const TRANSFER_ENCODING: &[u8] = b"transfer-encoding";
const UPGRADE: &[u8] = b"upgrade";
/// The only supported transfer coding.
const CHUNKED: &[u8] = b"chunked";

/// Scans the bytes of one connection.
#[derive(Debug, Default)]
pub struct Scanner {
    violations: Violations,
    state: State,
    /// The number of complete heads.
    heads: u64,
    hash: bool,
    upgrade: bool,
    length: Option<u64>,
    encoding: Encoding,
    /// The lowercase prefix of the current header name.
    name: [u8; TRANSFER_ENCODING.len()],
    /// The full length of that name, which may exceed the stored prefix.
    name_length: usize,
    /// The content length or chunk size parsed so far.
    number: u64,
}

/// The expected input. [`Scanner::step`] lists the bytes that each state allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// A request, or an empty line in front of it (RFC 9112 section 2.2).
    #[default]
    Start,
    /// The end of such an empty line.
    StartLf,
    RequestLine(LinePart),
    /// A header, or the end of the head.
    LineStart,
    Name,
    /// The value of a header that does not affect framing.
    Value,
    Length(Part),
    /// How much of `chunked` was read.
    Encoding(Part, usize),
    /// The end of a line of the head.
    LineLf,
    /// The end of the head.
    HeadLf,
    Sized(u64),
    ChunkStart,
    ChunkSize,
    ChunkSpace,
    ChunkExtension,
    ChunkLf,
    ChunkData(u64),
    DataCr,
    DataLf,
    TrailerStart,
    Trailer,
    TrailerLf,
    /// The end of a chunked body.
    BodyLf,
    Stopped,
}

/// The position in the request line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinePart {
    Method,
    Path,
    Query,
    Version,
}

impl LinePart {
    fn needs_escape(self, byte: u8) -> bool {
        matches!(
            (self, byte),
            (Self::Path | Self::Query, b'<' | b'>' | 0x80..) | (Self::Path, b'`') | (Self::Query, b'"')
        )
    }
}

/// The position in a header value, which may be surrounded by whitespace (RFC 9112 section 5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Before,
    Within,
    After,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Encoding {
    #[default]
    None,
    Chunked,
    Other,
}

impl Scanner {
    /// Returns a handle to the results.
    pub fn violations(&self) -> Violations {
        self.violations.clone()
    }

    /// Returns the number of complete request heads.
    pub fn heads(&self) -> u64 {
        self.heads
    }

    /// Returns whether the first request head, or the rest of a later one, is yet to arrive.
    pub fn awaits_head(&self) -> bool {
        use State::{Encoding, HeadLf, Length, LineLf, LineStart, Name, RequestLine, Value};
        let in_head = matches!(
            self.state,
            RequestLine(_) | LineStart | Name | Value | Length(_) | Encoding(..) | LineLf | HeadLf
        );
        (in_head || self.heads == 0) && !self.may_be_upgraded()
    }

    fn may_be_upgraded(&self) -> bool {
        self.violations.0.upgrades_pending.load(Ordering::Acquire) > 0
    }

    /// Scans the next bytes of the connection. Returns their replacement if a request target had to be escaped.
    pub fn feed(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let (mut bytes, mut escaped, mut copied) = (input, Vec::new(), 0);
        if self.state != State::Stopped && self.violations.0.upgraded.load(Ordering::Acquire) {
            self.state = State::Stopped;
        }
        while let Some((byte, rest)) = bytes.split_first() {
            match self.state {
                State::Stopped => break,
                State::Sized(left) | State::ChunkData(left) => {
                    let taken = left.min(bytes.len() as u64);
                    bytes = bytes.get(usize::try_from(taken).unwrap_or(bytes.len())..).unwrap_or_default();
                    self.state = match (self.state, left - taken) {
                        (State::Sized(_), 0) => State::Start,
                        (State::Sized(_), left) => State::Sized(left),
                        (_, 0) => State::DataCr,
                        (_, left) => State::ChunkData(left),
                    };
                }
                State::Value => {
                    let end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
                    let (_, rest) = bytes.split_at(end.unwrap_or(bytes.len()));
                    bytes = rest;
                    if let Some((end, rest)) = rest.split_first() {
                        self.state = if *end == b'\r' { State::LineLf } else { State::LineStart };
                        bytes = rest;
                    }
                }
                state => {
                    if matches!(state, State::RequestLine(part) if part.needs_escape(*byte)) && !self.may_be_upgraded()
                    {
                        let at = input.len() - bytes.len();
                        escaped.extend_from_slice(&input[copied..at]);
                        escaped.extend_from_slice(percent_encoding::percent_encode_byte(*byte).as_bytes());
                        copied = at + 1;
                    }
                    self.state = self.step(*byte);
                    bytes = rest;
                }
            }
        }
        (copied > 0).then(|| [&escaped, &input[copied..]].concat())
    }

    fn step(&mut self, byte: u8) -> State {
        match (self.state, byte) {
            (State::Start, b'\r') => State::StartLf,
            (State::Start | State::StartLf, b'\n') => State::Start,
            (State::Start, _) => self.request_line_byte(LinePart::Method, byte),
            (State::RequestLine(part), _) => self.request_line_byte(part, byte),
            (State::LineLf, b'\n') => State::LineStart,
            (State::LineStart, b'\r') => State::HeadLf,
            (State::LineStart | State::HeadLf, b'\n') => self.end_head(),
            (State::LineStart, _) if is_token(byte) => {
                self.name_length = 0;
                self.name_byte(byte)
            }
            (State::Name, b':') => self.end_name(),
            (State::Name, _) if is_token(byte) => self.name_byte(byte),
            (State::Length(part), _) => self.length_byte(part, byte),
            (State::Encoding(part, read), _) => self.encoding_byte(part, read, byte),
            (State::ChunkStart, _) if byte.is_ascii_hexdigit() => {
                self.number = 0;
                self.chunk_size_byte(byte)
            }
            (State::ChunkSize, _) if byte.is_ascii_hexdigit() => self.chunk_size_byte(byte),
            (State::ChunkSize | State::ChunkSpace, b' ' | b'\t') => State::ChunkSpace,
            (State::ChunkSize | State::ChunkSpace, b';') => State::ChunkExtension,
            (State::ChunkSize | State::ChunkSpace | State::ChunkExtension, b'\r') => State::ChunkLf,
            (State::ChunkExtension, _) if byte != b'\n' => State::ChunkExtension,
            (State::ChunkLf, b'\n') if self.number == 0 => State::TrailerStart,
            (State::ChunkLf, b'\n') => State::ChunkData(self.number),
            (State::DataCr, b'\r') => State::DataLf,
            (State::DataLf, b'\n') => State::ChunkStart,
            (State::TrailerStart, b'\r') => State::BodyLf,
            (State::Trailer, b'\r') => State::TrailerLf,
            // Servers disagree on whether a bare LF ends a trailer line, and thus on where the body ends.
            (State::TrailerStart | State::Trailer, _) if byte != b'\n' => State::Trailer,
            (State::TrailerLf, b'\n') => State::TrailerStart,
            (State::BodyLf, b'\n') => State::Start,
            _ => self.ambiguous(),
        }
    }

    /// Rejects the current head, or the next one if a body is being read.
    fn ambiguous(&mut self) -> State {
        self.violations.record(self.heads, Violation::AmbiguousFraming);
        State::Stopped
    }

    fn request_line_byte(&mut self, part: LinePart, byte: u8) -> State {
        self.hash |= byte == b'#';
        State::RequestLine(match (part, byte) {
            (_, b'\r' | b'\n') => return end_line(byte),
            (LinePart::Method, b' ') => LinePart::Path,
            (LinePart::Path, b'?') => LinePart::Query,
            (_, b' ') => LinePart::Version,
            _ => part,
        })
    }

    fn name_byte(&mut self, byte: u8) -> State {
        if let Some(kept) = self.name.get_mut(self.name_length) {
            *kept = byte.to_ascii_lowercase();
        }
        self.name_length = self.name_length.saturating_add(1);
        State::Name
    }

    fn end_name(&mut self) -> State {
        match self.name.get(..self.name_length) {
            Some(CONTENT_LENGTH) => State::Length(Part::Before),
            Some(TRANSFER_ENCODING) => State::Encoding(Part::Before, 0),
            name => {
                self.upgrade |= name == Some(UPGRADE);
                State::Value
            }
        }
    }

    fn length_byte(&mut self, part: Part, byte: u8) -> State {
        match (part, byte) {
            (Part::Before, b' ' | b'\t') => State::Length(Part::Before),
            (Part::Within | Part::After, b' ' | b'\t') => State::Length(Part::After),
            (Part::Before | Part::Within, b'0'..=b'9') => {
                let before = if part == Part::Before { 0 } else { self.number };
                let number = before.checked_mul(10).and_then(|n| n.checked_add(u64::from(byte - b'0')));
                match number {
                    Some(number) => {
                        self.number = number;
                        State::Length(Part::Within)
                    }
                    None => self.ambiguous(),
                }
            }
            (Part::Within | Part::After, b'\r' | b'\n') => {
                if self.length.is_some_and(|length| length != self.number) {
                    return self.ambiguous();
                }
                self.length = Some(self.number);
                end_line(byte)
            }
            _ => self.ambiguous(),
        }
    }

    fn encoding_byte(&mut self, part: Part, read: usize, byte: u8) -> State {
        match (part, byte) {
            (Part::Before, b' ' | b'\t') => State::Encoding(Part::Before, 0),
            (Part::Within | Part::After, b' ' | b'\t') => State::Encoding(Part::After, read),
            (_, b'\r' | b'\n') => {
                let chunked = read == CHUNKED.len() && self.encoding == Encoding::None;
                self.encoding = if chunked { Encoding::Chunked } else { Encoding::Other };
                end_line(byte)
            }
            (Part::Before | Part::Within, _) if CHUNKED.get(read) == Some(&byte.to_ascii_lowercase()) => {
                State::Encoding(Part::Within, read + 1)
            }
            _ => {
                self.encoding = Encoding::Other;
                State::Value
            }
        }
    }

    fn end_head(&mut self) -> State {
        let (length, encoding) = (self.length.take(), std::mem::take(&mut self.encoding));
        let hash = std::mem::take(&mut self.hash);
        let number = self.heads;
        self.heads += 1;
        if std::mem::take(&mut self.upgrade) {
            self.violations.0.upgrades_pending.fetch_add(1, Ordering::AcqRel);
        }
        let violation = match (length, encoding) {
            (Some(_), Encoding::Chunked | Encoding::Other) => Some(Violation::TwoLengths),
            _ => hash.then_some(Violation::Fragment),
        };
        if let Some(violation) = violation {
            self.violations.record(number, violation);
            return State::Stopped;
        }
        match (length, encoding) {
            (_, Encoding::Chunked) => State::ChunkStart,
            // hyper or `validate` rejects this request with a specific status. The end of its body is unknown.
            (_, Encoding::Other) => self.ambiguous(),
            (Some(length @ 1..), Encoding::None) => State::Sized(length),
            (_, Encoding::None) => State::Start,
        }
    }

    /// Parses a digit of a chunk size (RFC 9112 section 7.1).
    fn chunk_size_byte(&mut self, byte: u8) -> State {
        let digit = char::from(byte).to_digit(16).map(u64::from);
        match digit.and_then(|digit| self.number.checked_mul(16)?.checked_add(digit)) {
            Some(number) => {
                self.number = number;
                State::ChunkSize
            }
            None => self.ambiguous(),
        }
    }
}

fn end_line(byte: u8) -> State {
    if byte == b'\r' { State::LineLf } else { State::LineStart }
}

/// Returns whether `byte` is valid in a header name (RFC 9110 section 5.6.2).
fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first violation and its request number, asserting that read sizes do not matter.
    fn violation(stream: &str) -> Option<(u64, Violation)> {
        let results: Vec<_> = [1, 2, 7, 4096]
            .into_iter()
            .map(|size| {
                let mut scanner = Scanner::default();
                stream.as_bytes().chunks(size).for_each(|piece| drop(scanner.feed(piece)));
                let violations = scanner.violations();
                (0..9).find_map(|n| violations.violation(n).map(|f| (n, f)))
            })
            .collect();
        assert!(results.windows(2).all(|pair| pair[0] == pair[1]), "{results:?}");
        results[0]
    }

    #[test]
    fn two_lengths_are_found_in_every_order_and_spelling() {
        for head in [
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n",
            "POST / HTTP/1.1\r\nTRANSFER-ENCODING: chunked\r\nhost: a\r\ncontent-length: 4\r\n\r\n",
            "POST / HTTP/1.1\nTransfer-Encoding:chunked\ncontent-LENGTH:0\n\n",
            "POST / HTTP/1.1\r\nContent-Length: 00000000000000000000000000000000000000000000000000000000000000000000\
             00000000000000000000000000000000000000000000000000000000000000000000000000004\r\nTransfer-Encoding: x\r\n\r\n",
        ] {
            assert_eq!(violation(head), Some((0, Violation::TwoLengths)), "{head:?}");
        }
    }

    #[test]
    fn a_violation_does_not_affect_earlier_requests() {
        let good = "GET /a HTTP/1.1\r\nHost: a\r\n\r\n";
        let sized = "POST / HTTP/1.1\r\nContent-Length: 5\r\n\r\nab\ncd";
        let chunked = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
                       5;ext=1\r\nab\r\nc\r\nA\r\n0123456789\r\n0\r\nTrailer: x\r\n\r\n";
        let bad = "POST / HTTP/1.1\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n";
        assert_eq!(violation(&[good, sized, chunked, good].concat()), None);
        assert_eq!(violation(&[good, sized, chunked, good, bad].concat()), Some((4, Violation::TwoLengths)));
        assert_eq!(violation(&["\r\n\r\n", good, bad].concat()), Some((1, Violation::TwoLengths)));
    }

    #[test]
    fn bodies_are_not_scanned_as_heads() {
        let inner = "POST / HTTP/1.1\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n";
        let outer = format!("POST / HTTP/1.1\r\nContent-Length: {}\r\n\r\n{inner}GET / HTTP/1.1\r\n\r\n", inner.len());
        assert_eq!(violation(&outer), None);
    }

    #[test]
    fn a_fragment_in_the_target_is_found_and_a_hash_elsewhere_is_not() {
        assert_eq!(violation("GET /a#b HTTP/1.1\r\nHost: a\r\n\r\n"), Some((0, Violation::Fragment)));
        assert_eq!(violation("GET /a HTTP/1.1\r\nHost: a\r\nX: #\r\n\r\n"), None);
    }

    const BAD: &str = "POST / HTTP/1.1\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n";

    #[test]
    fn no_line_is_too_long_to_be_understood() {
        let (spaces, tabs, zeros, long) = (" ".repeat(300), "\t".repeat(300), "0".repeat(300), "x".repeat(300));
        for (what, good) in [
            ("spaces before a length", format!("POST / HTTP/1.1\r\nContent-Length:{spaces}3\r\n\r\nabc")),
            ("spaces after a length", format!("POST / HTTP/1.1\r\nContent-Length: 3{spaces}\r\n\r\nabc")),
            ("tabs before a length", format!("POST / HTTP/1.1\r\nContent-Length:{tabs}3{tabs}\r\n\r\nabc")),
            ("zeros before a length", format!("POST / HTTP/1.1\r\nContent-Length: {zeros}3\r\n\r\nabc")),
            (
                "spaces around a coding",
                format!("POST / HTTP/1.1\r\nTransfer-Encoding:{spaces}chunked{tabs}\r\n\r\n3\r\nabc\r\n0\r\n\r\n"),
            ),
            (
                "zeros before the size of a chunk",
                format!("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{zeros}3\r\nabc\r\n{zeros}\r\n\r\n"),
            ),
            (
                "spaces and a long extension behind the size of a chunk",
                format!(
                    "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n3{spaces};{long}\r\nabc\r\n0;{long}\r\n\r\n"
                ),
            ),
            (
                "a long trailer",
                format!("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n{long}: {long}\r\n\r\n"),
            ),
            ("a long name", format!("GET / HTTP/1.1\r\nContent-Length{long}: 3\r\n{long}: a\r\n\r\n")),
            ("a long target", format!("GET /{long} HTTP/1.1\r\n\r\n")),
            ("empty lines in front", format!("{}GET / HTTP/1.1\r\n\r\n", "\r\n\n".repeat(200))),
        ] {
            assert_eq!(violation(&[&good, &*good].concat()), None, "{what}");
            assert_eq!(violation(&[&good, BAD].concat()), Some((1, Violation::TwoLengths)), "{what}");
        }
    }

    #[test]
    fn a_head_that_is_not_understood_is_refused() {
        for (what, head) in [
            ("a folded line", "GET / HTTP/1.1\r\nX: a\r\n Content-Length: 3\r\n\r\n"),
            ("a line of spaces", "GET / HTTP/1.1\r\nX: a\r\n \r\n\r\n"),
            ("a line without colon", "GET / HTTP/1.1\r\nX\r\n\r\n"),
            ("a space in a name", "GET / HTTP/1.1\r\nContent-Length : 3\r\n\r\n"),
            ("a byte of no name", "GET / HTTP/1.1\r\nContent\0Length: 3\r\n\r\n"),
            ("an empty name", "GET / HTTP/1.1\r\n: 3\r\n\r\n"),
            ("a bare CR in a value", "GET / HTTP/1.1\r\nX: a\rContent-Length: 3\r\n\r\n"),
            ("a bare CR in the request line", "GET /\r HTTP/1.1\r\n\r\n"),
            ("a bare CR in front", "\rGET / HTTP/1.1\r\n\r\n"),
            ("a bare CR at the end", "GET / HTTP/1.1\r\n\rX: a\r\n\r\n"),
            ("no length", "GET / HTTP/1.1\r\nContent-Length:\r\n\r\n"),
            ("a sign", "GET / HTTP/1.1\r\nContent-Length: +3\r\n\r\n"),
            ("a list", "GET / HTTP/1.1\r\nContent-Length: 3, 3\r\n\r\n"),
            ("two numbers", "GET / HTTP/1.1\r\nContent-Length: 3 3\r\n\r\n"),
            ("a huge number", "GET / HTTP/1.1\r\nContent-Length: 18446744073709551616\r\n\r\n"),
            ("another base", "GET / HTTP/1.1\r\nContent-Length: 0x3\r\n\r\n"),
            ("a form feed", "GET / HTTP/1.1\r\nContent-Length: \x0c3\r\n\r\n"),
            ("two lengths that differ", "GET / HTTP/1.1\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\n"),
        ] {
            assert_eq!(violation(head), Some((0, Violation::AmbiguousFraming)), "{what}");
        }
        assert_eq!(violation("GET / HTTP/1.1\r\nContent-Length: 1\r\ncontent-length: 01\r\n\r\nx"), None);
    }

    #[test]
    fn requests_after_a_malformed_body_are_rejected() {
        for coding in
            ["gzip", "chunked, chunked", "xchunked", "chunkedx", "chunk", "", "chunked\r\nTransfer-Encoding: chunked"]
        {
            let head = format!("POST / HTTP/1.1\r\nTransfer-Encoding: {coding}\r\n\r\n");
            assert_eq!(violation(&head), Some((1, Violation::AmbiguousFraming)), "{coding}");
        }
        for body in [
            "\r\n",
            " 3\r\nabc\r\n",
            "+3\r\nabc\r\n",
            "0x3\r\nabc\r\n",
            "3\nabc\r\n",
            "3 3\r\nabc\r\n",
            "3\rabc",
            "3;a\nb\r\n",
            "3;a\rb\r\n",
            "3\r\nabcd\r\n",
            "3\r\nabc\n",
            "3\r\nabc\rx",
            "10000000000000000\r\n",
            "0\r\n\n",
            "0\r\nX: a\n\r\n",
            "0\r\nX: a\rb\r\n",
            "0\r\n\rx",
            "0\n",
        ] {
            let stream = format!("POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{body}");
            assert_eq!(violation(&stream), Some((1, Violation::AmbiguousFraming)), "{body:?}");
        }
    }

    #[test]
    fn only_request_targets_are_escaped() {
        let request = |target: &str| format!("M`T {target} HTTP/1.1\r\nX: <\"\r\nContent-Length: 6\r\n\r\nA /<ä");
        let (raw, escaped) = (request("/<`\"ä?<>`\"{ä"), request("/%3C%60\"%C3%A4?%3C%3E`%22{%C3%A4"));
        let upgrade = "GET / HTTP/1.1\r\nUpgrade: x\r\n\r\n";
        for size in [1, 2, 7, 4096] {
            let mut scanner = Scanner::default();
            let violations = scanner.violations();
            let mut feed = |text: &str| {
                let pieces = text.as_bytes().chunks(size).flat_map(|piece| scanner.feed(piece).unwrap_or(piece.into()));
                String::from_utf8(pieces.collect()).unwrap()
            };
            assert_eq!(feed(&raw.repeat(2)), escaped.repeat(2));
            assert_eq!(feed(&format!("{upgrade}{raw}")), format!("{upgrade}{raw}"), "this may be tunneled data");
            violations.decline_upgrade();
            assert_eq!(feed(&raw), escaped);
        }
    }

    #[test]
    fn scanning_stops_after_an_upgrade() {
        let mut scanner = Scanner::default();
        scanner.feed(b"GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n");
        scanner.violations().stop();
        scanner.feed(b"POST / HTTP/1.1\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n");
        assert_eq!(scanner.violations().violation(9), None);
    }
}
