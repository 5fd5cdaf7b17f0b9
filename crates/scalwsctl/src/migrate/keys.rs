//! Maps ingress-nginx ConfigMap keys and flags to fleet settings.

use serde_json::Value;

use super::report::Compatibility::{self, Differs, Refused, Same};

/// The syntax of a value.
#[derive(Clone, Copy)]
pub(super) enum Syntax {
    Bool,
    Number,
    Size,
    /// A count and a size, such as `4 8k`, which are multiplied.
    Buffers,
    Text,
    /// A list separated by commas or whitespace.
    Texts,
    Numbers,
}

use Syntax::{Bool, Buffers, Number, Numbers, Size, Text, Texts};

/// Keys that map directly to one setting.
pub(super) const DIRECT: &[(&str, &str, Syntax)] = &[
    ("--annotations-prefix", "ingress.annotationsPrefix", Text),
    ("ssl-redirect", "ingress.defaults.sslRedirect", Bool),
    ("force-ssl-redirect", "ingress.defaults.forceSSLRedirect", Bool),
    ("preserve-trailing-slash", "ingress.defaults.preserveTrailingSlash", Bool),
    ("proxy-body-size", "ingress.defaults.proxyBodySizeBytes", Size),
    ("proxy-send-timeout", "ingress.defaults.proxySendTimeoutSeconds", Number),
    ("proxy-read-timeout", "ingress.defaults.proxyReadTimeoutSeconds", Number),
    ("proxy-next-upstream", "ingress.defaults.proxyNextUpstream", Texts),
    ("proxy-next-upstream-tries", "ingress.defaults.proxyNextUpstreamTries", Number),
    ("proxy-next-upstream-timeout", "ingress.defaults.proxyNextUpstreamTimeoutSeconds", Number),
    ("proxy-request-buffering", "ingress.defaults.proxyRequestBuffering", Bool),
    ("proxy-buffering", "ingress.defaults.proxyBuffering", Bool),
    ("service-upstream", "ingress.defaults.serviceUpstream", Bool),
    ("custom-http-errors", "ingress.defaults.customHTTPErrors", Numbers),
    ("whitelist-source-range", "defaultAllowSourceRanges", Texts),
    ("denylist-source-range", "defaultDenySourceRanges", Texts),
    ("enable-opentelemetry", "tracing.enabled", Bool),
    ("opentelemetry-trust-incoming-span", "tracing.trustIncomingSpan", Bool),
    ("http-redirect-code", "ingress.redirectStatusCode", Number),
    ("no-tls-redirect-locations", "ingress.noRedirectPaths", Texts),
    ("no-auth-locations", "noAuthPaths", Texts),
    ("block-cidrs", "blockedSourceRanges", Texts),
    ("global-auth-url", "globalAuth.url", Text),
    ("global-auth-method", "globalAuth.method", Text),
    ("global-auth-signin", "globalAuth.signinURL", Text),
    ("global-auth-signin-redirect-param", "globalAuth.signinRedirectParam", Text),
    ("global-auth-response-headers", "globalAuth.responseHeaders", Texts),
    ("global-allowed-response-headers", "tenancy.allowedResponseHeaders", Texts),
    ("ssl-reject-handshake", "tls.rejectHandshake", Bool),
    ("use-http2", "tls.http2", Bool),
    ("hsts", "hsts.enabled", Bool),
    ("hsts-max-age", "hsts.maxAgeSeconds", Number),
    ("hsts-include-subdomains", "hsts.includeSubdomains", Bool),
    ("hsts-preload", "hsts.preload", Bool),
    ("forwarded-for-header", "forwarded.header", Text),
    ("compute-full-forwarded-for", "forwarded.append", Bool),
    ("keep-alive", "clients.keepAliveTimeoutSeconds", Number),
    ("client-header-timeout", "clients.headerTimeoutSeconds", Number),
    ("client-body-timeout", "clients.bodyTimeoutSeconds", Number),
    ("enable-underscores-in-headers", "headers.allowUnderscores", Bool),
    ("hide-headers", "headers.hide", Texts),
];

