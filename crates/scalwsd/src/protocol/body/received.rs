//! Provides one type for the bodies that clients and members send over any version of HTTP.
//!
//! Unread HTTP/2 data is copied into one buffer as it arrives. Left in h2's queue, each frame would keep a whole read
//! buffer alive, and many small frames would fail the connection.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use h2::{FlowControl, RecvStream};
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::http3::Http3Request;
use super::{BodyError, Polled};
use crate::budget::{self, Charge, Reservation};
use crate::protocol::headers::account_for_trailers;
use crate::protocol::http1::IncomingBody;
use crate::protocol::http2::STREAM_WINDOW;

/// How often the window of a large body is checked while no data arrives.
const WINDOW_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A body from a peer. It ends with an error if the peer does not complete it.
#[derive(Debug, Default)]
pub struct ReceivedBody(Kind);

#[derive(Debug, Default)]
enum Kind {
    #[default]
    Empty,
    Http1(IncomingBody),
    Http2(Box<Http2Body>),
    Http3(Box<Http3Request>),
    Stored(Box<StoredBody>),
    Prefixed(Box<PrefixedBody>),
    /// The mutex only makes it `Sync`.
    Converted(Box<Mutex<UnsyncBoxBody<Bytes, BodyError>>>),
}

/// A body that has already been read.
#[derive(Debug)]
struct StoredBody {
    data: Bytes,
    trailers: Option<HeaderMap>,
    has_length: bool,
}

/// A body whose start has already been read.
#[derive(Debug)]
struct PrefixedBody {
    start: Bytes,
    rest: ReceivedBody,
}

#[derive(Debug)]
struct Http2Body {
    inbox: Arc<Mutex<Inbox>>,
    /// Data that was taken from the inbox and not yet returned.
    taken: Bytes,
    flow_control: FlowControl,
    /// The unread part of the `Content-Length`, which h2 enforces.
    remaining: Option<u64>,
    _receiver: Option<AbortOnDropHandle<()>>,
}

/// What has been received and not yet read. The stream's window limits its size.
#[derive(Debug, Default)]
struct Inbox {
    data: Vec<u8>,
    /// The trailers or the error that follow the data.
    last: Option<Result<HeaderMap, h2::Error>>,
    is_closed: bool,
    reader: Option<Waker>,
    reservation: Option<Reservation>,
    /// The bytes received so far.
    total: usize,
    /// See [`ReceivedBody::count_large_in`].
    large_bytes: Option<Arc<AtomicUsize>>,
}

impl ReceivedBody {
    /// `None` is an empty body.
    pub(crate) fn http1(body: Option<IncomingBody>) -> ReceivedBody {
        ReceivedBody(body.map_or(Kind::Empty, Kind::Http1))
    }

    /// Yields a body again. Unless it `has_length`, it is still sent in chunks, which can carry the trailers.
    pub(super) fn stored(data: Bytes, trailers: Option<HeaderMap>, has_length: bool) -> ReceivedBody {
        ReceivedBody(Kind::Stored(Box::new(StoredBody { data, trailers, has_length })))
    }

    /// Yields `start` again, and then the rest of this body.
    pub(super) fn after(self, start: Bytes) -> ReceivedBody {
        ReceivedBody(Kind::Prefixed(Box::new(PrefixedBody { start, rest: self })))
    }

    /// Wraps a body that is converted from gRPC-Web as it arrives. Its length is unknown.
    pub(crate) fn converted(body: UnsyncBoxBody<Bytes, BodyError>) -> ReceivedBody {
        ReceivedBody(Kind::Converted(Box::new(Mutex::new(body))))
    }

    /// Starts to receive the body of an HTTP/2 message with these headers.
    pub fn http2(mut stream: RecvStream, headers: &HeaderMap) -> ReceivedBody {
        if stream.is_end_stream() {
            return ReceivedBody::default();
        }
        let remaining = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        let inbox = Arc::default();
        let flow_control = stream.flow_control().clone();
        let mut receiving = Box::pin(receive(stream, Arc::clone(&inbox)));
        // A short body has often arrived already, and needs no task.
        let is_pending = receiving.as_mut().now_or_never().is_none();
        let _receiver = is_pending.then(|| AbortOnDropHandle::new(budget::spawn(receiving)));
        ReceivedBody(Kind::Http2(Box::new(Http2Body {
            inbox,
            taken: Bytes::new(),
            flow_control,
            remaining,
            _receiver,
        })))
    }

    /// Continues with the body of an HTTP/3 request whose head has been read.
    pub(crate) fn http3(request: Http3Request) -> ReceivedBody {
        if request.is_end_stream() {
            return ReceivedBody::default();
        }
        ReceivedBody(Kind::Http3(Box::new(request)))
    }

    /// Returns whether the peer has sent all of the body.
    pub(crate) fn is_received(&self) -> bool {
        match &self.0 {
            Kind::Empty | Kind::Stored(_) => true,
            Kind::Prefixed(body) => body.rest.is_received(),
            Kind::Converted(body) => body.lock().is_end_stream(),
            Kind::Http1(body) => body.is_received(),
            Kind::Http2(body) => body.inbox.lock().is_closed,
            Kind::Http3(body) => body.is_received(),
        }
    }

    /// Adds the data of an HTTP/2 body to `counter` as it arrives, once it has filled an ordinary window.
    pub(crate) fn count_large_in(&self, counter: &Arc<AtomicUsize>) {
        if let Kind::Http2(body) = &self.0 {
            body.inbox.lock().large_bytes = Some(Arc::clone(counter));
        }
    }

