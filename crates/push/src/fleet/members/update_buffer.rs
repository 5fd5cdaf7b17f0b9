//! Collects encoded member updates for sending.

use std::ops::Range;
use std::sync::Arc;

use super::UpdateSize;

#[derive(Debug)]
enum Segment {
    /// Consecutive small updates.
    Copied(Vec<u8>),
    /// An update of any size. It is not copied, because a tenant chooses its size, and thousands of sessions can hold
    /// it at once.
    Shared(Arc<[u8]>),
}

/// A sequence of length-delimited `Members` messages.
#[derive(Debug, Default)]
pub struct UpdateBuffer {
    segments: Vec<Segment>,
    count: u64,
    bytes: usize,
    size: UpdateSize,
    is_queued: bool,
}

impl UpdateBuffer {
    /// Returns a buffer that shares even small updates, because it waits outside the session's window.
    pub fn queued() -> UpdateBuffer {
        UpdateBuffer { is_queued: true, ..UpdateBuffer::default() }
    }

    pub(super) fn may_copy(&self) -> bool {
        !self.is_queued
    }

    /// Returns the number of updates, each of which takes a sequence number.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the length in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns what the updates contain.
    pub fn size(&self) -> UpdateSize {
        self.size
    }

    /// Appends a copy of a small update.
    pub fn copy(&mut self, update: &[u8], size: UpdateSize) {
        self.record(update, size);
        match self.segments.last_mut() {
            Some(Segment::Copied(bytes)) => bytes.extend_from_slice(update),
            _ => self.segments.push(Segment::Copied(update.to_vec())),
        }
    }

    /// Appends an update without copying it.
    pub(super) fn share(&mut self, update: Arc<[u8]>, size: UpdateSize) {
        self.record(&update, size);
        self.segments.push(Segment::Shared(update));
    }

    fn record(&mut self, update: &[u8], size: UpdateSize) {
        self.count += 1;
        self.bytes += update.len();
        self.size.include(size);
    }

    /// Copies a range of the bytes.
    pub fn part(&self, range: Range<usize>) -> Vec<u8> {
        let mut part = Vec::with_capacity(range.len());
        let mut position = 0;
        for segment in &self.segments {
            let bytes: &[u8] = match segment {
                Segment::Copied(bytes) => bytes,
                Segment::Shared(bytes) => bytes,
            };
            let start = range.start.saturating_sub(position).min(bytes.len());
            let end = range.end.saturating_sub(position).min(bytes.len());
            part.extend_from_slice(&bytes[start..end]);
            position += bytes.len();
        }
        part
    }
}
