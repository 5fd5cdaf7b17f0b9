//! `ProxyFleet.spec.ingress`: what the owner of a fleet decides for all its Ingresses.
//!
//! The name in brackets is the key of the ConfigMap of ingress-nginx, or its flag.

use std::collections::BTreeMap;

use config::Network;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::listener_settings::{
    AccessLog, DefaultBackend, ForwardedSettings, HeaderSettings, Hsts, PublicPorts, TlsSettings, Tracing,
};
use super::settings_schema::{HEADER, SUBDOMAIN, URL, header_names, namespaces, networks, paths, retry_conditions};

/// Where an ACME server looks for the answer to its challenge (RFC 8555 section 8.3).
const ACME: &str = "/.well-known/acme-challenge";

/// What holds for all Ingresses of the fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IngressSettings {
    /// What the names of annotations begin with, before the `/` (`--annotations-prefix`).
    #[schemars(length(max = 253), regex(pattern = SUBDOMAIN))]
    pub annotations_prefix: String,
    /// What an Ingress gets that does not have the annotation of the same name.
    pub defaults: RouteDefaults,
    /// The status of redirects to https and between a host and its www twin (`http-redirect-code`).
    #[schemars(extend("enum" = [301, 302, 303, 307, 308]))]
    pub redirect_code: u16,
    /// Paths of Ingresses at or below these are never redirected to https (`no-tls-redirect-locations`).
    #[schemars(schema_with = "paths")]
    pub no_redirect_paths: Vec<String>,
    /// Paths of Ingresses at or below these ask for no password and no external authentication (`no-auth-locations`).
    #[schemars(schema_with = "paths")]
    pub no_auth_paths: Vec<String>,
    /// The status for a request above a limit (`limit-req-status-code`, `limit-conn-status-code`).
    #[schemars(range(min = 400, max = 599))]
    pub limit_status: u16,
    /// Clients that get 403 from every Ingress, whatever it says (`block-cidrs`).
    #[schemars(schema_with = "networks")]
    pub blocked_sources: Vec<Network>,
    /// External authentication for every Ingress.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "GlobalAuth")]
    pub global_auth: Option<GlobalAuth>,
    /// What namespaces may do.
    pub tenancy: Tenancy,
    /// The ports by which clients reach the fleet: those of its Service, not of its pods.
    pub public_ports: PublicPorts,
    /// Answers requests that match no rule, and has the error pages of Ingresses without a default backend of their own.
    #[schemars(with = "DefaultBackend")]
    pub default_backend: Option<DefaultBackend>,
    /// TLS towards clients.
    pub tls: TlsSettings,
    /// Strict-Transport-Security (RFC 6797 section 6.1).
    pub hsts: Hsts,
    /// Proxies in front of the fleet that name the client in a header.
    pub forwarded: ForwardedSettings,
    /// Peers that must begin with a header of the PROXY protocol; of no other is one read (`use-proxy-protocol`,
    /// `proxy-real-ip-cidr`).
    #[schemars(schema_with = "networks")]
    pub proxy_protocol: Vec<Network>,
    /// Headers of all requests and answers.
    pub headers: HeaderSettings,
    /// The form of access log lines (`log-format-upstream`, `disable-access-log`).
    pub access_log: AccessLog,
    /// Where the spans of requests go.
    pub tracing: Tracing,
}

impl Default for IngressSettings {
    fn default() -> IngressSettings {
        IngressSettings {
            annotations_prefix: "nginx.ingress.kubernetes.io".to_owned(),
            defaults: RouteDefaults::default(),
            redirect_code: 308,
            no_redirect_paths: vec![ACME.to_owned()],
            no_auth_paths: vec![ACME.to_owned()],
            limit_status: 503,
            blocked_sources: Vec::new(),
            global_auth: None,
            tenancy: Tenancy::default(),
            public_ports: PublicPorts::default(),
            default_backend: None,
            tls: TlsSettings::default(),
            hsts: Hsts::default(),
            forwarded: ForwardedSettings::default(),
            proxy_protocol: Vec::new(),
            headers: HeaderSettings::default(),
            access_log: AccessLog::default(),
            tracing: Tracing::default(),
        }
    }
}

