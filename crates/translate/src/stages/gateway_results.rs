//! The results of the Gateway API's units, and the indexes that are built from them.

use std::collections::BTreeSet;
use std::sync::Arc;

use compact_str::CompactString;
use config::ListenerName;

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
        let ports = self.port_requests.get(fleet).into_iter().flat_map(SmallMap::values);
        ports.filter_map(|requests| Some(*requests.first()?.1)).collect()
    }

    /// Returns the oldest request for a port.
    pub(crate) fn port_request(&self, fleet: &FleetName, port: ListenerName) -> Option<PortRequest> {
        Some(*self.port_requests.get(fleet)?.get(&port)?.first()?.1)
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
