//! Ends the process when a load panics or does not end, so that both look from outside like any other death.
//!
//! What such a load left behind cannot be trusted, and whoever loads next would wait for it. A new process starts from
//! what was accepted, the keeper holds the sockets meanwhile, and the agent finds the resource (volume.md, "A death
//! during a reload"). A panic elsewhere costs its own connection only, so unwinding stays as it is.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// How long a load may take, however little it loads.
const MIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How much more it may take for each resource that changes.
const PER_RESOURCE: Duration = Duration::from_millis(1);
/// How long it may take at most. The agent gives a reload up after 120 s.
const MAX_TIMEOUT: Duration = Duration::from_secs(100);
/// How long `scalwsd check` may take for one resource. It gets 30 s from the agent.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that a load of so many changes may take.
pub fn limit(changes: usize) -> Duration {
    (MIN_TIMEOUT + PER_RESOURCE.saturating_mul(u32::try_from(changes).unwrap_or(u32::MAX))).min(MAX_TIMEOUT)
}

/// A thread that looks at the clock while something is loaded. Each owner watches one load at a time.
#[derive(Clone, Debug, Default)]
pub struct Watchdog(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// When the load under way must have ended.
    deadline: Option<Instant>,
    /// The thread runs.
    started: bool,
    /// It waits for a load. Otherwise it wakes by itself: a load that follows another need not wake it.
    idle: bool,
}

impl Watchdog {
    /// Watches until the value is dropped. In a test that asks for it the limit is another one.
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

/// A load under way.
#[derive(Debug)]
pub struct ArmedGuard<'a>(&'a Watchdog);

impl Drop for ArmedGuard<'_> {
    fn drop(&mut self) {
        self.0.0.state.lock().deadline = None;
    }
}

/// While it is held, a panic of this thread ends the process.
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
    fn a_load_that_ends_is_not_watched_any_more_and_the_next_one_is() {
        let watchdog = Watchdog::default();
        for _ in 0..3 {
            drop(watchdog.arm(Duration::from_millis(20)));
            // sleep: longer than the limit; a watch that goes on would end this process.
            std::thread::sleep(Duration::from_millis(40));
            let state = watchdog.0.state.lock();
            assert!(state.started && state.idle && state.deadline.is_none(), "{state:?}");
        }
    }
}
