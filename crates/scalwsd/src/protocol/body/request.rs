//! Buffers or streams a request body, and drains it if it is not forwarded.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::budget::{self, Buffer};
use super::{BodyError, Polled};
use crate::clock;
use crate::protocol::headers;

/// The maximum buffered bytes per request.
const BUFFER_MAX: usize = 1 << 20;
/// The maximum size of a mirrored body in bytes.
const COPY_MAX: usize = 4 << 20;
/// The idle and total timeouts for draining an unused body.
const LINGER: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(30));

/// The transfer state of a request body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Waiting for the upstream to accept data.
    #[default]
    Sending,
    /// Waiting for the client to send data.
    Receiving,
    /// The body was read completely.
    Done,
    /// The body exceeds its size limit.
    TooLarge,
    /// The client disconnected or violated the protocol.
    Broken,
}

/// The progress of a request body, shared with timeouts and telemetry.
#[derive(Debug, Default)]
pub struct Progress {
    bytes: AtomicU64,
    stage: Mutex<(Stage, u64)>,
}

impl Progress {
    /// Returns the number of bytes read.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the stage and the [`clock::now_ms`] time of the last progress.
    pub fn stage(&self) -> (Stage, u64) {
        *self.stage.lock()
    }

    /// Returns whether the body was read completely.
    pub fn is_done(&self) -> bool {
        self.stage().0 == Stage::Done
    }

    pub(crate) fn enter(&self, stage: Stage) {
        let mut now = self.stage.lock();
        // Another poll without data is not progress.
        if stage != Stage::Receiving || now.0 != stage {
            *now = (stage, clock::now_ms());
        }
    }
}

/// An upstream request body: the buffered bytes, followed by the rest of the client's stream.
#[derive(Debug, Default)]
pub struct RequestBody {
    buffered: Bytes,
    rest: Option<Box<Remaining>>,
}

#[derive(Debug)]
struct Remaining {
    /// A frame that was read but not buffered: trailers, or data that did not fit.
    next: Option<Frame<Bytes>>,
    /// `None` after the end of the stream.
    incoming: Option<Incoming>,
    progress: Arc<Progress>,
    limit: u64,
    awaits_continue: bool,
    tap: Option<Tap>,
    stripped_trailers: Box<[http::HeaderName]>,
}

/// Collects a copy of a body as it is read.
struct Tap {
    buffer: Buffer,
    then: Box<dyn FnOnce(Bytes) + Send + Sync>,
}

impl std::fmt::Debug for Tap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tap")
    }
}

impl From<Bytes> for RequestBody {
    fn from(buffered: Bytes) -> RequestBody {
        RequestBody { buffered, rest: None }
    }
}

impl RequestBody {
    /// Wraps the client's body, which fails beyond `limit` bytes. The progress is `None` if there is no body.
    pub fn new(mut unread: UnreadBody, limit: u64) -> (RequestBody, Option<Arc<Progress>>) {
        let Some(incoming) = unread.incoming.take() else { return (RequestBody::default(), None) };
        let progress = Arc::new(Progress::default());
        let rest = Remaining {
            next: None,
            incoming: Some(incoming),
            progress: Arc::clone(&progress),
            limit,
            awaits_continue: unread.awaits_continue,
            tap: None,
            stripped_trailers: Box::default(),
        };
        (RequestBody { buffered: Bytes::new(), rest: Some(Box::new(rest)) }, Some(progress))
    }

    /// Removes trailers with these names, because some upstreams treat trailers as headers.
    pub fn strip_trailers<'n>(&mut self, names: impl Iterator<Item = &'n http::HeaderName>) {
        if let Some(rest) = &mut self.rest {
            rest.stripped_trailers = names.cloned().collect();
        }
    }

    /// Returns the body if it is completely in memory.
    pub fn fully_buffered(&self) -> Option<&Bytes> {
        self.rest.is_none().then_some(&self.buffered)
    }

    /// Calls `then` with a copy once the body has been read, unless it fails or is too large. Call this before reading.
    pub fn copy_to(&mut self, then: impl FnOnce(Bytes) + Send + Sync + 'static) {
        match &mut self.rest {
            Some(rest) => rest.tap = Some(Tap { buffer: budget::MIRRORS.buffer(COPY_MAX), then: Box::new(then) }),
            None => then(self.buffered.clone()),
        }
    }

    /// Buffers an unread body until it ends, reaches trailers or 1 MiB, or exhausts the budget.
    ///
    /// # Errors
    /// Fails if the body is too large or cannot be read.
    pub async fn buffer(&mut self) -> Result<(), BodyError> {
        let Some(rest) = &mut self.rest else { return Ok(()) };
        let mut buffer = budget::REQUESTS.buffer(BUFFER_MAX);
        while let Some(frame) = std::future::poll_fn(|cx| rest.poll_next(cx)).await.transpose()? {
            match frame.data_ref() {
                // Most bodies arrive in one frame, which needs no copy.
                Some(only) if rest.is_finished() && buffer.as_ref().is_empty() => {
                    *self = RequestBody::from(only.clone());
                    return Ok(());
                }
                Some(data) if buffer.push(data) => {}
                _ => {
                    rest.next = Some(frame);
                    break;
                }
            }
        }
        self.buffered = buffer.freeze();
        self.rest.take_if(|rest| rest.is_finished());
        Ok(())
    }
}

