//! Receives configuration transfers: fences old epochs, applies one transfer at a time and sends the ACK or NACK.

use std::collections::VecDeque;

use proto::v1::agent_message::Message;
use proto::v1::{Applied, Begin, BlobRequest, Chunk, Commit, Refused, Resync};
use proxy_api::Digest;
use proxy_api::admin::NotLive;

use super::staging::{Outcome, Rejection, Staging};
use super::{Close, Effect, LocalState, Timings};
use crate::Version;
use crate::wire::{self, ProtocolError};
use crate::{limits, rejection};

/// Number of rejected roots to remember, so that no resync is requested for them.
const REFUSED: usize = 64;

/// The transfers of one stream.
#[derive(Debug, Default)]
pub(super) struct ConfigLane {
    staging_limit: u64,
    /// See [`limits::BLOBS`].
    pub(super) blobs_per_request: usize,
    /// The highest epoch seen.
    epoch: u64,
    /// The applied version, with its root if it was applied on this stream.
    applied: Option<(Version, Option<Digest>)>,
    /// The number of the latest transfer.
    transfer: u64,
    staging: Option<Staging>,
    /// The target of the pending `Apply` or `Adopt` effect.
    applying: Option<(Version, Digest)>,
    /// The target to adopt once the lane is idle.
    adopt: Option<(Version, Digest)>,
    /// A pending Resync, with the number of the transfer that caused it or 0.
    send_buckets: Option<u64>,
    /// The desired state that the controller last announced.
    target: Option<(Version, Digest)>,
    /// Since when the idle lane has differed from `target`.
    differs_since: Option<u64>,
    refused: VecDeque<Digest>,
    last_ack: Option<(Version, Digest, Timings)>,
}

/// A reason to close the stream.
pub(super) enum Stop {
    ProtocolError(ProtocolError),
    Close(Close),
}

impl From<ProtocolError> for Stop {
    fn from(error: ProtocolError) -> Stop {
        Stop::ProtocolError(error)
    }
}

fn root(local: &dyn LocalState) -> Digest {
    local.tree().current_root()
}

impl ConfigLane {
    pub(super) fn new(staging_limit: u64) -> ConfigLane {
        ConfigLane { staging_limit, blobs_per_request: limits::BLOBS, ..ConfigLane::default() }
    }

    pub(super) fn connected(&mut self, highest_epoch: u64, applied: Option<Version>) {
        self.epoch = highest_epoch.max(applied.map_or(0, |version| version.epoch));
        self.applied = applied.map(|version| (version, None));
    }

    pub(super) fn applied(&self) -> Option<Version> {
        self.applied.map(|(version, _)| version)
    }

    /// Returns whether a complete transfer is being applied, or waits for its member sets.
    pub(super) fn is_applying(&self) -> bool {
        self.applying.is_some() || self.staging.as_ref().is_some_and(|staging| staging.complete.is_some())
    }

    /// Rejects an epoch below the highest seen. Records a higher epoch before any of its messages take effect.
    pub(super) fn fence(&mut self, epoch: u64, out: &mut Vec<Effect>) -> Result<(), Stop> {
        if epoch < self.epoch {
            let seen = Version::new(self.epoch, self.applied().map_or(0, |version| version.generation));
            return Err(Stop::Close(Close::Fenced { got: Version::new(epoch, 0), seen }));
        }
        if epoch > self.epoch {
            self.epoch = epoch;
            out.push(Effect::RecordEpoch(epoch));
            // The staged transfer came from a previous leader.
            self.staging = None;
        }
        Ok(())
    }

    pub(super) fn begin(
        &mut self,
        begin: &Begin,
        now: u64,
        local: &dyn LocalState,
        out: &mut Vec<Effect>,
    ) -> Result<(), Stop> {
        // Ignore a duplicate.
        if begin.transfer <= self.transfer {
            return Ok(());
        }
        let version = Version::from(begin.version.ok_or(ProtocolError("Begin without a version"))?);
        self.fence(version.epoch, out)?;
        self.transfer = begin.transfer;
        let staging = match Staging::new(begin, self.staging_limit)? {
            Ok(staging) => staging,
            Err(rejected) => {
                self.refuse(version, wire::digest(&begin.root)?, rejected, out);
                return Ok(());
            }
        };
        self.staging = None;
        if let Some((applied, current)) = self.applied {
            if version < applied || version == applied && current.is_some_and(|current| current != staging.root) {
                return Err(Stop::Close(Close::Fenced { got: version, seen: applied }));
            }
            if version == applied && self.applying.is_none() && staging.root == root(local) {
                // Acknowledge a repeated push again.
                self.adopt = Some((version, staging.root));
                return Ok(());
            }
        }
        // A pending apply will change the root. In that case the base is checked at Commit.
        if self.applying.is_none() && !staging.base_root.fits(&root(local)) {
            self.send_buckets = Some(staging.transfer);
            return Ok(());
        }
        self.staging = Some(staging);
        let Some(whole) = &begin.whole else { return Ok(()) };
        self.chunk(&Chunk { transfer: begin.transfer, data: whole.clone(), offset: 0 })?;
        self.commit(&Commit { transfer: begin.transfer }, now, local, out)
    }

