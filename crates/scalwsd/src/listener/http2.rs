//! Serves HTTP/2 on a client connection. It uses h2 directly, because hyper hides flow control.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use config::ClientLimits;
use futures_util::future::Either;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::header::DATE;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::boxed_future::box_in_place;
use super::client_stream::ReadBurst;
use super::multiplexing::{Activity, MIN_DEADLINE_NS, in_turn, prepare_response_headers};
use super::shutdown::stopped;
use super::upload_window::{LARGE_WINDOW, UploadWindow};
use crate::budget::{Charge, ConnectionMemory, Cost, poll_turn};
use crate::clock;
use crate::handler::Handler;
use crate::peer::Peer;
use crate::protocol::body::ReceivedBody;
use crate::protocol::headers::excess_memory;
use crate::protocol::http1::Connection;
use crate::protocol::http2::{CONNECTION_WINDOW, MAX_STREAMS, SEND_BUFFER, STREAM_WINDOW, enable_keepalive, send_body};
use crate::protocol::http2_flood::Allowance;
use crate::protocol::socket::Socket;

/// What the streams of a connection share.
pub(super) struct ConnectionContext<'a> {
    pub(super) handler: &'a Handler,
    pub(super) peer: &'a Arc<Peer>,
    pub(super) charge: &'a Charge,
    pub(super) memory: ConnectionMemory,
    pub(super) allowance: Arc<Allowance>,
    pub(super) burst: ReadBurst,
    pub(super) limits: ClientLimits,
    /// The bytes of large request bodies since the window was last updated.
    pub(super) uploaded: Arc<AtomicUsize>,
    /// Whether the budget, at the last response, had room for the connection to stay open without streams.
    pub keeps_alive: AtomicBool,
}

impl ConnectionContext<'_> {
    /// Ties the memory of a large head to its `Date`, which h2 drops with it.
    fn account_for_head(&self, headers: &mut HeaderMap) {
        self.allowance.add_frame(0);
        let memory @ 1.. = excess_memory(headers) else { return };
        self.memory.queue_head(memory);
        if let Some(date) = headers.get_mut(DATE) {
            self.charge.reserve(memory).move_to_field(date);
        }
    }
}

/// Serves until the connection closes or is evicted. It shuts down gracefully when the listener drains.
pub(super) async fn serve(stream: impl Socket, context: ConnectionContext<'_>) -> anyhow::Result<()> {
    let ConnectionContext { handler, peer, charge, limits, .. } = context;
    let _buffers = charge.reserve(Cost::HTTP2_BYTES);
    enable_keepalive(&stream.tcp().lock(), Duration::from_secs(30))?;

    let handshake = Box::pin(timeout(limits.header_timeout(), settings(&limits).handshake(Connection::new(stream))));
    let handshake = charge.unless_evicted(handshake).await;
    let Some(handshake) = handshake else { return Ok(()) };
    let connection = handshake??;

    let idle_timer = pin!(sleep(limits.keep_alive_timeout()));
    let mut server = Server::new(connection, &context, idle_timer);
    let mut shutdown = pin!(async {
        tokio::select! {
            biased;
            () = stopped(&handler.draining) => {}
            () = peer.shutdown_requested.notified() => {}
        }
    });

    // Streams run in this task, so that the responses that become ready together share one write.
    let mut streams = FuturesUnordered::new();
    // The set wakes this task again whenever it has polled all its futures, which with one stream is every time. A
    // placeholder that is never woken prevents that.
    streams.push(Either::Left(pending()));

    let mut have_streams_run = true;
    poll_fn(|cx| {
        // Every `poll_accept` reads, so without a limit this loop would decode all heads before any is handled.
        if have_streams_run {
            context.burst.reset();
        }
        while let Poll::Ready(accepted) = server.connection.poll_accept(cx) {
            let Some((request, respond)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
            server.begin_stream();
            streams.push(Either::Right(box_in_place(|| serve_stream(request, respond, &context))));
        }

        while let Poll::Ready(Some(())) = streams.poll_next_unpin(cx) {}
        have_streams_run = poll_turn(cx).is_ready();

        // The placeholder is not a stream.
        let open_streams = streams.len() - 1;
        server.resize_window(cx, open_streams);
        server.update_activity(open_streams);
        server.poll_shutdown(cx, shutdown.as_mut())
    })
    .await
}

/// Returns the HTTP/2 settings and limits of a client connection.
fn settings(limits: &ClientLimits) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .max_concurrent_streams(MAX_STREAMS)
        // A client may cancel all its streams at once. The limit still stops a rapid reset attack (CVE-2023-44487).
        .max_pending_accept_reset_streams(2 * MAX_STREAMS as usize)
        .max_header_list_size(limits.head_bytes)
        .max_send_buffer_size(SEND_BUFFER)
        // The default would grow with the connection's window.
        .data_frame_budget(CONNECTION_WINDOW as usize / 2)
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    builder
}

/// The state of a connection after its handshake, apart from its streams.
struct Server<'a> {
    context: &'a ConnectionContext<'a>,
    upload_window: UploadWindow,
    connection: h2::server::Connection<Connection, Bytes>,
    /// The initial stream window that was last announced to the client, in bytes.
    window: u32,
    activity: Activity,
    /// Whether a graceful shutdown has begun. The client may open streams until it has seen the GOAWAY.
    is_closing: bool,
    /// Limits the wait for the next request, or for the client to acknowledge the GOAWAY.
    idle_timer: Pin<&'a mut Sleep>,
}

