//! Splits received bytes into the data and the trailers of a body (RFC 9112 sections 6 and 7.1).
//!
//! Every line of a chunked body must end with CRLF. Servers disagree on a bare LF, and thus on where the body ends.
//!
//! Small chunks that are in the input together become one frame, because each frame has a fixed cost in every later
//! stage. The decoder never waits for another chunk.

use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue};
use hyper::body::Frame;

use super::Framing;

/// The maximum bytes of a chunk size with its extensions, and of all trailers.
const METADATA_MAX: usize = 16 << 10;
const TRAILERS_MAX: usize = 512;
/// From this size on, data is not copied to join it with other chunks.
const LARGE_CHUNK_BYTES: usize = 4 << 10;
/// The maximum bytes of joined chunks. This is the default size of an HTTP/2 frame.
const JOINED_BYTES_MAX: usize = 16 << 10;
/// Limits the work for one frame, because a task yields after a number of frames.
const JOINED_CHUNKS_MAX: usize = 256;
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
    /// Returns the reason if the chunked coding is invalid, after all data that precedes the error.
    pub fn decode(&mut self, input: &mut Bytes) -> Result<Option<Frame<Bytes>>, &'static str> {
        let length = self.skip_to_data(input)?;
        if length == 0 {
            return self.decode_trailers(input);
        }

        let data = input.split_to(length);
        self.count_data(length);
        if length < LARGE_CHUNK_BYTES && self.skip_to_small_data(input).is_some() {
            return Ok(Some(Frame::data(self.join(&data, input))));
        }
        Ok(Some(Frame::data(data)))
    }

    /// Removes the framing before the next data, and returns how many bytes at the start of `input` are data.
    /// Invalid framing stays in `input`, so the next call fails too.
    fn skip_to_data(&mut self, input: &mut Bytes) -> Result<usize, &'static str> {
        loop {
            match self.0 {
                State::Trailers => return Ok(0),
                State::UntilClose => return Ok(input.len()),
                State::ChunkData(0) => {
                    let Some(end) = input.first_chunk() else { return Ok(0) };
                    (end == b"\r\n").then(|| input.advance(2)).ok_or(INVALID)?;
                    self.0 = State::ChunkSize;
                }
                State::Length(left) | State::ChunkData(left) => {
                    return Ok(usize::try_from(left).unwrap_or(usize::MAX).min(input.len()));
                }
                State::ChunkSize => {
                    let Some(end) = line_end(input, 0)? else { return Ok(0) };
                    let size = chunk_size(&input[..end - 2]).ok_or(INVALID)?;
                    input.advance(end);
                    self.0 = if size == 0 { State::Trailers } else { State::ChunkData(size) };
                }
            }
        }
    }

    /// Like [`Decoder::skip_to_data`], for data that may be joined. An error is left to the next frame.
    fn skip_to_small_data(&mut self, input: &mut Bytes) -> Option<usize> {
        self.skip_to_data(input).ok().filter(|length| (1..LARGE_CHUNK_BYTES).contains(length))
    }

    /// Records that `length` bytes of data were removed from the input.
    fn count_data(&mut self, length: usize) {
        if let State::Length(left) | State::ChunkData(left) = &mut self.0 {
            *left -= length as u64;
        }
    }

    /// Returns `first` and the small chunks that follow it in `input`.
    fn join(&mut self, first: &[u8], input: &mut Bytes) -> Bytes {
        let mut joined = Vec::with_capacity(JOINED_BYTES_MAX.min(first.len() + input.len()));
        joined.extend_from_slice(first);

        for _ in 1..JOINED_CHUNKS_MAX {
            let Some(length) = self.skip_to_small_data(input) else { break };
            if joined.len() + length > JOINED_BYTES_MAX {
                break;
            }
            joined.extend_from_slice(&input[..length]);
            input.advance(length);
            self.count_data(length);
        }

        // A frame that waits for a slow client counts only its length against the buffer limits.
        joined.shrink_to_fit();
        joined.into()
    }

    /// Ends the body if its trailer section is next and complete. Returns the trailers, if there are any.
    fn decode_trailers(&mut self, input: &mut Bytes) -> Result<Option<Frame<Bytes>>, &'static str> {
        if self.0 != State::Trailers {
            return Ok(None);
        }
        let Some(end) = trailers_end(input)? else { return Ok(None) };
        let frame = if end > 2 { Some(trailers(&input[..end]).ok_or("invalid trailers")?) } else { None };
        input.advance(end);
        self.0 = State::Length(0);
        Ok(frame.map(Frame::trailers))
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

    fn chunks(sizes: &[usize]) -> String {
        sizes.iter().map(|size| format!("{size:x}\r\n{}\r\n", "x".repeat(*size))).collect()
    }

    /// Returns the data frames of one read, and how decoding stops.
    fn frames(mut input: Bytes) -> (Vec<Bytes>, Result<(), &'static str>) {
        let mut decoder = Decoder::new(Framing::Chunked);
        let mut frames = Vec::new();
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(frame)) => frames.extend(frame.into_data()),
                end => return (frames, end.map(drop)),
            }
        }
    }

    #[test]
    fn the_small_chunks_of_one_read_are_joined_up_to_a_size_and_a_count() {
        for (wire, expected) in [
            (chunks(&[100; 400]), &[16_300, 16_300, 7_400][..]),
            (chunks(&[1; 600]), &[256, 256, 88]),
            (chunks(&[2_048; 9]), &[16_384, 2_048]),
            (chunks(&[1, 2, 4_096, 3, 4]), &[3, 4_096, 7]),
            (chunks(&[1, 2]) + "5\r\nxx", &[5]),
            (chunks(&[1, 2]) + "5\r", &[3]),
        ] {
            let (frames, end) = frames(wire.into());
            assert_eq!(Vec::from_iter(frames.iter().map(Bytes::len)), expected);
            assert_eq!(end, Ok(()));
        }
    }

    #[test]
    fn a_joined_frame_holds_no_more_memory_than_its_data() {
        let (frames, _) = frames(chunks(&[1; 4_096]).into());
        let capacities = Vec::from_iter(frames.into_iter().map(|frame| frame.try_into_mut().unwrap().capacity()));
        assert_eq!(capacities, [256; 16]);
    }

    #[test]
    fn large_and_single_chunks_are_not_copied() {
        let input = Bytes::from(chunks(&[100, 4_096, 4_096, 100]));
        let (frames, _) = frames(input.clone());
        assert_eq!(frames.len(), 4);
        assert!(frames.iter().all(|frame| input.as_ptr_range().contains(&frame.as_ptr())));
    }

    #[test]
    fn an_error_follows_the_data_before_it() {
        for (rest, data, error) in [
            ("z\r\n1\r\nc\r\n", "ab", INVALID),
            ("1\nc\r\n", "ab", INVALID),
            ("1\r\ncd\r\n1\r\ne\r\n", "abc", INVALID),
            ("0\r\nGET / HTTP/1.1\r\n\r\n", "ab", "invalid trailers"),
        ] {
            let wire = format!("1\r\na\r\n1\r\nb\r\n{rest}0\r\n\r\n");
            assert_eq!(frames(wire.into()), (vec![Bytes::from(data)], Err(error)), "{rest:?}");
        }
    }
}
