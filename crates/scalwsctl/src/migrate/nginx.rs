//! Finds an ingress-nginx installation with its flags, ConfigMap, classes and Ingresses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use translate::{DecodeError, NamespacedName, Object, ObjectId, ObjectKind};

use super::ingress::NginxIngress;
use super::inventory::{Inventory, named};
use super::plan::Plan;
use super::report::Unrendered;
use super::typed_keys::{self, Reading, parse_bool};
use crate::cli::{MigrateArguments, reference};
use crate::client::cluster::{list, text};
use crate::repository::variables::{Names, has_variable};
use crate::repository::{Cause, Unchecked};

/// The `app.kubernetes.io/name` labels of the upstream, RKE2 and Bitnami charts.
pub(super) const NAMES: [&str; 3] = ["ingress-nginx", "rke2-ingress-nginx", "nginx-ingress-controller"];

/// The arguments do not select exactly one cluster and installation.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct AmbiguousTarget(pub(super) String);

/// An ingress-nginx installation.
pub(super) struct Nginx {
    /// The controller's flags, including dashes; empty if its workload was not found.
    pub(super) flags: BTreeMap<String, String>,
    /// The Deployment or DaemonSet, if it was found.
    pub(super) workload: Option<(NamespacedName, Value)>,
    /// Further workloads with the same classes and ConfigMap. Their flags and Services are not read.
    pub(super) other_workloads: Vec<NamespacedName>,
    pub(super) config_map: Option<NamespacedName>,
    pub(super) classes: BTreeSet<String>,
}

/// The Ingresses of an inventory, split by whether they belong to the installation.
#[derive(Default)]
pub(super) struct Ingresses {
    pub(super) selected: Vec<NginxIngress>,
    /// Ingresses that an API server would reject, with the reason.
    pub(super) invalid: Vec<(NamespacedName, String)>,
    /// The number of Ingresses in each other class.
    pub(super) left_out: BTreeMap<String, usize>,
}

impl Nginx {
    /// Fails if several installations match: one is often internal, and a shared fleet would expose it.
    pub(super) fn find(inventory: &Inventory, arguments: &MigrateArguments) -> Result<Nginx, AmbiguousTarget> {
        let mut found = Vec::from_iter(inventory.workloads().filter_map(|(name, workload)| {
            let nginx = Nginx::with(flags(&name.namespace, &workload)?, inventory);
            Some(Nginx { workload: Some((name.clone(), workload)), ..nginx })
        }));
        if found.is_empty() {
            let maps =
                inventory.all(ObjectKind::ConfigMap).filter(|(name, object)| is_main_config_map(&name.name, object));
            found.extend(
                maps.map(|(name, _)| Nginx {
                    config_map: Some(name.clone()),
                    ..Nginx::with(BTreeMap::new(), inventory)
                }),
            );
        }
        found.retain(|nginx| nginx.is_selected(arguments));
        let choices: BTreeSet<String> = found.iter().map(Nginx::selector_flags).collect();
        if choices.len() > 1 {
            let choices = Vec::from_iter(choices).join(", or ");
            return Err(AmbiguousTarget(format!(
                "found several installations of ingress-nginx, each needing its own fleet; select one: {choices}"
            )));
        }
        let mut nginx = found.pop().unwrap_or_else(|| Nginx::with(BTreeMap::new(), inventory));
        nginx.other_workloads = found.into_iter().filter_map(|other| Some(other.workload?.0)).collect();
        nginx.config_map = arguments.configmap.clone().or(nginx.config_map);
        if !arguments.class.is_empty() {
            nginx.classes = arguments.class.iter().cloned().collect();
        }
        Ok(nginx)
    }

    fn with(flags: BTreeMap<String, String>, inventory: &Inventory) -> Nginx {
        let flag = |name: &str, default: &'static str| flags.get(name).map_or(default, String::as_str);
        let controller = flag("--controller-class", "k8s.io/ingress-nginx");
        let classes =
            inventory.all(ObjectKind::IngressClass).filter(|(_, class)| class["spec"]["controller"] == controller);
        let mut classes: BTreeSet<String> = classes.map(|(name, _)| name.name.to_string()).collect();
        // A second installation often keeps this flag at `nginx`, which is the class of the first.
        let by_flag = flag("--ingress-class", "nginx");
        let is_by_name = parse_bool(flag("--ingress-class-by-name", "")) == Some(true);
        let is_free = inventory.all(ObjectKind::IngressClass).all(|(name, _)| *name.name != *by_flag);
        if classes.is_empty() || is_by_name || is_free {
            classes.insert(by_flag.to_owned());
        }
        Nginx {
            config_map: named(flag("--configmap", ""), ""),
            classes,
            flags,
            workload: None,
            other_workloads: Vec::new(),
        }
    }

