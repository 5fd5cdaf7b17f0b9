//! Splits received bytes into the data and the trailers of a body (RFC 9112 sections 6 and 7.1).
//!
//! Every line of a chunked body must end with CRLF. Servers disagree on a bare LF, and thus on where the body ends.

use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue};
use hyper::body::Frame;

use super::Framing;

/// The maximum bytes of a chunk size with its extensions, and of all trailers.
const METADATA_MAX: usize = 16 << 10;
const TRAILERS_MAX: usize = 512;
const INVALID: &str = "invalid chunked encoding";

/// The position in a body.
#[derive(Debug)]
pub struct Decoder(State);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// With the remaining bytes. `Length(0)` is the end of every body.
    Length(u64),
    UntilClose,
    ChunkSize,
    /// With the remaining bytes before the CRLF.
    ChunkData(u64),
    Trailers,
}

impl Decoder {
    /// Creates a decoder for the start of a body.
    pub fn new(framing: Framing) -> Decoder {
        Decoder(match framing {
            Framing::Length(length) => State::Length(length),
            Framing::Chunked => State::ChunkSize,
            Framing::UntilClose => State::UntilClose,
        })
    }

    /// Returns the number of bytes that are left, if it is known. It is 0 at the end of the body.
    pub fn remaining(&self) -> Option<u64> {
        if let State::Length(length) = self.0 { Some(length) } else { None }
    }

    /// Removes the next frame from `input`. Returns `None` if the body has ended or more input is needed.
    ///
    /// # Errors
    /// Returns the reason if the chunked coding is invalid.
    pub fn decode(&mut self, input: &mut Bytes) -> Result<Option<Frame<Bytes>>, &'static str> {
        while !input.is_empty() {
            match &mut self.0 {
                State::Length(0) => break,
                State::UntilClose => return Ok(Some(Frame::data(std::mem::take(input)))),
                State::ChunkData(0) => {
                    let Some(end) = input.first_chunk() else { break };
                    (end == b"\r\n").then(|| input.advance(2)).ok_or(INVALID)?;
                    self.0 = State::ChunkSize;
                }
                State::Length(left) | State::ChunkData(left) => {
                    let data = input.split_to(usize::try_from(*left).unwrap_or(usize::MAX).min(input.len()));
                    *left -= data.len() as u64;
                    return Ok(Some(Frame::data(data)));
                }
                State::ChunkSize => {
                    let Some(end) = line_end(input, 0)? else { break };
                    let size = chunk_size(&input[..end - 2]).ok_or(INVALID)?;
                    input.advance(end);
                    self.0 = if size == 0 { State::Trailers } else { State::ChunkData(size) };
                }
                State::Trailers => {
                    let Some(end) = trailers_end(input)? else { break };
                    let frame = if end > 2 { Some(trailers(&input[..end]).ok_or("invalid trailers")?) } else { None };
                    input.advance(end);
                    self.0 = State::Length(0);
                    return Ok(frame.map(Frame::trailers));
                }
            }
        }
        Ok(None)
    }

    /// Handles the end of the connection.
    ///
    /// # Errors
    /// Fails if that truncates the body.
    pub fn close(&mut self) -> Result<(), &'static str> {
        let is_complete = matches!(self.0, State::UntilClose | State::Length(0));
        is_complete.then(|| self.0 = State::Length(0)).ok_or("the connection closed before the end of the body")
    }
}

/// Returns the position after the CRLF of the line that begins at `start`, or `None` if it is incomplete.
fn line_end(input: &[u8], start: usize) -> Result<Option<usize>, &'static str> {
    let allowed = &input[start..input.len().min(METADATA_MAX)];
    match memchr::memchr2(b'\r', b'\n', allowed).map(|at| (at, &allowed[at..])) {
        Some((at, [b'\r', b'\n', ..])) => Ok(Some(start + at + 2)),
        None | Some((_, [b'\r'])) if input.len() < METADATA_MAX => Ok(None),
        _ => Err(INVALID),
    }
}

