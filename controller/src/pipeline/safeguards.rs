//! Applies the staged rollouts and the guard for deleted classes and CRDs around each translation, and provides the
//! state that they need after a restart or a failover.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use translate::{Change, Engine, ObjectKind, Shares};

use crate::deletion_guard::{DefinitionGuard, StoredDefinitions};
use crate::report::StatusView;
use crate::rollout::{LastGood, Rollouts};

/// The minimum interval between reviews of the kept classes, each of which visits all objects.
const REVIEW_MS: u64 = 1_000;
/// The minimum interval between changes of the stored shares, which any tenant can cause.
const SHARES_MS: u64 = 10_000;
/// The same while objects wait for room, because a restart then depends on the latest shares.
const FULL_SHARES_MS: u64 = 1_000;

/// What a leader stores for its successors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredState {
    /// The last good settings of the fleets that a class references.
    pub(super) fleets: BTreeMap<String, LastGood>,
    pub(super) definitions: StoredDefinitions,
    #[serde(flatten)]
    pub(super) shares: Arc<Shares>,
}

/// What a replica would store, and whether it expects the leader to store something else.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharedState {
    /// `None` before the initial sync.
    pub state: Option<Arc<StoredState>>,
    /// Whether a follower should read the store often.
    pub awaits_leader: bool,
}

/// The state of both mechanisms. Times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub struct Safeguards {
    pub(super) rollouts: Rollouts,
    definitions: DefinitionGuard,
    status: StatusView,
    shared: watch::Sender<SharedState>,
    /// Whether anything has changed that is stored or reported.
    is_dirty: bool,
    needs_review: bool,
    next_review_ms: u64,
    /// The shares to store. `None` before the first translation.
    shares: Option<Arc<Shares>>,
    /// When to replace them, if the engine has newer ones.
    shares_due_ms: Option<u64>,
    next_shares_ms: u64,
    next_full_shares_ms: u64,
}

impl Safeguards {
    /// Creates the state for a pipeline that has not published yet.
    pub fn new(status: StatusView) -> Safeguards {
        let rollouts = Rollouts::default();
        let definitions = DefinitionGuard::default();
        let shared = watch::Sender::default();
        Safeguards {
            rollouts,
            definitions,
            status,
            shared,
            is_dirty: true,
            needs_review: false,
            next_review_ms: 0,
            shares: None,
            shares_due_ms: None,
            next_shares_ms: 0,
            next_full_shares_ms: 0,
        }
    }

    /// Subscribes to the state to store.
    pub fn subscribe(&self) -> watch::Receiver<SharedState> {
        self.shared.subscribe()
    }

    /// Takes the stored state, or `None` if there is no store. Returns the deletions that the leader has confirmed.
    pub fn restore(&mut self, stored: Option<StoredState>) -> Vec<Change> {
        let (fleets, definitions) = stored.map(|stored| (stored.fleets, stored.definitions)).unzip();
        self.rollouts.restore(fleets);
        self.is_dirty = true;
        definitions.map(|definitions| self.definitions.restore(definitions)).unwrap_or_default()
    }

    /// Takes the deletions that need confirmation out of the changes from a source.
    pub(super) fn hold_deletions(&mut self, changes: &mut Vec<Change>, is_crd_deleted: bool, engine: &Engine) {
        let before = self.definitions.count();
        self.definitions.filter(changes, is_crd_deleted, engine);
        if self.definitions.count() != before {
            self.is_dirty = true;
            self.next_review_ms = 0;
        }
    }

    /// Approves those deletions and returns them.
    pub(super) fn confirm(&mut self) -> Vec<Change> {
        self.is_dirty = true;
        self.definitions.confirm()
    }

    /// Makes the next step review the kept classes if that is needed, for a caller that waits for the result.
    pub(super) fn review_soon(&mut self) {
        self.next_review_ms = 0;
    }

    /// Returns when to publish even without changes.
    pub fn next_step_ms(&self) -> Option<u64> {
        let review = self.needs_review.then_some(self.next_review_ms);
        [self.rollouts.next_step_ms(), review, self.shares_due_ms].into_iter().flatten().min()
    }

    /// Turns the next changes into those to translate. [`Safeguards::published`] must follow, even if there are none.
    pub fn prepare(&mut self, now_ms: u64, changes: &mut Vec<Change>, engine: &Engine) {
        if !self.status.fleets.is_published() {
            self.definitions.complete_initial_sync(changes);
        }

        if self.needs_review && now_ms >= self.next_review_ms {
            self.needs_review = false;
            self.next_review_ms = now_ms + REVIEW_MS;
            self.is_dirty = true;
            changes.extend(self.definitions.review(engine));
        }
        if self.shares_due_ms.is_some_and(|due_ms| now_ms >= due_ms) {
            let shares = self.shares.insert(Arc::clone(engine.cluster().fleet_shares.latest()));
            self.next_shares_ms = now_ms + SHARES_MS;
            if shares.has_waiting_objects() {
                self.next_full_shares_ms = now_ms + FULL_SHARES_MS;
            }
            self.is_dirty = true;
        }

        self.rollouts.filter(changes, &self.status);
        changes.extend(self.rollouts.step(now_ms, &self.status));

        for kind in changes.iter().filter_map(Change::object_id).map(|id| id.kind()) {
            self.is_dirty |= matches!(kind, ObjectKind::IngressClass | ObjectKind::GatewayClass);
            self.needs_review |= kind != ObjectKind::EndpointSlice && self.definitions.has_classes();
        }
    }

    /// Ends trials, and updates the report and the state to store.
    pub fn published(&mut self, engine: &Engine) {
        let latest = engine.cluster().fleet_shares.latest();
        let shares = Arc::clone(self.shares.get_or_insert_with(|| Arc::clone(latest)));
        let is_full = latest.has_waiting_objects() || shares.has_waiting_objects();
        let due_ms = if is_full { self.next_full_shares_ms } else { self.next_shares_ms };
        self.shares_due_ms = (!Arc::ptr_eq(&shares, latest)).then_some(due_ms);

        let has_rollouts = self.rollouts.published(&self.status);
        let was_dirty = std::mem::take(&mut self.is_dirty);
        if !was_dirty && !has_rollouts {
            return;
        }

        let unconfirmed = self.definitions.unconfirmed();
        let awaits_leader = unconfirmed.is_some() || self.rollouts.awaits_leader();
        self.status.report.update(|report| report.set_unconfirmed(unconfirmed, self.status.report.now()));

        // Anybody who may create a ProxyFleet could otherwise fill the store.
        let declared = Arc::clone(&self.status.fleets.declared().borrow());
        let fleets = self.rollouts.last_good().filter(|(name, _)| declared.get(name).is_some_and(|it| it.consented));
        let fleets = fleets.map(|(name, good)| (name.to_string(), good.clone())).collect();
        let state = Some(Arc::new(StoredState { fleets, definitions: self.definitions.to_stored(engine), shares }));
        let new = SharedState { state, awaits_leader };
        self.shared.send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
    }
}
