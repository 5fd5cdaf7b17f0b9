//! Updates `STATEDIR/status` with the mass-deletion guard's object counts and, under `scalwsctl up`, the status.

use std::path::{Path, PathBuf};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::atomic_file::replace_with;
use crate::deletion_guard::SavedCounts;
use crate::report::StatusView;
use crate::telemetry::metrics::Registry;

/// The shortest time between two writes.
const PAUSE: Duration = Duration::from_millis(500);
/// Writing takes at most 1/N of the time, because the document grows with the cluster.
const IDLE_FACTOR: u32 = 500;
/// The longest time between two writes.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Registers the `failures` counter of [`run`].
pub(crate) fn register(registry: &mut Registry) -> Counter {
    registry.add("state_write_failures", &[], "Failed writes to the state directory", Counter::default())
}

/// Saves the counts, and the status document if `path` is set, whenever the report changes.
pub(crate) async fn run(status: StatusView, path: Option<PathBuf>, saved_counts: SavedCounts, failures: Counter) {
    let mut changed = status.report.subscribe();
    let mut objects = None;
    let mut written = None;
    let mut next = Instant::now();
    loop {
        let revision = *changed.borrow_and_update();
        let count = status.report.read(|report| report.objects().object_counts().clone());
        let mut is_unsaved = false;
        // Keep the previous counts until the initial sync.
        if status.fleets.is_published() && objects.as_ref() != Some(&count) {
            match saved_counts.save(&count) {
                Ok(()) => objects = Some(count),
                Err(error) => {
                    is_unsaved = true;
                    failures.inc();
                    tracing::warn!(%error, repeats = true, "failed to save the object counts");
                }
            }
        }
        if let Some(path) = &path
            && written != Some(revision)
            && next <= Instant::now()
        {
            let begun = Instant::now();
            let status = status.clone();
            let path = path.clone();
            match tokio::task::spawn_blocking(move || write(&status, &path)).await {
                Ok(Ok(())) => written = Some(revision),
                Ok(Err(error)) => {
                    failures.inc();
                    tracing::warn!(%error, revision, repeats = true, "failed to write the status file");
                }
                Err(error) => tracing::warn!(%error, repeats = true, "status file task failed"),
            }
            next = Instant::now() + (begun.elapsed() * IDLE_FACTOR).clamp(PAUSE, LONGEST_PAUSE);
        }
        tokio::time::sleep(PAUSE).await;
        let is_stale = (path.is_some() && written != Some(*changed.borrow())) || is_unsaved;
        tokio::select! {
            gone = changed.changed() => if gone.is_err() { return },
            () = tokio::time::sleep_until(next), if is_stale => {}
        }
    }
}

fn write(status: &StatusView, path: &Path) -> std::io::Result<()> {
    replace_with(path, false, |file| {
        serde_json::to_writer_pretty(&mut *file, &status.lazy_document(None))?;
        file.write_all(b"\n")
    })
}
