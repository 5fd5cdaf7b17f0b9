//! Defines `scalws.yaml`, the configuration file of a proxy without an agent.

pub(crate) mod convert;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    HeaderChanges, HeaderMatch, ListenerOptions, ListenerProtocol, PathMatch, PathRewrite, QueryMatch, Redirect,
    Timeouts, ToHttps, Transport, UnknownName,
};

/// The complete configuration of a proxy. Any error rejects the whole file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StandaloneFile {
    /// The listening ports.
    pub listeners: Vec<FileListener>,
    /// Certificates, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<FileCertificate>,
    /// Upstream pools, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<FilePool>,
    /// The hosts and their routes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<FileHost>,
}

/// A listening port.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileListener {
    /// The port number.
    #[schemars(range(min = 1))]
    pub port: u16,
    /// Defaults to `tcp`.
    #[serde(default = "tcp")]
    pub transport: Transport,
    /// Defaults to `http`.
    #[serde(default = "http")]
    pub protocol: ListenerProtocol,
    /// For `tls`: how unknown server names are handled.
    #[serde(default)]
    pub unknown_name: UnknownName,
    /// For `tls`: the name of the certificate for hosts without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_certificate: Option<String>,
    /// For `raw`: the name of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Options for all connections and requests.
    #[serde(default)]
    pub options: ListenerOptions,
}

/// A certificate and its private key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileCertificate {
    /// The name that hosts reference.
    pub name: String,
    /// The chain in PEM, leaf first: the path of a file, or the text itself.
    pub chain: String,
    /// The path of the PEM file with the private key.
    pub key: String,
}

/// A set of upstream servers. Set either `members` or `dns`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FilePool {
    /// The name that routes reference.
    pub name: String,
    /// `address:port`, IPv6 in brackets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<String>>,
    /// A name that the proxy resolves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<FileDns>,
    /// The upstream protocol. Defaults to `http1`.
    #[serde(default)]
    pub protocol: crate::UpstreamProtocol,
}

/// A name that the proxy resolves.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileDns {
    /// The name.
    pub host: String,
    /// The port.
    #[schemars(range(min = 1))]
    pub port: u16,
}

/// A domain and its routes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileHost {
    /// The domain; `*` for every name that no other host covers.
    pub domain: String,
    /// The ports to serve on. Defaults to every `http` and `tls` listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listeners: Option<Vec<u16>>,
    /// Names of certificates; the first that a client can use is served.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<String>,
    /// The pool for TLS passthrough. Cannot be combined with routes or certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passthrough: Option<String>,
    /// Whether requests without TLS are redirected to the first `tls` listener.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub redirect_to_https: bool,
    /// The routes. Exact paths are tried first, then regular expressions in the order of the file, then the longest
    /// prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<FileRoute>,
}

/// A route. Set exactly one of `forward`, `redirect` and `respond`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileRoute {
    /// The path condition. Defaults to all paths.
    #[serde(default)]
    pub path: FilePath,
    /// The method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// Header conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<HeaderMatch>,
    /// Query parameter conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub query: Vec<QueryMatch>,
    /// One or more pools to forward to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forward: Option<FileForward>,
    /// A redirect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<Redirect>,
    /// A fixed status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub respond: Option<u16>,
    /// Redirects plain HTTP to HTTPS before any other processing. `redirectToHttps` sets this for all routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_https: Option<ToHttps>,
    /// Rewrites the upstream path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewrite: Option<PathRewrite>,
    /// Overrides the upstream `Host` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Changes to the request headers.
    #[serde(default)]
    pub request_headers: HeaderChanges,
    /// Changes to the response headers.
    #[serde(default)]
    pub response_headers: HeaderChanges,
    /// The upstream timeouts.
    #[serde(default)]
    pub timeouts: Timeouts,
    /// The maximum number of retries. Defaults to 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retries: Option<u8>,
}

/// Which paths a route matches.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum FilePath {
    /// A prefix of whole path segments.
    Prefix(String),
    /// Any form of match.
    Match(PathMatch),
}

impl Default for FilePath {
    fn default() -> FilePath {
        FilePath::Prefix("/".to_owned())
    }
}

/// Where a route forwards to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum FileForward {
    /// The name of a pool.
    One(String),
    /// Several pools by weight.
    Many(Vec<FileShare>),
}

/// A pool and its share of the requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileShare {
    /// The name of the pool.
    pub pool: String,
    /// The relative weight.
    pub weight: u32,
}

fn tcp() -> Transport {
    Transport::Tcp
}

fn http() -> ListenerProtocol {
    ListenerProtocol::Http
}
