//! Turns `requests.yaml` into targets for the traffic generator, and checks that it leaves out no route.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use e2e::traffic::{AllowedCertificates, Expected, Protocol, Target};
use http::header::{AUTHORIZATION, CONTENT_TYPE, TE};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::Deserialize;
use serde_json::Value;

use super::examples::id_of;

/// The requests for one Ingress or route.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct RouteRequests {
    /// `KIND NAMESPACE/NAME`.
    route: String,
    /// Whether the Gateway with its own proxies serves the route, and not the shared fleet.
    #[serde(default)]
    own_proxies: bool,
    /// The key in [`Environment::certificates`] of what the server must present.
    #[serde(default = "default_certificate")]
    certificate: String,
    requests: Vec<Request>,
}

fn default_certificate() -> String {
    "scalws-system/default-tls".to_owned()
}

/// One request, which is sent in every protocol that suits it. It has one of `backends`, `status` and `closed`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Request {
    url: String,
    headers: HashMap<String, String>,
    /// A file below `examples` with a bearer token.
    token: Option<String>,
    /// A file below `examples` with a certificate and its key.
    client_certificate: Option<String>,
    grpc: bool,
    /// Whether it is also sent on connections that stay open.
    keep_alive: bool,
    /// The Services that may respond.
    backends: Vec<String>,
    status: Option<u16>,
    /// Whether the proxy must close the connection without a response.
    closed: bool,
    response_headers: HashMap<String, String>,
}

/// What the names in `requests.yaml` refer to.
pub(super) struct Environment<'a> {
    pub(super) shared_fleet: IpAddr,
    pub(super) own_proxies: IpAddr,
    /// By the `NAMESPACE/NAME` of a Secret, and `ACME` for the issued ones.
    pub(super) certificates: BTreeMap<String, AllowedCertificates>,
    pub(super) examples: &'a Path,
}

/// The targets of all requests.
#[derive(Default)]
pub(super) struct Targets {
    pub(super) all: Vec<Target>,
    /// Those that are also sent on connections that stay open.
    pub(super) keep_alive: Vec<Target>,
}

/// Fails unless each Ingress and route among `objects` has at least as many requests as it has paths or rules.
pub(super) fn ensure_every_route_has_requests(routes: &[RouteRequests], objects: &[Value]) -> Result<()> {
    let mut problems = Vec::new();
    for object in objects {
        let id = id_of(object);
        let needed = rule_count(object);
        let found: usize = routes.iter().filter(|route| route.route == id).map(|route| route.requests.len()).sum();
        if found < needed {
            problems.push(format!("{id} has {needed} paths or rules, but {found} requests"));
        }
    }
    ensure!(problems.is_empty(), "add to requests.yaml:\n{}", problems.join("\n"));
    Ok(())
}

/// Returns the number of paths of an Ingress or rules of a route, and 0 for other kinds.
fn rule_count(object: &Value) -> usize {
    let kind = object["kind"].as_str().unwrap_or_default();
    let rules = object["spec"]["rules"].as_array().map_or(&[][..], Vec::as_slice);
    if kind.ends_with("Route") {
        return rules.len();
    }
    if kind != "Ingress" {
        return 0;
    }

    let paths: usize = rules.iter().filter_map(|rule| rule["http"]["paths"].as_array()).map(Vec::len).sum();
    paths + usize::from(object["spec"]["defaultBackend"].is_object())
}

pub(super) fn targets(routes: &[RouteRequests], environment: &Environment) -> Result<Targets> {
    let mut targets = Targets::default();
    for route in routes {
        for request in &route.requests {
            let target = request.target(route, environment).with_context(|| request.url.clone())?;
            for protocol in request.protocols() {
                let target = Target { protocol, ..target.clone() };
                if request.keep_alive {
                    targets.keep_alive.push(target.clone());
                }
                targets.all.push(target);
            }
        }
    }
    Ok(targets)
}

impl Request {
    fn is_https(&self) -> bool {
        self.url.starts_with("https:")
    }

    fn protocols(&self) -> Vec<Protocol> {
        if self.grpc {
            return vec![Protocol::Http2];
        }

        let mut protocols = vec![Protocol::Http1];
        if self.is_https() {
            protocols.push(Protocol::Http2);
        }
        // A backend responds to a WebSocket handshake with 101.
        if self.status != Some(200) {
            protocols.push(Protocol::WebSocket);
        }
        protocols
    }

    fn target(&self, route: &RouteRequests, environment: &Environment) -> Result<Target> {
        let url: Uri = self.url.parse()?;
        let mut target = Target::http(80, url.host().context("no host")?, &[]);
        if self.is_https() {
            let certificates = environment.certificates.get(&route.certificate);
            target.tls = Some(certificates.with_context(|| format!("no certificate {}", route.certificate))?.clone());
            target.port = 443;
        }
        target.address = if route.own_proxies { environment.own_proxies } else { environment.shared_fleet };
        target.port = url.port_u16().unwrap_or(target.port);
        target.path = url.path_and_query().context("no path")?.to_string();

        target.headers = HeaderMap::try_from(&self.headers)?;
        if self.grpc {
            target.method = Method::POST;
            target.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
            target.headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        if let Some(file) = &self.token {
            let token = fs::read_to_string(environment.examples.join(file))?;
            target.headers.insert(AUTHORIZATION, format!("Bearer {}", token.trim()).try_into()?);
        }
        if let Some(file) = &self.client_certificate {
            target.client_certificate = Some(certified_key(&environment.examples.join(file))?);
        }

        target.expected = self.expected()?;
        target.services.clone_from(&self.backends);
        target.response_headers = HeaderMap::try_from(&self.response_headers)?;
        Ok(target)
    }

    fn expected(&self) -> Result<Expected> {
        match (self.backends.as_slice(), self.status, self.closed) {
            ([_, ..], None, false) => Ok(Expected::Backend),
            ([], Some(status), false) => Ok(Expected::Status(StatusCode::from_u16(status)?)),
            ([], None, true) => Ok(Expected::Closed),
            _ => bail!("give exactly one of backends, status and closed"),
        }
    }
}

fn certified_key(file: &Path) -> Result<Arc<CertifiedKey>> {
    let certificate = CertificateDer::from_pem_file(file)?;
    let key = PrivateKeyDer::from_pem_file(file)?;
    Ok(Arc::new(CertifiedKey::from_der(vec![certificate], key, &default_provider())?))
}
