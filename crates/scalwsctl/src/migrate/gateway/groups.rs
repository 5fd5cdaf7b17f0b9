//! Converts the Ingresses in groups that share hosts, and keeps a group if the conversion is not safe.
//!
//! An Ingress and a route cannot share a host, so a group is replaced whole or not at all. The paths of an Ingress that
//! is kept therefore never fall to a wider route.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use config::Domain;
use serde_json::json;
use translate::{
    Change, ClusterState, NamespacedName, Object, ObjectId, ObjectKind, Served, Severity, Translation, translate,
};

use super::compare::{difference, requests};
use super::configuration::{Configuration, Host, ingress_of};
use super::handling::{Outcome, handle};
use super::host;
use super::input::Input;
use super::output::{Output, Specs};
use crate::migrate::placeholders::{Need, placeholder};
use crate::migrate::report::Remark;
use crate::output::progress;

/// Ingresses that are connected by their hosts.
pub(super) struct Group<'a> {
    pub(super) ingresses: BTreeSet<NamespacedName>,
    hosts: BTreeMap<&'a Domain, &'a Host<'a>>,
    /// The replacement, or why the Ingresses are kept.
    pub(super) output: Result<Output, String>,
    /// What the comparison found, with at most one example per Ingress and topic.
    pub(super) differences: Differences,
}

type Differences = BTreeMap<(NamespacedName, String), Remark>;

/// Converts all Ingresses of `state`, which `input` is the translation of.
pub(super) fn convert<'a>(input: &'a Input<'a>, state: &ClusterState, mut specs: Specs) -> Result<Vec<Group<'a>>> {
    let mut groups = connect(input);
    for group in progress::track("converting hosts", groups.iter_mut()) {
        group.output = convert_group(input, group, &mut specs);
    }
    // An Ingress that is kept can conflict with the routes of another group, so this repeats until nothing changes.
    while verify(input, state, &mut groups)? {}
    Ok(groups)
}

/// Returns the groups in the order of their last hosts, and then the Ingresses without a host.
fn connect<'a>(input: &'a Input<'a>) -> Vec<Group<'a>> {
    let new = |ingresses, hosts| Group { ingresses, hosts, output: Err(String::new()), differences: BTreeMap::new() };
    let mut ungrouped = BTreeMap::from_iter(input.hosts.iter().filter(|(_, host)| !host.ingresses.is_empty()));
    let mut groups = Vec::new();
    while let Some(last) = ungrouped.pop_last() {
        let mut group = new(BTreeSet::new(), BTreeMap::new());
        let mut waiting = vec![last];
        while let Some((domain, host)) = waiting.pop() {
            group.hosts.insert(domain, host);
            for ingress in &host.ingresses {
                let is_new = group.ingresses.insert(ingress.clone());
                if is_new && let Some(domains) = input.domains_of.get(ingress) {
                    waiting.extend(domains.iter().filter_map(|domain| ungrouped.remove_entry(domain)));
                }
            }
        }
        groups.push(group);
    }
    groups.reverse();

    let unserved = input.ingresses.keys().filter(|key| !input.domains_of.contains_key(*key));
    groups.extend(unserved.map(|key| new(BTreeSet::from([(*key).clone()]), BTreeMap::new())));
    groups
}

fn convert_group(input: &Input<'_>, group: &Group<'_>, specs: &mut Specs) -> Result<Output, String> {
    if group.hosts.is_empty() {
        return Err("none of its paths is served".to_owned());
    }
    let mut output = Output::default();
    let served = BTreeSet::from_iter(group.hosts.keys().map(|domain| domain.as_str()));
    for (key, ingress) in group.ingresses.iter().filter_map(|key| Some((key, input.ingresses.get(key)?))) {
        let draft = input.translation.drafts.get(&ObjectId::new(ObjectKind::Ingress, key.clone()));
        if draft.is_none_or(|draft| draft.served == Served::Refused) {
            return Err(format!("Ingress {key} is rejected; fix that first"));
        }
        for service in ingress.services().filter(|service| service.port.number == 0) {
            let name = NamespacedName::new(&key.namespace, &service.name);
            if input.inventory.is_unavailable(&ObjectId::new(ObjectKind::Service, name.clone())) {
                let port = &service.port.name;
                return Err(format!("a route needs the number of port {port:?}, and Service {name} is unavailable"));
            }
        }
        let names = ingress.object.spec.tls.iter().flat_map(|tls| &tls.hosts);
        for name in names.filter(|name| !served.contains(name.as_str())) {
            output.differs(key, host::TLS, format!("{name} is only in spec.tls, so it gets no listener"));
        }
    }
    for (domain, host) in &group.hosts {
        host::convert(input, domain, host, specs, &mut output)?;
    }
    Ok(output)
}

