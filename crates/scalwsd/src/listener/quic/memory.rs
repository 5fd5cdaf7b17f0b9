//! Estimates the memory that a client makes quinn hold, which quinn does not report.

use std::sync::Arc;

use quinn_proto::{Connection, ConnectionEvent, Dir};

use super::sent_packets::SentPackets;
use super::settings::{PACKET_OVERHEAD_MIN, STREAM_WINDOW};
use crate::protocol::quic::State;

/// The most that quinn and rustls together buffer of TLS messages that are out of order or incomplete.
const BUFFERED_TLS_BYTES_MAX: u64 = 128 << 10;
/// The record of a packet that is not acknowledged yet.
const SENT_PACKET_BYTES: u64 = 192;
/// A new connection ID in the queue of frames to send.
const NEW_ID_BYTES: u64 = 128;
/// The place of a frame in the queue of its stream, which grows by doubling.
const QUEUED_FRAME_BYTES: u64 = 112;
/// quinn merges the frames of a stream before their queue exceeds this size.
const QUEUE_BYTES_MAX: u64 = 256 << 10;
/// A head and a small body or the end of the stream, which fit into the smallest queue.
const FRAMES_PER_REQUEST: u64 = 2;

/// What a connection has received and sent so far.
pub(super) struct MemoryEstimate {
    sent: Arc<SentPackets>,
    /// The bytes of the datagrams that had TLS messages after the handshake.
    late_tls_bytes: u64,
    retired_ids: u64,
    /// The STREAM frames since the last update.
    new_frames: u64,
    /// The capacity of the queues of all streams. quinn reuses them for later streams, and never shrinks them.
    queue_bytes: u64,
    /// The most request streams that were open at once, and so the number of those queues.
    peak_streams: u64,
}

impl MemoryEstimate {
    pub(super) fn new(connection: &Connection) -> MemoryEstimate {
        let sent = SentPackets::of(connection);
        MemoryEstimate { sent, late_tls_bytes: 0, retired_ids: 0, new_frames: 0, queue_bytes: 0, peak_streams: 0 }
    }

    /// Passes the `event` of a datagram with `length` bytes to the connection, and records what it may have kept.
    pub(super) fn handle_event(&mut self, state: &mut State, event: ConnectionEvent, length: usize) {
        let is_established = !state.connection.is_handshaking();
        let before = state.connection.stats().frame_rx;
        state.connection.handle_event(event);
        let after = state.connection.stats().frame_rx;

        if is_established && after.crypto > before.crypto {
            self.late_tls_bytes += length as u64;
        }

        // Each makes quinn queue a new ID, which waits for as long as the client acknowledges nothing.
        self.retired_ids = after.retire_connection_id;

        // This includes data after a gap, which no read can see.
        if after.stream > before.stream {
            state.unread_bytes += length.saturating_sub(PACKET_OVERHEAD_MIN) as u64;
            self.new_frames += after.stream - before.stream;
            self.peak_streams = self.peak_streams.max(state.connection.streams().remote_open_streams(Dir::Bi));
        }
    }

    /// Returns the estimate in bytes, after `new_requests` have been accepted and all streams have been polled.
    pub(super) fn update(&mut self, state: &mut State, new_requests: u64) -> u64 {
        // The overhead of packets is never read, and would otherwise add up.
        state.unread_bytes = state.unread_bytes.min(state.incomplete_requests * u64::from(STREAM_WINDOW));

        let queued_frames = std::mem::take(&mut self.new_frames).saturating_sub(new_requests * FRAMES_PER_REQUEST);
        self.queue_bytes += queued_frames * QUEUED_FRAME_BYTES;
        self.queue_bytes = self.queue_bytes.min(self.peak_streams * QUEUE_BYTES_MAX);

        let tls_bytes = self.late_tls_bytes.min(BUFFERED_TLS_BYTES_MAX);
        state.unread_bytes + tls_bytes + self.sent.outstanding() * SENT_PACKET_BYTES + self.retained_bytes()
    }

    /// Returns the part of the estimate that only the end of the connection frees.
    pub(super) fn retained_bytes(&self) -> u64 {
        self.queue_bytes + self.retired_ids * NEW_ID_BYTES
    }
}
