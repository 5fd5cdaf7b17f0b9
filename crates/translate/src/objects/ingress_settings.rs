//! Defines `ProxyFleet.spec.ingress`, the settings for all Ingresses of a fleet.
//!
//! Doc comments become the CRD schema. A trailing name in parentheses is the ingress-nginx ConfigMap key or flag.

use std::collections::BTreeMap;

use config::{ACME_CHALLENGE_PATH, Network};
use gateway_types::LabelSelector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::listener_settings::{
    AccessLog, ClientSettings, CompressionSettings, DefaultBackend, ForwardedSettings, HeaderSettings, Hsts,
    PublicPorts, TlsSettings,
};
use super::settings_schema::{
    HEADER, SUBDOMAIN, URL, domain_assignments, header_names, namespaces, networks, paths, regexes, required_policies,
    retry_conditions, subrequest_targets,
};

/// Settings for all Ingresses of the fleet.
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
    pub redirect_code: u16,
    /// Ingress paths at or below these are never redirected to HTTPS (`no-tls-redirect-locations`).
    #[schemars(schema_with = "paths")]
    pub no_redirect_paths: Vec<String>,
    /// Ingress paths at or below these skip basic and external authentication (`no-auth-locations`).
    #[schemars(schema_with = "paths")]
    pub no_auth_paths: Vec<String>,
    /// The status for requests that exceed a limit (`limit-req-status-code`, `limit-conn-status-code`).
    #[schemars(range(min = 400, max = 599))]
    pub limit_status: u16,
    /// Clients that get 403 from every Ingress, regardless of its annotations (`block-cidrs`).
    #[schemars(schema_with = "networks")]
    pub blocked_sources: Vec<Network>,
    /// Requests whose User-Agent contains a match of one of these regexes get 403 (`block-user-agents`).
    #[schemars(schema_with = "regexes")]
    pub blocked_user_agents: Vec<String>,
    /// External authentication for every Ingress.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "GlobalAuth")]
    pub global_auth: Option<GlobalAuth>,
    /// Permissions and limits of namespaces.
    pub tenancy: Tenancy,
    /// The external ports of the fleet: those of its Service, not of its pods.
    pub public_ports: PublicPorts,
    /// Serves unmatched requests, and the error pages of Ingresses without their own default backend.
    #[schemars(with = "DefaultBackend")]
    pub default_backend: Option<DefaultBackend>,
    /// TLS settings for client connections.
    pub tls: TlsSettings,
    /// Strict-Transport-Security (RFC 6797 section 6.1).
    pub hsts: Hsts,
    /// Trusted proxies in front of the fleet.
    pub forwarded: ForwardedSettings,
    /// Peers that must send a PROXY protocol header; it is not accepted from others (`use-proxy-protocol`,
    /// `proxy-real-ip-cidr`).
    #[schemars(schema_with = "networks")]
    pub proxy_protocol: Vec<Network>,
    /// Timeouts and limits for clients.
    pub clients: ClientSettings,
    /// Header settings for all requests and responses.
    pub headers: HeaderSettings,
    /// Response compression.
    pub compression: CompressionSettings,
    /// The access log format (`log-format-upstream`, `disable-access-log`).
    pub access_log: AccessLog,
}

