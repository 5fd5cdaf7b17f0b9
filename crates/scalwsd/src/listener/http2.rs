//! Serves HTTP/2 on a client connection. It uses h2 directly, because hyper hides flow control.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use config::ClientLimits;
use futures_util::future::Either;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Instant, sleep, timeout};

use super::boxed_future::box_in_place;
use super::client_stream::ReadBurst;
use super::shutdown::stopped;
use super::upload_window::{LARGE_WINDOW, UploadWindow};
use crate::budget::{Charge, ConnectionMemory, Cost, poll_turn};
use crate::clock;
use crate::handler::Handler;
use crate::peer::Peer;
use crate::protocol::body::ReceivedBody;
use crate::protocol::headers::{excess_memory, remove_hop_by_hop};
use crate::protocol::http1::Connection;
use crate::protocol::http2::{CONNECTION_WINDOW, MAX_STREAMS, SEND_BUFFER, STREAM_WINDOW, enable_keepalive, send_body};
use crate::protocol::http2_flood::Allowance;
use crate::protocol::socket::Socket;

/// A client that resets a stream after waiting this long has hit a deadline, and is not flooding.
/// [`MAX_STREAMS`] limits the rate of such streams to that of a backend with this latency.
const MIN_DEADLINE_NS: u64 = 50_000_000;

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
    let stream = Connection::new(stream);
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
    let handshake = charge.unless_evicted(Box::pin(timeout(limits.header_timeout(), builder.handshake(stream)))).await;
    let Some(handshake) = handshake else { return Ok(()) };
    let mut connection = handshake??;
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
    let mut timer = pin!(sleep(limits.keep_alive_timeout()));
    let mut is_idle = true;
    let mut is_closing = false;
    let mut is_multiplexing = false;
    let mut have_streams_run = true;
    let mut upload_window = UploadWindow::default();
    let mut window = STREAM_WINDOW;
    poll_fn(|cx| {
        // Every `poll_accept` reads, so without a limit this loop would decode all heads before any is handled.
        if have_streams_run {
            context.burst.reset();
        }
        while let Poll::Ready(accepted) = connection.poll_accept(cx) {
            let Some((request, respond)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
            if !is_multiplexing {
                is_multiplexing = true;
                charge.set_multiplexing();
            }
            streams.push(Either::Right(box_in_place(|| serve_stream(request, respond, &context))));
            is_idle = false;
        }
        while let Poll::Ready(Some(())) = streams.poll_next_unpin(cx) {}
        have_streams_run = poll_turn(cx).is_ready();

        let uploaded = context.uploaded.swap(0, Ordering::Relaxed);
        let wanted = upload_window.poll_size(cx, uploaded, streams.len() - 1, charge);
        if !upload_window.cover(streams.len() - 1) {
            // Further streams get ordinary windows on a new connection.
            peer.request_shutdown();
        }
        // This fails until the client has acknowledged the last change, which wakes this task.
        if wanted != window && connection.set_initial_window_size(wanted).is_ok() {
            window = wanted;
            connection.set_target_window_size(MAX_STREAMS * LARGE_WINDOW);
            cx.waker().wake_by_ref();
        }

        let has_only_placeholder = streams.len() == 1;
        if !is_idle && has_only_placeholder {
            is_idle = true;
            let idle_timeout = if is_closing { limits.send_timeout() } else { limits.keep_alive_timeout() };
            timer.as_mut().reset(Instant::now() + idle_timeout);
            if !context.keeps_alive.load(Ordering::Relaxed) {
                peer.request_shutdown();
            }
        }
        // h2 may still be sending the end of a response.
        if is_multiplexing && is_idle && !connection.has_streams() {
            is_multiplexing = false;
            // A client may ignore the GOAWAY.
            if is_closing || !context.keeps_alive.load(Ordering::Relaxed) {
                charge.set_closing();
            } else {
                charge.set_idle();
            }
        }
        if charge.poll_evicted(cx).is_ready() {
            // The GOAWAY is sent only if that needs no waiting.
            connection.abrupt_shutdown(if is_multiplexing { Reason::ENHANCE_YOUR_CALM } else { Reason::NO_ERROR });
            let _sent = connection.poll_closed(cx);
            return Poll::Ready(Ok(()));
        }
        let is_expired = is_idle && clock::has_expired(timer.as_mut(), cx);
        if is_closing && is_expired {
            return Poll::Ready(Err(anyhow::anyhow!("the client did not acknowledge the GOAWAY")));
        }
        if !is_closing && (is_expired || shutdown.as_mut().poll(cx).is_ready()) {
            connection.graceful_shutdown();
            is_idle = false;
            is_closing = true;
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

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
        remove_hop_by_hop(&mut head.headers);
        if !head.headers.contains_key(DATE) {
            let now = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()));
            head.headers.extend(now.map(|now| (DATE, now)));
        }
        if let Some(length @ 1..) = body.size_hint().exact() {
            head.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
        }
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

/// Polls a stream's future. If a sibling has used up Tokio's budget or the task's turn, this queues the stream ahead of
/// that sibling.
fn in_turn<F: Future>(future: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output> {
    if !has_budget_remaining() {
        cx.waker().wake_by_ref();
        return Poll::Pending;
    }
    ready!(poll_turn(cx));
    future.poll(cx)
}
