//! Serves one HTTP/3 request stream: reads the head, calls the handler and writes the response.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use bytes::Bytes;
use config::ClientLimits;
use futures_util::future::poll_immediate;
use http::{Method, Request, Response, StatusCode, Version};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::time::timeout;

use crate::budget::Charge;
use crate::clock;
use crate::handler::Handler;
use crate::listener::multiplexing::{MIN_DEADLINE_NS, in_turn, prepare_response_headers};
use crate::peer::Peer;
use crate::protocol::body::{Http3Request, ReceivedBody, ResponseBody};
use crate::protocol::http3::{Code, Error, encode};
use crate::protocol::quic::{RecvStream, SendStream};

/// Shorter data is copied and merged, because it may be a slice that keeps a much larger buffer alive.
const COPIED_BYTES: usize = 16 << 10;
/// What each write takes in quinn's queue, beside its data.
const WRITE_OVERHEAD_BYTES: usize = 128;

/// What the streams of a connection share.
pub(super) struct ConnectionContext<'a> {
    pub(super) handler: &'a Handler,
    pub(super) peer: &'a Arc<Peer>,
    pub(super) charge: &'a Charge,
    pub(super) limits: ClientLimits,
    /// Whether the budget, at the last response, had room for the connection to stay open without streams.
    pub(super) keeps_alive: AtomicBool,
}

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It got a response, or the client has waited for one.
    Served,
    /// It was malformed, or cancelled at once. Such a request costs the client nothing.
    Abandoned,
}

/// Handles one request and sends its response. Cancels it if the client stops the stream.
pub(super) async fn serve(stream: RecvStream, context: &ConnectionContext<'_>) -> Outcome {
    let began_ns = clock::coarse_ns();
    let charge = context.charge.open_stream();
    let sender = stream.sending_side();

    let result = {
        let exchange = pin!(exchange(stream, &sender, &charge, context));
        let mut exchange = pin!(charge.unless_evicted(exchange));
        poll_fn(|cx| {
            if sender.poll_stopped(cx).is_ready() {
                return Poll::Ready(Err(Code::RequestCancelled));
            }
            let result = in_turn(exchange.as_mut(), cx);
            context.charge.copy_namespace(&charge);
            result.map(|result| result.unwrap_or(Err(Code::ExcessiveLoad)))
        })
        .await
    };

    let Err(code) = result else {
        sender.finish();
        return Outcome::Served;
    };
    sender.reset(code);
    let is_proxy_failure = matches!(code, Code::InternalError | Code::ExcessiveLoad);
    if is_proxy_failure || clock::coarse_ns() - began_ns >= MIN_DEADLINE_NS {
        return Outcome::Served;
    }
    Outcome::Abandoned
}

/// The error is the code with which the stream must be reset.
async fn exchange(
    stream: RecvStream,
    sender: &SendStream,
    charge: &Charge,
    context: &ConnectionContext<'_>,
) -> Result<(), Code> {
    let ConnectionContext { handler, peer, limits, .. } = context;

    charge.set_idle();
    let mut request = Http3Request::new(stream, limits.head_bytes, charge);
    let head = timeout(limits.header_timeout(), poll_fn(|cx| request.poll_head(cx))).await;
    let mut head = match head.map_err(|_| Code::RequestIncomplete)? {
        Ok(head) => head,
        Err(Error::HeadTooLarge) => {
            drop(request);
            return Box::pin(refuse_large_head(sender, context)).await;
        }
        Err(Error::Stream(code, why) | Error::Connection(code, why)) => {
            tracing::debug!(why, client = %peer.client, "failed to read an HTTP/3 request");
            return Err(code);
        }
    };

    let is_head = head.method == Method::HEAD;
    let response = handler.handle(peer, charge, &mut head, ReceivedBody::http3(request), None).await;
    // Sending the response takes as long as the client likes.
    drop(head);
    context.keeps_alive.store(charge.admits_keep_alive(), Ordering::Relaxed);
    send_response(response, is_head, sender, context).await
}

async fn refuse_large_head(sender: &SendStream, context: &ConnectionContext<'_>) -> Result<(), Code> {
    let (mut head, ()) = Request::new(()).into_parts();
    head.version = Version::HTTP_3;
    let response = context.handler.handle_unparsed(context.peer, &head, StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE);
    send_response(response.map(|()| ResponseBody::fixed("")), false, sender, context).await
}

async fn send_response(
    response: Response<ResponseBody>,
    is_head: bool,
    sender: &SendStream,
    context: &ConnectionContext<'_>,
) -> Result<(), Code> {
    let (mut head, mut body) = response.into_parts();
    prepare_response_headers(&mut head.headers, body.size_hint().exact());
    let mut out = Vec::with_capacity(512);
    encode::response_head(&mut out, head.status, &head.headers);
    drop(head);

    while !is_head && !body.is_end_stream() {
        // What is ready together is written together, but nothing waits for more.
        let ready = if out.len() < COPIED_BYTES { poll_immediate(body.frame()).await } else { None };
        let frame = match ready {
            Some(frame) => frame,
            None => {
                write_buffer(&mut out, sender, context).await?;
                body.frame().await
            }
        };
        let Some(frame) = frame.transpose().map_err(|_| Code::InternalError)? else { break };

        match frame.into_data() {
            Ok(data) if data.is_empty() => {}
            Ok(data) if data.len() < COPIED_BYTES => {
                encode::data_header(&mut out, data.len());
                out.extend_from_slice(&data);
            }
            Ok(data) => {
                encode::data_header(&mut out, data.len());
                let data = context.charge.reserve((data.len() + WRITE_OVERHEAD_BYTES) as u64).move_to(data);
                write_buffer(&mut out, sender, context).await?;
                write(data, sender, context).await?;
            }
            Err(frame) => {
                encode::trailers(&mut out, &frame.into_trailers().unwrap_or_default());
                break;
            }
        }
    }
    write_buffer(&mut out, sender, context).await
}

/// Writes and empties `out`. Its memory counts for the connection, because it is needed after the stream has ended.
async fn write_buffer(out: &mut Vec<u8>, sender: &SendStream, context: &ConnectionContext<'_>) -> Result<(), Code> {
    if out.is_empty() {
        return Ok(());
    }
    let mut memory = context.charge.reserve((out.capacity() + WRITE_OVERHEAD_BYTES) as u64);
    write(memory.move_to(std::mem::take(out)), sender, context).await
}

/// Fails if the client accepts nothing for the send timeout.
async fn write(mut data: Bytes, sender: &SendStream, context: &ConnectionContext<'_>) -> Result<(), Code> {
    while !data.is_empty() {
        let written = timeout(context.limits.send_timeout(), poll_fn(|cx| sender.poll_write(cx, &mut data))).await;
        if !matches!(written, Ok(Ok(()))) {
            return Err(Code::RequestCancelled);
        }
    }
    Ok(())
}
