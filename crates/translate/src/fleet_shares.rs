//! The cluster state records how a full fleet is divided among its namespaces (ADR 0016).

use std::collections::BTreeMap;

use compact_str::CompactString;

/// By namespace, the bytes that the fleet has room for.
pub type Shares = BTreeMap<CompactString, u64>;

/// The shares of the namespaces that wait for room. The [engine](crate::Engine) derives them from the order of changes,
/// and a [full translation](crate::translate) takes them as given.
#[derive(Clone, Debug, Default)]
pub struct FleetShares {
    /// By the name of the budget. The leader stores this, so that a restart displaces no namespace.
    pub waiting: BTreeMap<String, Shares>,
    /// Whether an engine has run. If not, a full translation decides like a controller that starts.
    pub(crate) is_recorded: bool,
}
