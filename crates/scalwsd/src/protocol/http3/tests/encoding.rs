//! The frames that the server writes.

use http::{HeaderName, HeaderValue, StatusCode};

use super::super::encode;
use super::super::frame::{FrameReader, VarintReader};
use super::super::qpack::FieldReader;
use super::super::static_table::{ENTRIES, Name};
use super::*;

fn header_map(fields: &[(&str, &str)]) -> HeaderMap {
    let parse = |&(name, value): &(&str, &str)| (HeaderName::try_from(name).unwrap(), value.parse().unwrap());
    fields.iter().map(parse).collect()
}

/// Returns what an encoder appends to a buffer that is not empty.
fn written(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = b"earlier".to_vec();
    write(&mut out);
    out.strip_prefix(b"earlier").unwrap().to_vec()
}

#[test]
fn control_frames_and_data_headers_have_their_wire_format() {
    assert_eq!(written(|out| encode::control_preface(out, LIMIT)), b"\x00\x04\x05\x06\x80\x01\x00\x00");
    assert_eq!(written(|out| encode::goaway(out, 8)), b"\x07\x01\x08");
    assert_eq!(written(|out| encode::goaway(out, (1 << 62) - 4)), b"\x07\x08\xff\xff\xff\xff\xff\xff\xff\xfc");
    assert_eq!(written(|out| encode::data_header(out, 15_293)), b"\x00\x7b\xbd");
}

#[test]
fn varints_have_the_shortest_encoding() {
    for (value, length) in [(63, 1), (64, 2), (16_383, 2), (16_384, 4), ((1 << 30) - 1, 4), (1 << 30, 8)] {
        let encoded = varints(&[value]);
        assert_eq!(encoded.len(), length);
        assert_eq!(VarintReader::default().read(&mut &encoded[..]), Some(value));
    }
}

#[test]
fn a_response_uses_the_static_table_where_it_can() {
    let fields = header_map(&[("content-type", "text/plain"), ("etag", "1"), ("x", "y")]);
    let head = written(|out| encode::response_head(out, StatusCode::OK, &fields));
    assert_eq!(head, frame(HEADERS, b"\x00\x00\xd9\xf5\x57\x011\x21x\x01y"));
}

#[test]
fn every_status_is_encoded() {
    for code in 100..1000 {
        let status = StatusCode::from_u16(code).unwrap();
        let head = written(|out| encode::response_head(out, status, &HeaderMap::new()));
        let mut section = &head[..];
        FrameReader::default().header(&mut section).unwrap();

        let field = FieldReader::new(section, LIMIT).unwrap().next().unwrap();
        assert_eq!(field, Some((Name::Status, code.to_string().into())));
        assert_eq!(section.len() <= 4, ENTRIES.contains(&(Name::Status, status.as_str())), "{code}");
    }
}

#[test]
fn every_static_entry_and_values_of_any_length_are_decoded_again() {
    let mut fields = HeaderMap::new();
    for (name, value) in &ENTRIES {
        if let Name::Regular(name) = name {
            fields.append(name, HeaderValue::from_static(value));
            fields.append(name, HeaderValue::from_static("other"));
        }
    }
    for length in [0, 126, 127, 128, 254, 255, 20_000] {
        fields.append("x-long-name", "a".repeat(length).parse().unwrap());
    }

    let stream = [post(&[]), written(|out| encode::trailers(out, &fields))].concat();
    assert_eq!(receive(&stream).unwrap().trailers, Some(fields));
}

#[test]
fn connection_specific_fields_are_left_out() {
    let names = ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"];
    let fields = header_map(&names.map(|name| (name, "a")));
    assert_eq!(written(|out| encode::trailers(out, &fields)), frame(HEADERS, b"\x00\x00"));
}
