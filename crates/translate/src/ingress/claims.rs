//! An Ingress claims hosts and paths, and may request modes for its hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Domain;

use super::hosts::{Mode, ModeRequest, ProtectedPath};
use super::parse::{DomainClaim, Parsed};
use super::path_claims::{Contender, PathKind, PathSlot};
use super::regex;
use super::tls::TlsChoices;
use crate::model::{Finding, HostClaim, HostKey};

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

            let request = if has_rule && !claim.weak {
                choices.map(|choices| mode_request(parsed, choices, &key.domain, claim))
            } else {
                None
            };
            let request = request.filter(|request| !request.modes.is_empty()).map(Arc::new);

            let has_root = claim.routes.iter().any(|route| route.kind == PathKind::Prefix && &*route.path == "/");
            // Each copy also costs a fragment.
            let size = 1 + claim.size();
            let uses_acme = choices.is_some_and(|choices| choices.uncovered.contains_key(&key.domain));
            let is_solver = parsed.answers_only_tokens(&key.domain, claim);
            let claimant = parsed.claimant(claim);
            let claim = HostClaim { claimant, has_rule, is_solver, has_root, size, certificates, uses_acme };
            Some((key, (claim, request)))
        });

        let mut slots: Vec<_> = parsed.slots().collect();
        slots.sort_unstable();
        slots.dedup();
        Registration { hosts: hosts.collect(), slots }
    }
}

/// A rejected Ingress keeps its modes, or the requests that they match would reach other routes.
fn mode_request(parsed: &Parsed, choices: &TlsChoices, domain: &Domain, claim: &DomainClaim) -> ModeRequest {
    let annotations = &parsed.annotations;
    let resolved = choices.resolved();
    let rejected = !annotations.rejections.is_empty() || !resolved.rejections.is_empty();
    let is_invalid =
        |name: &str| annotations.rejections.iter().filter_map(Finding::annotation).any(|key| key.contains(name));

    let protected = rejected || annotations.access.restricts_clients();
    let protected_routes = if protected { &claim.routes[..] } else { &[] };
    let protected_paths = protected_routes.iter().map(|route| ProtectedPath {
        prefix: route.literal_prefix(),
        exact: route.kind == PathKind::Exact,
        is_default: route.kind == PathKind::Default,
        pattern: match &route.expression {
            _ if route.merged => Some((route.literal_prefix(), usize::MAX)),
            Some(expression) => Some((expression.literal_prefix.clone(), route.path.len())),
            None if regex::looks_like_regex(route.written()) => {
                Some((regex::literal_prefix(route.written()), route.written().len()))
            }
            None => None,
        },
        literal: route.expression.is_none() && !route.merged,
    });

    // Without its subject pattern, the setting would admit more clients.
    let has_subject = resolved.client_auth.as_ref().is_some_and(|(auth, _)| auth.subject.is_some());
    let lacks_subject = is_invalid("/auth-tls-match-cn") || (parsed.is_over_budget && has_subject);
    let mut request = ModeRequest {
        modes: Vec::new(),
        rejected,
        app_root: annotations.routing.app_root.clone(),
        client_auth: if lacks_subject { None } else { resolved.client_auth.clone() },
        lacks_passthrough_backend: resolved.hosts_without_passthrough_backend.binary_search(domain).is_ok(),
        names: claim.names.to_vec(),
        protected: protected_paths.collect(),
    };

    let can_pass = !domain.is_any() && claim.root().is_some();
    let modes = [
        (Mode::Regex, claim.routes.iter().any(|route| route.expression.is_some())),
        (Mode::AppRoot, request.app_root.is_some()),
        (Mode::Aliases, !request.names.is_empty()),
        (Mode::ClientAuth, annotations.access.client_certificates.is_some() || is_invalid("/auth-tls-")),
        (Mode::Passthrough, can_pass && (annotations.routing.passthrough || is_invalid("/ssl-passthrough"))),
        (Mode::Protected, protected),
    ];
    request.modes = modes.into_iter().filter(|(_, is_requested)| *is_requested).map(|(mode, _)| mode).collect();
    request
}
