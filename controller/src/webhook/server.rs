//! Serves the webhook on one low-priority thread, so that checking a request cannot delay translation or a push.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context;
use arc_swap::ArcSwap;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use pki::Ca;
use push::grpc::unauthenticated::Pool;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use translate::webhook::{Lookup, REQUEST_BYTES_MAX, References, review};

use super::metrics::WebhookMetrics;
use super::token;
use crate::ca::service_certificate::Certificate;
use crate::fleets::declared::Declared;
use crate::pipeline::WorkerHandle;
use crate::source::api_server::Named;
use crate::tasks::Tasks;

/// Each connection buffers at most one request. A further connection evicts one.
const MAX_CONNECTIONS: usize = 64;
const HEADER_BYTES_MAX: usize = 16 << 10;
/// For the TLS handshake and for a request body. No API server waits longer for a webhook.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the 90 s after which the API server closes an idle connection, so that it never uses a closed one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The nice value of the thread. It gets about a tenth of a CPU that another thread also wants.
const NICE: i32 = 10;
/// How long a response waits for a busy pipeline. It is below the shortest `timeoutSeconds`.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// Bounds the lookups in the pipeline's queue, including those that have timed out.
const MAX_LOOKUPS: usize = 16;

/// The HTTPS server of the webhook. It has no client for the API server.
pub(crate) struct Server {
    ca: Arc<ArcSwap<Ca>>,
    declared: watch::Receiver<Arc<Declared>>,
    pipeline: WorkerHandle,
    lookups: Arc<Semaphore>,
    metrics: WebhookMetrics,
}

impl Server {
    pub(crate) fn new(
        ca: Arc<ArcSwap<Ca>>,
        declared: watch::Receiver<Arc<Declared>>,
        pipeline: WorkerHandle,
        metrics: WebhookMetrics,
    ) -> Server {
        Server { ca, declared, pipeline, lookups: Arc::new(Semaphore::new(MAX_LOOKUPS)), metrics }
    }

    /// Binds `address` and serves until the process exits, with a certificate for `service`.
    pub(crate) fn spawn(self, address: SocketAddr, service: &Named, tasks: &Tasks) -> anyhow::Result<()> {
        let listener = process::sockets::listen(address)
            .with_context(|| format!("--webhook-listen {address}: failed to listen"))?;
        tracing::info!(address = %listener.local_addr()?, "serving the validating webhook");
        let certificate = Certificate::new(service);
        tasks.spawn_thread("webhook", move || {
            // On Linux, this changes only the calling thread. If it is denied, the webhook still uses at most one CPU.
            let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime?.block_on(Arc::new(self).accept(listener, certificate))
        })?;
        Ok(())
    }

    async fn accept(
        self: Arc<Self>,
        listener: std::net::TcpListener,
        mut certificate: Certificate,
    ) -> std::io::Result<Infallible> {
        let listener = TcpListener::from_std(listener)?;
        let mut pool = Pool::new(MAX_CONNECTIONS);
        loop {
            let accepted = listener.accept().await.map_err(anyhow::Error::from);
            match accepted.and_then(|new| Ok((new, certificate.config(self.ca.load_full(), SystemTime::now())?))) {
                Ok(((tcp, address), config)) => {
                    let slot = pool.admit(address.ip()).await;
                    let server = Arc::clone(&self);
                    tokio::spawn(async move { slot.unless_evicted(server.serve(tcp, config.into())).await });
                }
                Err(error) => {
                    tracing::warn!(%error, repeats = true, "failed to accept a webhook connection");
                    // Probably out of file descriptors; let other connections close.
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }

    async fn serve(&self, tcp: TcpStream, tls: TlsAcceptor) {
        // Without it, responses are only slower.
        let _ = tcp.set_nodelay(true);
        let Ok(Ok(stream)) = timeout(TIMEOUT, tls.accept(tcp)).await else {
            self.metrics.failed.inc();
            return;
        };
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEADER_BYTES_MAX);
        let service = service_fn(|request| self.respond(request));
        if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
            tracing::debug!(%error, "webhook connection failed");
        }
    }

    /// An error status makes the API server apply the `failurePolicy`.
    async fn respond(&self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        let mut response = Response::default();
        let is_authenticated = token::is_in(request.uri().path(), &self.ca.load());
        match self.review(request.into_body(), is_authenticated).await {
            Ok(json) => {
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                *response.body_mut() = json.into();
            }
            Err(status) => {
                self.metrics.failed.inc();
                *response.status_mut() = status;
            }
        }
        Ok(response)
    }

    async fn review(&self, body: Incoming, is_authenticated: bool) -> Result<String, StatusCode> {
        // Chunks are copied, because a list of tiny ones would take many times the limit.
        let mut body = Limited::new(body, REQUEST_BYTES_MAX);
        let mut bytes = Vec::new();
        let read = async {
            while let Some(frame) = body.frame().await {
                let frame = frame.map_err(|error| {
                    if error.is::<LengthLimitError>() { StatusCode::PAYLOAD_TOO_LARGE } else { StatusCode::BAD_REQUEST }
                })?;
                bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            }
            Ok::<(), StatusCode>(())
        };
        timeout(TIMEOUT, read).await.map_err(|_| StatusCode::REQUEST_TIMEOUT)??;
        let began = Instant::now();
        let declared = Arc::clone(&self.declared.borrow());
        let (mut response, references) = review(&declared.ingress_classes, &bytes).ok_or(StatusCode::BAD_REQUEST)?;
        if is_authenticated
            && let Some(references) = references
            && let Some(lookup) = self.look_up(references).await
        {
            response.complete(lookup);
        }
        self.metrics.duration.observe(began.elapsed().as_secs_f64());
        match (response.faults.is_empty(), response.warnings.is_empty()) {
            (false, _) => self.metrics.denied.inc(),
            (true, false) => self.metrics.warned.inc(),
            (true, true) => self.metrics.allowed.inc(),
        };
        Ok(response.to_json())
    }

    /// Returns `None` if the pipeline is busy, which only omits warnings.
    async fn look_up(&self, references: References) -> Option<Lookup> {
        let permit = Arc::clone(&self.lookups).try_acquire_owned().ok()?;
        timeout(LOOKUP_TIMEOUT, self.pipeline.look_up(references, permit)).await.ok()?
    }
}
