//! Keeps an incomplete list or a missing directory from deleting most of the configuration.

mod all_kinds;
mod kind;
mod saved_counts;

pub use all_kinds::DeletionGuard;
pub use kind::{Baseline, EQUAL_LIST_AFTER_MS, GUARDED_FROM, KindGuard};
pub use saved_counts::{ObjectCounts, SavedCounts};
