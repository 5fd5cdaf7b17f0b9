//! Runs the state machine and performs its I/O, on one task that never waits for a disk or a peer.

mod compaction;
#[cfg(all(feature = "faults", debug_assertions))]
mod faults;
mod freshness;
mod health;
mod integrity;
mod ticket_keys;
mod traffic;
mod views;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proxy_api::Compacted;
use proxy_api::admin::Checker;
use push::agent_session::{AgentMessage, Close, LocalState};
use push::grpc::client::Link;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior};

use crate::connection::{Ended, Opened};
use crate::core::{self, CallError, Effect, File, Report};
use crate::proxy_client::{self, Call, Event};
use crate::state_machine::{Agent, HELLO_WAIT_MS, Input, Output};
use crate::status::Status;
use crate::volume::Volume;
use freshness::{Deadlines, FreshnessReporter};
use ticket_keys::TicketKeyRelay;
use views::ViewRelay;

/// Maximum queued outgoing messages. Beyond this, the controller is considered unresponsive.
const OUTBOX: usize = push::limits::MEMBER_RESPONSES;
/// Interval at which the loop reports progress and checks the volume.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The reason for which the driver exited.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    /// The controller rejected the volume's epoch, which must be reset.
    ForgetEpoch,
    /// The process must restart.
    Restart(String),
}

/// The connection to `scalwsd` on which a call is made.
#[derive(Clone, Copy)]
enum Lane {
    Configuration,
    Members,
}

/// Returns the results of background tasks to the driver's loop.
struct ResultChannel<T> {
    sender: mpsc::Sender<T>,
    receiver: mpsc::Receiver<T>,
}

impl<T> ResultChannel<T> {
    fn new() -> ResultChannel<T> {
        let (sender, receiver) = mpsc::channel(1);
        ResultChannel { sender, receiver }
    }
}

/// The transport state of a stream to a controller.
struct Stream {
    link: Link,
    outbox: VecDeque<AgentMessage>,
    ended: oneshot::Sender<Ended>,
    unsure: watch::Sender<bool>,
    served: bool,
    responded: bool,
    close: Option<Close>,
}

/// Connects an [`Agent`] to the volume, `scalwsd` and the controller.
pub struct Driver {
    agent: Agent,
    volume: Volume,
    #[cfg(all(feature = "faults", debug_assertions))]
    faults: faults::Faults,
    checker: Checker,
    /// For the configuration journal, the member journal and the key files.
    repairs: [integrity::RepairBackoff; 3],
    status: Arc<Status>,
    began: Instant,
    stream: Option<Stream>,
    /// A new stream, and the latest time to send its Hello.
    opening: Option<(Opened, Instant)>,
    connection: Option<u64>,
    journal_us: u64,
    transfer_began: Option<Instant>,
    config_calls: mpsc::Sender<Call>,
    member_calls: mpsc::Sender<Call>,
    reconnect: watch::Sender<u64>,
    events: mpsc::Receiver<Event>,
    freshness: FreshnessReporter,
    ticket_keys: TicketKeyRelay,
    hangs: watch::Receiver<bool>,
    traffic: traffic::Sampler,
    views: ViewRelay,
    checked: ResultChannel<Vec<proxy_api::Key>>,
    compacted: ResultChannel<std::io::Result<Compacted>>,
    started: bool,
    end: Option<End>,
}

/// The paths that a driver uses.
#[derive(Clone, Debug)]
pub struct Options {
    /// The volume directory.
    pub volume: PathBuf,
    /// The unix socket of the admin API.
    pub admin: PathBuf,
    /// The `scalwsd` executable, for `scalwsd check`.
    pub scalwsd: PathBuf,
}

