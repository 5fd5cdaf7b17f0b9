//! The results of the Gateway API's units, and the indexes that are built from them.

use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::{ListenerName, Transport};

use crate::cluster::FleetName;
use crate::collections::{SmallMap, SmallSet, Table};
use crate::gateway::backend_tls::{TlsPolicies, TlsPolicy};
use crate::gateway::fleet::PortRequest;
use crate::gateway::host::ListenerHosts;
use crate::gateway::parent::Parent;
use crate::gateway::parent::resolve::Resolved;
use crate::gateway::placement::Placements;
use crate::gateway::route::Route;
use crate::gateway::route::output::RouteOutput;
use crate::model::HostKey;
use crate::objects::{NamespacedName, ObjectId};
use crate::tenancy::port_claims::{Claim, PortClaimIndex, Section};

/// The listeners that ask for a port, oldest first.
type PortRequests = SmallMap<(Claim, usize), PortRequest>;

#[derive(Clone, Debug, Default)]
pub(crate) struct GatewayStages {
    pub(crate) placements: Placements,
    pub(crate) parents: Table<ObjectId, Arc<Parent>>,
    pub(crate) resolved: Table<ObjectId, Arc<Resolved>>,
    /// The routes before admission.
    pub(crate) requested_routes: Table<ObjectId, Arc<Route>>,
    pub(crate) routes: Table<ObjectId, Arc<Route>>,
    pub(crate) outputs: Table<ObjectId, Arc<RouteOutput>>,
    pub(crate) policies: Table<NamespacedName, Arc<TlsPolicy>>,
    /// By Service.
    pub(crate) policies_of: Table<NamespacedName, TlsPolicies>,
    port_requests: Table<FleetName, SmallMap<ListenerName, PortRequests>>,
    pub(crate) claims: PortClaimIndex,
    /// See [`super::DecidedHost::served`].
    pub(crate) served_routes: Table<HostKey, SmallSet<(ListenerName, CompactString)>>,
    pub(crate) hosts: Table<HostKey, ListenerHosts>,
    /// The number of accepted routes, by parent and listener.
    pub(crate) attached_routes: Table<ObjectId, SmallMap<Section, u32>>,
    /// The accepted ListenerSets of each Gateway.
    pub(crate) attached_sets: Table<ObjectId, BTreeSet<ObjectId>>,
    /// The number of routes through which each policy affects a Gateway.
    pub(crate) ancestors: Table<NamespacedName, SmallMap<NamespacedName, u32>>,
}

impl GatewayStages {
    /// Returns the oldest request for each port that is opened on request, sorted by transport and container port.
    pub(crate) fn requested_ports(&self, fleet: &FleetName) -> Vec<PortRequest> {
        let names = self.port_requests.get(fleet).into_iter().flat_map(SmallMap::keys);
        names
            .filter_map(|&name| self.port_request(fleet, name).filter(|oldest| oldest.port.listener() == name))
            .collect()
    }

    /// Returns the oldest request for a port. For a UDP port with HTTP/3, it is that of the TCP port.
    pub(crate) fn port_request(&self, fleet: &FleetName, port: ListenerName) -> Option<PortRequest> {
        let ports = self.port_requests.get(fleet)?;
        if let Some(request) = http3_request(ports, port.port) {
            return Some(request);
        }
        let mut oldest = *ports.get(&port)?.first()?.1;
        oldest.port.http3 = false;
        Some(oldest)
    }

    /// Adds or removes the port requests of a parent.
    pub(crate) fn index_ports(&mut self, parent: &Parent, add: bool) {
        let Some(fleet) = &parent.fleet else { return };
        for (index, request) in parent.requested_ports() {
            let port = request.port.listener();
            let ports = self.port_requests.or_default(fleet);
            let key = (parent.claim.clone(), index);
            if add {
                ports.or_default(port).insert(key, request);
            } else {
                ports.remove_nested(&port, &key);
            }
            if ports.is_empty() {
                self.port_requests.remove(fleet);
            }
        }
    }

    /// Adds or removes a policy under its Services.
    pub(crate) fn index_policy(&mut self, policy: &Arc<TlsPolicy>, add: bool) {
        for target in &policy.targets {
            if add {
                self.policies_of.or_default(&target.service).insert(policy.age(), Arc::clone(policy));
            } else {
                self.policies_of.remove_nested(&target.service, &policy.age());
            }
        }
    }

    /// Adds or removes a route in the counts of its listeners and policies.
    pub(crate) fn count_route(&mut self, output: &RouteOutput, add: bool) {
        output.attached.keys().for_each(|(parent, section)| self.attached_routes.count(parent, section, add));
        output.ancestors.iter().for_each(|(policy, gateway)| self.ancestors.count(policy, gateway, add));
    }
}

/// Returns the oldest request for the TCP port `number`, if the UDP port with that number serves HTTP/3.
///
/// A UDP listener of an older object keeps its port. Otherwise a ListenerSet could take it by adding an HTTPS listener.
fn http3_request(ports: &SmallMap<ListenerName, PortRequests>, number: u16) -> Option<PortRequest> {
    let of_tcp = ports.get(&ListenerName { transport: Transport::Tcp, port: number })?;
    let mut oldest = *of_tcp.first()?.1;
    if !oldest.port.protocol.uses_tls() {
        return None;
    }

    // The oldest listener may have the protocol TLS, which shares its port with HTTPS.
    let ((https_claim, _), _) = of_tcp.iter().find(|(_, request)| request.port.http3)?;
    let of_udp = ports.get(&ListenerName { transport: Transport::Udp, port: number });
    if of_udp.and_then(SmallMap::first).is_some_and(|((udp_claim, _), _)| udp_claim < https_claim) {
        return None;
    }
    oldest.port.http3 = true;
    Some(oldest)
}
