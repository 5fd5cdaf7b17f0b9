//! An Ingress claims hosts and paths, and may request modes for its hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::hosts::{Topic, Wishes};
use super::parse::{DomainClaim, Parsed, Route};
use super::path_claims::{Contender, PathKind, PathSlot};
use super::regex;
use super::tls::TlsChoices;
use crate::model::{HostClaim, HostKey};

/// The entries of one Ingress in the claim indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Registration {
    pub(crate) hosts: BTreeMap<HostKey, (HostClaim, Option<Arc<Wishes>>)>,
    /// Sorted and unique.
    pub(crate) slots: Vec<(PathSlot, Contender)>,
}

impl Registration {
    pub(crate) fn new(parsed: &Parsed, choices: Option<&TlsChoices>) -> Registration {
        let hosts = parsed.hosts().filter_map(|key| {
            let claim = parsed.domains.get(&key.domain)?;
            let has_rule = parsed.has_rule(claim);
            let certificates = choices.and_then(|choices| choices.certificates.get(&key.domain)).cloned();
            let wishes =
                choices.filter(|_| has_rule && !claim.weak).map(|choices| wishes(parsed, choices, &key.domain, claim));
            let wishes = wishes.filter(|wishes| !wishes.topics.is_empty()).map(Arc::new);
            Some((key, (HostClaim { claimant: parsed.claimant(claim), has_rule, certificates }, wishes)))
        });
        let mut slots: Vec<_> = parsed.slots().collect();
        slots.sort_unstable();
        slots.dedup();
        Registration { hosts: hosts.collect(), slots }
    }
}

/// A rejected Ingress keeps the modes that affect matching or protect it, and loses those that serve traffic.
fn wishes(parsed: &Parsed, choices: &TlsChoices, domain: &Domain, claim: &DomainClaim) -> Wishes {
    let (annotations, referents) = (&parsed.annotations, choices.referents());
    let served = annotations.refusals.is_empty() && referents.refusals.is_empty();
    let guarded = !served || annotations.access.keeps_out();
    let mut wishes = Wishes {
        app_root: annotations.routing.app_root.clone().filter(|_| served),
        client_auth: referents.client_auth.clone(),
        names: claim.names.to_vec(),
        ..Wishes::default()
    };
    for route in &claim.routes {
        match route.expression.as_deref() {
            Some(one) if one.text.is_err() => wishes.unbuilt.push(one.beginning.clone()),
            Some(one) if !one.is_plain => wishes.expressions.push((one.beginning.clone(), route.path.len())),
            None if guarded && regex::looks_like_one(route.written()) => {
                wishes.unbuilt.push(regex::beginning(route.written()))
            }
            _ => {}
        }
    }
    // An exact path has nothing below it.
    let wide = claim.routes.iter().filter(|route| guarded && route.kind != PathKind::Exact);
    wishes.guarded = wide.map(Route::beginning).collect();
    let asks_for_certificates = annotations.access.client_certificates.is_some()
        || annotations.refusals.iter().any(|refusal| refusal.annotation.contains("/auth-tls-"));
    let can_pass = !domain.is_any() && claim.root().is_some();
    let topics = [
        (Topic::Regex, claim.routes.iter().any(|route| route.expression.is_some())),
        (Topic::Unbuilt, !wishes.unbuilt.is_empty()),
        (Topic::AppRoot, wishes.app_root.is_some()),
        (Topic::Names, !wishes.names.is_empty()),
        (Topic::ClientAuth, wishes.client_auth.is_some()),
        (Topic::BrokenClientAuth, asks_for_certificates && wishes.client_auth.is_none()),
        (Topic::Passthrough, served && annotations.routing.passthrough && can_pass),
        (Topic::Guarded, guarded),
    ];
    wishes.topics = topics.into_iter().filter_map(|(topic, holds)| holds.then_some(topic)).collect();
    wishes
}
