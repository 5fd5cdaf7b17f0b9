//! Keeps the last seconds of a watch as frames, which each stream reads at its own pace.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use traffic_views::{Backend, BackendRates, Coverage, Frame, Scope, Subject, WatchReport};

use super::merge::{LIST_BYTES_MAX, Sum, remove_excess};
use super::pods::PodNames;

/// Covers the time for which a watch outlives its last stream, and the round that notices the end of the stream.
const RETENTION: Duration = Duration::from_secs(7);

/// A running watch.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) query: traffic_views::Watch,
    pending: Mutex<Pending>,
    frames: watch::Sender<Frames>,
}

/// What this round has added, and no frame shows yet.
#[derive(Debug, Default)]
struct Pending {
    rates: Sum<BackendRates>,
    /// The size of the round's requests.
    bytes: usize,
}

#[derive(Debug, Default)]
struct Frames {
    /// Oldest first, with the time of their creation.
    recent: VecDeque<(Instant, Frame)>,
    /// The number of frames before `recent`.
    expired: u64,
    /// That of the last round, or `None` until the proxies have started the watch.
    coverage: Option<Coverage>,
}

impl Frames {
    fn total(&self) -> u64 {
        self.expired + self.recent.len() as u64
    }
}

impl Watch {
    pub(super) fn new(scope: Scope, subject: Subject) -> Watch {
        // A random ID differs from those of earlier leaders, which the proxies and clients may still hold.
        let query = traffic_views::Watch { id: rand::random(), scope, subject };
        Watch { query, pending: Mutex::default(), frames: watch::Sender::default() }
    }

    /// Records that the proxies have responded, or that the round no longer waits for them.
    pub(super) fn set_coverage(&self, coverage: Coverage) {
        self.frames.send_modify(|frames| frames.coverage = Some(coverage));
    }

    /// Adds the part of a report that the sender may contribute. Requests become a frame at once.
    pub(super) fn add(&self, report: WatchReport, proxy: &str, pods: &mut PodNames<'_>) {
        let WatchReport { id: _, mut requests, rates, dropped } = report;
        let mut pending = self.pending.lock();
        pending.rates.omit(dropped);
        if self.query.subject == Subject::Rates {
            pending.rates.add(rates);
            return;
        }

        let mut room = LIST_BYTES_MAX - pending.bytes;
        let excess = remove_excess(&mut requests, &mut room);
        pending.bytes = LIST_BYTES_MAX - room;
        pending.rates.omit(excess.len() as u64);

        for request in &mut requests {
            proxy.clone_into(&mut request.proxy);
            // An empty backend takes far more memory than the bytes that were counted for it.
            request.retried.retain(|backend| *backend != Backend::default());
            request.retried.shrink_to_fit();
            for backend in request.retried.iter_mut().chain([&mut request.backend]) {
                pods.fill(backend);
            }
        }
        if !requests.is_empty() {
            self.publish(Frame { requests, ..Frame::default() }, Instant::now());
        }
    }

    /// Ends a round with a frame, even an empty one. `gap` says that reports were discarded.
    pub(super) fn finish_round(&self, gap: bool, pods: &mut PodNames<'_>, now: Instant) {
        let pending = std::mem::take(&mut *self.pending.lock());
        let (mut rates, dropped) = pending.rates.finish();
        for entry in &mut rates {
            pods.fill(&mut entry.backend);
        }

        // The first round starts the watch, so its rates cover no known interval.
        if self.frames.borrow().total() == 0 {
            rates.clear();
        }
        self.publish(Frame { rates, dropped, gap, ..Frame::default() }, now);
    }

    fn publish(&self, mut frame: Frame, now: Instant) {
        self.frames.send_modify(|frames| {
            let interval = frames.recent.back().map(|(previous, _)| now.saturating_duration_since(*previous));
            frame.interval_ms = u64::try_from(interval.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
            frames.recent.push_back((now, frame));

            while frames.recent.front().is_some_and(|(created, _)| *created + RETENTION < now) {
                frames.recent.pop_front();
                frames.expired += 1;
            }
        });
    }

    /// Returns a reader of the frames after a cursor, or of the next ones. It ends when `ended` is cancelled.
    pub(super) fn subscribe(&self, after: Option<&str>, ended: CancellationToken) -> Subscription {
        let frames = self.frames.subscribe();
        let total = frames.borrow().total();
        let prefix = format!("{:x}-", self.query.id);

        let resumed = after.and_then(|cursor| cursor.strip_prefix(&prefix)?.parse().ok()).filter(|read| *read <= total);
        let gap = after.is_some() && resumed.is_none();
        let first = Some(Frame { gap, ..Frame::default() });
        Subscription { frames, prefix, read: resumed.unwrap_or(total), first, ended: ended.drop_guard() }
    }
}

/// The position of one stream in a watch. It holds no frames, so a client that does not read costs no memory.
#[derive(Debug)]
pub(crate) struct Subscription {
    frames: watch::Receiver<Frames>,
    /// The start of each cursor, which identifies the watch.
    prefix: String,
    /// The number of frames that the stream has passed.
    read: u64,
    /// The empty frame that says that the watch has started, until it is sent.
    first: Option<Frame>,
    ended: DropGuard,
}

impl Subscription {
    /// Waits for the next frame. Returns `None` once the leader has ended the stream.
    pub(crate) async fn next(&mut self) -> Option<Frame> {
        let is_ready = |frames: &Frames| {
            let has_frame = self.first.is_some() || frames.total() > self.read;
            frames.coverage.is_some() && has_frame
        };
        let frames = self.ended.token().run_until_cancelled(self.frames.wait_for(is_ready)).await?.ok()?;

        let mut frame = match self.first.take() {
            Some(first) => first,
            None => {
                let index = usize::try_from(self.read.saturating_sub(frames.expired)).ok()?;
                let mut frame = frames.recent.get(index)?.1.clone();
                frame.gap |= self.read < frames.expired;
                self.read = self.read.max(frames.expired) + 1;
                frame
            }
        };
        frame.cursor = format!("{}{}", self.prefix, self.read);
        frame.coverage = frames.coverage?;
        Some(frame)
    }
}
