//! Routes of all kinds are read through one interface.

use gateway_types::{
    Backend, Filter, GrpcMatch, HttpMatch, Retry, Rule, ServiceReference, SessionPersistence, StreamBackend, Timeouts,
};

use crate::objects::{GatewayObject, GatewayObjectSpec};

/// A route of any kind.
#[derive(Clone, Copy)]
pub(super) struct RouteSpec<'a>(pub(super) &'a GatewayObject);

/// A rule of an HTTPRoute or GRPCRoute.
#[derive(Default)]
pub(super) struct RuleSpec<'a> {
    pub(super) name: Option<&'a str>,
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

    pub(super) fn is_stream(self) -> bool {
        self.0.stream_rules().is_some()
    }

    /// Returns what happens to the traffic of the route while it is not served.
    pub(super) fn refusal(self) -> &'static str {
        if self.is_stream() { "refuses all traffic" } else { "returns 503" }
    }

    pub(super) fn uses_default_gateways(self) -> bool {
        let scope = match &self.0.spec {
            GatewayObjectSpec::HttpRoute(spec) => spec.use_default_gateways.as_deref(),
            GatewayObjectSpec::GrpcRoute(spec) => spec.use_default_gateways.as_deref(),
            GatewayObjectSpec::TlsRoute(spec) => spec.use_default_gateways.as_deref(),
            GatewayObjectSpec::TcpRoute(spec) | GatewayObjectSpec::UdpRoute(spec) => {
                spec.use_default_gateways.as_deref()
            }
            _ => None,
        };
        scope.is_some_and(|scope| scope != "None")
    }

    /// Returns the rules of an HTTPRoute or GRPCRoute.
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
        let of_stream = self.0.stream_rules().and_then(<[_]>::first).into_iter().flat_map(|rule| &rule.backend_refs);
        let mut references: Vec<_> = of_stream.map(StreamBackend::reference).collect();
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
        name: rule.name.as_deref(),
        matches: rule.matches.iter().map(wrap).collect(),
        filters: &rule.filters,
        backends: &rule.backend_refs,
        timeouts: rule.timeouts.as_deref(),
        retry: rule.retry.as_deref(),
        session: rule.session_persistence.as_deref(),
    };
    rules.unwrap_or_default().iter().map(read).collect()
}
