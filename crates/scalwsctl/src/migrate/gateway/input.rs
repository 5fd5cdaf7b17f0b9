//! Defines what the conversion of a host reads.

use std::collections::{BTreeMap, BTreeSet};

use config::Domain;
use translate::objects::ProxySettings;
use translate::{NamespacedName, Translation};

use super::configuration::{Configuration, Host};
use crate::migrate::ingress::NginxIngress;
use crate::migrate::inventory::Inventory;

type Hosts<'a> = BTreeMap<Domain, Host<'a>>;

/// The Ingresses and their translation.
pub(super) struct Input<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) settings: &'a ProxySettings,
    pub(super) ingresses: BTreeMap<&'a NamespacedName, &'a NginxIngress>,
    pub(super) translation: &'a Translation,
    pub(super) configuration: &'a Configuration,
    pub(super) hosts: &'a Hosts<'a>,
    /// The hosts of each Ingress that has any.
    pub(super) domains_of: BTreeMap<&'a NamespacedName, Vec<&'a Domain>>,
    /// For each wildcard, the first host of another namespace that its listener would match.
    pub(super) foreign_below: BTreeMap<&'a Domain, &'a Domain>,
    /// The backends of TCPRoutes.
    pub(super) tcp_services: BTreeSet<NamespacedName>,
}

impl Input<'_> {
    /// Returns the value of an ingress-nginx annotation, or `""`.
    pub(super) fn annotation(&self, ingress: &NamespacedName, name: &str) -> &str {
        self.ingresses.get(ingress).map_or("", |ingress| ingress.value(name))
    }
}

/// Returns [`Input::domains_of`].
pub(super) fn domains_of<'a>(hosts: &'a Hosts<'a>) -> BTreeMap<&'a NamespacedName, Vec<&'a Domain>> {
    let mut domains: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (domain, host) in hosts {
        for ingress in &host.ingresses {
            domains.entry(ingress).or_default().push(domain);
        }
    }
    domains
}

/// Returns [`Input::foreign_below`].
pub(super) fn foreign_below<'a>(hosts: &'a Hosts<'a>) -> BTreeMap<&'a Domain, &'a Domain> {
    let mut found = BTreeMap::new();
    for (domain, host) in hosts {
        for (wildcard, wider) in wider_hosts(hosts, domain) {
            if !wildcard.is_any() && wider.owner != host.owner {
                found.entry(wildcard).or_insert(domain);
            }
        }
    }
    found
}

/// Returns the other hosts whose listeners would match names of `domain`. Their `*` matches any number of labels.
pub(super) fn wider_hosts<'a>(hosts: &'a Hosts<'a>, domain: &Domain) -> Vec<(&'a Domain, &'a Host<'a>)> {
    let name = domain.as_str();
    let wildcards = name.match_indices('.').filter_map(|(dot, _)| format!("*{}", &name[dot..]).parse::<Domain>().ok());
    let others = wildcards.chain([Domain::any()]).filter(|wildcard| wildcard != domain);
    others.filter_map(|wildcard| hosts.get_key_value(&wildcard)).collect()
}
