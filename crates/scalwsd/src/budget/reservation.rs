//! Counts memory for a charge for as long as a buffer exists, even after the charge is dropped.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use http::HeaderValue;

use super::holder::Holder;
use super::limits::Resource;

/// Memory that counts for a [`Charge`](super::Charge) until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    holder: Arc<Holder>,
    bytes: u64,
}

/// Data that owns its reservation.
struct ReservedData<T> {
    data: T,
    _reservation: Reservation,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for ReservedData<T> {
    fn as_ref(&self) -> &[u8] {
        self.data.as_ref()
    }
}

impl Reservation {
    pub(super) fn empty(holder: &Arc<Holder>) -> Reservation {
        Reservation { holder: Arc::clone(holder), bytes: 0 }
    }

    pub(super) fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Moves all reserved memory to `data`, which holds it until its last slice is dropped.
    pub(crate) fn move_to(&mut self, data: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        let _reservation = Reservation { holder: Arc::clone(&self.holder), bytes: std::mem::take(&mut self.bytes) };
        Bytes::from_owner(ReservedData { data, _reservation })
    }

    /// Moves all reserved memory to a field value, which holds it until it is dropped.
    pub(crate) fn move_to_field(&mut self, value: &mut HeaderValue) {
        if let Ok(reserved) = HeaderValue::from_maybe_shared(self.move_to(value.as_bytes().to_vec())) {
            *value = reserved;
            // This keeps the value out of the HPACK table.
            value.set_sensitive(true);
        }
    }

    /// Returns an empty reservation for the same charge.
    pub(crate) fn empty_copy(&self) -> Reservation {
        Reservation::empty(&self.holder)
    }

    /// Makes the memory count for the holder of another charge of the same budget.
    pub(super) fn transfer(&mut self, to: &Arc<Holder>) {
        if self.bytes > 0 {
            self.holder.reserved.fetch_sub(self.bytes, Ordering::Relaxed);
            to.reserved.fetch_add(self.bytes, Ordering::Relaxed);
        }
        self.holder = Arc::clone(to);
    }

    /// Sets the reserved memory. Growth may evict any charge, including its own.
    pub fn resize(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let Holder { budget, reserved, .. } = &*self.holder;
        if bytes > before {
            reserved.fetch_add(bytes - before, Ordering::Relaxed);
            budget.add(Resource::Memory, bytes - before);
        } else if bytes < before {
            reserved.fetch_sub(before - bytes, Ordering::Relaxed);
            budget.metrics.subtract(Resource::Memory, before - bytes);
            self.holder.update_releasing();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
