//! Allows one `up` per state directory, using a lock that the kernel releases on exit.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::FlockOperation;

use crate::state;

/// A failure to lock the state directory.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another `up` holds the lock.
    #[error(
        "another `scalwsctl up`{} uses the state directory {state}; stop it, or pass a different --state",
        holder.map(|pid| format!(" (process {pid})")).unwrap_or_default()
    )]
    Locked {
        /// The state directory.
        state: String,
        /// Its process id, if it could be read.
        holder: Option<u32>,
    },
    /// The directory cannot be created or written.
    #[error("failed to open the state directory {state}: {why}")]
    Unusable {
        /// The state directory.
        state: String,
        /// The OS error.
        why: io::Error,
    },
}

/// An exclusive lock, released on drop.
#[derive(Debug)]
pub struct StateLock {
    _file: File,
}

impl StateLock {
    /// Creates the state directory if needed and locks it with flock(2).
    ///
    /// # Errors
    /// Fails if the directory is locked or not writable.
    pub fn take(state: &Path) -> Result<StateLock, LockError> {
        let unusable = |why: io::Error| LockError::Unusable { state: state.display().to_string(), why };
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(state).map_err(unusable)?;
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(state::lock_file(state))
            .map_err(unusable)?;
        match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut text = String::new();
                let holder = file.read_to_string(&mut text).ok().and_then(|_| text.trim().parse().ok());
                return Err(LockError::Locked { state: state.display().to_string(), holder });
            }
            Err(error) => return Err(unusable(error.into())),
        }
        file.set_len(0).map_err(unusable)?;
        file.rewind().map_err(unusable)?;
        writeln!(file, "{}", std::process::id()).map_err(unusable)?;
        Ok(StateLock { _file: file })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_lock_attempt_reports_the_holder() {
        let parent = tempfile::tempdir().unwrap();
        let state = parent.path().join("deep/state");
        let first = StateLock::take(&state).unwrap();
        let error = StateLock::take(&state).unwrap_err().to_string();
        assert!(error.contains(&format!("process {}", std::process::id())), "{error}");
        drop(first);
        StateLock::take(&state).unwrap();
    }

    #[test]
    fn a_file_in_place_of_the_directory_is_an_error() {
        let parent = tempfile::tempdir().unwrap();
        let state = parent.path().join("file");
        std::fs::write(&state, "").unwrap();
        assert!(matches!(StateLock::take(&state), Err(LockError::Unusable { .. })));
    }
}
