//! The format version of the owner table and of the controller's state (docs/reference/compatibility.md).

/// The format that this release writes, and the newest that it reads.
///
/// Raise it only for data that the previous release would misread, because that release then refuses to run.
pub const STORED_FORMAT: u64 = 2;

/// The error for stored data that only a newer release can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it has format {0}, and this release reads formats up to {STORED_FORMAT}; run the newer release that wrote it, or \
     restore a backup from before the upgrade (docs/guides/backup.md)"
)]
pub struct NewerFormat(u64);

impl NewerFormat {
    /// Checks the format that stored data names. Data of formats 1 and 2 need not name it.
    ///
    /// # Errors
    /// Fails if the format is newer than [`STORED_FORMAT`].
    pub fn check(format: Option<u64>) -> Result<(), NewerFormat> {
        match format {
            Some(format) if format > STORED_FORMAT => Err(NewerFormat(format)),
            _ => Ok(()),
        }
    }
}
