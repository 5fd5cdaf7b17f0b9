//! The rules for request heads and trailers.

use http::Version;

use super::*;

/// Returns the fields of [`POST`] with one value replaced or removed.
fn post_with(name: &str, value: Option<&str>) -> Vec<u8> {
    let mut fields: Vec<_> = POST.into_iter().filter(|field| field.0 != name).collect();
    fields.extend(value.map(|value| (name, value)));
    headers(&fields)
}

#[test]
fn the_uri_is_built_from_the_pseudo_headers() {
    let head = receive(&post_with(":path", Some("/b?c=d"))).unwrap().head;
    assert_eq!(head.version, Version::HTTP_3);
    assert_eq!(head.uri, "https://a/b?c=d");
    assert!(head.headers.is_empty());

    let uri = receive(&post_with(":authority", None)).unwrap().head.uri;
    assert_eq!((uri.scheme(), uri.authority(), uri.path()), (None, None, "/"));

    let options = [(":method", "OPTIONS"), (":scheme", "https"), (":authority", "a"), (":path", "*")];
    let uri = receive(&headers(&options)).unwrap().head.uri;
    assert_eq!((uri.host(), uri.path()), (Some("a"), "*"));
}

#[test]
fn connect_has_only_an_authority() {
    let connect = [(":method", "CONNECT"), (":authority", "a:443")];
    assert_eq!(receive(&headers(&connect)).unwrap().head.uri, "a:443");

    assert_eq!(failure(&headers(&connect[..1])), MALFORMED);
    for extra in [(":scheme", "https"), (":path", "/"), (":protocol", "websocket")] {
        assert_eq!(failure(&headers(&[connect[0], connect[1], extra])), MALFORMED, "{extra:?}");
    }
}

#[test]
fn required_pseudo_headers_must_be_present_and_all_must_be_valid() {
    for name in [":method", ":scheme", ":path"] {
        assert_eq!(failure(&post_with(name, None)), MALFORMED, "{name}");
    }
    for (name, value) in [
        (":method", ""),
        (":method", "GET /"),
        (":scheme", "a b"),
        (":authority", ""),
        (":authority", "a/b"),
        (":authority", "a\r\nb"),
        (":path", ""),
        (":path", "/a b"),
        (":path", "/a\r\nb"),
        (":path", "/a#\r\nb"),
    ] {
        assert_eq!(failure(&post_with(name, Some(value))), MALFORMED, "{name} {value:?}");
    }
}

#[test]
fn duplicate_unknown_and_response_pseudo_headers_are_malformed() {
    let others = [(":status", "200"), (":protocol", "websocket"), (":other", "a"), (":", "a"), (":Path", "/")];
    for field in POST.into_iter().chain(others) {
        assert_eq!(failure(&post(&[field])), MALFORMED, "{field:?}");
    }
}

#[test]
fn pseudo_headers_must_precede_regular_fields_and_stay_out_of_trailers() {
    assert_eq!(failure(&headers(&[POST[0], POST[1], POST[2], ("x", "y"), POST[3]])), MALFORMED);
    assert_eq!(failure(&post(&[("x", "y"), (":path", "/other")])), MALFORMED);
    assert_eq!(failure(&[post(&[]), headers(&[(":path", "/")])].concat()), MALFORMED);
}

#[test]
fn invalid_and_connection_specific_fields_are_malformed_in_heads_and_trailers() {
    for field in [
        ("Upper", "a"),
        ("", "a"),
        ("a b", "a"),
        ("a:b", "a"),
        ("a\r\nb", "a"),
        ("x", "a\rb"),
        ("x", "a\nb"),
        ("x", "a\0b"),
        ("connection", "close"),
        ("keep-alive", "timeout=1"),
        ("proxy-connection", "close"),
        ("transfer-encoding", "chunked"),
        ("upgrade", "websocket"),
        ("te", "gzip"),
        ("te", "trailers, gzip"),
    ] {
        assert_eq!(failure(&post(&[field])), MALFORMED, "{field:?}");
        assert_eq!(failure(&[post(&[]), headers(&[field])].concat()), MALFORMED, "{field:?}");
    }
}

#[test]
fn valid_fields_are_kept_as_received() {
    let fields = [("te", "trailers"), ("cookie", "a=1"), ("cookie", "b=2"), ("x", ""), ("y", "ä\tb")];
    let head = receive(&post(&fields)).unwrap().head;

    let received: Vec<_> = head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
    assert_eq!(received, fields.map(|(name, value)| (name, value.as_bytes())));
}

#[test]
fn content_length_must_be_one_number() {
    let with_lengths = |first, second| [post(&[("content-length", first), ("content-length", second)]), data("a")];
    assert_eq!(receive(&with_lengths("1", "01").concat()).unwrap().body, b"a");

    for other in ["2", "", "+1", "-1", " 1", "1, 1", "0x1", "00000000000000000001", "18446744073709551617"] {
        assert_eq!(failure(&with_lengths("1", other).concat()), MALFORMED, "{other:?}");
        assert_eq!(failure(&with_lengths(other, "1").concat()), MALFORMED, "{other:?}");
    }
}

#[test]
fn the_decoded_size_counts_32_bytes_for_each_field() {
    let size: usize = POST.iter().map(|(name, value)| name.len() + value.len() + 32).sum();
    let fitting = "a".repeat(LIMIT as usize - size - 33);
    assert!(receive(&post(&[("x", &fitting)])).is_ok());
    assert_eq!(failure(&post(&[("xy", &fitting)])), Failure::HeadTooLarge);

    // Each of these bytes is `accept-encoding: gzip, deflate, br`, which counts as 64 bytes.
    let trailers = |count| frame(HEADERS, &[vec![0, 0], vec![0xdf; count]].concat());
    assert!(receive(&[post(&[]), trailers(1024)].concat()).is_ok());
    assert_eq!(failure(&[post(&[]), trailers(1025)].concat()), Failure::HeadTooLarge);
}

#[test]
fn more_names_than_a_header_map_holds_are_too_large() {
    let names: Vec<_> = (0..40_000).map(|number| format!("x{number}")).collect();
    let fields: Vec<_> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!(receive_in_pieces(&post(&fields), usize::MAX, u32::MAX).unwrap_err(), Error::HeadTooLarge);
}
