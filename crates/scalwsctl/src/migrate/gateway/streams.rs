//! Converts the TCP and UDP services of ingress-nginx to ports of the fleet, Gateways and routes.

use serde_json::{Value, json};
use translate::objects::ProxySettings;
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::output::{GATEWAY_CLASS, manifest};
use crate::client::cluster::{list, text};
use crate::migrate::inventory::{Inventory, named};
use crate::migrate::nginx::Nginx;
use crate::migrate::plan::Plan;
use crate::migrate::report::{Compatibility, Remark};

/// The flag that names each ConfigMap, the protocol and the kind of route.
const PROTOCOLS: [(&str, &str, ObjectKind); 2] = [
    ("--tcp-services-configmap", "TCP", ObjectKind::TcpRoute),
    ("--udp-services-configmap", "UDP", ObjectKind::UdpRoute),
];

/// The TCP ports that a proxy pod of the chart already uses.
const RESERVED: [u16; 4] = [80, 443, 9446, 9447];
/// The chart's limit for `fleet.extraPorts`.
const PORTS_MAX: usize = 64;

/// One entry of a ConfigMap.
struct Stream {
    port: u16,
    service: NamespacedName,
    service_port: u16,
    /// Whether the backend expects a PROXY protocol header.
    sends_proxy_protocol: bool,
    /// What changes for clients, as the end of a remark.
    caveats: Vec<&'static str>,
}

/// Adds `fleet.extraPorts` and a remark for each port to `plan`, with a Gateway and a route. They are in the namespace
/// of the Service, so they need no ReferenceGrant.
pub(in crate::migrate) fn streams(inventory: &Inventory, nginx: &Nginx, plan: &mut Plan) {
    let settings: ProxySettings = serde_json::from_value(plan.values["fleet"]["settings"].clone()).unwrap_or_default();
    let mut ports = Vec::new();
    for (flag, protocol, kind) in PROTOCOLS {
        let Some(name) = nginx.flags.get(flag).filter(|name| !name.is_empty()) else { continue };
        let Some(data) = inventory.referenced_data(name) else {
            let message = format!("ConfigMap {name} is unavailable, so its ports are not converted");
            plan.settings.push(Remark::new(Compatibility::NeedsDecision, flag, message));
            continue;
        };
        for (key, value) in data {
            let stream = match parse(inventory, &settings, protocol, &key, &value) {
                Ok(_) if ports.len() == PORTS_MAX => Err(format!("a fleet has at most {PORTS_MAX} extra ports")),
                parsed => parsed,
            };
            plan.settings.push(match stream {
                Ok(stream) => {
                    ports.push(json!({ "port": stream.port, "protocol": protocol }));
                    plan.objects.extend(objects(&stream, protocol, kind));
                    let message = format!(
                        "port {key} becomes a Gateway and a {kind} in namespace {}, which --write writes; they need \
                         the Gateway API CRDs{}",
                        stream.service.namespace,
                        stream.caveats.concat()
                    );
                    Remark::new(Compatibility::Differs, flag, message)
                }
                Err(why) => Remark::new(Compatibility::Refused, flag, format!("port {key} is not served: {why}")),
            });
        }
    }
    if !ports.is_empty() {
        plan.values["fleet"]["extraPorts"] = ports.into();
    }
}

/// Parses `NAMESPACE/SERVICE:PORT[:PROXY[:PROXY]]`. The first flag expects a PROXY protocol header and the second
/// sends one; UDP ignores both.
fn parse(
    inventory: &Inventory,
    settings: &ProxySettings,
    protocol: &str,
    key: &str,
    value: &str,
) -> Result<Stream, String> {
    let is_tcp = protocol == "TCP";
    let port = key.parse().ok().filter(|port: &u16| *port > 0).ok_or("the key is not a port number")?;
    if is_tcp && RESERVED.contains(&port) {
        return Err("the proxies use it themselves; choose another port".to_owned());
    }
    let parts = Vec::from_iter(value.split(':'));
    let syntax = || format!("{value:?} is not NAMESPACE/SERVICE:PORT");
    let [service, service_port, flags @ ..] = &parts[..] else { return Err(syntax()) };
    let service = named(service, "").ok_or_else(syntax)?;
    let has_flag = |index: usize| is_tcp && flags.get(index).is_some_and(|flag| flag.eq_ignore_ascii_case("PROXY"));
    if has_flag(0) && settings.proxy_protocol_source_ranges.is_empty() {
        return Err(
            "it expects a PROXY protocol header; set fleet.settings.proxyProtocolSourceRanges, which applies to all \
             TCP ports"
                .to_owned(),
        );
    }
    if settings.global_auth.is_some() && !settings.tenancy.global_auth_opt_out.contains(&service.namespace) {
        return Err(format!(
            "globalAuth cannot be enforced on it; add {} to fleet.settings.tenancy.globalAuthOptOut",
            service.namespace
        ));
    }
    let object = inventory.get(&ObjectId::new(ObjectKind::Service, service.clone())).unwrap_or_default();
    let may_be_external = is_tcp && settings.tenancy.external_names.contains(&service.namespace);
    if object["spec"]["type"] == "ExternalName" && !may_be_external {
        return Err(format!("Service {service} has type ExternalName, which needs TCP and tenancy.externalNames"));
    }
    let by_name = || {
        let declared = list(&object["spec"]["ports"]).iter().find(|port| text(&port["name"]) == *service_port)?;
        u16::try_from(declared["port"].as_u64()?).ok()
    };
    let unknown =
        || format!("a route needs the number of port {service_port:?} of Service {service}; write it in the ConfigMap");
    let service_port = service_port.parse().ok().or_else(by_name).filter(|port| *port > 0).ok_or_else(unknown)?;
    let caveats = [
        (is_tcp && !has_flag(0) && !settings.proxy_protocol_source_ranges.is_empty()).then_some(
            "; the peers in proxyProtocolSourceRanges must now send a PROXY protocol header to this port too",
        ),
        settings.has_address_lists().then_some("; the fleet's allow and deny lists now apply to it"),
    ];
    Ok(Stream {
        port,
        service,
        service_port,
        sends_proxy_protocol: has_flag(1),
        caveats: caveats.into_iter().flatten().collect(),
    })
}

fn objects(stream: &Stream, protocol: &str, kind: ObjectKind) -> Vec<Value> {
    let listener = protocol.to_ascii_lowercase();
    let key = NamespacedName::new(&stream.service.namespace, format!("{listener}-{}", stream.port));
    let gateway = json!({
        "gatewayClassName": GATEWAY_CLASS,
        "listeners": [{ "name": listener, "port": stream.port, "protocol": protocol }],
    });
    let route = json!({
        "parentRefs": [{ "name": key.name, "sectionName": listener }],
        "rules": [{ "backendRefs": [{ "name": stream.service.name, "port": stream.service_port }] }],
    });
    let object = |kind, spec| manifest(&ObjectId::new(kind, key.clone()), spec);
    let mut objects = Vec::new();
    if stream.sends_proxy_protocol {
        let target = json!({ "group": gateway_types::GROUP, "kind": kind.as_str(), "name": key.name });
        objects.push(object(ObjectKind::RoutePolicy, json!({ "targetRefs": [target], "backendProxyProtocol": "V1" })));
    }
    objects.extend([object(ObjectKind::Gateway, gateway), object(kind, route)]);
    objects
}
