//! The representations of fields, and Huffman coding.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::super::huffman;
use super::*;

const UNDECODABLE: Failure = Failure::Connection(Code::QpackDecompressionFailed);

/// The static entries `:method: GET` and `:scheme: https`.
const GET_HTTPS: &[u8] = b"\xd1\xd7";

fn huffman_decoded(encoded: &[u8]) -> Option<Vec<u8>> {
    let mut decoded = Vec::new();
    huffman::decode(encoded, &mut decoded).ok()?;
    Some(decoded)
}

fn huffman_encoded(text: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    httlib_huffman::encode(text, &mut encoded).unwrap();
    encoded
}

#[test]
fn the_example_of_rfc_9204_appendix_b_1_is_decoded() {
    let section = [b"\x00\x00\x51\x0b/index.html", GET_HTTPS].concat();
    let head = receive(&frame(HEADERS, &section)).unwrap().head;
    assert_eq!(head.method, "GET");
    assert_eq!(head.uri, "/index.html");
}

#[test]
fn the_strings_of_rfc_7541_appendix_c_4_are_decoded() {
    let section = [
        b"\x00\x00\xc1",
        GET_HTTPS,
        b"\x50\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
        b"\x5f\x15\x86\xa8\xeb\x10\x64\x9c\xbf",
        b"\x2f\x01\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf",
    ];
    let head = receive(&frame(HEADERS, &section.concat())).unwrap().head;

    assert_eq!(head.uri, "https://www.example.com/");
    assert_eq!(head.headers["cache-control"], "no-cache");
    assert_eq!(head.headers["custom-key"], "custom-value");
}

#[test]
fn never_indexed_fields_the_last_entry_and_any_positive_base_are_accepted() {
    let section = [b"\x00\x7f\x01\xc1", GET_HTTPS, b"\x75\x03a=1", b"\x31x\x01y", b"\xff\x23"].concat();
    let head = receive(&frame(HEADERS, &section)).unwrap().head;

    assert_eq!(head.headers["cookie"], "a=1");
    assert_eq!(head.headers["x"], "y");
    assert_eq!(head.headers["x-frame-options"], "sameorigin");
}

#[test]
fn an_invalid_section_is_a_connection_error() {
    let sections: [(&str, &[u8]); _] = [
        ("no prefix", b""),
        ("half a prefix", b"\x00"),
        ("a Required Insert Count", b"\x01\x00"),
        ("a negative Base", b"\x00\x80"),
        ("a dynamic index", b"\x00\x00\x80"),
        ("a post-Base index", b"\x00\x00\x10"),
        ("a dynamic name", b"\x00\x00\x40\x00"),
        ("a never-indexed dynamic name", b"\x00\x00\x60\x00"),
        ("a post-Base name", b"\x00\x00\x00\x00"),
        ("index 99", b"\x00\x00\xff\x24"),
        ("name 99", b"\x00\x00\x5f\x54\x00"),
        ("an unfinished integer", b"\x00\x00\xff\x80"),
        ("an integer of 11 bytes", b"\x00\x00\xff\x80\x80\x80\x80\x80\x80\x80\x80\x80\x00"),
        ("no value", b"\x00\x00\x51"),
        ("an unfinished value", b"\x00\x00\x51\x02/"),
        ("a huge value", b"\x00\x00\x51\x7f\xff\xff\xff\xff\xff\xff\xff\xff\x7f"),
        ("invalid Huffman padding", b"\x00\x00\x51\x81\x60"),
    ];
    for (what, section) in sections {
        assert_eq!(failure(&frame(HEADERS, section)), UNDECODABLE, "{what}");
    }
}

#[test]
fn huffman_padding_is_at_most_seven_ones_and_eos_is_invalid() {
    assert_eq!(huffman_decoded(b""), Some(vec![]));
    assert_eq!(huffman_decoded(b"\x1f"), Some(b"a".to_vec()));

    let invalid: [&[u8]; _] = [b"\x18", b"\x19", b"\x1b", b"\x1e", b"\xff", b"\x1f\xff", b"\xff\xff\xff\xff"];
    for encoded in invalid {
        assert_eq!(huffman_decoded(encoded), None, "{encoded:?}");
    }
}

#[test]
fn every_pair_of_bytes_survives_huffman_coding() {
    for pair in (0..=u16::MAX).map(u16::to_be_bytes) {
        assert_eq!(huffman_decoded(&huffman_encoded(&pair)).unwrap(), pair);
    }
}

#[test]
fn a_huffman_string_has_only_one_accepted_encoding() {
    let mut random = StdRng::seed_from_u64(0);
    for _ in 0..20_000 {
        // Bytes of ones lead to the long codes.
        let length = random.random_range(1..20);
        let encoded: Vec<u8> = (0..length).map(|_| if random.random() { 0xff } else { random.random() }).collect();
        if let Some(decoded) = huffman_decoded(&encoded) {
            assert_eq!(huffman_encoded(&decoded), encoded);
        }
    }
}

#[test]
fn random_huffman_coded_heads_are_decoded() {
    let mut random = StdRng::seed_from_u64(0);
    for _ in 0..100 {
        let mut section = [b"\x00\x00\xc1", GET_HTTPS].concat();
        let mut expected = HeaderMap::new();

        for _ in 0..random.random_range(0..10) {
            let name: Vec<u8> = (0..random.random_range(3..30)).map(|_| random.random_range(b'a'..=b'z')).collect();
            let value: Vec<u8> = (0..random.random_range(0..300)).map(|_| random.random_range(b' '..=b'~')).collect();
            for (flags, prefix_bits, text) in [(0x28, 3, &name), (0x80, 7, &value)] {
                let encoded = huffman_encoded(text);
                write_integer(&mut section, flags, prefix_bits, encoded.len());
                section.extend(encoded);
            }
            expected.append(http::HeaderName::try_from(name).unwrap(), value.try_into().unwrap());
        }
        assert_eq!(receive(&frame(HEADERS, &section)).unwrap().head.headers, expected);
    }
}
