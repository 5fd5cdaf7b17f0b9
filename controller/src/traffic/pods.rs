//! Names the pod behind an endpoint, by the `targetRef` in the EndpointSlices of its Service.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use traffic_views::Backend;
use translate::{NamespacedName, Object};

use crate::report::SharedReport;

/// The longest name of a pod. Kubernetes does not validate the `targetRef` that a tenant writes.
const NAME_BYTES_MAX: usize = 253;
/// Bounds a lookup, because a tenant's EndpointSlices can repeat an address. A node runs 110 pods by default.
const PODS_PER_ADDRESS_MAX: usize = 128;

/// Indexes the endpoints of a Service when a view first needs one. It lives for one round, so it is never stale.
#[derive(Debug)]
pub(super) struct PodNames<'a> {
    report: &'a SharedReport,
    by_service: HashMap<String, HashMap<IpAddr, Vec<Pod>>>,
}

/// Pods in the host's network, and the endpoints of `scalwsctl up`, can share an address and differ only in their ports.
#[derive(Debug)]
struct Pod {
    name: String,
    /// Those of its EndpointSlice.
    ports: Arc<[u16]>,
}

impl<'a> PodNames<'a> {
    pub(super) fn new(report: &'a SharedReport) -> PodNames<'a> {
        PodNames { report, by_service: HashMap::new() }
    }

    /// Sets [`Backend::pod`], and so replaces whatever a proxy has claimed.
    pub(super) fn fill(&mut self, backend: &mut Backend) {
        backend.pod = None;
        let Some((service, address)) = backend.service.as_ref().zip(backend.address) else { return };

        let pods = self.by_service.entry(service.clone()).or_insert_with(|| pods_of(self.report, service));
        let candidates = pods.get(&address.ip()).into_iter().flatten().take(PODS_PER_ADDRESS_MAX);
        backend.pod = candidates.max_by_key(|pod| pod.ports.contains(&address.port())).map(|pod| pod.name.clone());
    }
}

fn pods_of(report: &SharedReport, service: &str) -> HashMap<IpAddr, Vec<Pod>> {
    let (namespace, name) = service.split_once('/').unwrap_or_default();
    let service = NamespacedName::new(namespace, name);

    let mut pods: HashMap<IpAddr, Vec<Pod>> = HashMap::new();
    for object in report.read(|report| report.objects().endpoint_slices_of(&service)) {
        let Object::EndpointSlice(slice) = &*object else { continue };
        let ports: Arc<[u16]> = slice.ports.iter().filter_map(|port| port.port).collect();
        for endpoint in &slice.endpoints {
            // Translation uses only the first address.
            let address = endpoint.addresses.first().and_then(|text| text.parse().ok());
            let pod = endpoint.target_ref.as_ref().filter(|target| (1..=NAME_BYTES_MAX).contains(&target.name.len()));
            if let Some((address, pod)) = address.zip(pod) {
                pods.entry(address).or_default().push(Pod { name: pod.name.clone(), ports: Arc::clone(&ports) });
            }
        }
    }
    pods
}