impl Driver {
    /// Opens and repairs the volume, and spawns the `scalwsd` client tasks. Fails if the volume is inaccessible.
    pub fn start(options: &Options, status: Arc<Status>) -> std::io::Result<Driver> {
        let boot_id = format!("{:032x}", rand::random::<u128>());
        let (volume, image) = Volume::open(&options.volume)?;

        let (config_calls, config_queue) = mpsc::channel(8);
        let (member_calls, member_queue) = mpsc::channel(8);
        let (reconnect, reconnect_requests) = watch::channel(0);
        let (event_sender, events) = mpsc::channel(64);
        tokio::spawn(proxy_client::configuration_lane(
            options.admin.clone(),
            config_queue,
            reconnect_requests,
            event_sender.clone(),
        ));
        tokio::spawn(proxy_client::members_lane(options.admin.clone(), member_queue, event_sender));

        let mut driver = Driver {
            agent: Agent::open(image, &boot_id, 0),
            volume,
            #[cfg(all(feature = "faults", debug_assertions))]
            faults: faults::Faults::from_environment(),
            checker: Checker { scalwsd: options.scalwsd.clone(), volume: options.volume.clone() },
            repairs: Default::default(),
            status,
            began: Instant::now(),
            stream: None,
            opening: None,
            connection: None,
            journal_us: 0,
            transfer_began: None,
            config_calls,
            member_calls,
            reconnect,
            events,
            freshness: FreshnessReporter::spawn(options.admin.clone()),
            ticket_keys: TicketKeyRelay::spawn(options.admin.clone()),
            hangs: health::watch_for_hangs(options.admin.clone()),
            traffic: traffic::Sampler::spawn(options.admin.clone()),
            views: ViewRelay::spawn(options.admin.clone()),
            checked: ResultChannel::new(),
            compacted: ResultChannel::new(),
            started: false,
            end: None,
        };

        if let Some(offset) = driver.agent.core.damaged_at_start() {
            tracing::warn!(
                offset,
                "journal is damaged; if scalwsd restarts, it stays unready until a controller responds"
            );
        }
        // The first outputs repair the volume.
        driver.drain();
        driver.started = true;
        Ok(driver)
    }

