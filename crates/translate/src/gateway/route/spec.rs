//! HTTPRoutes and GRPCRoutes are read through one interface.

use gateway_types::{
    Backend, Filter, GrpcMatch, HttpMatch, Retry, Rule, ServiceReference, SessionPersistence, Timeouts,
};

use crate::objects::{GatewayObject, GatewayObjectSpec};

/// A route of any kind.
#[derive(Clone, Copy)]
pub(super) struct RouteSpec<'a>(pub(super) &'a GatewayObject);

/// A rule of an HTTPRoute or GRPCRoute.
#[derive(Default)]
pub(super) struct RuleSpec<'a> {
    pub(super) matches: Vec<MatchSpec<'a>>,
    pub(super) filters: &'a [Filter],
    pub(super) backends: &'a [Backend],
    pub(super) timeouts: Option<&'a Timeouts>,
    pub(super) retry: Option<&'a Retry>,
    pub(super) session: Option<&'a SessionPersistence>,
}

#[derive(Clone, Copy)]
pub(super) enum MatchSpec<'a> {
    Http(&'a HttpMatch),
    Grpc(&'a GrpcMatch),
}

impl<'a> RouteSpec<'a> {
    pub(super) fn is_grpc(self) -> bool {
        matches!(self.0.spec, GatewayObjectSpec::GrpcRoute(_))
    }

    /// Returns `None` for a kind of route that is not supported.
    pub(super) fn hostnames(self) -> Option<&'a [String]> {
        match &self.0.spec {
            GatewayObjectSpec::HttpRoute(spec) => Some(&spec.hostnames),
            GatewayObjectSpec::GrpcRoute(spec) => Some(&spec.hostnames),
            _ => None,
        }
    }

    pub(super) fn uses_default_gateways(self) -> bool {
        let scope = match &self.0.spec {
            GatewayObjectSpec::HttpRoute(spec) => spec.use_default_gateways.as_deref(),
            GatewayObjectSpec::GrpcRoute(spec) => spec.use_default_gateways.as_deref(),
            _ => None,
        };
        scope.is_some_and(|scope| scope != "None")
    }

    pub(super) fn rules(self) -> Vec<RuleSpec<'a>> {
        match &self.0.spec {
            GatewayObjectSpec::HttpRoute(spec) if spec.rules.is_none() => vec![RuleSpec::default()],
            GatewayObjectSpec::HttpRoute(spec) => rules(spec.rules.as_deref(), MatchSpec::Http),
            GatewayObjectSpec::GrpcRoute(spec) => rules(spec.rules.as_deref(), MatchSpec::Grpc),
            _ => Vec::new(),
        }
    }

    /// Returns the backends, mirrors and authorization services of all rules.
    pub(super) fn service_references(self) -> Vec<ServiceReference> {
        let mut references = Vec::new();
        for rule in self.rules() {
            references.extend(rule.backends.iter().map(Backend::reference));
            for filter in rule.filters {
                references.extend(filter.request_mirror.iter().map(|mirror| mirror.backend_ref.clone()));
                references.extend(filter.external_auth.iter().map(|auth| auth.backend_ref.clone()));
            }
        }
        references
    }
}

fn rules<'a, M>(rules: Option<&'a [Rule<M>]>, wrap: fn(&'a M) -> MatchSpec<'a>) -> Vec<RuleSpec<'a>> {
    let read = |rule: &'a Rule<M>| RuleSpec {
        matches: rule.matches.iter().map(wrap).collect(),
        filters: &rule.filters,
        backends: &rule.backend_refs,
        timeouts: rule.timeouts.as_deref(),
        retry: rule.retry.as_deref(),
        session: rule.session_persistence.as_deref(),
    };
    rules.unwrap_or_default().iter().map(read).collect()
}