/// Returns the position after the first empty line, or `None` if there is none yet.
fn trailers_end(input: &[u8]) -> Result<Option<usize>, &'static str> {
    let mut start = 0;
    for _ in 0..=TRAILERS_MAX {
        match line_end(input, start)? {
            Some(end) if end > start + 2 => start = end,
            end => return Ok(end),
        }
    }
    Err("too many trailers")
}

/// Parses a size in hexadecimal. Extensions are ignored.
fn chunk_size(line: &[u8]) -> Option<u64> {
    let (digits, rest) = line.split_at(line.iter().take_while(|byte| byte.is_ascii_hexdigit()).count());
    rest.iter().find(|byte| !matches!(byte, b' ' | b'\t')).is_none_or(|next| *next == b';').then_some(())?;
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

fn trailers(section: &[u8]) -> Option<HeaderMap> {
    let mut table = vec![httparse::EMPTY_HEADER; TRAILERS_MAX];
    let httparse::Status::Complete((_, fields)) = httparse::parse_headers(section, &mut table).ok()? else {
        return None;
    };
    let convert = |field: &httparse::Header<'_>| {
        HeaderName::from_bytes(field.name.as_bytes()).ok().zip(HeaderValue::from_bytes(field.value).ok())
    };
    fields.iter().map(convert).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the data with any trailers, and the bytes after the body. Asserts that read sizes do not matter.
    fn decode(framing: Framing, wire: &str) -> Result<(String, String), &'static str> {
        let results = [1, 2, 7, 1 << 20].map(|size| {
            let (mut decoder, mut input, mut body) = (Decoder::new(framing), Bytes::new(), String::new());
            for piece in wire.as_bytes().chunks(size) {
                input = [&input, piece].concat().into();
                while let Some(frame) = decoder.decode(&mut input)? {
                    body.extend(frame.data_ref().map(|data| String::from_utf8_lossy(data)));
                    body.extend(frame.trailers_ref().map(|trailers| format!("{trailers:?}")));
                }
            }
            decoder.close().map(|()| (body, String::from_utf8_lossy(&input).into_owned()))
        });
        assert!(results.iter().all(|result| *result == results[0]), "{results:?}");
        results[0].clone()
    }

    #[test]
    fn a_body_ends_where_its_framing_says() {
        let (spaces, zeros) = (" ".repeat(300), "0".repeat(300));
        for (framing, wire, body, rest) in [
            (Framing::Length(3), "a\r\nGET", "a\r\n", "GET"),
            (Framing::UntilClose, "0\r\n\r\nx", "0\r\n\r\nx", ""),
            (Framing::Chunked, "2;a=1\r\n\r\n\r\nA\r\n0123456789\r\n0\r\n\r\nGET", "\r\n0123456789", "GET"),
            (Framing::Chunked, &format!("{zeros}1{spaces};x\r\na\r\n{zeros}\t\r\n\r\n"), "a", ""),
            (Framing::Chunked, "0\r\nA: 1\r\nA: 2\r\n\r\n\r\n", r#"{"a": "1", "a": "2"}"#, "\r\n"),
        ] {
            assert_eq!(decode(framing, wire), Ok((body.to_owned(), rest.to_owned())), "{wire:?}");
        }
    }

    #[test]
    fn a_truncated_body_is_an_error() {
        let wire = "3\r\nabc\r\n0\r\nA: 1\r\n\r\n";
        (0..wire.len()).for_each(|end| assert!(decode(Framing::Chunked, &wire[..end]).is_err(), "{end}"));
        assert!(decode(Framing::Length(3), "ab").is_err());
    }

    #[test]
    fn malformed_chunks_are_errors() {
        for start in [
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
            assert_eq!(decode(Framing::Chunked, &format!("{start}0\r\n\r\n")), Err(INVALID), "{start:?}");
        }
        assert_eq!(decode(Framing::Chunked, "0\r\nGET / HTTP/1.1\r\n\r\n"), Err("invalid trailers"));
    }

    #[test]
    fn extensions_and_trailers_are_limited() {
        let long = "x".repeat(METADATA_MAX);
        for wire in [format!("1;{long}"), format!("0\r\nA: {long}"), format!("0\r\n{}", "A: 1\r\n".repeat(513))] {
            assert!(Decoder::new(Framing::Chunked).decode(&mut wire.into()).is_err());
        }
    }
}
