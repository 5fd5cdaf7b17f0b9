//! Applies one configuration at a time and recovers from interrupted transactions.

mod apply;
mod journal;
mod recovery;
mod reject;
mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proxy_api::admin::{ConfigResponse, NotLive};
use proxy_api::packed::{Changes, PackedResource, Resources};
use proxy_api::{Digest, Head, Key, Record, RestoredConfig, Stored};
use push::Version;
use push::agent_session::{Timings, Transfer};

use super::compaction;
use super::types::{Effect, ScalwsdState};

/// Maximum number of quarantined leaves.
const QUARANTINED: usize = 64;

/// A commit that is journaled but not yet accepted.
#[derive(Debug)]
struct OpenCommit {
    head: Head,
    changes: Arc<Changes>,
    /// Start IDs of the `scalwsd` processes that tried to load it, in order.
    tries: Vec<String>,
    /// The number of crashes for which `scalwsd check` has run.
    checked_for: usize,
    /// The result of the last check.
    dead: Vec<Key>,
    /// The offset after its last complete record.
    end: u64,
    timings: Timings,
    /// The stream that pushed it.
    stream: u64,
}

/// The operation in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Reloading,
    ReadingBack,
    Checking,
    /// The accepted state is being loaded again.
    Repairing,
    /// A periodic read-back.
    Polling,
    Compacting,
}

/// The state that `scalwsd` last reported.
#[derive(Clone, Debug)]
struct Running {
    start: String,
    journal: Option<String>,
    commit: u64,
    root: Digest,
    /// Whether reloading the accepted state failed. It is retried after the next poll.
    repair_failed: bool,
}

/// The configuration lane. See [`super::AgentCore`].
#[derive(Debug)]
pub struct ConfigLane {
    boot_id: String,
    journals: u64,
    journal: Arc<str>,
    head: Option<Head>,
    /// The accepted resources whose secrets are all present. Shared with a journal that is being written.
    tree: Arc<Resources>,
    /// The other accepted resources.
    absent: Resources,
    keys: BTreeSet<Digest>,
    /// How often the accepted resources reference each secret, so that replacing one does not scan them all.
    references: BTreeMap<Digest, u32>,
    /// Leaves that crashed `scalwsd`, newest first.
    quarantined: Vec<Digest>,
    /// Whether `quarantined` must still be journaled.
    quarantined_unwritten: bool,
    highest_epoch: u64,
    recorded_epoch: u64,
    last_commit: u64,
    /// Data after this offset belongs to the open commit or is garbage.
    settled: u64,
    len: u64,
    live: u64,
    /// The journal size at which a failed compaction is retried.
    compact_from: u64,
    /// Minimum journal size for compaction.
    pub(super) floor: u64,
    /// The ID of the journal that a compaction is writing.
    next_journal: Option<Arc<str>>,
    /// The offset of the first unreadable record when the agent started.
    pub(super) damaged_at_start: Option<u64>,
    /// Whether the journal is damaged.
    needs_rewrite: bool,
    /// Whether `scalwsd` may still have a damaged journal open.
    needs_reload: bool,
    up: Option<Running>,
    phase: Phase,
    pending: Option<OpenCommit>,
    waiting: Option<Transfer>,
    adoption: Option<(Version, Digest)>,
    not_live: Vec<NotLive>,
    /// The current stream number. A commit recovered from the volume has number 0.
    stream: u64,
}

