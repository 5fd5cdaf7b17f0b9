//! The external addresses of a fleet go into the status of its Ingresses and Gateways.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::cluster::{ClusterState, FleetName};
use crate::objects::{NamespacedName, ProxyFleet, Service};

/// Sorted, unique IP addresses and DNS names, or the reason why the fleet's Service has none.
pub type Addresses = Result<Vec<String>, String>;

impl ClusterState {
    /// Returns the addresses of every ProxyFleet and of every Gateway's own fleet.
    pub fn addresses(&self) -> BTreeMap<FleetName, Addresses> {
        let of = |name| self.fleet_addresses(&name).map(|addresses| (name, addresses));
        self.fleet_names().into_iter().chain(self.fleets_of_gateways()).filter_map(of).collect()
    }

    /// Returns the addresses of one fleet, or `None` if it has neither a ProxyFleet nor a Gateway.
    pub(crate) fn fleet_addresses(&self, name: &FleetName) -> Option<Addresses> {
        if !name.is_of_gateway() {
            return self.proxy_fleet(name).map(|fleet| self.addresses_of(fleet));
        }
        let service = NamespacedName::new(&name.namespace, name.workload_name());
        Some(match self.service(&service).map(of_service) {
            Some(addresses) if !addresses.is_empty() => Ok(addresses),
            Some(_) => Err(format!("Service {service} has no address yet; see its Events")),
            None => Err(format!("Service {service} has not been created yet")),
        })
    }

    /// Returns the names of the ProxyFleet and the Service that the addresses of a fleet come from.
    pub(crate) fn address_sources(&self, name: &FleetName) -> impl Iterator<Item = NamespacedName> {
        let service = self.proxy_fleet(name).and_then(|fleet| fleet.spec.service_name.as_ref());
        service.map(|service| NamespacedName::new(&name.namespace, service)).into_iter().chain([name.key().clone()])
    }

    fn addresses_of(&self, fleet: &ProxyFleet) -> Addresses {
        let (Some(name), []) = (&fleet.spec.service_name, &*fleet.spec.addresses) else {
            return Ok(canonical(&fleet.spec.addresses));
        };
        let name = NamespacedName::new(fleet.metadata.namespace(), name);
        let (what, fix) = match self.service(&name).map(of_service) {
            Some(addresses) if !addresses.is_empty() => return Ok(addresses),
            Some(_) => ("has no address yet", "see its events"),
            None => ("does not exist", "create it"),
        };
        Err(format!("Service {name} {what}, so Ingresses and Gateways get no address; {fix}, or set spec.addresses"))
    }
}

fn of_service(Service { spec, status, .. }: &Service) -> Vec<String> {
    match spec.kind.as_str() {
        "ExternalName" => canonical([&spec.external_name]),
        // Do not fall back to the cluster IP while the load balancer is pending: it would end up in public DNS.
        "LoadBalancer" => {
            let points = status.load_balancer.ingress.iter().flat_map(|point| [&point.ip, &point.hostname]);
            canonical(points.chain(&spec.external_ips))
        }
        _ if !spec.external_ips.is_empty() => canonical(&spec.external_ips),
        _ if spec.cluster_ip == "None" => Vec::new(),
        _ => canonical(spec.cluster_ips.iter().chain([&spec.cluster_ip])),
    }
}

/// Normalizes addresses to the form that the API server accepts, and sorts them.
fn canonical(addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    let one = |text: &str| match text.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().to_string(),
        Err(_) => text.trim_end_matches('.').to_owned(),
    };
    let mut addresses: Vec<_> =
        addresses.into_iter().map(|text| one(text.as_ref())).filter(|text| !text.is_empty()).collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{Change, Object, Settings};

    fn addresses(given: &[&str], mut spec: Value, balancer: &Value) -> Addresses {
        spec["ports"] = json!([{ "port": 80 }]);
        let metadata = json!({ "namespace": "proxies", "name": "edge" });
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec,
            "status": { "loadBalancer": { "ingress": balancer } },
        });
        let fleet = json!({
            "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": metadata,
            "spec": { "workload": { "kind": "DaemonSet", "name": "edge" }, "serviceName": "edge", "addresses": given },
        });
        let mut cluster = ClusterState::new(Settings::local(80, 443));
        for object in [service, fleet] {
            cluster.apply(&Change::Put(Object::from_value(object).map_err(|error| error.to_string())?.into()));
        }
        cluster.addresses().remove(&FleetName::new("proxies", "edge")).unwrap()
    }

    #[test]
    fn addresses_depend_on_the_service_type() {
        let balancer = json!([{ "hostname": "lb.example.com" }, { "ip": "192.0.2.2" }]);
        for (spec, expected) in [
            (json!({ "type": "LoadBalancer", "externalIPs": ["192.0.2.1"] }), "192.0.2.1 192.0.2.2 lb.example.com"),
            (json!({ "type": "NodePort", "clusterIP": "10.0.0.1", "externalIPs": ["192.0.2.1"] }), "192.0.2.1"),
            (json!({ "clusterIP": "10.0.0.1", "clusterIPs": ["10.0.0.1", "fd00::1"] }), "10.0.0.1 fd00::1"),
            (json!({ "type": "ExternalName", "externalName": "edge.example.com." }), "edge.example.com"),
        ] {
            assert_eq!(addresses(&[], spec, &balancer).unwrap().join(" "), expected);
        }
        for spec in [json!({ "type": "LoadBalancer", "clusterIP": "10.0.0.1" }), json!({ "clusterIP": "None" })] {
            assert!(addresses(&[], spec, &Value::Null).unwrap_err().contains("proxies/edge has no address"));
        }
    }

    #[test]
    fn explicit_addresses_win_and_are_validated() {
        let given = |given| addresses(&[given], json!({ "clusterIP": "10.0.0.1" }), &Value::Null);
        assert_eq!(given("2001:DB8:0::1").unwrap(), ["2001:db8::1"]);
        assert!(given("http://edge").unwrap_err().contains("spec.addresses[0]"));
    }
}
