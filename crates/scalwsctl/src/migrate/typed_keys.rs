//! Reads the ConfigMap keys that ingress-nginx decodes as booleans or numbers, with the grammar of Go's `strconv`.
//!
//! It keeps its default for a value that does not parse, so what the cluster does can differ from what was typed.

/// The boolean keys whose value matters to the migration. `proxy-buffering` and `proxy-request-buffering` are text.
const BOOLEANS: &str = "allow-backend-server-header allow-cross-namespace-resources allow-snippet-annotations \
    compute-full-forwarded-for disable-access-log disable-http-access-log disable-ipv6 disable-ipv6-dns enable-brotli \
    enable-modsecurity enable-ocsp enable-opentelemetry enable-owasp-modsecurity-crs enable-real-ip enable-syslog \
    enable-underscores-in-headers force-ssl-redirect generate-request-id global-auth-always-set-cookie hsts \
    hsts-include-subdomains hsts-preload ignore-invalid-headers opentelemetry-trust-incoming-span \
    otel-sampler-parent-based preserve-trailing-slash proxy-add-original-uri-header proxy-ssl-location-only \
    retry-non-idempotent server-tokens service-upstream ssl-early-data ssl-redirect ssl-reject-handshake \
    use-forwarded-headers use-geoip2 use-gzip use-http2 use-port-in-redirects use-proxy-protocol";

/// The integer keys that are converted. `hsts-max-age` and the sizes are text.
const INTEGERS: &str = "brotli-min-length client-body-timeout client-header-timeout gzip-min-length keep-alive \
    limit-conn-status-code limit-req-status-code proxy-connect-timeout proxy-next-upstream-timeout \
    proxy-next-upstream-tries proxy-read-timeout proxy-send-timeout upstream-keepalive-timeout";

/// What ingress-nginx makes of a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// The value means what it says.
    AsWritten,
    /// The value has the effect of this one.
    Instead(String),
    /// The default applies, because the value is not what this text describes.
    Ignored(&'static str),
}

/// Reads a value, which must not be trimmed: a trailing newline is enough to have it ignored.
pub(super) fn read(key: &str, text: &str) -> Reading {
    let is_in = |keys: &str| keys.split(' ').any(|name| name == key);
    match key {
        "http-redirect-code" if matches!(text.parse(), Ok(301 | 302 | 307 | 308)) => Reading::AsWritten,
        "http-redirect-code" => Reading::Ignored("301, 302, 307 or 308"),
        "custom-http-errors" => error_codes(text),
        "otel-sampler-ratio" if text.is_empty() => Reading::Instead("0".to_owned()),
        "otel-sampler-ratio" if text.parse::<f64>().is_err() => Reading::Ignored("a number"),
        _ if is_in(BOOLEANS) => boolean(text),
        _ if is_in(INTEGERS) => integer(text),
        _ => Reading::AsWritten,
    }
}

/// Parses the booleans of Go's `strconv.ParseBool`, which `on` and `off` are not.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

fn boolean(text: &str) -> Reading {
    if text.is_empty() {
        return Reading::Instead("false".to_owned());
    }
    if parse_bool(text).is_some() { Reading::AsWritten } else { Reading::Ignored("true or false") }
}

fn integer(text: &str) -> Reading {
    if text.is_empty() {
        return Reading::Instead("0".to_owned());
    }
    match parse_integer(text) {
        Some(number) if text.parse() == Ok(number) => Reading::AsWritten,
        Some(number) => Reading::Instead(number.to_string()),
        None => Reading::Ignored("an integer"),
    }
}

/// Parses an integer literal of Go, in which a leading zero means octal.
fn parse_integer(text: &str) -> Option<i64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text).to_ascii_lowercase();
    let has_only_digits_and_letters = |group: &str| !group.is_empty() && group.chars().all(char::is_alphanumeric);
    if !unsigned.split('_').all(has_only_digits_and_letters) {
        return None;
    }

    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ if unsigned.starts_with('0') => (8, &*unsigned),
        _ => (10, &*unsigned),
    };
    let number = i64::from_str_radix(&digits.replace('_', ""), radix).ok()?;
    Some(if text.starts_with('-') { -number } else { number })
}

/// Only commas separate the codes, and each invalid one is skipped.
fn error_codes(text: &str) -> Reading {
    let entries = Vec::from_iter(text.split(',').map(str::trim).filter(|entry| !entry.is_empty()));
    let is_valid = |entry: &&str| matches!(entry.parse(), Ok(300..600));
    let valid = Vec::from_iter(entries.iter().copied().filter(is_valid));
    if valid == entries {
        Reading::AsWritten
    } else if valid.is_empty() {
        Reading::Ignored("a list of status codes from 300 to 599, separated by commas")
    } else {
        Reading::Instead(valid.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migrate::keys::{DIRECT, Syntax};

    #[test]
    fn integers_are_parsed_as_in_go() {
        for (text, number) in
            [("0", 0), ("+7", 7), ("-7", -7), ("060", 48), ("0X1f", 31), ("0b_11", 3), ("1_000", 1000)]
        {
            assert_eq!(parse_integer(text), Some(number), "{text}");
        }
        for text in ["60s", "60\n", " 60", "1.5", "1e3", "08", "0x", "0x-1", "--1", "_1", "1_", "1__0", "0_x1", "é"] {
            assert_eq!(parse_integer(text), None, "{text:?}");
        }
    }

    #[test]
    fn every_converted_boolean_and_number_has_a_type() {
        for (key, _, syntax) in DIRECT.iter().filter(|(key, ..)| *key != "hsts-max-age") {
            let is_typed = matches!(syntax, Syntax::Bool | Syntax::Number | Syntax::Numbers);
            assert_eq!(matches!(read(key, "on"), Reading::Ignored(_)), is_typed, "{key}");
        }
    }
}
