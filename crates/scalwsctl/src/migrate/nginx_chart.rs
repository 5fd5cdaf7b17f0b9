//! Derives the objects of the ingress-nginx chart from the values of its release.

use serde_json::{Value, json};

use crate::client::cluster::text;
use crate::repository::helm::{CHART, Release};

/// The boolean values of `controller` that become flags.
const SWITCHES: [(&str, &str); 4] = [
    ("watchIngressWithoutClass", "--watch-ingress-without-class"),
    ("ingressClassByName", "--ingress-class-by-name"),
    ("reportNodeInternalIp", "--report-node-internal-ip-address"),
    ("enableTopologyAwareRouting", "--enable-topology-aware-routing"),
];
/// The values of `controller.service` that are not fields of the Service's spec.
const NOT_IN_SPEC: &str =
    "enabled external internal annotations labels enableHttp enableHttps targetPorts nodePorts appProtocol";

/// Returns the objects of the ingress-nginx chart that `migrate` reads: the workload with its flags, the
/// IngressClass, the Services and the ConfigMaps.
pub(super) fn objects(release: &Release) -> Vec<Value> {
    let values = &release.values;
    let controller = &release.values["controller"];
    let namespace = &release.namespace;
    let default_name =
        if release.name.contains(CHART) { release.name.clone() } else { format!("{}-{CHART}", release.name) };
    let name = values["fullnameOverride"].as_str().filter(|name| !name.is_empty()).unwrap_or(&default_name);
    let metadata = |suffix: &str| json!({ "namespace": namespace, "name": format!("{name}-{suffix}") });
    let config_map =
        |suffix: &str, data: &Value| json!({ "kind": "ConfigMap", "metadata": metadata(suffix), "data": data });
    let is_set = |map: &Value| map.as_object().is_some_and(|map| !map.is_empty());
    let class = &controller["ingressClassResource"];
    let controller_class = class["controllerValue"].as_str().unwrap_or("k8s.io/ingress-nginx");
    let mut args = vec![
        "/nginx-ingress-controller".to_owned(),
        format!("--configmap={namespace}/{name}-controller"),
        format!("--controller-class={controller_class}"),
        format!("--ingress-class={}", controller["ingressClass"].as_str().unwrap_or("nginx")),
    ];
    for (field, flag) in SWITCHES {
        if controller[field] == true {
            args.push(format!("{flag}=true"));
        }
    }
    let scope = &controller["scope"];
    if scope["enabled"] == true {
        let watched = scope["namespace"].as_str().filter(|name| !name.is_empty());
        args.push(format!("--watch-namespace={}", watched.unwrap_or(namespace)));
    } else {
        args.push(format!("--watch-namespace-selector={}", text(&scope["namespaceSelector"])));
    }
    if values["defaultBackend"]["enabled"] == true {
        args.push(format!("--default-backend-service={namespace}/{name}-defaultbackend"));
    }
    let mut objects = Vec::new();
    for protocol in ["tcp", "udp"].into_iter().filter(|protocol| is_set(&values[protocol])) {
        args.push(format!("--{protocol}-services-configmap={namespace}/{name}-{protocol}"));
        objects.push(config_map(protocol, &values[protocol]));
    }
    args.extend(controller["extraArgs"].as_object().into_iter().flatten().map(|(flag, value)| match value {
        Value::Null => format!("--{flag}"),
        Value::String(value) if value.is_empty() => format!("--{flag}"),
        Value::String(value) => format!("--{flag}={value}"),
        value => format!("--{flag}={value}"),
    }));
    let mut data = controller["config"].as_object().cloned().unwrap_or_default();
    if controller["allowSnippetAnnotations"] == true {
        data.insert("allow-snippet-annotations".to_owned(), true.into());
    }
    for (field, key, suffix) in [
        ("addHeaders", "add-headers", "custom-add-headers"),
        ("proxySetHeaders", "proxy-set-headers", "custom-proxy-headers"),
    ] {
        if is_set(&controller[field]) {
            data.insert(key.to_owned(), format!("{namespace}/{name}-{suffix}").into());
            objects.push(config_map(suffix, &controller[field]));
        }
    }
    objects.push(config_map("controller", &data.into()));
    let labels = json!({ "app.kubernetes.io/instance": release.name });
    let ports = json!([{ "hostPort": (controller["hostPort"]["enabled"] == true).then_some(80) }]);
    let pod = json!({ "hostNetwork": controller["hostNetwork"], "containers": [{ "args": args, "ports": ports }] });
    let spec = json!({ "template": { "metadata": { "labels": labels }, "spec": pod } });
    let main = &controller["service"];
    let has_internal = main["internal"]["enabled"] == true && is_set(&main["internal"]["annotations"]);
    for (suffix, own, is_enabled) in [
        ("controller", main, main["external"]["enabled"] != false),
        ("controller-internal", &main["internal"], has_internal),
    ] {
        if is_enabled && main["enabled"] != false {
            objects.push(service(values, own, metadata(suffix), &labels));
        }
    }
    objects.push(json!({ "kind": "Deployment", "metadata": metadata("controller"), "spec": spec }));
    if class["enabled"] != false {
        let annotations =
            json!({ "ingressclass.kubernetes.io/is-default-class": (class["default"] == true).to_string() });
        let metadata = json!({ "name": class["name"].as_str().unwrap_or("nginx"), "annotations": annotations });
        objects
            .push(json!({ "kind": "IngressClass", "metadata": metadata, "spec": { "controller": controller_class } }));
    }
    objects
}

/// Returns the Service that the ingress-nginx chart makes of `own`, which is `controller.service` or its `internal`.
fn service(values: &Value, own: &Value, mut metadata: Value, selector: &Value) -> Value {
    let main = &values["controller"]["service"];
    let inherited = |pointer: &str, default: Value| {
        let mut given = [own, main].into_iter().filter_map(|values| values.pointer(pointer));
        given.find(|value| !value.is_null() && *value != "").cloned().unwrap_or(default)
    };
    let mut ports = Vec::new();
    for (name, switch, number) in [("http", "enableHttp", 80), ("https", "enableHttps", 443)] {
        if main[switch] != false {
            ports.push(json!({
                "name": name, "port": inherited(&format!("/ports/{name}"), number.into()),
                "targetPort": inherited(&format!("/targetPorts/{name}"), name.into()), "nodePort": own["nodePorts"][name],
            }));
        }
    }
    for (field, protocol) in [("tcp", "TCP"), ("udp", "UDP")] {
        for port in values[field].as_object().into_iter().flat_map(|ports| ports.keys()) {
            let node_port = &own["nodePorts"][field][port];
            ports.push(json!({ "port": port.parse::<u16>().ok(), "protocol": protocol, "nodePort": node_port }));
        }
    }
    // The other values have the names of the fields of a Service, and an unknown one is reported as such.
    let mut spec = own.as_object().cloned().unwrap_or_default();
    spec.retain(|name, _| !NOT_IN_SPEC.split(' ').any(|other| other == name));
    spec.insert("type".to_owned(), inherited("/type", "LoadBalancer".into()));
    spec.insert("ports".to_owned(), ports.into());
    spec.insert("selector".to_owned(), selector.clone());
    let own_labels = if own["external"].is_object() { &own["external"]["labels"] } else { &own["labels"] };
    let labels = [&main["labels"], own_labels].into_iter().filter_map(Value::as_object).flatten();
    metadata["labels"] = labels.map(|(name, value)| (name.clone(), value.clone())).collect();
    metadata["annotations"] = own["annotations"].clone();
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })
}
