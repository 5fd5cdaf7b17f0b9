//! Serves echo responses over HTTP/1.1, HTTP/2 with prior knowledge, WebSocket and UDP.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONNECTION, CONTENT_TYPE, HOST, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::{JoinHandle, JoinSet};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::endpoints::Endpoint;
use super::websocket;

/// The delay after a failed `accept`, usually caused by the file descriptor limit.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The endpoint that a server represents, replaceable while it runs.
#[derive(Clone, Debug)]
pub struct Owner(Arc<Mutex<Arc<Endpoint>>>);

impl Owner {
    /// Creates a shared handle.
    pub fn new(endpoint: Endpoint) -> Owner {
        Owner(Arc::new(Mutex::new(Arc::new(endpoint))))
    }

    /// Replaces the endpoint for subsequent requests.
    pub fn set(&self, endpoint: Endpoint) {
        *self.0.lock() = Arc::new(endpoint);
    }

    fn now(&self) -> Arc<Endpoint> {
        Arc::clone(&self.0.lock())
    }
}

/// Serves on `address` until the returned task is aborted.
///
/// # Errors
/// Fails if the address cannot be bound.
pub async fn open(address: SocketAddr, owner: Owner) -> io::Result<JoinHandle<()>> {
    let listener = TcpListener::bind(address).await?;
    Ok(tokio::spawn(async move {
        // Aborting the task drops the set, which closes the connections.
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            match listener.accept().await {
                Ok((stream, _)) => {
                    connections.spawn(serve_connection(stream, owner.clone()));
                }
                Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
            }
        }
    }))
}

/// As [`open`], but responds to each datagram with one of JSON that names the endpoint and the number of bytes
/// received.
///
/// # Errors
/// Fails if the address cannot be bound.
pub async fn open_udp(address: SocketAddr, owner: Owner) -> io::Result<JoinHandle<()>> {
    let socket = UdpSocket::bind(address).await?;
    Ok(tokio::spawn(async move {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            let Ok((bytes, peer)) = socket.recv_from(&mut buffer).await else {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let Endpoint { service, pod } = &*owner.now();
            let response = format!("{}\n", json!({"service": service, "pod": pod, "bytes": bytes}));
            // A lost response is normal for UDP.
            let _ = socket.send_to(response.as_bytes(), peer).await;
        }
    }))
}

async fn serve_connection(stream: TcpStream, owner: Owner) {
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request| {
        let endpoint = owner.now();
        async move { Ok::<_, Infallible>(respond(request, &endpoint).await) }
    });
    // Client disconnects are expected.
    let _ =
        auto::Builder::new(TokioExecutor::new()).serve_connection_with_upgrades(TokioIo::new(stream), service).await;
}

/// Describes the request in JSON, or accepts a WebSocket that echoes messages.
pub async fn respond(mut request: Request<Incoming>, endpoint: &Endpoint) -> Response<Full<Bytes>> {
    if let Some(accept) = websocket_accept(&request) {
        let upgrade = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            if let Ok(upgraded) = upgrade.await {
                let _ = websocket::echo(TokioIo::new(upgraded)).await;
            }
        });
        let mut response = Response::new(Full::default());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
        return response;
    }
    let description = describe(&request, endpoint);
    // Drain the body so that the connection can be reused.
    let length = match request.into_body().collect().await {
        Ok(body) => body.to_bytes().len(),
        Err(_) => 0,
    };
    let mut text = json!({"body_bytes": length});
    if let (Value::Object(all), Value::Object(more)) = (&mut text, description) {
        all.extend(more);
    }
    let mut response = Response::new(Full::from(format!("{text:#}\n")));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn describe(request: &Request<Incoming>, endpoint: &Endpoint) -> Value {
    let mut headers = Map::new();
    for name in request.headers().keys() {
        let values: Vec<String> = request
            .headers()
            .get_all(name)
            .iter()
            .map(|v| String::from_utf8_lossy(v.as_bytes()).into_owned())
            .collect();
        headers.insert(name.as_str().to_owned(), values.join(", ").into());
    }
    let host = request.headers().get(HOST).and_then(|h| h.to_str().ok());
    json!({
        "service": endpoint.service,
        "pod": endpoint.pod,
        "method": request.method().as_str(),
        "path": request.uri().path_and_query().map(|p| p.as_str()),
        "host": request.uri().authority().map(|a| a.as_str()).or(host),
        "version": format!("{:?}", request.version()),
        "headers": headers,
    })
}

/// Returns `Sec-WebSocket-Accept` (RFC 6455, section 4.2.2) if this is a WebSocket handshake.
fn websocket_accept(request: &Request<Incoming>) -> Option<HeaderValue> {
    let upgrade = request.headers().get(UPGRADE)?.to_str().ok()?;
    if !upgrade.eq_ignore_ascii_case("websocket") {
        return None;
    }
    let key = request.headers().get(SEC_WEBSOCKET_KEY)?;
    HeaderValue::from_str(&derive_accept_key(key.as_bytes())).ok()
}
