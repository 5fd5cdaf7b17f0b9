//! Delays new and changed routes until the BackendTLSPolicies and RoutePolicies are known, so that no request reaches a
//! backend without the encryption or access control that a policy attaches to it.
//!
//! The policies are known while their watch is established, or once the API server has responded that it does not serve
//! the kind to a request that was sent after the route arrived. The CRD may have been installed since the last check.

use std::sync::Arc;

use tokio::sync::watch;
use translate::{Change, ObjectKind};

use super::kind_watch::KindWatch;
use super::types::{Moment, Output, State};

/// What one watch knows about its policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policies {
    Unknown,
    Watched,
    /// The kind was not served when this check ran.
    Absent {
        check: u64,
    },
}

/// The side of the gate that the watches of routes wait at.
#[derive(Clone, Debug, Default)]
pub(super) struct PolicyGate {
    /// The number of the latest check that a route asked for.
    requested: Arc<watch::Sender<u64>>,
    watches: Vec<watch::Receiver<Policies>>,
}

impl PolicyGate {
    /// Returns whether `kind` has to wait at the gate.
    pub(super) fn applies_to(kind: &str) -> bool {
        ObjectKind::parse(kind).is_some_and(ObjectKind::is_route)
    }

    /// Returns whether the absence of an object of `kind` can weaken the protection of routes.
    pub(super) fn is_policy(kind: &str) -> bool {
        ObjectKind::parse(kind).is_some_and(ObjectKind::is_policy)
    }

    /// Makes routes wait for one more watch of policies.
    pub(super) fn add_watch(&mut self) -> PolicyWatch {
        let (known, receiver) = watch::channel(Policies::Unknown);
        self.watches.push(receiver);
        PolicyWatch { known, requested: self.requested.subscribe(), check: 0 }
    }

    /// Waits until `outputs` may be passed to the pipeline.
    pub(super) async fn pass(&mut self, outputs: &[Output]) {
        let has_put = outputs.iter().any(|output| match output {
            Output::Observed(changes) | Output::Listed { changes, .. } => {
                changes.iter().any(|change| matches!(change, Change::Put(_)))
            }
            _ => false,
        });
        if !has_put || self.watches.iter().all(|known| *known.borrow() == Policies::Watched) {
            return;
        }
        let mut needed = 0;
        self.requested.send_modify(|latest| {
            *latest += 1;
            needed = *latest;
        });
        for known in &mut self.watches {
            let is_known = |known: &Policies| match *known {
                Policies::Unknown => false,
                Policies::Watched => true,
                Policies::Absent { check } => check >= needed,
            };
            if known.wait_for(is_known).await.is_err() {
                // The controller exits when a watch task does.
                std::future::pending::<()>().await;
            }
        }
    }
}

/// The side of the gate that a watch of policies opens.
#[derive(Debug)]
pub(super) struct PolicyWatch {
    known: watch::Sender<Policies>,
    requested: watch::Receiver<u64>,
    /// The number of the latest check that has started.
    check: u64,
}

impl PolicyWatch {
    /// Completes when a route asks for a check. Cancel safe.
    pub(super) async fn requested(&mut self) {
        if self.requested.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Publishes the state of `kind`, whose outputs must have been sent, and starts a requested check. Routes do not
    /// wait for an excluded namespace, whose Services are withdrawn.
    pub(super) fn update(&mut self, kind: &mut KindWatch, moment: Moment, is_excluded: bool) {
        let known = match kind.state() {
            _ if is_excluded => Policies::Watched,
            State::Watching if kind.last_error().is_none() => Policies::Watched,
            State::Absent => Policies::Absent { check: self.check },
            _ => Policies::Unknown,
        };
        // A relist does not invalidate a check that is complete.
        self.known.send_if_modified(|old| {
            let keeps = *old == known || matches!((*old, known), (Policies::Absent { .. }, Policies::Unknown));
            *old = if keeps { *old } else { known };
            !keeps
        });
        let requested = *self.requested.borrow_and_update();
        if kind.state() == State::Absent && self.check < requested {
            self.check = requested;
            kind.list(moment);
        }
    }
}
