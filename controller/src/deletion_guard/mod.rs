//! Keeps an incomplete list or a missing directory from deleting most of the configuration.

mod gate;
mod gates;
mod memory;

pub use gate::{Before, EQUAL_LIST_AFTER_MS, GUARDED_FROM, Gate};
pub use gates::Gates;
pub use memory::Memory;
