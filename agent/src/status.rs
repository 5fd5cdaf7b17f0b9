//! Serves `/healthz`, `/readyz` and `/metrics` on a Unix socket or over TCP.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::any;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use proxy_api::admin::AdminClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::{TcpListenerStream, UnixListenerStream};
use tokio_stream::{Stream, StreamExt as _};
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;

/// Maximum concurrent connections. Further ones wait.
const CONNECTIONS: usize = 64;
/// The maximum number of concurrent scrapes. Clients that do not read theirs then leave connections for the probes.
const RELAYS: usize = 8;
/// After this time a connection takes no further request, and after twice this time it is closed.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(60);
/// Timeout for reading request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the response head of the metrics of `scalwsd`, so that a hang does not hide the agent's own.
const PROXY_METRICS: Duration = Duration::from_secs(1);
/// The driver's loop runs every second, and counts as stalled after this many.
const STALLED_SECONDS: u64 = 5;

/// The agent's metrics, health and readiness.
#[derive(Debug)]
pub struct Status {
    ready: AtomicBool,
    created: Instant,
    /// When the driver's loop last ran, in seconds since `created`.
    last_progress: AtomicU64,
    /// 1 while a controller serves the stream.
    pub connected: Gauge,
    /// 1 while there is a connection to `scalwsd`.
    pub scalwsd_up: Gauge,
    /// The highest epoch seen.
    pub epoch: Gauge,
    /// The generation applied last.
    pub generation: Gauge,
    /// Resources that are not live.
    pub not_live: Gauge,
    /// Configurations applied.
    pub applied: Counter,
    /// Configurations rejected.
    pub refused: Counter,
    /// Member updates processed.
    pub members: Counter,
    /// Streams opened.
    pub streams: Counter,
    /// The certificate's expiration in Unix seconds, or 0 without a certificate.
    pub certificate_expiration: Gauge,
    /// Time from a complete transfer to its ACK.
    pub apply_seconds: Histogram,
    registry: Registry,
}

impl Default for Status {
    fn default() -> Status {
        let mut status = Status {
            ready: AtomicBool::new(false),
            created: Instant::now(),
            last_progress: AtomicU64::new(0),
            connected: Gauge::default(),
            scalwsd_up: Gauge::default(),
            epoch: Gauge::default(),
            generation: Gauge::default(),
            not_live: Gauge::default(),
            applied: Counter::default(),
            refused: Counter::default(),
            members: Counter::default(),
            streams: Counter::default(),
            certificate_expiration: Gauge::default(),
            apply_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            registry: Registry::with_prefix("scalws_agent"),
        };
        let registry = &mut status.registry;
        process::identity::register(registry);
        registry.register("connected", "1 while connected to the leading controller", status.connected.clone());
        registry.register("scalwsd_up", "1 while connected to scalwsd", status.scalwsd_up.clone());
        registry.register("epoch", "Highest epoch seen", status.epoch.clone());
        registry.register("generation", "Last applied generation", status.generation.clone());
        registry.register("not_live_resources", "Resources that are not live", status.not_live.clone());
        registry.register("applied", "Configurations applied", status.applied.clone());
        registry.register("rejections", "Configurations rejected", status.refused.clone());
        registry.register("member_changes", "Member updates processed", status.members.clone());
        registry.register("streams", "Streams opened", status.streams.clone());
        registry.register(
            "certificate_expiration_timestamp_seconds",
            "Expiration of the agent's certificate in Unix time, or 0 without one. Renewal is failing if less than \
             half of the lifetime remains",
            status.certificate_expiration.clone(),
        );
        registry.register_with_unit(
            "apply",
            "Time from receiving a complete transfer to sending its ACK",
            Unit::Seconds,
            status.apply_seconds.clone(),
        );
        status
    }
}

impl Status {
    /// Records that the driver's loop is running.
    pub fn record_progress(&self) {
        self.last_progress.store(self.created.elapsed().as_secs(), Ordering::Relaxed);
    }

    /// Returns whether the driver's loop has run recently. This depends on neither `scalwsd` nor a controller.
    pub fn is_healthy(&self) -> bool {
        self.created.elapsed().as_secs() <= self.last_progress.load(Ordering::Relaxed) + STALLED_SECONDS
    }

    /// Sets whether the proxy is ready for traffic.
    pub fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Relaxed);
    }

    /// Returns whether the proxy is ready for traffic.
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Relaxed)
    }

    /// Returns the metrics in the OpenMetrics text format, or `None` if encoding fails.
    pub fn metrics(&self) -> Option<String> {
        let mut text = String::new();
        encode(&mut text, &self.registry).ok().map(|()| text)
    }
}

