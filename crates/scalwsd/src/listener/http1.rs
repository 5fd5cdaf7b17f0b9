//! Serves HTTP/1 on a client connection, one request at a time, with timeouts and graceful shutdown.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use config::ClientLimits;
use http::header::{CONNECTION, CONTENT_LENGTH, TE};
use http::{HeaderValue, Method, Response, StatusCode, Version};
use hyper::body::Body;
use tokio::io::AsyncWriteExt;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep, timeout};

use super::boxed_future::box_in_place;
use super::shutdown::stopped;
use crate::budget::{Charge, Cost};
use crate::clock;
use crate::handler::Handler;
use crate::peer::Peer;
use crate::protocol::body::{ReceivedBody, ResponseBody};
use crate::protocol::headers::{excess_memory, has_token};
use crate::protocol::http1::head::{self, RequestHead};
use crate::protocol::http1::{CONTINUE, Connection, Framing, WriteError, encode};

/// How long a draining connection still accepts a request. One may already be in transit; it is served with
/// `Connection: close` (RFC 9112 section 9.6). HTTP/2 uses GOAWAY instead.
const KEEP_ALIVE_GRACE: Duration = Duration::from_secs(2);
/// How long unwanted input is discarded before closing. Unread input resets the connection, which can destroy the
/// response (RFC 9112 section 9.6).
const LINGER: Duration = Duration::from_secs(2);
/// The buffer capacity for a typical response head.
const HEAD_CAPACITY: usize = 512;

/// What follows a response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Request,
    Close,
    /// Close, although the client may still be sending.
    Linger,
}

/// The properties of a request that determine how its response is written.
struct Client {
    method: Method,
    version: Version,
    keep_alive: bool,
    accepts_trailers: bool,
    /// Whether the client may withhold its body after an error response (RFC 9110 section 10.1.1).
    may_withhold_body: bool,
    is_rejected: bool,
}

/// Serves until the connection closes or is evicted. It shuts down gracefully when the listener drains.
pub(super) async fn serve(
    mut connection: Connection,
    handler: &Handler,
    peer: &Arc<Peer>,
    charge: &Charge,
    limits: &ClientLimits,
) -> anyhow::Result<()> {
    let result = charge.unless_evicted(pin!(serve_requests(&mut connection, handler, peer, charge, limits))).await;
    // A task that drains the request body may hold another handle.
    connection.close();
    result.unwrap_or(Ok(()))
}

async fn serve_requests(
    connection: &mut Connection,
    handler: &Handler,
    peer: &Arc<Peer>,
    charge: &Charge,
    limits: &ClientLimits,
) -> anyhow::Result<()> {
    let mut shutdown = pin!(unconstrained(async {
        stopped(&handler.draining).await;
        sleep(KEEP_ALIVE_GRACE).await;
    }));
    let mut timer = pin!(sleep(limits.header_timeout()));
    let mut is_in_head = true;
    let mut is_subscribed = false;

    loop {
        let next_head = poll_fn(|cx| {
            if let Poll::Ready(head) = connection.poll_head(cx, limits.head_bytes, head::parse_request) {
                return Poll::Ready(head.ok());
            }

            // The first byte of a request replaces the keep-alive timeout with the header timeout.
            if !is_in_head && connection.has_input() {
                is_in_head = true;
                charge.set_unfinished_head();
                timer.as_mut().reset(Instant::now() + limits.header_timeout());
            }

            // Polling `stopped` takes a lock that connections share. Once is enough, because the task stays the same.
            let polls_shutdown = !is_subscribed || handler.is_draining();
            is_subscribed = true;
            if polls_shutdown && shutdown.as_mut().poll(cx).is_ready() {
                return Poll::Ready(None);
            }
            if clock::has_expired(timer.as_mut(), cx) {
                return Poll::Ready(None);
            }
            Poll::Pending
        });

        let next = match next_head.await {
            Some(Ok(head)) => {
                // Boxed, so that an idle connection does not hold the state of a request.
                box_in_place(|| exchange(connection, head, handler, peer, charge)).await?
            }
            Some(Err(status)) => Box::pin(reject(connection, handler, peer, status)).await?,
            None => Next::Close,
        };
        if next == Next::Request {
            charge.set_keep_alive();
        } else {
            charge.set_idle();
        }

        // The next request starts where the body of this one ends.
        if next != Next::Request || !poll_fn(|cx| connection.poll_body_end(cx)).await {
            Box::pin(shut_down(connection, next != Next::Close)).await;
            return Ok(());
        }

        is_in_head = false;
        timer.as_mut().reset(Instant::now() + limits.keep_alive_timeout());
    }
}

