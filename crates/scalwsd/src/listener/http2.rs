//! Serves HTTP/2 on a client connection. It uses h2 directly, because hyper hides flow control.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use config::ClientLimits;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::RecvStream;
use h2::server::SendResponse;
use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderValue, Method, Request, Response};
use hyper::body::Body;
use tokio::task::coop::has_budget_remaining;
use tokio::time::{Instant, sleep, timeout};

use crate::clock;
use crate::handler::Handler;
use crate::peer::Peer;
use crate::protocol::body::ReceivedBody;
use crate::protocol::headers::remove_hop_by_hop;
use crate::protocol::http2::{CONNECTION_WINDOW, MAX_STREAMS, SEND_BUFFER, STREAM_WINDOW, enable_keepalive, send_body};
use crate::protocol::socket::Socket;

/// Serves until the connection closes. `stopped` starts a graceful shutdown.
pub(super) async fn serve(
    stream: impl Socket,
    handler: &Handler,
    peer: &Arc<Peer>,
    limits: ClientLimits,
    stopped: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    enable_keepalive(stream.tcp(), Duration::from_secs(30))?;
    let mut builder = h2::server::Builder::new();
    builder
        .max_concurrent_streams(MAX_STREAMS)
        // A client may cancel all its streams at once. The limit still stops a rapid reset attack (CVE-2023-44487).
        .max_pending_accept_reset_streams(2 * MAX_STREAMS as usize)
        .max_header_list_size(limits.head_bytes)
        .max_send_buffer_size(SEND_BUFFER)
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    let mut connection = timeout(limits.header_timeout(), builder.handshake(stream)).await??;
    let mut shutdown = pin!(async {
        tokio::select! {
            () = stopped => {}
            () = peer.shutdown_requested.notified() => {}
        }
    });
    // Streams run in this task, so that the responses that become ready together share one write.
    let (mut streams, mut timer) = (FuturesUnordered::new(), pin!(sleep(limits.keep_alive_timeout())));
    let (mut is_idle, mut is_closing) = (true, false);
    poll_fn(|cx| {
        while let Poll::Ready(accepted) = connection.poll_accept(cx) {
            let Some((request, respond)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
            streams.push(serve_stream(request, respond, handler, peer, limits.send_timeout()));
            is_idle = false;
        }
        while let Poll::Ready(Some(())) = streams.poll_next_unpin(cx) {}
        if !is_idle && streams.is_empty() {
            is_idle = true;
            let idle_timeout = if is_closing { limits.send_timeout() } else { limits.keep_alive_timeout() };
            timer.as_mut().reset(Instant::now() + idle_timeout);
        }
        let is_expired = is_idle && clock::has_expired(timer.as_mut(), cx);
        if is_closing && is_expired {
            return Poll::Ready(Err(anyhow::anyhow!("the client did not acknowledge the GOAWAY")));
        }
        if !is_closing && (is_expired || shutdown.as_mut().poll(cx).is_ready()) {
            connection.graceful_shutdown();
            (is_idle, is_closing) = (false, true);
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

async fn serve_stream(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    handler: &Handler,
    peer: &Arc<Peer>,
    send_timeout: Duration,
) {
    let (mut head, stream) = request.into_parts();
    let (is_head, body) = (head.method == Method::HEAD, ReceivedBody::http2(stream, &head.headers));
    let response = {
        let mut handling = pin!(handler.handle(peer, &mut head, body, None));
        poll_fn(|cx| match respond.poll_reset(cx) {
            Poll::Ready(_) => Poll::Ready(None),
            Poll::Pending => in_turn(handling.as_mut(), cx).map(Some),
        })
        .await
    };
    let Some(response) = response else { return };
    let (mut head, body) = response.into_parts();
    remove_hop_by_hop(&mut head.headers);
    if !head.headers.contains_key(DATE) {
        let now = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()));
        head.headers.extend(now.map(|now| (DATE, now)));
    }
    if let Some(length @ 1..) = body.size_hint().exact() {
        head.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    let is_empty = is_head || body.is_end_stream();
    match respond.send_response(Response::from_parts(head, ()), is_empty) {
        Ok(stream) if !is_empty => {
            let mut sending = pin!(send_body(stream, body, send_timeout));
            poll_fn(|cx| in_turn(sending.as_mut(), cx)).await;
        }
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "failed to send an HTTP/2 response"),
    }
}

/// Polls a stream's future. If a sibling has used up Tokio's budget, this queues the stream ahead of that sibling.
fn in_turn<F: Future>(future: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output> {
    if !has_budget_remaining() {
        cx.waker().wake_by_ref();
        return Poll::Pending;
    }
    future.poll(cx)
}
