//! Aborts the process when a reload panics or hangs, so that the agent handles both as a crash.
//!
//! Such a reload leaves inconsistent state and blocks later reloads. The socket keeper holds the sockets while a new
//! process loads the last accepted configuration and the agent quarantines the resource (`docs/reference/volume.md`).
//! Panics elsewhere unwind normally and affect only one connection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

const MIN_TIMEOUT: Duration = Duration::from_secs(20);
const PER_RESOURCE: Duration = Duration::from_millis(1);
/// Must stay below the agent's reload timeout of 120 s.
const MAX_TIMEOUT: Duration = Duration::from_secs(100);
/// The timeout per resource in `scalwsd check`. The agent allows the check 30 s.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the timeout for a reload of `changes` resources.
pub fn limit(changes: usize) -> Duration {
    (MIN_TIMEOUT + PER_RESOURCE.saturating_mul(u32::try_from(changes).unwrap_or(u32::MAX))).min(MAX_TIMEOUT)
}

/// A background thread that enforces the deadline of one reload at a time.
#[derive(Clone, Debug, Default)]
pub struct Watchdog(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    deadline: Option<Instant>,
    /// Whether the thread was spawned.
    started: bool,
    /// Whether the thread needs a notification. Otherwise it wakes at the previous deadline.
    idle: bool,
}

impl Watchdog {
    /// Aborts the process unless the returned guard is dropped within `limit`.
    pub fn arm(&self, limit: Duration) -> ArmedGuard<'_> {
        #[cfg(all(feature = "poison", debug_assertions))]
        let limit = crate::reload::poison::load_limit().unwrap_or(limit);
        let mut state = self.0.state.lock();
        state.deadline = Some(Instant::now() + limit);
        if !state.started {
            let shared = Arc::clone(&self.0);
            let spawned = std::thread::Builder::new().name("watchdog".to_owned()).spawn(move || shared.run());
            match spawned {
                Ok(_) => state.started = true,
                Err(error) => tracing::error!(%error, "failed to start the reload watchdog"),
            }
        } else if std::mem::take(&mut state.idle) {
            self.0.changed.notify_one();
        }
        ArmedGuard(self)
    }
}

impl Shared {
    fn run(&self) {
        let mut state = self.state.lock();
        loop {
            let left = state.deadline.map(|at| at.saturating_duration_since(Instant::now()));
            match left {
                Some(Duration::ZERO) => abort("reload timed out"),
                Some(left) => drop(self.changed.wait_for(&mut state, left)),
                None => {
                    state.idle = true;
                    self.changed.wait(&mut state);
                }
            }
        }
    }
}

/// Disarms the watchdog on drop.
#[derive(Debug)]
pub struct ArmedGuard<'a>(&'a Watchdog);

impl Drop for ArmedGuard<'_> {
    fn drop(&mut self) {
        self.0.0.state.lock().deadline = None;
    }
}

/// Aborts the process if it is dropped during a panic.
#[derive(Debug)]
pub struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            abort("reload panicked");
        }
    }
}

fn abort(why: &str) -> ! {
    tracing::error!(why, "aborting; the next process starts from the last accepted configuration");
    std::process::abort()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_with_what_is_loaded_and_stays_below_the_agents() {
        assert_eq!(limit(0), MIN_TIMEOUT);
        assert_eq!(limit(10_000), Duration::from_secs(30));
        assert_eq!(limit(usize::MAX), MAX_TIMEOUT);
        assert!(MAX_TIMEOUT < Duration::from_secs(120) && CHECK_TIMEOUT < Duration::from_secs(30));
    }

    #[test]
    fn dropping_the_guard_disarms_the_watchdog() {
        let watchdog = Watchdog::default();
        for _ in 0..3 {
            drop(watchdog.arm(Duration::from_millis(300)));
            // A watchdog that is still armed never becomes idle, and aborts the test.
            testkit::until(Duration::from_secs(20), "the thread is idle", || Ok(watchdog.0.state.lock().idle)).unwrap();
        }
    }
}