impl Default for IngressSettings {
    fn default() -> IngressSettings {
        IngressSettings {
            annotations_prefix: "nginx.ingress.kubernetes.io".to_owned(),
            defaults: RouteDefaults::default(),
            redirect_code: 308,
            no_redirect_paths: vec![ACME_CHALLENGE_PATH.to_owned()],
            no_auth_paths: vec![ACME_CHALLENGE_PATH.to_owned()],
            limit_status: 503,
            blocked_sources: Vec::new(),
            blocked_user_agents: Vec::new(),
            global_auth: None,
            tenancy: Tenancy::default(),
            public_ports: PublicPorts::default(),
            default_backend: None,
            tls: TlsSettings::default(),
            hsts: Hsts::default(),
            forwarded: ForwardedSettings::default(),
            proxy_protocol: Vec::new(),
            clients: ClientSettings::default(),
            headers: HeaderSettings::default(),
            compression: CompressionSettings::default(),
            access_log: AccessLog::default(),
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
    pub force_ssl_redirect: bool,
    /// Keep a trailing slash when redirecting to HTTPS (`preserve-trailing-slash`).
    pub preserve_trailing_slash: bool,
    /// The maximum request body size in bytes; 0 means unlimited (`proxy-body-size`).
    pub proxy_body_size: u64,
    /// The timeout for connecting to the backend, in seconds (`proxy-connect-timeout`).
    #[schemars(range(min = 1, max = 75))]
    pub proxy_connect_timeout: u32,
    /// The timeout between two writes to the backend, in seconds (`proxy-send-timeout`).
    #[schemars(range(min = 1))]
    pub proxy_send_timeout: u32,
    /// The timeout between two reads from the backend, in seconds (`proxy-read-timeout`).
    #[schemars(range(min = 1))]
    pub proxy_read_timeout: u32,
    /// The conditions for a retry (`proxy-next-upstream`).
    #[schemars(schema_with = "retry_conditions")]
    pub proxy_next_upstream: Vec<String>,
    /// The maximum number of attempts (`proxy-next-upstream-tries`).
    pub proxy_next_upstream_tries: u32,
    /// The deadline for starting a retry, in seconds; 0 means unlimited (`proxy-next-upstream-timeout`).
    pub proxy_next_upstream_timeout: u32,
    /// Buffer the request body before selecting an endpoint (`proxy-request-buffering`).
    pub proxy_request_buffering: bool,
    /// Buffer the response for a slow client (`proxy-buffering`).
    pub proxy_buffering: bool,
    /// The maximum size of the response headers, in bytes (`proxy-buffer-size`).
    #[schemars(range(min = 65_536, max = 1_048_576))]
    pub proxy_buffer_size: u32,
    /// Use round robin instead of preferring endpoints with fewer requests (`load-balance`).
    pub round_robin: bool,
    /// Send to the cluster IP of a Service, not to its endpoints (`service-upstream`).
    pub service_upstream: bool,
    /// Statuses for which the default backend serves an error page (`custom-http-errors`).
    #[schemars(length(max = 200), inner(range(min = 400, max = 599)))]
    pub custom_http_errors: Vec<u16>,
    /// Allowed clients; an empty list allows all (`whitelist-source-range`).
    #[schemars(schema_with = "networks")]
    pub allowlist_source_range: Vec<Network>,
    /// Clients that get 403 (`denylist-source-range`).
    #[schemars(schema_with = "networks")]
    pub denylist_source_range: Vec<Network>,
    /// Record a span per request, also on HTTPRoutes and GRPCRoutes (`enable-opentelemetry`).
    pub enable_opentelemetry: bool,
    /// Continue the client's trace (`opentelemetry-trust-incoming-span`).
    pub opentelemetry_trust_incoming_span: bool,
}

impl Default for RouteDefaults {
    fn default() -> RouteDefaults {
        RouteDefaults {
            ssl_redirect: true,
            force_ssl_redirect: false,
            preserve_trailing_slash: false,
            proxy_body_size: config::BODY_BYTES_DEFAULT,
            proxy_connect_timeout: 5,
            proxy_send_timeout: 60,
            proxy_read_timeout: 60,
            proxy_next_upstream: vec!["error".to_owned(), "timeout".to_owned()],
            proxy_next_upstream_tries: 3,
            proxy_next_upstream_timeout: 0,
            proxy_request_buffering: true,
            proxy_buffering: false,
            proxy_buffer_size: 64 << 10,
            round_robin: false,
            service_upstream: false,
            custom_http_errors: Vec::new(),
            allowlist_source_range: Vec::new(),
            denylist_source_range: Vec::new(),
            enable_opentelemetry: false,
            opentelemetry_trust_incoming_span: true,
        }
    }
}

/// External authentication for every Ingress; the values are as in the annotations `auth-*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("required" = ["url"]))]
pub struct GlobalAuth {
    /// The URL of the authentication service (`global-auth-url`).
    #[schemars(length(max = 4096), regex(pattern = URL))]
    pub url: String,
    /// GET, HEAD or POST (`global-auth-method`).
    #[schemars(extend("enum" = ["GET", "HEAD", "POST"]))]
    pub method: String,
    /// The URL to redirect to on 401 (`global-auth-signin`).
    #[schemars(length(max = 4096), regex(pattern = "^[!-~]*$"))]
    pub signin: String,
    /// The query parameter that carries the original URL (`global-auth-signin-redirect-param`).
    #[schemars(length(max = 256), regex(pattern = HEADER))]
    pub signin_redirect_param: String,
    /// Headers to copy from the authentication response to the backend (`global-auth-response-headers`).
    #[schemars(schema_with = "header_names")]
    pub response_headers: Vec<String>,
}

/// Permissions and limits of namespaces. By default none can weaken its security settings or add paths to another's host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tenancy {
    /// Which namespaces may own which hosts. A `host` entry comes first, and then the longest `domain`. Without an entry, a host belongs to the namespace that claimed it first.
    #[schemars(schema_with = "domain_assignments")]
    pub domains: Vec<DomainAssignment>,
    /// Refuse every host that no entry of `domains` matches, including the catch-all.
    pub require_assignment: bool,
    /// RoutePolicies that apply to all Ingresses and routes of a domain, or to all routes of a Gateway. These are not served while the policy is missing or invalid.
    #[schemars(schema_with = "required_policies")]
    pub required_policies: Vec<RequiredPolicy>,
    /// Allow other namespaces to add paths to a host. The owner still controls certificates, TLS mode and regex mode.
    pub cross_namespace_paths: bool,
    /// Namespaces whose Ingresses may use ExternalName Services. One can point at another namespace's Service and so bypass its access control.
    #[schemars(schema_with = "namespaces")]
    pub external_names: Namespaces,
    /// What every namespace may name in the URL of a mirror, authentication service or key set, in addition to its own Services and public addresses: a Service as `NAMESPACE/NAME` or `NAMESPACE/*`, a host name, an address or a CIDR. Tenants can send any request to these.
    #[schemars(schema_with = "subrequest_targets")]
    pub subrequest_targets: Vec<String>,
    /// Namespaces that may set `proxy-ssl-verify: "off"`.
    #[schemars(schema_with = "namespaces")]
    pub unverified_backends: Namespaces,
    /// Namespaces that may set `enable-global-auth: "false"`, and where `auth-url` replaces global authentication.
    #[schemars(schema_with = "namespaces")]
    pub global_auth_opt_out: Namespaces,
    /// Namespaces where snippets and ModSecurity are ignored with a warning instead of rejecting the Ingress.
    #[schemars(schema_with = "namespaces")]
    pub ignore_snippets: Namespaces,
    /// The headers that `custom-headers` may set (`global-allowed-response-headers`).
    #[schemars(schema_with = "header_names")]
    pub allowed_response_headers: Vec<String>,
    /// The memory that each namespace and the whole fleet may use.
    pub budget: Budget,
    /// The fleet's ports for TCPRoutes, from `spec.extraPorts`.
    #[serde(skip)]
    pub(crate) tcp_ports: Vec<u16>,
}

/// An entry of `tenancy.domains`, which has either `domain` or `host`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DomainAssignment {
    /// A name with everything below it, or `*` for all hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// One name, one wildcard, or `*` for the catch-all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The namespaces that may own it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<Namespaces>,
    /// Selects further namespaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace_selector: Option<LabelSelector>,
}

