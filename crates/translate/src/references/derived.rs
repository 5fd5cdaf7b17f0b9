//! Derives the member sets that accompany the endpoints of a Service port: its cluster IP and its topology hints.
//!
//! They are ordinary member sets, so a proxy that does not know them stores them unused (ADR 0077).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use config::MemberSetName;

use crate::model::Members;
use crate::objects::{EndpointHints, Hint, ServiceSpec};

/// The maximum number of zones, and of nodes, per Service port. With more, that kind of hint is ignored.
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
    let is_equivalent = spec.has_selector && spec.internal_traffic_policy != "Local";
    is_equivalent.then(|| (DerivedSet::Fallback, [SocketAddr::new(cluster_ip, port).to_string().into()].into()))
}

/// Returns one set per hinted zone and node. As in kube-proxy, a kind of hint counts only if every ready endpoint has it.
pub(super) fn hinted(ready: &BTreeMap<Arc<str>, Option<&EndpointHints>>) -> Vec<(DerivedSet, Members)> {
    let zones = group(ready, |hints| &hints.for_zones).into_iter().flatten();
    let nodes = group(ready, |hints| &hints.for_nodes).into_iter().flatten();
    let zones = zones.map(|(zone, members)| (DerivedSet::Zone(zone.into()), members));
    let nodes = nodes.map(|(node, members)| (DerivedSet::Node(node.into()), members));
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
    (groups.len() <= HINTED_MAX && groups.keys().all(is_valid)).then_some(groups)
}
