//! Starts the child processes of `up`, restarts those that exit or hang, and stops them all.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use process::sockets::Keeper;
use rustix::process::Signal;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::backoff::Backoff;
use super::children::{Child, Exited};
use super::echo::Echo;
use super::enrollment::Enrollment;
use super::plan::Plan;
use super::role::Role;
use super::{orphans, readiness};

/// The capacity of the exit event channel.
const EVENT_CAPACITY: usize = 256;
/// The time between SIGTERM and SIGKILL. A proxy drains for 5 s, and shutdown must finish within 10 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the first start of the agents waits for the controller to listen.
const CONTROLLER_START: Duration = Duration::from_secs(2);

/// The supervisor of one `up`.
pub struct Supervisor<'a> {
    plan: &'a Plan,
    keeper: Keeper,
    enrollment: Enrollment,
    children: BTreeMap<Role, Child>,
    exits: BTreeMap<Role, Backoff>,
    /// Pending restarts, with their time and the cause of the exit.
    due: BTreeMap<Role, (Instant, String)>,
    sender: mpsc::Sender<Exited>,
    events: mpsc::Receiver<Exited>,
}

impl<'a> Supervisor<'a> {
    /// Creates a supervisor without starting any process.
    ///
    /// # Errors
    /// Fails if the CA or a join token cannot be written.
    pub fn new(plan: &'a Plan, keeper: Keeper) -> Result<Supervisor<'a>> {
        let (sender, events) = mpsc::channel(EVENT_CAPACITY);
        let enrollment = Enrollment::create(&plan.runtime.join("ca")).context("failed to set up agent enrollment")?;
        for proxy in 0..plan.replicas {
            enrollment.write_token(&Plan::agent_name(proxy)).context("failed to write a join token")?;
        }
        Ok(Supervisor {
            plan,
            keeper,
            enrollment,
            children: BTreeMap::new(),
            exits: BTreeMap::new(),
            due: BTreeMap::new(),
            sender,
            events,
        })
    }

    /// Runs until SIGINT, SIGTERM or SIGHUP, then stops and reaps every child.
    ///
    /// # Errors
    /// Fails if a process cannot be started the first time.
    pub async fn run(mut self) -> Result<()> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // Stop when the terminal closes, except under `nohup`.
        let mut hangup = if hangup_is_ignored() { None } else { Some(signal(SignalKind::hangup())?) };
        let listener = UnixListener::bind(self.plan.keeper_socket()).context("failed to bind the keeper socket")?;
        let keeper = self.keeper.clone();
        let serving = tokio::spawn(async move { keeper.serve(listener).await });
        let _echo = if self.plan.echo { Some(Echo::start(self.plan.manifests.clone(), self.plan.log)?) } else { None };

        let mut result = self.start_all().await;
        if result.is_ok() {
            self.plan.up_file().write(&self.plan.state).context("failed to write up.json")?;
            let announcing = tokio::spawn(readiness::announce(self.plan.clone()));
            loop {
                let next = self.due.values().map(|(at, _)| *at).min();
                tokio::select! {
                    _ = interrupt.recv() => break,
                    _ = terminate.recv() => break,
                    () = received(&mut hangup) => break,
                    Some(Exited { role, cause, failed }) = self.events.recv() => {
                        // A restart cannot fix the controller's flags.
                        if failed && role == Role::Controller && !self.exits.contains_key(&role) && !announcing.is_finished() {
                            self.children.remove(&role);
                            result = Err(anyhow!("the controller failed to start ({cause}); see its error above"));
                            break;
                        }
                        self.on_exit(role, cause);
                    }
                    () = sleep_until(next) => self.restart_due(),
                }
            }
            announcing.abort();
        }
        self.stop(&mut interrupt, &mut terminate).await;
        serving.abort();
        result
    }

    async fn start_all(&mut self) -> Result<()> {
        let deadline = Instant::now() + CONTROLLER_START;
        for role in self.plan.roles() {
            // Avoids a warning about a refused connection: the controller creates its socket after it opens the agents'
            // ports.
            while matches!(role, Role::Agent(_)) && !self.plan.controller_socket().exists() && Instant::now() < deadline
            {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            self.start(role).with_context(|| format!("failed to start the {role}"))?;
        }
        Ok(())
    }

    fn start(&mut self, role: Role) -> std::io::Result<()> {
        let child = Child::spawn(role, self.plan.command(role, &self.enrollment), self.sender.clone(), self.plan.log)?;
        self.children.insert(role, child);
        Ok(())
    }

    fn on_exit(&mut self, role: Role, cause: String) {
        let Some(child) = self.children.remove(&role) else { return };
        orphans::reap(&self.children.values().map(|c| c.pid).collect());
        self.plan_restart(role, child.since.elapsed(), cause);
    }

    fn plan_restart(&mut self, role: Role, ran: Duration, cause: String) {
        let pause = self.exits.entry(role).or_default().after(ran);
        self.due.insert(role, (Instant::now() + pause, cause));
        if pause.is_zero() {
            self.restart_due();
        }
    }

    fn restart_due(&mut self) {
        let now = Instant::now();
        let due: Vec<Role> = self.due.iter().filter(|(_, (at, _))| *at <= now).map(|(role, _)| *role).collect();
        for role in due {
            let Some((_, cause)) = self.due.remove(&role) else { continue };
            match self.start(role) {
                Ok(()) => self.plan.log.message(&format!("restarted {role} ({cause})")),
                Err(error) => {
                    self.plan.log.message(&format!("failed to restart the {role} ({cause}): {error}"));
                    self.plan_restart(role, Duration::ZERO, cause);
                }
            }
        }
    }

    /// Sends SIGTERM to every child, then SIGKILL after a timeout or a second signal.
    async fn stop(&mut self, interrupt: &mut tokio::signal::unix::Signal, terminate: &mut tokio::signal::unix::Signal) {
        self.due.clear();
        self.plan.log.message("stopping");
        let end = Instant::now() + STOP_TIMEOUT;
        let mut killed = false;
        self.signal_all(Signal::TERM);
        while !self.children.is_empty() {
            tokio::select! {
                Some(exited) = self.events.recv() => drop(self.children.remove(&exited.role)),
                _ = interrupt.recv() => self.signal_all(Signal::KILL),
                _ = terminate.recv() => self.signal_all(Signal::KILL),
                () = tokio::time::sleep_until(end), if !killed => {
                    killed = true;
                    for role in self.children.keys() {
                        self.plan.log.message(&format!(
                            "the {role} did not exit within {} s; killing it",
                            STOP_TIMEOUT.as_secs()
                        ));
                    }
                    self.signal_all(Signal::KILL);
                }
            }
        }
    }

    fn signal_all(&self, signal: Signal) {
        for child in self.children.values() {
            child.signal(signal);
        }
    }
}

async fn received(signal: &mut Option<tokio::signal::unix::Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

/// Whether SIGHUP (bit 0 of `SigIgn`, proc_pid_status(5)) was ignored when this process started.
fn hangup_is_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|l| l.strip_prefix("SigIgn:")).map(str::trim);
    mask.and_then(|m| u64::from_str_radix(m, 16).ok()).is_some_and(|m| m & 1 == 1)
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
