//! Each class of annotation value has one parser, which must match the whole value.

use config::{
    AuthMethod, ClientVerify, Domain, Network, Pattern, Retry, SameSite, Satisfy, TlsVersions, UpstreamProtocol, text,
};

/// Size limits of a value and of a CIDR list. The API server allows 256 KiB for all annotations together.
const VALUE_BYTES_MAX: usize = 4 << 10;
const NETWORKS_BYTES_MAX: usize = 256 << 10;
/// The maximum length of a list of names.
const NAMES_MAX: usize = 128;

/// Describes a class of values in messages and in the reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Class {
    /// The name, such as `SIZE`.
    pub name: &'static str,
    /// A description of the valid values.
    pub allowed: &'static str,
    /// A valid value.
    pub example: &'static str,
}

/// The reason an annotation value is invalid.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Invalid {
    /// The value does not match its grammar.
    Syntax,
    /// The value breaks this rule. The text must not quote the value.
    Reason(String),
    /// This list entry is invalid.
    Entry(String),
    /// This list entry is not a CIDR or an IP address.
    Cidr(String),
    /// This variable is not supported.
    Variable(String),
}

/// The result of parsing an annotation value.
pub(crate) type Read<T> = Result<T, Invalid>;

/// The parser of a class of values.
pub(crate) trait Grammar {
    type Value;
    const CLASS: Class;
    fn read(text: &str) -> Read<Self::Value>;
}

macro_rules! classes {
    ($($class:ident($name:literal, $allowed:expr, $example:literal) -> $value:ty = $read:expr;)*) => {$(
        pub(crate) struct $class;
        impl Grammar for $class {
            type Value = $value;
            const CLASS: Class = Class { name: $name, allowed: $allowed, example: $example };
            fn read(text: &str) -> Read<$value> {
                let read: fn(&str) -> Read<$value> = $read;
                read(text)
            }
        }
    )*};
}
pub(crate) use classes;

/// Defines classes of case-insensitive keywords. The first keyword is the example.
macro_rules! words {
    ($($class:ident -> $value:ty { $first:literal = $one:expr $(, $word:literal = $other:expr)* })*) => {$(
        classes! {
            $class("ENUM", concat!($first $(, " or ", $word)*), $first) -> $value =
                |text| one_of(line(text)?, [($first, $one) $(, ($word, $other))*]);
        }
    )*};
}

classes! {
    Bool("BOOL", "true or false (also 1, t, T, TRUE, True and their opposites)", "true") -> bool = boolean;
    Count("INT", "a non-negative integer without a unit", "10") -> u32 = |text| integer(text, 0, i32::MAX);
    Positive("INT", "a positive integer without a unit", "1000") -> u32 = |text| integer(text, 1, i32::MAX);
    Depth("INT", "an integer from 0 to 100", "2") -> u8 = |text| integer(text, 0, 100);
    Seconds("INT", "a positive number of seconds without a unit", "120") -> u32 = |text| integer(text, 1, i32::MAX);
    Size("SIZE", "an integer with an optional suffix b, k, m or g (powers of 1024)", "8m") -> u64 = size;
    Networks("CIDR", "comma-separated CIDRs or IP addresses", "10.0.0.0/8, 2001:db8::1") -> Vec<Network> = networks;
    Token("NAME", "letters, digits, '-', '.', '_' and '~'", "beta") -> String = |text| token(line(text)?);
    Text("TEXT", "one line of text", "Staff") -> String = |text| line(text).map(str::to_owned);
    Headers("HDRS", "comma-separated header names", "X-User, X-Email") -> Vec<String> = |text| list(text, header);
    Tokens("LIST", "comma-separated names or *", "GET, X-Custom") -> String = tokens;
    Statuses("CODES", "comma-separated status codes from 400 to 599", "404,503") -> Vec<u16> =
        |text| list(text, |one| integer(one, 400, 599));
    Reference("REF", "name or namespace/name; only auth-tls-secret may name another namespace", "example") -> (Option<String>, String) = reference;
    Service("SVC", "the name of a Service in the namespace of the Ingress", "errors") -> String = |text| label(line(text)?);
    HostName("HOST", "a DNS name", "app.example.com") -> String = |text| host_name(line(text)?);
    CookieDomain("DOMAIN", "a DNS name with an optional leading dot", ".example.com") -> String = cookie_domain;
    CookiePath("PATH", "a path without ';'", "/app") -> String = cookie_path;
    Hosts("HOSTS", "comma-separated DNS names or *.names, without ~regexes", "shop.example.org") -> Vec<Domain> = hosts;
    Origins("ORIGINS", "*, or a comma-separated list of null and scheme://[*.]host[:port]", "https://*.example.com") -> Vec<String> = origins;
    Regex("REGEX", "a regular expression without lookaround or backreferences", "^beta-[0-9]+$") -> String = regex;
    Subject("DN", "a regular expression that begins with CN=", "CN=(alice|bob)(,|$)") -> String =
        |text| regex(text).and_then(|text| only(text.starts_with("CN="), text));
    Versions("VERSIONS", "TLSv1.2, TLSv1.3 or both", "TLSv1.3") -> TlsVersions = versions;
    Lifetimes("TIMES", "comma-separated entries of status codes and a time in ms, s, m, h, d, w, M or y", "200 202 10m, 401 30s")
        -> Vec<(u16, u64)> = |text| list(text, lifetimes).map(|entries| entries.concat());
    Conditions(
        "WORDS",
        "off, or any of error, timeout, invalid_header, non_idempotent and http_403, 404, 429, 500, 502, 503, 504",
        "error timeout http_502"
    ) -> Retry = conditions;
}

