//! Performs upstream HTTP handshakes and keeps a member's idle connections for reuse.
//!
//! A connection carries one request at a time, also with HTTP/2. Streams that share a connection share its flow control
//! window, its stream limit and its errors, so one client could stall or reset the requests of others.

use std::time::Duration;

use futures_util::future::{Either, FutureExt};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;

use crate::clock;
use crate::protocol::body::RequestBody;
use crate::protocol::max_header_fields;

/// The maximum idle connections per member and [`ConnectionKey`].
const IDLE_MAX: usize = 128;
/// The idle connection timeout.
const IDLE_MS: u64 = 60_000;
/// How long to wait for a connection to finish its previous request. A member may respond without reading the body.
const FINISH_TIMEOUT: Duration = Duration::from_millis(250);
/// The maximum unread bytes of an HTTP/2 response.
const STREAM_WINDOW: u32 = 128 << 10;
/// h2 fails a connection once its unread DATA frames, at 256 bytes each, exceed half of this window. This leaves room
/// for a stream window full of the smallest gRPC messages, which have 5 bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// The settings that must match to reuse a connection. Pools share members, but not CA bundles or client certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionKey {
    pub(super) http2: bool,
    /// The identity of the TLS settings; 0 without TLS.
    pub(super) tls: u64,
    pub(super) head_bytes: u32,
}

/// The sending half of an upstream connection.
#[derive(Debug)]
pub(super) enum Sender {
    Http1 { sender: http1::SendRequest<RequestBody>, _close_on_drop: oneshot::Sender<()> },
    Http2(http2::SendRequest<RequestBody>),
}

/// A member's idle connections by key, most recently used last.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<Vec<(ConnectionKey, Vec<Idle>)>>);

#[derive(Debug)]
struct Idle {
    sender: Sender,
    used_ms: u64,
}

impl Sender {
    pub(super) fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<RequestBody>>>> {
        match self {
            Sender::Http1 { sender, .. } => Either::Left(sender.try_send_request(request)),
            Sender::Http2(sender) => Either::Right(sender.try_send_request(request)),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        match self {
            Sender::Http1 { sender, .. } => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        }
    }
}

impl Idle {
    fn is_usable(&self, now_ms: u64) -> bool {
        self.used_ms + IDLE_MS >= now_ms && !self.sender.is_closed()
    }
}

impl Connections {
    /// Returns a ready idle connection. The member may still have closed it concurrently.
    pub(super) async fn reuse(&self, key: ConnectionKey) -> Option<Sender> {
        loop {
            let mut sender = self.take(key)?;
            let Sender::Http1 { sender: http1, .. } = &mut sender else { return Some(sender) };
            if http1.is_ready() || tokio::time::timeout(FINISH_TIMEOUT, http1.ready()).await.ok()?.is_ok() {
                return Some(sender);
            }
        }
    }

    fn take(&self, key: ConnectionKey) -> Option<Sender> {
        let now_ms = clock::now_ms();
        let mut all = self.0.lock();
        let (_, idle) = all.iter_mut().find(|(theirs, _)| *theirs == key)?;
        std::iter::from_fn(|| idle.pop()).find(|idle| idle.is_usable(now_ms)).map(|idle| idle.sender)
    }

    pub(super) fn put(&self, key: ConnectionKey, sender: Sender) {
        let new = Idle { sender, used_ms: clock::now_ms() };
        let mut all = self.0.lock();
        match all.iter_mut().find(|(theirs, _)| *theirs == key) {
            Some((_, idle)) if idle.len() < IDLE_MAX => idle.push(new),
            Some(_) => {}
            None => all.push((key, vec![new])),
        }
    }

    /// Drops expired idle connections.
    pub(crate) fn sweep(&self) {
        let now_ms = clock::now_ms();
        self.0.lock().retain_mut(|(_, idle)| {
            idle.retain(|idle| idle.is_usable(now_ms));
            !idle.is_empty()
        });
    }
}

pub(super) async fn handshake(
    io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    key: ConnectionKey,
) -> hyper::Result<Sender> {
    let io = TokioIo::new(io);
    if !key.http2 {
        let (sender, connection) = http1::Builder::new()
            .max_buf_size(key.head_bytes as usize)
            .max_headers(max_header_fields(key.head_bytes))
            .preserve_header_case(true)
            // One malformed field does not fail the response: it is repaired (RFC 9112 section 5) or dropped.
            .allow_spaces_after_header_name_in_responses(true)
            .allow_obsolete_multiline_headers_in_responses(true)
            .ignore_invalid_headers_in_responses(true)
            .handshake(io)
            .await?;
        let (close_on_drop, released) = oneshot::channel();
        // hyper would wait forever for a member that stops reading, holding the client's body and connection.
        let abandoned = released.then(|_| tokio::time::sleep(FINISH_TIMEOUT));
        let mut connection = connection.with_upgrades();
        drive(async move {
            tokio::select! {
                biased;
                ended = &mut connection => ended,
                () = abandoned => Ok(()),
            }
        });
        return Ok(Sender::Http1 { sender, _close_on_drop: close_on_drop });
    }
    // gRPC servers close connections that send PINGs, so neither keep-alive nor the adaptive window is enabled.
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(STREAM_WINDOW as usize)
        .max_header_list_size(key.head_bytes)
        .handshake(io)
        .await?;
    drive(connection);
    Ok(Sender::Http2(sender))
}

fn drive(connection: impl Future<Output = hyper::Result<()>> + Send + 'static) {
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "upstream connection failed");
        }
    });
}