/// Translates the output and compares it with the Ingresses. Returns whether that keeps any further group.
fn verify(input: &Input<'_>, state: &ClusterState, groups: &mut [Group<'_>]) -> Result<bool> {
    progress::show("translating the routes");
    let translation = translate(&replaced(state, groups)?);
    let after = Configuration::of(&translation)?;
    let mut has_changed = false;
    for group in progress::track("comparing requests", groups.iter_mut()) {
        let Ok(output) = &group.output else { continue };
        match check_status(&translation, output).and_then(|()| compare(input, &after, &group.hosts, output)) {
            Ok(differences) => group.differences = differences,
            Err(why) => (group.output, has_changed) = (Err(why), true),
        }
    }
    if has_changed {
        return Ok(true);
    }
    let changed = changed_hosts(input, &after, groups);
    Ok(keep_causes(&changed, groups))
}

/// Keeps the groups whose conversion may have changed the given hosts. Returns whether there are any.
fn keep_causes(changed: &[(Domain, &str)], groups: &mut [Group<'_>]) -> bool {
    let Some((first, _)) = changed.first() else { return false };
    let converted = groups.iter().filter(|group| group.output.is_ok()).flat_map(|group| &group.ingresses);
    let namespaces = BTreeSet::from_iter(converted.map(|key| &*key.namespace));

    // The cause is usually in the same namespace, such as the Ingress that named the certificate.
    let mut by_namespace = BTreeMap::new();
    for (domain, owner) in changed.iter().take_while(|(_, owner)| namespaces.contains(owner)) {
        by_namespace.entry(*owner).or_insert(domain);
    }
    let for_all = by_namespace.is_empty().then_some(first);

    let mut has_changed = false;
    for group in groups.iter_mut().filter(|group| group.output.is_ok()) {
        let near = group.ingresses.iter().find_map(|key| by_namespace.get(&*key.namespace).copied());
        let Some(domain) = near.or(for_all) else { continue };
        group.output = Err(format!("the conversion would change how {domain} is served, which remains on an Ingress"));
        has_changed = true;
    }
    has_changed
}

/// Returns `state` with the outputs in place of their Ingresses.
fn replaced(state: &ClusterState, groups: &[Group<'_>]) -> Result<ClusterState> {
    let mut state = state.clone();
    for group in groups {
        let Ok(output) = &group.output else { continue };
        for key in &group.ingresses {
            state.apply(&Change::Delete(ObjectId::new(ObjectKind::Ingress, key.clone()).reference()));
        }
        for (id, (object, _)) in &output.objects {
            let mut object = object.clone();
            let is_awaiting = output.awaiting_certificate.contains(id);
            // The routes must also be right once the certificate exists.
            if is_awaiting && let Some(tls) = object.pointer_mut("/spec/listeners/1/tls") {
                let name = "placeholder.invalid";
                *tls = json!({ "certificateRefs": [{ "name": name }] });
                let secret = ObjectId::new(ObjectKind::Secret, NamespacedName::new(&id.key().namespace, name));
                let secret = placeholder(&secret, &[Need::Certificate(name.to_owned())].into())?;
                state.apply(&Change::Put(Object::from_value(secret)?.into()));
            }
            state.apply(&Change::Put(Object::from_value(object)?.into()));
        }
    }
    Ok(state)
}

fn check_status(translation: &Translation, output: &Output) -> Result<(), String> {
    let drafts = output.objects.keys().filter_map(|id| Some((id, translation.drafts.get(id)?)));
    for (id, draft) in drafts.filter(|(_, draft)| draft.served != Served::Full) {
        let mut warnings = draft.findings.iter().filter(|finding| finding.severity == Severity::Warning);
        if let Some(finding) = warnings.find(|finding| finding.reason != translate::Reason::CertificateMismatch) {
            return Err(format!("its {} would not be served: {}: {}", id.kind(), finding.field, finding.message));
        }
    }
    Ok(())
}

/// Returns a name that only `domain` serves. `labels` replaces its wildcard.
fn name_of(domain: &Domain, labels: &str) -> String {
    if domain.is_any() { format!("{labels}.invalid") } else { domain.as_str().replace('*', labels) }
}

fn compare(
    input: &Input<'_>,
    after: &Configuration,
    hosts: &BTreeMap<&Domain, &Host<'_>>,
    output: &Output,
) -> Result<Differences, String> {
    let mut differences = BTreeMap::new();
    for (domain, host) in hosts {
        let mut all = requests(&name_of(domain, "any-name"), host.routes.iter());
        if domain.is_wildcard() && !domain.is_any() {
            // The listener takes names with more labels from the catch-all.
            let catch_all = input.hosts.get(&Domain::any()).into_iter().flat_map(|host| &host.routes);
            all.extend(requests(&name_of(domain, "any.name"), host.routes.iter().chain(catch_all)));
        }
        for request in &all {
            let now = handle(after, request);
            // The loss of HTTPS is already reported, but no other host may take these requests.
            if request.https && output.http_only.contains(*domain) && now.outcome == Outcome::NoRoute {
                continue;
            }
            let before = handle(input.configuration, request);
            let Some(remark) = difference(request, &before, &now, host.is_protected)? else {
                continue;
            };
            let source = before.source.as_ref().and_then(ingress_of).filter(|key| host.ingresses.contains(key));
            if let Some(ingress) = source.or_else(|| host.routes.first().map(|route| route.ingress.clone())) {
                differences.entry((ingress, remark.about.clone())).or_insert(remark);
            }
        }
    }
    Ok(differences)
}

/// Returns the first hosts that are not converted and yet served differently, each with its owner.
fn changed_hosts<'a>(input: &Input<'a>, after: &Configuration, groups: &[Group<'a>]) -> Vec<(Domain, &'a str)> {
    let hosts_after = after.hosts();
    let has_other_tls = |domain: &Domain, host: &Host<'_>| {
        !host.routes.is_empty() && hosts_after.get(domain).map(|host| host.tls) != Some(host.tls)
    };
    let is_changed = |domain: &Domain, host: &Host<'_>| {
        let is_served_alike = |request| handle(input.configuration, &request) == handle(after, &request);
        has_other_tls(domain, host)
            || !requests(&name_of(domain, "any-name"), host.routes.iter()).into_iter().all(is_served_alike)
    };
    let kept = groups.iter().filter(|group| group.output.is_err()).flat_map(|group| &group.hosts);
    let changed = Vec::from_iter(kept.filter(|(domain, host)| is_changed(domain, host)));
    if !changed.is_empty() {
        // A host gets its certificate from its own namespace, so one round can handle that for many namespaces. Any
        // other change may have the same cause as the first.
        let count = changed.iter().take_while(|(domain, host)| has_other_tls(domain, host)).count().max(1);
        return changed.into_iter().take(count).map(|(domain, host)| ((*domain).clone(), host.owner)).collect();
    }

    // A kept Ingress must not start to serve a name either, as its default backend could.
    let has_routes = |domain: &Domain| input.hosts.get(domain).is_some_and(|host| !host.routes.is_empty());
    let gained = hosts_after.iter().filter(|(domain, host)| !host.routes.is_empty() && !has_routes(domain));
    gained.take(1).map(|(domain, _)| (domain.clone(), "")).collect()
}