words! {
    Switch -> bool { "on" = true, "off" = false }
    SwitchOrBool -> bool { "on" = true, "off" = false, "true" = true, "false" = false }
    RedirectCode -> u16 { "308" = 308, "307" = 307, "303" = 303, "302" = 302, "301" = 301 }
    AuthType -> () { "basic" = () }
    IsMap -> bool { "auth-map" = true, "auth-file" = false }
    Satisfies -> Satisfy { "any" = Satisfy::Any, "all" = Satisfy::All }
    Method -> AuthMethod { "POST" = AuthMethod::Post, "GET" = AuthMethod::Get, "HEAD" = AuthMethod::Head }
    Verify -> Option<ClientVerify> {
        "optional" = Some(ClientVerify::Optional),
        "on" = Some(ClientVerify::Required),
        "optional_no_ca" = Some(ClientVerify::ReportOnly),
        "off" = None
    }
    ProtocolAndTls -> (UpstreamProtocol, bool) {
        "HTTPS" = (UpstreamProtocol::Http1, true),
        "HTTP" = (UpstreamProtocol::Http1, false),
        "GRPC" = (UpstreamProtocol::H2, false),
        "GRPCS" = (UpstreamProtocol::H2, true)
    }
    HttpVersion -> () { "1.1" = () }
    Cookie -> () { "cookie" = () }
    IsPersistent -> bool { "persistent" = true, "balanced" = false }
    IsLegacy -> bool { "legacy" = true, "sticky" = false }
    IsRoundRobin -> bool { "round_robin" = true, "ewma" = false }
    Site -> SameSite { "Lax" = SameSite::Lax, "Strict" = SameSite::Strict, "None" = SameSite::None }
}

pub(crate) fn only<T>(holds: bool, value: T) -> Read<T> {
    if holds { Ok(value) } else { Err(Invalid::Syntax) }
}

fn one_of<T, const N: usize>(text: &str, words: [(&str, T); N]) -> Read<T> {
    words.into_iter().find(|(word, _)| word.eq_ignore_ascii_case(text)).map(|(_, value)| value).ok_or(Invalid::Syntax)
}

fn bounded(text: &str, bytes_max: usize) -> Read<&str> {
    if text.len() > bytes_max { Err(Invalid::Reason(format!("longer than {bytes_max} bytes"))) } else { Ok(text) }
}

