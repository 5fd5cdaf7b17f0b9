//! An object that exceeds a budget keeps what it needs to fail closed, at the expense of its namespace (ADR 0016).

use std::collections::BTreeSet;

use super::cost::{self, HostUse, Usage};
use crate::objects::{Budget, ObjectId};
use crate::owner_table::RowId;

/// The least that the refused objects of a namespace may cost with all their paths.
const PATHS_BYTES_MIN: u64 = 4 << 20;

/// The number of hosts that further refused objects keep even if nothing else uses them.
const NEW_HOSTS_MAX: usize = 4_096;

/// The limit that an object would exceed, with its value in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Objects(u64),
    Data(u64),
    Fleet(u64),
    /// The object fits, but shared data that it needs does not.
    SharedData,
}

/// Why an object is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) limit: Limit,
    /// The cost of the object, without data.
    pub(crate) bytes: u64,
    pub(crate) excess: Option<u64>,
    pub(crate) kept: Kept,
}

/// Such an object still counts against the budgets, so it needs no allowance to keep its paths.
pub(super) static FOR_SHARED_DATA: Refusal =
    Refusal { limit: Limit::SharedData, bytes: 0, excess: None, kept: Kept::Paths };

impl Refusal {
    /// Describes the cause and the fix.
    pub(crate) fn message(&self, id: &ObjectId) -> String {
        let kind = id.kind();
        let namespace = &id.key().namespace;
        let cost = size(self.bytes);
        let over = self.excess.map_or("over".to_owned(), |excess| format!("{} over", size(excess)));
        let cause = match self.limit {
            Limit::Objects(limit) => format!(
                "this {kind} costs {cost}, which puts namespace {namespace} {over} its budget of {}, and older \
                 objects take precedence; make it smaller, delete other Ingresses or routes, or",
                size(limit)
            ),
            Limit::Data(limit) => format!(
                "the endpoints, Secrets, ConfigMaps and policies of this {kind} put namespace {namespace} {over} the \
                 {} that its budget allows for them, and older objects take precedence; remove or shrink some, or",
                size(limit)
            ),
            Limit::Fleet(limit) => format!(
                "this {kind} costs {cost}, and the fleet has less than that left of its {} for namespace {namespace}, \
                 or too little for the endpoints, Secrets, ConfigMaps and policies of this {kind};",
                size(limit)
            ),
            Limit::SharedData => format!(
                "this {kind} needs endpoints, Secrets or ConfigMaps of another namespace or of a Gateway's policy, and \
                 they exceed the budget of their namespace or of the fleet; ask their owner to shrink them, or"
            ),
        };
        let effect = match self.kept {
            Kept::Paths => "",
            Kept::Hosts(_) => "; so much of the namespace is refused that none of its routes on these hosts is served",
        };
        format!("{cause} ask the fleet owner to raise spec.settings.tenancy.budget{effect}")
    }
}

/// Formats bytes, rounded up.
fn size(bytes: u64) -> String {
    if bytes < 10 << 20 {
        format!("{} KiB", bytes.div_ceil(1 << 10))
    } else {
        format!("{} MiB", bytes.div_ceil(1 << 20))
    }
}

/// What a refused object keeps. None of it is compiled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// Its hosts and paths, which return 503. A regex stands for its literal prefix.
    Paths,
    /// One path on each of these hosts, where all routes of its namespace return 503.
    Hosts(BTreeSet<HostUse>),
}

/// Decides what the refused objects of one namespace keep, oldest first.
pub(super) struct Allowance {
    /// What is left for objects that keep their paths.
    bytes: u64,
    closed: BTreeSet<HostUse>,
    /// The number of hosts that objects keep without their paths.
    hosts: usize,
    /// More than the namespace can have served, even before its budget was lowered.
    hosts_max: usize,
}

impl Allowance {
    pub(super) fn new(budget: u64) -> Allowance {
        let hosts_max = usize::try_from(budget.max(Budget::NAMESPACE_BYTES) / cost::HOST).unwrap_or(usize::MAX);
        Allowance { bytes: PATHS_BYTES_MIN.max(budget / 4), closed: BTreeSet::new(), hosts: 0, hosts_max }
    }

    /// Returns what the next object keeps. `is_in_use` says whether a host has an owner, or is about to get one.
    pub(super) fn take(&mut self, usage: &Usage, is_in_use: impl Fn(RowId) -> bool) -> Kept {
        // The last object may exceed the allowance, so that no single one closes the routes of others.
        if self.bytes > 0 {
            self.bytes = self.bytes.saturating_sub(usage.refused_bytes);
            return Kept::Paths;
        }

        let mut kept = BTreeSet::new();
        for host in &usage.hosts {
            let is_needed = || host.row.is_none_or(&is_in_use) && !self.closed.contains(host);
            if self.hosts < NEW_HOSTS_MAX || (self.hosts < self.hosts_max && is_needed()) {
                self.hosts += 1;
                self.closed.insert(*host);
                kept.insert(*host);
            }
        }
        Kept::Hosts(kept)
    }
}
