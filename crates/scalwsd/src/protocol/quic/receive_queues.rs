//! Estimates the memory of the queues in which quinn keeps the frames of each stream until they are read.
//!
//! A frame keeps its whole datagram alive. Many small frames also make quinn copy the queue into buffers that one
//! remaining frame keeps alive. Both are covered by what the frames count for beyond their data, so that part counts
//! until those frames are known to be gone.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use quinn_proto::StreamId;

/// The maximum unread bytes of one stream. It cannot grow later, and allows 20 MB/s with a round trip of 50 ms.
pub(crate) const STREAM_WINDOW: u32 = 1 << 20;
/// What a frame counts for, however short it is. This exceeds the largest datagram, and covers at least three quarters
/// of the copies, because quinn copies less than one window for every 512 frames.
const FRAME_BYTES: u64 = 1_536;
/// Reading one window removes the frames that were queued, and reading another removes the copies that they caused.
const TURNOVER_BYTES: u64 = 2 * STREAM_WINDOW as u64;
/// One place in a queue, which grows by doubling.
const PLACE_BYTES: u64 = 112;
/// A frame takes one place, and each earlier frame that it overlaps can split off another.
const PLACES_PER_FRAME: u64 = 2;
/// The places of the smallest queue, which count as part of the connection.
const PLACES_MIN: u64 = 4;
/// quinn merges the frames of a queue that is longer.
const PLACES_MAX: u64 = 2_049;

/// The queues of one connection.
#[derive(Debug)]
pub(crate) struct ReceiveQueues {
    queues: HashMap<StreamId, Queue>,
    /// The sum over `queues`.
    unread_bytes: u64,
    /// The added places of the longest queues of ended streams. quinn passes those queues on to later streams.
    reused: BinaryHeap<Reverse<u64>>,
    reused_max: usize,
    /// The sum over `queues` and `reused`.
    added_places: u64,
}

#[derive(Debug, Default)]
struct Queue {
    unread_bytes: u64,
    /// The places of the frames since the queue was last empty. A read does not show how many places are left.
    places: u64,
    /// The most places so far beyond [`PLACES_MIN`].
    added_places: u64,
    /// What has arrived and what has been read since the last turnover.
    arrived_bytes: u64,
    read_bytes: u64,
}

impl ReceiveQueues {
    /// quinn keeps a queue for each of the `streams` that the client may have open at once.
    pub(super) fn new(streams: usize) -> ReceiveQueues {
        ReceiveQueues {
            queues: HashMap::new(),
            unread_bytes: 0,
            reused: BinaryHeap::new(),
            reused_max: streams,
            added_places: 0,
        }
    }

    /// Returns the memory of the frames that wait.
    pub(crate) fn unread_bytes(&self) -> u64 {
        self.unread_bytes
    }

    /// Returns the memory of the queues themselves, which stays allocated after their streams end.
    pub(crate) fn capacity_bytes(&self) -> u64 {
        self.added_places * PLACE_BYTES
    }

    pub(super) fn record_frame(&mut self, id: StreamId) {
        self.unread_bytes += FRAME_BYTES;

        let queue = self.queues.entry(id).or_default();
        queue.unread_bytes += FRAME_BYTES;
        queue.arrived_bytes += FRAME_BYTES;
        queue.places = (queue.places + PLACES_PER_FRAME).min(PLACES_MAX);

        let new_places = queue.places.saturating_sub(PLACES_MIN + queue.added_places);
        queue.added_places += new_places;
        self.added_places += new_places;
    }

    pub(super) fn record_read(&mut self, id: StreamId, bytes: usize) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let before = queue.unread_bytes;
        queue.unread_bytes = before.saturating_sub(bytes as u64);
        queue.read_bytes += bytes as u64;