/// Handles one request. Cancels it if the client disconnects.
// An `async fn` would hold three copies of the head.
fn exchange(
    connection: &mut Connection,
    RequestHead { request, framing, keep_alive, expects_continue }: RequestHead,
    handler: &Handler,
    peer: &Arc<Peer>,
    charge: &Charge,
) -> impl Future<Output = anyhow::Result<Next>> {
    let (mut head, ()) = request.into_parts();
    async move {
        let body = framing.as_ref().ok().and_then(|framing| connection.body(*framing, expects_continue));
        let client = Client {
            method: head.method.clone(),
            version: head.version,
            keep_alive,
            accepts_trailers: has_token(&head.headers, &TE, "trailers"),
            may_withhold_body: expects_continue && body.is_some(),
            is_rejected: framing.is_err(),
        };

        // botocore misreads its next response if it gets no 100 for an empty body.
        if expects_continue && body.is_none() {
            connection.write_out(&mut CONTINUE.to_vec()).await?;
        }

        let mut memory = charge.reserve(Cost::REQUEST_BYTES);
        let mut response = {
            let handling = pin!(handler.handle(peer, charge, &mut head, ReceivedBody::http1(body), framing.err()));
            while_connected(connection, handling).await?
        };
        drop(head);

        let mut out = Vec::new();
        let watched = connection.clone();
        let is_readable = connection.begin_response(&mut out);
        if let ResponseBody::Upgrade(_) = response.body() {
            return Box::pin(upgrade(connection, out, response, charge)).await;
        }

        memory.resize(Cost::REQUEST_BYTES + excess_memory(response.headers()));
        let is_persistent = is_readable && !handler.is_draining() && !charge.is_evicted() && charge.admits_keep_alive();
        let writing = pin!(respond(connection, &mut out, &mut response, &client, is_persistent));
        while_connected(&watched, writing).await?
    }
}

/// Awaits `future`, unless the client disconnects first.
fn while_connected<F: Future + Unpin>(
    connection: &Connection,
    mut future: F,
) -> impl Future<Output = io::Result<F::Output>> {
    poll_fn(move |cx| match std::pin::Pin::new(&mut future).poll(cx) {
        Poll::Ready(output) => Poll::Ready(Ok(output)),
        Poll::Pending => connection.poll_closed(cx).map(|()| Err(io::ErrorKind::ConnectionAborted.into())),
    })
}

