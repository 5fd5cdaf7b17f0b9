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

/// Allows about 60 MB/s with a round trip of 50 ms.
pub(super) const LARGE_WINDOW: u32 = 4 << 20;
/// An upload is fast if it fills an ordinary window within this time.
const PERIOD: Duration = Duration::from_secs(1);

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
        let is_fast = self.received >= STREAM_WINDOW as usize;

        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(PERIOD)));
        if clock::has_expired(timer.as_mut(), cx) {
            if !is_fast {
                *self = UploadWindow::default();
                return STREAM_WINDOW;
            }
            timer.as_mut().reset(Instant::now() + PERIOD);
            cx.waker().wake_by_ref();
            self.received = 0;
            // Asking again lets the budget take the share back.
            self.share = None;
        }

        let needed = streams as u64 * u64::from(LARGE_WINDOW);
        if self.share.is_none() && is_fast {
            self.share = charge.reserve_window(needed);
        }
        if self.share.take_if(|share| !share.grow_to(needed)).is_some() {
            // Otherwise the window would change with every stream that opens or closes.
            self.received = 0;
        }
        if self.share.is_some() { LARGE_WINDOW } else { STREAM_WINDOW }
    }
}
