//! An Ingress claims hosts and paths, and may request modes for its hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::hosts::{Mode, ModeRequest};
use super::parse::{DomainClaim, Parsed, Route};
use super::path_claims::{Contender, PathKind, PathSlot};
use super::regex;
use super::tls::TlsChoices;
use crate::model::{HostClaim, HostKey};

/// The entries of one Ingress in the claim indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Registration {
    pub(crate) hosts: BTreeMap<HostKey, (HostClaim, Option<Arc<ModeRequest>>)>,
    /// Sorted and unique.
    pub(crate) slots: Vec<(PathSlot, Contender)>,
}

impl Registration {
    pub(crate) fn new(parsed: &Parsed, choices: Option<&TlsChoices>) -> Registration {
        let hosts = parsed.hosts().filter_map(|key| {
            let claim = parsed.domains.get(&key.domain)?;
            let has_rule = parsed.has_rule(claim);
            let certificates = choices.and_then(|choices| choices.certificates.get(&key.domain)).cloned();
            let request = choices
                .filter(|_| has_rule && !claim.weak)
                .map(|choices| mode_request(parsed, choices, &key.domain, claim));
            let request = request.filter(|request| !request.modes.is_empty()).map(Arc::new);
            Some((key, (HostClaim { claimant: parsed.claimant(claim), has_rule, certificates }, request)))
        });
        let mut slots: Vec<_> = parsed.slots().collect();
        slots.sort_unstable();
        slots.dedup();
        Registration { hosts: hosts.collect(), slots }
    }
}

/// A rejected Ingress keeps the modes that affect matching or protect it, and loses those that serve traffic.
fn mode_request(parsed: &Parsed, choices: &TlsChoices, domain: &Domain, claim: &DomainClaim) -> ModeRequest {
    let (annotations, resolved) = (&parsed.annotations, choices.resolved());
    let served = annotations.rejections.is_empty() && resolved.rejections.is_empty();
    let protected = !served || annotations.access.restricts_clients();
    let mut request = ModeRequest {
        app_root: annotations.routing.app_root.clone().filter(|_| served),
        client_auth: resolved.client_auth.clone(),
        names: claim.names.to_vec(),
        ..ModeRequest::default()
    };
    for route in &claim.routes {
        match route.expression.as_deref() {
            Some(one) if one.text.is_err() => request.invalid_regexes.push(one.literal_prefix.clone()),
            Some(one) if !one.is_plain => request.expressions.push((one.literal_prefix.clone(), route.path.len())),
            None if protected && regex::looks_like_regex(route.written()) => {
                request.invalid_regexes.push(regex::literal_prefix(route.written()))
            }
            _ => {}
        }
    }
    // An exact path has nothing below it.
    let wide = claim.routes.iter().filter(|route| protected && route.kind != PathKind::Exact);
    request.protected = wide.map(Route::literal_prefix).collect();
    let requires_certificates = annotations.access.client_certificates.is_some()
        || annotations.rejections.iter().any(|rejection| rejection.annotation.contains("/auth-tls-"));
    let can_pass = !domain.is_any() && claim.root().is_some();
    let modes = [
        (Mode::Regex, claim.routes.iter().any(|route| route.expression.is_some())),
        (Mode::InvalidRegex, !request.invalid_regexes.is_empty()),
        (Mode::AppRoot, request.app_root.is_some()),
        (Mode::RouteVariables, !request.names.is_empty()),
        (Mode::ClientAuth, request.client_auth.is_some()),
        (Mode::InvalidClientAuth, requires_certificates && request.client_auth.is_none()),
        (Mode::Passthrough, served && annotations.routing.passthrough && can_pass),
        (Mode::Protected, protected),
    ];
    request.modes = modes.into_iter().filter_map(|(mode, holds)| holds.then_some(mode)).collect();
    request
}