/// An entry of `tenancy.requiredPolicies`, which has either `domain` or `gateway`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequiredPolicy {
    /// The RoutePolicy, as `NAMESPACE/NAME`.
    pub policy: String,
    /// A name with everything below it, or `*` for all hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// A Gateway, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<String>,
}

/// Namespace names; `*` matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Namespaces(pub Vec<String>);

impl Namespaces {
    /// Returns whether the list matches `namespace`.
    pub fn contains(&self, namespace: &str) -> bool {
        self.0.iter().any(|one| one == "*" || one == namespace)
    }
}

/// Limits on estimated memory, in bytes. An ordinary route costs about 8 KiB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Budget {
    /// The budget for the objects of each namespace. The data that they refer to may cost half as much again. The newest objects that exceed it are rejected.
    pub namespace_bytes: u64,
    /// Budgets for individual namespaces, which replace `namespaceBytes`.
    pub namespaces: BTreeMap<String, u64>,
    /// The total above which new objects are rejected. Served objects may grow to half as much again.
    pub fleet_bytes: u64,
}

impl Budget {
    /// The default of `namespaceBytes`, which holds 10,000 routes with a certificate each.
    pub const NAMESPACE_BYTES: u64 = 128 << 20;
    /// The default of `fleetBytes`, which holds 50,000 routes and fits the memory limits of the chart.
    pub const FLEET_BYTES: u64 = 512 << 20;

    /// Returns the budget of a namespace.
    pub fn of(&self, namespace: &str) -> u64 {
        self.namespaces.get(namespace).copied().unwrap_or(self.namespace_bytes)
    }
}

impl Default for Budget {
    fn default() -> Budget {
        Budget {
            namespace_bytes: Budget::NAMESPACE_BYTES,
            namespaces: BTreeMap::new(),
            fleet_bytes: Budget::FLEET_BYTES,
        }
    }
}

/// An invalid or unknown fleet setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadSetting {
    /// The field path, starting at `spec`.
    pub field: String,
    /// The problem and how to fix it.
    pub why: String,
    /// Whether the setting controls access, so that the fleet must fail closed without it.
    pub guards: bool,
}
