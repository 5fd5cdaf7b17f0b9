//! Serves HTTP/2 on a client connection. It uses h2 directly, because hyper hides flow control.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use config::ClientLimits;
use h2::RecvStream;
use h2::server::SendResponse;
use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderValue, Method, Request, Response};
use hyper::body::Body;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::client_stream::{ClientStream, Socket};
use crate::handler::Handler;
use crate::peer::Peer;
use crate::protocol::body::ReceivedBody;
use crate::protocol::headers::remove_hop_by_hop;
use crate::protocol::http2::{CONNECTION_WINDOW, MAX_STREAMS, SEND_BUFFER, STREAM_WINDOW, enable_keepalive, send_body};

/// Serves until the connection closes. `stopped` starts a graceful shutdown.
pub(super) async fn serve(
    stream: ClientStream<impl Socket>,
    handler: Arc<Handler>,
    peer: Arc<Peer>,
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
    let (mut streams, mut is_closing) = (JoinSet::new(), false);
    loop {
        let idle_timeout = if is_closing { limits.send_timeout() } else { limits.keep_alive_timeout() };
        tokio::select! {
            accepted = connection.accept() => {
                let Some((request, respond)) = accepted.transpose()? else { return Ok(()) };
                let (handler, peer) = (Arc::clone(&handler), Arc::clone(&peer));
                streams.spawn(serve_stream(request, respond, handler, peer, limits.send_timeout()));
                continue;
            }
            Some(_) = streams.join_next() => continue,
            () = &mut shutdown, if !is_closing => {}
            () = sleep(idle_timeout), if streams.is_empty() => {
                anyhow::ensure!(!is_closing, "the client did not acknowledge the GOAWAY");
            }
        }
        connection.graceful_shutdown();
        is_closing = true;
    }
}

async fn serve_stream(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    handler: Arc<Handler>,
    peer: Arc<Peer>,
    send_timeout: Duration,
) {
    let (head, stream) = request.into_parts();
    let (is_head, body) = (head.method == Method::HEAD, ReceivedBody::http2(stream, &head.headers));
    let response = tokio::select! {
        biased;
        _ = poll_fn(|cx| respond.poll_reset(cx)) => return,
        response = handler.handle(peer, Request::from_parts(head, body)) => response,
    };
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
        Ok(stream) if !is_empty => send_body(stream, body, send_timeout).await,
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "failed to send an HTTP/2 response"),
    }
}
