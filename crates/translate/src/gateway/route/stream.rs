//! A TLSRoute, TCPRoute or UDPRoute becomes one match without conditions, and one action with weighted backends.

use config::{Action, Match, OrderKey, RouteAction, Share};
use gateway_types::StreamRule;

use super::backend::{Backends, Traffic};
use super::rule::Rules;
use crate::gateway::fleet::GatewayFleet;
use crate::gateway::problem::Problem;
use crate::model::{Finding, SharedResources, reasons};
use crate::objects::GatewayObject;

/// Builds the first rule. If it is invalid, the route keeps its match and refuses all traffic.
pub(super) fn build(
    backends: &mut Backends<'_>,
    route: &GatewayObject,
    specs: &[StreamRule],
    traffic: Traffic,
    fleet: Option<&GatewayFleet>,
) -> Rules {
    let (metadata, field) = (&route.metadata, "spec.rules[0]");
    let tie = (metadata.namespace().to_owned(), metadata.name().to_owned(), 0);
    let only = Match::stream(OrderKey { rank: Vec::new(), created: metadata.creation_timestamp, tie });
    let references = specs.first().map_or(&[][..], |rule| &rule.backend_refs);
    let mut shared = SharedResources::default();
    let shares = references.iter().enumerate().map(|(at, backend)| {
        let (field, weight) = (format!("{field}.backendRefs[{at}]"), backend.weight.unwrap_or(1));
        match backends.pool(&mut shared, &backend.reference(), &field, traffic, "its share of the traffic is refused") {
            Some(name) => Share::Pool { name, weight },
            None => Share::Status { status: 500, weight },
        }
    });
    let mut action = RouteAction::of(Action::Stream(shares.collect()));
    for policy in fleet.iter().flat_map(|fleet| &fleet.address_policies) {
        action.policies.push(policy.name.clone());
        shared.extend(&policy.shared);
    }
    let mut dropped = Vec::new();
    let invalid = config::check_route(&only.path, &action).err().map(|why| Problem::unsupported(field, why));
    // An unknown field of a later rule could take traffic away from the first.
    if let Some(problem) = route.unknown.first().map(|field| Problem::unknown_field(field)).or(invalid) {
        dropped.push(problem.so("all traffic is refused until this is fixed"));
        (action, shared) = (RouteAction::of(Action::Stream(Vec::new())), SharedResources::default());
    } else if references.iter().all(|backend| backend.weight == Some(0)) {
        let message = "no backend has a weight above 0, so all traffic is refused";
        backends.findings.push(Finding::warning(reasons::NO_BACKEND, format!("{field}.backendRefs"), message));
    }
    // The alpha versions allow several rules, but nothing that could select one.
    if specs.len() > 1 {
        dropped
            .push(Problem::unsupported("spec.rules[1]", "only the first rule gets traffic; move all backends to it"));
    }
    Rules { matches: vec![only], actions: vec![action], shared, regex_bytes: 0, dropped }
}
