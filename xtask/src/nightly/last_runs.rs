//! Updates the table of each nightly job's last run.

use std::fs;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};

use crate::command::{self, program_at_root};
use crate::repository;

const PAGE: &str = "docs/runs/README.md";

/// One row of the table.
pub(super) struct Run<'a> {
    pub(super) job: &'a str,
    pub(super) started: SystemTime,
    pub(super) commit: &'a str,
    pub(super) duration: Duration,
    pub(super) result: &'a str,
}

impl Run<'_> {
    /// Replaces the row of this job on the page.
    pub(super) fn record(&self) -> Result<()> {
        let path = repository::root().join(PAGE);
        let page = fs::read_to_string(&path).with_context(|| format!("failed to read {PAGE}"))?;
        fs::write(&path, self.replace_row(&page)?).with_context(|| format!("failed to write {PAGE}"))?;
        eprintln!("{PAGE}: updated");
        Ok(())
    }

    fn replace_row(&self, page: &str) -> Result<String> {
        let Run { job, commit, result, .. } = self;
        let first_cell = format!("| `{job}` |");
        let old = page.lines().find(|line| line.starts_with(&first_cell));
        let old = old.with_context(|| format!("{PAGE} has no row for the job {job}; add one"))?;

        let timestamp = humantime::format_rfc3339(self.started).to_string();
        let date = timestamp.split('T').next().unwrap_or_default();
        let minutes = self.duration.as_secs().div_ceil(60);
        Ok(page.replace(old, &format!("{first_cell} {date} | {commit} | {minutes} min | {result} |")))
    }
}

/// Returns the abbreviated ID of `HEAD`, with `-dirty` if anything but the table has changed since.
pub(super) fn current_commit() -> Result<String> {
    let id = command::output(program_at_root("git", ["rev-parse", "--short", "HEAD"]))?;
    let changes = command::output(program_at_root("git", ["status", "--porcelain", "--", &format!(":!{PAGE}")]))?;
    Ok(format!("{}{}", id.trim(), if changes.is_empty() { "" } else { "-dirty" }))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use clap::ValueEnum;

    use super::Run;
    use crate::nightly::Job;

    #[test]
    fn a_run_of_any_job_replaces_only_its_own_row() {
        let page = include_str!("../../../docs/runs/README.md");
        for job in Job::value_variants() {
            let job = &job.name();
            let run =
                Run { job, started: UNIX_EPOCH, commit: "abc", duration: Duration::from_secs(61), result: "failed" };

            let updated = run.replace_row(page).unwrap();
            let changed: Vec<_> = page.lines().zip(updated.lines()).filter(|(old, new)| old != new).collect();
            let [(old, new)] = changed[..] else { panic!("{changed:?}") };
            assert!(old.contains(&format!("`{job}`")), "{old}");
            assert_eq!(new, format!("| `{job}` | 1970-01-01 | abc | 2 min | failed |"));
        }
    }
}
