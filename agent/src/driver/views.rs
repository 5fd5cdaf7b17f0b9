//! Relays the leader's queries for traffic views to `scalwsd`, and the reports back, without reading either.

use std::path::{Path, PathBuf};
use std::time::Duration;

use proxy_api::AdminClient;
use push::{ViewQuery, ViewReport, limits};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// Timeout for a call. The leader does not wait longer for a report.
const CALL: Duration = Duration::from_secs(2);
/// The delay before a query is repeated.
const REPEAT: Duration = Duration::from_millis(limits::VIEW_REPEAT_MS);

/// A query, and the queue for reports of the stream that sent it.
#[derive(Clone)]
struct Job {
    query: ViewQuery,
    reports: mpsc::Sender<ViewReport>,
}

/// Makes one call at a time, on a connection of its own.
pub(super) struct ViewRelay {
    jobs: watch::Sender<Option<Job>>,
}

impl ViewRelay {
    pub(super) fn spawn(socket: PathBuf) -> ViewRelay {
        let (jobs, latest) = watch::channel(None);
        tokio::spawn(run(socket, latest));
        ViewRelay { jobs }
    }

    /// Queues a query in place of one that is still waiting.
    pub(super) fn relay(&self, query: ViewQuery, reports: mpsc::Sender<ViewReport>) {
        self.jobs.send_replace(Some(Job { query, reports }));
    }
}

async fn run(socket: PathBuf, mut latest: watch::Receiver<Option<Job>>) {
    while latest.changed().await.is_ok() {
        let Some(job) = latest.borrow_and_update().clone() else { continue };
        let repeat_at = Instant::now() + REPEAT;
        call(&socket, &job).await;
        if !job.query.repeat {
            continue;
        }

        // The clone leaves a newer query unseen, for the next iteration.
        let is_superseded = timeout_at(repeat_at, latest.clone().changed()).await.is_ok();
        if !is_superseded {
            call(&socket, &job).await;
        }
    }
}

async fn call(socket: &Path, job: &Job) {
    // `scalwsd` reports each request only once, so it keeps them while the previous report is unsent.
    let Ok(permit) = job.reports.try_reserve() else { return };

    // An error may quote the query, so it is not logged. The leader shows which proxies have not responded.
    let response = async { AdminClient::connect(socket).await?.views(job.query.body.clone()).await };
    if let Ok(Ok(body)) = timeout(CALL, response).await
        && body.len() <= limits::VIEW_REPORT
    {
        permit.send(ViewReport { collection: job.query.collection, body });
    }
}
