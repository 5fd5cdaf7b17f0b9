//! Finds Helm releases in the input: Flux HelmReleases, Argo CD Applications and values files.
//!
//! Their Ingresses exist only once the chart is rendered, so the report names each release with the command for that.
//! The values of the ingress-nginx chart are read directly.

use serde::Serialize;
use serde_json::{Value, json};

use crate::client::cluster::{list, text};

const CHART: &str = "ingress-nginx";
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
/// Keys that show that a map in the values describes an Ingress.
const INGRESS_KEYS: [&str; 5] = ["hosts", "host", "hostname", "className", "ingressClassName"];

/// A chart with its values.
#[derive(Default)]
pub(super) struct Release {
    /// `Kind/namespace/name`, or the path of a values file.
    pub(super) reference: String,
    /// The Helm release name, which charts put in the label `app.kubernetes.io/instance`.
    pub(super) name: String,
    namespace: String,
    chart: String,
    /// The repository and version arguments of `helm template`.
    source: Vec<String>,
    values: Value,
    /// A shell command that prints `values`.
    print_values: String,
    /// Whether more values come from other objects or files.
    pub(super) has_other_values: bool,
}

/// A release whose Ingresses were not examined.
#[derive(Debug, Serialize)]
pub(super) struct Unrendered {
    #[serde(rename = "ref")]
    pub(super) reference: String,
    /// The number of Ingresses that the inline values enable.
    pub(super) ingresses: usize,
    pub(super) has_other_values: bool,
    /// Renders the chart. Words in capitals are placeholders.
    pub(super) command: String,
}

/// Returns the releases that `document` of `file` defines. `documents` are searched for Flux sources.
pub(super) fn releases(file: &str, document: &Value, documents: &[(String, Value)]) -> Vec<Release> {
    let group = text(&document["apiVersion"]).split('/').next().unwrap_or_default();
    match (group, text(&document["kind"])) {
        ("helm.toolkit.fluxcd.io", "HelmRelease") => vec![flux(file, document, documents)],
        ("argoproj.io", "Application") => argo(file, document),
        ("", "") => vec![Release {
            reference: file.to_owned(),
            name: "RELEASE".to_owned(),
            namespace: "NAMESPACE".to_owned(),
            chart: "CHART".to_owned(),
            values: document.clone(),
            print_values: format!("cat {}", quoted(file)),
            ..Release::default()
        }],
        _ => Vec::new(),
    }
}

fn flux(file: &str, object: &Value, documents: &[(String, Value)]) -> Release {
    let spec = &object["spec"];
    let name = text(&object["metadata"]["name"]);
    let template = &spec["chart"]["spec"];
    let target = text(&spec["targetNamespace"]);
    let source = |wanted: &Value| {
        let is_wanted = |it: &&Value| it["kind"] == wanted["kind"] && it["metadata"]["name"] == wanted["name"];
        documents.iter().map(|(_, document)| document).find(is_wanted).map_or(&Value::Null, |it| &it["spec"])
    };
    let (chart, source) = if spec["chartRef"].is_object() {
        let oci = source(&spec["chartRef"]);
        let unknown = format!("oci://REPOSITORY/{}", text(&spec["chartRef"]["name"]));
        chart_arguments(public_url(&oci["url"]).unwrap_or(&unknown), None, text(&oci["ref"]["tag"]))
    } else {
        let url = public_url(&source(&template["sourceRef"])["url"]).unwrap_or("REPOSITORY");
        let is_path = template["sourceRef"]["kind"] == "GitRepository";
        chart_arguments(text(&template["chart"]), (!is_path).then_some(url), text(&template["version"]))
    };
    let default_name = if target.is_empty() { name.to_owned() } else { format!("{target}-{name}") };
    Release {
        reference: reference(object),
        name: spec["releaseName"].as_str().map_or(default_name, str::to_owned),
        namespace: spec["targetNamespace"].as_str().unwrap_or(namespace(object)).to_owned(),
        chart,
        source,
        values: spec["values"].clone(),
        print_values: yq(file, object, ".spec.values"),
        has_other_values: !list(&spec["valuesFrom"]).is_empty() || !list(&template["valuesFiles"]).is_empty(),
    }
}

fn argo(file: &str, object: &Value) -> Vec<Release> {
    let spec = &object["spec"];
    let several = list(&spec["sources"]).iter().enumerate().map(|(i, it)| (format!(".spec.sources[{i}]"), it));
    let sources = [(".spec.source".to_owned(), &spec["source"])].into_iter().chain(several);
    let charts = sources.filter(|(_, source)| source["chart"].is_string() || source["helm"].is_object());
    let release = |(path, source): (String, &Value)| {
        let helm = &source["helm"];
        let parsed = manifests::values(text(&helm["values"]).as_bytes()).into_iter().flatten().next();
        let (field, values) = match &helm["valuesObject"] {
            Value::Null => ("values", parsed.unwrap_or_default()),
            values => ("valuesObject", values.clone()),
        };
        let url = public_url(&source["repoURL"]).unwrap_or("REPOSITORY");
        // Argo CD writes OCI registries without a scheme.
        let url = if url.contains("://") || url == "REPOSITORY" { url.to_owned() } else { format!("oci://{url}") };
        let (chart, arguments) = match source["chart"].as_str() {
            Some(chart) => chart_arguments(chart, Some(&url), text(&source["targetRevision"])),
            None => chart_arguments(text(&source["path"]), None, ""),
        };
        Release {
            reference: reference(object),
            name: helm["releaseName"].as_str().unwrap_or(text(&object["metadata"]["name"])).to_owned(),
            namespace: spec["destination"]["namespace"].as_str().unwrap_or("default").to_owned(),
            chart,
            source: arguments,
            values,
            print_values: yq(file, object, &format!("{path}.helm.{field}")),
            has_other_values: !list(&helm["valueFiles"]).is_empty() || !list(&helm["parameters"]).is_empty(),
        }
    };
    charts.map(release).collect()
}

