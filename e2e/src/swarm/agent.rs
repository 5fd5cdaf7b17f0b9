//! A swarm agent runs the real session and gRPC client, with an in-memory volume and no proxy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent::connection::Ended;
use agent::connection::backoff::Backoff;
use anyhow::{Context, Result};
use bytes::Bytes;
use proto::v1::ControllerMessage;
use proto::v1::controller_message::Message as ToAgent;
use proxy_api::packed::Digests;
use proxy_api::{Digest, Key, MemberTree};
use push::agent_session::{
    AgentSession, Close, Effect, HelloFacts, Input, LocalState, MembersChange, Timings, Transfer,
};
use push::grpc::client::{self, Credentials, Link};
use push::{Version, limits};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::cached_lane::CachedLane;
use super::controller::{Addresses, Supervisor};
use super::members::SwarmMembers;
use super::metered::{Meter, Metered};
use super::progress::Progress;
use super::views;
use super::volume::MemoryVolume;

#[derive(Clone, Default)]
struct Volume {
    /// The configuration.
    stored: MemoryVolume,
    members: SwarmMembers,
    applied: Option<(Version, Digest)>,
    highest_epoch: u64,
}

impl Volume {
    fn apply(&mut self, transfer: Transfer) {
        self.applied = Some((transfer.version, transfer.root));
        self.stored.apply(transfer);
    }
}

impl LocalState for Volume {
    fn tree(&self) -> &dyn Digests<Key> {
        self.stored.tree()
    }

    fn members(&self) -> &dyn Digests<Arc<str>> {
        &self.members
    }

    fn has_secret(&self, digest: &Digest) -> bool {
        self.stored.has_secret(digest)
    }

    fn body(&self, key: &Key) -> Option<Bytes> {
        self.stored.body(key)
    }
}

