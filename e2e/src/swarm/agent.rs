//! A swarm agent runs the real session and gRPC client, with an in-memory volume and no proxy.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent::connection::Ended;
use agent::connection::backoff::Backoff;
use anyhow::{Context, Result};
use prost::Message;
use proto::v1::controller_message::Message as ToAgent;
use proxy_api::{Digest, MemberTree, digest};
use push::agent_session::{AgentSession, Effect, HelloFacts, Input, MembersChange, Timings, Transfer};
use push::grpc::client::{self, Credentials, Link};
use push::{Prefix, Version, limits};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::controller::{Addresses, Supervisor};
use super::metered::{Meter, Metered};
use super::progress::Progress;
use super::volume::MemoryVolume;
use super::{manifest_set, naive};

#[derive(Default)]
struct Volume {
    stored: MemoryVolume,
    serials: HashMap<Arc<str>, u64>,
    applied: Option<(Version, Digest)>,
    highest_epoch: u64,
}

thread_local! {
    /// Caches member roots by previous root and changed set. All agents pass through the same states, and 5,000 of them
    /// must fit on one machine.
    static ROOTS: RefCell<HashMap<(Digest, Digest), Digest>> = RefCell::default();
}

const MOST_ROOTS: usize = 65_536;

impl Volume {
    fn apply(&mut self, transfer: Transfer) {
        self.applied = Some((transfer.version, transfer.root));
        self.stored.apply(transfer);
    }

    /// Returns the set's old and new serial numbers, or `None` if the base or the digest does not match.
    fn change(&mut self, name: &Arc<str>, change: &MembersChange, digest: Prefix) -> Option<(u64, u64)> {
        if !self.stored.change(name, change, digest) {
            return None;
        }
        let Some(set) = self.stored.sets.get(name) else {
            self.serials.remove(name);
            return Some((0, 0));
        };
        let now = set.members.iter().filter_map(|member| manifest_set::serial_of(member)).max().unwrap_or(0);
        let was = self.serials.insert(Arc::clone(name), now).unwrap_or(0);
        Some((was, now))
    }

    fn member_root(&mut self, before: Digest, set: Digest) -> Digest {
        ROOTS.with_borrow_mut(|roots| {
            if roots.len() >= MOST_ROOTS {
                roots.clear();
            }
            *roots.entry((before, set)).or_insert_with(|| self.stored.members.root())
        })
    }
}

/// An agent's state across streams.
pub(crate) struct SwarmAgent {
    number: usize,
    progress: Arc<Progress>,
    volume: Volume,
    member_root: Digest,
    /// Progress to record once the acknowledgements are sent.
    notes: Vec<Note>,
}

enum Note {
    Applied(Version),
    Members { was: u64, now: u64, sets: usize },
}

/// An enrolled agent that connects to whichever controller the supervisor runs.
pub(super) struct Enrolled {
    member: SwarmAgent,
    supervisor: Arc<Supervisor>,
    meter: Meter,
    credentials: Credentials,
}

impl Enrolled {
    pub(super) async fn enroll(
        number: usize,
        supervisor: Arc<Supervisor>,
        progress: Arc<Progress>,
        meter: Meter,
    ) -> Result<Enrolled> {
        let at = supervisor.addresses().await;
        let (token, to) = (supervisor.enrollment.token(&format!("agent-{number}"))?, at.enroll);
        // Enrollment is not metered.
        let dial = move || Meter::default().dial(to, number);
        let trust = supervisor.enrollment.ca.bundle();
        let credentials = client::enroll_with(&at.enroll.to_string(), trust, token, dial).await;
        let credentials = credentials.with_context(|| format!("agent {number}"))?;
        Ok(Enrolled { member: SwarmAgent::new(number, progress), supervisor, meter, credentials })
    }

    /// Reconnects forever, with the real agent's backoff.
    pub(super) async fn run(mut self) {
        let mut rng = StdRng::seed_from_u64(self.member.number as u64);
        let mut backoff = Backoff::default();
        loop {
            let at = self.supervisor.addresses().await;
            let served = match self.connect(&at).await {
                Ok(link) => self.member.run_session(link, &mut NoControl).await.served,
                Err(_) => false,
            };
            if served {
                backoff.reset();
            }
            // sleep: reconnect backoff.
            tokio::time::sleep(backoff.next_wait(&mut rng)).await;
        }
    }

    /// Receives snapshots from the naive server until the stream closes.
    pub(super) async fn run_naive(self) {
        let at = self.supervisor.addresses().await;
        if let Ok(link) = self.connect(&at).await {
            let SwarmAgent { number, progress, .. } = &self.member;
            naive::follow(link, |snapshot| progress.members(*number, 0, snapshot, 1)).await;
        }
    }

    async fn connect(&self, at: &Addresses) -> Result<Link, client::ClientError> {
        let (meter, number, to) = (self.meter.clone(), self.member.number, at.push);
        let dial = move || -> std::pin::Pin<Box<dyn Future<Output = io::Result<Metered>> + Send>> {
            Box::pin(meter.clone().dial(to, number))
        };
        client::connect_with(&at.push.to_string(), &self.credentials, dial).await
    }
}

