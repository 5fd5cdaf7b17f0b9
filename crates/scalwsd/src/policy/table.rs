//! Routes look their policies up in the snapshot of the request, so replacing a policy rebuilds no route.

use std::borrow::Cow;
use std::sync::Arc;

use router::SharedMap;

use super::{Policy, RouteChecks};

/// Stands for a live policy, and for each later version that [can replace](Policy::can_replace) it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PolicyHandle(Arc<str>);

impl PolicyHandle {
    /// Returns the handle for a policy that replaces no other.
    pub(super) fn of(policy: &Policy) -> PolicyHandle {
        PolicyHandle(policy.payload.build.to_string().into())
    }
}

/// The live policies of a snapshot. A clone is cheap, and later changes do not affect it.
#[derive(Clone, Debug, Default)]
pub struct PolicyTable(SharedMap<Arc<Policy>>);

impl PolicyTable {
    pub(super) fn get(&self, handle: &PolicyHandle) -> Option<Arc<Policy>> {
        self.0.get(&handle.0).cloned()
    }

    pub(super) fn insert(&mut self, handle: &PolicyHandle, policy: Arc<Policy>) {
        self.0.insert(Arc::clone(&handle.0), policy);
    }

    pub(super) fn remove(&mut self, handle: &PolicyHandle) {
        self.0.remove(&handle.0);
    }
}

/// The checks of a route, with handles in place of its policies.
#[derive(Debug)]
pub struct UnboundChecks {
    /// Holds no policy, because that would keep an old version and its secrets in memory.
    checks: RouteChecks,
    /// Empty if the route has no policies, or one that is not live.
    handles: Box<[PolicyHandle]>,
}

impl UnboundChecks {
    /// `handles` are those of the policies of `checks`, in their order.
    pub(super) fn new(checks: RouteChecks, handles: Vec<PolicyHandle>) -> UnboundChecks {
        if checks.policies().is_empty() {
            return UnboundChecks { checks, handles: Box::default() };
        }
        UnboundChecks { checks: checks.with_policies(None), handles: handles.into() }
    }

    /// Returns the checks with the policies of `table`. They admit nothing if the table lacks one.
    pub fn bind(&self, table: &PolicyTable) -> Cow<'_, RouteChecks> {
        if self.handles.is_empty() {
            return Cow::Borrowed(&self.checks);
        }

        // With the exact capacity, the list needs a single allocation.
        let mut policies = Vec::with_capacity(self.handles.len());
        policies.extend(self.handles.iter().map_while(|handle| table.get(handle)));
        let is_complete = policies.len() == self.handles.len();
        Cow::Owned(self.checks.with_policies(is_complete.then(|| policies.into())))
    }

    /// Returns the policies in `table`. Unlike [`UnboundChecks::bind`], this allocates and clones nothing.
    pub(crate) fn policies<'a>(&'a self, table: &'a PolicyTable) -> impl Iterator<Item = &'a Arc<Policy>> {
        self.handles.iter().filter_map(move |handle| table.0.get(&handle.0))
    }

    /// Returns whether all policies were live when the route was built.
    pub(crate) fn is_live(&self) -> bool {
        !self.handles.is_empty() || self.checks.is_live()
    }

    /// See [`config::RouteAction::shared_host`].
    pub(crate) fn is_on_shared_host(&self) -> bool {
        self.checks.is_on_shared_host()
    }
}
