//! Runs `scalwsd check` in child processes to find the resources that crash `scalwsd`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::check::CheckLine;
use crate::Key;

/// Timeout for each line of output. The child's own watchdog fires earlier.
const LIMIT: Duration = Duration::from_secs(30);
/// Maximum child processes per commit. Confirming one resource takes two.
const CHILDREN: usize = 128;

/// The paths needed to run `scalwsd check`.
#[derive(Clone, Debug)]
pub struct Checker {
    /// The `scalwsd` binary.
    pub scalwsd: PathBuf,
    /// The volume directory.
    pub volume: PathBuf,
}

impl Checker {
    /// Returns the resources of a commit that crashed two consecutive children. Each child skips those already found.
    pub async fn find_crashing(&self, journal: &str, commit: u64) -> Vec<Key> {
        let mut dead: BTreeSet<Key> = BTreeSet::new();
        let mut suspect = None;
        for _ in 0..CHILDREN {
            match self.run(journal, commit, &dead).await {
                Ok(Some(key)) if dead.contains(&key) => break,
                Ok(Some(key)) if suspect.as_ref() == Some(&key) => {
                    dead.insert(key);
                    suspect = None;
                }
                Ok(Some(key)) => suspect = Some(key),
                Ok(None) => break,
                Err(e) => {
                    tracing::warn!(commit, path = %self.scalwsd.display(), error = %e, "cannot run scalwsd check");
                    break;
                }
            }
        }
        dead.into_iter().collect()
    }

    /// Runs one child and returns the resource on which it crashed, if any.
    async fn run(&self, journal: &str, commit: u64, skip: &BTreeSet<Key>) -> std::io::Result<Option<Key>> {
        let mut command = Command::new(&self.scalwsd);
        command.arg("check").arg("--volume").arg(&self.volume);
        command.args(["--journal", journal, "--commit", &commit.to_string()]);
        for key in skip {
            command.arg("--skip").arg(key.to_string());
        }
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn()?;
        let mut last = None;
        if let Some(stdout) = child.stdout.take() {
            let mut lines = BufReader::new(stdout).lines();
            loop {
                let Ok(line) = tokio::time::timeout(LIMIT, lines.next_line()).await else {
                    tracing::warn!(commit, limit_s = LIMIT.as_secs(), "scalwsd check timed out");
                    return Ok(last);
                };
                let Some(line) = line? else { break };
                match serde_json::from_str(&line) {
                    Ok(CheckLine::Put { kind, name }) => last = Some(Key::new(&kind, &name)),
                    Ok(CheckLine::Done { .. }) => last = None,
                    Err(_) => {}
                }
            }
        }
        let status = child.wait().await?;
        Ok(if killed_externally(status) { None } else { last })
    }
}

/// Returns whether the child was killed externally, for example by the OOM killer. That does not implicate a resource.
fn killed_externally(status: std::process::ExitStatus) -> bool {
    use rustix::process::Signal;
    use std::os::unix::process::ExitStatusExt;
    const OUTSIDE: [Signal; 5] = [Signal::KILL, Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT];
    status.signal().is_some_and(|signal| OUTSIDE.iter().any(|outside| outside.as_raw() == signal))
}
