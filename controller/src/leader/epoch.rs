//! Maintains the epoch, a counter that is incremented before a new leader serves agents.
//!
//! It is stored on the Lease or, without an election, as a decimal number in `STATEDIR/epoch` that is replaced
//! atomically under a lock.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use tokio::sync::watch;

use crate::atomic_file::replace;

/// A failure to increment the epoch.
#[derive(Debug, thiserror::Error)]
pub enum EpochError {
    /// The file does not contain a number.
    #[error(
        "{path} does not contain a number; write the highest epoch that any proxy has seen into it, or remove it if \
         no proxy runs"
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
    },
    /// The file or its lock cannot be used.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The counter would overflow.
    #[error("{path}: the epoch would overflow")]
    Exhausted {
        /// The file.
        path: PathBuf,
    },
}

/// Returns the first epoch above both `old` and `reported`, or `None` on overflow.
pub fn next(old: u64, reported: u64) -> Option<u64> {
    old.max(reported).checked_add(1)
}

/// The counter file of a state directory.
#[derive(Clone, Debug)]
pub struct Counter {
    path: PathBuf,
    lock: PathBuf,
}

impl Counter {
    /// Returns the counter in the directory `state`.
    pub fn new(state: &Path) -> Counter {
        Counter { path: state.join("epoch"), lock: state.join("epoch.lock") }
    }

    /// Persists and returns an epoch above both the stored one and `reported`.
    ///
    /// # Errors
    /// Fails if the counter cannot be read or synced to disk. The caller must not serve agents then.
    pub fn raise(&self, reported: u64) -> Result<u64, EpochError> {
        let fail = |source: io::Error| EpochError::Io { path: self.path.clone(), source };
        let _lock = self.locked()?;
        let old = self.read()?;
        let new = next(old, reported).ok_or_else(|| EpochError::Exhausted { path: self.path.clone() })?;
        replace(&self.path, format!("{new}\n").as_bytes(), true).map_err(fail)?;
        Ok(new)
    }

    fn locked(&self) -> Result<File, EpochError> {
        let fail = |source: io::Error| EpochError::Io { path: self.lock.clone(), source };
        if let Some(directory) = self.lock.parent() {
            std::fs::create_dir_all(directory).map_err(fail)?;
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&self.lock).map_err(fail)?;
        // The lock is released when the file is closed.
        flock(&file, FlockOperation::LockExclusive).map_err(|error| fail(error.into()))?;
        Ok(file)
    }

    fn read(&self) -> Result<u64, EpochError> {
        let corrupt = || EpochError::Corrupt { path: self.path.clone() };
        match std::fs::read(&self.path) {
            Ok(bytes) => {
                let text = std::str::from_utf8(&bytes).map_err(|_| corrupt())?.trim_end_matches('\n');
                let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
                if digits { text.parse().map_err(|_| corrupt()) } else { Err(corrupt()) }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(source) => Err(EpochError::Io { path: self.path.clone(), source }),
        }
    }
}

/// The storage of the epoch.
#[derive(Debug)]
pub enum Epochs {
    /// A file in the state directory, for a single controller.
    Counter(Counter),
    /// The Lease. The channel reports the highest epoch that an agent has seen to the elector.
    Lease(watch::Sender<u64>),
}

/// Followers must see each raise before the next, because they ignore an epoch that jumps too far.
const FIRST_RAISE_DELAY: Duration = Duration::from_secs(10);
const MAX_RAISE_DELAY: Duration = Duration::from_secs(3600);

/// Limits how often the agents of tenants raise the epoch, because each raise pauses all fleets. An honest agent is ahead
/// only after the stored epoch was lost, and repeats its report until it is served.
#[derive(Debug, Default)]
pub(crate) struct RaiseBackoff {
    /// The highest report. A raise covers all reports so far, so that no tenant can take another's turn.
    highest: u64,
    /// The report that the last raise covered, and its time.
    last: Option<(u64, Instant)>,
    delay: Duration,
}

impl RaiseBackoff {
    /// Returns the epoch to move beyond, or `None` if the agent must wait.
    pub(crate) fn report(&mut self, reported: u64, now: Instant) -> Option<u64> {
        self.highest = self.highest.max(reported);
        match self.last {
            Some((epoch, _)) if reported <= epoch => return Some(epoch),
            Some((_, at)) if now < at + self.delay => return None,
            _ => {}
        }

        self.last = Some((self.highest, now));
        self.delay = (self.delay * 2).clamp(FIRST_RAISE_DELAY, MAX_RAISE_DELAY);
        Some(self.highest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_raise_is_higher_than_all_before_and_than_what_was_reported() {
        let dir = tempfile::tempdir().unwrap();
        let counter = Counter::new(dir.path());
        assert_eq!(counter.raise(0).unwrap(), 1);
        assert_eq!(counter.raise(0).unwrap(), 2);
        assert_eq!(counter.raise(40).unwrap(), 41);
        assert_eq!(Counter::new(dir.path()).raise(3).unwrap(), 42);
    }

    #[test]
    fn tenants_raise_the_epoch_ever_more_rarely_and_each_raise_covers_all_reports() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut backoff = RaiseBackoff::default();
        let raises: Vec<_> = (0..10_000).filter_map(|second| backoff.report(second, at(second))).collect();
        assert_eq!(raises, [0, 10, 30, 70, 150, 310, 630, 1_270, 2_550, 5_110, 8_710]);

        assert_eq!(backoff.report(50_000, at(10_000)), None);
        assert_eq!(backoff.report(9_000, at(20_000)), Some(50_000));
        assert_eq!(backoff.report(50_000, at(20_000)), Some(50_000), "a failed raise is retried");
    }

    #[test]
    fn a_corrupt_counter_is_an_error_and_stays_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "abc", "-1", "1 2", "99999999999999999999999"] {
            std::fs::write(dir.path().join("epoch"), text).unwrap();
            let error = Counter::new(dir.path()).raise(0).unwrap_err();
            assert!(matches!(error, EpochError::Corrupt { .. }), "{text:?}: {error}");
            assert_eq!(std::fs::read_to_string(dir.path().join("epoch")).unwrap(), text);
        }
    }

    #[test]
    fn the_last_number_is_not_wrapped() {
        let dir = tempfile::tempdir().unwrap();
        let error = Counter::new(dir.path()).raise(u64::MAX).unwrap_err();
        assert!(matches!(error, EpochError::Exhausted { .. }));
    }

    #[test]
    fn two_at_once_never_get_the_same_epoch() {
        let dir = tempfile::tempdir().unwrap();
        let raise = || {
            let counter = Counter::new(dir.path());
            (0..20).map(|_| counter.raise(0).unwrap()).collect::<Vec<_>>()
        };
        let mut all = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(raise)).collect();
            threads.into_iter().flat_map(|t| t.join().unwrap()).collect::<Vec<_>>()
        });
        all.sort_unstable();
        assert_eq!(all, (1..=80).collect::<Vec<_>>());
    }
}
