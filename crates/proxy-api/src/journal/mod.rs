//! The agent writes journals on the shared volume, and `scalwsd` reads them (`docs/reference/volume.md`).

mod file;
mod lines;
pub mod members;
pub mod packed;
mod reader;
pub mod record;
mod replay;
mod restore;
mod source;
#[cfg(test)]
mod tests;
mod transactions;

pub use file::{Compacted, Compaction, JournalFile};
pub use lines::Lines;
pub use reader::{JournalChange, JournalError, JournalReader, Staged};
pub use record::Record;
pub use replay::{Head, Outline, Replay, Stored};
pub use restore::{RestoredConfig, RestoredMembers};
pub use source::{Source, open_or_empty};
pub use transactions::{Change, Corrupt, Put, Transaction};

/// The name of the configuration journal on a volume.
pub const CONFIG_FILE: &str = "config.jsonl";
/// The name of the members journal on a volume.
pub const MEMBERS_FILE: &str = "members.jsonl";
/// The directory of secret files on a volume. Each is named after its content digest.
pub const KEYS_DIR: &str = "keys";