impl ConfigLane {
    pub(super) fn open(
        replay: RestoredConfig,
        keys: BTreeSet<Digest>,
        boot_id: &str,
        out: &mut Vec<Effect>,
    ) -> ConfigLane {
        let mut references = BTreeMap::new();
        for secret in replay.resources.packed().flat_map(PackedResource::secrets) {
            *references.entry(secret).or_default() += 1;
        }
        let mut lane = ConfigLane {
            boot_id: boot_id.to_owned(),
            journals: 0,
            journal: replay.journal.as_deref().unwrap_or_default().into(),
            head: replay.head,
            live: replay.resources.packed().map(compaction::put_len).sum(),
            tree: Arc::new(replay.resources),
            absent: Resources::default(),
            keys,
            references,
            quarantined: replay.quarantined.into_iter().collect(),
            quarantined_unwritten: false,
            highest_epoch: replay.highest_epoch,
            recorded_epoch: replay.highest_epoch,
            last_commit: replay.head.map_or(0, |h| h.commit),
            settled: replay.settled,
            len: replay.len,
            compact_from: 0,
            floor: compaction::FLOOR,
            next_journal: None,
            damaged_at_start: replay.corrupt.as_ref().map(|corrupt| corrupt.offset),
            needs_rewrite: false,
            needs_reload: false,
            up: None,
            phase: Phase::Idle,
            pending: None,
            waiting: None,
            adoption: None,
            not_live: Vec::new(),
            stream: 1,
        };
        if replay.corrupt.is_some() {
            lane.rewrite(out);
        } else if replay.journal.is_none() {
            lane.compact(out);
        } else if let Some(open) = replay.open {
            lane.last_commit = open.commit.id;
            lane.pending = Some(OpenCommit {
                head: Head::of(&open.commit),
                changes: Arc::new(open.changes),
                tries: open.tries,
                checked_for: 0,
                dead: Vec::new(),
                end: open.end,
                timings: Timings::default(),
                stream: 0,
            });
        }
        lane.find_all_absent();
        lane.unlink_unreferenced(out);
        lane
    }

    fn find_all_absent(&mut self) {
        self.find_absent(self.lacking_secrets(&self.tree));
    }

    fn lacking_secrets(&self, resources: &Resources) -> Vec<Key> {
        let lacking = resources.packed().filter(|resource| !has_secrets(*resource, &self.keys));
        lacking.map(|resource| resource.key().to_key()).collect()
    }

    /// Moves those of `suspects` that lack a secret out of the tree, and resources whose secrets have arrived into it.
    fn find_absent(&mut self, suspects: Vec<Key>) {
        for key in suspects {
            if let Some(resource) = self.tree.get(&key) {
                self.absent.insert_packed(resource);
                Arc::make_mut(&mut self.tree).remove(&key);
            }
        }
        self.absent.retain(|resource| {
            let is_complete = has_secrets(resource, &self.keys);
            if is_complete {
                Arc::make_mut(&mut self.tree).insert_packed(resource);
            }
            !is_complete
        });
    }

