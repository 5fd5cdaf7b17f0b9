//! Sends and receives gRPC messages on an HTTP/2 stream. Both make progress only while the connection is polled.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream};
use prost::Message;

use super::framing::{Decoder, InvalidMessage};

/// The media type of requests and responses.
pub(super) const CONTENT_TYPE: &str = "application/grpc";
/// Maximum bytes that wait for the socket. Later messages are not built until there is room. `h2` never shrinks its
/// queue of frames, so a larger value costs memory for as long as the connection is open.
pub(super) const SEND_BUFFER: usize = 16 * 1024;
/// Ready messages share one write until it has this many bytes.
pub(super) const WRITE_BYTES: usize = 4 * 1024;

/// The receiving half of a stream.
#[derive(Debug)]
pub(super) struct Reader {
    stream: RecvStream,
    decoder: Decoder,
    /// See [`Reader::buffer_frames`].
    unread: Vec<u8>,
}

impl Reader {
    /// Creates a reader for messages of at most `limit` bytes.
    pub(super) fn new(stream: RecvStream, limit: usize) -> Reader {
        Reader { stream, decoder: Decoder::new(limit), unread: Vec::new() }
    }

    /// Copies the frames that have arrived, without opening the flow control window. A caller that leaves messages
    /// unread must do so, because even a frame of one byte keeps a whole read buffer of `h2` alive.
    ///
    /// Returns the number of buffered bytes.
    #[cfg(feature = "server")]
    pub(super) fn buffer_frames(&mut self, context: &mut Context<'_>) -> usize {
        // The next read reports the end of the stream.
        while let Poll::Ready(Some(Ok(data))) = self.stream.poll_data(context) {
            self.unread.extend_from_slice(&data);
        }
        self.unread.capacity() + self.decoder.buffered()
    }

    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        if self.unread.is_empty() {
            return self.stream.poll_data(context);
        }
        Poll::Ready(Some(Ok(std::mem::take(&mut self.unread).into())))
    }

    /// Returns the next message, or `None` at the end of the stream.
    pub(super) fn poll_message<M: Message + Default>(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<M>, h2::Error>> {
        loop {
            if let Some(message) = self.decoder.decode().map_err(|InvalidMessage| Reason::PROTOCOL_ERROR)? {
                return Poll::Ready(Ok(Some(message)));
            }
            let Some(data) = ready!(self.poll_data(context)).transpose()? else { return Poll::Ready(Ok(None)) };
            // This fails only if the stream is closed, which the next read reports.
            let _ = self.stream.flow_control().release_capacity(data.len());
            self.decoder.push(data);
        }
    }
}

/// Waits until the flow control window and the send buffer both have room.
pub(super) fn poll_writable(stream: &mut SendStream<Bytes>, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        ready!(stream.poll_capacity(context)).ok_or(Reason::STREAM_CLOSED)??;
    }
    Poll::Ready(Ok(()))
}
