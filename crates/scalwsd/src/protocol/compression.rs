//! Decides whether a response is compressed and with which content coding (RFC 9110 sections 8.4 and 12.5.3).

use config::{COMPRESSIBLE_TYPES, Compression, ContentEncoding};
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, HeaderName,
    HeaderValue, VARY,
};
use http::request::Parts;
use http::{HeaderMap, Method, Response, Version};
use hyper::body::Body;

use super::body::{Encoder, ResponseBody};
use crate::budget::Charge;

/// Headers that describe the exact bytes of a body, which must therefore stay unchanged.
const FIXES_THE_BODY: [&str; 6] =
    ["content-encoding", "content-range", "content-digest", "repr-digest", "digest", "content-md5"];

/// Returns the offered coding with the highest weight in `Accept-Encoding`.
pub(crate) fn negotiate(settings: &Compression, request: &Parts) -> Option<ContentEncoding> {
    // Without Content-Length, an HTTP/1.0 client could not detect a truncated body.
    if request.method == Method::HEAD || request.version < Version::HTTP_11 {
        return None;
    }

    // Among equal weights, the first coding of the settings wins. A weight of 0 means "not acceptable".
    let headers = &request.headers;
    let mut best = None;
    let mut best_weight = 0.0;
    for &encoding in &settings.encodings {
        let weight = weight_of(name(encoding), headers).or_else(|| weight_of("*", headers)).unwrap_or(0.0);
        if weight > best_weight {
            best = Some(encoding);
            best_weight = weight;
        }
    }

    // The client may prefer an uncompressed response.
    if weight_of("identity", headers).is_none_or(|identity| identity <= best_weight) { best } else { None }
}

/// Returns the weight of a coding, or `None` if `Accept-Encoding` does not list it. A weight that is not a number is 0.
fn weight_of(name: &str, headers: &HeaderMap) -> Option<f32> {
    let mut codings = elements(headers, ACCEPT_ENCODING).map(|one| one.split_once(';').unwrap_or((one, "")));
    let (_, parameter) = codings.find(|(coding, _)| coding.trim_end().eq_ignore_ascii_case(name))?;

    let Some((_, weight)) = parameter.split_once('=') else { return Some(1.0) };
    Some(weight.trim().parse().unwrap_or(0.0))
}

/// Compresses an eligible response if the client accepts an `encoding` and the budget has room for the encoder.
pub(crate) fn apply(
    settings: &Compression,
    encoding: Option<ContentEncoding>,
    charge: &Charge,
    mut response: Response<ResponseBody>,
) -> Response<ResponseBody> {
    if !is_eligible(settings, &response) {
        return response;
    }

    // Caches need this even if this response stays uncompressed.
    if !elements(response.headers(), VARY).any(|name| name == "*" || name.eq_ignore_ascii_case("accept-encoding")) {
        response.headers_mut().append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }

    if response.body().is_end_stream() {
        return response;
    }
    let Some(encoding) = encoding else { return response };
    let Some(permit) = charge.reserve_encoder(Encoder::memory(encoding)) else { return response };
    let Ok(encoder) = Encoder::new(encoding) else { return response };

    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(name(encoding)));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    // A strong validator identifies the exact bytes (RFC 9110 section 8.8.1).
    if let Some(strong) = headers.get_mut(ETAG)
        && !strong.as_bytes().starts_with(b"W/")
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", strong.as_bytes()].concat())
    {
        *strong = weak;
    }
    response.map(|body| body.compress(encoder, permit))
}

fn is_eligible(settings: &Compression, response: &Response<ResponseBody>) -> bool {
    let headers = response.headers();
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let Some(media_type) = text(CONTENT_TYPE).and_then(|value| value.split(';').next()) else { return false };
    let media_type = media_type.trim().to_ascii_lowercase();
    let length = text(CONTENT_LENGTH).and_then(|length| length.parse().ok()).or(response.body().size_hint().exact());

    let is_wanted = |wanted: &str| wanted == "*" || wanted == media_type;
    let has_wanted_type = match &settings.types[..] {
        [] => COMPRESSIBLE_TYPES.into_iter().any(is_wanted),
        types => types.iter().any(|wanted| is_wanted(wanted)),
    };

    !settings.encodings.is_empty()
        && !matches!(response.status().as_u16(), 100..=199 | 204..=206 | 304)
        && media_type != "text/event-stream"
        && !media_type.starts_with("application/grpc")
        && has_wanted_type
        && length.is_none_or(|length| length >= u64::from(settings.min_bytes))
        && !FIXES_THE_BODY.iter().any(|name| headers.contains_key(*name))
        && !elements(headers, CACHE_CONTROL).any(|directive| directive.eq_ignore_ascii_case("no-transform"))
}

