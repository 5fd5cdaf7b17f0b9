//! Performs the HTTP handshake with a member and sends requests on the connection.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FutureExt, poll_immediate};
use h2::Reason;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::sync::oneshot;
use tokio::time::{Sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::budget::{self, Charge, ConnectionMemory};
use crate::clock;
use crate::protocol::body::{BodyError, ReceivedBody, RequestBody};
use crate::protocol::headers::request_memory;
use crate::protocol::http1::head::{ResponseHead, keep_alive_timeout, parse_response};
use crate::protocol::http1::{Connection, Framing, WriteError, encode};
use crate::protocol::http2::{CONNECTION_WINDOW, SEND_BUFFER, STREAM_WINDOW, send_body};
use crate::protocol::http2_flood::{Allowance, FloodDetector, MemberInput, PartialHead};
use crate::protocol::socket::Socket;

/// How long to wait for a connection to finish its previous request. A member may respond without reading the body.
const FINISH_TIMEOUT: Duration = Duration::from_millis(250);
/// How long before a member's announced idle timeout its connection is no longer used, so that a request does not cross
/// the close.
const EXPIRY_MARGIN_MS: u64 = 1_000;
/// The buffer capacity for a typical request head.
const HEAD_CAPACITY: usize = 1024;

/// The settings that must match to reuse a connection. Pools share members, but not CA bundles or client certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionKey {
    pub(super) http2: bool,
    /// The identity of the TLS settings; 0 without TLS.
    pub(super) tls: u64,
    pub(super) head_bytes: u32,
}

/// An upstream connection, which closes when this and the response body are dropped.
#[derive(Debug)]
pub(super) struct Sender {
    protocol: Protocol,
    /// The task that sends the rest of the last request body, and returns whether the connection is still usable.
    upload: Option<AbortOnDropHandle<bool>>,
    pub(super) opened_ms: u64,
    /// The idle timeout that applied to the last request.
    pub(super) idle_ms: u64,
    /// When the member may be about to close the connection, according to its last response.
    pub(super) expires_ms: u64,
    /// For the response timeouts of all requests on the connection.
    pub(super) timer: Option<Pin<Box<Sleep>>>,
    pub(super) charge: Charge,
    /// Counts for the request while there is one, because `charge` cannot be evicted then.
    pub(super) memory: ConnectionMemory,
}

#[derive(Debug)]
enum Protocol {
    Http1 {
        connection: Connection,
        head_bytes: u32,
        keep_alive: bool,
    },
    Http2 {
        sender: Box<h2::client::SendRequest<Bytes>>,
        /// The task that drives the connection holds the receiver.
        open: oneshot::Sender<()>,
        allowance: Arc<Allowance>,
        partial_head: Arc<PartialHead>,
    },
}

/// A request that got no response.
pub(super) struct SendFailure {
    pub(super) error: BodyError,
    /// Whether the request was not sent, or the member declared it unprocessed (RFC 9113 section 8.7).
    pub(super) is_unprocessed: bool,
    /// Whether the member sent something that is not a valid response.
    pub(super) is_malformed: bool,
    /// Whether TCP gave up because the member's node stopped responding.
    pub(super) is_unreachable: bool,
}

impl SendFailure {
    fn new(error: BodyError) -> SendFailure {
        SendFailure { error, is_unprocessed: false, is_malformed: false, is_unreachable: false }
    }

    fn malformed(why: &'static str) -> SendFailure {
        SendFailure { is_malformed: true, ..SendFailure::new(BodyError::Http(why.into())) }
    }
}

/// When TCP times out, Linux reports the last ICMP error instead, if there was one (tcp(7)).
fn is_unreachable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)
}

impl From<io::Error> for SendFailure {
    fn from(error: io::Error) -> SendFailure {
        SendFailure { is_unreachable: is_unreachable(&error), ..SendFailure::new(BodyError::http(error)) }
    }
}

impl From<h2::Error> for SendFailure {
    fn from(error: h2::Error) -> SendFailure {
        let is_malformed = error.is_library();
        let is_unreachable = error.get_io().is_some_and(is_unreachable);
        // h2 passes a GOAWAY only to the streams above its last stream identifier.
        let is_unprocessed =
            error.is_remote() && (error.is_go_away() || error.reason() == Some(Reason::REFUSED_STREAM));
        SendFailure { error: BodyError::http(error), is_unprocessed, is_malformed, is_unreachable }
    }
}

type Sent = Result<Response<ReceivedBody>, SendFailure>;

