//! This module records when processes crash, so that failed requests can be attributed to a crash.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::{ConnectionUse, FailedRequest};
use crate::process::children_of;

/// The allowed delay between a crash and the client seeing its connection close.
const CLOSE_DELAY: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 2_000_000 };

/// The time span of a crash, relative to the start of the traffic.
#[derive(Clone, Copy, Debug)]
pub struct Crash {
    /// When the process was last seen running.
    pub before: Duration,
    /// When it had exited.
    pub gone: Duration,
}

impl Crash {
    /// Returns whether the request was aborted while in flight during this crash.
    pub fn explains(&self, failed: &FailedRequest) -> bool {
        let late = if failed.connection_use == ConnectionUse::KeepAlive { CLOSE_DELAY } else { Duration::ZERO };
        failed.is_aborted() && failed.began <= self.gone + late && failed.ended + CLOSE_DELAY >= self.before
    }
}

/// Records every exit of a binary.
#[derive(Debug)]
pub struct CrashWatcher {
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<Vec<Crash>>>>,
}

impl CrashWatcher {
    /// Watches the children of `parent` that run `program`, and their replacements. `began` is the start of the
    /// traffic.
    pub fn watch(parent: u32, program: &str, began: Instant) -> CrashWatcher {
        let over = Arc::new(AtomicBool::new(false));
        let (stop, program, parent) = (Arc::clone(&over), program.to_owned(), parent.cast_signed());
        // Find the current processes before the caller can kill one.
        let mut alive = Vec::new();
        find(parent, &program, &mut alive, began.elapsed());
        let thread = std::thread::spawn(move || watch_exits(parent, &program, began, alive, &stop));
        CrashWatcher { over, thread: Some(thread) }
    }

    /// Stops watching and returns the crashes.
    pub fn stop(mut self) -> Result<Vec<Crash>> {
        self.over.store(true, Ordering::SeqCst);
        let thread = self.thread.take();
        thread.map_or(Ok(Vec::new()), |thread| thread.join().map_err(|_| anyhow!("the watch panicked"))?)
    }
}

impl Drop for CrashWatcher {
    fn drop(&mut self) {
        self.over.store(true, Ordering::SeqCst);
    }
}

struct Alive {
    pid: i32,
    /// A pidfd, which becomes readable on exit.
    descriptor: OwnedFd,
    last_alive: Duration,
}

/// `PF_EXITING` of include/linux/sched.h, among the flags of `/proc/PID/stat`.
const EXITING: u64 = 0x4;

/// Returns whether a process is exiting. Under load, its sockets close long before its pidfd becomes readable.
fn is_dying(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The flags are the ninth field; the second is the name, in brackets, and may hold anything.
    let flags = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(6)?.parse::<u64>().ok());
    flags.is_none_or(|flags| flags & EXITING != 0)
}

fn find(parent: i32, program: &str, alive: &mut Vec<Alive>, last_alive: Duration) {
    for child in children_of(parent).iter().filter(|child| child.is(program)) {
        if !alive.iter().any(|known| known.pid == child.pid)
            && let Some(pid) = Pid::from_raw(child.pid)
            && let Ok(descriptor) = pidfd_open(pid, PidfdFlags::empty())
        {
            alive.push(Alive { pid: child.pid, descriptor, last_alive });
        }
    }
}

fn watch_exits(
    parent: i32,
    program: &str,
    began: Instant,
    mut alive: Vec<Alive>,
    over: &AtomicBool,
) -> Result<Vec<Crash>> {
    let mut crashes = Vec::new();
    let replicas = alive.len();
    // Poll once more after the stop request so that no exit is missed.
    let mut last = false;
    while !last {
        last = over.load(Ordering::SeqCst);
        let looked = began.elapsed();
        // Reading all of /proc in every iteration would take half a core.
        if alive.len() < replicas {
            find(parent, program, &mut alive, looked);
        }
        alive.iter_mut().filter(|process| !is_dying(process.pid)).for_each(|process| process.last_alive = looked);
        let mut polled: Vec<PollFd<'_>> =
            alive.iter().map(|process| PollFd::new(&process.descriptor, PollFlags::IN)).collect();
        poll(&mut polled, Some(&POLL_INTERVAL))?;
        let gone = began.elapsed();
        let mut ended = polled.iter().map(|entry| !entry.revents().is_empty()).collect::<Vec<_>>().into_iter();
        alive.retain(|process| {
            let has_ended = ended.next().unwrap_or_default();
            if has_ended {
                crashes.push(Crash { before: process.last_alive, gone });
            }
            !has_ended
        });
    }
    Ok(crashes)
}
