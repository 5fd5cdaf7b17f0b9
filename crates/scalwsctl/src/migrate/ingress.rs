//! Interprets an Ingress as ingress-nginx does.

use std::collections::{BTreeMap, BTreeSet};

use translate::NamespacedName;
use translate::objects::{HttpPath, Ingress, ServiceBackend};

use super::keys::parse_switch;

pub(super) struct NginxIngress {
    pub(super) object: Ingress,
    /// The non-empty annotations, keyed by name without the prefix.
    pub(super) annotations: BTreeMap<String, String>,
}

/// One path of one host. The host is empty for a rule without one.
pub(super) struct Location<'a> {
    pub(super) host: &'a str,
    pub(super) path: &'a str,
    pub(super) rule: &'a HttpPath,
}

impl NginxIngress {
    pub(super) fn new(object: Ingress, prefix: &str) -> NginxIngress {
        let input = object.metadata.annotations.iter().filter(|(_, value)| !value.trim().is_empty());
        let own = input.filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.strip_prefix('/')?, value.trim())));
        let annotations = own.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        NginxIngress { object, annotations }
    }

    pub(super) fn key(&self) -> &NamespacedName {
        &self.object.metadata.key
    }

    /// Returns an annotation's value, or `""` if it is missing.
    pub(super) fn value(&self, name: &str) -> &str {
        self.annotations.get(name).map_or("", String::as_str)
    }

    /// Returns whether an annotation is present and not false.
    pub(super) fn uses(&self, name: &str) -> bool {
        self.annotations.get(name).is_some_and(|value| parse_switch(value) != Some(false))
    }

    /// Returns whether the proxy is the TLS client of the backends, which it is not with passthrough.
    pub(super) fn has_tls_backends(&self) -> bool {
        let is_used = |protocol: &&str| self.value("backend-protocol").eq_ignore_ascii_case(protocol);
        ["HTTPS", "GRPCS"].iter().any(is_used) && !self.uses("ssl-passthrough")
    }

    /// Returns whether `path` puts its host into regex mode.
    pub(super) fn is_regex(&self, path: &str) -> bool {
        self.uses("use-regex") || (self.uses("rewrite-target") && self.value("rewrite-target") != path)
    }

    /// Returns the hosts of the rules.
    pub(super) fn hosts(&self) -> BTreeSet<&str> {
        self.object.spec.rules.iter().map(|rule| rule.host.as_deref().unwrap_or_default()).collect()
    }

    pub(super) fn locations(&self) -> impl Iterator<Item = Location<'_>> {
        self.object.spec.rules.iter().flat_map(|rule| {
            let host = rule.host.as_deref().unwrap_or_default();
            let paths = rule.http.iter().flat_map(|http| &http.paths);
            paths.map(move |rule| Location { host, path: rule.path.as_deref().unwrap_or("/"), rule })
        })
    }

    pub(super) fn services(&self) -> impl Iterator<Item = &ServiceBackend> {
        let backends = self.locations().map(|location| &location.rule.backend);
        backends.chain(self.object.spec.default_backend.as_deref()).filter_map(|backend| backend.service.as_ref())
    }
}
