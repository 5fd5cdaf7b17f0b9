//! Converts the snippets of all Ingresses, and attaches one RoutePolicy to each Ingress that needs one.
//!
//! A `server-snippet` affects every Ingress of its hosts, so it is converted for all of them or for none.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use translate::annotations::{POLICY, REPLACES_SNIPPETS, snippet_digest};
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::conversion::{Context, Conversion, Rule, Scope};
use super::parse::{Converted, Unsupported};
use super::policy::{self, Merged, Snippets};
use super::{blocks, hosts};
use crate::migrate::ingress::NginxIngress;
use crate::migrate::inventory::Inventory;
use crate::migrate::nginx::Nginx;
use crate::migrate::plan::Plan;
use crate::migrate::report::{Compatibility, Remark};

const SERVER: &str = "server-snippet";
const LOCATION: &str = "configuration-snippet";
const AUTH: &str = "auth-snippet";
const KINDS: [(&str, Context); 3] = [(AUTH, Context::Auth), (LOCATION, Context::Location), (SERVER, Context::Server)];
/// Annotations whose checks the proxy runs before a rule, whereas nginx runs `return` first.
const BEFORE_RULES: [&str; 6] =
    ["force-ssl-redirect", "denylist-source-range", "limit-rps", "limit-rpm", "limit-connections", "enable-cors"];

/// A `server-snippet` as it applies to one host.
struct Host<'a> {
    owner: &'a NamespacedName,
    conversion: Conversion,
    rules: Vec<Rule>,
    has_aliases: bool,
}

struct Converter<'a> {
    /// The Ingresses of each host, except canaries.
    by_host: BTreeMap<&'a str, Vec<&'a NginxIngress>>,
    results: BTreeMap<(&'a NamespacedName, &'static str), Converted<Conversion>>,
    has_default_allow_list: bool,
}

/// Adds the converted Ingresses, their policies and remarks to `plan`.
pub(in crate::migrate) fn convert(inventory: &Inventory, nginx: &Nginx, omitted: &[String], plan: &mut Plan) {
    let all = nginx.ingresses(inventory).selected;
    let has_default_allow_list = plan.values.pointer("/fleet/settings/defaultAllowSourceRanges").is_some();
    let mut converter = Converter { by_host: BTreeMap::new(), results: BTreeMap::new(), has_default_allow_list };
    for ingress in &all {
        let is_canary = ingress.uses("canary");
        let hosts = if is_canary { BTreeSet::new() } else { ingress.hosts() };
        for host in hosts {
            converter.by_host.entry(host).or_default().push(ingress);
        }
        for (name, context) in KINDS.into_iter().filter(|(name, _)| !ingress.value(name).is_empty()) {
            // ingress-nginx ignores the snippets of a canary, and an auth-snippet without auth-url.
            let is_ignored = is_canary || (name == AUTH && ingress.value("auth-url").is_empty());
            let text = if is_ignored { "" } else { ingress.value(name) };
            let result = blocks::convert(text, Scope { context, ingress: Some(ingress), omitted });
            converter.results.insert((ingress.key(), name), result);
        }
    }
    // Each failed round marks at least one more snippet as not converted.
    let (hosts, policies) = loop {
        match converter.round(&all) {
            Ok(result) => break result,
            Err(failures) => converter.results.extend(failures.into_iter().map(|(id, why)| (id, Err(why)))),
        }
    };
    let unconverted = converter.unconverted_server_snippets();
    for (ingress, merged) in all.iter().zip(policies) {
        converter.report(ingress, &hosts, &unconverted, &merged, plan);
        converter.attach(ingress, merged, inventory, nginx, plan);
    }
}

type Hosts<'a> = BTreeMap<&'a str, Host<'a>>;
/// For each host, the Ingresses whose `server-snippet` is not converted.
type Unconverted<'a> = BTreeMap<&'a str, Vec<&'a NamespacedName>>;
type Failures<'a> = Vec<((&'a NamespacedName, &'static str), Unsupported)>;

