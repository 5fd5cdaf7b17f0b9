//! This module expands a story's short notation into manifests.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::objects::{self, object, split};
use crate::ingress::fixture::pods::{POD_NETWORKS, POD_PORT};

/// The merged changes of the steps so far.
pub(super) struct Manifests(Value);

#[derive(Deserialize)]
struct Ingress {
    at: Option<String>,
    to: Option<String>,
    default: Option<String>,
    #[serde(default)]
    tls: bool,
    #[serde(default)]
    classless: bool,
    created: Option<usize>,
    copies: Option<usize>,
    /// Merged into the manifest.
    with: Option<Value>,
    /// A misspelled key causes an unexpected warning, which fails the story.
    #[serde(flatten)]
    annotations: BTreeMap<String, Value>,
}

impl Manifests {
    pub(super) fn new() -> Manifests {
        let users = json!({"auth": "ann:{SHA}X8fji//gDKRq3YkUVGSi6vdZ1cI="});
        // Stories name the pods of authentication services and mirrors by their addresses.
        // The stories share a controller, and use the same hosts from different namespaces.
        let fleet = json!({"tenancy": {"subrequestTargets": POD_NETWORKS, "hostReservationSeconds": 0}});
        Manifests(json!({"fleet": fleet, "secrets": {"users": users, "ca": {"ca.crt": "<certificate ca>"}}}))
    }

    pub(super) fn with(&self, change: &Value) -> Manifests {
        let mut state = self.0.clone();
        merge(&mut state, change);
        Manifests(state)
    }

    /// The manifests, maybe without one annotation.
    pub(super) fn objects(&self, fixture: &IngressFixture, without: Option<&str>) -> Result<Vec<Value>> {
        let message: Value = serde_json::from_str(&filled(&self.0.to_string(), fixture)?)?;
        let mut all = vec![objects::fleet(json!({"settings": message["fleet"]}))];
        let mut state = json!({});
        for (age, (name, short)) in named(&message["ingresses"]).into_iter().enumerate() {
            let mut ingress = Ingress::deserialize(short).with_context(|| format!("Ingress {name}"))?;
            ingress.annotations.retain(|name, _| Some(name.as_str()) != without);
            all.extend((0..ingress.copies.unwrap_or(1)).map(|copy| ingress.manifest(name, age, copy, &mut state)));
        }
        merge(&mut state, &message);
        for (name, pods) in named(&state["services"]) {
            all.extend(objects::service(&fixture.pods, name, &Vec::<String>::deserialize(pods)?));
        }
        for (name, data) in named(&state["secrets"]) {
            all.push(secret(name, data, fixture)?);
        }
        all.extend(
            named(&state["configMaps"])
                .iter()
                .map(|(name, data)| object("v1", "ConfigMap", name, json!({"data": data}))),
        );
        all.extend(named(&state["objects"]).into_values().cloned());
        Ok(all)
    }
}

impl Ingress {
    /// The Services and the Secret that it names are added to `implied`.
    fn manifest(&self, name: &str, age: usize, copy: usize, implied: &mut Value) -> Value {
        let (own, mut hosts) = (split(name).1, BTreeSet::new());
        let service = self.to.as_deref().unwrap_or(own);
        for service in self.default.as_deref().into_iter().chain([service]) {
            implied["services"][format!("{}{service}", &name[..name.len() - own.len()])] = json!([service]);
        }
        let (places, mut rules) =
            (self.at.as_deref().unwrap_or("h.test/").replace("<n>", &copy.to_string()), Vec::new());
        for place in places.split_terminator(" + ") {
            let (path_type, place) = match place.split_at(1) {
                ("=", rest) => ("Exact", rest),
                ("~", rest) => ("ImplementationSpecific", rest),
                _ => ("Prefix", place),
            };
            let (host, path) = place.split_at(place.find('/').unwrap_or(place.len()));
            hosts.insert(host);
            rules.push(if path.is_empty() {
                json!({"host": host})
            } else {
                objects::rule(host, path, path_type, service)
            });
        }
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let annotations = self.annotations.iter().map(|(name, value)| (name, text(value)));
        let numbered = if copy == 0 { name.to_owned() } else { format!("{name}-{copy}") };
        let mut manifest = objects::ingress(&numbered, self.created.unwrap_or(10 + age), annotations, &rules);
        if let Some(service) = &self.default {
            manifest["spec"]["defaultBackend"] = objects::backend(service);
        }
        if self.classless {
            manifest["spec"]["ingressClassName"].take();
        }
        if self.tls {
            manifest["spec"]["tls"] = json!([{"hosts": hosts, "secretName": own}]);
            implied["secrets"][name] = json!(hosts);
        }
        self.with.iter().for_each(|change| merge(&mut manifest, change));
        manifest
    }
}

/// Builds a Secret from its data or from a certificate's hosts. A `CN=` entry overrides the common name.
fn secret(name: &str, data: &Value, fixture: &IngressFixture) -> Result<Value> {
    let Ok(mut hosts) = Vec::<&str>::deserialize(data) else {
        return Ok(object("v1", "Secret", name, json!({"stringData": data})));
    };
    let common_name = hosts.iter().find_map(|host| host.strip_prefix("CN=")).unwrap_or(split(name).1);
    hosts.retain(|host| !host.starts_with("CN="));
    Ok(objects::tls_secret(name, &*fixture.certificates.issue(common_name, &hosts, Some("ca"))?))
}

/// Returns the entries that are not marked `missing`.
fn named(map: &Value) -> BTreeMap<&String, &Value> {
    map.as_object().into_iter().flatten().filter(|(_, value)| *value != "missing").collect()
}

/// JSON Merge Patch (RFC 7396).
fn merge(target: &mut Value, change: &Value) {
    let Some(changes) = change.as_object() else { return target.clone_from(change) };
    let mut fields = target.as_object_mut().map(std::mem::take).unwrap_or_default();
    for (name, change) in changes {
        if change.is_null() {
            fields.remove(name);
        } else {
            merge(fields.entry(name).or_insert(Value::Null), change);
        }
    }
    *target = Value::Object(fields);
}

/// JSON with everything in angle brackets replaced.
fn filled(mut json: &str, fixture: &IngressFixture) -> Result<String> {
    let mut out = String::new();
    while let Some((before, rest)) = json.split_once('<') {
        let (inner, after) = rest.split_once('>').context("a '<' is not closed")?;
        let text = match inner.split_once(' ') {
            None if inner == "n" => "<n>".to_owned(),
            None => format!("{}:{POD_PORT}", fixture.pods.address(inner)),
            Some(("address", pod)) => fixture.pods.address(pod).to_string(),
            Some(("certificate", name)) => fixture.certificates.named(name)?.chain.clone(),
            Some(("key", name)) => fixture.certificates.named(name)?.key.serialize_pem(),
            Some(("revocation", name)) => fixture.certificates.revocation(name, 4000)?,
            Some(("expired-revocation", name)) => fixture.certificates.revocation(name, 2021)?,
            Some((count, "letters")) => "x".repeat(count.parse()?),
            Some((count, "networks")) => {
                let networks = (0..count.parse()?).map(|n: u32| format!("10.{}.{}.0/25", 100 + n / 250, n % 250));
                networks.collect::<Vec<_>>().join(",")
            }
            Some(_) => bail!("<{inner}> stands for nothing"),
        };
        out.extend([before, &text.replace('\n', "\\n")]);
        json = after;
    }
    Ok(out + json)
}
