//! Estimates the memory that a client makes quinn hold, which quinn does not report.

use std::sync::Arc;

use quinn_proto::{Connection, ConnectionEvent};

use super::sent_packets::SentPackets;
use crate::protocol::quic::State;

/// The most that quinn and rustls together buffer of TLS messages that are out of order or incomplete.
const BUFFERED_TLS_BYTES_MAX: u64 = 128 << 10;
/// The record of a packet that is not acknowledged yet.
const SENT_PACKET_BYTES: u64 = 192;
/// A new connection ID in the queue of frames to send.
const NEW_ID_BYTES: u64 = 128;

/// What a connection has received and sent so far.
pub(super) struct MemoryEstimate {
    sent: Arc<SentPackets>,
    /// The bytes of the datagrams that had TLS messages after the handshake.
    late_tls_bytes: u64,
    retired_ids: u64,
}

impl MemoryEstimate {
    pub(super) fn new(connection: &Connection) -> MemoryEstimate {
        MemoryEstimate { sent: SentPackets::of(connection), late_tls_bytes: 0, retired_ids: 0 }
    }

    /// Passes the `event` of a datagram with `length` bytes to the connection, and records what it may have kept.
    pub(super) fn handle_event(&mut self, state: &mut State, event: ConnectionEvent, length: usize) {
        let is_established = !state.connection.is_handshaking();
        let before = state.connection.stats().frame_rx;
        state.connection.handle_event(event);
        state.dispatch_events();
        let after = state.connection.stats().frame_rx;

        if is_established && after.crypto > before.crypto {
            self.late_tls_bytes += length as u64;
        }

        // Each makes quinn queue a new ID, which waits for as long as the client acknowledges nothing.
        self.retired_ids = after.retire_connection_id;
    }

    /// Returns the whole estimate.
    pub(super) fn bytes(&self, state: &State) -> u64 {
        let unread_bytes = state.receive_queues.unread_bytes();
        let tls_bytes = self.late_tls_bytes.min(BUFFERED_TLS_BYTES_MAX);
        unread_bytes + tls_bytes + self.sent.outstanding() * SENT_PACKET_BYTES + self.retained_bytes(state)
    }

    /// Returns the part of the estimate that only the end of the connection frees.
    pub(super) fn retained_bytes(&self, state: &State) -> u64 {
        state.receive_queues.capacity_bytes() + self.retired_ids * NEW_ID_BYTES
    }
}
