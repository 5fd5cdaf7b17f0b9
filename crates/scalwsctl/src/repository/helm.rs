//! Finds Helm releases in the input: Flux HelmReleases, Argo CD Applications and values files.
//!
//! Their Ingresses exist only once the chart is rendered, so the report names each release with the command for that.

use std::collections::BTreeMap;
use std::path::Path;

use manifests::{Packed, display_path};
use serde_json::Value;

use super::kinds;
use super::layout::is_kustomization;
use super::shell::{directory_argument, quoted};
use crate::client::cluster::{list, text};

pub(crate) const CHART: &str = "ingress-nginx";
/// Keys that show that a map in the values describes an Ingress.
const INGRESS_KEYS: [&str; 5] = ["hosts", "host", "hostname", "className", "ingressClassName"];

/// A chart with its values.
#[derive(Default)]
pub(crate) struct Release {
    /// `Kind/namespace/name`, or the path of a values file.
    pub(crate) reference: String,
    /// The Helm release name, which charts put in the label `app.kubernetes.io/instance`.
    pub(crate) name: String,
    pub(crate) namespace: String,
    chart: String,
    /// The repository and version arguments of `helm template`.
    source: Vec<String>,
    pub(crate) values: Value,
    /// A shell command that prints `values`.
    print_values: String,
    is_values_file: bool,
    /// Whether more values come from other objects or files.
    pub(crate) has_other_values: bool,
}

/// The documents that a HelmRelease may name as its source, by [`source_key`].
pub(super) struct Sources<'a>(BTreeMap<String, &'a Packed>);

