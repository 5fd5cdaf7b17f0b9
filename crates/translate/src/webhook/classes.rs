//! Whether an object is denied depends on nothing in the cluster but the IngressClasses of this controller.

use std::collections::BTreeMap;

use crate::cluster::ClusterState;
use crate::fleet;
use crate::ingress::class::{self, ClassChoice};
use crate::objects::{Ingress, Object};

/// The IngressClasses of this controller. Any client of the webhook can infer this data, so it must hold nothing that
/// belongs to a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Classes {
    /// The annotation prefix of each class, or `None` if its fleet serves no Ingress.
    prefixes: BTreeMap<String, Option<String>>,
    /// The name of the default class, which may belong to another controller.
    default: Option<String>,
}

impl Classes {
    /// Collects the classes in a cluster state.
    pub fn of(cluster: &ClusterState) -> Classes {
        let settings = cluster.settings();
        let prefix = |class| {
            let state = fleet::state(cluster, &class::fleet_of(settings, class).ok()?)?;
            let rules = state.rules().filter(|rules| rules.closed.is_none())?;
            Some(rules.settings.ingress.annotations_prefix.clone())
        };
        let prefixes = cluster.classes().filter_map(|object| match object {
            Object::IngressClass(class) if class.spec.controller == settings.ingress_controller => {
                Some((class.metadata.name().to_owned(), prefix(class)))
            }
            _ => None,
        });
        let default = cluster.default_class().map(|class| class.metadata.name().to_owned());
        Classes { prefixes: prefixes.collect(), default }
    }

    /// Returns the name and annotation prefix of the class of an Ingress, if it belongs to this controller.
    pub(super) fn select(&self, ingress: &Ingress) -> Option<(&str, Option<&str>)> {
        let name = match class::choice(ingress) {
            ClassChoice::Named(name) => name,
            ClassChoice::Default => self.default.as_deref()?,
        };
        self.prefixes.get_key_value(name).map(|(name, prefix)| (name.as_str(), prefix.as_deref()))
    }
}