/// What an Ingress gets that does not have the annotation of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RouteDefaults {
    /// Redirect to https where the host has TLS (`ssl-redirect`).
    pub ssl_redirect: bool,
    /// Redirect to https in any case (`force-ssl-redirect`).
    pub force_ssl_redirect: bool,
    /// The redirect to https keeps a slash at the end (`preserve-trailing-slash`).
    pub preserve_trailing_slash: bool,
    /// The most bytes of a request's body; 0 is without limit (`proxy-body-size`).
    pub proxy_body_size: u64,
    /// Seconds to a connection with the backend (`proxy-connect-timeout`).
    #[schemars(range(min = 1, max = 75))]
    pub proxy_connect_timeout: u32,
    /// Seconds between two writes to the backend (`proxy-send-timeout`).
    #[schemars(range(min = 1))]
    pub proxy_send_timeout: u32,
    /// Seconds between two reads from the backend (`proxy-read-timeout`).
    #[schemars(range(min = 1))]
    pub proxy_read_timeout: u32,
    /// What makes another try, in the words of the annotation (`proxy-next-upstream`).
    #[schemars(schema_with = "retry_conditions")]
    pub proxy_next_upstream: Vec<String>,
    /// The most tries (`proxy-next-upstream-tries`).
    pub proxy_next_upstream_tries: u32,
    /// Seconds after which no try begins; 0 is without limit (`proxy-next-upstream-timeout`).
    pub proxy_next_upstream_timeout: u32,
    /// Read a request's body before a backend is chosen (`proxy-request-buffering`).
    pub proxy_request_buffering: bool,
    /// Read an answer ahead of a slow client (`proxy-buffering`).
    pub proxy_buffering: bool,
    /// Take endpoints one after the other, not the less loaded of two (`load-balance`).
    pub round_robin: bool,
    /// Send to the cluster IP of a Service, not to its endpoints (`service-upstream`).
    pub service_upstream: bool,
    /// Statuses whose answers come from the default backend (`custom-http-errors`).
    #[schemars(length(max = 200), inner(range(min = 400, max = 599)))]
    pub custom_http_errors: Vec<u16>,
    /// Clients that are let in; empty: all (`whitelist-source-range`).
    #[schemars(schema_with = "networks")]
    pub allowlist_source_range: Vec<Network>,
    /// Clients that get 403 (`denylist-source-range`).
    #[schemars(schema_with = "networks")]
    pub denylist_source_range: Vec<Network>,
    /// Each request is a span (`enable-opentelemetry`).
    pub enable_opentelemetry: bool,
    /// A span joins the trace that the client names (`opentelemetry-trust-incoming-span`).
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
    /// The service that decides (`global-auth-url`).
    #[schemars(length(max = 4096), regex(pattern = URL))]
    pub url: String,
    /// GET, HEAD or POST (`global-auth-method`).
    #[schemars(extend("enum" = ["GET", "HEAD", "POST"]))]
    pub method: String,
    /// Where a 401 leads (`global-auth-signin`).
    #[schemars(length(max = 4096), regex(pattern = "^[!-~]*$"))]
    pub signin: String,
    /// The parameter of that URL that says where the client came from (`global-auth-signin-redirect-param`).
    #[schemars(length(max = 256), regex(pattern = HEADER))]
    pub signin_redirect_param: String,
    /// Headers of the service's answer that go to the backend (`global-auth-response-headers`).
    #[schemars(schema_with = "header_names")]
    pub response_headers: Vec<String>,
}

/// What namespaces may do. By default none can weaken a protection or take part of another's host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tenancy {
    /// Other namespaces may add paths to a host. Its certificates, TLS mode and regex mode stay its owner's.
    pub cross_namespace_paths: bool,
    /// Where `proxy-ssl-verify: "off"` is honoured.
    #[schemars(schema_with = "namespaces")]
    pub unverified_backends: Namespaces,
    /// Where `enable-global-auth: "false"` is honoured, and `auth-url` replaces the global one instead of adding to it.
    #[schemars(schema_with = "namespaces")]
    pub global_auth_opt_out: Namespaces,
    /// Where snippets and ModSecurity are ignored with a warning, and the Ingress is served without them.
    #[schemars(schema_with = "namespaces")]
    pub ignore_snippets: Namespaces,
    /// The headers that `custom-headers` may set (`global-allowed-response-headers`).
    #[schemars(schema_with = "header_names")]
    pub allowed_response_headers: Vec<String>,
    /// How much each namespace may have.
    pub caps: Caps,
    /// Caps of single namespaces, in place of those.
    pub namespace_caps: BTreeMap<String, Caps>,
}

/// Names of namespaces; `*` is all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Namespaces(pub Vec<String>);

impl Namespaces {
    /// Whether a namespace is one of them.
    pub fn contains(&self, namespace: &str) -> bool {
        self.0.iter().any(|one| one == "*" || one == namespace)
    }
}

/// How much one namespace may have in the fleet; 0 is without limit. Its youngest Ingresses above a cap are refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Caps {
    /// Hosts.
    pub hosts: u32,
    /// Paths, over all hosts.
    pub routes: u32,
    /// Pools.
    pub pools: u32,
    /// Bytes of the ConfigMaps that its Ingresses name.
    pub config_map_bytes: u32,
}

/// A setting that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadSetting {
    /// Its path, from `spec`.
    pub field: String,
    /// What is wrong, and what would be right.
    pub why: String,
    /// It was to keep somebody out, so nothing may be served without it.
    pub guards: bool,
}
