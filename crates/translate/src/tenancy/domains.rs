//! `tenancy.domains` restricts which namespaces may own a host.

use std::collections::BTreeMap;

use config::{AssignedHosts, Domain, HostPattern};

use crate::objects::{DomainAssignment, Namespace, StringMap, Tenancy, selects};

/// The entries of `tenancy.domains`, by their `host` and by their `domain`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Domains {
    hosts: BTreeMap<String, Vec<DomainAssignment>>,
    domains: BTreeMap<String, Vec<DomainAssignment>>,
    is_required: bool,
}

/// The namespaces that may own a host.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Assignment<'a> {
    /// No entry matches, so any may.
    Open,
    /// No entry matches, and the fleet has `requireAssignment`.
    Missing,
    /// Those of the most specific entries.
    To(&'a [DomainAssignment]),
}

impl Domains {
    pub(crate) fn new(tenancy: &Tenancy) -> Domains {
        let mut all = Domains { is_required: tenancy.require_assignment, ..Domains::default() };
        for entry in &tenancy.domains {
            if let Some(host) = &entry.host {
                all.hosts.entry(host.clone()).or_default().push(entry.clone());
            } else if let Some(domain) = &entry.domain {
                all.domains.entry(domain.clone()).or_default().push(entry.clone());
            }
        }
        all
    }

    /// Returns the names and wildcards that together cover all entries.
    pub(crate) fn assigned_hosts(&self) -> impl Iterator<Item = Domain> {
        let hosts = self.hosts.keys().map(|host| host.replace("*.", "**."));
        let domains = self.domains.keys().flat_map(|domain| [domain.clone(), format!("**.{domain}")]);
        hosts.chain(domains).filter_map(|text| text.parse().ok()).filter(|host| self.is_assigned_host(host))
    }

    /// Returns whether `host` is one of [`Domains::assigned_hosts`].
    pub(crate) fn is_assigned_host(&self, host: &Domain) -> bool {
        let name = host.as_str().trim_start_matches("**.");
        !name.starts_with('*') && (self.hosts.contains_key(host.as_written()) || self.domains.contains_key(name))
    }

    /// Returns the entries in the form in which the proxies decide who may answer authentication requests.
    pub(crate) fn for_proxies(&self) -> AssignedHosts {
        let hosts = self.hosts.iter().map(|(host, entries)| (HostPattern::Host(host), entries));
        let domains = self.domains.iter().map(|(domain, entries)| (HostPattern::Domain(domain), entries));
        let mut table = AssignedHosts::default();
        for (pattern, entries) in hosts.chain(domains) {
            let listed = entries.iter().flat_map(|entry| &entry.namespaces).flat_map(|names| names.0.iter().cloned());
            table.insert(pattern, Assignment::To(entries).is_explicit().then(|| listed.collect()));
        }
        table
    }

    pub(crate) fn find(&self, host: &Domain) -> Assignment<'_> {
        let of_domain = || host.enclosing_domains().find_map(|domain| self.domains.get(domain));
        match self.hosts.get(host.as_written()).or_else(of_domain) {
            Some(entries) => Assignment::To(entries),
            None if self.is_required => Assignment::Missing,
            None => Assignment::Open,
        }
    }
}

impl Assignment<'_> {
    /// Returns whether [`Assignment::allows`] may ask for labels.
    pub(crate) fn reads_labels(self) -> bool {
        matches!(self, Assignment::To(entries) if entries.iter().any(|entry| entry.namespace_selector.is_some()))
    }

    /// Returns whether the fleet's owner has named the host itself, or each namespace that may use it. An entry that gives
    /// a whole domain to all teams does not say that they may serve its login.
    pub(crate) fn is_explicit(self) -> bool {
        let Assignment::To(entries) = self else { return false };
        entries.iter().all(|entry| {
            let allows_all = entry.namespaces.as_ref().is_some_and(|names| names.contains("*"));
            entry.host.is_some() || (entry.namespace_selector.is_none() && !allows_all)
        })
    }

    /// Returns whether the fleet's owner has taken a host from the namespace `name`, whose object is `namespace`.
    pub(crate) fn overrides_reservation(self, name: &str, namespace: Option<&Namespace>) -> bool {
        // No selector matches a deleted namespace, but it may be created again.
        if namespace.is_none() && self.reads_labels() {
            return false;
        }
        !self.allows(name, |_| Some(namespace?.metadata.labels.clone()))
    }

    /// `labels` returns `None` for an unknown Namespace, which no selector matches.
    pub(crate) fn allows(self, namespace: &str, labels: impl Fn(&str) -> Option<StringMap>) -> bool {
        let Assignment::To(entries) = self else { return matches!(self, Assignment::Open) };
        entries.iter().any(|entry| {
            let is_selected = |selector| labels(namespace).is_some_and(|labels| selects(selector, namespace, &labels));
            entry.namespaces.as_ref().is_some_and(|names| names.contains(namespace))
                || entry.namespace_selector.as_ref().is_some_and(is_selected)
        })
    }
}