impl<'a> Server<'a> {
    fn new(
        connection: h2::server::Connection<Connection, Bytes>,
        context: &'a ConnectionContext<'a>,
        idle_timer: Pin<&'a mut Sleep>,
    ) -> Server<'a> {
        Server {
            context,
            upload_window: UploadWindow::default(),
            connection,
            window: STREAM_WINDOW,
            activity: Activity::Idle,
            is_closing: false,
            idle_timer,
        }
    }

    fn begin_stream(&mut self) {
        if self.activity == Activity::Idle {
            self.context.charge.set_multiplexing();
        }
        self.activity = Activity::Serving;
    }

    /// Enlarges the flow control windows during a fast upload, and restores them after it.
    fn resize_window(&mut self, cx: &mut Context<'_>, open_streams: usize) {
        let uploaded = self.context.uploaded.swap(0, Ordering::Relaxed);
        let wanted = self.upload_window.poll_size(cx, uploaded, open_streams, self.context.charge);
        let is_covered = self.upload_window.cover(open_streams);
        if !is_covered {
            // Further streams get ordinary windows on a new connection.
            self.context.peer.request_shutdown();
        }
        if wanted == self.window {
            return;
        }

        // This fails until the client has acknowledged the last change, which wakes this task.
        let announced = self.connection.set_initial_window_size(wanted);
        if announced.is_ok() {
            self.window = wanted;
            self.connection.set_target_window_size(MAX_STREAMS * LARGE_WINDOW);
            cx.waker().wake_by_ref();
        }
    }

    fn update_activity(&mut self, open_streams: usize) {
        let ConnectionContext { peer, charge, keeps_alive, .. } = self.context;
        let keeps_alive = keeps_alive.load(Ordering::Relaxed);

        if self.activity == Activity::Serving && open_streams == 0 {
            self.activity.begin_flushing(peer, keeps_alive);
            self.restart_idle_timer();
        }

        if self.activity == Activity::Flushing && !self.connection.has_streams() {
            self.activity.become_idle(charge, keeps_alive && !self.is_closing);
        }
    }

    fn restart_idle_timer(&mut self) {
        let limits = &self.context.limits;
        let idle_timeout = if self.is_closing { limits.send_timeout() } else { limits.keep_alive_timeout() };
        self.idle_timer.as_mut().reset(Instant::now() + idle_timeout);
    }

    /// Begins a graceful shutdown when it is `requested` or the connection has been idle for too long.
    ///
    /// This is ready only if the connection must be dropped. A graceful shutdown ends when h2 accepts no more streams.
    fn poll_shutdown(
        &mut self,
        cx: &mut Context<'_>,
        requested: Pin<&mut impl Future<Output = ()>>,
    ) -> Poll<anyhow::Result<()>> {
        if self.context.charge.poll_evicted(cx).is_ready() {
            let reason = if self.activity == Activity::Idle { Reason::NO_ERROR } else { Reason::ENHANCE_YOUR_CALM };
            self.connection.abrupt_shutdown(reason);
            // The GOAWAY is sent only if that needs no waiting.
            let _sent = self.connection.poll_closed(cx);
            return Poll::Ready(Ok(()));
        }

        let is_expired = self.activity != Activity::Serving && clock::has_expired(self.idle_timer.as_mut(), cx);
        if self.is_closing {
            if is_expired {
                return Poll::Ready(Err(anyhow::anyhow!("the client did not acknowledge the GOAWAY")));
            }
            return Poll::Pending;
        }

        if is_expired || requested.poll(cx).is_ready() {
            self.connection.graceful_shutdown();
            self.is_closing = true;
            self.restart_idle_timer();
            // The GOAWAY is written when the connection is next polled.
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

/// Handles one request and sends its response. Cancels it if the client resets the stream.
// An `async fn` would hold three copies of the head.
fn serve_stream(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    context: &ConnectionContext<'_>,
) -> impl Future<Output = ()> {
    let (mut head, stream) = request.into_parts();
    async move {
        let charge = context.charge.open_stream();
        let is_head = head.method == Method::HEAD;
        let began_ns = clock::coarse_ns();

        let response = {
            let body = ReceivedBody::http2(stream, &head.headers);
            body.count_large_in(&context.uploaded);
            let handling = pin!(context.handler.handle(context.peer, &charge, &mut head, body, None));
            let mut handling = pin!(charge.unless_evicted(handling));
            poll_fn(|cx| match respond.poll_reset(cx) {
                Poll::Ready(_) => Poll::Ready(None),
                Poll::Pending => {
                    let response = in_turn(handling.as_mut(), cx);
                    // Not only after the response: a flood that gets none would share the turns of all new connections.
                    context.charge.copy_namespace(&charge);
                    response
                }
            })
            .await
        };

        // Sending the response takes as long as the client likes.
        drop(head);
        let Some(response) = response else {
            if clock::coarse_ns() - began_ns >= MIN_DEADLINE_NS {
                context.allowance.add_frame(0);
            }
            return;
        };
        context.keeps_alive.store(charge.admits_keep_alive(), Ordering::Relaxed);

        let (mut head, body) = response.into_parts();
        prepare_response_headers(&mut head.headers, body.size_hint().exact());
        context.account_for_head(&mut head.headers);

        let is_empty = is_head || body.is_end_stream();
        match respond.send_response(Response::from_parts(head, ()), is_empty) {
            Ok(stream) if !is_empty => {
                let body = body.map_frame(|frame| {
                    context.allowance.add_frame(frame.data_ref().map_or(0, Bytes::len));
                    frame
                });
                let sending = pin!(send_body(stream, body, context.limits.send_timeout(), &context.memory));
                let mut sending = pin!(charge.unless_evicted(sending));
                poll_fn(|cx| in_turn(sending.as_mut(), cx)).await;
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "failed to send an HTTP/2 response"),
        }
    }
}