    /// Runs until a restart is required or `opened` closes.
    pub async fn run(mut self, mut opened: mpsc::Receiver<Opened>) -> End {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            if let Some(end) = self.end.take() {
                return end;
            }

            self.send_hello();
            self.update_status();
            self.flush();
            self.report_freshness();

            let due = self.deadline();
            tokio::select! {
                biased;
                _ = checks.tick() => {
                    self.status.record_progress();
                    self.check_volume();
                    self.ticket_keys.expire();
                }
                event = self.events.recv() => match event {
                    Some(event) => self.on_proxy_event(event),
                    None => return End::Restart("the scalwsd client tasks exited".to_owned()),
                },
                Ok(()) = self.hangs.changed() => self.agent.handle(Input::ProxyHangs(*self.hangs.borrow())),
                Some(sample) = self.traffic.samples.recv() => self.agent.handle(Input::Traffic(sample)),
                Some(dead) = self.checked.receiver.recv() => self.complete(core::Input::Checked { dead }),
                Some(compacted) = self.compacted.receiver.recv() => self.compacted(compacted),
                input = recv(&mut self.stream, &self.ticket_keys) => match input {
                    Some(Input::Disconnected) => self.end_stream(None),
                    Some(input) => self.agent.handle(input),
                    None => {}
                },
                new = opened.recv() => match new {
                    Some(new) => self.opening = Some((new, Instant::now() + Duration::from_millis(HELLO_WAIT_MS))),
                    None => return End::Restart("the connection task exited".to_owned()),
                },
                () = tokio::time::sleep_until(due) => self.agent.handle(Input::Tick),
            }
            self.drain();
        }
    }

    fn report_freshness(&self) {
        let instant = |ms| self.began + Duration::from_millis(ms);
        let current = self.agent.current_until_ms().map(instant);
        let outage = self.agent.outage_until_ms().map(instant);
        self.freshness.set(Deadlines { current, outage });
    }

    /// Returns when the state machine needs a tick, or a new stream must send its Hello, whichever is earlier.
    fn deadline(&self) -> Instant {
        let tick = self.began + Duration::from_millis(self.agent.deadline_ms());
        match &self.opening {
            Some((_, hello)) => tick.min(*hello),
            None => tick,
        }
    }

    fn complete(&mut self, result: core::Input) {
        self.agent.handle(Input::Core(result));
    }

    /// Ignores events of a closed connection, because the core has already abandoned its calls.
    fn on_proxy_event(&mut self, event: Event) {
        match event {
            Event::Up { connection, response } => {
                tracing::info!(start = %response.start, root = %response.root.short(), "connected to scalwsd");
                self.connection = Some(connection);
                self.status.scalwsd_up.set(1);
                self.complete(core::Input::Up(response));
            }
            Event::Down { connection } if self.connection == Some(connection) => {
                tracing::warn!("the connection to scalwsd dropped");
                self.connection = None;
                self.status.scalwsd_up.set(0);
                self.complete(core::Input::Down);
            }
            Event::Response { connection, input } if self.connection == Some(connection) => {
                if matches!(input, core::Input::Reloaded { result: Err(CallError::Journal(_)), .. }) {
                    self.volume.set_damaged(File::Config);
                }
                // A batch has one report, which counts its last set.
                if let core::Input::MemberSetsPut(Ok(digests)) = &input {
                    self.status.members.inc_by(digests.len().saturating_sub(1) as u64);
                }
                self.complete(input);
            }
            // Reconnect, so that both lanes restart from the state that scalwsd reports.
            Event::MembersGone { connection } if self.connection == Some(connection) => {
                self.reconnect.send_modify(|n| *n += 1)
            }
            _ => {}
        }
    }

    fn end_stream(&mut self, close: Option<Close>) {
        let Some(stream) = self.stream.take() else { return };
        self.status.connected.set(0);
        if close == Some(Close::EpochRejected) {
            self.end = Some(End::ForgetEpoch);
        }
        let _ = stream.ended.send(Ended { served: stream.served, responded: stream.responded, close });
        self.agent.handle(Input::Disconnected);
    }

    /// Switches to the new stream, once its Hello would be accurate or can wait no longer.
    fn send_hello(&mut self) {
        let ready = self.agent.is_ready_for_hello();
        let Some((opened, _)) = self.opening.take_if(|(_, at)| ready || Instant::now() >= *at) else { return };
        let Opened { link, response_ms, ended, unsure } = opened;

        self.end_stream(None);
        self.stream =
            Some(Stream { link, outbox: VecDeque::new(), ended, unsure, served: false, responded: false, close: None });
        self.status.streams.inc();
        self.agent.handle(Input::Connected { response_ms });
        self.drain();
    }

    /// Runs the state machine until it is idle.
    fn drain(&mut self) {
        while let Some(output) = self.agent.step(micros_since(self.began)) {
            match (output, &mut self.stream) {
                (Output::Core(effect), _) => self.perform(effect),
                (Output::Queued(core::Input::Transfer(_)), _) => {
                    self.transfer_began = Some(Instant::now());
                    // Earlier writes, such as member sets, do not count toward this transfer.
                    self.journal_us = 0;
                }
                (Output::Queued(_), _) | (_, None) => {}
                (Output::Send(mut message), Some(stream)) => {
                    self.ticket_keys.add_to_hello(&mut message);
                    stream.outbox.push_back(message);
                }
                (Output::Welcomed(version, root), Some(stream)) => {
                    tracing::info!(%version, root = %root.short(), "connected to the leader");
                    stream.served = true;
                    stream.unsure.send_replace(false);
                    self.status.connected.set(1);
                }
                (Output::LeaderUnsure, Some(stream)) => {
                    tracing::warn!(repeats = true, "the controller cannot access the Lease; keeping the configuration");
                    stream.unsure.send_replace(true);
                }
                (Output::SampleTraffic, Some(_)) => self.traffic.request(),
                (Output::Query(query), Some(stream)) => self.views.relay(query, stream.link.reports.clone()),
                (Output::Close(close), Some(stream)) => stream.close = Some(close),
            }
        }
    }

    fn perform(&mut self, effect: Effect) {
        #[cfg(all(feature = "faults", debug_assertions))]
        self.faults.before_effect();

        let began = Instant::now();
        if let Some(result) = self.volume.perform(&effect)
            && let Some(file) = effect.file()
        {
            self.journal_us += micros_since(began);
            return self.on_written(effect, file, result);
        }

        match effect {
            Effect::Report(report) => self.record(report),
            Effect::Check { journal, commit } => self.check(journal, commit),
            Effect::Compact(content) => self.compact(content),
            Effect::Fatal(why) => self.end = Some(End::Restart(why)),
            call @ (Effect::Reload { .. } | Effect::ReadBack) => {
                let journal_us = std::mem::take(&mut self.journal_us);
                self.call(Lane::Configuration, call, journal_us);
            }
            call => self.call(Lane::Members, call, 0),
        }
    }

    /// Reports the result of a write to the core, which assumes that any write except a replacement succeeds.
    fn on_written(&mut self, effect: Effect, file: File, result: std::io::Result<()>) {
        if let Err(e) = &result {
            tracing::error!(error = %e, repeats = true, "failed to write to the volume");
        }

        if let Effect::Replace { content, .. } = effect {
            let len = if result.is_ok() { Some(content.len() as u64) } else { None };
            self.complete(core::Input::Replaced { file, len });
        } else if let Err(e) = result {
            self.complete(core::Input::VolumeFailed { file, message: e.to_string() });
        }
    }

    /// Queues a call. Each lane has one call in flight, so there is room. The core repeats it after a reconnect.
    fn call(&mut self, lane: Lane, effect: Effect, journal_us: u64) {
        let Some(connection) = self.connection else { return };
        let member_root = self.agent.core.members().current_root();
        let calls = match lane {
            Lane::Configuration => &self.config_calls,
            Lane::Members => &self.member_calls,
        };
        if calls.try_send(Call { connection, effect, journal_us, member_root }).is_err() {
            self.end = Some(End::Restart("the scalwsd call queue is full or closed".to_owned()));
        }
    }

    fn check(&self, journal: Arc<str>, commit: u64) {
        tracing::error!(commit, "scalwsd crashed during a reload; searching for the resource that caused it");
        let checker = self.checker.clone();
        let checked = self.checked.sender.clone();
        tokio::spawn(async move {
            let dead = checker.find_crashing(&journal, commit).await;
            let _gone = checked.send(dead).await;
        });
    }

    /// Logs and counts an ACK or NACK.
    fn record(&mut self, report: Report) {
        let trace_id = self.agent.trace_id();
        match report {
            Report::Applied { version, root, not_live, .. } => {
                if let Some(began) = self.transfer_began.take() {
                    self.status.apply_seconds.observe(began.elapsed().as_secs_f64());
                }
                self.status.applied.inc();
                tracing::info!(%version, root = %root.short(), not_live = not_live.len(), trace_id, "applied");
            }
            Report::Refused { version, root, code, message, transient, .. } => {
                self.transfer_began = None;
                self.status.refused.inc();
                tracing::error!(
                    %version,
                    root = %root.short(),
                    code,
                    trace_id,
                    why = message,
                    repeats = transient,
                    "push rejected"
                );
            }
            Report::MembersApplied { .. } => {
                self.status.members.inc();
            }
            Report::MembersRefused { set, code, message, .. } => {
                tracing::error!(%set, code, why = message, "member set rejected")
            }
            Report::NotLiveChanged(_) | Report::LocalStateChanged | Report::MembersBaseUnknown { .. } => {}
        }
    }

    /// Sends as many queued messages as the stream accepts, then closes the stream if that was requested or too
    /// many remain.
    fn flush(&mut self) {
        let Some(stream) = &mut self.stream else { return };
        while let Some(message) = stream.outbox.pop_front() {
            match stream.link.send.try_send(message) {
                Ok(()) => {}
                Err(mpsc::error::TrySendError::Full(message)) => {
                    stream.outbox.push_front(message);
                    break;
                }
                Err(mpsc::error::TrySendError::Closed(_)) => stream.outbox.clear(),
            }
        }

        let close = match stream.close.take() {
            Some(close) => close,
            None if stream.outbox.len() > OUTBOX => Close::Silent,
            None => return,
        };
        self.end_stream(Some(close));
        self.drain();
    }
}

/// Waits for the next event on the stream. Returns `None` when there is room for a queued message.
async fn recv(stream: &mut Option<Stream>, ticket_keys: &TicketKeyRelay) -> Option<Input> {
    let Some(stream) = stream else { return std::future::pending().await };
    tokio::select! {
        message = stream.link.receive.message() => Some(match message {
            Ok(Some(mut message)) => {
                stream.responded = true;
                ticket_keys.receive(&mut message);
                Input::Received(message)
            }
            Ok(None) => Input::Disconnected,
            Err(status) => {
                tracing::info!(error = status.message(), repeats = !stream.served, "the stream failed");
                Input::Disconnected
            }
        }),
        // This is the only sender, so the capacity stays available after the permit is dropped.
        permit = stream.link.send.reserve(), if !stream.outbox.is_empty() => permit.err().map(|_| Input::Disconnected),
    }
}

fn micros_since(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX)
}
