//! Serves the API over plain HTTP/1.1 on loopback, using the system clock.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::stream;
use http::{StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::Frame;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::api::request::{Method, Request, Response};
use crate::faults::FaultDecision;
use crate::server::watch::{Next, WatchId};
use crate::server::{Reply, Server};

/// The same limit as kube-apiserver.
const MAX_BODY_BYTES: usize = 3 * 1024 * 1024;
/// Caps indefinite waits to a duration that timers support.
const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

/// A complete response body or a watch stream.
pub type Body = UnsyncBoxBody<Bytes, ConnectionAborted>;

/// An injected fault aborted the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionAborted;

impl fmt::Display for ConnectionAborted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("connection aborted by an injected fault")
    }
}

impl std::error::Error for ConnectionAborted {}

/// A server shared between its connections and the test.
#[derive(Clone, Debug)]
pub struct Shared {
    server: Arc<Mutex<Server>>,
    /// Wakes blocked requests and idle watches.
    changed: watch::Sender<()>,
}

impl Shared {
    /// Wraps a server.
    pub fn new(server: Server) -> Shared {
        Shared { server: Arc::new(Mutex::new(server)), changed: watch::Sender::new(()) }
    }

    /// Runs `act` on the server, then wakes blocked requests and watches.
    pub fn with<T>(&self, act: impl FnOnce(&mut Server) -> T) -> T {
        let result = self.with_silently(act);
        self.changed.send_replace(());
        result
    }

    fn with_silently<T>(&self, act: impl FnOnce(&mut Server) -> T) -> T {
        act(&mut self.server.lock())
    }

    /// Handles a request. This also works without a socket.
    ///
    /// # Errors
    /// Fails if a fault drops the response.
    pub async fn serve<B>(&self, request: http::Request<B>) -> Result<http::Response<Body>, ConnectionAborted>
    where
        B: hyper::body::Body<Data: Send> + Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let Some(request) = read(request).await else {
            return Ok(plain(StatusCode::BAD_REQUEST, "invalid request"));
        };
        let mut changes = self.changed.subscribe();
        let mut call = self.with_silently(|server| server.receive(request));
        loop {
            changes.mark_unchanged();
            match self.with_silently(|server| server.admit(&mut call)) {
                FaultDecision::Proceed => break,
                // sleep: the injected delay.
                FaultDecision::After(milliseconds) => tokio::time::sleep(Duration::from_millis(milliseconds)).await,
                // The sender is in `self`.
                FaultDecision::Blocked => changes.changed().await.map_err(|_| ConnectionAborted)?,
            }
        }
        match self.with(|server| server.respond(now(), call)) {
            Reply::Response(response) => Ok(respond(response)),
            Reply::Watch(id) => Ok(self.watch(id)),
            Reply::Dropped => Err(ConnectionAborted),
        }
    }

    /// The stream of a watch.
    fn watch(&self, id: WatchId) -> http::Response<Body> {
        let open = Open { shared: self.clone(), changes: self.changed.subscribe(), id, broken: false };
        let frames = stream::unfold(open, |mut open| async move {
            let frame = open.frame().await?;
            Some((frame, open))
        });
        let mut response = http::Response::new(StreamBody::new(frames).boxed_unsync());
        response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
        response
    }
}

/// An open watch, closed on drop.
struct Open {
    shared: Shared,
    changes: watch::Receiver<()>,
    id: WatchId,
    broken: bool,
}

