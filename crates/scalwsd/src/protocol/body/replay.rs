//! Keeps the start of a streamed body, so that a retry can send it again without delaying the first attempt.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;

use super::buffer::{FREE_BYTES, MemoryBuffer};
use super::{BodyError, Polled};
use crate::budget::Reservation;

/// One attempt's reader of a shared body. It yields what was kept, and then continues with the source.
#[derive(Debug)]
pub(super) struct Replay<B> {
    shared: Arc<Mutex<Shared<B>>>,
    attempt: u32,
    offset: usize,
    has_read_trailers: bool,
    /// Whether this is the body of the request itself, from which the attempts get their readers.
    is_original: bool,
}

#[derive(Debug)]
struct Shared<B> {
    source: B,
    length: Option<u64>,
    /// All data read from the source, or `None` once it did not fit or the source failed.
    kept: Option<MemoryBuffer>,
    /// The part of `kept` that no quota covers.
    memory: Reservation,
    trailers: Option<HeaderMap>,
    /// Only the readers of this attempt may read. The connection of an earlier one may still hold its reader.
    attempt: u32,
    waiting: Option<Waker>,
}

impl<B: Body<Data = Bytes, Error = BodyError> + Unpin> Replay<B> {
    pub(super) fn new(source: B, buffer: MemoryBuffer, memory: Reservation) -> Replay<B> {
        let length = source.size_hint().exact();
        let shared = Shared { source, length, kept: Some(buffer), memory, trailers: None, attempt: 0, waiting: None };
        Replay {
            shared: Arc::new(Mutex::new(shared)),
            attempt: 0,
            offset: 0,
            has_read_trailers: false,
            is_original: true,
        }
    }

    /// Returns a reader for the current attempt.
    pub(super) fn reader(&self) -> Replay<B> {
        let attempt = self.shared.lock().attempt;
        Replay { shared: Arc::clone(&self.shared), attempt, offset: 0, has_read_trailers: false, is_original: false }
    }

    /// Fails the existing readers and starts a new attempt. Does nothing and returns `false` if data was lost.
    pub(super) fn rewind(&self) -> bool {
        let mut shared = self.shared.lock();
        if shared.kept.is_some() {
            shared.attempt += 1;
            shared.waiting.take().into_iter().for_each(Waker::wake);
        }
        shared.kept.is_some()
    }

    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Polled {
        let shared = &mut *self.shared.lock();
        if shared.attempt != self.attempt {
            return Poll::Ready(Some(Err(BodyError::Http("the request was retried".into()))));
        }
        let unread = shared.unread(self.offset);
        if !unread.is_empty() {
            self.offset += unread.len();
            return Poll::Ready(Some(Ok(Frame::data(Bytes::copy_from_slice(unread)))));
        }
        if !self.has_read_trailers
            && let Some(trailers) = shared.trailers.as_ref()
        {
            self.has_read_trailers = true;
            return Poll::Ready(Some(Ok(Frame::trailers(trailers.clone()))));
        }
        shared.waiting = Some(cx.waker().clone());
        let frame = ready!(Pin::new(&mut shared.source).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => match frame.data_ref() {
                Some(data) => {
                    self.offset += data.len();
                    shared.kept.take_if(|kept| !kept.push(data));
                }
                None => (shared.trailers, self.has_read_trailers) = (frame.trailers_ref().cloned(), true),
            },
            Some(Err(_)) => shared.kept = None,
            None => {}
        }
        shared.update_memory();
        Poll::Ready(frame)
    }

    pub(super) fn is_end_stream(&self) -> bool {
        let shared = self.shared.lock();
        shared.attempt == self.attempt
            && shared.source.is_end_stream()
            && shared.unread(self.offset).is_empty()
            && (shared.trailers.is_none() || self.has_read_trailers)
    }

    /// Returns the number of unread bytes, if the body has a declared length.
    pub(super) fn remaining(&self) -> Option<u64> {
        self.shared.lock().length.map(|length| length.saturating_sub(self.offset as u64))
    }
}

impl<B> Drop for Replay<B> {
    /// Frees the copy when no further attempt can follow, because a stream may last for hours.
    fn drop(&mut self) {
        if !self.is_original {
            return;
        }
        let mut shared = self.shared.lock();
        // The reader of a later attempt may still need it.
        if shared.attempt == 0 {
            shared.kept = None;
            shared.update_memory();
        }
    }
}

impl<B> Shared<B> {
    fn update_memory(&mut self) {
        let kept = self.kept.as_ref().map_or(0, MemoryBuffer::len);
        self.memory.resize(kept.min(FREE_BYTES) as u64);
    }

    fn unread(&self, offset: usize) -> &[u8] {
        self.kept.as_ref().map_or(&[], |kept| kept.chunk_at(offset))
    }
}