impl Remaining {
    fn is_finished(&self) -> bool {
        self.next.is_none() && self.incoming.is_none()
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Polled {
        if let Some(frame) = self.next.take() {
            return Poll::Ready(Some(Ok(frame)));
        }
        let polled = self.poll_client(cx);
        self.progress.enter(match &polled {
            Poll::Pending => Stage::Receiving,
            Poll::Ready(Some(Err(BodyError::TooLarge))) => Stage::TooLarge,
            Poll::Ready(Some(Err(_))) => Stage::Broken,
            Poll::Ready(_) if self.is_finished() => Stage::Done,
            Poll::Ready(_) => Stage::Sending,
        });
        polled
    }

    fn poll_client(&mut self, cx: &mut Context<'_>) -> Polled {
        let Some(incoming) = &mut self.incoming else { return Poll::Ready(None) };
        self.awaits_continue = false;
        let mut frame = ready!(Pin::new(&mut *incoming).poll_frame(cx)).transpose()?;
        if let Some(trailers) = frame.as_mut().and_then(Frame::trailers_mut) {
            headers::clean_trailers(trailers);
            self.stripped_trailers.iter().for_each(|name| headers::remove_all_spellings(trailers, name));
        }
        let data = frame.as_ref().and_then(Frame::data_ref);
        if let Some(data) = data {
            let bytes = data.len() as u64;
            if self.progress.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > self.limit {
                return Poll::Ready(Some(Err(BodyError::TooLarge)));
            }
            self.tap.take_if(|tap| !tap.buffer.push(data));
        }
        if data.is_none() || incoming.is_end_stream() {
            // An HTTP/2 stream reset with NO_ERROR looks like a normal end.
            if incoming.size_hint().lower() > 0 {
                return Poll::Ready(Some(Err(BodyError::Short)));
            }
            self.incoming = None;
            if let Some(Tap { buffer, then }) = self.tap.take() {
                then(buffer.freeze());
            }
        }
        Poll::Ready(frame.map(Ok))
    }
}

impl Drop for Remaining {
    fn drop(&mut self) {
        linger(self.incoming.take(), self.awaits_continue);
    }
}

/// A request body that has not been polled. Dropping it drains it.
#[derive(Debug)]
pub struct UnreadBody {
    /// `None` if the request has no body.
    incoming: Option<Incoming>,
    awaits_continue: bool,
}

impl UnreadBody {
    /// Wraps the body of a request with these headers.
    pub fn new(incoming: Incoming, headers: &http::HeaderMap) -> UnreadBody {
        let incoming = Some(incoming).filter(|incoming| !incoming.is_end_stream());
        UnreadBody { awaits_continue: incoming.is_some() && headers.contains_key(http::header::EXPECT), incoming }
    }
}

impl Drop for UnreadBody {
    fn drop(&mut self) {
        linger(self.incoming.take(), self.awaits_continue);
    }
}

/// Drains an unused body. Closing while the client is sending would reset the connection and discard the response (RFC
/// 9112 section 9.6).
fn linger(incoming: Option<Incoming>, awaits_continue: bool) {
    // Reading would send 100 Continue and start the upload.
    let Some(mut incoming) = incoming.filter(|_| !awaits_continue) else { return };
    let reading = async move { while let Ok(Some(Ok(_))) = timeout(LINGER.0, incoming.frame()).await {} };
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(async { timeout(LINGER.1, reading).await });
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        if !self.buffered.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.buffered)))));
        }
        self.rest.as_mut().map_or(Poll::Ready(None), |rest| rest.poll_next(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.buffered.is_empty() && self.rest.as_ref().is_none_or(|rest| rest.is_finished())
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.as_ref().map_or(Some(0), |rest| {
            // Trailers need a body without a length.
            let next = rest.next.as_ref().map_or(Some(0), |frame| frame.data_ref().map(Bytes::len))?;
            let unread = rest.incoming.as_ref().map_or(Some(0), |incoming| incoming.size_hint().exact())?;
            Some(unread.saturating_add(next as u64))
        });
        rest.map_or_else(SizeHint::new, |rest| SizeHint::with_exact(rest.saturating_add(self.buffered.len() as u64)))
    }
}
