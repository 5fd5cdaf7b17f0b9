//! Converts the Services that expose ingress-nginx to `fleet.service`, with a remark for every field.
//!
//! Both installations run side by side, so whatever only one Service can have, such as an address, is left to the owner.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use translate::{NamespacedName, ObjectKind};

use super::inventory::{Inventory, named};
use super::nginx::{NAMES, Nginx};
use super::plan::Plan;
use super::report::Compatibility::{NeedsDecision, NotChecked, Same};
use super::report::Remark;
use crate::client::cluster::{list, text};

/// The chart's Services, below `fleet`.
const TARGETS: [&str; 2] = ["service", "service.internal"];
/// The types of Services, the most exposed first.
const TYPES: [&str; 3] = ["LoadBalancer", "NodePort", "ClusterIP"];
/// Prefixes of the labels and annotations that describe the old object or report its state.
const BOOKKEEPING: [&str; 16] = [
    "app.kubernetes.io/",
    "helm.sh/",
    "meta.helm.sh/",
    "kubectl.kubernetes.io/",
    "argocd.argoproj.io/",
    "helm.toolkit.fluxcd.io/",
    "kustomize.toolkit.fluxcd.io/",
    "prometheus.io/",
    "field.cattle.io/",
    "cloud.google.com/neg-status",
    "networking.gke.io/target-pool",
    "service.kubernetes.io/backend-service",
    "service.kubernetes.io/firewall-rule",
    "service.kubernetes.io/healthcheck",
    "metallb.io/ip-allocated-from-pool",
    "metallb.universe.tf/ip-allocated-from-pool",
];
/// The last words of annotations that name one load balancer or address. A copy would take it from ingress-nginx.
const IDENTITIES: &str =
    "id uuid name hostname ip ips ipv4 ipv6 vip address addresses allocations loadbalancerips rule";
/// The port of the health checks and metrics of ingress-nginx.
const HEALTH_PORT: &str = "10254";
const SIDE_BY_SIDE: &str = "ingress-nginx still uses it; choose another, or move it when you cut over";

/// Adds `fleet.service` and its remarks to `plan`.
pub(super) fn convert(inventory: &Inventory, nginx: &Nginx, plan: &mut Plan) {
    let pod = nginx.pod_spec();
    let has_host_port = container_ports(nginx).any(|port| !port["hostPort"].is_null());
    for (field, is_used) in [("hostNetwork", pod["hostNetwork"] == true), ("hostPort", has_host_port)] {
        if is_used {
            let message = format!(
                "not converted, because ingress-nginx holds the ports of its nodes; set fleet.{field} and a \
                 fleet.nodeSelector for other nodes (see the chart's examples/bare-metal.yaml)"
            );
            plan.settings.push(Remark::new(NeedsDecision, field, message).answered_by(&["fleet", field]));
        }
    }
    for name in &nginx.other_workloads {
        let message = "it also serves these Ingresses, but its flags and Services were not converted; compare them";
        plan.settings.push(Remark::new(NeedsDecision, &format!("workload/{name}"), message));
    }
    let services = find(inventory, nginx);
    if services.is_empty() {
        let message = "no Service of ingress-nginx was found, and the chart's default is a public load balancer; add \
                       the Service to the input, or set fleet.service";
        plan.settings.push(Remark::new(NotChecked, "service", message).answered_by(&["fleet", "service"]));
    }
    let streams = stream_ports(inventory, nginx);
    for (index, (name, service)) in services.into_iter().enumerate() {
        let Some(target) = TARGETS.get(index) else {
            let message = "not converted, because the chart has two Services; create another for the proxies";
            plan.settings.push(Remark::new(NeedsDecision, &format!("Service/{name}"), message));
            continue;
        };
        let mut converter = Converter { target, name, values: json!({}), remarks: &mut plan.settings };
        converter.spec(&service["spec"]);
        converter.ports(nginx, &service["spec"], &streams);
        converter.metadata(&service["metadata"]);
        if index == 0 {
            plan.values["fleet"]["service"] = converter.values;
        } else {
            converter.check_internal(&plan.values["fleet"]["service"]);
            converter.values["enabled"] = true.into();
            plan.values["fleet"]["service"]["internal"] = converter.values;
        }
    }
}

/// Returns the Services that lead to the proxy ports of ingress-nginx, the one whose address it publishes first.
fn find<'a>(inventory: &'a Inventory, nginx: &Nginx) -> Vec<(&'a NamespacedName, Value)> {
    let published = nginx.flags.get("--publish-service").and_then(|name| named(name, ""));
    let selects = |name: &NamespacedName, service: &Value| {
        let selector = &service["spec"]["selector"];
        let Some((workload, object)) = &nginx.workload else {
            return NAMES.contains(&text(&selector["app.kubernetes.io/name"]))
                && selector["app.kubernetes.io/component"] != "default-backend"
                && nginx.config_map.as_ref().is_none_or(|map| map.namespace == name.namespace);
        };
        let labels = &object["spec"]["template"]["metadata"]["labels"];
        let mut wanted = selector.as_object().into_iter().flatten().peekable();
        workload.namespace == name.namespace
            && wanted.peek().is_some()
            && wanted.all(|(key, value)| labels[key] == *value)
    };
    let streams = stream_ports(inventory, nginx);
    // The webhook and the metrics have ClusterIP Services of their own.
    let has_clients = |spec: &Value| {
        service_type(spec) != "ClusterIP"
            || list(&spec["ports"]).iter().any(|port| scheme(nginx, port).is_some() || streams.contains(&stream(port)))
    };
    let mut found = Vec::from_iter(inventory.all(ObjectKind::Service).filter(|(name, service)| {
        published.as_ref() == Some(name) || (selects(name, service) && has_clients(&service["spec"]))
    }));
    found.sort_by_key(|(name, service)| {
        (published.as_ref() != Some(name), TYPES.iter().position(|one| *one == service_type(&service["spec"])))
    });
    found
}

