//! Runs the streams of an HTTP/2 connection, and detects stalled streams and an idle connection.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Frame, SizeHint};
use hyper::rt::Executor;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

tokio::task_local! {
    /// When hyper took a frame from the response body, until it asks for the next one.
    static SENDING_SINCE: Cell<Option<Instant>>;
}

/// The executor for the streams of one connection.
#[derive(Clone, Debug)]
pub(super) struct Streams {
    activity: Arc<Mutex<Activity>>,
    send_timeout: Duration,
}

#[derive(Debug)]
struct Activity {
    open: usize,
    last_closed: Instant,
}

/// Counts a stream as open until dropped.
struct OpenStream(Arc<Mutex<Activity>>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        let mut activity = self.0.lock();
        *activity = Activity { open: activity.open - 1, last_closed: Instant::now() };
    }
}

impl Streams {
    pub(super) fn new(send_timeout: Duration) -> Streams {
        Streams { activity: Arc::new(Mutex::new(Activity { open: 0, last_closed: Instant::now() })), send_timeout }
    }

    /// Waits until no stream has been open for `timeout`, counted from this call at the earliest.
    pub(super) async fn idle(&self, timeout: Duration) {
        let start = Instant::now();
        expired(timeout, || {
            let activity = self.activity.lock();
            (activity.open == 0).then(|| activity.last_closed.max(start))
        })
        .await;
    }
}

/// Waits until `since` returns a time that is at least `timeout` ago.
async fn expired(timeout: Duration, since: impl Fn() -> Option<Instant>) {
    loop {
        let now = Instant::now();
        let deadline = since().unwrap_or(now) + timeout;
        if deadline <= now {
            return;
        }
        sleep_until(deadline).await;
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Streams {
    /// Resets a stream whose client opens no flow control window, which the socket's send timeout cannot see.
    fn execute(&self, stream: F) {
        self.activity.lock().open += 1;
        let (open, send_timeout) = (OpenStream(Arc::clone(&self.activity)), self.send_timeout);
        // Boxed, because each enclosing future would otherwise hold its own copy.
        let stream = Box::pin(stream);
        tokio::spawn(SENDING_SINCE.scope(Cell::new(None), async move {
            tokio::select! {
                biased;
                () = stream => {}
                () = expired(send_timeout, || SENDING_SINCE.with(Cell::get)) => {}
            }
            drop(open);
        }));
    }
}

/// A response body that reports its progress to the task that [`Streams`] runs it in.
pub(super) struct TimedBody<B>(pub(super) B);

impl<B: Body + Unpin> Body for TimedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let polled = Pin::new(&mut self.0).poll_frame(cx);
        SENDING_SINCE.with(|since| since.set(polled.is_ready().then(Instant::now)));
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