impl<'a> Sources<'a> {
    pub(super) fn of(documents: impl Iterator<Item = &'a Packed>) -> Sources<'a> {
        let mut sources = BTreeMap::new();
        for packed in documents {
            let document = packed.value();
            sources.entry(source_key(&document["kind"], &document["metadata"]["name"])).or_insert(packed);
        }
        Sources(sources)
    }

    /// Returns the source that `reference` names, or null.
    fn get(&self, reference: &Value) -> Value {
        self.0.get(&source_key(&reference["kind"], &reference["name"])).map_or(Value::Null, |packed| packed.value())
    }
}

/// Leaves out the namespace, which a kustomization often sets.
fn source_key(kind: &Value, name: &Value) -> String {
    format!("{kind}/{name}")
}

/// Returns the releases that `document` of `file` defines. `chart` is the chart that the file is in.
pub(super) fn releases(file: &Path, chart: Option<&Path>, document: &Value, sources: &Sources<'_>) -> Vec<Release> {
    let may_be_values = !super::is_manifest(document) && !is_kustomization(file);
    let file = &display_path(file);
    let group = text(&document["apiVersion"]).split('/').next().unwrap_or_default();
    match (group, text(&document["kind"])) {
        ("helm.toolkit.fluxcd.io", "HelmRelease") => vec![flux(file, document, sources)],
        ("argoproj.io", "Application") => argo(file, document),
        _ if may_be_values => vec![Release {
            reference: file.clone(),
            name: "RELEASE".to_owned(),
            namespace: "NAMESPACE".to_owned(),
            chart: chart.map_or("CHART".to_owned(), directory_argument),
            is_values_file: true,
            values: document.clone(),
            print_values: format!("cat {}", quoted(file)),
            ..Release::default()
        }],
        _ => Vec::new(),
    }
}

fn flux(file: &str, object: &Value, sources: &Sources<'_>) -> Release {
    let spec = &object["spec"];
    let name = text(&object["metadata"]["name"]);
    let template = &spec["chart"]["spec"];
    let target = text(&spec["targetNamespace"]);
    let (chart, source) = if spec["chartRef"].is_object() {
        let oci = &sources.get(&spec["chartRef"])["spec"];
        let unknown = format!("oci://REPOSITORY/{}", text(&spec["chartRef"]["name"]));
        chart_arguments(public_url(&oci["url"]).unwrap_or(&unknown), None, text(&oci["ref"]["tag"]))
    } else {
        let repository = sources.get(&template["sourceRef"]);
        let url = public_url(&repository["spec"]["url"]).unwrap_or("REPOSITORY");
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
        is_values_file: false,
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
            is_values_file: false,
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

impl Release {
    /// Returns the class of each Ingress that the values enable. Charts have no common schema, so this is an estimate.
    pub(crate) fn ingress_classes(&self) -> Vec<Option<&str>> {
        let mut found = Vec::new();
        find_ingresses(&self.values, false, &mut found);
        found
    }

    /// Returns whether the values enable an Ingress, route or policy. This too is an estimate.
    pub(crate) fn has_routes(&self) -> bool {
        has_routes(&self.values)
    }

    /// Returns the command that renders the chart. Words in capitals are placeholders.
    pub(crate) fn command(&self) -> String {
        let words = [&self.name, &self.chart].into_iter().chain(&self.source).map(|word| quoted(word));
        let helm = format!("helm template {} --namespace {}", Vec::from_iter(words).join(" "), quoted(&self.namespace));
        if self.values.is_null() { helm } else { format!("{} | {helm} --values -", self.print_values) }
    }

    /// Returns whether this is the ingress-nginx chart itself. A local chart of that name usually wraps it, and has its
    /// values one level down.
    pub(crate) fn is_ingress_nginx(&self) -> bool {
        !self.is_values_file && self.chart.rsplit('/').next() == Some(CHART) && self.values.get(CHART).is_none()
    }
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
        // Charts take additional manifests as text.
        Value::String(yaml) => found.extend(kinds::written_in(yaml).filter(|kind| kind == "Ingress").map(|_| None)),
        Value::Object(_) if values["enabled"] == false => {}
        // The backend of an Ingress is never a URL, but that of a tunnel is.
        Value::Object(_) if text(&values["service"]).contains(':') => {}
        Value::Object(_) if values["kind"] == "Ingress" && values["spec"].is_object() => {
            found.push(class(&values["spec"], &values["metadata"]["annotations"]));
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

fn has_routes(values: &Value) -> bool {
    let mut ingresses = Vec::new();
    find_ingresses(values, false, &mut ingresses);
    !ingresses.is_empty() || any_map(values, &is_route_or_policy)
}

/// Returns whether a map in the values describes a route or policy, or has a field that does.
fn is_route_or_policy(map: &Value) -> bool {
    let is_manifest = map["spec"].is_object() && kinds::affects_routing(text(&map["kind"]));
    if is_manifest || !list(&map["parentRefs"]).is_empty() {
        return true;
    }

    let has_manifest = |field: &Value| kinds::written_in(text(field)).any(|kind| kinds::affects_routing(&kind));
    map.as_object().into_iter().flatten().any(|(key, field)| {
        let is_enabled_route = key.to_ascii_lowercase().ends_with("route") && field["enabled"] == true;
        is_enabled_route || has_manifest(field) || list(field).iter().any(has_manifest)
    })
}

/// Returns whether an object that installs charts or generates objects has an Ingress or route in it.
pub(super) fn generates_routes(document: &Value) -> bool {
    let generators = ["ApplicationSet", "HelmChart", "HelmChartConfig", "ResourceSet"];
    let is_generator = generators.contains(&text(&document["kind"])) || document["helmCharts"].is_array();
    is_generator && (has_routes(document) || embedded_values(document).iter().any(has_routes))
}

/// Returns whether a document has settings for the ingress-nginx chart at any depth, as the values of a wrapper chart do.
pub(super) fn has_nginx_values(document: &Value) -> bool {
    let is_set = |map: &Value| map.as_object().is_some_and(|map| !map.is_empty());
    let is_nginx = |map: &Value| {
        let controller = &map["controller"];
        is_set(&map[CHART]["controller"])
            || ["config", "ingressClassResource", "extraArgs"].iter().any(|field| is_set(&controller[field]))
            || !list(&controller["service"]["loadBalancerSourceRanges"]).is_empty()
    };
    any_map(document, &is_nginx) || embedded_values(document).iter().any(|values| any_map(values, &is_nginx))
}

/// Parses the values that an object has as text, in a field such as `valuesContent` or `values.yaml`.
fn embedded_values(value: &Value) -> Vec<Value> {
    let of_field = |(key, field): (&String, &Value)| match field {
        Value::String(yaml) if key.starts_with("values") => {
            manifests::values(yaml.as_bytes()).into_iter().flatten().collect()
        }
        _ => embedded_values(field),
    };
    match value {
        Value::Array(items) => items.iter().flat_map(embedded_values).collect(),
        Value::Object(map) => map.iter().flat_map(of_field).collect(),
        _ => Vec::new(),
    }
}

/// Returns whether `holds` accepts any enabled map in `value`.
fn any_map(value: &Value, holds: &dyn Fn(&Value) -> bool) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|item| any_map(item, holds)),
        Value::Object(map) => value["enabled"] != false && (holds(value) || map.values().any(|it| any_map(it, holds))),
        _ => false,
    }
}
