//! Buffers or streams a request body, and drains it if it is not forwarded.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::buffer::{BodyReader, BodyWriter, MEMORY_MAX, MemoryBuffer};
use super::received::ReceivedBody;
use super::replay::Replay;
use super::{Account, BodyError, Polled};
use crate::budget::{self, Charge, Overload};
use crate::clock;
use crate::protocol::headers;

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
    /// The whole body was passed on.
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

    /// Returns whether the whole body was passed on.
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
    buffered: BodyReader,
    rest: Option<Box<Remaining>>,
    /// Replaces `buffered` and `rest` if the body is kept for retries while it is streamed.
    replay: Option<Box<Replay<RequestBody>>>,
    progress: Option<Arc<Progress>>,
}

#[derive(Debug)]
struct Remaining {
    /// Data that was read but did not fit in the buffer.
    next: Option<Bytes>,
    unread: UnreadBody,
    progress: Arc<Progress>,
    limit: u64,
    tap: Option<Tap>,
    stripped_trailers: headers::HeaderEdits,
}

/// Collects a copy of a body as it is read.
struct Tap {
    buffer: MemoryBuffer,
    receivers: Vec<Box<dyn FnOnce(Bytes) + Send + Sync>>,
}

impl std::fmt::Debug for Tap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tap")
    }
}

impl From<Bytes> for RequestBody {
    fn from(buffered: Bytes) -> RequestBody {
        RequestBody { buffered: buffered.into(), ..RequestBody::default() }
    }
}

impl RequestBody {
    /// Wraps the client's body, which fails beyond `limit` bytes. The progress is `None` if there is no body.
    pub fn new(unread: UnreadBody, limit: u64) -> (RequestBody, Option<Arc<Progress>>) {
        if unread.incoming.is_none() {
            return (RequestBody::default(), None);
        }
        let progress = Arc::new(Progress::default());
        let stripped_trailers = headers::HeaderEdits::default();
        let rest =
            Remaining { next: None, unread, progress: Arc::clone(&progress), limit, tap: None, stripped_trailers };
        let body = RequestBody { rest: Some(Box::new(rest)), progress: Some(Arc::clone(&progress)), ..Self::default() };
        (body, Some(progress))
    }

    /// Removes trailers with these names, because some upstreams treat trailers as headers.
    pub fn strip_trailers<'n>(&mut self, names: impl Iterator<Item = &'n http::HeaderName>) {
        if let Some(rest) = &mut self.rest {
            rest.stripped_trailers = headers::HeaderEdits::removing(names);
        }
    }

    /// Returns a copy of the body if all of it is buffered or it is kept for replay.
    pub fn try_clone(&self) -> Option<RequestBody> {
        self.rest.is_none().then(|| RequestBody {
            buffered: self.buffered.clone(),
            rest: None,
            replay: self.replay.as_ref().map(|replay| Box::new(replay.reader())),
            progress: self.progress.clone(),
        })
    }

    /// Keeps up to `max_bytes` of a streamed body as it is sent, so that [`RequestBody::try_clone`] succeeds.
    pub fn keep_for_replay(&mut self, account: &Account, charge: &Charge, max_bytes: usize) {
        if self.rest.is_some() {
            let buffer = MemoryBuffer::new(account.buffers.requests.share(&account.namespace), max_bytes);
            let progress = self.progress.clone();
            let source = std::mem::take(self);
            self.progress = progress;
            self.replay = Some(Box::new(Replay::new(source, buffer, charge.reserve(0))));
        }
    }

    /// Prepares for another attempt. Returns `false` if more of the body has been sent than was kept.
    pub fn rewind(&self) -> bool {
        self.replay.as_ref().is_none_or(|replay| replay.rewind())
    }

    /// Calls `then` with a copy once the body has been read, unless it fails or is too large. Call this before reading.
    pub fn copy_to(&mut self, account: &Account, then: impl FnOnce(Bytes) + Send + Sync + 'static) {
        let Some(rest) = &mut self.rest else { return then(Bytes::new()) };
        let tap = rest.tap.get_or_insert_with(|| Tap {
            buffer: MemoryBuffer::new(account.buffers.mirrors.share(&account.namespace), COPY_MAX),
            receivers: Vec::new(),
        });
        tap.receivers.push(Box::new(then));
    }

    /// Buffers an unread body and drops its trailers. Afterwards, the body has an exact length.
    ///
    /// If a body with a declared length does not fit, the rest of it is streamed, which does not change its framing.
    ///
    /// # Errors
    /// Fails if the body is too large or cannot be read, or if it has no declared length and does not fit.
    pub async fn buffer(&mut self, account: &Account) -> Result<(), BodyError> {
        let length = self.size_hint().exact();
        let Some(rest) = &mut self.rest else { return Ok(()) };
        let fits =
            |length| length <= MEMORY_MAX as u64 || account.buffers.request_files.has_room(&account.namespace, length);
        if !length.is_none_or(fits) {
            return Ok(());
        }
        let mut writer = BodyWriter::new(account);
        let read_timeout = rest.unread.read_timeout;
        loop {
            let frame = timeout(read_timeout, std::future::poll_fn(|cx| rest.poll_next(cx))).await;
            let frame = frame.map_err(|_| BodyError::TimedOut)?.transpose()?;
            let Some(Ok(data)) = frame.map(Frame::into_data) else { break };
            // Most bodies arrive in one frame, which needs no copy.
            if rest.is_finished() && writer.is_empty() {
                self.buffered = data.into();
                self.rest = None;
                return Ok(());
            }
            let appended;
            (writer, appended) = writer.append(&data).await?;
            if !appended {
                length.ok_or_else(|| no_buffer_space(account))?;
                rest.next = Some(data);
                break;
            }
        }
        self.buffered = writer.finish();
        self.rest.take_if(|rest| rest.is_finished());
        Ok(())
    }
}

