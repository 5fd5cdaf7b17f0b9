//! The proxies learn the public addresses of all Services, so that a subrequest cannot take one for a server on the
//! internet (ADR 0017). Private addresses are denied anyway, so most clusters have only those of load balancers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use config::Transport;

use crate::cluster::ClusterState;
use crate::model::Members;
use crate::objects::{NamespacedName, Service, ServicePort};

/// The maximum addresses and ports of a namespace, which bounds the work of each change. It exposes only its own
/// others.
const ADDRESSES_MAX: usize = 10_000;

/// Returns whether a Service exists and has a public address.
pub(crate) fn has_any(cluster: &ClusterState, service: &NamespacedName) -> bool {
    cluster.service(service).is_some_and(|service| of_service(cluster, service).next().is_some())
}

/// Returns the member set for the sorted `services` of one namespace, or `None` if it would be empty.
pub(crate) fn member_set<'a>(
    cluster: &ClusterState,
    services: impl Iterator<Item = &'a NamespacedName>,
) -> Option<Members> {
    let fleets = cluster.fleet_names();
    let fleets: Vec<_> = fleets.iter().filter_map(|name| cluster.proxy_fleet(name)).collect();
    let addresses = services.filter_map(|key| cluster.service(key)).flat_map(|service| {
        let key = &service.metadata.key;
        let fleet = fleets.iter().find(|fleet| {
            *fleet.metadata.namespace() == *key.namespace && fleet.spec.service_name.as_deref() == Some(&*key.name)
        });
        // A fleet recognizes subrequests, except on its TCP ports.
        let is_open = |port: &&ServicePort| fleet.is_some_and(|fleet| !fleet.spec.tcp_ports().contains(&port.port));
        let open: Vec<&str> = service.spec.ports.iter().filter(is_open).map(|port| &*port.name).collect();
        of_service(cluster, service).filter(move |(_, port)| !open.contains(port))
    });
    let members: BTreeSet<Arc<str>> =
        addresses.take(ADDRESSES_MAX).map(|(address, _)| address.to_string().into()).collect();
    (!members.is_empty()).then(|| members.into_iter().collect())
}

/// Returns the public TCP addresses of a Service, each with the name of its port.
///
/// `externalIPs` and the endpoints of a Service without a selector do not count, because they can be anybody's address.
fn of_service<'a>(cluster: &'a ClusterState, service: &'a Service) -> impl Iterator<Item = (SocketAddr, &'a str)> {
    let Service { metadata, spec, status } = service;
    let cluster_ips = spec.cluster_ips.iter().skip(1).chain([&spec.cluster_ip]).map(|ip| ip.as_str());
    let balancers = status.load_balancer.ingress.iter().map(|point| point.ip.as_str());
    let own = cluster_ips.chain(balancers).filter_map(public).flat_map(|ip| {
        let ports = spec.ports.iter().filter(|port| port.is_tcp());
        ports.map(move |port| (SocketAddr::new(ip, port.port), &*port.name))
    });
    let slices = spec.has_selector.then(|| cluster.slices_of(&metadata.key)).into_iter().flatten();
    let pods = slices.flat_map(|slice| {
        let ips = slice.endpoints.iter().flat_map(|endpoint| &endpoint.addresses).filter_map(|ip| public(ip));
        ips.flat_map(|ip| {
            let ports = slice.ports.iter().filter(|port| port.transport() == Some(Transport::Tcp));
            ports.filter_map(move |port| Some((SocketAddr::new(ip, port.port?), &*port.name)))
        })
    });
    own.chain(pods).filter(|(address, _)| address.port() > 0)
}

fn public(text: &str) -> Option<IpAddr> {
    text.parse().ok().filter(|ip| config::address::is_public(*ip))
}