/// An agent's state across streams.
pub(crate) struct SwarmAgent {
    number: usize,
    progress: Arc<Progress>,
    volume: Volume,
    member_root: Digest,
    /// The version to record once its acknowledgement is sent.
    newly_applied: Option<Version>,
    /// Likewise, the old and new serial numbers of each changed member set.
    changed_sets: Vec<(u64, u64)>,
    /// The sequence number of the last member update that is not yet reported to the session.
    member_seq: Option<u64>,
    /// Whether the session decodes member updates. Otherwise a [`CachedLane`] receives them.
    decodes: bool,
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
    pub(super) async fn run(mut self, decodes: bool) {
        self.member.decodes = decodes;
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

    async fn connect(&self, at: &Addresses) -> Result<Link, client::ClientError> {
        let (meter, number, to) = (self.meter.clone(), self.member.number, at.push);
        let dial = move || -> std::pin::Pin<Box<dyn Future<Output = io::Result<Metered>> + Send>> {
            Box::pin(meter.clone().dial(to, number))
        };
        client::connect_with(&at.push.to_string(), &self.credentials, client::CONNECT, dial).await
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

/// Returns whether the controller or the session acts on the member root in response to this input.
fn compares_member_root(input: &Input) -> bool {
    match input {
        Input::Connected(_) => true,
        Input::Received(ControllerMessage { message: Some(ToAgent::Heartbeat(heartbeat)), .. }) => {
            !heartbeat.member_root.is_empty()
        }
        _ => false,
    }
}

struct NoControl;

impl StreamControl for NoControl {}

impl SwarmAgent {
    pub(crate) fn new(number: usize, progress: Arc<Progress>) -> SwarmAgent {
        SwarmAgent {
            number,
            progress,
            volume: Volume::default(),
            member_root: MemberTree::default().root(),
            newly_applied: None,
            changed_sets: Vec::new(),
            member_seq: None,
            decodes: true,
        }
    }

    /// Returns a new agent with a copy of this one's volume. Unless it `decodes`, it uses a [`CachedLane`].
    pub(crate) fn copy(&mut self, number: usize, progress: Arc<Progress>, decodes: bool) -> SwarmAgent {
        self.volume.stored.share();
        progress.member_batch(number, &[], self.volume.members.len());
        SwarmAgent {
            volume: self.volume.clone(),
            member_root: self.member_root,
            decodes,
            ..SwarmAgent::new(number, progress)
        }
    }

    /// Returns the roots of the configuration and of the member sets, computed from what the agent holds.
    pub(crate) fn roots(&self) -> Option<(Digest, Digest)> {
        Some((self.volume.applied?.1, self.volume.members.root()))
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
        self.member_seq = None;
        let mut cached_lane = (!self.decodes).then(CachedLane::default);
        let mut inputs = vec![Input::Connected(hello)];
        // sleep: the session's timer.
        let mut timer = std::pin::pin!(tokio::time::sleep_until(begun));
        loop {
            while let Some(input) = inputs.pop().or_else(|| self.members_applied()) {
                self.volume.members.hides_root = cached_lane.is_some() && !compares_member_root(&input);
                for effect in session.step(now(), input, &self.volume) {
                    match effect {
                        Effect::Send(message) => {
                            if link.send.send(message).await.is_err() {
                                return;
                            }
                        }
                        Effect::Close(close) => {
                            if let Close::Protocol(what) = &close {
                                self.progress.invalid_update(format!("agent {}: {what}", self.number));
                            }
                            ended.close = Some(close);
                            return;
                        }
                        Effect::LeaderUnsure => control.unsure(true),
                        Effect::Query(query) => {
                            self.progress.count(|counts| counts.queries += 1);
                            views::respond(query, link.reports.clone());
                        }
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
            self.record_progress();
            // An early tick is harmless, and cheaper than a reset for each message.
            let due = begun + Duration::from_millis(session.deadline().unwrap_or(u64::MAX).min(now() + 60_000));
            if timer.is_elapsed() || due < timer.deadline() {
                timer.as_mut().reset(due);
            }
            let received = tokio::select! {
                biased;
                () = control.replaced() => return,
                received = link.receive.message() => received,
                () = &mut timer => {
                    inputs.push(Input::Tick);
                    continue;
                }
            };
            let Ok(Some(mut message)) = received else { return };
            if self.progress.is_frozen(self.number) {
                return std::future::pending().await;
            }
            ended.responded = true;
            self.count(&message);
            let (members, changed) = (&mut self.volume.members, &mut self.changed_sets);
            match cached_lane.as_mut().map_or(Ok(None), |lane| lane.receive(&mut message, members, changed)) {
                Ok(None) => inputs.push(Input::Received(message)),
                Ok(Some(ack)) => {
                    if link.send.send(ack).await.is_err() {
                        return;
                    }
                }
                Err(error) => return self.progress.invalid_update(format!("agent {}: {error}", self.number)),
            }
        }
    }

    fn count(&self, message: &ControllerMessage) {
        match &message.message {
            Some(ToAgent::MembersBatch(_)) => self.progress.count(|counts| counts.member_messages += 1),
            Some(ToAgent::SendMemberSets(_)) => self.progress.count(|counts| counts.set_listings += 1),
            _ => {}
        }
    }

    fn members_applied(&mut self) -> Option<Input> {
        let seq = self.member_seq.take()?;
        self.member_root = self.volume.members.root();
        Some(Input::MembersApplied { seq, root: self.member_root })
    }

    fn record_progress(&mut self) {
        if let Some(version) = self.newly_applied.take() {
            self.progress.applied(self.number, version);
        }
        if !self.changed_sets.is_empty() {
            self.progress.member_batch(self.number, &self.changed_sets, self.volume.members.len());
            self.changed_sets.clear();
        }
        if let Some((_, root)) = self.volume.applied {
            self.progress.holds(self.number, root, self.member_root);
        }
    }

    /// Performs an effect and returns the resulting session input.
    fn perform(&mut self, effect: Effect) -> Option<Input> {
        let applied =
            |version, root| Input::Applied { version, root, timings: Timings::default(), not_live: Vec::new() };
        match effect {
            Effect::Apply(transfer) => {
                let (version, root) = (transfer.version, transfer.root);
                self.volume.apply(*transfer);
                self.progress.count(|counts| counts.transfers += 1);
                self.newly_applied = Some(version);
                Some(applied(version, root))
            }
            Effect::Adopt { version, root } => {
                self.volume.applied = Some((version, root));
                self.newly_applied = Some(version);
                Some(applied(version, root))
            }
            Effect::RecordEpoch(epoch) => {
                self.volume.highest_epoch = epoch;
                None
            }
            Effect::Members { seq, set, change: MembersChange::Drop, .. } => {
                self.member_seq = Some(seq);
                self.volume.members.remove(&set);
                self.changed_sets.push((0, 0));
                None
            }
            Effect::Members { seq, set, change, digest } => {
                self.member_seq = Some(seq);
                let Some(result) = self.volume.members.verify(&set, &change, digest) else {
                    return Some(Input::MembersBaseUnknown { set });
                };
                self.changed_sets.push(self.volume.members.insert(result));
                None
            }
            Effect::Send(_)
            | Effect::Close(_)
            | Effect::Welcomed { .. }
            | Effect::LeaderUnsure
            | Effect::SampleTraffic
            | Effect::Query(_) => None,
        }
    }
}