/// Returns the routes. With `admin`, `/metrics` also includes the metrics of `scalwsd`.
fn router(status: Arc<Status>, admin: Option<Arc<Path>>) -> Router {
    let relays = Arc::new(Semaphore::new(RELAYS));
    let metrics = any(move |State(status): State<Arc<Status>>| metrics(status, admin, relays));
    Router::new()
        .route("/healthz", any(healthz))
        .route("/readyz", any(readyz))
        .route("/metrics", metrics.layer(CompressionLayer::new().quality(CompressionLevel::Fastest)))
        .fallback((StatusCode::NOT_FOUND, "not found; try /healthz, /readyz or /metrics\n"))
        .with_state(status)
}

async fn healthz(State(status): State<Arc<Status>>) -> impl IntoResponse {
    if status.is_healthy() { (StatusCode::OK, "ok\n") } else { (StatusCode::SERVICE_UNAVAILABLE, "stalled\n") }
}

async fn readyz(State(status): State<Arc<Status>>) -> impl IntoResponse {
    if status.is_ready() { (StatusCode::OK, "ready\n") } else { (StatusCode::SERVICE_UNAVAILABLE, "not ready\n") }
}

async fn metrics(status: Arc<Status>, admin: Option<Arc<Path>>, relays: Arc<Semaphore>) -> impl IntoResponse {
    let Some(text) = status.metrics() else {
        return Err((StatusCode::INTERNAL_SERVER_ERROR, "failed to encode metrics\n"));
    };
    let Ok(permit) = relays.try_acquire_owned() else {
        return Err((StatusCode::SERVICE_UNAVAILABLE, "too many concurrent scrapes\n"));
    };
    let body = if let Some(admin) = admin
        && let Some(own) = text.strip_suffix("# EOF\n")
        && let Some(proxy) = proxy_metrics(&admin).await
    {
        // Not buffered: this can be tens of megabytes, for each of many unauthenticated connections.
        let own = tokio_stream::once(Ok(Bytes::from(own.to_owned())));
        Body::from_stream(own.chain(proxy.into_data_stream()).then(move |chunk| {
            let _held = &permit;
            async {
                // The thread that compresses each chunk also applies pushes.
                tokio::task::yield_now().await;
                chunk
            }
        }))
    } else {
        Body::from(text)
    };
    Ok(([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], body))
}

/// Serves the endpoints on a Unix socket with mode 0600. Fails if the socket cannot be created.
pub fn serve(path: &Path, status: Arc<Status>) -> io::Result<JoinHandle<()>> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(tokio::spawn(accept_all(UnixListenerStream::new(listener), router(status, None))))
}

/// Serves the endpoints without authentication. `/metrics` includes those of `scalwsd`, fetched from `admin`.
pub fn serve_on(listener: TcpListener, status: Arc<Status>, admin: &Path) -> JoinHandle<()> {
    tokio::spawn(accept_all(TcpListenerStream::new(listener), router(status, Some(admin.into()))))
}

