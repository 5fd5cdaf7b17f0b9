//! Charges for the read buffers that a client's request keeps alive.
//!
//! A head and the frames of a body are slices of these buffers, so parsing does not free them.

use crate::budget::{Charge, Reservation};

/// Input is charged in whole multiples of this size, so that ordinary requests cause no update.
const UNIT: usize = 4 << 10;

/// The sizes of the buffers of one connection, in bytes. The default charges nothing, because a member's response is
/// charged where it waits.
#[derive(Debug, Default)]
pub(super) struct InputMemory {
    /// The buffer that the current head was parsed from.
    head: usize,
    /// The buffer of the reads since.
    latest: usize,
    reservation: Option<Reservation>,
}

impl InputMemory {
    pub(super) fn new(charge: &Charge) -> InputMemory {
        InputMemory { head: 0, latest: 0, reservation: Some(charge.reserve(0)) }
    }

    /// Records a read, after which `unparsed` bytes are buffered.
    pub(super) fn on_read(&mut self, unparsed: usize) {
        self.set(self.head, self.latest.max(unparsed));
    }

    /// Records that a head was parsed. A pipelined one may still be in the buffer of the previous head.
    pub(super) fn on_head(&mut self) {
        self.set(self.head.max(self.latest), 0);
    }

    /// Records that the reader of the body has consumed all input. Even one byte would keep its buffer alive.
    pub(super) fn on_consumed(&mut self) {
        self.set(self.head, 0);
    }

    /// Records that the connection has neither a request nor unparsed bytes.
    pub(super) fn on_idle(&mut self) {
        self.set(0, 0);
    }

    fn set(&mut self, head: usize, latest: usize) {
        self.head = head;
        self.latest = latest;
        if let Some(reservation) = &mut self.reservation {
            // A growing buffer has up to twice the capacity that it needs.
            reservation.resize(2 * ((head + latest) / UNIT * UNIT) as u64);
        }
    }
}
