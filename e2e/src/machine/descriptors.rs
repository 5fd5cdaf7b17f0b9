//! This module changes the file descriptor limit of a running process.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use rustix::process::{Pid, Resource, Rlimit};

use crate::process::Process;

/// Lets a process open only `more` additional file descriptors. `None` lifts the limit.
pub fn allow_more(process: &Process, more: Option<usize>) -> Result<()> {
    let entries = fs::read_dir(format!("/proc/{}/fd", process.pid))?;
    let open: BTreeSet<u64> = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    // RLIMIT_NOFILE bounds descriptor numbers, so count the unused numbers.
    let free = |more| (0..).filter(|number| !open.contains(number)).nth(more);
    let pid = Pid::from_raw(process.pid);
    let limits = fs::read_to_string(format!("/proc/{}/limits", process.pid))?;
    let line = limits.lines().find(|line| line.starts_with("Max open files")).context("no limit")?;
    let maximum = line.split_whitespace().nth(4).and_then(|word| word.parse().ok());
    let current = match more {
        Some(more) => free(more),
        None => maximum,
    };
    rustix::process::prlimit(pid, Resource::Nofile, Rlimit { current, maximum })?;
    Ok(())
}
