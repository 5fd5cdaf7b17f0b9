//! The backends. Each speaks HTTP/1.1 and HTTP/2 with and without TLS, records what it gets, and answers 200 with `x-pod: NAME`.
//!
//! Headers `tell-NAME` of a request script the pod of that name: a status, `Header: value`, `body BYTES`, `head BYTES`, `early` (it
//! does not read the body), `silence` or `hang up`. So any pod can be an authentication service, a mirror or an error backend.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use super::Fields;
use super::certificates::Certificates;

/// The port of all Services.
pub(crate) const SERVICE_PORT: u16 = 8000;
/// The port of all pods.
pub(crate) const POD_PORT: u16 = 8080;
/// The address of the pod that is named first.
const FIRST: u32 = Ipv4Addr::new(10, 1, 0, 1).to_bits();
/// How much of a body is recorded, in bytes.
const RECORDED: usize = 4096;

/// All pods.
pub(crate) struct Pods {
    names: Mutex<Vec<String>>,
    requests: Mutex<Vec<Fields>>,
    certificates: Arc<Certificates>,
    tls: TlsAcceptor,
}

impl Pods {
    pub(super) async fn start(certificates: &Arc<Certificates>) -> Result<Arc<Pods>> {
        let (tls, certificates) = (acceptor(certificates)?, Arc::clone(certificates));
        let pods = Arc::new(Pods { names: Mutex::default(), requests: Mutex::default(), certificates, tls });
        for port in [SERVICE_PORT, POD_PORT] {
            let (listener, pods) = (TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await?, Arc::clone(&pods));
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(Arc::clone(&pods).converse(stream));
                }
            });
        }
        Ok(pods)
    }

    /// The address of a pod, which is there from now on. Connecting to `dead…` fails at once, and to `lost…` never ends.
    pub(crate) fn address(&self, name: &str) -> Ipv4Addr {
        let mut names = self.names.lock();
        let number = names.iter().position(|one| one == name).unwrap_or_else(|| {
            names.push(name.to_owned());
            names.len() - 1
        });
        let first = match name.get(..4) {
            Some("dead") => Ipv4Addr::new(172, 16, 0, 1).to_bits(),
            Some("lost") => Ipv4Addr::new(172, 17, 0, 1).to_bits(),
            _ => FIRST,
        };
        Ipv4Addr::from_bits(first + number as u32)
    }

    /// What a pod got: headers, `@method`, `@target`, `@version`, `@bytes`, `@body`, and with TLS `@tls`, `@sni`, `@certificate`.
    pub(crate) fn got(&self, pod: &str) -> Vec<Fields> {
        self.requests.lock().iter().filter(|one| one.get("@pod").as_deref() == Some(pod)).cloned().collect()
    }

    /// The names of the pods that got a request, once for each.
    pub(crate) fn reached(&self) -> Vec<String> {
        self.requests.lock().iter().filter_map(|request| request.get("@pod")).collect()
    }

    pub(super) fn forget(&self) {
        self.requests.lock().clear();
    }

    async fn converse(self: Arc<Self>, stream: TcpStream) -> Result<()> {
        let IpAddr::V4(address) = stream.local_addr()?.ip() else { bail!("pods have IPv4") };
        let number = address.to_bits().wrapping_sub(FIRST) as usize;
        let (mut facts, mut first) = (Fields::default(), [0]);
        facts.add("@pod", self.names.lock().get(number).context("no such pod")?);
        stream.set_nodelay(true)?;
        stream.peek(&mut first).await?;
        // A record of the handshake (RFC 8446 section 5.1).
        let stream = if first == [22] {
            let stream = self.tls.accept(stream).await?;
            let session = stream.get_ref().1;
            session.protocol_version().inspect(|version| facts.add("@tls", format!("{version:?}")));
            session.server_name().inspect(|name| facts.add("@sni", name));
            session
                .peer_certificates()
                .inspect(|chain| facts.add("@certificate", self.certificates.name_of(&chain[0])));
            Either::Left(stream)
        } else {
            Either::Right(stream)
        };
        let service = service_fn(move |request| Arc::clone(&self).answer(facts.clone(), request));
        // Proxies end connections as they like.
        let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
        Ok(())
    }

    async fn answer(
        self: Arc<Self>,
        mut got: Fields,
        request: http::Request<Incoming>,
    ) -> Result<http::Response<Full<Bytes>>> {
        let (pod, (head, mut body)) = (got.get("@pod").unwrap_or_default(), request.into_parts());
        let told = head.headers.get_all(format!("tell-{pod}"));
        let told: Vec<&str> = told.iter().flat_map(http::HeaderValue::to_str).collect();
        got.add("@method", &head.method);
        got.add("@target", head.uri.path_and_query().map_or("", |target| target.as_str()));
        got.add("@version", format!("{:?}", head.version));
        got.add_headers(&head.headers);
        if !told.contains(&"early") {
            let body = (&mut body).collect().await?.to_bytes();
            got.add("@bytes", body.len());
            got.add("@body", String::from_utf8_lossy(&body[..body.len().min(RECORDED)]));
        }
        self.requests.lock().push(got);
        let (mut answer, mut bytes) = (http::Response::builder().header("x-pod", pod), 0);
        for order in told {
            match order.split_once(' ').unwrap_or((order, "")) {
                ("early", _) => {}
                ("silence", _) => std::future::pending().await,
                ("hang", "up") => bail!("told to hang up"),
                ("body", count) => bytes = count.parse()?,
                ("head", count) => answer = answer.header("x-padding", "x".repeat(count.parse()?)),
                (status, "") => answer = answer.status(status),
                (name, value) => answer = answer.header(name.trim_end_matches(':'), value),
            }
        }
        Ok(answer.body(Full::from(vec![b'x'; bytes]))?)
    }
}

/// The certificate `pod` has two others between it and `ca`. Clients may show one of `ca`.
fn acceptor(certificates: &Certificates) -> Result<TlsAcceptor> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.named("ca")?.der()?.0);
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let (chain, key) = certificates.issue("pod", &["*.shop.svc", "pod.test"], Some("twig"))?.der()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients.allow_unauthenticated().build()?)
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}
