//! A reverse proxy in front of Pebble holds, replaces or rewrites the messages of chosen ACME endpoints.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Result, bail};
use bytes::Bytes;
use e2e::acme::Pebble;
use e2e::http_client::Connection;
use e2e::shop::Pair;
use e2e::traffic::AllowedCertificates;
use futures_util::stream;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, TRANSFER_ENCODING};
use http::{Request, Response};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;

/// The path prefixes of Pebble's endpoints.
pub(super) mod endpoint {
    pub(in crate::acme) const ANY: &str = "/";
    pub(in crate::acme) const DIRECTORY: &str = "/dir";
    pub(in crate::acme) const NEW_ACCOUNT: &str = "/sign-me-up";
    pub(in crate::acme) const NEW_ORDER: &str = "/order-plz";
    pub(in crate::acme) const ORDER: &str = "/my-order/";
    pub(in crate::acme) const AUTHORIZATION: &str = "/authZ/";
    pub(in crate::acme) const CHALLENGE: &str = "/chalZ/";
    pub(in crate::acme) const FINALIZE: &str = "/finalize-order/";
    pub(in crate::acme) const CERTIFICATE: &str = "/certZ/";
    pub(in crate::acme) const RENEWAL_INFO: &str = "/draft-ietf-acme-ari-03/renewalInfo/";
}

/// What happens to the requests for an endpoint.
#[derive(Clone, Debug)]
pub(super) enum Fault {
    /// The CA never gets the request.
    HoldRequest,
    /// The CA processes the request, but a successful response never arrives.
    HoldResponse,
    /// The connection is closed without a response.
    Close,
    /// The client gets this response instead of the CA's.
    Respond { status: u16, retry_after: Option<&'static str>, body: String },
    /// The body of the response never ends.
    EndlessBody,
    /// The body of a successful response is changed.
    Rewrite(fn(&str) -> String),
    /// The same, and the response asks the client to come back in a day.
    RewriteAndPostpone(fn(&str) -> String),
}

impl Fault {
    /// Returns a problem document (RFC 8555, section 6.7).
    pub(super) fn problem(status: u16, kind: &str, detail: &str, retry_after: Option<&'static str>) -> Fault {
        let body = json!({ "type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail, "status": status });
        Fault::Respond { status, retry_after, body: body.to_string() }
    }
}

#[derive(Default)]
struct State {
    /// The fault of each endpoint, and how often it was injected.
    faults: BTreeMap<&'static str, (Fault, usize)>,
    /// The path and arrival time of every request.
    requests: Vec<(String, SystemTime)>,
}

/// The proxy. It passes the `Host` header on, so the URLs in Pebble's responses lead back to it.
#[derive(Clone)]
pub(super) struct Interceptor {
    pub(super) directory: String,
    /// The PEM certificate of its HTTPS endpoint.
    pub(super) certificate: String,
    /// Every certificate that was downloaded through it.
    pub(super) downloaded: AllowedCertificates,
    pebble: SocketAddr,
    pebble_certificate: String,
    state: Arc<Mutex<State>>,
    /// Pebble gets one request at a time. Version 2.10.3 can deadlock if it creates an order while it returns an
    /// authorization, because the two handlers take their locks in opposite order.
    pebble_lock: Arc<tokio::sync::Mutex<()>>,
}

impl Interceptor {
    pub(super) fn start(runtime: &Runtime, pebble: &Pebble) -> Result<Interceptor> {
        let pair = Pair::new("127.0.0.1")?;
        let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes())?];
        let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(pair.key.as_bytes())?)?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let interceptor = Interceptor {
            directory: format!("https://{}{}", listener.local_addr()?, endpoint::DIRECTORY),
            certificate: pair.certificate,
            downloaded: AllowedCertificates::default(),
            pebble: pebble.address(),
            pebble_certificate: fs::read_to_string(pebble.ca_file())?,
            state: Arc::default(),
            pebble_lock: Arc::default(),
        };
        runtime.spawn(interceptor.clone().serve(listener, Arc::new(tls).into()));
        Ok(interceptor)
    }

    /// Injects `fault` into all further requests for `endpoint`.
    pub(super) fn inject(&self, endpoint: &'static str, fault: Fault) {
        self.state.lock().faults.insert(endpoint, (fault, 0));
    }