    pub(super) fn chunk(&mut self, chunk: &Chunk) -> Result<(), Stop> {
        match &mut self.staging {
            Some(staging) if staging.transfer == chunk.transfer => Ok(staging.chunk(&chunk.data, chunk.offset)?),
            // Ignore the rest of a transfer that already got a response.
            _ => Ok(()),
        }
    }

    pub(super) fn commit(
        &mut self,
        commit: &Commit,
        now: u64,
        local: &dyn LocalState,
        out: &mut Vec<Effect>,
    ) -> Result<(), Stop> {
        let Some(staging) = self.staging.as_mut().filter(|staging| staging.transfer == commit.transfer) else {
            return Ok(());
        };
        if !staging.may_commit() {
            // A duplicate Commit is harmless, but a missing chunk is not.
            return if staging.complete.is_some() || staging.requested.is_some() {
                Ok(())
            } else {
                Err(ProtocolError("a chunk is missing").into())
            };
        }
        let version = staging.version;
        let root = staging.root;
        let decoded = staging.commit();
        let missing = staging.missing(local);
        let rejected = match decoded {
            Err(rejected) => Some(rejected),
            Ok(()) if missing.is_empty() => {
                // The first configuration makes the pod ready, so it waits for the endpoints without a timeout.
                let wait_ms = if self.applied.is_none() { u64::MAX } else { limits::MEMBER_WAIT_MS };
                staging.complete = Some(now.saturating_add(wait_ms));
                None
            }
            Ok(()) if staging.requested.is_some_and(|before| missing.len() >= before) => {
                Some(Rejection(rejection::SECRET_MISSING, "a requested secret did not arrive"))
            }
            Ok(()) => {
                staging.request_secrets(missing.len());
                let digests = missing.iter().take(self.blobs_per_request).map(wire::raw).collect();
                let request = BlobRequest { transfer: staging.transfer, digests };
                out.push(Effect::Send(wire::to_controller(Message::BlobRequest(request))));
                None
            }
        };
        if let Some(rejected) = rejected {
            self.staging = None;
            self.refuse(version, root, rejected, out);
        }
        Ok(())
    }

    pub(super) fn abort(&mut self, transfer: u64) {
        self.staging.take_if(|staging| staging.transfer == transfer);
    }

    pub(super) fn send_buckets(&mut self) {
        self.send_buckets.get_or_insert(0);
    }

    /// Records the desired state. On Welcome, a root that the agent already has is adopted immediately.
    pub(super) fn target(&mut self, version: Version, target: Digest, welcome: bool, now: u64, local: &dyn LocalState) {
        self.target = Some((version, target));
        if welcome && target == root(local) && self.applied().is_none_or(|applied| applied <= version) {
            self.adopt = Some((version, target));
        }
        self.track_divergence(now, local);
    }

    /// Tracks how long the local state has differed from the desired state.
    fn track_divergence(&mut self, now: u64, local: &dyn LocalState) {
        let busy = self.applying.is_some() || self.staging.is_some() || self.adopt.is_some();
        let differs = match self.target {
            Some((version, target)) if !busy && !self.refused.contains(&target) => {
                self.applied() != Some(version) || target != root(local)
            }
            _ => false,
        };
        self.differs_since = if differs { self.differs_since.or(Some(now)) } else { None };
    }

    /// Requests a resync if the local state changed outside the session and no longer matches the target.
    pub(super) fn compare(&mut self, now: u64, local: &dyn LocalState) {
        if let Some((_, target)) = self.target
            && self.applying.is_none()
            && self.staging.is_none()
            && target != root(local)
            && !self.refused.contains(&target)
        {
            self.send_buckets();
        }
        self.track_divergence(now, local);
    }

