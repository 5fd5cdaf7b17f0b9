//! A network namespace isolates a test from the host network.

use std::fmt::Display;
use std::fs::File;
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// A network namespace, deleted on drop.
#[derive(Debug)]
pub struct Network(String);

impl Network {
    /// Creates a namespace. Without `loopback`, `lo` is never brought up, so 127.0.0.0/8 can be routed elsewhere.
    /// Returns `None` without root and iproute2.
    pub fn new(loopback: bool) -> Option<Network> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let network = Network(format!("scalws-e2e-{}-{number}", std::process::id()));
        let made = ip(&["netns", "add", &network.0]).is_ok();
        let ready = made && (!loopback || network.ip(&["link", "set", "lo", "up"]).is_ok());
        ready.then_some(network)
    }

    /// Runs `ip` in the namespace.
    pub fn ip(&self, words: &[&str]) -> Result<()> {
        ip(&[&["-n", &self.0], words].concat())
    }

    /// Returns a prefix that executes a command in the namespace.
    pub fn within(&self) -> [&str; 4] {
        ["ip", "netns", "exec", &self.0]
    }

    /// Sets a sysctl under `/proc/sys/net`.
    pub fn set(&self, path: &str, value: &str) -> Result<()> {
        let script = format!("echo {value} > /proc/sys/net/{path}");
        run(Command::new("ip").args(["netns", "exec", &self.0, "sh", "-c", &script]))
    }

    /// Moves this thread and its future children into the namespace.
    pub fn enter(&self) -> Result<()> {
        enter(&format!("/run/netns/{}", self.0))
    }

    /// Calls `work` on a thread in the namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let result = std::thread::scope(|scope| scope.spawn(|| self.enter().and_then(|()| work())).join());
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Moves this thread and its future children into the network namespace of a process.
pub fn enter_network_of(pid: impl Display) -> Result<()> {
    enter(&format!("/proc/{pid}/ns/net"))
}

fn enter(path: &str) -> Result<()> {
    let file = File::open(path).with_context(|| path.to_owned())?;
    Ok(move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?)
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = ip(&["netns", "delete", &self.0]);
    }
}

fn ip(words: &[&str]) -> Result<()> {
    run(Command::new("ip").args(words))
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
