//! Reads a response ahead of the client, so that a slow client does not block the upstream.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;

use super::{BodyEnd, BodyObserver, ResponseBody};
use crate::budget::QuotaShare;
use crate::protocol::body::{Account, BodyError, Polled};

/// The maximum buffered bytes per response.
const AHEAD_MAX: u32 = 1 << 20;
/// The maximum buffered frames per response.
const FRAMES_MAX: usize = 1024;

/// The client side of a buffered response body.
pub struct ReadAhead {
    frames: mpsc::Receiver<Result<Frame<Bytes>, BodyError>>,
    window: Window,
    reader: AbortHandle,
    length: Option<u64>,
    bytes: u64,
    complete: bool,
    observer: Option<Box<dyn BodyObserver>>,
    _reservation: QuotaShare,
}

/// The remaining buffer space in bytes.
#[derive(Clone)]
struct Window {
    left: Arc<Semaphore>,
    size: u32,
}

impl Window {
    /// A frame larger than the window uses the whole window.
    fn cost(&self, frame: &Frame<Bytes>) -> u32 {
        u32::try_from(frame.data_ref().map_or(0, Bytes::len)).unwrap_or(u32::MAX).min(self.size)
    }
}

impl ResponseBody {
    /// Buffers up to 1 MiB if the quota allows. `observer` is notified of what the client consumed.
    pub fn read_ahead(self, account: &Account, observer: Box<dyn BodyObserver>) -> ResponseBody {
        let length = self.size_hint().exact();
        let complete = self.is_end_stream();
        let wanted = length.and_then(|length| u32::try_from(length).ok()).unwrap_or(AHEAD_MAX).min(AHEAD_MAX);
        let mut reservation = account.buffers.responses.share(&account.namespace);
        let size = if reservation.grow_to(wanted.into()) { wanted } else { 1 };
        let window = Window { left: Arc::new(Semaphore::new(size as usize)), size };
        let (sender, frames) = mpsc::channel(FRAMES_MAX);
        let reader = crate::budget::spawn(read(self, window.clone(), sender)).abort_handle();
        let ahead = ReadAhead {
            frames,
            window,
            reader,
            length,
            bytes: 0,
            complete,
            observer: Some(observer),
            _reservation: reservation,
        };
        ResponseBody::ReadAhead(Box::new(ahead))
    }
}

async fn read(mut body: ResponseBody, window: Window, frames: mpsc::Sender<Result<Frame<Bytes>, BodyError>>) {
    while let Some(frame) = body.frame().await {
        let failed = frame.is_err();
        if let Ok(taken) = window.left.acquire_many(frame.as_ref().map_or(0, |frame| window.cost(frame))).await {
            taken.forget();
        }
        if frames.send(frame).await.is_err() || failed {
            return;
        }
    }
}

impl ReadAhead {
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Polled {
        let received = ready!(self.frames.poll_recv(cx));
        if let Some((observer, received)) = self.observer.as_mut().zip(received.as_ref()) {
            match received.as_ref().map(Frame::trailers_ref) {
                Ok(Some(trailers)) => observer.on_trailers(trailers),
                Ok(None) => {}
                Err(error) => observer.on_error(error),
            }
        }

        let frame = received.transpose()?;
        if let Some(frame) = &frame {
            self.window.left.add_permits(self.window.cost(frame) as usize);
        }
        match frame.as_ref().and_then(Frame::data_ref) {
            Some(data) => self.bytes += data.len() as u64,
            None => self.complete = true,
        }
        Poll::Ready(frame.map(Ok))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.complete
    }

    /// Returns the remaining bytes if the upstream declared a length.
    pub(super) fn left(&self) -> Option<u64> {
        self.length.map(|length| length.saturating_sub(self.bytes))
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.reader.abort();
        if let Some(observer) = self.observer.take() {
            let is_complete = self.complete || self.left() == Some(0);
            observer.on_end(self.bytes, if is_complete { BodyEnd::Complete } else { BodyEnd::Aborted });
        }
    }
}
