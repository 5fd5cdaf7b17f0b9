//! Defines what the conversion of a host reads.

use std::collections::{BTreeMap, BTreeSet};

use config::Domain;
use translate::objects::ProxySettings;
use translate::{NamespacedName, Translation};

use super::configuration::{Configuration, Host};
use crate::migrate::ingress::NginxIngress;
use crate::migrate::inventory::Inventory;

/// The Ingresses and their translation.
pub(super) struct Input<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) settings: &'a ProxySettings,
    pub(super) ingresses: BTreeMap<&'a NamespacedName, &'a NginxIngress>,
    pub(super) translation: &'a Translation,
    pub(super) configuration: &'a Configuration,
    pub(super) hosts: &'a BTreeMap<&'a Domain, Host<'a>>,
    /// The backends of TCPRoutes.
    pub(super) tcp_services: BTreeSet<NamespacedName>,
}

impl Input<'_> {
    /// Returns the value of an ingress-nginx annotation, or `""`.
    pub(super) fn annotation(&self, ingress: &NamespacedName, name: &str) -> &str {
        self.ingresses.get(ingress).map_or("", |ingress| ingress.value(name))
    }
}
