//! The body of a request: limited, held or streamed, and read to its end when nobody wants it.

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

/// The most bytes of one body that are held.
const BUFFER_MAX: usize = 1 << 20;
/// The most bytes of a body that is copied.
const COPY_MAX: usize = 4 << 20;
/// How long the rest of an unwanted body is read: between two parts, and in all.
const LINGER: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(30));

/// What a client's body is at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The member has yet to take what there is.
    #[default]
    Sending,
    /// The client has yet to send more.
    Receiving,
    /// All of it was read.
    Done,
    /// It is larger than its limit.
    TooLarge,
    /// The client broke off or broke the protocol.
    Broken,
}

/// How far a client's body is.
#[derive(Debug, Default)]
pub struct Progress {
    bytes: AtomicU64,
    stage: Mutex<(Stage, u64)>,
}

impl Progress {
    /// How many bytes were read.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// What it is at, and when it last moved, as [`clock::now_ms`] counts.
    pub fn stage(&self) -> (Stage, u64) {
        *self.stage.lock()
    }

    /// Whether the whole body was read.
    pub fn is_done(&self) -> bool {
        self.stage().0 == Stage::Done
    }

    pub(crate) fn enter(&self, stage: Stage) {
        let mut now = self.stage.lock();
        // To be asked again in vain is no movement.
        if stage != Stage::Receiving || now.0 != stage {
            *now = (stage, clock::now_ms());
        }
    }
}

/// The body of a request to an upstream: what is held, then what the client has still to send.
#[derive(Debug, Default)]
pub struct RequestBody {
    buffered: Bytes,
    rest: Option<Box<Remaining>>,
}

#[derive(Debug)]
struct Remaining {
    /// Read already, but not held: trailers, or data that there was no room for.
    next: Option<Frame<Bytes>>,
    /// None after its end.
    incoming: Option<Incoming>,
    progress: Arc<Progress>,
    limit: u64,
    awaits_continue: bool,
    tap: Option<Tap>,
    stripped_trailers: Box<[http::HeaderName]>,
}

/// Collects a copy of a body that passes.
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
    /// The client's body, which fails beyond `limit` bytes. Its progress is there unless there is no body.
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

    /// Lets no trailer of these names pass: some upstreams take trailers for headers.
    pub fn strip_trailers<'n>(&mut self, names: impl Iterator<Item = &'n http::HeaderName>) {
        if let Some(rest) = &mut self.rest {
            rest.stripped_trailers = names.cloned().collect();
        }
    }

    /// All of it, if all of it is held.
    pub fn fully_buffered(&self) -> Option<&Bytes> {
        self.rest.is_none().then_some(&self.buffered)
    }

    /// Hands over a copy of a body that is yet unread, once it has passed; never if it fails or there is no room for it.
    pub fn copy_to(&mut self, then: impl FnOnce(Bytes) + Send + Sync + 'static) {
        match &mut self.rest {
            Some(rest) => rest.tap = Some(Tap { buffer: budget::MIRRORS.buffer(COPY_MAX), then: Box::new(then) }),
            None => then(self.buffered.clone()),
        }
    }

    /// Reads a body that is yet unread up to its end, its trailers, a MiB, or the end of the budget.
    ///
    /// # Errors
    /// When it is too large or breaks.
    pub async fn buffer(&mut self) -> Result<(), BodyError> {
        let Some(rest) = &mut self.rest else { return Ok(()) };
        let mut buffer = budget::REQUESTS.buffer(BUFFER_MAX);
        while let Some(frame) = std::future::poll_fn(|cx| rest.poll_next(cx)).await.transpose()? {
            match frame.data_ref() {
                // Most bodies come in one piece, which is in memory anyway.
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
            // A stream of HTTP/2 that is reset without an error looks as if it had ended.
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

/// A client's body that nobody has asked for yet.
#[derive(Debug)]
pub struct UnreadBody {
    /// None: there is no body.
    incoming: Option<Incoming>,
    awaits_continue: bool,
}

impl UnreadBody {
    /// That of the request with these headers.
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

/// Reads what nobody wants. To close on a client that is sending resets the connection, and the answer is lost (RFC 9112 section 9.6).
fn linger(incoming: Option<Incoming>, awaits_continue: bool) {
    // To read would ask a client that waits for 100 to begin.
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
