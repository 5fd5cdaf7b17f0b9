//! Maps ingress-nginx ConfigMap keys and flags to fleet settings.

use serde_json::Value;

use super::report::Compatibility::{self, Differs, NeedsDecision, Refused, Same};
use super::typed_keys::parse_bool;

/// The syntax of a value.
#[derive(Clone, Copy)]
pub(super) enum Syntax {
    Bool,
    /// The `on` or `off` of an nginx directive.
    Switch,
    Number,
    Size,
    /// A count and a size, such as `4 8k`, which are multiplied.
    Buffers,
    Text,
    /// A list separated by commas or whitespace.
    Texts,
    Numbers,
}

use Syntax::{Bool, Buffers, Number, Numbers, Size, Switch, Text, Texts};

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
    ("proxy-request-buffering", "ingress.defaults.proxyRequestBuffering", Switch),
    ("proxy-buffering", "ingress.defaults.proxyBuffering", Switch),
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
    ("upstream-keepalive-timeout", "backends.keepAliveTimeoutSeconds", Number),
    ("client-header-timeout", "clients.headerTimeoutSeconds", Number),
    ("client-body-timeout", "clients.bodyTimeoutSeconds", Number),
    ("enable-underscores-in-headers", "headers.allowUnderscores", Bool),
    ("hide-headers", "headers.hide", Texts),
];

