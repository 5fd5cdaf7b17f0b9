//! Performs the HTTP handshake with a member and sends requests on the connection.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FutureExt, TryFutureExt};
use http::{Request, Response};
use hyper::body::Body;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use crate::clock;
use crate::protocol::body::{BodyError, ReceivedBody, RequestBody};
use crate::protocol::http2::{CONNECTION_WINDOW, SEND_BUFFER, STREAM_WINDOW, send_body};
use crate::protocol::max_header_fields;

/// How long to wait for a connection to finish its previous request. A member may respond without reading the body.
pub(super) const FINISH_TIMEOUT: Duration = Duration::from_millis(250);

/// The settings that must match to reuse a connection. Pools share members, but not CA bundles or client certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionKey {
    pub(super) http2: bool,
    /// The identity of the TLS settings; 0 without TLS.
    pub(super) tls: u64,
    pub(super) head_bytes: u32,
}

/// The sending half of an upstream connection, which closes when this is dropped.
#[derive(Debug)]
pub(super) struct Sender {
    protocol: Protocol,
    /// The task that drives the connection holds the receiver.
    open: oneshot::Sender<()>,
    pub(super) opened_ms: u64,
}

#[derive(Debug)]
enum Protocol {
    Http1(http1::SendRequest<RequestBody>),
    Http2 { sender: h2::client::SendRequest<Bytes>, upload: Option<AbortOnDropHandle<()>> },
}

/// A request that got no response.
pub(super) struct SendFailure {
    pub(super) error: BodyError,
    /// The request, if nothing of it was sent.
    pub(super) unsent: Option<Box<Request<RequestBody>>>,
    /// Whether the member sent something that is not a valid response.
    pub(super) is_malformed: bool,
}

impl SendFailure {
    fn http2(error: h2::Error, unsent: Option<Request<RequestBody>>) -> SendFailure {
        SendFailure { is_malformed: error.is_library(), error: BodyError::http(error), unsent: unsent.map(Box::new) }
    }
}

impl Sender {
    pub(super) async fn send(&mut self, request: Request<RequestBody>) -> Result<Response<ReceivedBody>, SendFailure> {
        let (sender, upload) = match &mut self.protocol {
            Protocol::Http2 { sender, upload } => (sender, upload),
            Protocol::Http1(sender) => {
                let response = sender.try_send_request(request).await.map_err(|mut error| SendFailure {
                    unsent: error.take_message().map(Box::new),
                    is_malformed: error.error().is_parse(),
                    error: BodyError::http(error.into_error()),
                })?;
                return Ok(response.map(ReceivedBody::from));
            }
        };
        if let Err(error) = poll_fn(|cx| sender.poll_ready(cx)).await {
            return Err(SendFailure::http2(error, Some(request)));
        }
        let (head, body) = request.into_parts();
        let (failed, is_empty) = (|error| SendFailure::http2(error, None), body.is_end_stream());
        let (response, stream) = sender.send_request(Request::from_parts(head, ()), is_empty).map_err(failed)?;
        // The caller applies the route's timeouts.
        *upload = (!is_empty).then(|| AbortOnDropHandle::new(tokio::spawn(send_body(stream, body, Duration::MAX))));
        let (head, stream) = response.await.map_err(failed)?.into_parts();
        let body = ReceivedBody::http2(stream, &head.headers);
        Ok(Response::from_parts(head, body))
    }

    /// Waits until the previous request has been written. Returns `false` if the connection cannot be used.
    pub(super) async fn is_ready(&mut self) -> bool {
        match &mut self.protocol {
            Protocol::Http1(sender) => sender.ready().await.is_ok(),
            Protocol::Http2 { upload, .. } => match upload.take() {
                Some(upload) => upload.await.is_ok(),
                None => true,
            },
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.open.is_closed() || matches!(&self.protocol, Protocol::Http1(sender) if sender.is_closed())
    }
}

pub(super) async fn handshake(
    io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    key: ConnectionKey,
) -> Result<Sender, BodyError> {
    if key.http2 {
        let (sender, connection) = h2::client::Builder::new()
            .enable_push(false)
            .initial_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_send_buffer_size(SEND_BUFFER)
            .max_header_list_size(key.head_bytes)
            .handshake(io)
            .await
            .map_err(BodyError::http)?;
        return Ok(drive(Protocol::Http2 { sender, upload: None }, connection.map_err(BodyError::http)));
    }
    let (sender, connection) = http1::Builder::new()
        .max_buf_size(key.head_bytes as usize)
        .max_headers(max_header_fields(key.head_bytes))
        .preserve_header_case(true)
        // One malformed field does not fail the response: it is repaired (RFC 9112 section 5) or dropped.
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .handshake(TokioIo::new(io))
        .await
        .map_err(BodyError::http)?;
    Ok(drive(Protocol::Http1(sender), connection.with_upgrades().map_err(BodyError::http)))
}

fn drive(protocol: Protocol, connection: impl Future<Output = Result<(), BodyError>> + Send + 'static) -> Sender {
    let (open, dropped) = oneshot::channel();
    // The connection would wait forever for a member that stops reading, holding the client's body and connection.
    let abandoned = dropped.then(|_| tokio::time::sleep(FINISH_TIMEOUT));
    tokio::spawn(async move {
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
    Sender { protocol, open, opened_ms: clock::now_ms() }
}