    /// Counts the data that has arrived for `charge`, until it is passed on. An HTTP/1 body is not read ahead.
    pub(crate) fn charge_to(&self, charge: &Charge) {
        if let Kind::Http2(body) = &self.0 {
            let mut inbox = body.inbox.lock();
            inbox.reservation = Some(charge.reserve(0));
            inbox.update_reservation();
        }
    }
}

impl Inbox {
    fn is_large(&self) -> bool {
        self.total >= STREAM_WINDOW as usize
    }

    fn push(&mut self, data: &[u8]) {
        self.data.extend_from_slice(data);
        self.total = self.total.saturating_add(data.len());
        if self.is_large()
            && let Some(counter) = &self.large_bytes
        {
            counter.fetch_add(data.len(), Ordering::Relaxed);
        }
    }

    fn update_reservation(&mut self) {
        let Some(reservation) = &mut self.reservation else { return };
        if let Some(Ok(trailers)) = &mut self.last {
            account_for_trailers(trailers, reservation);
        }
        reservation.resize(self.data.capacity() as u64);
    }
}

async fn receive(mut stream: RecvStream, inbox: Arc<Mutex<Inbox>>) {
    let deliver = |data: &[u8], last, is_closed| {
        let mut inbox = inbox.lock();
        inbox.push(data);
        inbox.last = last;
        inbox.is_closed = is_closed;
        inbox.update_reservation();
        inbox.reader.take().into_iter().for_each(Waker::wake);
    };
    loop {
        let is_large = inbox.lock().is_large();
        let data = if is_large { Box::pin(next_of_large_body(&mut stream)).await } else { stream.data().await };
        match data {
            Some(Ok(data)) if stream.is_end_stream() => return deliver(&data, None, true),
            Some(Ok(data)) => deliver(&data, None, false),
            Some(Err(error)) => return deliver(&[], Some(Err(error)), true),
            None => return deliver(&[], stream.trailers().await.transpose(), true),
        }
    }
}

/// When its window shrinks, a stream can be left with none, and h2 sends WINDOW_UPDATE only after a release.
async fn next_of_large_body(stream: &mut RecvStream) -> Option<Result<Bytes, h2::Error>> {
    loop {
        if let Ok(data) = timeout(WINDOW_CHECK_INTERVAL, stream.data()).await {
            return data;
        }
        let _closed = stream.flow_control().release_capacity(0);
    }
}

impl Http2Body {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        if self.taken.is_empty() {
            let mut inbox = self.inbox.lock();
            if inbox.data.is_empty() {
                if !inbox.is_closed {
                    inbox.reader = Some(cx.waker().clone());
                    return Poll::Pending;
                }
                return Poll::Ready(inbox.last.take().map(|last| last.map(Frame::trailers).map_err(BodyError::http)));
            }
            let data = std::mem::take(&mut inbox.data);
            self.taken = match &mut inbox.reservation {
                Some(reservation) => reservation.move_to(data),
                None => Bytes::from(data),
            };
        }

        // Timeouts apply to each frame, so a large window must not make it larger.
        let data = self.taken.split_to(self.taken.len().min(STREAM_WINDOW as usize));
        self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(data.len() as u64));
        // This fails only for a stream that is already closed.
        let _closed = self.flow_control.release_capacity(data.len());
        Poll::Ready(Some(Ok(Frame::data(data))))
    }
}

impl Body for ReceivedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        match &mut self.0 {
            Kind::Empty => Poll::Ready(None),
            Kind::Http1(body) => body.poll_frame(cx).map(|frame| frame.map_err(BodyError::http).transpose()),
            Kind::Http2(body) => body.poll_frame(cx),
            Kind::Http3(body) => body.poll_frame(cx),
            Kind::Converted(body) => Pin::new(body.get_mut()).poll_frame(cx),
            Kind::Stored(body) if body.data.is_empty() => {
                Poll::Ready(body.trailers.take().map(Frame::trailers).map(Ok))
            }
            Kind::Stored(body) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut body.data))))),
            Kind::Prefixed(body) if body.start.is_empty() => Pin::new(&mut body.rest).poll_frame(cx),
            Kind::Prefixed(body) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut body.start))))),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Kind::Empty => true,
            Kind::Http1(body) => body.remaining() == Some(0),
            Kind::Http3(body) => body.is_end_stream(),
            Kind::Converted(body) => body.lock().is_end_stream(),
            Kind::Stored(body) => body.data.is_empty() && body.trailers.is_none(),
            Kind::Prefixed(body) => body.start.is_empty() && body.rest.is_end_stream(),
            Kind::Http2(body) => {
                let inbox = body.inbox.lock();
                body.taken.is_empty() && inbox.is_closed && inbox.data.is_empty() && inbox.last.is_none()
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Empty => SizeHint::with_exact(0),
            Kind::Http1(body) => body.remaining().map_or_else(SizeHint::new, SizeHint::with_exact),
            Kind::Stored(body) if body.has_length => SizeHint::with_exact(body.data.len() as u64),
            Kind::Stored(_) | Kind::Converted(_) => SizeHint::new(),
            Kind::Prefixed(body) => match body.rest.size_hint().exact() {
                Some(rest) => SizeHint::with_exact(rest.saturating_add(body.start.len() as u64)),
                None => SizeHint::new(),
            },
            Kind::Http2(body) => body.remaining.map_or_else(SizeHint::new, SizeHint::with_exact),
            Kind::Http3(body) => body.remaining().map_or_else(SizeHint::new, SizeHint::with_exact),
        }
    }
}
