//! Derives the member sets that accompany the endpoints of a Service port: its cluster IP and its topology hints.
//!
//! They are ordinary member sets, so a proxy that does not know them stores them unused (ADR 0026).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use config::MemberSetName;

use crate::model::Members;
use crate::objects::{EndpointHints, Hint, ServiceSpec};

/// The maximum number of hinted sets per Service. Each one is a message to every proxy, which all tenants wait for.
const HINTED_MAX: usize = 256;
/// The maximum length of a node name, which also bounds that of a zone.
const NAME_MAX: usize = 253;

/// What a derived set holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DerivedSet {
    Fallback,
    Zone(Box<str>),
    Node(Box<str>),
}

/// The derived sets of one Service port.
pub(crate) type DerivedSets = Arc<[(DerivedSet, Members)]>;

impl DerivedSet {
    /// Returns the name of the set, given that of the endpoints.
    pub(crate) fn name(&self, endpoints: &MemberSetName) -> MemberSetName {
        match self {
            DerivedSet::Fallback => endpoints.fallback(),
            DerivedSet::Zone(zone) => endpoints.for_zone(zone),
            DerivedSet::Node(node) => endpoints.for_node(node),
        }
    }
}

/// Returns the set with the cluster IP, unless it may not reach the same endpoints as the proxy does.
pub(super) fn fallback(spec: &ServiceSpec, cluster_ip: IpAddr, port: u16) -> Option<(DerivedSet, Members)> {
    // kube-proxy ignores some hand-written slices that we accept. With `Local`, it drops traffic on most nodes.
    let is_equivalent = spec.has_selector && !spec.is_node_local;
    is_equivalent.then(|| (DerivedSet::Fallback, [SocketAddr::new(cluster_ip, port).to_string().into()].into()))
}

/// Returns one set per hinted zone and node. As in kube-proxy, a kind of hint counts only if every ready endpoint has
/// it.
///
/// It is also ignored if it needs more than an equal share of [`HINTED_MAX`] among the Service's `ports`, or names more
/// zones or nodes than there are endpoints, which Kubernetes never does.
pub(super) fn hinted(ready: &BTreeMap<Arc<str>, Option<&EndpointHints>>, ports: usize) -> Vec<(DerivedSet, Members)> {
    let share = HINTED_MAX / ports.max(1);
    let within = |kind, left: usize| group(ready, kind).filter(|groups| groups.len() <= left.min(ready.len()));
    let zones = within(|hints| &hints.for_zones, share).unwrap_or_default();
    let nodes = within(|hints| &hints.for_nodes, share - zones.len()).unwrap_or_default();
    let zones = zones.into_iter().map(|(zone, members)| (DerivedSet::Zone(zone.into()), members));
    let nodes = nodes.into_iter().map(|(node, members)| (DerivedSet::Node(node.into()), members));
    zones.chain(nodes).map(|(set, members)| (set, members.into_iter().collect())).collect()
}

fn group<'a>(
    ready: &BTreeMap<Arc<str>, Option<&'a EndpointHints>>,
    kind: fn(&EndpointHints) -> &[Hint],
) -> Option<BTreeMap<&'a str, BTreeSet<Arc<str>>>> {
    let mut groups: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (member, hints) in ready {
        for Hint { name } in hints.map(kind).filter(|hints| !hints.is_empty())? {
            groups.entry(name.as_str()).or_default().insert(Arc::clone(member));
        }
    }
    let is_valid = |name: &&str| {
        (1..=NAME_MAX).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b))
    };
    groups.keys().all(is_valid).then_some(groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the sets of one port, if each endpoint is in one of three zones and has its own nodes.
    fn sets(endpoints: usize, nodes_each: usize, ports: usize) -> usize {
        let hints = |at: usize| EndpointHints {
            for_zones: [Hint { name: format!("z{}", at % 3) }].into(),
            for_nodes: (0..nodes_each).map(|node| Hint { name: format!("n{at}-{node}") }).collect(),
        };
        let all: Vec<_> = (0..endpoints).map(hints).collect();
        hinted(&all.iter().enumerate().map(|(at, hints)| (at.to_string().into(), Some(hints))).collect(), ports).len()
    }

    #[test]
    fn hints_create_a_bounded_number_of_sets_and_nodes_are_dropped_before_zones() {
        assert_eq!([sets(253, 1, 1), sets(254, 1, 1)], [256, 3]);
        assert_eq!([sets(32, 1, 7), sets(32, 1, 8), sets(32, 1, 86)], [35, 3, 0], "the limit covers all ports");
        assert_eq!(sets(32, 2, 1), 3, "a small manifest cannot name many nodes");
    }
}
