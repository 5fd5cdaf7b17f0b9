//! Adopts, reaps and kills orphaned descendants, so that no process outlives `up`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions};

/// How long to wait for killed orphans to exit.
const LIMIT: Duration = Duration::from_secs(1);

/// Makes this process a subreaper (prctl(2), PR_SET_CHILD_SUBREAPER).
///
/// # Errors
/// Returns the OS error.
pub fn adopt() -> std::io::Result<()> {
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).map_err(Into::into)
}

/// Reaps exited children, except those in `known`, which Tokio waits for.
pub fn reap(known: &BTreeSet<i32>) {
    for pid in children().difference(known) {
        wait_for(*pid);
    }
}

/// Kills and reaps all children. Call only at shutdown, when nothing else waits for them.
pub fn kill_all() {
    let end = Instant::now() + LIMIT;
    loop {
        let left = children();
        if left.is_empty() || Instant::now() > end {
            return;
        }
        for pid in left {
            if let Some(pid) = Pid::from_raw(pid) {
                // The process may have exited already.
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
            wait_for(pid);
        }
        // A killed process's children are reparented only after it has exited.
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn wait_for(pid: i32) {
    let _ = rustix::process::waitpid(Pid::from_raw(pid), WaitOptions::NOHANG);
}

/// Returns the PIDs of this process's children (proc_pid_stat(5), field 4).
fn children() -> BTreeSet<i32> {
    let me = rustix::process::getpid().as_raw_nonzero().get();
    let Ok(entries) = std::fs::read_dir("/proc") else { return BTreeSet::new() };
    entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok())
        .filter(|pid| parent_of(*pid) == Some(me))
        .collect()
}

fn parent_of(pid: i32) -> Option<i32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // Field 2 is the name in parentheses, which may itself contain spaces and parentheses.
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_are_found_by_their_parent() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        assert!(children().contains(&pid));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!children().contains(&pid));
    }
}