fn service_type(spec: &Value) -> &str {
    spec["type"].as_str().unwrap_or("ClusterIP")
}

fn container_ports(nginx: &Nginx) -> impl Iterator<Item = &Value> {
    list(&nginx.pod_spec()["containers"]).iter().flat_map(|container| list(&container["ports"]))
}

/// Returns `http` or `https` if a port of a Service leads to that listener of ingress-nginx.
fn scheme(nginx: &Nginx, port: &Value) -> Option<&'static str> {
    let target = if port["targetPort"].is_null() { &port["port"] } else { &port["targetPort"] };
    let declared = container_ports(nginx).find(|declared| declared["name"] == *target);
    let target = declared.map_or(target, |declared| &declared["containerPort"]);
    let number = target.as_u64().map(|number| number.to_string());
    let leads_to = |(scheme, default): &(&str, &str)| {
        let listener = nginx.flags.get(&format!("--{scheme}-port")).map_or(*default, String::as_str);
        target == scheme || number.as_deref() == Some(listener)
    };
    if port["protocol"].as_str().is_some_and(|protocol| protocol != "TCP") {
        return None;
    }
    [("http", "80"), ("https", "443")].into_iter().find(leads_to).map(|(scheme, _)| scheme)
}

/// Returns a port of a Service as `PORT/PROTOCOL`.
fn stream(port: &Value) -> String {
    format!("{}/{}", port["port"], port["protocol"].as_str().unwrap_or("TCP"))
}

/// Returns the TCP and UDP services as `PORT/PROTOCOL`. The chart adds them to all of its Services.
fn stream_ports(inventory: &Inventory, nginx: &Nginx) -> BTreeSet<String> {
    let mut ports = BTreeSet::new();
    for (flag, protocol) in [("--tcp-services-configmap", "TCP"), ("--udp-services-configmap", "UDP")] {
        let data = nginx.flags.get(flag).and_then(|name| inventory.data(&named(name, "")?));
        ports.extend(data.unwrap_or_default().keys().map(|port| format!("{port}/{protocol}")));
    }
    ports
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || value == "" || *value == json!([]) || *value == json!({})
}

/// Returns why an annotation cannot be copied to another Service.
fn why_not_copied(name: &str, value: &str) -> Option<&'static str> {
    let name = name.to_ascii_lowercase();
    let words = Vec::from_iter(name.rsplit('/').next().unwrap_or_default().split(['-', '.', '_']));
    // Several load balancers can share a network or a certificate.
    let is_shared = words.iter().any(|word| ["subnet", "network", "certificate", "cert", "pool"].contains(word));
    let is_identity = IDENTITIES.split(' ').any(|word| words.last() == Some(&word));
    if name.starts_with("external-dns.") {
        Some("it would send clients to the new address at once; move it when you cut over")
    } else if is_identity && !is_shared && !["true", "false"].contains(&value) {
        Some(SIDE_BY_SIDE)
    } else if value.contains(HEALTH_PORT) {
        Some("the proxies do not listen on port 10254; use /readyz on port 9447")
    } else if value.contains("{{") {
        Some("it is a Helm template")
    } else {
        None
    }
}

/// Converts one Service.
struct Converter<'a> {
    /// One of [`TARGETS`].
    target: &'a str,
    name: &'a NamespacedName,
    values: Value,
    remarks: &'a mut Vec<Remark>,
}