/// Returns the chart argument of `helm template` and the flags that locate it.
fn chart_arguments(chart: &str, repository: Option<&str>, version: &str) -> (String, Vec<String>) {
    let (chart, mut flags) = match repository {
        Some(url) if url.starts_with("oci://") => (format!("{}/{chart}", url.trim_end_matches('/')), Vec::new()),
        Some(url) => (chart.to_owned(), vec!["--repo", url]),
        None => (chart.to_owned(), Vec::new()),
    };
    if !version.is_empty() {
        flags.extend(["--version", version]);
    }
    (chart, flags.into_iter().map(str::to_owned).collect())
}

/// Returns a URL unless it has credentials.
fn public_url(url: &Value) -> Option<&str> {
    url.as_str().filter(|url| !url.contains(['@', '?']))
}

fn namespace(object: &Value) -> &str {
    object["metadata"]["namespace"].as_str().unwrap_or("default")
}

fn reference(object: &Value) -> String {
    format!("{}/{}/{}", text(&object["kind"]), namespace(object), text(&object["metadata"]["name"]))
}

fn yq(file: &str, object: &Value, path: &str) -> String {
    let filter =
        format!("select(.kind == {} and .metadata.name == {}) | {path}", object["kind"], object["metadata"]["name"]);
    format!("yq -r {} {}", quoted(&filter), quoted(file))
}

/// Quotes a word for a POSIX shell. The user runs these commands, and the words come from untrusted manifests.
pub(super) fn quoted(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:".contains(c)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

impl Release {
    /// Returns the class of each Ingress that the values enable. Charts have no common schema, so this is an estimate.
    pub(super) fn ingress_classes(&self) -> Vec<Option<&str>> {
        let mut found = Vec::new();
        find_ingresses(&self.values, false, &mut found);
        found
    }

    pub(super) fn unrendered(&self, ingresses: usize) -> Unrendered {
        let words = [&self.name, &self.chart].into_iter().chain(&self.source).map(|word| quoted(word));
        let helm = format!("helm template {} --namespace {}", Vec::from_iter(words).join(" "), quoted(&self.namespace));
        let command = if self.values.is_null() { helm } else { format!("{} | {helm} --values -", self.print_values) };
        Unrendered { reference: self.reference.clone(), ingresses, has_other_values: self.has_other_values, command }
    }

    pub(super) fn is_ingress_nginx(&self) -> bool {
        self.chart.rsplit('/').next() == Some(CHART)
    }

    /// Returns the objects of the ingress-nginx chart that `migrate` reads: the workload with its flags, the
    /// IngressClass, the Services and the ConfigMaps.
    pub(super) fn ingress_nginx_objects(&self) -> Vec<Value> {
        let values = &self.values;
        let controller = &self.values["controller"];
        let namespace = &self.namespace;
        let default_name = if self.name.contains(CHART) { self.name.clone() } else { format!("{}-{CHART}", self.name) };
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
        let labels = json!({ "app.kubernetes.io/instance": self.name });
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
            objects.push(
                json!({ "kind": "IngressClass", "metadata": metadata, "spec": { "controller": controller_class } }),
            );
        }
        objects
    }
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

/// Adds the class of each Ingress in `values`. `in_ingress` is set for a key such as `ingress` and for its children,
/// because some charts have a map of Ingresses there.
fn find_ingresses<'a>(values: &'a Value, in_ingress: bool, found: &mut Vec<Option<&'a str>>) {
    let class = |at: &'a Value, annotations: &'a Value| {
        let names = [&at["className"], &at["ingressClassName"], &annotations["kubernetes.io/ingress.class"]];
        names.into_iter().filter_map(Value::as_str).find(|name| !name.is_empty())
    };
    match values {
        Value::Array(items) => items.iter().for_each(|item| find_ingresses(item, in_ingress, found)),
        Value::Object(_) if values["enabled"] == false => {}
        Value::Object(_) if values["kind"] == "Ingress" => {
            found.push(class(&values["spec"], &values["metadata"]["annotations"]))
        }
        Value::Object(map) => {
            let before = found.len();
            if in_ingress && INGRESS_KEYS.iter().any(|key| map.contains_key(*key)) {
                found.push(class(values, &values["annotations"]));
                return;
            }
            for (key, value) in map {
                let key = key.to_ascii_lowercase();
                let is_ingress = key.ends_with("ingress") || key.ends_with("ingresses");
                let is_entry = in_ingress && INGRESS_KEYS.iter().any(|key| value.get(key).is_some());
                find_ingresses(value, is_ingress || is_entry, found);
            }
            if in_ingress && values["enabled"] == true && found.len() == before {
                found.push(class(values, &values["annotations"]));
            }
        }
        _ => {}
    }
}