    /// Returns an accepted resource.
    fn accepted(&self, key: &Key) -> Option<PackedResource<'_>> {
        self.tree.get(key).or_else(|| self.absent.get(key))
    }

    pub(super) fn highest_epoch(&self) -> u64 {
        self.highest_epoch
    }

    pub(super) fn applied(&self) -> Option<(Version, Digest)> {
        self.head.map(|head| (version_of(&head), head.root))
    }

    /// Returns the accepted resources, except those with a missing key file.
    pub fn tree(&self) -> &Resources {
        &self.tree
    }

    pub(super) fn quarantined(&self) -> &[Digest] {
        &self.quarantined
    }

    pub(super) fn keys(&self) -> &BTreeSet<Digest> {
        &self.keys
    }

    pub(super) fn not_live(&self) -> &[NotLive] {
        &self.not_live
    }

    pub(super) fn is_settled(&self) -> bool {
        self.pending.is_none() && self.waiting.is_none()
    }

    /// Returns an uncompressed copy of all accepted resources, for inspection.
    pub fn resources(&self) -> BTreeMap<Key, Stored> {
        let all = self.tree.iter().chain(self.absent.iter());
        all.map(|one| (one.key, Stored { body: one.body, secrets: one.secrets.into() })).collect()
    }

    /// Returns whether `scalwsd` runs the accepted configuration.
    pub(super) fn scalwsd_state(&self) -> ScalwsdState {
        match (&self.up, self.head) {
            (None, _) => ScalwsdState::Down,
            (Some(_), None) => ScalwsdState::Starting,
            (Some(up), Some(head)) if up.root == head.root => ScalwsdState::Ready,
            (Some(_), Some(_)) => ScalwsdState::Starting,
        }
    }

    fn scalwsd_runs_head(&self) -> bool {
        self.up.as_ref().zip(self.head).is_some_and(|(up, head)| up.root == head.root)
    }

    pub(super) fn transfer(&mut self, transfer: Transfer, out: &mut Vec<Effect>) {
        self.waiting = Some(transfer);
        self.adoption = None;
        self.advance(out);
    }

    pub(super) fn adopt(&mut self, version: Version, root: Digest, out: &mut Vec<Effect>) {
        self.waiting = None;
        self.adoption = Some((version, root));
        self.advance(out);
    }

    pub(super) fn epoch(&mut self, epoch: u64, out: &mut Vec<Effect>) {
        self.highest_epoch = self.highest_epoch.max(epoch);
        self.advance(out);
    }

    pub(super) fn stream_ended(&mut self) {
        // An open commit continues. The next Hello reports its result.
        self.waiting = None;
        self.adoption = None;
        self.stream += 1;
    }

    pub(super) fn up(&mut self, response: ConfigResponse, out: &mut Vec<Effect>) {
        self.forget_calls();
        self.set_running(&response);
        if self.scalwsd_is_ahead() {
            // A recovered commit is older than what scalwsd runs, and scalwsd has read past the end of the journal.
            self.pending.take_if(|pending| pending.stream == 0);
            if response.journal.as_deref() == Some(&*self.journal) {
                self.needs_rewrite = true;
                if self.pending.is_none() && !self.scalwsd_runs_head() {
                    self.discard_outdated(out);
                }
            }
            self.unlink_unreferenced(out);
        }
        self.take_not_live(response.not_live, out);
        self.advance(out);
    }

    /// Returns whether a reload or its read-back is in progress, and could be the cause of a crash.
    pub(super) fn is_loading(&self) -> bool {
        matches!(self.phase, Phase::Reloading | Phase::ReadingBack | Phase::Repairing)
    }

    pub(super) fn down(&mut self) {
        self.up = None;
        self.forget_calls();
    }

    /// Stops waiting for responses on a closed connection. Checks and compactions continue.
    fn forget_calls(&mut self) {
        if !matches!(self.phase, Phase::Checking | Phase::Compacting) {
            self.phase = Phase::Idle;
        }
    }

    pub(super) fn poll(&mut self, out: &mut Vec<Effect>) {
        if self.phase == Phase::Idle && self.up.is_some() {
            self.phase = Phase::Polling;
            out.push(Effect::ReadBack);
        }
    }

    fn set_running(&mut self, response: &ConfigResponse) {
        self.up = Some(Running {
            start: response.start.clone(),
            journal: response.journal.clone(),
            commit: response.commit,
            root: response.root,
            repair_failed: false,
        });
    }

    /// Starts the next operation if the lane is idle.
    fn advance(&mut self, out: &mut Vec<Effect>) {
        if self.phase != Phase::Idle {
            return;
        }
        if self.pending.is_some() {
            return self.recover(out);
        }
        if std::mem::take(&mut self.needs_rewrite) {
            return self.rewrite(out);
        }
        if self.recorded_epoch < self.highest_epoch {
            self.recorded_epoch = self.highest_epoch;
            self.append_settled(&[Record::Epoch { highest: self.highest_epoch }], out);
        }
        let Some(up) = &self.up else { return };
        // A proxy that is ahead of a damaged journal keeps its configuration until a controller says otherwise.
        if let Some(head) = self.head
            && (up.root != head.root && !up.repair_failed || self.needs_reload)
            && (up.root == head.root || !self.scalwsd_is_ahead() || self.adoption.is_some())
            && self.waiting.is_none()
        {
            self.needs_reload = false;
            self.phase = Phase::Repairing;
            out.push(Effect::Reload { journal: self.journal.clone(), commit: head.commit });
            return;
        }
        if (self.head.is_none() || self.scalwsd_runs_head())
            && let Some((version, root)) = self.adoption.take()
        {
            self.do_adopt(version, root, out);
            if self.phase != Phase::Idle {
                return;
            }
        }
        if let Some(transfer) = self.waiting.take() {
            return self.start(transfer, out);
        }
        let due = compaction::is_due(self.len, self.live, self.floor) && self.len >= self.compact_from;
        if due && self.next_journal.is_none() {
            self.compact(out);
        }
    }
}

fn has_secrets(resource: PackedResource<'_>, keys: &BTreeSet<Digest>) -> bool {
    resource.secrets().all(|secret| keys.contains(&secret))
}

/// Returns the leaves of all puts.
fn leaves(changes: &Changes) -> impl Iterator<Item = Digest> {
    changes.puts.packed().map(PackedResource::leaf)
}

fn pair(version: Version) -> (u64, u64) {
    (version.epoch, version.generation)
}

fn version_of(head: &Head) -> Version {
    Version::new(head.version.0, head.version.1)
}