        // The queue of a slow reader is never empty, and the overhead of its packets would otherwise add up.
        if queue.read_bytes >= TURNOVER_BYTES {
            queue.unread_bytes = queue.unread_bytes.min(queue.arrived_bytes);
            queue.arrived_bytes = 0;
            queue.read_bytes = 0;
        }
        self.unread_bytes -= before - queue.unread_bytes;
    }

    pub(super) fn record_empty(&mut self, id: StreamId) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        self.unread_bytes -= queue.unread_bytes;
        *queue = Queue { added_places: queue.added_places, ..Queue::default() };
    }

    pub(super) fn remove(&mut self, id: StreamId) {
        let Some(queue) = self.queues.remove(&id) else { return };
        self.unread_bytes -= queue.unread_bytes;

        if queue.added_places > 0 {
            self.reused.push(Reverse(queue.added_places));
        }
        if self.reused.len() > self.reused_max
            && let Some(Reverse(shortest)) = self.reused.pop()
        {
            self.added_places -= shortest;
        }
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::{Dir, Side};

    use super::*;

    const WINDOW: u64 = STREAM_WINDOW as u64;

    fn stream(index: u64) -> StreamId {
        StreamId::new(Side::Client, Dir::Bi, index)
    }

    #[test]
    fn a_frame_counts_for_its_whole_datagram_although_the_rest_has_been_read() {
        let mut queues = ReceiveQueues::new(8);
        for _ in 0..100 {
            queues.record_frame(stream(0));
            queues.record_frame(stream(1));
            queues.record_read(stream(1), 1_350);
            queues.record_empty(stream(1));
        }
        assert_eq!(queues.unread_bytes(), 100 * 1_536);

        queues.remove(stream(0));
        assert_eq!(queues.unread_bytes(), 0);
    }

    #[test]
    fn a_slow_reader_counts_for_a_bounded_number_of_windows_however_long_it_reads() {
        for (frame_bytes, windows) in [(1_400, 1.0..2.5), (1_150, 1.0..3.5), (100, 15.0..75.0)] {
            let mut queues = ReceiveQueues::new(8);
            for _ in 0..WINDOW.div_ceil(frame_bytes as u64) {
                queues.record_frame(stream(0));
            }
            for _ in 0..1_000_000 {
                queues.record_read(stream(0), frame_bytes);
                queues.record_frame(stream(0));
                let counted = queues.unread_bytes() as f64 / WINDOW as f64;
                assert!(windows.contains(&counted), "frames of {frame_bytes} bytes: {counted}");
            }
        }
    }

    #[test]
    fn reading_overlapping_frames_does_not_hide_the_frames_that_wait_after_a_gap() {
        let mut queues = ReceiveQueues::new(8);
        for _ in 0..103 {
            // Ten frames stay. The last frame overlaps ten others, so those eleven are read in 21 parts.
            for _ in 0..10 + 10 + 1 {
                queues.record_frame(stream(0));
            }
            for _ in 0..21 {
                queues.record_read(stream(0), 1);
            }
        }
        queues.remove(stream(0));
        assert!(queues.capacity_bytes() >= 1_030 * PLACE_BYTES, "{}", queues.capacity_bytes());
    }

    #[test]
    fn of_the_ended_streams_only_the_longest_queues_count() {
        let mut queues = ReceiveQueues::new(8);
        for index in 0..20 {
            let added_places = if index == 0 { 900 } else { 20 };
            for _ in 0..(PLACES_MIN + added_places) / PLACES_PER_FRAME {
                queues.record_frame(stream(index));
            }
            queues.remove(stream(index));
            assert_eq!(queues.capacity_bytes(), (900 + index.min(7) * 20) * PLACE_BYTES);
        }
    }

    #[test]
    fn streams_that_are_read_at_once_leave_nothing() {
        let mut queues = ReceiveQueues::new(8);
        for index in 0..10_000 {
            queues.record_frame(stream(index % 100));
            queues.record_read(stream(index % 100), 20);
            queues.record_empty(stream(index % 100));
        }
        assert_eq!([queues.unread_bytes(), queues.capacity_bytes()], [0, 0]);
    }
}