impl<'a> Converter<'a> {
    fn converted(&self, ingress: &'a NamespacedName, name: &'static str) -> Option<&Conversion> {
        self.results.get(&(ingress, name))?.as_ref().ok()
    }

    /// Builds the policy of each Ingress, or returns the snippets that prevent it.
    fn round(&self, all: &'a [NginxIngress]) -> Result<(Hosts<'a>, Vec<Merged>), Failures<'a>> {
        let mut hosts = Hosts::new();
        let mut failures = Failures::new();
        for (&name, ingresses) in &self.by_host {
            let owners = Vec::from_iter(ingresses.iter().copied().filter(|one| !one.value(SERVER).is_empty()));
            let effective = owners.iter().filter_map(|one| Some((*one, self.converted(one.key(), SERVER)?)));
            let effective = Vec::from_iter(effective.filter(|(_, one)| one.responds() || one.changes_headers()));
            let Some(&(owner, conversion)) = effective.first() else { continue };
            let mut conversion = conversion.clone();
            let words = |ingress: &'a NginxIngress| ingress.value(SERVER).split_whitespace();
            // The author of a snippet must not decide what the policies of another namespace contain.
            let foreign =
                ingresses.iter().find(|other| owners.iter().all(|one| one.key().namespace != other.key().namespace));
            let rules = match (owners.iter().find(|other| !words(other).eq(words(owner))), foreign) {
                (Some(other), _) => Err(Unsupported::new(format!(
                    "{} and {} have different snippets for {name}, of which nginx uses only one; keep that one",
                    owner.key(),
                    other.key()
                ))),
                (None, Some(other)) => Err(Unsupported::new(format!(
                    "it would change Ingress {} of another namespace; if that is intended, copy the snippet to it",
                    other.key()
                ))),
                (None, None) => hosts::rules(name, ingresses, &mut conversion),
            };
            let has_aliases = ingresses.iter().any(|ingress| ingress.uses("server-alias"));
            match rules {
                Ok(rules) => _ = hosts.insert(name, Host { owner: owner.key(), conversion, rules, has_aliases }),
                Err(why) => failures.extend(effective.iter().map(|(one, _)| ((one.key(), SERVER), why.clone()))),
            }
        }
        let mut policies = Vec::new();
        for ingress in all {
            match self.policy(ingress, &hosts) {
                Ok(merged) => policies.push(merged),
                Err(why) => {
                    let is_own = self.policy(ingress, &Hosts::new()).is_err();
                    let owners = ingress.hosts().into_iter().filter_map(|name| Some((hosts.get(name)?.owner, SERVER)));
                    let ids = if is_own { vec![(ingress.key(), LOCATION)] } else { owners.collect() };
                    failures.extend(ids.into_iter().map(|id| (id, why.clone())));
                }
            }
        }
        if failures.is_empty() { Ok((hosts, policies)) } else { Err(failures) }
    }

    fn policy(&self, ingress: &'a NginxIngress, hosts: &Hosts<'_>) -> Converted<Merged> {
        let names = if ingress.uses("canary") { BTreeSet::new() } else { ingress.hosts() };
        let own = Vec::from_iter(names.iter().filter_map(|name| Some((*name, hosts.get(name)?))));
        let first = own.first().map(|(_, host)| *host);
        let all_have = |is_same: fn(&Host<'_>, &Host<'_>) -> bool| {
            first.filter(|first| own.len() == names.len() && own.iter().all(|(_, host)| is_same(host, first)))
        };
        let shared = all_have(|a, b| a.conversion.inherits_like(&b.conversion));
        let reaches_others = || {
            Unsupported::new(format!(
                "it would also apply to other hosts of {}; give its host an Ingress of its own",
                ingress.key()
            ))
        };
        if shared.is_none() && own.iter().any(|(_, host)| !host.conversion.inherits_like(&Conversion::default())) {
            return Err(reaches_others());
        }
        let mut server_rules = Vec::new();
        if let Some(host) = all_have(|a, b| a.rules == b.rules) {
            server_rules.clone_from(&host.rules);
        } else {
            for (name, host) in own.iter().filter(|(_, host)| !host.rules.is_empty()) {
                if name.is_empty() || name.starts_with('*') || host.has_aliases {
                    return Err(reaches_others());
                }
                for mut rule in host.rules.iter().cloned() {
                    rule.when.insert(0, json!({ "host": { "exact": [name] } }));
                    server_rules.push(rule);
                }
            }
        }
        let snippets = Snippets {
            server_rules,
            server: shared.map(|host| &host.conversion),
            location: self.converted(ingress.key(), LOCATION),
            auth: self.converted(ingress.key(), AUTH),
            has_default_allow_list: self.has_default_allow_list,
        };
        let mut merged = policy::merge(ingress, snippets)?;
        merged
            .annotations
            .extend(self.converted(ingress.key(), SERVER).into_iter().flat_map(|own| own.annotations.clone()));
        let owned = own.iter().filter(|(_, host)| host.owner == ingress.key());
        merged.annotations.extend(owned.flat_map(|(_, host)| host.conversion.annotations.clone()));
        merged.annotations.retain(|name, _| ingress.value(name).is_empty());
        Ok(merged)
    }

    fn unconverted_server_snippets(&self) -> Unconverted<'a> {
        let mut unconverted = Unconverted::new();
        for (&host, ingresses) in &self.by_host {
            let keys = ingresses.iter().map(|&ingress| ingress.key());
            let failed = keys.filter(|key| self.results.get(&(*key, SERVER)).is_some_and(Result::is_err));
            unconverted.insert(host, failed.collect());
        }
        unconverted
    }

    fn report(
        &self,
        ingress: &'a NginxIngress,
        hosts: &Hosts<'_>,
        unconverted: &Unconverted<'_>,
        merged: &Merged,
        plan: &mut Plan,
    ) {
        let key = ingress.key();
        let mut remarks = Vec::new();
        for (name, _) in KINDS {
            match self.results.get(&(key, name)) {
                Some(Ok(conversion)) => {
                    let has_effect = conversion.responds() || conversion.changes_headers();
                    let text = match (has_effect, Vec::from_iter(conversion.annotations.keys().copied()).join(", ")) {
                        (true, _) => "converted to a RoutePolicy".to_owned(),
                        (false, added) if added.is_empty() => "converted; it needs no RoutePolicy".to_owned(),
                        (false, added) => format!("converted to {added}"),
                    };
                    let same = [&text].into_iter().chain(&conversion.notes);
                    remarks.extend(same.map(|text| Remark::new(Compatibility::Same, name, text)));
                    remarks.extend(
                        conversion.differences.iter().map(|text| Remark::new(Compatibility::Differs, name, text)),
                    );
                    let advice = "`scalwsctl migrate --write` converts this snippet; the controller never reads one";
                    plan.advice.insert((key.clone(), name), advice.to_owned());
                }
                Some(Err(why)) => {
                    plan.droppable.extend(why.droppable());
                    plan.advice.insert((key.clone(), name), format!("cannot be converted: {why}"));
                }
                None => {}
            }
        }
        let names = if ingress.uses("canary") { BTreeSet::new() } else { ingress.hosts() };
        for name in names {
            if let Some(host) = hosts.get(name) {
                let text = format!("its RoutePolicy includes the snippet of {}, which covers {name}", host.owner);
                remarks.extend((host.owner != key).then(|| Remark::new(Compatibility::Same, SERVER, text)));
                remarks.extend(
                    host.conversion.differences.iter().map(|text| Remark::new(Compatibility::Differs, SERVER, text)),
                );
            }
            for other in unconverted.get(name).into_iter().flatten().filter(|other| **other != key) {
                let text = format!(
                    "the snippet of {other} also covers {name} and is not converted, so this Ingress is served without \
                     any access control in it"
                );
                remarks.push(Remark::new(Compatibility::Differs, SERVER, text));
            }
        }
        let responds = merged.spec["rules"]
            .as_array()
            .is_some_and(|rules| rules.iter().any(|rule| rule["respond"]["statusCode"] != 403));
        if responds && (!ingress.object.spec.tls.is_empty() || BEFORE_RULES.iter().any(|name| ingress.uses(name))) {
            let text =
                "the HTTPS redirect, deny lists, limits and CORS preflights now come before the snippet's responses";
            remarks.push(Remark::new(Compatibility::Differs, "rule-order", text));
        }
        if ingress.uses("enable-cors")
            && merged.spec["responseHeaders"].to_string().to_ascii_lowercase().contains("\"access-control-")
        {
            let text = "its headers now replace the snippet's Access-Control-* headers";
            remarks.push(Remark::new(Compatibility::Differs, "enable-cors", text));
        }
        for remark in remarks {
            plan.remark(key, remark);
        }
    }

    /// Adds the policy and the changed Ingress to `plan`. The Ingress keeps its snippets for ingress-nginx.
    fn attach(&self, ingress: &'a NginxIngress, merged: Merged, inventory: &Inventory, nginx: &Nginx, plan: &mut Plan) {
        let key = ingress.key();
        let Some(original) = inventory.get(&ObjectId::new(ObjectKind::Ingress, key.clone())) else { return };
        let listed = |name: &str| {
            let text = original["metadata"]["annotations"][name].as_str().unwrap_or_default();
            Vec::from_iter(text.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(str::to_owned))
        };
        let mut policies = listed(POLICY);
        let before = listed(REPLACES_SNIPPETS);
        let name = policy_name(key, &policies, inventory);
        // A policy from an earlier run is overwritten, so only a replacement that the owner wrote stays valid.
        let by_hand = if policies.contains(&name) { &[] } else { &before[..] };
        let mut replaced = Vec::new();
        for (name, _) in KINDS.into_iter().filter(|(name, _)| !ingress.value(name).is_empty()) {
            let entry = format!("{name}={}", snippet_digest(ingress.value(name)));
            replaced.extend((self.converted(key, name).is_some() || by_hand.contains(&entry)).then_some(entry));
        }
        let has_policy = merged.spec != json!({});
        if replaced.is_empty() && !has_policy {
            return;
        }
        replaced.extend(before.into_iter().filter(|entry| KINDS.iter().all(|(name, _)| !entry.starts_with(name))));
        if !has_policy {
            policies.retain(|other| *other != name);
        } else {
            policies.extend((!policies.contains(&name)).then(|| name.clone()));
            plan.objects.push(json!({
                "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy",
                "metadata": { "namespace": &*key.namespace, "name": name }, "spec": merged.spec,
            }));
        }
        let mut annotations = original["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
        for (name, entries) in [(POLICY, policies), (REPLACES_SNIPPETS, replaced)] {
            annotations.remove(name);
            annotations.extend((!entries.is_empty()).then(|| (name.to_owned(), entries.join(",").into())));
        }
        annotations.extend(
            merged.annotations.into_iter().map(|(name, value)| (format!("{}/{name}", nginx.prefix()), value.into())),
        );
        let mut manifest = original.clone();
        manifest["metadata"]["annotations"] = Value::Object(annotations);
        plan.ingresses.insert(key.clone(), manifest);
    }
}

/// Returns `INGRESS-snippets`, with a number if that is the name of a policy that the Ingress does not use.
fn policy_name(ingress: &NamespacedName, attached: &[String], inventory: &Inventory) -> String {
    let stem: String = ingress.name.chars().take(230).collect();
    let stem = format!("{}-snippets", stem.trim_end_matches('.'));
    let is_free = |name: &String| {
        let id = ObjectId::new(ObjectKind::RoutePolicy, NamespacedName::new(&*ingress.namespace, name.as_str()));
        attached.contains(name) || inventory.get(&id).is_none()
    };
    [stem.clone()]
        .into_iter()
        .chain((2..u32::MAX).map(|number| format!("{stem}-{number}")))
        .find(is_free)
        .unwrap_or(stem)
}