impl Sender {
    /// Sends `request` and returns the response head. With a `copy` of its body, the request stays intact. The
    /// memory of the connection and an incomplete response head count for the request's `charge`.
    ///
    /// `encoded` is the whole request, if it is for HTTP/1 and has already been encoded.
    pub(super) async fn send(
        &mut self,
        request: &mut Request<RequestBody>,
        encoded: Option<&[u8]>,
        copy: Option<RequestBody>,
        charge: &Charge,
    ) -> Sent {
        self.memory.charge_to(charge);
        let (connection, head_bytes, keep_alive) = match &mut self.protocol {
            Protocol::Http1 { connection, head_bytes, keep_alive } => (connection, *head_bytes, keep_alive),
            Protocol::Http2 { sender, allowance, .. } => {
                return Box::pin(send_http2(sender, allowance, &self.memory, &mut self.upload, request, copy)).await;
            }
        };

        // A failed write is no error yet: the member may have responded before it closed the connection.
        let mut is_written = true;
        let mut upload = None;
        if let Some(encoded) = encoded {
            is_written = connection.write_and_flush(encoded).await.is_ok();
        } else {
            let body = copy.unwrap_or_else(|| std::mem::take(request.body_mut()));
            upload = Some(Box::pin(write_request(connection, request, body)));
        }

        // The connection is not reused unless a response allows it.
        *keep_alive = false;
        let method = request.method();
        let mut partial_head = None;
        let head = poll_fn(|cx| {
            if let Some(writing) = &mut upload
                && let Poll::Ready(result) = writing.as_mut().poll(cx)
            {
                upload = None;
                is_written = result.map_err(SendFailure::new)?;
            }

            let head = connection.poll_head(cx, head_bytes, |input, max| parse_response(input, max, method));
            if head.is_pending() && connection.has_input() {
                partial_head.get_or_insert_with(|| charge.reserve(2 * u64::from(head_bytes)));
            }
            let head = ready!(head)?;
            Poll::Ready(head.map_err(SendFailure::malformed))
        });
        let ResponseHead { response, framing, keep_alive: is_persistent } = head.await?;

        // A member that responds early may not read the rest of the body, and parse it as the next request instead.
        *keep_alive = is_persistent && is_written && upload.is_none();
        self.expires_ms = keep_alive_timeout(response.headers()).map_or(u64::MAX, expiry_ms);

        let body = ReceivedBody::http1(connection.response_body(framing));
        // If the response has come early, the upload continues beside its body.
        self.upload = upload.map(|upload| {
            // The upload holds the encoded head, which the member may not have read.
            let head_memory = charge.reserve_head(request_memory(request.uri(), request.headers()));
            spawn(async move {
                let result = upload.await;
                drop(head_memory);
                matches!(result, Ok(true))
            })
        });
        Ok(response.map(|()| body))
    }

    /// Waits until the previous request has been written. Returns whether the connection can be used, or `None` after a
    /// timeout.
    pub(super) async fn finish_upload(&mut self) -> Option<bool> {
        let Some(upload) = self.upload.take() else { return Some(true) };
        let is_written = Box::pin(timeout(FINISH_TIMEOUT, upload)).await.ok()?;
        Some(is_written.unwrap_or(false) && !self.is_closed())
    }

    /// Returns whether the last exchange permits another one.
    pub(super) fn allows_reuse(&self) -> bool {
        match &self.protocol {
            Protocol::Http1 { keep_alive, .. } => *keep_alive,
            Protocol::Http2 { open, partial_head, .. } => !open.is_closed() && partial_head.lock().is_none(),
        }
    }

    /// Returns whether an idle connection has become unusable. Bytes that answer no request make it so.
    pub(super) fn is_closed(&self) -> bool {
        if !self.allows_reuse() {
            return true;
        }
        match &self.protocol {
            Protocol::Http1 { connection, .. } => !connection.is_idle(),
            Protocol::Http2 { .. } => false,
        }
    }

    pub(super) fn http1_connection(&self) -> Option<Connection> {
        if let Protocol::Http1 { connection, .. } = &self.protocol { Some(connection.clone()) } else { None }
    }
}

/// Counts from the response head, because the member's timer starts when it has written the body, not when that is read.
fn expiry_ms(timeout_seconds: u64) -> u64 {
    let timeout_ms = timeout_seconds.saturating_mul(1_000);
    clock::now_ms().saturating_add(timeout_ms - EXPIRY_MARGIN_MS.min(timeout_ms / 2))
}

pub(super) fn encode_head(request: &Request<RequestBody>, framing: Framing) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_CAPACITY);
    encode::request(&mut out, request, framing);
    out
}

