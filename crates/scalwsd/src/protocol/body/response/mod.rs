//! The body of an answer: streamed, watched for standstill, and counted.

mod read_ahead;

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep};

use super::BodyError;
use crate::clock;
use read_ahead::ReadAhead;

/// The most bytes of an unwanted body that are read to keep its connection.
const DISCARD_MAX: usize = 64 * 1024;

/// What wants to know how the body of an answer ended.
pub trait BodyObserver: Send {
    /// Called once. `complete` says whether the upstream's whole body went through.
    fn on_end(self: Box<Self>, bytes: u64, complete: bool);
}

/// The body of an answer to a client.
pub enum ResponseBody {
    /// A text of ours.
    Fixed(Option<Bytes>),
    /// The upstream's.
    Upstream(Box<UpstreamBody>),
    /// The upstream's, read ahead of the client.
    ReadAhead(Box<ReadAhead>),
}

/// A body that comes from an upstream.
pub struct UpstreamBody {
    incoming: Incoming,
    bytes: u64,
    /// Milliseconds between two frames; 0 is without limit.
    idle_ms: u64,
    /// When the whole must be over.
    deadline: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    last_ms: u64,
    observer: Option<Box<dyn BodyObserver>>,
}

impl ResponseBody {
    /// A text of ours.
    pub fn fixed(text: impl Into<Bytes>) -> ResponseBody {
        let text = text.into();
        ResponseBody::Fixed(Some(text).filter(|t| !t.is_empty()))
    }

    /// Reads a short body that nobody wants to its end, so that its connection is kept.
    pub async fn skip(self) {
        let mut body = Limited::new(self, DISCARD_MAX);
        while let Some(Ok(_)) = body.frame().await {}
    }

    /// As [`ResponseBody::skip`], without waiting for it.
    pub fn discard(self) {
        if !self.is_end_stream() {
            tokio::spawn(self.skip());
        }
    }

    /// The upstream's body.
    pub fn upstream(
        incoming: Incoming,
        idle_ms: u64,
        deadline: Option<Instant>,
        observer: Box<dyn BodyObserver>,
    ) -> ResponseBody {
        if incoming.is_end_stream() {
            observer.on_end(0, true);
            return ResponseBody::Fixed(None);
        }
        ResponseBody::Upstream(Box::new(UpstreamBody {
            incoming,
            bytes: 0,
            idle_ms,
            deadline,
            timer: None,
            last_ms: clock::now_ms(),
            observer: Some(observer),
        }))
    }
}

impl UpstreamBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match Pin::new(&mut self.incoming).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(data) = frame.data_ref() {
                    self.bytes += data.len() as u64;
                }
                if self.idle_ms > 0 {
                    self.last_ms = clock::now_ms();
                }
                if self.incoming.is_end_stream() {
                    self.end(true);
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(Some(Err(error))) => {
                self.end(false);
                Poll::Ready(Some(Err(error.into())))
            }
            Poll::Ready(None) => {
                self.end(true);
                Poll::Ready(None)
            }
            Poll::Pending => {
                if self.is_timed_out(cx) {
                    self.end(false);
                    return Poll::Ready(Some(Err(BodyError::TimedOut)));
                }
                Poll::Pending
            }
        }
    }

    fn is_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        loop {
            let idle = (self.idle_ms > 0).then(|| clock::instant_of(self.last_ms.saturating_add(self.idle_ms)));
            let Some(end) = [idle, self.deadline].into_iter().flatten().min() else { return false };
            let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end)));
            if timer.deadline() != end {
                timer.as_mut().reset(end);
            }
            if timer.as_mut().poll(cx).is_pending() {
                return false;
            }
            if Instant::now() >= end {
                return true;
            }
        }
    }

    fn end(&mut self, complete: bool) {
        if let Some(observer) = self.observer.take() {
            observer.on_end(self.bytes, complete);
        }
    }
}

impl Drop for UpstreamBody {
    fn drop(&mut self) {
        let complete = self.incoming.is_end_stream();
        self.end(complete);
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match &mut *self {
            ResponseBody::Fixed(text) => Poll::Ready(text.take().map(|t| Ok(Frame::data(t)))),
            ResponseBody::Upstream(body) => body.poll_next(cx),
            ResponseBody::ReadAhead(body) => body.poll_next(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Fixed(text) => text.is_none(),
            ResponseBody::Upstream(body) => body.incoming.is_end_stream(),
            ResponseBody::ReadAhead(body) => body.is_finished(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Fixed(text) => SizeHint::with_exact(text.as_ref().map_or(0, |t| t.len() as u64)),
            ResponseBody::Upstream(body) => body.incoming.size_hint(),
            ResponseBody::ReadAhead(body) => body.left().map_or_else(SizeHint::new, SizeHint::with_exact),
        }
    }
}