async fn respond(
    connection: &mut Connection,
    out: &mut Vec<u8>,
    response: &mut Response<ResponseBody>,
    client: &Client,
    is_persistent: bool,
) -> anyhow::Result<Next> {
    let status = response.status();
    let length = response.body().size_hint().exact();
    let has_body = head::has_body(&client.method, status);
    let framing = match length {
        _ if !has_body => length_without_body(response, &client.method).map(Framing::Length),
        Some(length) => Some(Framing::Length(length)),
        None if client.version == Version::HTTP_10 => Some(Framing::UntilClose),
        None => Some(Framing::Chunked),
    };

    let is_until_close = framing == Some(Framing::UntilClose);
    let is_refused = has_token(response.headers(), &CONNECTION, "close")
        || (client.may_withhold_body && !status.is_success())
        || status.is_informational();
    let keep_alive = is_persistent && client.keep_alive && !is_refused && !is_until_close;
    if !keep_alive || client.version == Version::HTTP_10 {
        let token = if keep_alive { "keep-alive" } else { "close" };
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static(token));
    }

    // A short body is copied behind the head.
    out.reserve(HEAD_CAPACITY + length.unwrap_or(0).min(4096) as usize);
    encode::response(out, response, client.version, framing);
    let body_framing = if has_body { framing } else { None };
    let has_trailers = client.accepts_trailers && body_framing == Some(Framing::Chunked);
    let declared = if has_trailers { encode::declared_trailers(response.headers()) } else { Vec::new() };
    // The head is charged once, and from here on `out` holds it.
    drop(std::mem::take(response.headers_mut()));

    let Some(framing) = body_framing else {
        connection.write_out(out).await?;
        return Ok(client.next(keep_alive));
    };

    // Without a length or chunks, only a reset tells the client that the body is incomplete.
    if is_until_close {
        connection.set_reset_on_close(true)?;
    }
    if let Err(error) = connection.write_message(out, response.body_mut(), framing, &declared).await {
        // The client gets all that the member sent before it failed.
        if !matches!(error, WriteError::Socket(_)) {
            connection.write_out(out).await?;
        }
        return Err(error.into());
    }
    if is_until_close {
        connection.set_reset_on_close(false)?;
    }
    Ok(client.next(keep_alive))
}

impl Client {
    fn next(&self, keep_alive: bool) -> Next {
        if keep_alive {
            Next::Request
        } else if self.keep_alive || self.is_rejected {
            // A further request, or the body of a rejected one, may be in transit.
            Next::Linger
        } else {
            Next::Close
        }
    }
}

/// Returns the `Content-Length` of a response without a body. For HEAD it is that of a GET (RFC 9110 section 8.6).
fn length_without_body(response: &Response<ResponseBody>, method: &Method) -> Option<u64> {
    if method != Method::HEAD || response.status().is_informational() {
        return None;
    }
    let declared = response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    response.body().size_hint().exact().filter(|length| *length > 0).or(declared)
}

/// Sends a 101 response and runs its tunnel.
async fn upgrade(
    connection: &mut Connection,
    mut out: Vec<u8>,
    response: Response<ResponseBody>,
    charge: &Charge,
) -> anyhow::Result<Next> {
    encode::response(&mut out, &response, Version::HTTP_11, None);
    let body = response.into_body();

    let head_memory = charge.reserve_head(out.len() as u64);
    connection.write_out(&mut out).await?;
    drop(head_memory);

    if let ResponseBody::Upgrade(tunnel) = body {
        tunnel(connection.clone()).await;
    }
    connection.close();
    Ok(Next::Close)
}

/// Responds to bytes that are not a request head.
async fn reject(
    connection: &mut Connection,
    handler: &Handler,
    peer: &Arc<Peer>,
    status: StatusCode,
) -> io::Result<Next> {
    let mut out = Vec::new();
    {
        let mut response = handler.handle_unparsed(peer, &head::summarize(&connection.input()), status);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        encode::response(&mut out, &response, Version::HTTP_11, Some(Framing::Length(0)));
    }
    connection.write_out(&mut out).await.map(|()| Next::Linger)
}

/// Ends the output, and discards input for as long as the client may still be sending.
async fn shut_down(connection: &mut Connection, linger: bool) {
    // This fails if the client has already closed the connection.
    if connection.shutdown().await.is_err() {
        return;
    }
    let is_body_complete = poll_fn(|cx| connection.poll_body_end(cx)).await;
    if linger || !is_body_complete || connection.has_input() {
        let _closed = timeout(LINGER, tokio::io::copy(connection, &mut tokio::io::sink())).await;
    }
}
