//! Defines `ProxyFleet.spec.settings.ingress`, the settings that apply only to Ingresses.

use config::ACME_CHALLENGE_PATH;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings_schema::{SUBDOMAIN, paths, retry_conditions};

/// Settings that apply only to Ingresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IngressSettings {
    /// The annotation prefix, without the `/` (`--annotations-prefix`).
    #[schemars(length(max = 253), regex(pattern = SUBDOMAIN))]
    pub annotations_prefix: String,
    /// Defaults for the annotations of the same name.
    pub defaults: RouteDefaults,
    /// The status of HTTPS and www redirects (`http-redirect-code`).
    #[schemars(extend("enum" = [301, 302, 303, 307, 308]))]
    pub redirect_status_code: u16,
    /// Ingress paths at or below these are never redirected to HTTPS (`no-tls-redirect-locations`).
    #[schemars(schema_with = "paths")]
    pub no_redirect_paths: Vec<String>,
    /// The status for requests that exceed a limit (`limit-req-status-code`, `limit-conn-status-code`).
    #[schemars(range(min = 400, max = 599))]
    pub limit_status_code: u16,
}

impl Default for IngressSettings {
    fn default() -> IngressSettings {
        IngressSettings {
            annotations_prefix: "nginx.ingress.kubernetes.io".to_owned(),
            defaults: RouteDefaults::default(),
            redirect_status_code: 308,
            no_redirect_paths: vec![ACME_CHALLENGE_PATH.to_owned()],
            limit_status_code: 503,
        }
    }
}

/// Defaults for the annotations of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RouteDefaults {
    /// Redirect to HTTPS if the host has TLS (`ssl-redirect`).
    pub ssl_redirect: bool,
    /// Redirect to HTTPS even if the host has no TLS (`force-ssl-redirect`).
    #[serde(rename = "forceSSLRedirect")]
    pub force_ssl_redirect: bool,
    /// Keep a trailing slash when redirecting to HTTPS (`preserve-trailing-slash`).
    pub preserve_trailing_slash: bool,
    /// The maximum request body size in bytes; 0 means unlimited (`proxy-body-size`).
    pub proxy_body_size_bytes: u64,
    /// The timeout for connecting to the backend, in seconds (`proxy-connect-timeout`).
    #[schemars(range(min = 1, max = 75))]
    pub proxy_connect_timeout_seconds: u32,
    /// The timeout between two writes to the backend, in seconds (`proxy-send-timeout`).
    #[schemars(range(min = 1))]
    pub proxy_send_timeout_seconds: u32,
    /// The timeout between two reads from the backend, in seconds (`proxy-read-timeout`).
    #[schemars(range(min = 1))]
    pub proxy_read_timeout_seconds: u32,
    /// The conditions for a retry (`proxy-next-upstream`).
    #[schemars(schema_with = "retry_conditions")]
    pub proxy_next_upstream: Vec<String>,
    /// The maximum number of attempts (`proxy-next-upstream-tries`).
    pub proxy_next_upstream_tries: u32,
    /// The deadline for starting a retry, in seconds; 0 means unlimited (`proxy-next-upstream-timeout`).
    pub proxy_next_upstream_timeout_seconds: u32,
    /// Buffer the request body before selecting an endpoint (`proxy-request-buffering`).
    pub proxy_request_buffering: bool,
    /// Buffer the response for a slow client (`proxy-buffering`).
    pub proxy_buffering: bool,
    /// The maximum size of the response headers, in bytes (`proxy-buffer-size`).
    #[schemars(range(min = 65_536, max = 1_048_576))]
    pub proxy_buffer_size_bytes: u32,
    /// Use round robin instead of preferring endpoints with fewer requests (`load-balance`).
    pub round_robin: bool,
    /// Send to the cluster IP of a Service, not to its endpoints (`service-upstream`).
    pub service_upstream: bool,
    /// Statuses for which the default backend serves an error page (`custom-http-errors`).
    #[schemars(length(max = 200), inner(range(min = 400, max = 599)))]
    #[serde(rename = "customHTTPErrors")]
    pub custom_http_errors: Vec<u16>,
}

impl Default for RouteDefaults {
    fn default() -> RouteDefaults {
        RouteDefaults {
            ssl_redirect: true,
            force_ssl_redirect: false,
            preserve_trailing_slash: false,
            proxy_body_size_bytes: config::BODY_BYTES_DEFAULT,
            proxy_connect_timeout_seconds: 5,
            proxy_send_timeout_seconds: 60,
            proxy_read_timeout_seconds: 60,
            proxy_next_upstream: vec!["error".to_owned(), "timeout".to_owned()],
            proxy_next_upstream_tries: 3,
            proxy_next_upstream_timeout_seconds: 0,
            proxy_request_buffering: true,
            proxy_buffering: false,
            proxy_buffer_size_bytes: 64 << 10,
            round_robin: false,
            service_upstream: false,
            custom_http_errors: Vec::new(),
        }
    }
}
