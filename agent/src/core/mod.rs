//! Decides how pushes are applied to the volume and `scalwsd`, without I/O or a clock.
//!
//! [`ConfigLane`] applies configurations and [`MemberLane`] applies member sets, independently of each other. The
//! caller performs each effect once, in order, and passes the results back. The process may crash between any two
//! effects; [`AgentCore::open`] recovers.

mod compaction;
mod config_lane;
mod member_lane;
mod types;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proxy_api::admin::NotLive;
use proxy_api::packed::Digests;
use proxy_api::{Digest, Key};
use push::agent_session::LocalState;

use member_lane::CrashSuspect;

pub use config_lane::ConfigLane;
pub use member_lane::MemberLane;
pub use types::{CallError, Effect, Facts, File, Input, MemberChange, Report, ScalwsdState, VolumeImage};

/// The state of an agent's volume and of its `scalwsd`.
#[derive(Debug)]
pub struct AgentCore {
    config: ConfigLane,
    members: MemberLane,
    /// Whether `scalwsd` disconnected during a reload.
    dropped_during_reload: bool,
}

impl AgentCore {
    /// Restores the core from a volume. `boot_id` must be random because journal IDs derive from it.
    ///
    /// The returned effects repair the volume and must be performed first.
    pub fn open(image: VolumeImage, boot_id: &str) -> (AgentCore, Vec<Effect>) {
        let mut effects = Vec::new();
        let config = ConfigLane::open(image.config, image.keys, boot_id, &mut effects);
        let members = MemberLane::open(image.members, boot_id, &mut effects);
        (AgentCore { config, members, dropped_during_reload: false }, effects)
    }

    /// Sets the minimum journal size for compaction, so that simulations can compact small journals.
    pub fn set_journal_floor(&mut self, bytes: u64) {
        self.config.floor = bytes;
        self.members.floor = bytes;
    }

    /// Processes one input and returns the effects to perform, in order.
    pub fn step(&mut self, input: Input) -> Vec<Effect> {
        let mut effects = Vec::new();
        let out = &mut effects;
        match input {
            Input::Transfer(transfer) => self.config.transfer(*transfer, out),
            Input::Adopt { version, root } => self.config.adopt(version, root, out),
            Input::Epoch(epoch) => self.config.epoch(epoch, out),
            Input::Members(change) => self.members.change(change, out),
            Input::StreamEnded => {
                self.config.stream_ended();
                self.members.stream_ended();
            }
            Input::Up(response) => {
                let start: Arc<str> = response.start.as_str().into();
                self.dropped_during_reload = false;
                self.config.up(response, out);
                self.members.up(start, out);
            }
            Input::Down => {
                self.dropped_during_reload |= self.config.is_loading();
                let suspect = self.crash_suspect();
                self.config.down();
                self.members.down(suspect);
            }
            Input::Poll => self.config.poll(out),
            Input::Compare => self.members.poll(out),
            Input::Reloaded { result, timings } => {
                self.dropped_during_reload |= self.config.is_loading() && matches!(result, Err(CallError::Gone));
                self.config.reloaded(result, timings, out);
            }
            Input::ReadBack { result, took_us } => {
                self.dropped_during_reload |= self.config.is_loading() && matches!(result, Err(CallError::Gone));
                self.config.read_back(result, took_us, out);
            }
            Input::Checked { dead } => self.config.checked(&dead, out),
            // The lanes use separate connections, which can close in either order.
            Input::MembersUpdated(Err(CallError::Gone)) | Input::MemberSetsPut(Err(CallError::Gone)) => {
                self.members.interrupted(self.crash_suspect());
            }
            Input::MembersUpdated(result) => self.members.on_response(result, out),
            Input::MemberSetsPut(result) => self.members.on_batch_response(result, out),
            Input::UpstreamsMatch => self.members.matched(out),
            Input::Upstreams(sets) => self.members.listed(sets, out),
            Input::MembersRead(members) => self.members.adopt(members, out),
            Input::Damaged(File::Config) => self.config.damaged(out),
            Input::Damaged(File::Members) => self.members.damaged(out),
            Input::Keys(valid) => self.config.retain_keys(&valid, out),
            Input::Replaced { file: File::Config, len } => self.config.replaced(len, out),
            Input::Replaced { file: File::Members, len } => self.members.replaced(len.is_some(), out),
            Input::VolumeFailed { file: File::Config, message } => self.config.volume_failed(&message, out),
            Input::VolumeFailed { file: File::Members, message } => self.members.volume_failed(&message, out),
        }
        effects
    }

    fn crash_suspect(&self) -> CrashSuspect {
        if self.dropped_during_reload || self.config.is_loading() {
            CrashSuspect::Reload
        } else {
            CrashSuspect::MemberUpdate
        }
    }

    /// Returns the current state to report in Hello.
    pub fn facts(&mut self) -> Facts {
        Facts {
            highest_epoch: self.config.highest_epoch(),
            applied: self.config.applied(),
            root: self.config.tree().current_root(),
            member_root: self.members.sets().current_root(),
            quarantined: self.config.quarantined().to_vec(),
            scalwsd: self.config.scalwsd_state(),
        }
    }

    /// Returns the digests of the member sets by name. Its cost grows with their number.
    pub fn member_sets(&self) -> BTreeMap<Arc<str>, Digest> {
        self.members.sets().digests().map(|(key, digest)| (key.name().into(), digest)).collect()
    }

    /// Returns a copy of a member set.
    pub fn member_set(&self, name: &str) -> Option<proxy_api::members::MemberSet> {
        self.members.sets().get(&name.into())
    }

    /// Returns the digests of the secrets on the volume.
    pub fn secrets(&self) -> &BTreeSet<Digest> {
        self.config.keys()
    }

    /// Returns the configuration lane.
    pub fn config(&self) -> &ConfigLane {
        &self.config
    }

    /// Returns the resources that `scalwsd` last reported as not live.
    pub fn not_live(&self) -> &[NotLive] {
        self.config.not_live()
    }

    /// Returns the byte offset from which the configuration journal was unreadable when the agent started.
    pub fn damaged_at_start(&self) -> Option<u64> {
        self.config.damaged_at_start
    }

    /// Returns whether no transfer is queued or in progress.
    pub fn is_settled(&self) -> bool {
        self.config.is_settled()
    }
}

impl LocalState for AgentCore {
    fn tree(&self) -> &dyn Digests<Key> {
        self.config.tree()
    }

    fn members(&self) -> &dyn Digests<Arc<str>> {
        self.members.sets()
    }

    fn has_secret(&self, digest: &Digest) -> bool {
        self.config.keys().contains(digest)
    }

    fn body(&self, key: &Key) -> Option<Bytes> {
        self.config.tree().get(key).map(|resource| resource.body().into())
    }
}