impl Open {
    /// Returns the next frame, or `None` at the end.
    async fn frame(&mut self) -> Option<Result<Frame<Bytes>, ConnectionAborted>> {
        if self.broken {
            return None;
        }
        loop {
            self.changes.mark_unchanged();
            let now = now();
            match self.shared.with_silently(|server| server.next(now, self.id)) {
                Next::Bytes(bytes) => return Some(Ok(Frame::data(bytes))),
                Next::End => return None,
                Next::Aborted => {
                    self.broken = true;
                    // Let hyper flush earlier frames.
                    tokio::task::yield_now().await;
                    return Some(Err(ConnectionAborted));
                }
                Next::Wait(until) => {
                    let wait = Duration::from_millis(until.saturating_sub(now)).min(MAX_WAIT);
                    tokio::select! {
                        changed = self.changes.changed() => changed.ok()?,
                        // sleep: until the next bookmark or the watch timeout.
                        () = tokio::time::sleep(wait) => {}
                    }
                }
            }
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.shared.with(|server| server.close(self.id));
    }
}

/// A listening server. Dropping it closes the port and all connections.
#[derive(Debug)]
pub struct Running {
    shared: Shared,
    address: SocketAddr,
    serving: Option<JoinHandle<()>>,
}

impl Running {
    /// Starts the server on a free loopback port.
    ///
    /// # Errors
    /// Fails if binding fails.
    pub async fn start(server: Server) -> io::Result<Running> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let shared = Shared::new(server);
        let serving = Some(tokio::spawn(accept(listener, shared.clone())));
        Ok(Running { shared, address, serving })
    }

    /// Returns the listening address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL for a kubeconfig.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the server, for requests without a socket.
    pub fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Runs `act` on the server, for example to inject faults or change objects.
    pub fn with<T>(&self, act: impl FnOnce(&mut Server) -> T) -> T {
        self.shared.with(act)
    }

    /// Closes the port and all connections, keeping the objects.
    pub async fn stop(&mut self) {
        if let Some(serving) = self.serving.take() {
            serving.abort();
            // The port is free once the task has been canceled.
            let _cancelled = serving.await;
        }
    }

    /// Restarts the server on the same port.
    ///
    /// # Errors
    /// Fails if the port is now in use.
    pub async fn start_again(&mut self) -> io::Result<()> {
        if self.serving.is_none() {
            let listener = TcpListener::bind(self.address).await?;
            self.serving = Some(tokio::spawn(accept(listener, self.shared.clone())));
        }
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(serving) = &self.serving {
            serving.abort();
        }
    }
}

async fn accept(listener: TcpListener, shared: Shared) {
    // Aborting this task aborts all connections.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((stream, _)) = accepted {
                    connections.spawn(connection(stream, shared.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn connection(stream: TcpStream, shared: Shared) {
    // Nagle's algorithm would delay watch events.
    let _ = stream.set_nodelay(true);
    let service = service_fn(|request| shared.serve(request));
    // Disconnects and injected faults are expected.
    let _ended = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
}

/// Returns `None` for an unreadable or oversized body or an unsupported method.
async fn read<B>(request: http::Request<B>) -> Option<Request>
where
    B: hyper::body::Body<Data: Send> + Send,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (head, body) = request.into_parts();
    let method = match head.method {
        http::Method::GET => Method::Get,
        http::Method::POST => Method::Post,
        http::Method::PUT => Method::Put,
        http::Method::PATCH => Method::Patch,
        http::Method::DELETE => Method::Delete,
        _ => return None,
    };
    let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    let target = head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
    let (accept, content_type) = (text(header::ACCEPT), text(header::CONTENT_TYPE));
    let body = Limited::new(body, MAX_BODY_BYTES).collect().await.ok()?.to_bytes();
    Some(Request { method, target, accept, content_type, body })
}

fn respond(response: Response) -> http::Response<Body> {
    let status = StatusCode::from_u16(response.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut reply = http::Response::new(Full::new(response.body).map_err(|never| match never {}).boxed_unsync());
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static(response.content_type));
    if let Some(seconds) = response.retry_after {
        headers.insert(header::RETRY_AFTER, seconds.into());
    }
    reply
}

fn plain(status: StatusCode, text: &'static str) -> http::Response<Body> {
    respond(Response { code: status.as_u16(), content_type: "text/plain", retry_after: None, body: text.into() })
}

/// Returns the Unix time in milliseconds.
fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
