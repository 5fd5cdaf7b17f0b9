//! Keeps an incomplete list, a missing directory, or a deleted class or CRD from deleting most of the configuration,
//! and a broken manifest from deleting its objects at a start.

mod all_kinds;
mod broken_files;
mod definitions;
mod kind;
mod saved_counts;

pub use all_kinds::DeletionGuard;
pub(crate) use broken_files::BrokenFiles;
pub use definitions::{DefinitionGuard, StoredDefinitions};
pub use kind::{Baseline, EQUAL_LIST_AFTER_MS, GUARDED_FROM, KindGuard};
pub use saved_counts::{LoadedCounts, ObjectCounts, SavedCounts};
