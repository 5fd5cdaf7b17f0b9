//! The frames of a request stream.

use super::*;

/// A reserved type, which clients send to exercise the skipping of unknown frames (RFC 9114 section 7.2.8).
const UNKNOWN: u64 = 0x1f * 1000 + 0x21;

fn decoder_after(mut input: &[u8]) -> RequestDecoder {
    let mut decoder = RequestDecoder::new(LIMIT);
    while decoder.next(&mut input).unwrap().is_some() {}
    decoder
}

#[test]
fn a_request_has_a_head_a_body_and_trailers() {
    let stream = [post(&[("content-length", "5")]), data("ab"), data("cde"), headers(&[("x-sum", "1")])].concat();
    let received = receive(&stream).unwrap();

    assert_eq!(received.head.method, "POST");
    assert_eq!(received.body, b"abcde");
    assert_eq!(received.trailers.unwrap()["x-sum"], "1");
}

#[test]
fn input_is_consumed_only_up_to_the_end_of_an_event() {
    let stream = [post(&[("content-length", "5")]), data("abcde")].concat();
    let mut decoder = RequestDecoder::new(LIMIT);
    assert_eq!(decoder.remaining(), None);

    let mut input = &stream[..stream.len() - 2];
    assert!(matches!(decoder.next(&mut input), Ok(Some(Event::Head(_)))));
    assert_eq!(input, b"\x00\x05abc");
    assert_eq!(decoder.remaining(), Some(5));

    assert!(matches!(decoder.next(&mut input), Ok(Some(Event::Data(b"abc")))));
    assert_eq!(decoder.remaining(), Some(2));
}

#[test]
fn types_and_lengths_may_have_longer_encodings_than_necessary() {
    let stream = [&post(&[])[..], b"\x40\x00\xc0\0\0\0\0\0\0\x02ab"].concat();
    assert_eq!(receive(&stream).unwrap().body, b"ab");
}

#[test]
fn a_headers_frame_is_refused_by_its_declared_length() {
    for length in [u64::from(LIMIT) + 1, 32 << 20, (1 << 62) - 1] {
        let header = varints(&[HEADERS, length]);
        assert_eq!(failure(&header), Failure::HeadTooLarge);
        assert_eq!(failure(&[post(&[]), header].concat()), Failure::HeadTooLarge);
    }
    assert_eq!(decoder_after(&varints(&[HEADERS, LIMIT.into()])).buffered(), 0);
}

#[test]
fn the_buffer_grows_with_the_received_bytes_and_is_freed() {
    let stream = post(&[("x-large", &"a".repeat(64_000))]);
    let (last, others) = stream.split_last().unwrap();
    let mut decoder = RequestDecoder::new(LIMIT);
    let mut reallocations = 0;

    for (index, mut byte) in others.chunks(1).enumerate() {
        let before = decoder.buffered();
        assert!(decoder.next(&mut byte).unwrap().is_none());
        assert!(decoder.buffered() <= stream.len().min(2 * index));
        reallocations += usize::from(decoder.buffered() != before);
    }
    assert!(decoder.buffered() >= 64_000);
    assert!(reallocations <= 17, "{reallocations}");

    assert!(matches!(decoder.next(&mut &[*last][..]), Ok(Some(Event::Head(_)))));
    assert_eq!(decoder.buffered(), 0);
}

#[test]
fn unknown_frames_are_skipped_at_any_position() {
    let unknown = [frame(UNKNOWN, b"\x00\x01x"), frame(0x0a, b"")].concat();
    let stream = [vec![], post(&[]), data("a"), data("b"), headers(&[]), vec![]].join(&unknown[..]);
    assert_eq!(receive(&stream).unwrap().body, b"ab");
}

