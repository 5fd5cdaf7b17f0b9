//! Defines `ProxyFleet.spec.settings`, which apply to all Ingresses and routes of a fleet.
//!
//! Doc comments become the CRD schema. A trailing name in parentheses is the ingress-nginx ConfigMap key or flag.

use std::collections::BTreeMap;

use config::{ACME_CHALLENGE_PATH, Network};
use gateway_types::LabelSelector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ingress_settings::IngressSettings;
use super::listener_settings::{
    AccessLog, BackendSettings, ClientSettings, CompressionSettings, DefaultBackend, ForwardedSettings, HeaderSettings,
    Hsts, PublicPorts, TlsSettings, TracingSettings,
};
use super::settings_schema::{
    HEADER, URL, domain_assignments, header_names, namespaces, networks, paths, regexes, required_policies,
    subrequest_targets,
};

/// Settings for all Ingresses and routes of the fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ProxySettings {
    /// Paths at or below these skip authentication; for the default path, only GET and HEAD of an ACME token do
    /// (`no-auth-locations`).
    #[schemars(schema_with = "paths")]
    pub no_auth_paths: Vec<String>,
    /// Clients that get 403 from every Ingress and route, regardless of their own lists (`block-cidrs`).
    #[schemars(schema_with = "networks")]
    pub blocked_source_ranges: Vec<Network>,
    /// Requests whose User-Agent contains a match of one of these regexes get 403 (`block-user-agents`).
    #[schemars(schema_with = "regexes")]
    pub blocked_user_agents: Vec<String>,
    /// The allowed clients; an empty list allows all. The annotation of an Ingress replaces it
    /// (`whitelist-source-range`).
    #[schemars(schema_with = "networks")]
    pub default_allow_source_ranges: Vec<Network>,
    /// Clients that get 403. The annotation of an Ingress replaces it (`denylist-source-range`).
    #[schemars(schema_with = "networks")]
    pub default_deny_source_ranges: Vec<Network>,
    /// External authentication for every Ingress and route.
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
    pub proxy_protocol_source_ranges: Vec<Network>,
    /// Timeouts and limits for clients.
    pub clients: ClientSettings,
    /// Settings for connections to backends.
    pub backends: BackendSettings,
    /// Header settings for all requests and responses.
    pub headers: HeaderSettings,
    /// Response compression.
    pub compression: CompressionSettings,
    /// The access log format (`log-format-upstream`, `disable-access-log`).
    pub access_log_format: AccessLog,
    /// Which requests are traced, if the proxies have a collector.
    pub tracing: TracingSettings,
    /// Settings that apply only to Ingresses.
    pub ingress: IngressSettings,
}

impl ProxySettings {
    /// The maximum length of a list of source ranges.
    pub const NETWORKS_MAX: usize = super::settings_schema::NETWORKS_MAX;

    /// Returns whether the fleet blocks, denies or allows any source range.
    pub fn has_address_lists(&self) -> bool {
        let lists = [&self.blocked_source_ranges, &self.default_allow_source_ranges, &self.default_deny_source_ranges];
        lists.iter().any(|list| !list.is_empty())
    }
}

impl Default for ProxySettings {
    fn default() -> ProxySettings {
        ProxySettings {
            no_auth_paths: vec![ACME_CHALLENGE_PATH.to_owned()],
            blocked_source_ranges: Vec::new(),
            blocked_user_agents: Vec::new(),
            default_allow_source_ranges: Vec::new(),
            default_deny_source_ranges: Vec::new(),
            global_auth: None,
            tenancy: Tenancy::default(),
            public_ports: PublicPorts::default(),
            default_backend: None,
            tls: TlsSettings::default(),
            hsts: Hsts::default(),
            forwarded: ForwardedSettings::default(),
            proxy_protocol_source_ranges: Vec::new(),
            clients: ClientSettings::default(),
            backends: BackendSettings::default(),
            headers: HeaderSettings::default(),
            compression: CompressionSettings::default(),
            access_log_format: AccessLog::default(),
            tracing: TracingSettings::default(),
            ingress: IngressSettings::default(),
        }
    }
}

/// External authentication for every Ingress and route; the values are as in the annotations `auth-*`.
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
    #[serde(rename = "signinURL")]
    pub signin_url: String,
    /// The query parameter that carries the original URL (`global-auth-signin-redirect-param`).
    #[schemars(length(max = 256), regex(pattern = HEADER))]
    pub signin_redirect_param: String,
    /// Headers to copy from the authentication response to the backend (`global-auth-response-headers`).
    #[schemars(schema_with = "header_names")]
    pub response_headers: Vec<String>,
}

/// Permissions and limits of namespaces. By default none can weaken its security settings or add paths to another's
/// host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tenancy {
    /// Which namespaces may own which hosts. A `host` entry comes first, and then the longest `domain`. Without an
    /// entry, a host belongs to the namespace that claimed it first.
    #[schemars(schema_with = "domain_assignments")]
    pub domains: Vec<DomainAssignment>,
    /// Refuse every host that no entry of `domains` matches, including the catch-all.
    pub require_assignment: bool,
    /// How long a released host stays reserved for its namespace, 3600 by default. With 0, a waiting claim of another
    /// namespace gets it at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u32", range(max = 86_400))]
    pub host_reservation_seconds: Option<u32>,
    /// RoutePolicies that apply to all Ingresses and routes of a domain, or to all routes of a Gateway. These are not
    /// served while the policy is missing or invalid.
    #[schemars(schema_with = "required_policies")]
    pub required_policies: Vec<RequiredPolicy>,
    /// Allow other namespaces to add paths to a host. The owner still controls certificates, TLS mode and regex mode.
    pub cross_namespace_paths: bool,
    /// Namespaces whose ExternalName Services may be backends. One can point at another namespace's Service and so
    /// bypass its access control.
    #[schemars(schema_with = "namespaces")]
    pub external_names: Namespaces,
    /// What every namespace may name in the URL of a mirror, authentication service or key set, in addition to its own
    /// Services and public addresses: a Service as `NAMESPACE/NAME` or `NAMESPACE/*`, a host name, an address or a
    /// CIDR. Tenants can send any request to these.
    #[schemars(schema_with = "subrequest_targets")]
    pub subrequest_targets: Vec<String>,
    /// CA certificates in PEM that count beside the public ones for the HTTPS URLs of authentication services, key
    /// sets, OpenID providers and mirrors.
    #[serde(rename = "subrequestCAs", skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 32_768))]
    pub subrequest_cas: String,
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
    /// `subrequestCAs` as one file that all pools share.
    #[serde(skip)]
    pub(crate) subrequest_ca_file: Option<super::secret::SecretFile>,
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
    /// The budget for the objects of each namespace. The data that they refer to may cost half as much again. The
    /// newest objects that exceed it are rejected.
    pub namespace_bytes: u64,
    /// Budgets for individual namespaces, which replace `namespaceBytes`.
    pub namespaces: BTreeMap<String, u64>,
    /// The total above which new objects are rejected. Served objects may grow to half as much again.
    pub fleet_bytes: u64,
}

impl Budget {
    /// The default of `namespaceBytes`, which holds 10,000 routes with a certificate each.
    pub const NAMESPACE_BYTES: u64 = 128 << 20;
    /// The default of `fleetBytes`, which holds 50,000 routes without certificates and fits the chart's memory limits.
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
