//! Maps ingress-nginx ConfigMap keys and flags to fleet settings.

use serde_json::Value;

use super::report::Verdict::{self, Differs, Refused, Same};

/// The syntax of a value.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Switch,
    Number,
    Size,
    Text,
    /// A list separated by commas or whitespace.
    Texts,
    Numbers,
}

use Form::{Number, Numbers, Size, Switch, Text, Texts};

/// Keys that map directly to one setting.
pub(super) const CARRIED: &[(&str, &str, Form)] = &[
    ("--annotations-prefix", "annotationsPrefix", Text),
    ("ssl-redirect", "defaults.sslRedirect", Switch),
    ("force-ssl-redirect", "defaults.forceSslRedirect", Switch),
    ("preserve-trailing-slash", "defaults.preserveTrailingSlash", Switch),
    ("proxy-body-size", "defaults.proxyBodySize", Size),
    ("proxy-send-timeout", "defaults.proxySendTimeout", Number),
    ("proxy-read-timeout", "defaults.proxyReadTimeout", Number),
    ("proxy-next-upstream", "defaults.proxyNextUpstream", Texts),
    ("proxy-next-upstream-tries", "defaults.proxyNextUpstreamTries", Number),
    ("proxy-next-upstream-timeout", "defaults.proxyNextUpstreamTimeout", Number),
    ("proxy-request-buffering", "defaults.proxyRequestBuffering", Switch),
    ("proxy-buffering", "defaults.proxyBuffering", Switch),
    ("service-upstream", "defaults.serviceUpstream", Switch),
    ("custom-http-errors", "defaults.customHttpErrors", Numbers),
    ("whitelist-source-range", "defaults.allowlistSourceRange", Texts),
    ("denylist-source-range", "defaults.denylistSourceRange", Texts),
    ("enable-opentelemetry", "defaults.enableOpentelemetry", Switch),
    ("opentelemetry-trust-incoming-span", "defaults.opentelemetryTrustIncomingSpan", Switch),
    ("http-redirect-code", "redirectCode", Number),
    ("no-tls-redirect-locations", "noRedirectPaths", Texts),
    ("no-auth-locations", "noAuthPaths", Texts),
    ("block-cidrs", "blockedSources", Texts),
    ("global-auth-url", "globalAuth.url", Text),
    ("global-auth-method", "globalAuth.method", Text),
    ("global-auth-signin", "globalAuth.signin", Text),
    ("global-auth-signin-redirect-param", "globalAuth.signinRedirectParam", Text),
    ("global-auth-response-headers", "globalAuth.responseHeaders", Texts),
    ("global-allowed-response-headers", "tenancy.allowedResponseHeaders", Texts),
    ("ssl-reject-handshake", "tls.rejectHandshake", Switch),
    ("use-http2", "tls.http2", Switch),
    ("hsts", "hsts.enabled", Switch),
    ("hsts-max-age", "hsts.maxAge", Number),
    ("hsts-include-subdomains", "hsts.includeSubdomains", Switch),
    ("hsts-preload", "hsts.preload", Switch),
    ("forwarded-for-header", "forwarded.header", Text),
    ("compute-full-forwarded-for", "forwarded.append", Switch),
    ("enable-underscores-in-headers", "headers.allowUnderscores", Switch),
    ("hide-headers", "headers.hide", Texts),
    ("otlp-collector-host", "tracing.host", Text),
    ("otel-service-name", "tracing.serviceName", Text),
];

