//! This module reads the CPU time and memory usage of a process from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The CPU time of each thread of a process, in nanoseconds.
#[derive(Clone, Debug, Default)]
pub struct Cpu(BTreeMap<u32, u64>);

impl Cpu {
    /// Takes a sample, which is empty if the process has exited.
    pub fn of(pid: u32) -> Cpu {
        let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let threads = entries.filter_map(|entry| {
            let tid = entry.file_name().to_str()?.parse().ok()?;
            let text = fs::read_to_string(entry.path().join("schedstat")).ok()?;
            Some((tid, text.split_whitespace().next()?.parse().ok()?))
        });
        Cpu(threads.collect())
    }

    /// Keeps only the thread with this ID.
    pub fn of_thread(mut self, tid: u32) -> Cpu {
        self.0.retain(|thread, _| *thread == tid);
        self
    }

    /// Returns the CPU time since `earlier`, without threads that exited in between.
    pub fn since(&self, earlier: &Cpu) -> Duration {
        let used = |(tid, now): (&u32, &u64)| now.saturating_sub(earlier.0.get(tid).copied().unwrap_or(0));
        Duration::from_nanos(self.0.iter().map(used).sum())
    }
}

/// Returns the CPU time since the process started, including threads that have exited, in steps of 10 ms.
pub fn total_cpu(pid: u32) -> Result<Duration> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).context("the process is gone")?;
    // utime and stime are fields 14 and 15 in proc_pid_stat(5). Field 2, the name, may contain spaces.
    let (_, fields) = text.rsplit_once(')').context("no CPU statistics")?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    Ok(Duration::from_millis(ticks * 10))
}

/// Returns the idle time of all CPUs since the machine started.
pub fn idle() -> Result<Duration> {
    let text = fs::read_to_string("/proc/uptime")?;
    Ok(Duration::from_secs_f64(text.split_whitespace().nth(1).context("no idle time")?.parse()?))
}

/// The memory of a process, in KiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// The resident set size.
    pub resident: u64,
    /// The peak resident set size.
    pub peak: u64,
    /// Heap and stacks, resident or swapped. Unlike the resident set, it excludes code, which is paged in on first use.
    pub anonymous: u64,
}

/// Returns the memory usage of the process.
pub fn memory(pid: u32) -> Result<Memory> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).context("the process is gone")?;
    let field = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).context("no memory statistics")
    };
    Ok(Memory { resident: field("VmRSS:")?, peak: field("VmHWM:")?, anonymous: field("RssAnon:")? + field("VmSwap:")? })
}

/// Returns the one-minute load average.
pub fn load() -> String {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace().next().unwrap_or("?").to_owned()
}

/// Pins this thread and its future children to `cpu`, or unpins it.
pub fn bind_this_thread(cpu: Option<usize>) {
    let mut set = CpuSet::new();
    match cpu {
        Some(cpu) => set.set(cpu),
        None => (0..CpuSet::MAX_CPU).for_each(|cpu| set.set(cpu)),
    }
    // If that CPU does not exist, run unpinned.
    let _ = sched_setaffinity(None, &set);
}

/// Returns the number of CPUs available to this thread.
pub fn processors() -> usize {
    sched_getaffinity(None).map_or(1, |set| set.count() as usize)
}

/// Raises the file descriptor limit to the hard limit and returns it.
pub fn raise_descriptors() -> u64 {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    // A failure surfaces later as a connection error.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    limit.maximum.unwrap_or(u64::MAX)
}
