//! Names the member sets that EndpointSlice topology hints assign to this proxy's node and zone.

use config::MemberSetName;

/// Where this proxy runs. An empty name is unknown, and hints of its kind are then ignored.
#[derive(Clone, Debug, Default)]
pub struct Locality {
    /// The name of the Node.
    pub node: String,
    /// The Node's label `topology.kubernetes.io/zone`.
    pub zone: String,
}

/// The names of a Service port's member set and of its subsets for this proxy.
pub(super) struct HintedSets {
    pub(super) all: String,
    /// The node's subset comes before the zone's, as in kube-proxy.
    pub(super) local: Vec<String>,
}

impl Locality {
    /// Returns the sets that `name` is one of, or `None` if it has no effect on this proxy's use of hints.
    pub(super) fn hinted_sets(&self, name: &str) -> Option<HintedSets> {
        if self.node.is_empty() && self.zone.is_empty() {
            return None;
        }
        let mut all: MemberSetName = name.parse().ok()?;
        // The name of a subset extends that of the Service, which has no dot.
        all.service.truncate(all.service.find('.').unwrap_or(usize::MAX));
        let node = (!self.node.is_empty()).then(|| all.for_node(&self.node).to_string());
        let zone = (!self.zone.is_empty()).then(|| all.for_zone(&self.zone).to_string());
        let sets = HintedSets { all: all.to_string(), local: node.into_iter().chain(zone).collect() };
        (sets.all == name || sets.local.iter().any(|local| local == name)).then_some(sets)
    }
}
