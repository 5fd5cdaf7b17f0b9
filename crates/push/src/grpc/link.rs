//! Implements the agent's side of `Push/Sync` directly on HTTP/2, with one task for the connection.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::SendStream;
use h2::client::Connection;
use http::{Request, header};
use proto::v1::agent_message::Message as ToController;
use proto::v1::{AgentMessage, ControllerMessage, ViewReport};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tonic::Status;

use super::signal::{CONNECTION, STREAM, Signal, TURNS};
use super::stream::{self, CONTENT_TYPE, Reader, SEND_BUFFER, WRITE_BYTES};
use super::tls::CONTROLLER_NAME;
use super::{CONNECTION_WINDOW, HEADERS, STREAM_WINDOW, SYNC_PATH, framing};
use crate::wire;

/// Capacity of the outgoing message queue.
const OUTGOING: usize = 64;
/// Signal: the link was dropped.
const DROPPED: u8 = 4;

/// An open stream. Dropping it closes the connection.
#[derive(Debug)]
pub struct Link {
    /// Messages to the controller, in order.
    pub send: mpsc::Sender<AgentMessage>,
    /// Has room for one report of traffic views, which is sent when no other message is waiting.
    pub reports: mpsc::Sender<ViewReport>,
    /// Messages from the controller.
    pub receive: Incoming,
}

/// The receiving half of a [`Link`].
#[derive(Debug)]
pub struct Incoming {
    reader: Reader,
    _guard: DropGuard,
}

impl Incoming {
    /// Returns the next message, or `None` once the controller has ended the stream. This is cancel safe.
    pub async fn message(&mut self) -> Result<Option<ControllerMessage>, Status> {
        poll_fn(|context| self.reader.poll_message(context)).await.map_err(unavailable)
    }
}

#[derive(Debug)]
struct DropGuard(Arc<Signal>);

impl Drop for DropGuard {
    fn drop(&mut self) {
        self.0.notify(DROPPED);
    }
}

/// Keeps the error as the source, which distinguishes it from a status that the controller sent.
fn unavailable(error: impl std::error::Error + Send + Sync + 'static) -> Status {
    let mut status = Status::unavailable(error.to_string());
    status.set_source(Arc::new(error));
    status
}

/// Calls `Push/Sync` on an established TLS connection and waits for the response headers.
pub(super) async fn open<IO>(io: IO) -> Result<Link, Status>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = h2::client::Builder::new();
    builder
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADERS)
        .max_send_buffer_size(SEND_BUFFER)
        .enable_push(false);
    let (mut client, connection) = builder.handshake(Box::new(io)).await.map_err(unavailable)?;
    let request = Request::post(format!("https://{CONTROLLER_NAME}{SYNC_PATH}"))
        .header(header::CONTENT_TYPE, CONTENT_TYPE)
        .header(header::TE, "trailers")
        .body(())
        .map_err(unavailable)?;
    let (response, stream) = client.send_request(request, false).map_err(unavailable)?;
    let (send, queue) = mpsc::channel(OUTGOING);
    let (reports, report_queue) = mpsc::channel(1);
    let guard = DropGuard(Arc::default());
    tokio::spawn(drive(connection, Some(Outgoing { queue, report_queue, stream }), Arc::clone(&guard.0)));
    let response = response.await.map_err(unavailable)?;
    match Status::from_header_map(response.headers()) {
        Some(status) => Err(status),
        None if !response.status().is_success() => Err(Status::unknown(format!("HTTP status {}", response.status()))),
        None => Ok(Link {
            send,
            reports,
            receive: Incoming { reader: Reader::new(response.into_body(), crate::limits::MESSAGE), _guard: guard },
        }),
    }
}

struct Outgoing {
    queue: mpsc::Receiver<AgentMessage>,
    report_queue: mpsc::Receiver<ViewReport>,
    stream: SendStream<Bytes>,
}

impl Outgoing {
    /// Moves queued messages to the stream. Completes when either of them is closed.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        loop {
            ready!(stream::poll_writable(&mut self.stream, context))?;
            let Some(first) = ready!(self.poll_next(context)) else {
                return Poll::Ready(self.stream.send_data(Bytes::new(), true));
            };
            let mut messages = Vec::new();
            framing::encode(&first, &mut messages);
            while messages.len() < WRITE_BYTES
                && let Ok(next) = self.queue.try_recv()
            {
                framing::encode(&next, &mut messages);
            }
            self.stream.send_data(messages.into(), false)?;
        }
    }

    /// Returns the next message of the queue, or else a report.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<AgentMessage>> {
        if let Poll::Ready(message) = self.queue.poll_recv(context) {
            return Poll::Ready(message);
        }
        let Poll::Ready(Some(report)) = self.report_queue.poll_recv(context) else { return Poll::Pending };
        Poll::Ready(Some(wire::to_controller(ToController::ViewReport(report))))
    }
}

/// Runs the connection until it closes or the link is dropped. Its errors reach the reader through the stream.
async fn drive<IO>(mut connection: Connection<IO>, mut outgoing: Option<Outgoing>, signal: Arc<Signal>)
where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let connection_waker = signal.waker(CONNECTION);
    let stream_waker = signal.waker(STREAM);
    signal.notify(CONNECTION | STREAM);
    poll_fn(|context| {
        for _ in 0..TURNS {
            let ready = ready!(signal.poll_take(context));
            if ready != CONNECTION {
                outgoing.take_if(|outgoing| outgoing.poll(&mut Context::from_waker(&stream_waker)).is_ready());
            }
            // A dropped link writes what the socket accepts, but does not wait for a peer that may be dead.
            if ready & (CONNECTION | DROPPED) != 0 {
                let closed = Pin::new(&mut connection).poll(&mut Context::from_waker(&connection_waker));
                if closed.is_ready() || ready & DROPPED != 0 {
                    return Poll::Ready(());
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
