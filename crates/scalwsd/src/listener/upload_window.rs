//! Enlarges the flow control windows of an HTTP/2 connection during a fast upload.
//!
//! A window limits a stream to that many bytes per round trip. A large one also lets a client park as much in the proxy,
//! so a connection has it only while it is used, and only within a quota.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::budget::{Charge, WindowShare};
use crate::clock;
use crate::protocol::http2::STREAM_WINDOW;

/// Allows about 100 MB/s with a round trip of 50 ms.
pub(super) const LARGE_WINDOW: u32 = 8 << 20;
/// An upload is fast if it fills an ordinary window within this time.
const PERIOD: Duration = Duration::from_secs(1);
/// A connection with more streams would soon exceed its share.
const STREAMS_MAX: usize = 3;

/// Decides the stream window of one connection.
#[derive(Default)]
pub(super) struct UploadWindow {
    /// Ends the current period. `None` while nothing is being uploaded.
    timer: Option<Pin<Box<Sleep>>>,
    /// The bytes of large bodies in this period.
    received: usize,
    /// Covers a large window for every stream, because h2 can only change all of them.
    share: Option<WindowShare>,
}

impl UploadWindow {
    /// Returns the window for a connection with this many `streams`, which has `received` further bytes of large bodies.
    pub(super) fn poll_size(&mut self, cx: &mut Context<'_>, received: usize, streams: usize, charge: &Charge) -> u32 {
        if received == 0 && self.timer.is_none() {
            return STREAM_WINDOW;
        }

        self.received += received;
        if self.share.is_none() && self.received >= STREAM_WINDOW as usize && streams <= STREAMS_MAX {
            self.share = charge.reserve_window(large_windows(streams));
        }

        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(PERIOD)));
        if clock::has_expired(timer.as_mut(), cx) {
            if self.received == 0 {
                // Only now, because a client may acknowledge a smaller window ahead of data that exceeds it.
                *self = UploadWindow::default();
            } else {
                self.received = 0;
                timer.as_mut().reset(Instant::now() + PERIOD);
                cx.waker().wake_by_ref();
            }
        }
        if self.share.is_some() { LARGE_WINDOW } else { STREAM_WINDOW }
    }

    /// Extends the share to this many `streams`. Returns `false` if they have large windows that it cannot cover.
    pub(super) fn cover(&mut self, streams: usize) -> bool {
        self.share.as_mut().is_none_or(|share| share.grow_to(large_windows(streams)))
    }
}

fn large_windows(streams: usize) -> u64 {
    streams as u64 * u64::from(LARGE_WINDOW)
}
