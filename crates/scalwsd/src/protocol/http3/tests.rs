//! Tests the codec on bytes that are written by hand.

mod encoding;
mod fields;
mod frames;
mod qpack;
mod unidirectional;

use http::HeaderMap;
use http::request::Parts;

use super::encode::write_integer;
use super::frame::{DATA, HEADERS, write_varint};
use super::{Code, Error, Event, RequestDecoder};

const LIMIT: u32 = 64 << 10;
const POST: [(&str, &str); 4] = [(":method", "POST"), (":scheme", "https"), (":authority", "a"), (":path", "/")];

/// An error without its message.
#[derive(Debug, PartialEq)]
enum Failure {
    Connection(Code),
    Stream(Code),
    HeadTooLarge,
}

const MALFORMED: Failure = Failure::Stream(Code::MessageError);
const UNEXPECTED: Failure = Failure::Connection(Code::FrameUnexpected);

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error {
            Error::Connection(code, _) => Failure::Connection(code),
            Error::Stream(code, _) => Failure::Stream(code),
            Error::HeadTooLarge => Failure::HeadTooLarge,
        }
    }
}

#[derive(Debug)]
struct Received {
    head: Parts,
    body: Vec<u8>,
    trailers: Option<HeaderMap>,
}

fn varints(values: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    for &value in values {
        write_varint(&mut out, value);
    }
    out
}

fn frame(kind: u64, payload: &[u8]) -> Vec<u8> {
    [&varints(&[kind, payload.len() as u64]), payload].concat()
}

fn data(payload: &str) -> Vec<u8> {
    frame(DATA, payload.as_bytes())
}

/// Returns a HEADERS frame whose names and values are all literal.
fn headers(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut section = vec![0, 0];
    for (name, value) in fields {
        write_integer(&mut section, 0x20, 3, name.len());
        section.extend(name.bytes());
        write_integer(&mut section, 0, 7, value.len());
        section.extend(value.bytes());
    }
    frame(HEADERS, &section)
}

fn post(fields: &[(&str, &str)]) -> Vec<u8> {
    headers(&[&POST, fields].concat())
}

/// Decodes a whole stream, and checks that the result is the same for pieces of any size.
fn receive(stream: &[u8]) -> Result<Received, Failure> {
    let whole = receive_in_pieces(stream, usize::MAX, LIMIT);
    for size in [1, 2, 7] {
        assert_eq!(format!("{:?}", receive_in_pieces(stream, size, LIMIT)), format!("{whole:?}"));
    }
    Ok(whole?)
}

fn receive_in_pieces(stream: &[u8], size: usize, limit: u32) -> Result<Received, Error> {
    let mut decoder = RequestDecoder::new(limit);
    let mut head = None;
    let mut body = Vec::new();
    let mut trailers = None;

    for mut piece in stream.chunks(size) {
        while let Some(event) = decoder.next(&mut piece)? {
            match event {
                Event::Head(parts) => head = Some(*parts),
                Event::Data([]) => panic!("empty data"),
                Event::Data(bytes) => body.extend(bytes),
                Event::Trailers(fields) => trailers = Some(fields),
            }
        }
        assert!(piece.is_empty());
    }

    decoder.finish()?;
    Ok(Received { head: head.unwrap(), body, trailers })
}

fn failure(stream: &[u8]) -> Failure {
    receive(stream).unwrap_err()
}