#[test]
fn a_large_unknown_frame_is_not_buffered() {
    let mut decoder = decoder_after(&varints(&[UNKNOWN, 32 << 20]));
    for _ in 0..2048 {
        assert!(decoder.next(&mut &[0; 16 << 10][..]).unwrap().is_none());
        assert_eq!(decoder.buffered(), 0);
    }
    assert!(matches!(decoder.next(&mut &post(&[])[..]), Ok(Some(Event::Head(_)))));
}

#[test]
fn data_frames_of_one_byte_are_not_buffered() {
    let mut decoder = decoder_after(&post(&[]));
    let frames = data("a").repeat(25_000);
    let mut input = &frames[..];
    for _ in 0..25_000 {
        assert!(matches!(decoder.next(&mut input), Ok(Some(Event::Data(b"a")))));
        assert_eq!(decoder.buffered(), 0);
    }
}

#[test]
fn an_empty_data_frame_does_not_end_the_body() {
    let stream = [post(&[("content-length", "2")]), data(""), data("a"), data(""), data("b"), data("")].concat();
    assert_eq!(receive(&stream).unwrap().body, b"ab");
}

#[test]
fn a_stream_must_not_end_inside_a_frame() {
    let frames = [post(&[]), data(&"a".repeat(70)), frame(UNKNOWN, b"abc"), headers(&[("x-sum", "1")])];
    for (index, frame) in frames.iter().enumerate() {
        for length in 1..frame.len() {
            let stream = [&frames[..index].concat(), &frame[..length]].concat();
            assert_eq!(failure(&stream), Failure::Connection(Code::FrameError), "{index} {length}");
        }
    }
}

#[test]
fn a_stream_must_not_end_before_its_head() {
    assert_eq!(failure(b""), Failure::Stream(Code::RequestIncomplete));
    assert_eq!(failure(&frame(UNKNOWN, b"a")), Failure::Stream(Code::RequestIncomplete));
}

#[test]
fn a_body_longer_than_content_length_fails_at_the_frame_header() {
    let mut decoder = decoder_after(&[post(&[("content-length", "3")]), data("ab")].concat());
    let error = decoder.next(&mut &varints(&[DATA, 2])[..]).unwrap_err();
    assert_eq!(Failure::from(error), MALFORMED);

    assert_eq!(failure(&[post(&[("content-length", "0")]), data("a")].concat()), MALFORMED);
}

#[test]
fn a_body_shorter_than_content_length_fails_at_the_end_or_at_the_trailers() {
    let head = post(&[("content-length", "2")]);
    assert_eq!(failure(&head), MALFORMED);

    let short = [head, data("a")].concat();
    assert_eq!(failure(&short), MALFORMED);
    let error = decoder_after(&short).next(&mut &headers(&[])[..]).unwrap_err();
    assert_eq!(Failure::from(error), MALFORMED);
}

#[test]
fn data_must_be_between_the_head_and_the_trailers() {
    for misplaced in [data(""), data("a")] {
        assert_eq!(failure(&[misplaced.clone(), post(&[])].concat()), UNEXPECTED);
        assert_eq!(failure(&[post(&[]), headers(&[]), misplaced].concat()), UNEXPECTED);
    }
    assert_eq!(failure(&[post(&[]), headers(&[]), headers(&[])].concat()), UNEXPECTED);
}

#[test]
fn control_push_and_http_2_frames_are_not_allowed() {
    for kind in [0x02, 0x03, 0x04, 0x05, 0x06, 0x07, 0x08, 0x09, 0x0d] {
        assert_eq!(failure(&frame(kind, b"")), UNEXPECTED, "{kind}");
        assert_eq!(failure(&[post(&[]), frame(kind, b"\0")].concat()), UNEXPECTED, "{kind}");
    }
}

#[test]
fn a_decoder_repeats_its_first_error() {
    let mut decoder = decoder_after(&post(&[]));
    let error = decoder.next(&mut &headers(&[(":path", "/")])[..]).unwrap_err();

    assert_eq!(decoder.next(&mut &data("a")[..]).unwrap_err(), error);
    assert_eq!(decoder.finish(), Err(error));
}