/// Accepts one non-empty line of bounded length without control characters (CVE-2024-7646). Like ingress-nginx, trims
/// all Unicode whitespace, such as the line ending of a block scalar or of a Windows file.
pub(crate) fn line(text: &str) -> Read<&str> {
    let text = bounded(text, VALUE_BYTES_MAX)?.trim();
    if text.contains(char::is_control) {
        return Err(Invalid::Reason("contains a control character".to_owned()));
    }
    only(!text.is_empty(), text)
}

/// Parses a non-empty list. One invalid entry fails it, because a partial list has a different meaning.
fn entries<T>(text: &str, read: impl Fn(&str) -> Read<T>) -> Read<Vec<T>> {
    let texts = text.split(',').map(str::trim).filter(|one| !one.is_empty());
    let values = texts.map(|one| read(one).map_err(|_| Invalid::Entry(one.to_owned())));
    values.collect::<Read<Vec<T>>>().and_then(|values| only(!values.is_empty(), values))
}

fn list<T>(text: &str, read: impl Fn(&str) -> Read<T>) -> Read<Vec<T>> {
    let values = entries(bounded(text, VALUE_BYTES_MAX)?, read)?;
    if values.len() > NAMES_MAX { Err(Invalid::Reason(format!("more than {NAMES_MAX} entries"))) } else { Ok(values) }
}

/// Accepts the same input as Go's `strconv.ParseBool`.
fn boolean(text: &str) -> Read<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(Invalid::Syntax),
    }
}

/// Accepts the same input as Go's `strconv.Atoi`, within `min..=max`.
fn integer<T: TryFrom<i32>>(text: &str, min: i32, max: i32) -> Read<T> {
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.and_then(|number| T::try_from(number).ok()).ok_or(Invalid::Syntax)
}

fn size(text: &str) -> Read<u64> {
    let text = line(text)?;
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = one_of(unit, [("", 1), ("b", 1), ("k", 1 << 10), ("m", 1 << 20), ("g", 1 << 30)])?;
    digits.parse::<u64>().ok().and_then(|number| number.checked_mul(factor)).ok_or(Invalid::Syntax)
}

/// Parses the arguments of nginx's `proxy_cache_valid` into statuses, each with its time in milliseconds.
fn lifetimes(text: &str) -> Read<Vec<(u16, u64)>> {
    let words: Vec<_> = text.split_whitespace().collect();
    let first_time = words.iter().position(|word| !word.bytes().all(|byte| byte.is_ascii_digit()));
    let (statuses, times) = words.split_at(first_time.ok_or(Invalid::Syntax)?);

    let mut total_ms: u64 = 0;
    for time in times {
        total_ms = total_ms.saturating_add(milliseconds(time)?);
    }
    let statuses = if statuses.is_empty() { &["200", "301", "302"] } else { statuses };
    statuses.iter().map(|status| Ok((integer(status, 100, 599)?, total_ms))).collect()
}

/// Parses a number with one of the time units of nginx.
fn milliseconds(text: &str) -> Read<u64> {
    const DAY: u64 = 86_400_000;
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => DAY,
        "w" => 7 * DAY,
        "M" => 30 * DAY,
        "y" => 365 * DAY,
        _ => return Err(Invalid::Syntax),
    };
    digits.parse::<u64>().ok().and_then(|number| number.checked_mul(factor)).ok_or(Invalid::Syntax)
}

fn networks(text: &str) -> Read<Vec<Network>> {
    let mut networks =
        entries(bounded(text, NETWORKS_BYTES_MAX)?, |one| one.parse::<Network>().map_err(Invalid::Reason)).map_err(
            |error| match error {
                Invalid::Entry(entry) => Invalid::Cidr(entry),
                other => other,
            },
        )?;
    networks.sort_unstable();
    networks.dedup();
    Ok(networks)
}

fn token(text: &str) -> Read<String> {
    let plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._~".contains(&b));
    only(plain && text.len() <= config::limits::HEADER_NAME_BYTES_MAX, text.to_owned())
}

fn header(text: &str) -> Read<String> {
    let name = token(text)?.to_ascii_lowercase();
    text::changeable_header(&name).map(|()| name).map_err(Invalid::Reason)
}

