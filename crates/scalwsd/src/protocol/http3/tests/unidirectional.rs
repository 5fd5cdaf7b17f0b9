//! The control stream, the QPACK streams and streams of other types.

use super::super::UniStreams;
use super::super::frame::{CANCEL_PUSH, GOAWAY, MAX_PUSH_ID, SETTINGS};
use super::*;

/// Reads one stream, and checks that the result is the same for pieces of any size.
fn read(stream: &[u8]) -> Result<(), Code> {
    let read_in_pieces = |size| {
        let mut streams = UniStreams::default();
        stream.chunks(size).try_for_each(|piece| streams.read(2, piece))
    };
    let whole = read_in_pieces(usize::MAX);
    assert_eq!(read_in_pieces(1), whole);
    assert_eq!(read_in_pieces(3), whole);
    whole.map_err(code)
}

fn code(error: Error) -> Code {
    let Error::Connection(code, _) = error else {
        panic!("not a connection error: {error}");
    };
    code
}

fn settings(payload: &[u8]) -> Result<(), Code> {
    read(&[vec![0], frame(SETTINGS, payload)].concat())
}

fn after_settings(frames: &[Vec<u8>]) -> Result<(), Code> {
    read(&[vec![0], frame(SETTINGS, b""), frames.concat()].concat())
}

fn push_id(kind: u64, id: u64) -> Vec<u8> {
    frame(kind, &varints(&[id]))
}

#[test]
fn known_and_unknown_settings_are_accepted() {
    assert_eq!(settings(&varints(&[0x01, 65_536, 0x06, 2, 0x07, 100, 0x33, 1, 64, 0, 1 << 40, 1 << 61])), Ok(()));
}

#[test]
fn http_2_settings_and_duplicates_are_rejected() {
    for identifier in [0x00, 0x02, 0x03, 0x04, 0x05, 0x06] {
        assert_eq!(settings(&varints(&[0x06, 1, identifier, 1])), Err(Code::SettingsError), "{identifier}");
    }
}

#[test]
fn settings_come_first_and_once() {
    for kind in [DATA, GOAWAY, 0x21] {
        assert_eq!(read(&[vec![0], frame(kind, b"\0")].concat()), Err(Code::MissingSettings), "{kind}");
    }
    assert_eq!(after_settings(&[frame(SETTINGS, b"")]), Err(Code::FrameUnexpected));
}

#[test]
fn request_push_and_http_2_frames_are_not_allowed() {
    for kind in [DATA, HEADERS, 0x02, 0x05, 0x06, 0x08, 0x09] {
        assert_eq!(after_settings(&[frame(kind, b"")]), Err(Code::FrameUnexpected), "{kind}");
    }
}

#[test]
fn a_payload_must_end_with_its_last_integer() {
    for payload in [&b"\x06"[..], b"\x06\x40", b"\x06\x01\x40"] {
        assert_eq!(settings(payload), Err(Code::FrameError), "{payload:?}");
    }
    for kind in [GOAWAY, MAX_PUSH_ID] {
        for payload in [&b""[..], b"\x40", b"\x00\x00"] {
            assert_eq!(after_settings(&[frame(kind, payload)]), Err(Code::FrameError), "{kind} {payload:?}");
        }
    }
}

#[test]
fn push_ids_must_be_consistent() {
    assert_eq!(after_settings(&[9000, 9000, 0].map(|id| push_id(GOAWAY, id))), Ok(()));
    assert_eq!(after_settings(&[0, 1].map(|id| push_id(GOAWAY, id))), Err(Code::IdError));
    assert_eq!(after_settings(&[0, 9000, 9000].map(|id| push_id(MAX_PUSH_ID, id))), Ok(()));
    assert_eq!(after_settings(&[1, 0].map(|id| push_id(MAX_PUSH_ID, id))), Err(Code::IdError));
    assert_eq!(after_settings(&[push_id(CANCEL_PUSH, 0)]), Err(Code::IdError));
}

#[test]
fn a_large_unknown_frame_is_skipped() {
    let mut streams = UniStreams::default();
    streams.read(2, &varints(&[0, SETTINGS, 0, 0x21, 32 << 20])).unwrap();
    for _ in 0..2048 {
        streams.read(2, &[0; 16 << 10]).unwrap();
    }

    streams.read(2, &push_id(GOAWAY, 0)).unwrap();
    assert_eq!(streams.read(2, &data("")).map_err(code), Err(Code::FrameUnexpected));
}

#[test]
fn the_encoder_stream_may_only_set_a_capacity_of_zero() {
    assert_eq!(read(b"\x02\x20\x20"), Ok(()));
    for instruction in [0x21, 0x3f, 0x00, 0x41, 0xc0] {
        assert_eq!(read(&[0x02, instruction]), Err(Code::QpackEncoderStreamError), "{instruction}");
    }
}

#[test]
fn the_decoder_stream_may_only_cancel_streams() {
    let cancellations = b"\x03\x44\x7f\x81\x01\x40";
    assert_eq!(read(cancellations), Ok(()));
    for instruction in [0x00, 0x01, 0x80, 0xc4] {
        assert_eq!(read(&[&cancellations[..], &[instruction]].concat()), Err(Code::QpackDecoderStreamError));
    }
}

#[test]
fn a_client_must_not_open_a_push_stream() {
    assert_eq!(read(b"\x01"), Err(Code::StreamCreationError));
}

#[test]
fn critical_streams_are_opened_once_and_never_closed() {
    let all_open = || {
        let mut streams = UniStreams::default();
        for (stream, kind) in [(2, 0), (6, 2), (10, 3)] {
            streams.read(stream, &[kind]).unwrap();
        }
        streams
    };
    for (stream, kind) in [(2, 0), (6, 2), (10, 3)] {
        assert_eq!(all_open().read(14, &[0x40, kind]).map_err(code), Err(Code::StreamCreationError));
        assert_eq!(all_open().close(stream).map_err(code), Err(Code::ClosedCriticalStream));
    }
}

#[test]
fn other_streams_are_discarded_and_leave_no_state() {
    let mut streams = UniStreams::default();
    for (stream, content) in [(2, &b"\x21\x00\x01"[..]), (6, b"\x21\x01"), (10, b"\x40"), (14, b"")] {
        streams.read(stream, content).unwrap();
    }
    for stream in [2, 6, 10, 14, 18] {
        streams.close(stream).unwrap();
    }
    assert_eq!(format!("{streams:?}"), format!("{:?}", UniStreams::default()));
}