fn no_buffer_space(account: &Account) -> BodyError {
    account.buffers.budget.count(Overload::RequestBuffer);
    BodyError::NoBufferSpace
}

impl Remaining {
    fn is_finished(&self) -> bool {
        self.next.is_none() && self.unread.incoming.is_none()
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Polled {
        let polled = match self.next.take() {
            Some(data) => Poll::Ready(Some(Ok(Frame::data(data)))),
            None => self.poll_client(cx),
        };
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
        let Some(incoming) = &mut self.unread.incoming else { return Poll::Ready(None) };
        self.unread.awaits_continue = false;
        let mut frame = ready!(Pin::new(&mut *incoming).poll_frame(cx)).transpose()?;
        if let Some(trailers) = frame.as_mut().and_then(Frame::trailers_mut) {
            headers::clean_trailers(trailers);
            self.stripped_trailers.apply(trailers);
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
            self.unread.incoming = None;
            if let Some(Tap { buffer, receivers }) = self.tap.take() {
                let copy = buffer.freeze();
                for receiver in receivers.into_iter() {
                    receiver(copy.clone());
                }
            }
        }
        Poll::Ready(frame.map(Ok))
    }
}

/// What [`UnreadBody::peek`] does with a body above its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oversize {
    /// It fails with [`BodyError::TooLarge`].
    Reject,
    /// It returns the bytes up to the limit.
    Truncate,
}

/// The first bytes of a request body.
#[derive(Debug)]
pub struct BodyStart {
    /// The bytes.
    pub data: Bytes,
    /// Whether they are the whole body.
    pub is_complete: bool,
}

/// The part of a request body that has not been read. Dropping it drains it.
#[derive(Debug, Default)]
pub struct UnreadBody {
    /// `None` if nothing is left.
    incoming: Option<ReceivedBody>,
    awaits_continue: bool,
    read_timeout: Duration,
}

impl UnreadBody {
    /// Wraps the body of a request. `read_timeout` applies between two reads while the body is being buffered.
    pub fn new(incoming: ReceivedBody, head: &Parts, read_timeout: Duration) -> UnreadBody {
        let incoming = Some(incoming).filter(|incoming| !incoming.is_end_stream());
        let awaits_continue = incoming.is_some() && head.headers.contains_key(http::header::EXPECT);
        UnreadBody { incoming, awaits_continue, read_timeout }
    }