    /// Starts any work that is ready. `members` is the sequence number of the last completed member message.
    pub(super) fn proceed(&mut self, now: u64, members: u64, local: &dyn LocalState, out: &mut Vec<Effect>) {
        if self.applying.is_some() {
            return;
        }
        if let Some((version, root)) = self.adopt.take() {
            self.start_apply(version, root, Effect::Adopt { version, root }, out);
            return;
        }
        if let Some(staging) = self
            .staging
            .take_if(|staging| staging.complete.is_some_and(|until| members >= staging.member_seq || now >= until))
        {
            self.finish(staging, local, out);
        }
        if self.applying.is_none()
            && let Some(transfer) = self.send_buckets.take()
        {
            let digests = local.tree().current_buckets();
            let bucket_digests = if local.tree().is_empty() { bytes::Bytes::new() } else { wire::raw_all(&digests) };
            out.push(Effect::Send(wire::to_controller(Message::Resync(Resync { bucket_digests, transfer }))));
        }
        if let (Some(since), Some((version, target))) = (self.differs_since, self.target)
            && now >= since.saturating_add(limits::PUSH_MS)
            && self.applying.is_none()
        {
            self.differs_since = Some(now);
            if target == root(local) && self.applied().is_none_or(|applied| applied <= version) {
                self.start_apply(version, target, Effect::Adopt { version, root: target }, out);
            } else {
                self.send_buckets();
                self.proceed(now, members, local, out);
            }
        }
    }

    fn finish(&mut self, staging: Staging, local: &dyn LocalState, out: &mut Vec<Effect>) {
        let version = staging.version;
        let root = staging.root;
        let transfer = staging.transfer;
        let replaces = staging.replaces();
        match staging.finish(local) {
            Ok(Outcome::Apply(update)) => self.start_apply(version, root, Effect::Apply(update), out),
            Ok(Outcome::Unchanged) => self.start_apply(version, root, Effect::Adopt { version, root }, out),
            Ok(Outcome::NoBase) => self.send_buckets = Some(transfer),
            // A bucket resync recovers from any bad delta.
            Err(Rejection(rejection::ROOT_MISMATCH, _)) if !replaces => self.send_buckets = Some(transfer),
            Err(rejected) => self.refuse(version, root, rejected, out),
        }
    }

    fn start_apply(&mut self, version: Version, root: Digest, effect: Effect, out: &mut Vec<Effect>) {
        self.applying = Some((version, root));
        self.differs_since = None;
        out.push(effect);
    }

    fn refuse(&mut self, version: Version, root: Digest, Rejection(code, message): Rejection, out: &mut Vec<Effect>) {
        let message = message.to_owned();
        // The controller aborts the transfer if it lacks a secret, so this one was dropped and a retry may succeed.
        let transient = code == rejection::SECRET_MISSING;
        self.refused(Refused { code: code.to_owned(), message, transient, ..Refused::default() }, version, root, out);
    }

    /// Sends a NACK and remembers the rejected root.
    pub(super) fn refused(&mut self, refused: Refused, version: Version, root: Digest, out: &mut Vec<Effect>) {
        self.applying.take_if(|(applying, _)| *applying == version);
        if !self.refused.contains(&root) {
            if self.refused.len() >= REFUSED {
                self.refused.pop_front();
            }
            self.refused.push_back(root);
        }
        let refused = Refused { version: Some(version.to_wire()), root: wire::raw(&root), ..refused };
        out.push(Effect::Send(wire::to_controller(Message::Refused(refused))));
    }

    /// Records a version as applied and sends the ACK.
    pub(super) fn done(
        &mut self,
        version: Version,
        root: Digest,
        timings: Timings,
        not_live: &[NotLive],
        out: &mut Vec<Effect>,
    ) {
        self.applying.take_if(|(applying, _)| *applying == version);
        if self.applied().is_none_or(|applied| applied <= version) {
            self.applied = Some((version, Some(root)));
        }
        self.refused.retain(|refused| *refused != root);
        self.last_ack = Some((version, root, timings));
        self.send_ack(not_live, out);
    }

    /// Sends the latest ACK with the given not-live list.
    pub(super) fn send_ack(&self, not_live: &[NotLive], out: &mut Vec<Effect>) {
        let Some((version, root, timings)) = &self.last_ack else { return };

        // In a long list, the names matter more than the messages.
        let text = limits::TEXT.min(limits::AGENT_LIST / 4 / not_live.len().clamp(1, limits::NOT_LIVE));
        let entry = |entry: &NotLive| proto::v1::NotLive {
            resource: wire::truncate(entry.resource.clone(), 2 * limits::NAME),
            code: wire::truncate(entry.code.clone(), 64),
            message: wire::truncate(entry.message.clone(), text),
        };
        let applied = Applied {
            version: Some(version.to_wire()),
            root: wire::raw(root),
            timings: Some(*timings),
            not_live: wire::take_list(&mut not_live.iter().map(entry).peekable(), limits::NOT_LIVE),
        };
        out.push(Effect::Send(wire::to_controller(Message::Applied(applied))));
    }

    /// Returns when the lane's next timer expires.
    pub(super) fn deadline(&self) -> Option<u64> {
        let swap = self.staging.as_ref().and_then(|staging| staging.complete);
        let swap = if self.applying.is_none() { swap } else { None };
        let difference = self.differs_since.map(|since| since.saturating_add(limits::PUSH_MS));
        [swap, difference].into_iter().flatten().min()
    }
}
