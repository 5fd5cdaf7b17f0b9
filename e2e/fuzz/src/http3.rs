//! Checks the HTTP/3 codec of `scalwsd`: its result must not depend on how the input is split.
//!
//! The first byte selects the size of the pieces. The rest is read as a request stream and as a unidirectional stream.

use http::HeaderMap;
use http::header::{CONNECTION, CONTENT_LENGTH, TE, TRANSFER_ENCODING};
use http::request::Parts;
use scalwsd::protocol::http3::{Error, Event, RequestDecoder, UniStreams, encode};

const HEAD_BYTES: u32 = 2 << 10;

/// A HEADERS frame with `:method: GET`, `:scheme: https` and `:path: /`.
const MINIMAL_HEAD: &[u8] = b"\x01\x05\x00\x00\xd1\xd7\xc1";

/// What a request stream yielded before it ended or failed.
#[derive(Debug, Default)]
struct Seen {
    head: Option<Box<Parts>>,
    body: Vec<u8>,
    trailers: Option<HeaderMap>,
}

pub(crate) fn run(data: &[u8]) {
    let Some((&selector, stream)) = data.split_first() else {
        return;
    };

    let mut whole = Seen::default();
    let result = read_request(stream, usize::MAX, &mut whole);
    let unidirectional_result = read_unidirectional(stream, usize::MAX);
    for size in [1, usize::from(selector) + 2] {
        let mut split = Seen::default();
        assert_eq!(read_request(stream, size, &mut split), result);
        assert_eq!(format!("{split:?}"), format!("{whole:?}"));
        assert_eq!(read_unidirectional(stream, size), unidirectional_result);
    }

    if let Some(head) = &whole.head {
        check_content_length(&head.headers, whole.body.len(), result.is_ok());
        check_fields(&head.headers);
    }
    if let Some(trailers) = &whole.trailers {
        check_fields(trailers);
    }
}

fn read_request(stream: &[u8], size: usize, seen: &mut Seen) -> Result<(), Error> {
    let mut decoder = RequestDecoder::new(HEAD_BYTES);
    let mut received = 0;

    for mut piece in stream.chunks(size) {
        received += piece.len();
        while let Some(event) = decoder.next(&mut piece)? {
            assert!(seen.trailers.is_none(), "an event follows the trailers");
            assert_eq!(seen.head.is_none(), matches!(event, Event::Head(_)), "the head must come first and once");
            match event {
                Event::Head(head) => seen.head = Some(head),
                Event::Data([]) => panic!("data must not be empty"),
                Event::Data(bytes) => seen.body.extend_from_slice(bytes),
                Event::Trailers(trailers) => seen.trailers = Some(trailers),
            }
        }
        assert!(piece.is_empty(), "input is left over");
        assert!(decoder.buffered() <= (2 * received).min(HEAD_BYTES as usize), "the buffer is too large");
    }
    decoder.finish()
}

fn read_unidirectional(stream: &[u8], size: usize) -> Result<(), Error> {
    let mut streams = UniStreams::default();
    for piece in stream.chunks(size) {
        streams.read(2, piece)?;
    }
    streams.close(2)
}

/// A body that disagrees with `Content-Length` could be read as a second request by an HTTP/1 backend.
fn check_content_length(headers: &HeaderMap, body_length: usize, is_complete: bool) {
    for value in headers.get_all(CONTENT_LENGTH) {
        let digits = String::from_utf8_lossy(value.as_bytes());
        let declared: usize = digits.parse().expect("an accepted Content-Length is a number");
        assert!(body_length <= declared, "the body is too long");
        assert!(body_length == declared || !is_complete, "the body is too short");
    }
}

/// Accepted fields must be safe to forward, and must be the same after encoding and decoding.
fn check_fields(fields: &HeaderMap) {
    assert!(!fields.contains_key(CONNECTION) && !fields.contains_key(TRANSFER_ENCODING));

    let mut stream = MINIMAL_HEAD.to_vec();
    encode::trailers(&mut stream, fields);
    let mut seen = Seen::default();
    assert_eq!(read_request(&stream, usize::MAX, &mut seen), Ok(()));

    let mut expected = fields.clone();
    expected.remove(TE);
    assert_eq!(seen.trailers, Some(expected));
}