    fn is_selected(&self, arguments: &MigrateArguments) -> bool {
        let any_class = arguments.class.is_empty() || self.flags.is_empty();
        (arguments.configmap.is_none() || arguments.configmap == self.config_map)
            && (any_class || arguments.class.iter().any(|class| self.classes.contains(class)))
    }

    fn selector_flags(&self) -> String {
        let config_map = self.config_map.iter().map(|name| format!("--configmap {name}"));
        Vec::from_iter(config_map.chain(self.classes.iter().map(|class| format!("--class {class}")))).join(" ")
    }

    fn serves_classless(&self, inventory: &Inventory) -> bool {
        let is_default =
            |class: &Value| class["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"] == "true";
        self.is_on("--watch-ingress-without-class")
            || inventory.all(ObjectKind::IngressClass).any(|(name, class)| is_default(&class) && self.classes.contains(&*name.name))
            // Application manifests usually include no IngressClass.
            || inventory.all(ObjectKind::IngressClass).next().is_none()
    }

    /// Returns the Helm releases that may have Ingresses of this installation, and counts the others in `left_out`.
    pub(super) fn unrendered(&self, inventory: &Inventory, left_out: &mut BTreeMap<String, usize>) -> Vec<Unrendered> {
        let mut found = Vec::new();
        for release in &inventory.releases {
            let classes = release.ingress_classes();
            // Without a class in the values, the chart's default applies.
            let others = Vec::from_iter(classes.iter().flatten().filter(|class| !self.classes.contains(**class)));
            for class in others.iter() {
                *left_out.entry((**class).to_owned()).or_default() += 1;
            }
            if classes.len() > others.len() || release.has_other_values {
                found.push(Unrendered {
                    reference: release.reference.clone(),
                    ingresses: classes.len() - others.len(),
                    has_other_values: release.has_other_values,
                    command: release.command(),
                });
            }
        }
        found
    }

    /// Returns the sources that must be rendered first, except the Ingresses that name another class.
    pub(super) fn unchecked(&self, inventory: &Inventory) -> Vec<Unchecked> {
        let is_another = |source: &Unchecked| {
            let class = source.value["spec"]["ingressClassName"].as_str();
            let is_other = class.is_some_and(|class| reference::name(class).is_ok() && !self.classes.contains(class));
            is_other && source.cause != Cause::Patch
        };
        inventory.unchecked.iter().filter(|source| !is_another(source)).cloned().collect()
    }