/// Keys without an equivalent setting, as (names with an optional `*`, the boolean value that matches ScalWS behavior,
/// the result for other values, message). The first matching row applies.
const LEFT: &[(&str, Option<bool>, Verdict, &str)] = &[
    (
        "*-snippet",
        None,
        Refused,
        "nginx snippets are not supported; use the headers setting for headers and blockedSources for addresses",
    ),
    (
        "enable-modsecurity enable-owasp-modsecurity-crs plugins",
        Some(false),
        Refused,
        "ModSecurity and Lua are not supported; put a web application firewall in front of the fleet",
    ),
    (
        "block-user-agents block-referers",
        None,
        Refused,
        "these clients would be allowed; block them by address (blockedSources) or in front of the fleet",
    ),
    (
        "--watch-namespace --watch-namespace-selector",
        None,
        Differs,
        "Ingresses in all namespaces are examined and served; see the chart value controller.watchNamespaces",
    ),
    (
        "--disable-catch-all --disable-svc-external-name annotation-value-word-blocklist",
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
        "an Ingress with a snippet is refused, or served without it if its namespace is in tenancy.ignoreSnippets",
    ),
    (
        "allow-cross-namespace-resources",
        Some(false),
        Differs,
        "an Ingress that references a Secret or ConfigMap in another namespace is refused; copy the object",
    ),
    (
        "annotations-risk-level strict-validate-path-type",
        None,
        Same,
        "paths and annotations are never interpolated into configuration text",
    ),
    ("proxy-ssl-location-only", Some(true), Differs, "proxy-ssl-* annotations apply only to their own Ingress"),
    ("ignore-invalid-headers", Some(true), Differs, "nonstandard header names pass only with headers.allowUnderscores"),
    ("use-gzip enable-brotli", Some(false), Differs, "responses are not compressed; compress in the backend or a CDN"),
    ("gzip-* brotli-*", None, Same, "see use-gzip and enable-brotli"),
    ("ssl-ciphers ssl-ecdh-curve ssl-dh-param", None, Differs, "only AEAD ciphers with forward secrecy are supported"),
    ("global-auth-cache-*", None, Differs, "the authentication service is called for every request"),
    (
        "global-auth-request-redirect global-auth-always-set-cookie",
        Some(false),
        Differs,
        "supported only per Ingress, with auth-url and the annotation of the same name",
    ),
    ("otlp-collector-port", None, Differs, "spans are sent to tracing.port over OTLP/HTTP, not gRPC"),
    ("retry-non-idempotent", Some(false), Differs, "add non_idempotent to defaults.proxyNextUpstream"),
    ("use-port-in-redirects", Some(false), Differs, "redirects use publicPorts.https"),
    ("server-tokens use-geoip use-geoip2 enable-ocsp ssl-early-data", Some(false), Differs, "not supported"),
    (
        "worker-* max-worker-* *-hash-max-size *-hash-bucket-size lua-shared-dicts reuse-port enable-multi-accept ssl-session-* \
         ssl-buffer-size client-body-buffer-size proxy-buffers-number proxy-busy-buffers-size proxy-max-temp-file-size error-log-*",
        None,
        Same,
        "nginx tuning does not apply",
    ),
];

/// Rates a key that has no equivalent setting. The message omits the value, because snippets often contain credentials.
pub(super) fn left(key: &str, value: &str) -> Option<(Verdict, &'static str)> {
    let fits = |name: &str| match name.split_once('*') {
        Some((beginning, end)) => key.starts_with(beginning) && key.ends_with(end),
        None => key == name,
    };
    let &(_, idle, verdict, why) = LEFT.iter().find(|(names, ..)| names.split(' ').any(fits))?;
    Some(if idle.is_some() && switch(value) == idle { (Same, "matches the built-in behavior") } else { (verdict, why) })
}

/// Parses the booleans of Go's `strconv.ParseBool` and of nginx.
pub(super) fn switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" | "on" => Some(true),
        "0" | "f" | "false" | "off" => Some(false),
        _ => None,
    }
}

pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\n', '\t']).filter(|entry| !entry.is_empty())
}

impl Form {
    /// Converts a value. Malformed input stays a string, so that settings validation reports what is allowed.
    pub(super) fn read(self, text: &str) -> Value {
        let read = match self {
            Switch => switch(text).map(Value::from),
            Number => text.parse::<u64>().ok().map(Value::from),
            Size => size(text).map(Value::from),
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
