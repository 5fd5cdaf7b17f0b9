//! Reads the body of one message from a connection.

use std::io;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use hyper::body::Frame;
use tokio::task::coop;

use super::{BodyState, Connection};
use crate::budget::poll_turn;
use crate::protocol::headers::account_for_trailers;
use crate::protocol::http1::decode::Decoder;

/// A body that is being received. Dropping it early makes its connection unusable.
#[derive(Debug)]
pub(crate) struct IncomingBody {
    /// `None` after the end or an error, so that this body can never read another message.
    pub(super) connection: Option<Connection>,
    pub(super) decoder: Decoder,
}

impl IncomingBody {
    /// Returns the number of bytes that are left, if it is known. It is 0 at the end of the body.
    pub(crate) fn remaining(&self) -> Option<u64> {
        self.decoder.remaining()
    }

    /// Returns whether the rest of the body has been read from the socket.
    pub(crate) fn is_received(&self) -> bool {
        let buffered = self.connection.as_ref().map_or(0, |connection| connection.0.lock().input.len());
        self.remaining().is_some_and(|remaining| remaining <= buffered as u64)
    }

    pub(crate) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Frame<Bytes>>>> {
        // One read can hold many frames, so each frame counts against Tokio's budget.
        let budget = ready!(coop::poll_proceed(cx));
        let mut frame = ready!(self.poll_decode(cx));
        budget.made_progress();
        if let Ok(Some(frame)) = &mut frame
            && let Some(trailers) = frame.trailers_mut()
            && let Some(memory) = self.connection.as_ref().and_then(Connection::memory)
        {
            account_for_trailers(trailers, &mut memory.reserve(0));
        }
        if frame.is_err() || self.remaining() == Some(0) {
            self.detach();
        }
        Poll::Ready(frame)
    }

    fn poll_decode(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Frame<Bytes>>>> {
        let Some(connection) = &self.connection else {
            let is_complete = self.remaining() == Some(0);
            return Poll::Ready(is_complete.then_some(None).ok_or_else(|| io::Error::other("the body has failed")));
        };
        let shared = &mut *connection.0.lock();
        // A client may send its body without waiting, so a blocked write does not stop the read.
        let _blocked = shared.poll_interim(cx)?;
        loop {
            let frame = self.decoder.decode(&mut shared.input).map_err(io::Error::other)?;
            if frame.is_some() || self.decoder.remaining() == Some(0) {
                return Poll::Ready(Ok(frame));
            }
            ready!(poll_turn(cx));
            if shared.input.is_empty() {
                shared.input_memory.on_consumed();
            }
            match shared.poll_fill(cx)? {
                Poll::Ready(0) => self.decoder.close().map_err(io::Error::other)?,
                Poll::Ready(_) => {}
                Poll::Pending => {
                    shared.reader = Some(cx.waker().clone());
                    return Poll::Pending;
                }
            }
        }
    }

    /// Returns the right to read to the owner of the connection.
    fn detach(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        let mut shared = connection.0.lock();
        shared.body = if self.remaining() == Some(0) { BodyState::Complete } else { BodyState::Abandoned };
        shared.reader = None;
        shared.owner.take().into_iter().for_each(Waker::wake);
    }
}

impl Drop for IncomingBody {
    fn drop(&mut self) {
        self.detach();
    }
}
