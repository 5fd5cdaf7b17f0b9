//! Keeps an incomplete list, a missing directory, or a deleted class or CRD from deleting most of the configuration.

mod all_kinds;
mod definitions;
mod kind;
mod saved_counts;

pub use all_kinds::DeletionGuard;
pub use definitions::{DefinitionGuard, StoredDefinitions};
pub use kind::{Baseline, EQUAL_LIST_AFTER_MS, GUARDED_FROM, KindGuard};
pub use saved_counts::{LoadedCounts, ObjectCounts, SavedCounts};