/// Keys without an equivalent setting, as (names with an optional `*`, the boolean value that matches ScalWS behavior,
/// the result for other values, message). The first matching row applies.
const UNSUPPORTED: &[(&str, Option<bool>, Compatibility, &str)] = &[
    (
        "*-snippet",
        None,
        Refused,
        "nginx snippets are not supported; use the headers setting for headers and blockedSourceRanges for addresses",
    ),
    (
        "enable-modsecurity enable-owasp-modsecurity-crs plugins",
        Some(false),
        Refused,
        "ModSecurity and Lua are not supported; put a web application firewall in front of the fleet",
    ),
    (
        "block-referers",
        None,
        Refused,
        "these requests would be allowed; deny them with a RoutePolicy rule on the Referer header",
    ),
    (
        "--watch-namespace --watch-namespace-selector",
        None,
        Differs,
        "Ingresses in all namespaces are examined and served; see the chart value controller.watchNamespaces",
    ),
    (
        "--disable-catch-all annotation-value-word-blocklist",
        Some(false),
        Differs,
        "such objects are served; forbid them with a ValidatingAdmissionPolicy",
    ),
    (
        "--publish-status-address",
        None,
        Differs,
        "set the chart value fleet.addresses to the addresses of the new proxies",
    ),
    (
        "allow-snippet-annotations",
        Some(false),
        Differs,
        "snippets are never executed; an Ingress with one is refused until --write converts it to a RoutePolicy, or \
         its namespace is in tenancy.ignoreSnippets",
    ),
    (
        "allow-cross-namespace-resources",
        Some(false),
        Differs,
        "only auth-tls-secret may name another namespace, with a ReferenceGrant; copy other Secrets and ConfigMaps",
    ),
    (
        "annotations-risk-level strict-validate-path-type",
        None,
        Same,
        "paths and annotations are never interpolated into configuration text",
    ),
    ("--disable-svc-external-name", None, Same, "only the namespaces in tenancy.externalNames may use such Services"),
    ("proxy-ssl-location-only", Some(true), Differs, "proxy-ssl-* annotations apply only to their own Ingress"),
    ("ignore-invalid-headers", Some(true), Differs, "nonstandard header names pass only with headers.allowUnderscores"),
    ("gzip-level brotli-level", None, Same, "the levels are fixed: 3 for gzip and 4 for brotli"),
    ("gzip-disable", None, Differs, "every client whose Accept-Encoding allows it gets compressed responses"),
    ("gzip-* brotli-*", None, Same, "has no effect without use-gzip or enable-brotli"),
    (
        "keep-alive-requests",
        None,
        Same,
        "there is no limit, because a connection does not accumulate memory; an idle one closes after \
         clients.keepAliveTimeoutSeconds",
    ),
    ("client-header-buffer-size", None, Same, "the buffer grows as needed, up to clients.maxHeaderBytes"),
    (
        "enable-ocsp",
        Some(false),
        Differs,
        "no OCSP response is stapled, because proxies never contact a CA; clients check revocation themselves, and \
         may reject a Must-Staple certificate",
    ),
    ("ssl-ciphers ssl-ecdh-curve ssl-dh-param", None, Differs, "only AEAD ciphers with forward secrecy are supported"),
    ("global-auth-cache-*", None, Differs, "the authentication service is called for every request"),
    (
        "global-auth-request-redirect global-auth-always-set-cookie",
        Some(false),
        Differs,
        "supported only per Ingress, with auth-url and the annotation of the same name",
    ),
    ("otel-max-* otel-schedule-delay-millis", None, Differs, "set the OTEL_BSP_* variables in fleet.extraEnv"),
    ("otel-sampler* otel-service-name otlp-collector-port", None, Same, "has no effect without otlp-collector-host"),
    ("retry-non-idempotent", Some(false), Differs, "add non_idempotent to ingress.defaults.proxyNextUpstream"),
    ("use-port-in-redirects", Some(false), Differs, "redirects use publicPorts.https"),
    ("server-tokens use-geoip use-geoip2 ssl-early-data", Some(false), Differs, "not supported"),
    (
        "worker-* max-worker-* *-hash-max-size *-hash-bucket-size lua-shared-dicts reuse-port enable-multi-accept \
         ssl-session-* \
         ssl-buffer-size client-body-buffer-size proxy-buffers-number proxy-busy-buffers-size proxy-max-temp-file-size error-log-*",
        None,
        Same,
        "nginx tuning does not apply",
    ),
];

/// Rates a key that has no equivalent setting. The message omits the value, because snippets often contain credentials.
pub(super) fn unsupported(key: &str, value: &str) -> Option<(Compatibility, &'static str)> {
    let matches = |name: &str| match name.split_once('*') {
        Some((beginning, end)) => key.starts_with(beginning) && key.ends_with(end),
        None => key == name,
    };
    let &(_, neutral, result, why) = UNSUPPORTED.iter().find(|(names, ..)| names.split(' ').any(matches))?;
    Some(if neutral.is_some() && parse_bool(value) == neutral {
        (Same, "matches the built-in behavior")
    } else {
        (result, why)
    })
}

/// Parses the booleans of Go's `strconv.ParseBool` and of nginx.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" | "on" => Some(true),
        "0" | "f" | "false" | "off" => Some(false),
        _ => None,
    }
}

pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\n', '\t']).filter(|entry| !entry.is_empty())
}

impl Syntax {
    /// Converts a value. Malformed input stays a string, so that settings validation reports what is allowed.
    pub(super) fn read(self, text: &str) -> Value {
        let read = match self {
            Bool => parse_bool(text).map(Value::from),
            Number => text.parse::<u64>().ok().map(Value::from),
            Size => size(text).map(Value::from),
            Buffers => entries(text).try_fold(1_u64, |product, one| product.checked_mul(size(one)?)).map(Value::from),
            Text => None,
            Texts => Some(entries(text).collect()),
            Numbers => Some(entries(text).map(|entry| Number.read(entry)).collect()),
        };
        read.unwrap_or_else(|| text.into())
    }
}

fn size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let power = ["", "k", "m", "g"].iter().position(|unit| unit.eq_ignore_ascii_case(&text[digits.len()..]))?;
    digits.parse::<u64>().ok()?.checked_mul(1 << (10 * power))
}