impl Converter<'_> {
    fn same(&mut self, field: &[&str], message: &str) {
        self.remarks.push(Remark::new(Same, &format!("{}.{}", self.target, field.join(".")), message));
    }

    fn set(&mut self, field: &[&str], value: Value) {
        *field.iter().fold(&mut self.values, |parent, name| &mut parent[name]) = value;
        self.same(field, &format!("now in fleet.{}", self.target));
    }

    /// Reports a field that fails the migration until it is accepted or set in the values.
    fn open(&mut self, field: &[&str], why: &str) {
        let about = format!("{}.{}", self.target, field.join("."));
        let path = Vec::from_iter(["fleet"].into_iter().chain(self.target.split('.')).chain(field.iter().copied()));
        let remark = Remark::new(NeedsDecision, &about, format!("not converted from Service {}: {why}", self.name));
        self.remarks.push(remark.answered_by(&path));
    }

    fn spec(&mut self, spec: &Value) {
        let kind = service_type(spec);
        // The chart's defaults differ from those of Kubernetes.
        let mut fields = Map::from_iter([("type".to_owned(), kind.into())]);
        if kind != "ClusterIP" {
            fields.insert("externalTrafficPolicy".to_owned(), "Cluster".into());
        }
        let given = spec.as_object().into_iter().flatten().filter(|(_, value)| !is_empty(value));
        fields.extend(given.map(|(name, value)| (name.clone(), value.clone())));
        for (name, value) in fields {
            let field = &[name.as_str()];
            match name.as_str() {
                "ports" => {}
                "type" if !TYPES.contains(&kind) => self.open(field, "the chart has no such type"),
                "loadBalancerSourceRanges" | "loadBalancerClass" | "loadBalancerIP" if kind != "LoadBalancer" => {
                    self.same(field, "had no effect on this type of Service");
                }
                "loadBalancerSourceRanges" if value.is_array() => {
                    self.set(field, list(&value).iter().map(|range| text(range).trim()).collect());
                }
                "type" | "externalTrafficPolicy" | "loadBalancerClass" | "ipFamilies" | "ipFamilyPolicy" => {
                    self.set(field, value);
                }
                "loadBalancerIP" | "externalIPs" => self.open(field, SIDE_BY_SIDE),
                "selector" | "clusterIP" | "clusterIPs" | "healthCheckNodePort" => {
                    self.same(field, "the new Service gets its own");
                }
                "trafficDistribution" => self.same(field, "only a preference among the proxies"),
                "sessionAffinity" if value == "None" => self.same(field, "the default"),
                "internalTrafficPolicy" if value == "Cluster" => self.same(field, "the default"),
                "allocateLoadBalancerNodePorts" if value == true => self.same(field, "the default"),
                "publishNotReadyAddresses" if value == false => self.same(field, "the default"),
                _ => self.open(field, "the chart has no such value"),
            }
        }
    }

    fn ports(&mut self, nginx: &Nginx, spec: &Value, streams: &BTreeSet<String>) {
        let mut ports = Vec::from_iter(list(&spec["ports"]));
        for (name, number) in [("http", 80), ("https", 443)] {
            // Behind a load balancer that terminates TLS, both ports lead to `http`.
            let is_named = |port: &&Value| port["name"] == name || port["port"] == number;
            let is_other = |port: &&Value| ["http", "https"].contains(&text(&port["name"])) || port["port"] == 443;
            let at = ports.iter().position(|port| is_named(port) && scheme(nginx, port).is_some());
            let at = at.or_else(|| ports.iter().position(|port| !is_other(port) && scheme(nginx, port) == Some(name)));
            let Some(port) = at.map(|at| ports.remove(at)) else {
                self.open(&["ports", name], "it had no such port, and the chart always opens one");
                continue;
            };
            self.set(&["ports", name], port["port"].clone());
            self.set(&["targetPorts", name], scheme(nginx, port).into());
            // A load balancer finds its node ports itself.
            if service_type(spec) == "NodePort" && !is_empty(&port["nodePort"]) {
                self.open(&["nodePorts", name], SIDE_BY_SIDE);
            }
        }
        let others = BTreeSet::from_iter(ports.iter().map(|port| stream(port)));
        for port in others.difference(streams) {
            self.open(&["ports", port], "it leads neither to HTTP, HTTPS nor a TCP or UDP service of the same number");
        }
        for port in streams.difference(&others) {
            self.open(&["ports", port], "it did not expose this TCP or UDP service, but fleet.extraPorts does");
        }
        for port in ports.iter().filter(|port| service_type(spec) == "NodePort" && !is_empty(&port["nodePort"])) {
            self.open(&["nodePorts", &stream(port)], SIDE_BY_SIDE);
        }
    }

    /// Copies the labels and annotations, because any of them may be what keeps a load balancer private.
    fn metadata(&mut self, metadata: &Value) {
        for kind in ["labels", "annotations"] {
            for (name, value) in metadata[kind].as_object().into_iter().flatten() {
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                let is_legacy_label = ["app", "chart", "release", "heritage"].contains(&name.as_str());
                if is_legacy_label || BOOKKEEPING.iter().any(|prefix| name.starts_with(prefix)) {
                    continue;
                }
                match why_not_copied(name, &value) {
                    Some(why) if kind == "annotations" => self.open(&[kind, name], why),
                    _ => self.set(&[kind, name], value.into()),
                }
            }
        }
    }

    /// Reports what makes the chart reject its second Service.
    fn check_internal(&mut self, main: &Value) {
        let lacks = |values: &Value, field: &str| values[field].is_null();
        let kind = self.values["type"].clone();
        if kind == "LoadBalancer" && lacks(&self.values, "annotations") && lacks(&self.values, "loadBalancerClass") {
            self.open(&["annotations"], "the chart requires annotations or a class for a second load balancer");
        }
        let ranges = "loadBalancerSourceRanges";
        if kind != "ClusterIP" && !lacks(main, ranges) && lacks(&self.values, ranges) {
            self.open(&[ranges], "the chart requires them, because the first Service has them");
        }
    }
}
