//! Implements the server's side of `Push/Sync` directly on HTTP/2, so that one task can serve a whole connection.

use std::task::{Context, Poll};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Response, header};
use proto::v1::AgentMessage;
use zeroize::Zeroizing;

use super::accept::Connection;
use crate::grpc::stream::{self, CONTENT_TYPE, Reader, SEND_BUFFER};
use crate::grpc::{CONNECTION_WINDOW, HEADERS, STREAM_WINDOW};
use crate::limits;

/// Maximum concurrent streams per connection: one that is served, and one that was rejected.
const STREAMS: u32 = 2;

/// An HTTP/2 connection of the push listener.
pub(super) type Http2 = h2::server::Connection<Box<Connection>, Bytes>;

pub(super) async fn handshake(connection: Box<Connection>) -> Result<Box<Http2>, h2::Error> {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS)
        .max_header_list_size(HEADERS)
        .max_send_buffer_size(SEND_BUFFER);
    builder.handshake(connection).await.map(Box::new)
}

/// The stream has ended, was reset or carried an invalid message.
#[derive(Debug)]
pub(super) struct Closed;

/// Both directions of an accepted call.
pub(super) struct SyncStream {
    send: SendStream<Bytes>,
    receive: Reader,
}

impl SyncStream {
    /// Sends the response headers.
    pub(super) fn accept(receive: RecvStream, respond: &mut SendResponse<Bytes>) -> Result<SyncStream, Closed> {
        let mut response = Response::new(());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        let send = respond.send_response(response, false).map_err(|_| Closed)?;
        Ok(SyncStream { send, receive: Reader::new(receive, limits::AGENT_MESSAGE) })
    }

    pub(super) fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Result<AgentMessage, Closed>> {
        self.receive.poll_message(context).map(|message| message.ok().flatten().ok_or(Closed))
    }

    /// See [`Reader::buffer_frames`].
    pub(super) fn buffer_frames(&mut self, context: &mut Context<'_>) -> usize {
        self.receive.buffer_frames(context)
    }

    /// Waits until the flow control window and the send buffer both have room.
    pub(super) fn poll_writable(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Closed>> {
        stream::poll_writable(&mut self.send, context).map_err(|_| Closed)
    }

    /// Queues length-prefixed messages. If they may contain private keys, they are wiped once they are written.
    pub(super) fn send(&mut self, messages: Vec<u8>, may_have_keys: bool) -> Result<(), Closed> {
        let data = if may_have_keys { Bytes::from_owner(Zeroizing::new(messages)) } else { messages.into() };
        self.send.send_data(data, false).map_err(|_| Closed)
    }

    /// Ends the response with the status OK, and discards further input. Dropping the result resets the stream.
    pub(super) fn finish(mut self) -> SendStream<Bytes> {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        // The peer may have reset the stream.
        let _ = self.send.send_trailers(trailers);
        self.send
    }
}
