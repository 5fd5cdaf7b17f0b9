//! The keys of the ConfigMap of ingress-nginx, and its flags: which setting each becomes, or why none.

use serde_json::Value;

use super::report::Verdict::{self, Differs, Refused, Same};

/// How a value is written.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Switch,
    Number,
    Size,
    Text,
    /// With commas or spaces between the entries.
    Texts,
    Numbers,
}

use Form::{Number, Numbers, Size, Switch, Text, Texts};

/// Keys that become one setting as they are.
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

/// Keys without a setting: their names, in which `*` begins or ends many; the state of a switch at which nothing changes; and
/// what it means otherwise. The first row that fits counts.
const LEFT: &[(&str, Option<bool>, Verdict, &str)] = &[
    (
        "*-snippet",
        None,
        Refused,
        "text of nginx cannot be honoured; for headers there is the setting headers, for addresses blockedSources",
    ),
    (
        "enable-modsecurity enable-owasp-modsecurity-crs plugins",
        Some(false),
        Refused,
        "there is no ModSecurity and no Lua here; put a web application firewall before the fleet",
    ),
    (
        "block-user-agents block-referers",
        None,
        Refused,
        "these clients would get in; block them by address (blockedSources), or before the fleet",
    ),
    (
        "--watch-namespace --watch-namespace-selector",
        None,
        Differs,
        "Ingresses of all namespaces are examined, and served; see controller.watchNamespaces of the chart",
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
        "write the addresses of the new proxies into fleet.addresses of the chart",
    ),
    (
        "allow-snippet-annotations",
        Some(false),
        Differs,
        "an Ingress with a snippet is refused, or served without it in the namespaces of tenancy.ignoreSnippets",
    ),
    (
        "allow-cross-namespace-resources",
        Some(false),
        Differs,
        "an Ingress that names a Secret or ConfigMap of another namespace is refused; copy it",
    ),
    (
        "annotations-risk-level strict-validate-path-type",
        None,
        Same,
        "no path and no annotation ever becomes text of a configuration",
    ),
    ("proxy-ssl-location-only", Some(true), Differs, "proxy-ssl-* hold for their Ingress alone"),
    ("ignore-invalid-headers", Some(true), Differs, "only headers.allowUnderscores lets unusual names of headers pass"),
    ("use-gzip enable-brotli", Some(false), Differs, "answers are not compressed; have the backend or a CDN do it"),
    ("gzip-* brotli-*", None, Same, "see use-gzip and enable-brotli"),
    ("ssl-ciphers ssl-ecdh-curve ssl-dh-param", None, Differs, "only ciphers with forward secrecy and AEAD are spoken"),
    ("global-auth-cache-*", None, Differs, "the service is asked for every request"),
    (
        "global-auth-request-redirect global-auth-always-set-cookie",
        Some(false),
        Differs,
        "only an Ingress can say that, with auth-url and the annotation of this name",
    ),
    ("otlp-collector-port", None, Differs, "spans go by OTLP/HTTP to tracing.port, not by gRPC"),
    ("retry-non-idempotent", Some(false), Differs, "add non_idempotent to defaults.proxyNextUpstream"),
    ("use-port-in-redirects", Some(false), Differs, "redirects lead to publicPorts.https"),
    ("server-tokens use-geoip use-geoip2 enable-ocsp ssl-early-data", Some(false), Differs, "there is no such feature"),
    (
        "worker-* max-worker-* *-hash-max-size *-hash-bucket-size lua-shared-dicts reuse-port enable-multi-accept ssl-session-* \
         ssl-buffer-size client-body-buffer-size proxy-buffers-number proxy-busy-buffers-size proxy-max-temp-file-size error-log-*",
        None,
        Same,
        "it tunes nginx itself",
    ),
];

/// What it means that a key has no setting. Its value is never told: snippets often hold credentials.
pub(super) fn left(key: &str, value: &str) -> Option<(Verdict, &'static str)> {
    let fits = |name: &str| match name.split_once('*') {
        Some((beginning, end)) => key.starts_with(beginning) && key.ends_with(end),
        None => key == name,
    };
    let &(_, idle, verdict, why) = LEFT.iter().find(|(names, ..)| names.split(' ').any(fits))?;
    Some(if idle.is_some() && switch(value) == idle { (Same, "that is how it is here") } else { (verdict, why) })
}

/// The words of Go's `strconv.ParseBool`, and those of nginx.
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
    /// The value of the setting. What is not of this form stays a text, so that the check of the settings says what is allowed.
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