/// Returns the elements of a comma-separated header (RFC 9110 section 5.6.1).
fn elements(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

fn name(encoding: ContentEncoding) -> &'static str {
    match encoding {
        ContentEncoding::Gzip => "gzip",
        ContentEncoding::Br => "br",
        ContentEncoding::Zstd => "zstd",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::{Budget, Limits};
    use ContentEncoding::{Br, Gzip, Zstd};

    fn settings(types: &str) -> Compression {
        Compression { encodings: vec![Zstd, Br, Gzip], types: vec![types.to_owned()], min_bytes: 10 }
    }

    fn response(status: u16, headers: &[(&'static str, &'static str)]) -> Response<ResponseBody> {
        let mut response = Response::builder().status(status).body(ResponseBody::fixed("0123456789")).unwrap();
        for (name, value) in [("content-type", "Text/HTML ; charset=utf-8")].iter().chain(headers) {
            response.headers_mut().insert(*name, HeaderValue::from_static(value));
        }
        response
    }

    #[test]
    fn the_highest_weight_wins_and_then_the_configured_order() {
        for (accepted, expected) in [
            ("", None),
            ("gzip, deflate, br, zstd", Some(Zstd)),
            ("GZIP", Some(Gzip)),
            ("zstd;q=0.5, gzip ; q=0.6", Some(Gzip)),
            ("*", Some(Zstd)),
            ("*, zstd;q=0", Some(Br)),
            ("gzip;q=0", None),
            ("gzip;q=x, br;q=NaN, zstd;q=-1", None),
            ("gzip;q=0.5, identity", None),
            ("deflate, x-gzip2", None),
        ] {
            let (head, ()) = http::Request::get("/").header(ACCEPT_ENCODING, accepted).body(()).unwrap().into_parts();
            assert_eq!(negotiate(&settings("*"), &head), expected, "{accepted}");
        }
        for request in [http::Request::head("/"), http::Request::get("/").version(Version::HTTP_10)] {
            let (head, ()) = request.header(ACCEPT_ENCODING, "gzip").body(()).unwrap().into_parts();
            assert_eq!(negotiate(&settings("*"), &head), None, "{head:?}");
        }
    }

    #[test]
    fn streams_partial_content_and_encoded_bodies_are_not_eligible() {
        assert!(is_eligible(&settings("text/html"), &response(404, &[])));
        assert!(!is_eligible(&settings("text/css"), &response(200, &[])));
        for status in [101, 204, 206, 304] {
            assert!(!is_eligible(&settings("*"), &response(status, &[])), "{status}");
        }
        for header in [
            ("content-type", "text/event-stream; charset=utf-8"),
            ("content-type", "application/grpc"),
            ("content-type", "application/grpc-web+proto"),
            ("content-length", "9"),
            ("content-encoding", "br"),
            ("content-digest", "sha-256=:AA==:"),
            ("cache-control", "public, No-Transform"),
        ] {
            assert!(!is_eligible(&settings("*"), &response(200, &[header])), "{header:?}");
        }
    }

    #[test]
    fn a_response_is_sent_uncompressed_while_its_client_has_its_share_of_encoders() {
        let charge = Budget::new(Limits::new(6 << 20, 100), Default::default()).accept([192, 0, 2, 1].into());
        let compress = || apply(&settings("*"), Some(Gzip), &charge, response(200, &[]));
        let is_compressed = |response: &Response<_>| response.headers().contains_key(CONTENT_ENCODING);
        let (first, second) = (compress(), compress());
        assert!(is_compressed(&first) && !is_compressed(&second) && second.headers().contains_key(VARY));
        drop(first);
        assert!(is_compressed(&compress()));
    }
}