/// Keys without an equivalent setting, as (names, the boolean value that matches ScalWS behavior, the result for other
/// values, message). `Same` and `Differs` declare a key harmless. A key that is not listed needs a decision.
const UNSUPPORTED: &[(&str, Option<bool>, Compatibility, &str)] = &[
    (
        "main-snippet http-snippet server-snippet location-snippet stream-snippet global-auth-snippet modsecurity-snippet",
        None,
        Refused,
        "nginx snippets are not supported; use the headers setting for headers and blockedSourceRanges for addresses",
    ),
    (
        "enable-modsecurity enable-owasp-modsecurity-crs plugins",
        Some(false),
        Refused,
        "ModSecurity and Lua are not supported; run a firewall as a service that a RoutePolicy calls (docs/guides/firewall.md)",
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
        NeedsDecision,
        "Ingresses in all namespaces are examined and served; list yours in the chart value controller.watchNamespaces",
    ),
    (
        "--disable-catch-all annotation-value-word-blocklist",
        Some(false),
        NeedsDecision,
        "such objects are served; forbid them with a ValidatingAdmissionPolicy",
    ),
    (
        "--publish-status-address --report-node-internal-ip-address",
        Some(false),
        NeedsDecision,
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
    (
        "ignore-invalid-headers",
        Some(true),
        NeedsDecision,
        "nonstandard header names pass only with headers.allowUnderscores",
    ),
    ("gzip-level brotli-level", None, Same, "the levels are fixed: 3 for gzip and 4 for brotli"),
    ("gzip-disable", None, Differs, "every client whose Accept-Encoding allows it gets compressed responses"),
    (
        "gzip-types gzip-min-length brotli-types brotli-min-length",
        None,
        Same,
        "has no effect without use-gzip or enable-brotli",
    ),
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
    (
        "global-auth-cache-key global-auth-cache-duration",
        None,
        Differs,
        "the authentication service is called for every request",
    ),
    (
        "global-auth-request-redirect global-auth-always-set-cookie",
        Some(false),
        NeedsDecision,
        "supported only per Ingress, with auth-url and the annotation of the same name",
    ),
    (
        "otel-max-queuesize otel-max-export-batch-size otel-schedule-delay-millis",
        None,
        Differs,
        "set the OTEL_BSP_* variables in fleet.extraEnv",
    ),
    (
        "otel-sampler otel-sampler-ratio otel-sampler-parent-based otel-service-name otlp-collector-port",
        None,
        Same,
        "has no effect without otlp-collector-host",
    ),
    ("retry-non-idempotent", Some(false), NeedsDecision, "add non_idempotent to ingress.defaults.proxyNextUpstream"),
    ("use-port-in-redirects", Some(false), Differs, "redirects use publicPorts.https"),
    ("server-tokens ssl-early-data --enable-topology-aware-routing", Some(false), Differs, "not supported"),
    (
        "use-geoip use-geoip2 --enable-ssl-chain-completion disable-ipv6 disable-ipv6-dns enable-syslog \
         proxy-add-original-uri-header",
        Some(false),
        NeedsDecision,
        "not converted: no equivalent setting",
    ),
    ("allow-backend-server-header", Some(false), Differs, "the backend's Server header is always replaced"),
    ("generate-request-id", Some(true), Differs, "a request without X-Request-ID always gets one"),
    ("--update-status", Some(true), NeedsDecision, "the fleet's address is always published in the Ingress status"),
    (
        "access-log-path http-access-log-path stream-access-log-path access-log-params log-format-stream \
         log-format-escape-none disable-stream-access-log enable-access-log-for-default-backend enable-auth-access-log \
         skip-access-log-urls syslog-host syslog-port",
        None,
        Differs,
        "all requests and connections are logged to standard output, in accessLogFormat",
    ),
    (
        "--shutdown-grace-period --post-shutdown-grace-period worker-shutdown-timeout",
        None,
        Differs,
        "a terminating proxy drains for the chart's fleet.drain.timeoutSeconds, 30 by default",
    ),
    (
        "max-worker-connections",
        None,
        Differs,
        "the memory limit of a proxy decides how many connections it holds; see docs/guides/production.md",
    ),
    (
        "upstream-keepalive-connections upstream-keepalive-time upstream-keepalive-requests",
        None,
        Differs,
        "connections to backends are always reused, until they are idle for backends.keepAliveTimeoutSeconds",
    ),
    (
        "--configmap --ingress-class --controller-class --ingress-class-by-name --watch-ingress-without-class \
         --publish-service --http-port --https-port --enable-ssl-passthrough",
        None,
        Same,
        "used to find and interpret the objects of ingress-nginx",
    ),
    (
        "--enable-metrics --metrics-per-host --metrics-per-undefined-host --report-status-classes --time-buckets \
         --length-buckets --size-buckets --bucket-factor --max-buckets --exclude-socket-metrics \
         --monitor-max-batch-size nginx-status-ipv4-whitelist nginx-status-ipv6-whitelist",
        None,
        Same,
        "metrics are always on, on a port that the Service does not expose",
    ),
    (
        "--apiserver-host --certificate-authority --kubeconfig --sync-period --sync-rate-limit --profiling \
         --profiler-port --profiler-address --health-check-path --health-check-timeout --healthz-port --healthz-host \
         --election-id --election-ttl --disable-leader-election --update-status-on-shutdown --status-update-interval \
         --status-port --stream-port --default-server-port --ssl-passthrough-proxy-port --internal-logger-address \
         --validating-webhook --validating-webhook-certificate --validating-webhook-key --disable-full-test \
         --deep-inspect --enable-annotation-validation --dynamic-configuration-retries --disable-sync-events --v \
         --vmodule --logtostderr --alsologtostderr --stderrthreshold",
        None,
        Same,
        "only affects how the ingress-nginx process runs",
    ),
    (
        "worker-processes worker-cpu-affinity max-worker-open-files enable-serial-reloads \
         map-hash-bucket-size server-name-hash-max-size server-name-hash-bucket-size proxy-headers-hash-max-size \
         proxy-headers-hash-bucket-size variables-hash-max-size variables-hash-bucket-size lua-shared-dicts reuse-port \
         enable-multi-accept enable-aio-write ssl-session-cache ssl-session-cache-size ssl-session-tickets \
         ssl-session-ticket-key ssl-session-timeout ssl-buffer-size client-body-buffer-size proxy-buffers-number \
         proxy-busy-buffers-size proxy-max-temp-file-size grpc-buffer-size-kb http2-max-concurrent-streams \
         http2-max-requests error-log-level error-log-path debug-connections",
        None,
        Same,
        "nginx tuning does not apply",
    ),
];

/// Rates a key that has no equivalent setting. The message omits the value, because snippets often contain credentials.
pub(super) fn unsupported(key: &str, value: &str) -> Option<(Compatibility, &'static str)> {
    let &(_, neutral, result, why) = UNSUPPORTED.iter().find(|(names, ..)| names.split(' ').any(|name| name == key))?;
    Some(if neutral.is_some() && parse_bool(value) == neutral {
        (Same, "matches the built-in behavior")
    } else {
        (result, why)
    })
}

/// Parses a value that ingress-nginx passes on to nginx, or a boolean.
pub(super) fn parse_switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "on" => Some(true),
        "off" => Some(false),
        other => parse_bool(other),
    }
}

pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|entry| !entry.is_empty())
}

impl Syntax {
    /// Says what to write in the ConfigMap, if `text` is malformed. The setting itself has another syntax.
    pub(super) fn describe_malformed(self, text: &str) -> Option<String> {
        let expected = match self {
            Switch => "on or off",
            Number => "a non-negative integer without a unit",
            Size => "an integer with an optional suffix k, m or g, such as 10m",
            Buffers => "a count and a size, such as 4 8k",
            Bool | Text | Texts | Numbers => return None,
        };
        self.read(text).is_string().then(|| format!("{:?} must be {expected}", config::text::sanitize(text, 64)))
    }

    /// Converts a value. Malformed input stays a string, so that settings validation removes it.
    pub(super) fn read(self, text: &str) -> Value {
        let read = match self {
            Bool => parse_bool(text).map(Value::from),
            Switch => parse_switch(text).map(Value::from),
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
