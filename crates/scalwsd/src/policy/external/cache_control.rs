//! Reads what a response says about its reuse by a shared cache (RFC 9111).

use std::time::SystemTime;

use http::header::{ACCEPT_ENCODING, AGE, CACHE_CONTROL, DATE, EXPIRES, VARY};
use http::{HeaderMap, HeaderName, HeaderValue};

/// Returns what is left of the shortest lifetime that a response states, or `u64::MAX` if it states none. An invalid one is 0.
pub(super) fn stated_lifetime_ms(headers: &HeaderMap, now: SystemTime) -> u64 {
    let directives = list(headers, &CACHE_CONTROL).filter_map(directive_lifetime_ms);

    // The clock of the service may differ from this one.
    let sent = headers.get(DATE).and_then(date).unwrap_or(now);
    let expirations = headers.get_all(EXPIRES).iter().map(|expires| {
        let left = date(expires).and_then(|expires| expires.duration_since(sent).ok()).unwrap_or_default();
        left.as_secs().saturating_mul(1000)
    });

    // Services that are written for nginx state their lifetime in this header.
    let for_nginx = headers.get_all("x-accel-expires").iter().map(|value| milliseconds(value.as_bytes()));
    let age_ms = headers.get(AGE).map_or(0, |age| milliseconds(age.as_bytes()));
    directives.chain(expirations).chain(for_nginx).min().map_or(u64::MAX, |stated| stated.saturating_sub(age_ms))
}

/// Converts a number of seconds. Anything else is 0.
fn milliseconds(seconds: &[u8]) -> u64 {
    String::from_utf8_lossy(seconds).trim().trim_matches('"').parse().unwrap_or(0u64).saturating_mul(1000)
}

fn directive_lifetime_ms(directive: &[u8]) -> Option<u64> {
    let directive = String::from_utf8_lossy(directive).to_ascii_lowercase();
    // `private` and `no-cache` may list header names.
    let (name, value) = directive.split_once('=').unwrap_or((&directive, ""));
    match name.trim() {
        "no-store" | "no-cache" | "private" => Some(0),
        "max-age" | "s-maxage" => Some(milliseconds(value.as_bytes())),
        _ => None,
    }
}

/// Returns whether `Vary` names only `keyed` headers. `Accept-Encoding` is allowed too, because no body is stored.
pub(super) fn varies_only_by(headers: &HeaderMap, keyed: &[HeaderName]) -> bool {
    list(headers, &VARY).all(|name| {
        let mut allowed = keyed.iter().chain([&ACCEPT_ENCODING]);
        allowed.any(|allowed| name.eq_ignore_ascii_case(allowed.as_ref()))
    })
}

/// Returns the elements of a comma-separated list in all lines of a header.
fn list<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let elements = headers.get_all(name).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    elements.map(<[u8]>::trim_ascii).filter(|element| !element.is_empty())
}

fn date(value: &HeaderValue) -> Option<SystemTime> {
    httpdate::parse_http_date(value.to_str().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_stated_lifetime_counts_and_an_invalid_one_is_zero() {
        let now = httpdate::parse_http_date("Tue, 05 Jan 2027 10:00:00 GMT").unwrap();
        for (lines, expected) in [
            (&["cache-control: public"][..], u64::MAX),
            (&["cache-control: public, Max-Age=60"], 60_000),
            (&["cache-control: max-age=60", "cache-control: s-maxage=\"5\""], 5_000),
            (&["cache-control: max-age=60, no-cache=\"X-User\""], 0),
            (&["cache-control: max-age=soon"], 0),
            (&["cache-control: max-age=-1"], 0),
            (&["cache-control: max-age=18446744073709551615"], u64::MAX),
            (&["expires: Tue, 05 Jan 2027 10:00:30 GMT"], 30_000),
            (&["expires: Tue, 05 Jan 2027 12:00:10 GMT", "date: Tue, 05 Jan 2027 12:00:00 GMT"], 10_000),
            (&["expires: Tue, 05 Jan 2027 09:00:00 GMT"], 0),
            (&["expires: 0"], 0),
            (&["cache-control: max-age=60", "age: 50"], 10_000),
            (&["cache-control: max-age=60", "age: 70"], 0),
            (&["cache-control: max-age=60", "x-accel-expires: 0"], 0),
        ] {
            let fields = lines.iter().filter_map(|line| line.split_once(": "));
            let headers = fields.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
            assert_eq!(stated_lifetime_ms(&headers, now), expected, "{lines:?}");
        }
    }
}