    /// Stops injecting the fault of `endpoint`. Messages that are held stay so.
    pub(super) fn clear(&self, endpoint: &str) {
        self.state.lock().faults.remove(endpoint);
    }

    /// Returns how often the current fault of `endpoint` was injected.
    pub(super) fn injected(&self, endpoint: &str) -> usize {
        self.state.lock().faults.get(endpoint).map_or(0, |(_, count)| *count)
    }

    /// Returns when each request for `endpoint` arrived.
    pub(super) fn requests(&self, endpoint: &str) -> Vec<SystemTime> {
        self.state.lock().requests.iter().filter(|(path, _)| path.starts_with(endpoint)).map(|(_, at)| *at).collect()
    }

    async fn serve(self, listener: TcpListener, tls: TlsAcceptor) {
        while let Ok((stream, _)) = listener.accept().await {
            let (this, tls) = (self.clone(), tls.clone());
            tokio::spawn(async move {
                stream.set_nodelay(true)?;
                let stream = TokioIo::new(tls.accept(stream).await?);
                let service = service_fn(|request| this.clone().respond(request));
                anyhow::Ok(http1::Builder::new().serve_connection(stream, service).await?)
            });
        }
    }

    async fn respond(self, request: Request<Incoming>) -> Result<Response<BoxBody<Bytes, Infallible>>> {
        let (mut head, body) = request.into_parts();
        let (path, body) = (head.uri.path().to_owned(), body.collect().await?.to_bytes());
        let found = {
            let mut state = self.state.lock();
            state.requests.push((path.clone(), SystemTime::now()));
            let found = state.faults.iter().rfind(|(endpoint, _)| path.starts_with(**endpoint));
            found.map(|(endpoint, (fault, _))| (*endpoint, fault.clone()))
        };
        let (endpoint, fault) = found.unzip();
        let count = || {
            if let Some((_, count)) = self.state.lock().faults.get_mut(endpoint.unwrap_or_default()) {
                *count += 1;
            }
        };
        if !matches!(fault, Some(Fault::HoldResponse | Fault::Rewrite(_) | Fault::RewriteAndPostpone(_))) {
            count();
        }
        match fault {
            Some(Fault::HoldRequest) => return std::future::pending().await,
            Some(Fault::Close) => bail!("closing the connection"),
            Some(Fault::Respond { status, retry_after, body }) => {
                let kind = if status < 400 { "application/json" } else { "application/problem+json" };
                let response = Response::builder().status(status).header(CONTENT_TYPE, kind);
                let response = retry_after.into_iter().fold(response, |head, value| head.header(RETRY_AFTER, value));
                return Ok(response.body(Full::from(body).boxed())?);
            }
            Some(Fault::EndlessBody) => {
                let frames = stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(&[b' '; 8192]))));
                return Ok(Response::new(StreamBody::new(frames).boxed()));
            }
            _ => {}
        }

        head.headers.remove(TRANSFER_ENCODING);
        let mut pebble = Connection::open_tls_at(self.pebble, "127.0.0.1", &self.pebble_certificate).await?;
        let locked = self.pebble_lock.lock().await;
        let mut reply = pebble.request(Request::from_parts(head, Full::new(body))).await?;
        drop(locked);
        let mut body = String::from_utf8(reply.body.to_vec())?;
        // A rejected nonce passes, so that the fault hits the request that takes effect.
        if reply.status.is_success() {
            if path.starts_with(endpoint::CERTIFICATE) {
                self.downloaded.also(&body)?;
            }
            match fault {
                Some(Fault::HoldResponse) => {
                    count();
                    return std::future::pending().await;
                }
                Some(Fault::Rewrite(rewrite)) => {
                    count();
                    body = rewrite(&body);
                }
                Some(Fault::RewriteAndPostpone(rewrite)) => {
                    count();
                    body = rewrite(&body);
                    reply.headers.insert(RETRY_AFTER, 86_400.into());
                }
                _ => {}
            }
        }
        let mut response = Response::new(Full::from(body).boxed());
        (*response.status_mut(), *response.headers_mut()) = (reply.status, reply.headers);
        response.headers_mut().remove(CONTENT_LENGTH);
        response.headers_mut().remove(TRANSFER_ENCODING);
        Ok(response)
    }
}