/// Lets the connection logic control a running stream.
pub(crate) trait StreamControl {
    /// Returns the timeout for the first response in milliseconds.
    fn response_ms(&self) -> Option<u64> {
        None
    }
    /// Reports whether the controller's leadership is uncertain.
    fn unsure(&mut self, _unsure: bool) {}
    /// Completes when another stream replaces this one.
    fn replaced(&mut self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

struct NoControl;

impl StreamControl for NoControl {}

impl SwarmAgent {
    pub(crate) fn new(number: usize, progress: Arc<Progress>) -> SwarmAgent {
        let member_root = MemberTree::default().root();
        SwarmAgent { number, progress, volume: Volume::default(), member_root, notes: Vec::new() }
    }

    /// Runs until the stream closes or is replaced.
    pub(crate) async fn run_session(&mut self, link: Link, control: &mut impl StreamControl) -> Ended {
        let mut ended = Ended { served: false, responded: false, close: None };
        self.drive(link, control, &mut ended).await;
        self.progress.ended(self.number);
        ended
    }

    async fn drive(&mut self, mut link: Link, control: &mut impl StreamControl, ended: &mut Ended) {
        let begun = Instant::now();
        let now = || u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut session = AgentSession::new(limits::STAGING);
        if let Some(response_ms) = control.response_ms() {
            session = session.with_response_timeout(response_ms);
        }
        let hello = HelloFacts {
            boot_id: format!("boot-{}", self.number),
            schema_version: 1,
            highest_epoch: self.volume.highest_epoch,
            applied: self.volume.applied.map(|(version, _)| version),
            quarantined: Vec::new(),
            scalwsd_version: env!("CARGO_PKG_VERSION").to_owned(),
            scalwsd_state: "ready".to_owned(),
            ..HelloFacts::default()
        };
        let mut input = Input::Connected(hello);
        loop {
            let mut inputs = vec![input];
            while let Some(input) = inputs.pop() {
                for effect in session.step(now(), input, &self.volume.stored) {
                    match effect {
                        Effect::Send(message) => {
                            if link.send.send(message).await.is_err() {
                                return;
                            }
                        }
                        Effect::Close(close) => {
                            ended.close = Some(close);
                            return;
                        }
                        Effect::LeaderUnsure => control.unsure(true),
                        Effect::Welcomed { version, root } => {
                            ended.served = true;
                            control.unsure(false);
                            self.progress.welcomed(self.number, version);
                            if self.volume.applied == Some((version, root)) {
                                self.progress.applied(self.number, version);
                            }
                        }
                        effect => inputs.extend(self.perform(effect)),
                    }
                }
            }
            for note in std::mem::take(&mut self.notes) {
                match note {
                    Note::Applied(version) => self.progress.applied(self.number, version),
                    Note::Members { was, now, sets } => self.progress.members(self.number, was, now, sets),
                }
            }
            if let Some((_, root)) = self.volume.applied {
                self.progress.holds(self.number, root, self.member_root);
            }
            let wait = Duration::from_millis(session.deadline().unwrap_or(u64::MAX).saturating_sub(now()).min(60_000));
            let message = tokio::select! {
                message = tokio::time::timeout(wait, link.receive.message()) => message,
                () = control.replaced() => return,
            };
            input = match message {
                Ok(Ok(Some(message))) => {
                    ended.responded = true;
                    match &message.message {
                        Some(ToAgent::Begin(_) | ToAgent::Chunk(_) | ToAgent::Commit(_) | ToAgent::Members(_)) => {
                            let length = message.encoded_len() as u64;
                            self.progress.count(|counts| counts.payload += length);
                        }
                        // The session compares the root, so bring it up to date.
                        Some(ToAgent::Heartbeat(_)) => drop(self.volume.stored.members.root()),
                        _ => {}
                    }
                    Input::Received(message)
                }
                Ok(Ok(None) | Err(_)) => return,
                Err(_) => Input::Tick,
            };
        }
    }

    /// Performs an effect and returns the resulting session inputs, in reverse order.
    fn perform(&mut self, effect: Effect) -> Vec<Input> {
        let applied =
            |version, root| Input::Applied { version, root, timings: Timings::default(), not_live: Vec::new() };
        match effect {
            Effect::Apply(transfer) => {
                let (version, root) = (transfer.version, transfer.root);
                self.volume.apply(*transfer);
                self.progress.count(|counts| counts.transfers += 1);
                self.notes.push(Note::Applied(version));
                vec![applied(version, root)]
            }
            Effect::Adopt { version, root } => {
                self.volume.applied = Some((version, root));
                self.notes.push(Note::Applied(version));
                vec![applied(version, root)]
            }
            Effect::RecordEpoch(epoch) => {
                self.volume.highest_epoch = epoch;
                Vec::new()
            }
            Effect::Members { seq, set, change, digest } => {
                let Some((was, now)) = self.volume.change(&set, &change, digest) else {
                    let root = self.member_root;
                    return vec![Input::MembersApplied { seq, root }, Input::MembersBaseUnknown { set }];
                };
                let digest = self.volume.stored.members.get(&set).unwrap_or_else(|| digest::members(&set, []));
                self.member_root = self.volume.member_root(self.member_root, digest);
                self.progress.count(|counts| counts.members += 1);
                self.notes.push(Note::Members { was, now, sets: self.volume.stored.sets.len() });
                vec![Input::MembersApplied { seq, root: self.member_root }]
            }
            Effect::Send(_) | Effect::Close(_) | Effect::Welcomed { .. } | Effect::LeaderUnsure => Vec::new(),
        }
    }
}
