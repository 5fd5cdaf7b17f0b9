//! Supervises the controller's long-running tasks and threads (ADR 0013).
//!
//! The controller cannot work without any task of [`Tasks`], so the first one that ends or panics stops the replica.
//! A task for one tenant's object runs under [`restart_on_panic`] instead, so that no tenant can stop a replica.

use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const FIRST_RESTART_DELAY: Duration = Duration::from_secs(1);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(300);

/// The tasks that must run for as long as the process does. Clones share the first failure.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    failure: watch::Sender<Option<String>>,
}

impl Tasks {
    /// Runs `task` in the caller's task, and records a failure when it ends or panics. Never returns.
    pub(crate) async fn supervise<T: Exit>(&self, name: &'static str, task: impl Future<Output = T>) -> Infallible {
        #[cfg(all(feature = "poison", debug_assertions))]
        let task = crate::poison::fail_on_request(name, task);
        self.record(name, AssertUnwindSafe(task).catch_unwind().await.ok());
        std::future::pending().await
    }

    /// Spawns a supervised task. Aborting it is not a failure.
    pub(crate) fn spawn<T: Exit>(
        &self,
        name: &'static str,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Infallible> {
        let tasks = self.clone();
        tokio::spawn(async move { tasks.supervise(name, task).await })
    }

    /// Spawns a supervised thread.
    pub(crate) fn spawn_thread<T: Exit>(
        &self,
        name: &'static str,
        run: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<()> {
        let tasks = self.clone();
        let thread = std::thread::Builder::new().name(name.to_owned());
        thread.spawn(move || tasks.record(name, catch_unwind(AssertUnwindSafe(run)).ok()))?;
        Ok(())
    }

    /// `exit` is `None` after a panic.
    fn record<T: Exit>(&self, name: &str, exit: Option<T>) {
        let what = match exit.map(Exit::error) {
            None => "panicked".to_owned(),
            Some(None) => "exited".to_owned(),
            Some(Some(error)) => format!("failed: {error}"),
        };
        self.failure.send_modify(|first| {
            first.get_or_insert_with(|| format!("the {name} task {what}"));
        });
    }

    /// Returns which task ended first and how, if one has.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    /// Waits for [`Tasks::failure`].
    pub(crate) async fn failed(&self) -> String {
        // `self` is a sender, so the channel cannot close.
        let _ = self.failure.subscribe().wait_for(Option::is_some).await;
        self.failure().unwrap_or_default()
    }
}

/// The output of a supervised task.
pub(crate) trait Exit {
    /// Returns why the task ended, if it says.
    fn error(self) -> Option<String>;
}

impl Exit for () {
    fn error(self) -> Option<String> {
        None
    }
}

impl Exit for Infallible {
    fn error(self) -> Option<String> {
        match self {}
    }
}

impl Exit for anyhow::Error {
    fn error(self) -> Option<String> {
        Some(format!("{self:#}"))
    }
}

impl<T, E: Display> Exit for Result<T, E> {
    fn error(self) -> Option<String> {
        self.err().map(|error| format!("{error:#}"))
    }
}

/// Runs the task of one object until it returns. After a panic, passes a message for the object's owner to `report`,
/// and starts the task again with exponential backoff.
pub(crate) async fn restart_on_panic<F: Future<Output = ()>>(
    name: &'static str,
    object: String,
    mut start: impl FnMut() -> F,
    mut report: impl FnMut(String),
) {
    let mut delay = FIRST_RESTART_DELAY;
    while AssertUnwindSafe(async { start().await }).catch_unwind().await.is_err() {
        tracing::error!(task = name, object, repeats = true, "the task of an object panicked; restarting it");
        report("internal error in the controller; retrying; please report this bug".to_owned());
        tokio::time::sleep(delay).await;
        delay = (delay * 2).min(MAX_RESTART_DELAY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn any_end_of_a_task_or_thread_is_a_failure_that_names_it() {
        type Run = fn() -> Result<(), &'static str>;
        let ends: [(Run, &str); 3] =
            [(|| Ok(()), "exited"), (|| Err("no disk"), "failed: no disk"), (|| panic!("a bug"), "panicked")];
        for (run, what) in ends {
            let tasks = Tasks::default();
            tasks.spawn("one", async move { run() });
            assert_eq!(tasks.failed().await, format!("the one task {what}"));
            let threads = Tasks::default();
            threads.spawn_thread("two", run).unwrap();
            assert_eq!(threads.failed().await, format!("the two task {what}"));
        }
    }

    #[tokio::test]
    async fn aborting_a_task_is_not_a_failure() {
        let tasks = Tasks::default();
        let task = tasks.spawn("one", std::future::pending::<()>());
        tokio::task::yield_now().await;
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        assert_eq!(tasks.failure(), None);
    }

    #[tokio::test]
    async fn the_task_of_an_object_is_restarted_after_a_panic_and_its_owner_is_told() {
        let mut starts = 0;
        let mut messages = Vec::new();
        let start = || {
            starts += 1;
            let is_first = starts == 1;
            async move { assert!(!is_first, "a bug") }
        };
        restart_on_panic("one", "shop/web".to_owned(), start, |message| messages.push(message)).await;
        assert_eq!((starts, messages.len()), (2, 1));
    }
}
