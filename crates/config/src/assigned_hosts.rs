//! The hosts that a fleet's owner has assigned. Their routes may answer the authentication requests of any namespace.
//!
//! A proxy of the previous release must load everything that unchanged objects produce (ADR 0003). So the table travels
//! in a policy that no route names, as the hosts of its only rule. Each is a pattern, which is followed by `=` and the
//! listed namespaces if it is an assignment.

use std::collections::BTreeMap;

use crate::{Domain, PolicyBody, Rule, RuleCondition, RuleTest, TextMatch};

/// Starts the pattern of a `domain` entry. No host name starts with it.
const DOMAIN_PREFIX: &str = ".";
/// Keeps an entry below the size limit of a value.
const NAMESPACES_MAX: usize = 64;

/// What an entry of `tenancy.domains` applies to.
#[derive(Clone, Copy, Debug)]
pub enum HostPattern<'a> {
    /// One name or wildcard.
    Host(&'a str),
    /// A name and everything below it, or `*`.
    Domain(&'a str),
}

/// The entries of `tenancy.domains` by their pattern. One that assigns has the namespaces that it lists by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AssignedHosts(BTreeMap<String, Option<Vec<String>>>);

impl AssignedHosts {
    /// Adds an entry. `namespaces` is `None` if it is no assignment, and so only overrides wider entries.
    pub fn insert(&mut self, pattern: HostPattern<'_>, mut namespaces: Option<Vec<String>>) {
        let pattern = match pattern {
            HostPattern::Host(host) => host.to_owned(),
            HostPattern::Domain(domain) => format!("{DOMAIN_PREFIX}{domain}"),
        };
        if let Some(namespaces) = &mut namespaces {
            namespaces.truncate(NAMESPACES_MAX);
        }
        self.0.insert(pattern, namespaces);
    }

    /// Returns the pattern of the most specific `domain` entry for `host`.
    fn domain_of(&self, host: &Domain) -> Option<String> {
        let mut patterns = host.enclosing_domains().map(|domain| format!("{DOMAIN_PREFIX}{domain}"));
        patterns.find(|pattern| self.0.contains_key(pattern))
    }

    /// Returns the listed namespaces if the most specific entry for `host` is an assignment.
    fn find(&self, host: &Domain) -> Option<&[String]> {
        self.0.get(host.as_written()).or_else(|| self.0.get(&self.domain_of(host)?))?.as_deref()
    }

    /// Returns whether the fleet's owner trusts a route of `namespace` for `hostname` with the requests for `name`.
    pub fn trusts(&self, namespace: &str, hostname: &Domain, name: &str) -> bool {
        let Ok(name) = name.parse::<Domain>() else { return false };
        let has_narrower_entry = name != *hostname
            && (self.0.contains_key(name.as_written()) || self.domain_of(&name) != self.domain_of(hostname));

        // Translation has already checked the namespace of the route against the entry for its own hostname.
        if !has_narrower_entry && self.find(hostname).is_some() {
            return true;
        }

        // Any namespace may serve a wildcard above an assigned name.
        self.find(&name).is_some_and(|listed| listed.iter().any(|listed| listed == namespace))
    }

    /// Returns the policy that carries the table.
    pub fn to_policy(&self) -> PolicyBody {
        let entries = self.0.iter().map(|(pattern, namespaces)| match namespaces {
            Some(namespaces) => TextMatch::Exact(format!("{pattern}={}", namespaces.join(","))),
            None => TextMatch::Exact(pattern.clone()),
        });

        // A condition needs at least one value.
        let mut when = Vec::new();
        if !self.0.is_empty() {
            when.push(RuleCondition { test: RuleTest::Host(entries.collect()), not: false });
        }
        let rule = Rule { when, status: 403, location: None, body: None, content_type: None };
        PolicyBody { rules: vec![rule], ..PolicyBody::default() }
    }

    /// Reads the result of [`AssignedHosts::to_policy`].
    pub fn from_policy(policy: &PolicyBody) -> AssignedHosts {
        let mut table = AssignedHosts::default();
        for condition in policy.rules.iter().flat_map(|rule| &rule.when) {
            let RuleTest::Host(entries) = &condition.test else { continue };
            for entry in entries {
                let TextMatch::Exact(entry) = entry else { continue };
                let mut parts = entry.splitn(2, '=');
                let pattern = parts.next().unwrap_or_default();
                let namespaces = parts.next().map(|list| list.split_terminator(',').map(str::to_owned).collect());
                table.0.insert(pattern.to_owned(), namespaces);
            }
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> AssignedHosts {
        let mut table = AssignedHosts::default();
        table.insert(HostPattern::Domain("corp.test"), Some(vec!["platform".to_owned()]));
        table.insert(HostPattern::Domain("teams.corp.test"), None);
        table.insert(HostPattern::Host("sso.teams.corp.test"), Some(vec!["a".to_owned(), "sso".to_owned()]));
        table.insert(HostPattern::Host("*.id.test"), Some(Vec::new()));
        table.insert(HostPattern::Host("own.id.test"), Some(vec!["platform".to_owned()]));
        table
    }

    #[test]
    fn the_most_specific_entry_decides_and_a_wildcard_above_it_must_be_listed() {
        for (namespace, hostname, name, is_trusted) in [
            ("platform", "a.corp.test", "a.corp.test", true),
            ("shop", "a.teams.corp.test", "a.teams.corp.test", false),
            ("sso", "sso.teams.corp.test", "sso.teams.corp.test", true),
            ("sso", "**.teams.corp.test", "sso.teams.corp.test", true),
            ("shop", "**.teams.corp.test", "sso.teams.corp.test", false),
            ("platform", "**.corp.test", "a.corp.test", true),
            ("platform", "**.corp.test", "a.teams.corp.test", false),
            ("platform", "**.corp.test", "sso.teams.corp.test", false),
            ("sso", "**.id.test", "a.id.test", true),
            ("sso", "**.id.test", "own.id.test", false),
            ("shop", "a.id.test", "a.id.test", false),
        ] {
            let hostname = hostname.parse().unwrap();
            assert_eq!(table().trusts(namespace, &hostname, name), is_trusted, "{namespace} {hostname} {name}");
        }
    }

    #[test]
    fn a_valid_policy_carries_any_table() {
        for table in [table(), AssignedHosts::default()] {
            let policy = table.to_policy();
            crate::check_rules(&policy.rules).unwrap();
            assert_eq!(AssignedHosts::from_policy(&policy), table);
        }
    }
}