async fn accept_all<S>(mut accepted: impl Stream<Item = io::Result<S>> + Unpin, router: Router)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        match accepted.next().await {
            None => return,
            Some(Ok(stream)) => {
                let connection =
                    builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router.clone()));
                tokio::spawn(async move {
                    let mut connection = std::pin::pin!(connection);
                    // A client that stops reading must not keep its permits.
                    if tokio::time::timeout(CONNECTION_LIFETIME, &mut connection).await.is_err() {
                        connection.as_mut().graceful_shutdown();
                        let _ = tokio::time::timeout(CONNECTION_LIFETIME, connection).await;
                    }
                    drop(permit);
                });
            }
            Some(Err(error)) => {
                tracing::warn!(%error, repeats = true, "failed to accept a status connection");
                // Probably out of file descriptors. Wait for other connections to close.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Uses a separate connection so that a scrape never delays a reload.
async fn proxy_metrics(admin: &Path) -> Option<Body> {
    let request = async { AdminClient::connect(admin).await?.metrics().await };
    tokio::time::timeout(PROXY_METRICS, request).await.ok()?.ok().map(Body::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;
    use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, VARY};
    use hyper::service::Service as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn healthz_fails_while_the_driver_is_stalled() {
        let created = Instant::now() - Duration::from_secs(STALLED_SECONDS + 1);
        let status = Arc::new(Status { created, ..Status::default() });
        let code = async || healthz(State(Arc::clone(&status))).await.into_response().status();
        assert_eq!(code().await, StatusCode::SERVICE_UNAVAILABLE);
        status.record_progress();
        assert_eq!(code().await, StatusCode::OK);
    }

    #[tokio::test]
    async fn the_metrics_of_scalwsd_are_relayed_as_they_arrive_to_a_limited_number_of_clients() {
        let directory = tempfile::tempdir().unwrap();
        let admin = directory.path().join("admin.sock");
        let listener = UnixListener::bind(&admin).unwrap();
        let scalwsd = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0);
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\na 1\n").await.unwrap();
            stream
        };
        let relays = Arc::new(Semaphore::new(1));
        let scrape = |admin| metrics(Arc::default(), admin, Arc::clone(&relays));
        let (response, mut scalwsd) = tokio::join!(scrape(Some(admin.as_path().into())), scalwsd);
        assert_eq!(scrape(None).await.into_response().status(), StatusCode::SERVICE_UNAVAILABLE);
        let mut chunks = response.into_response().into_body().into_data_stream();
        let mut next = async || chunks.next().await.map(|chunk| String::from_utf8(chunk.unwrap().into()).unwrap());
        let own = next().await.unwrap();
        assert!(own.contains("scalws_agent_connected 0") && !own.contains("# EOF"), "{own}");
        assert_eq!(next().await.unwrap(), "a 1\n");
        scalwsd.write_all(b"# EOF\n").await.unwrap();
        assert_eq!([next().await, next().await], [Some("# EOF\n".to_owned()), None]);
        drop(chunks);
        assert_eq!(scrape(None).await.into_response().status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn a_scrape_is_compressed_only_if_the_client_accepts_gzip() {
        let directory = tempfile::tempdir().unwrap();
        let admin = directory.path().join("admin.sock");
        let series = "scalwsd_route_requests_total{code=\"200\"} 1\n".repeat(2_000) + "# EOF\n";
        let scalwsd = Router::new().route("/metrics", any(series.clone()));
        tokio::spawn(accept_all(UnixListenerStream::new(UnixListener::bind(&admin).unwrap()), scalwsd));
        let agent = TowerToHyperService::new(router(Arc::default(), Some(admin.into())));

        // Prometheus sends `gzip`, or `identity` if its compression is disabled.
        for (accepted, is_compressed) in [
            (Some("gzip"), true),
            (Some("zstd, gzip;q=0.5"), true),
            (Some("identity"), false),
            (Some("gzip;q=0"), false),
            (Some("br"), false),
            (None, false),
        ] {
            let mut request = http::Request::get("/metrics").body(Body::empty()).unwrap();
            request.headers_mut().extend(accepted.map(|value| (ACCEPT_ENCODING, value.parse().unwrap())));
            let (head, body) = agent.call(request).await.unwrap().into_parts();
            assert_eq!(head.headers[VARY], "accept-encoding");
            assert_eq!(head.headers.contains_key(CONTENT_ENCODING), is_compressed, "{accepted:?}");

            let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
            assert_eq!(body.len() < series.len() / 10, is_compressed, "{accepted:?}");
            let text =
                if is_compressed { io::read_to_string(GzDecoder::new(&*body)) } else { io::read_to_string(&*body) };
            let text = text.unwrap();
            assert!(text.contains("scalws_agent_connected 0") && text.ends_with(&series), "{accepted:?}");
        }
    }

    #[tokio::test]
    async fn endpoints_respond_while_scalwsd_hangs() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let status = Arc::new(Status::default());
        let directory = tempfile::tempdir().unwrap();
        let admin = directory.path().join("admin.sock");
        let _never_responds = UnixListener::bind(&admin).unwrap();
        let serving = serve_on(listener, Arc::clone(&status), &admin);
        let ask = async |path: &str| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let head = format!("GET {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            response
        };
        assert!(ask("/readyz").await.starts_with("HTTP/1.1 503 "));
        status.set_ready(true);
        assert!(ask("/readyz").await.starts_with("HTTP/1.1 200 "));
        let metrics = ask("/metrics").await;
        assert!(metrics.starts_with("HTTP/1.1 200 ") && metrics.contains("scalws_agent_connected 0"), "{metrics}");
        assert!(ask("/debug").await.starts_with("HTTP/1.1 404 "));
        serving.abort();
    }
}