    /// Returns the flags and ConfigMap keys whose value has a variable that a tool substitutes.
    pub(super) fn settings_with_variables(&self, inventory: &Inventory) -> Vec<String> {
        let keys = self.config_map.as_ref().and_then(|name| inventory.data(name)).unwrap_or_default();
        let settings = self.flags.iter().chain(&keys);
        settings.filter(|(_, value)| has_variable(value, Names::NotLowercase)).map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether a boolean flag is set.
    pub(super) fn is_on(&self, flag: &str) -> bool {
        self.flags.get(flag).is_some_and(|value| parse_bool(value) == Some(true))
    }

    /// Returns the keys of the ConfigMap with their values exactly as they are written.
    pub(super) fn written_keys(&self, inventory: &Inventory) -> BTreeMap<String, String> {
        self.config_map.as_ref().and_then(|name| inventory.untrimmed_data(name)).unwrap_or_default()
    }

    /// Returns the keys of the ConfigMap that have no value, and for which an empty string would not be the default.
    /// `kubectl apply` drops such a key, while `kubectl create` and server-side apply store an empty string.
    pub(super) fn ambiguous_keys(&self, inventory: &Inventory) -> Vec<String> {
        let Some(name) = self.config_map.clone() else { return Vec::new() };
        let Some(map) = inventory.get(&ObjectId::new(ObjectKind::ConfigMap, name)) else { return Vec::new() };

        let without_value = map["data"].as_object().into_iter().flatten().filter(|(_, value)| value.is_null());
        let differs =
            |key: &&str| key.ends_with("-locations") || matches!(typed_keys::read(key, ""), Reading::Instead(_));
        without_value.map(|(key, _)| key.as_str()).filter(differs).map(str::to_owned).collect()
    }

    /// Returns the keys of the ConfigMap with the values that are in effect, without those that ingress-nginx ignores.
    pub(super) fn keys(&self, inventory: &Inventory) -> BTreeMap<String, String> {
        let in_effect = |(key, text): (String, String)| match typed_keys::read(&key, &text) {
            Reading::AsWritten => Some((key, text.trim().to_owned())),
            Reading::Instead(value) => Some((key, value)),
            Reading::Ignored(_) => None,
        };
        self.written_keys(inventory).into_iter().filter_map(in_effect).collect()
    }

    /// Returns one of [`Nginx::keys`].
    pub(super) fn key(&self, inventory: &Inventory, key: &str) -> Option<String> {
        self.keys(inventory).remove(key)
    }

    /// Returns the spec of the controller's pods, or null.
    pub(super) fn pod_spec(&self) -> &Value {
        self.workload.as_ref().map_or(&Value::Null, |(_, workload)| &workload["spec"]["template"]["spec"])
    }

    /// Returns the namespace of `--watch-namespace`, if that is a valid name.
    pub(super) fn watched_namespace(&self) -> Option<&str> {
        self.flags.get("--watch-namespace").map(String::as_str).filter(|name| reference::name(name).is_ok())
    }

    /// Returns the prefix of the annotations, without the slash.
    pub(super) fn prefix(&self) -> &str {
        self.flags.get("--annotations-prefix").map_or("nginx.ingress.kubernetes.io", String::as_str)
    }

    pub(super) fn ingresses(&self, inventory: &Inventory) -> Ingresses {
        self.converted_ingresses(inventory, &Plan::default())
    }

    /// Returns the Ingresses with the changes of `plan`.
    pub(super) fn converted_ingresses(&self, inventory: &Inventory, plan: &Plan) -> Ingresses {
        let prefix = self.prefix();
        let without_class = self.serves_classless(inventory);
        let mut sorted = Ingresses::default();
        for (name, object) in inventory.all(ObjectKind::Ingress) {
            let annotated = object["metadata"]["annotations"]["kubernetes.io/ingress.class"].as_str();
            let class = object["spec"]["ingressClassName"].as_str().or(annotated);
            if !class.map_or(without_class, |class| self.classes.contains(class)) {
                *sorted.left_out.entry(class.unwrap_or("(none)").to_owned()).or_default() += 1;
                continue;
            }
            if self.watched_namespace().is_some_and(|watched| watched != &*name.namespace) {
                *sorted.left_out.entry("(outside --watch-namespace)".to_owned()).or_default() += 1;
                continue;
            }
            match Object::from_value(plan.ingresses.get(name).cloned().unwrap_or(object)) {
                Ok(Object::Ingress(ingress)) => sorted.selected.push(NginxIngress::new(ingress, prefix)),
                Err(DecodeError::Invalid { field, value, why, .. }) => {
                    sorted.invalid.push((name.clone(), invalid(&field, &value, &why)))
                }
                Ok(_) | Err(DecodeError::UnknownKind { .. }) => {}
            }
        }
        sorted
    }
}

/// Formats a decode error. Text in place of the annotations is left out, because it may be a snippet.
fn invalid(field: &str, value: &str, why: &str) -> String {
    if field == "metadata.annotations" { format!("{field}: {why}") } else { format!("{field}: {value}: {why}") }
}

fn has_nginx_label(object: &Value) -> bool {
    NAMES.contains(&text(&object["metadata"]["labels"]["app.kubernetes.io/name"]))
}

/// Identifies the main ConfigMap. The header and TCP ConfigMaps have the same labels.
fn is_main_config_map(name: &str, object: &Value) -> bool {
    let is_another = ["tcp", "udp", "headers", "leader"].iter().any(|word| name.contains(word));
    name.ends_with("ingress-nginx-controller")
        || name == "nginx-configuration"
        || (has_nginx_label(object) && !is_another)
}

/// Returns the controller's flags if `workload` runs ingress-nginx.
fn flags(namespace: &str, workload: &Value) -> Option<BTreeMap<String, String>> {
    list(&workload["spec"]["template"]["spec"]["containers"]).iter().find_map(|container| {
        let words = list(&container["command"]).iter().chain(list(&container["args"])).map(text);
        let mut words = words.skip_while(|word| !word.ends_with("/nginx-ingress-controller")).peekable();
        words.next()?;
        let mut flags = BTreeMap::new();
        while let Some(word) = words.next() {
            let apart = || (word, words.next_if(|next| !next.starts_with('-')).unwrap_or("true"));
            let (name, value) = word.split_once('=').unwrap_or_else(apart);
            // A word that is no flag must not be taken for a key of the ConfigMap.
            flags.insert(format!("--{}", name.trim_start_matches('-')), value.replace("$(POD_NAMESPACE)", namespace));
        }
        Some(flags)
    })
}
