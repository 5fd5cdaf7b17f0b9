//! Decides which namespaces may order certificates for which hosts.

use std::collections::BTreeMap;

use config::Domain;
use config::text::sanitize;

use crate::source::cluster::parse_namespace;

/// The parsed `--acme-domains`: the domains of each namespace, or why the flags are malformed.
#[derive(Debug)]
pub(super) struct DomainPolicy(Result<BTreeMap<String, Vec<Domain>>, String>);

impl DomainPolicy {
    pub(super) fn parse(entries: &[String]) -> DomainPolicy {
        let mut policy: BTreeMap<String, Vec<Domain>> = BTreeMap::new();
        for (index, entry) in entries.iter().enumerate() {
            match parse_entry(entry) {
                Ok((namespace, domains)) => policy.entry(namespace).or_default().extend(domains),
                Err(why) => {
                    let number = index + 1;
                    let why = sanitize(&why, 400);
                    return DomainPolicy(Err(format!("value {number} of --acme-domains is malformed: {why}")));
                }
            }
        }
        DomainPolicy(Ok(policy))
    }

    /// Returns why the policy is malformed.
    pub(super) fn error(&self) -> Option<&str> {
        self.0.as_ref().err().map(String::as_str)
    }

    /// Checks that a namespace may order a certificate. The error is for the owner of the object.
    pub(super) fn check(&self, namespace: &str, host: &Domain) -> Result<(), String> {
        let policy = self.0.as_ref().map_err(|why| {
            format!("no certificate is ordered or renewed until the operator fixes the domain policy: {why}")
        })?;
        let includes_host = |domain: &Domain| host.enclosing_domains().any(|name| name == domain.as_str());
        let allowed = match policy.get(namespace) {
            _ if policy.is_empty() => return Ok(()),
            Some(domains) if domains.iter().any(includes_host) => return Ok(()),
            Some(domains) => {
                format!("only for {}", domains.iter().take(10).map(Domain::as_str).collect::<Vec<_>>().join(", "))
            }
            None => "for no domain".to_owned(),
        };
        Err(format!(
            "namespace {namespace} may order certificates {allowed}; create a Secret, or ask the operator to extend \
             the domain policy (--acme-domains)"
        ))
    }
}

fn parse_entry(entry: &str) -> Result<(String, Vec<Domain>), String> {
    let (namespace, domains) = entry.split_once('=').ok_or("expected NAMESPACE=DOMAIN,...")?;
    let namespace = parse_namespace(namespace).map_err(|why| format!("{namespace:?}: {why}"))?;
    let domains = domains.split(',').map(str::trim).map(|text| match text.strip_prefix("*.").unwrap_or(text).parse() {
        Ok(domain) if text == "*" || !Domain::is_wildcard(&domain) => Ok(domain),
        Ok(_) => Err(format!("{text:?} has too many wildcards; a domain includes the names below it")),
        Err(error) => Err(format!("{error}")),
    });
    Ok((namespace, domains.collect::<Result<_, _>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(entries: &[&str], namespace: &str, host: &str) -> Result<(), String> {
        let entries: Vec<_> = entries.iter().map(ToString::to_string).collect();
        DomainPolicy::parse(&entries).check(namespace, &host.parse().unwrap())
    }

    #[test]
    fn domains_match_at_label_boundaries_and_only_for_their_namespace() {
        let policy = ["shop=Shop.Example.com., *.shop.test", "shop=shop.org", "platform=*"];
        for host in ["shop.example.com", "a.b.shop.example.com", "shop.test", "a.shop.test", "shop.org"] {
            assert_eq!(check(&policy, "shop", host), Ok(()), "{host}");
            assert!(check(&policy, "other", host).unwrap_err().contains("for no domain"), "{host}");
        }
        for host in ["myshop.example.com", "example.com", "shop.example.com.evil.test", "x-shop.test"] {
            assert!(check(&policy, "shop", host).unwrap_err().contains("only for shop.example.com, "), "{host}");
            assert_eq!(check(&policy, "platform", host), Ok(()));
            assert_eq!(check(&[], "shop", host), Ok(()), "an empty policy allows all");
        }
    }

    #[test]
    fn one_malformed_entry_denies_every_namespace() {
        for bad in ["", "a", "a=", "=x.test", "*=x.test", "a=x.test,", "a=.test", "a=**.test", "a=*.*", "a=x y", "a=*."]
        {
            let why = check(&["shop=shop.test", bad], "shop", "shop.test").unwrap_err();
            assert!(why.contains("value 2 of --acme-domains is malformed"), "{bad:?}: {why}");
        }
    }
}
