//! Provides a proxy that serves `a.example` over HTTP/3, and the backends of its routes.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use config::{Action, ForwardOptions, HostTls, Kind, ListenerName, ResourceId, RouteAction, UpstreamProtocol};
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::client::{H3, Quic};
use super::raw::RawClient;
use crate::backend::{Backend, read_head, scripted};
use crate::binary::free_port;
use crate::client::until;
use crate::fixture::{Edit, Fixture, act, forward_to, fragment, host, pool, raw, terminate};
use crate::listener_options::to_echo;
use crate::overload::{MEMORY, until_closed};

/// | path | backend |
/// |---|---|
/// | `/upload` | counts the requests in [`Uploads`], and responds with the body |
/// | `/buffered` | the same, but the proxy buffers the body |
/// | `/limited` | the same, with a body limit of 4 bytes |
/// | `/endless` | sends a response without an end |
/// | `/silent` | an HTTP/2 backend that grants no flow control credit |
/// | any other | [`Backend`] |
pub(super) struct Site {
    pub(super) fixture: Fixture,
    pub(super) echo: Backend,
    pub(super) uploads: Arc<Uploads>,
}

impl Site {
    pub(super) async fn new() -> Site {
        Site::on(Fixture::new().await, json!({})).await
    }

    /// With these `clients` options of the listener.
    pub(super) async fn with_clients(clients: Value) -> Site {
        Site::on(Fixture::new().await, json!({"clients": clients})).await
    }

    /// HTTP/3 is on, unless the listener's `options` turn it off.
    pub(super) async fn on(mut fixture: Fixture, options: Value) -> Site {
        // The fixture's port is in the ephemeral range, where another test may have the UDP port.
        fixture.https = free_port();
        let mut site = Site { fixture, echo: Backend::start("echo").await, uploads: Arc::default() };
        site.listen_with(options).await;

        let uploads = Arc::clone(&site.uploads);
        let upload = scripted(move |_, stream| serve_uploads(stream, Arc::clone(&uploads))).await.0;
        let endless = scripted(|_, stream| respond_endlessly(stream)).await.0;
        let silent = scripted(|_, mut stream| async move { until_closed(&mut stream).await }).await.0;
        for (service, address, protocol) in [
            ("echo", site.echo.address.clone(), UpstreamProtocol::Http1),
            ("upload", upload, UpstreamProtocol::Http1),
            ("endless", endless, UpstreamProtocol::Http1),
            ("silent", silent, UpstreamProtocol::H2),
        ] {
            site.fixture.members(service, &[&address]);
            site.fixture.commit([pool(service, protocol)]).await;
        }

        site.add_host("a.example", terminate(&[])).await;
        site
    }

    /// HTTP/3 is on, unless `options` turn it off.
    pub(super) async fn listen_with(&mut self, options: Value) {
        self.fixture.commit([tls_listener(self.port(), "default", options)]).await;
    }

    /// Adds a host with all the routes, on both listeners.
    pub(super) async fn add_host(&mut self, domain: &str, tls: Option<HostTls>) {
        let routes = vec![
            ("/", to_echo()),
            ("/upload", route("upload", |_| {})),
            ("/buffered", route("upload", |options| options.stream_request = false)),
            ("/limited", route("upload", |options| options.body_bytes = Some(4))),
            ("/endless", route("endless", |_| {})),
            ("/silent", route("silent", |_| {})),
        ];
        let http = self.fixture.http;
        let https = self.port();
        let edits = [host(http, domain, None), host(https, domain, tls), fragment(&[http, https], domain, routes)];
        assert_eq!(self.fixture.commit(edits).await.not_live, []);
    }

    pub(super) fn port(&self) -> u16 {
        self.fixture.https
    }

    pub(super) async fn h3(&self) -> H3 {
        H3::over(Quic::connect(self.port()).await).await
    }

    pub(super) async fn raw(&self) -> RawClient {
        RawClient::over(Quic::connect(self.port()).await).await
    }

    /// Returns the bytes that are charged to the budget.
    pub(super) fn memory(&self) -> u64 {
        self.fixture.metric(MEMORY)
    }

    pub(super) fn quic_connections(&self) -> u64 {
        self.fixture.metric("quic_connections_active")
    }

    pub(super) async fn until_active_requests(&self, count: u64) {
        until(|| self.fixture.metric("requests_active") == count).await;
    }
}

/// HTTP/3 is on, unless `options` turn it off.
pub(super) fn tls_listener(port: u16, unknown_name: &str, mut options: Value) -> Edit {
    options.as_object_mut().unwrap().entry("http3").or_insert(json!(true));
    let id = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() };
    raw(id, None, &json!({"protocol": "tls", "unknownName": unknown_name, "options": options}).to_string())
}

fn route(service: &str, change: impl FnOnce(&mut ForwardOptions)) -> RouteAction {
    let mut forward = forward_to(service);
    change(&mut forward.options);
    act(Action::Forward(forward))
}

/// What a backend has seen of the requests that it received.
#[derive(Default)]
pub(super) struct Uploads {
    started: AtomicUsize,
    completed: AtomicUsize,
    open_connections: AtomicUsize,
}

impl Uploads {
    /// Returns the number of request heads.
    pub(super) fn started(&self) -> usize {
        self.started.load(Ordering::SeqCst)
    }

    /// Returns the number of request bodies that had a clean end.
    pub(super) fn completed(&self) -> usize {
        self.completed.load(Ordering::SeqCst)
    }

    pub(super) fn open_connections(&self) -> usize {
        self.open_connections.load(Ordering::SeqCst)
    }
}

async fn serve_uploads(stream: TcpStream, uploads: Arc<Uploads>) {
    uploads.open_connections.fetch_add(1, Ordering::SeqCst);
    let service = service_fn(|request| return_body(request, Arc::clone(&uploads)));
    let _ended = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
    uploads.open_connections.fetch_sub(1, Ordering::SeqCst);
}

async fn return_body(request: Request<Incoming>, uploads: Arc<Uploads>) -> Result<Response<Full<Bytes>>, Infallible> {
    uploads.started.fetch_add(1, Ordering::SeqCst);
    let Ok(body) = request.into_body().collect().await else {
        return Ok(Response::builder().status(500).body(Full::default()).unwrap());
    };
    uploads.completed.fetch_add(1, Ordering::SeqCst);
    Ok(Response::new(Full::new(body.to_bytes())))
}

async fn respond_endlessly(mut stream: TcpStream) {
    read_head(&mut stream).await;
    let _closed = stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await;
    while stream.write_all(&[b'x'; 16 << 10]).await.is_ok() {}
}