/// Returns a future that writes an HTTP/1 request, and returns whether the socket took all of it. It fails if the body
/// does. It borrows nothing, so that it can continue as a task after an early response.
fn write_request(
    connection: &Connection,
    request: &Request<RequestBody>,
    body: RequestBody,
) -> impl Future<Output = Result<bool, BodyError>> + use<> {
    let framing = body.size_hint().exact().map_or(Framing::Chunked, Framing::Length);
    let mut out = encode_head(request, framing);
    let mut connection = connection.clone();
    let declared = encode::declared_trailers(request.headers());

    async move {
        let mut body = body;
        let error = match connection.write_message(&mut out, &mut body, framing, &declared).await {
            Ok(()) => return Ok(true),
            Err(WriteError::Socket(_)) => return Ok(false),
            Err(WriteError::Body(error)) => error,
            Err(error @ WriteError::Length) => BodyError::http(error),
        };
        // The member must not wait for the rest.
        connection.close();
        Err(error)
    }
}

fn spawn(upload: impl Future<Output = bool> + Send + 'static) -> AbortOnDropHandle<bool> {
    AbortOnDropHandle::new(budget::spawn(upload))
}

async fn send_http2(
    sender: &mut h2::client::SendRequest<Bytes>,
    allowance: &Arc<Allowance>,
    memory: &ConnectionMemory,
    upload: &mut Option<AbortOnDropHandle<bool>>,
    request: &mut Request<RequestBody>,
    copy: Option<RequestBody>,
) -> Sent {
    poll_fn(|cx| sender.poll_ready(cx)).await.map_err(|error| SendFailure { is_unprocessed: true, ..error.into() })?;

    // With a copy of the body, the request must stay intact for a retry.
    let mut head = Request::new(());
    *head.method_mut() = request.method().clone();
    *head.uri_mut() = request.uri().clone();
    *head.version_mut() = request.version();
    *head.headers_mut() =
        if copy.is_some() { request.headers().clone() } else { std::mem::take(request.headers_mut()) };
    let body = copy.unwrap_or_else(|| std::mem::take(request.body_mut()));

    let is_empty = body.is_end_stream();
    allowance.add_request();
    let (response, stream) = sender.send_request(head, is_empty)?;

    if !is_empty {
        let allowance = Arc::clone(allowance);
        let body = body.map_frame(move |frame| {
            allowance.add_frame(frame.data_ref().map_or(0, Bytes::len));
            frame
        });

        let memory = memory.clone();
        // The caller applies the route's timeouts.
        let mut sending = Box::pin(async move { send_body(stream, body, Duration::MAX, &memory).await });
        // A short body has often arrived already, and needs no task.
        let is_sent = poll_immediate(&mut sending).await.is_some();
        *upload = if is_sent { None } else { Some(spawn(sending.map(|()| true))) };
    }

    let (head, stream) = response.await?.into_parts();
    let body = ReceivedBody::http2(stream, &head.headers);
    Ok(Response::from_parts(head, body))
}

pub(super) async fn handshake(socket: impl Socket, key: ConnectionKey, charge: Charge) -> Result<Sender, BodyError> {
    let memory = socket.tcp().memory();
    let protocol = if key.http2 {
        handshake_http2(socket, key.head_bytes, &charge).await?
    } else {
        Protocol::Http1 { connection: Connection::new(socket), head_bytes: key.head_bytes, keep_alive: true }
    };

    let opened_ms = clock::now_ms();
    Ok(Sender { protocol, upload: None, opened_ms, idle_ms: 0, expires_ms: u64::MAX, timer: None, charge, memory })
}

async fn handshake_http2(socket: impl Socket, head_bytes: u32, charge: &Charge) -> Result<Protocol, BodyError> {
    let allowance = Arc::<Allowance>::default();
    let memory = socket.tcp().memory();
    let (reader, writer) = tokio::io::split(socket);
    let detector = FloodDetector::for_member(charge.budget(), Arc::clone(&allowance));
    let partial_head = Arc::default();
    let input = MemberInput { reader, detector, memory, partial_head: Arc::downgrade(&partial_head), head_bytes };
    let socket = tokio::io::join(input, writer);

    let (sender, connection) = h2::client::Builder::new()
        .enable_push(false)
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buffer_size(SEND_BUFFER)
        .max_header_list_size(head_bytes)
        .handshake(socket)
        .await
        .map_err(BodyError::http)?;

    let (open, dropped) = oneshot::channel();
    // The connection would wait forever for a member that stops reading, holding the client's body and connection.
    let abandoned = dropped.then(|_| tokio::time::sleep(FINISH_TIMEOUT));
    charge.spawner().spawn(async move {
        tokio::select! {
            biased;
            ended = connection => {
                if let Err(error) = ended {
                    tracing::debug!(%error, "upstream connection failed");
                }
            }
            () = abandoned => {}
        }
    });
    Ok(Protocol::Http2 { sender: Box::new(sender), open, allowance, partial_head })
}