    /// Takes the body out, so that a conversion of it can [replace](UnreadBody::replace) it.
    pub(crate) fn take(&mut self) -> ReceivedBody {
        self.incoming.take().unwrap_or_default()
    }

    pub(crate) fn replace(&mut self, incoming: ReceivedBody) {
        self.incoming = Some(incoming).filter(|incoming| !incoming.is_end_stream());
    }

    /// Returns the length of the body in bytes, if it is known.
    pub fn length(&self) -> Option<u64> {
        self.incoming.as_ref().map_or(Some(0), |incoming| incoming.size_hint().exact())
    }

    /// Returns up to `max_bytes` of the body. All of it remains available, with its trailers.
    ///
    /// # Errors
    /// Fails if `oversize` rejects the body, or if it cannot be read or does not fit the quota of `account`.
    pub async fn peek(
        &mut self,
        account: &Account,
        max_bytes: usize,
        oversize: Oversize,
    ) -> Result<BodyStart, BodyError> {
        let Some(incoming) = &mut self.incoming else { return Ok(BodyStart { data: Bytes::new(), is_complete: true }) };
        let declared = incoming.size_hint().exact();
        if oversize == Oversize::Reject && declared.is_some_and(|length| length > max_bytes as u64) {
            return Err(BodyError::TooLarge);
        }

        self.awaits_continue = false;
        let mut buffer = MemoryBuffer::new(account.buffers.requests.share(&account.namespace), max_bytes);
        let mut trailers = None;
        while let Some(frame) = timeout(self.read_timeout, incoming.frame()).await.map_err(|_| BodyError::TimedOut)? {
            let mut data = match frame?.into_data() {
                Ok(data) => data,
                Err(frame) => {
                    trailers = frame.into_trailers().ok();
                    continue;
                }
            };
            let excess = data.split_off(data.len().min(max_bytes - buffer.len()));
            if !excess.is_empty() && oversize == Oversize::Reject {
                return Err(BodyError::TooLarge);
            }
            if !buffer.push(&data) {
                return Err(no_buffer_space(account));
            }
            if !excess.is_empty() {
                let data = buffer.freeze();
                *incoming = std::mem::take(incoming).after(excess).after(data.clone());
                return Ok(BodyStart { data, is_complete: false });
            }
        }

        let data = buffer.freeze();
        *incoming = ReceivedBody::stored(data.clone(), trailers, declared.is_some());
        Ok(BodyStart { data, is_complete: true })
    }
}

impl Drop for UnreadBody {
    /// Closing while the client is sending would reset the connection and discard the response (RFC 9112 section 9.6).
    fn drop(&mut self) {
        // Reading would send 100 Continue and start the upload.
        if self.awaits_continue {
            return;
        }
        let Some(mut incoming) = self.incoming.take() else { return };
        let reading = async move { while let Ok(Some(Ok(_))) = timeout(LINGER.0, incoming.frame()).await {} };
        if Handle::try_current().is_ok() {
            budget::spawn(async { timeout(LINGER.1, reading).await });
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let has_buffered = self.buffered.remaining() > 0;
        let frame = match &mut self.replay {
            Some(replay) => ready!(replay.poll_next(cx)).transpose()?,
            None if has_buffered => Some(Frame::data(ready!(self.buffered.poll_read(cx))?)),
            None => return self.rest.as_mut().map_or(Poll::Ready(None), |rest| rest.poll_next(cx)),
        };
        if let Some(progress) = &self.progress {
            progress.enter(if self.is_end_stream() { Stage::Done } else { Stage::Sending });
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.buffered.remaining() == 0
            && self.rest.as_ref().is_none_or(|rest| rest.is_finished())
            && self.replay.as_ref().is_none_or(|replay| replay.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        if let Some(replay) = &self.replay {
            return replay.remaining().map_or_else(SizeHint::new, SizeHint::with_exact);
        }
        let rest = self.rest.as_ref().map_or(Some(0), |rest| {
            let unread = rest.unread.length()?;
            Some(unread.saturating_add(rest.next.as_ref().map_or(0, Bytes::len) as u64))
        });
        rest.map_or_else(SizeHint::new, |rest| SizeHint::with_exact(rest.saturating_add(self.buffered.remaining())))
    }
}