/// Validates a list and joins it into one line, to be sent as a header value.
fn tokens(text: &str) -> Read<String> {
    list(text, |one| if one == "*" { Ok(()) } else { token(one).map(drop) })?;
    Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Accepts a lowercase DNS label (RFC 1123 section 2.1), the format of Service and namespace names.
fn label(text: &str) -> Read<String> {
    only(text.len() <= 63 && !text.contains('.'), object_name(text)?)
}

fn object_name(text: &str) -> Read<String> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let part =
        |part: &str| part.starts_with(plain) && part.ends_with(plain) && part.chars().all(|c| plain(c) || c == '-');
    only(text.len() <= 253 && text.split('.').all(part), text.to_owned())
}

fn reference(text: &str) -> Read<(Option<String>, String)> {
    let text = line(text)?;
    let (namespace, name) = text.split_once('/').map_or((None, text), |(namespace, name)| (Some(namespace), name));
    Ok((namespace.map(label).transpose()?, object_name(name)?))
}

pub(crate) fn host_name(text: &str) -> Read<String> {
    let domain: Domain = text.parse().map_err(|_| Invalid::Syntax)?;
    only(!domain.is_wildcard(), domain.to_string())
}

fn cookie_domain(text: &str) -> Read<String> {
    let text = line(text)?;
    host_name(text.strip_prefix('.').unwrap_or(text)).map(|_| text.to_owned())
}

fn cookie_path(text: &str) -> Read<String> {
    let text = line(text)?;
    only(text::sent_path(text).is_ok() && !text.contains([';', '$']), text.to_owned())
}

fn hosts(text: &str) -> Read<Vec<Domain>> {
    list(&text.replace(' ', ","), |one| {
        host_name(one.strip_prefix("*.").unwrap_or(one))?;
        one.parse().map_err(|_| Invalid::Syntax)
    })
}

fn origins(text: &str) -> Read<Vec<String>> {
    let origins = entries(bounded(text, 8 * VALUE_BYTES_MAX)?, |one| {
        let origin = line(one)?.to_ascii_lowercase();
        if origin != "*" && origin != "null" {
            let (scheme, authority) = origin.split_once("://").ok_or(Invalid::Syntax)?;
            only(scheme.starts_with(|c: char| c.is_ascii_lowercase()), token(scheme)?)?;
            text::sent_authority(authority.strip_prefix("*.").unwrap_or(authority)).map_err(Invalid::Reason)?;
        }
        Ok(origin)
    })?;
    Ok(if origins.iter().any(|origin| origin == "*") { vec!["*".to_owned()] } else { origins })
}

fn regex(text: &str) -> Read<String> {
    let text = line(text)?;
    Pattern::check_anywhere(text).map(|()| text.to_owned()).map_err(|error| Invalid::Reason(error.to_string()))
}

/// TLS 1.0 and 1.1 may be listed but are never negotiated (RFC 8996).
fn versions(text: &str) -> Read<TlsVersions> {
    let minor = |word: &str| one_of(word, [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)]);
    let named = list(&text.replace(char::is_whitespace, ","), minor)?;
    match (named.contains(&2), named.contains(&3)) {
        (true, true) => Ok(TlsVersions::Both),
        (true, false) => Ok(TlsVersions::Tls12),
        (false, newest) => only(newest, TlsVersions::Tls13),
    }
}

fn conditions(text: &str) -> Read<Retry> {
    let never = Retry { on_error: false, on_timeout: false, ..Retry::default() };
    let mut retry = never.clone();
    let mut off = false;
    for word in bounded(text, VALUE_BYTES_MAX)?.split_whitespace() {
        match word {
            "off" => off = true,
            "error" | "invalid_header" => retry.on_error = true,
            "timeout" => retry.on_timeout = true,
            "non_idempotent" => retry.non_idempotent = true,
            _ => {
                let status =
                    [403, 404, 429, 500, 502, 503, 504].into_iter().find(|status| word == format!("http_{status}"));
                retry.on_status.push(status.ok_or(Invalid::Syntax)?);
            }
        }
    }
    retry.on_status.sort_unstable();
    retry.on_status.dedup();
    Ok(if off { never } else { retry })
}
