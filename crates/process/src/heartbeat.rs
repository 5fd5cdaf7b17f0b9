//! Lets a supervisor detect a child whose async runtime has stopped making progress.
//!
//! The child's standard input is one end of a socket pair, to which a task on its runtime writes one byte per interval.
//! The supervisor counts its own intervals instead of reading a clock, so a pause of the whole machine counts as one.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Duration;

use rustix::net::SendFlags;
use tokio::time::{Interval, MissedTickBehavior};

const INTERVALS_PER_SECOND: u32 = 4;
/// A child that has sent no heartbeat and used no CPU time for this many intervals is not ready.
const UNREADY_INTERVALS: u32 = 6;
/// The default of `SCALWS_HANG_TIMEOUT_SECONDS`, after which such a child is hung.
const HANG_TIMEOUT_SECONDS: u32 = 10;
/// A silent child that uses CPU time may be overloaded or loading a large configuration, so its timeout is longer.
const BUSY_FACTOR: u32 = 4;

/// The content of a heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Readiness {
    /// The child cannot serve traffic.
    #[default]
    Unready,
    /// The child serves traffic until its supervisor tells it to stop.
    Ready,
    /// The child has connections that need traffic to be routed to it even after its supervisor has told it to stop.
    ReadyWhileDraining,
}

impl From<bool> for Readiness {
    fn from(is_ready: bool) -> Readiness {
        if is_ready { Readiness::Ready } else { Readiness::Unready }
    }
}

impl Readiness {
    fn decode(byte: u8) -> Readiness {
        if byte == Readiness::ReadyWhileDraining as u8 {
            return Readiness::ReadyWhileDraining;
        }
        Readiness::from(byte == Readiness::Ready as u8)
    }
}

fn interval() -> Interval {
    let mut interval = tokio::time::interval(Duration::from_secs(1) / INTERVALS_PER_SECOND);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Sends heartbeats to the supervisor forever. `readiness` returns whether this process is ready for traffic, or `None`
/// to omit a heartbeat.
pub async fn send<R: Into<Readiness>>(readiness: impl Fn() -> Option<R>) {
    let mut interval = interval();
    loop {
        interval.tick().await;
        if let Some(readiness) = readiness() {
            let heartbeat = [readiness.into() as u8];
            // This fails if the supervisor is stopped or gone, or passed a pipe because it expects no heartbeats.
            let _unread = rustix::net::send(io::stdin(), &heartbeat, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        }
    }
}

/// The supervisor's end of a child's standard input. Dropping it closes that input.
#[derive(Debug)]
pub struct Monitor {
    socket: UnixStream,
    health: Health,
}

impl Monitor {
    /// Returns a monitor and the standard input for its child.
    ///
    /// # Errors
    /// Fails if the socket pair cannot be created.
    pub fn new() -> io::Result<(Monitor, Stdio)> {
        let (socket, child) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        let seconds = std::env::var("SCALWS_HANG_TIMEOUT_SECONDS").ok().and_then(|text| text.parse().ok());
        let health = Health::new(seconds.filter(|seconds| *seconds > 0).unwrap_or(HANG_TIMEOUT_SECONDS));
        Ok((Monitor { socket, health }, OwnedFd::from(child).into()))
    }

    /// Completes when the child `pid` is hung. Until then, passes its readiness to `report` once per interval.
    pub async fn hung(&mut self, pid: u32, report: impl Fn(Readiness)) {
        let mut interval = interval();
        while !self.health.is_hung() {
            interval.tick().await;
            match self.last_heartbeat() {
                Some(readiness) => self.health.record_heartbeat(readiness),
                None => self.health.record_silence(cpu_time(pid)),
            }
            report(if self.health.is_ready() { self.health.reported } else { Readiness::Unready });
        }
    }

    fn last_heartbeat(&mut self) -> Option<Readiness> {
        let mut bytes = [0; 256];
        let mut last = None;
        while let Ok(len @ 1..) = self.socket.read(&mut bytes) {
            last = Some(Readiness::decode(bytes[len - 1]));
        }
        last
    }
}

/// Returns the user and system time of a process in clock ticks (proc_pid_stat(5), fields 14 and 15).
fn cpu_time(pid: u32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // Field 2 is the name in parentheses, which may itself contain spaces and parentheses.
    let fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.skip(11).take(2).map(|field| field.parse::<u64>().ok()).sum()
}

/// What is known about a child. Durations are counted in intervals.
#[derive(Debug, Default)]
struct Health {
    timeout: u32,
    reported: Readiness,
    /// The time since the last heartbeat.
    silent: u32,
    /// The time since the last heartbeat or use of CPU time.
    idle: u32,
    cpu_time: Option<u64>,
}

impl Health {
    fn new(timeout_seconds: u32) -> Health {
        Health { timeout: timeout_seconds.saturating_mul(INTERVALS_PER_SECOND), ..Health::default() }
    }

    fn record_heartbeat(&mut self, reported: Readiness) {
        *self = Health { timeout: self.timeout, reported, ..Health::default() };
    }

    fn record_silence(&mut self, cpu_time: Option<u64>) {
        let is_busy = self.cpu_time.zip(cpu_time).is_some_and(|(before, now)| now > before);
        self.cpu_time = cpu_time;
        self.silent = self.silent.saturating_add(1);
        self.idle = if is_busy { 0 } else { self.idle.saturating_add(1) };
    }

    /// An overloaded child stays ready, because removing it from its Service would overload the others.
    fn is_ready(&self) -> bool {
        self.reported != Readiness::Unready && self.idle < UNREADY_INTERVALS && !self.is_hung()
    }

    fn is_hung(&self) -> bool {
        self.idle >= self.timeout || self.silent >= self.timeout.saturating_mul(BUSY_FACTOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how many silent intervals a ready child is unready, and after how many it is hung.
    fn limits(cpu_time: impl Fn(u64) -> Option<u64>) -> (u64, u64) {
        let mut health = Health::new(HANG_TIMEOUT_SECONDS);
        health.record_heartbeat(Readiness::Ready);
        let (mut intervals, mut unready) = (0, None);
        while !health.is_hung() {
            intervals += 1;
            health.record_silence(cpu_time(intervals));
            unready = unready.or((!health.is_ready()).then_some(intervals));
        }
        (unready.unwrap(), intervals)
    }

    #[test]
    fn a_child_that_uses_cpu_time_stays_ready_and_gets_a_longer_timeout() {
        assert_eq!(limits(|_| Some(7)), (6, 40), "stopped");
        assert_eq!(limits(|_| None), (6, 40), "without /proc");
        assert_eq!(limits(Some), (160, 160), "spinning");
        assert_eq!(limits(|interval| Some(interval / 4)), (160, 160), "starved of CPU");
    }

    #[test]
    fn a_heartbeat_resets_the_timeout_and_sets_readiness() {
        let mut health = Health::new(HANG_TIMEOUT_SECONDS);
        assert!(!health.is_ready());
        for ready in [true, false, true, true, false] {
            (0..39).for_each(|_| health.record_silence(Some(7)));
            assert!(!health.is_hung() && !health.is_ready());
            health.record_heartbeat(ready.into());
            assert_eq!(health.is_ready(), ready);
        }
    }

    #[test]
    fn the_cpu_time_of_a_running_process_increases() {
        let (pid, began) = (std::process::id(), std::time::Instant::now());
        let before = cpu_time(pid).unwrap();
        while cpu_time(pid).unwrap() == before {
            assert!(began.elapsed() < Duration::from_secs(20));
        }
    }
}
