//! Moves the future of a request to the heap.

use std::pin::Pin;

/// Like `Box::pin`, which would copy several KiB from the stack. Allocating first lets the compiler write only the
/// future's arguments.
pub(super) fn box_in_place<F: Future>(create: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), create()))
}
