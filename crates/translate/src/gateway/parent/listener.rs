//! A listener is checked against the ports of its fleet, and says which routes it admits.

use std::sync::Arc;

use config::Domain;
use gateway_types::{FrontendTls, FrontendValidation, GROUP, ObjectReference, RouteKind};

use crate::gateway::fleet::FleetPorts;
use crate::gateway::problem::Problem;
use crate::gateway::selector::Namespaces;
use crate::objects::{FleetProtocol, GatewayObject};

/// The kinds of routes that HTTP and HTTPS listeners support.
const ROUTE_KINDS: [&str; 2] = ["HTTPRoute", "GRPCRoute"];

/// A parsed listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    pub(crate) name: String,
    /// The port as written.
    pub(crate) port: u16,
    /// The port that the proxies listen on. If `None`, the listener claims nothing.
    pub(crate) container_port: Option<u16>,
    /// Whether the port is opened only because listeners ask for it.
    pub(super) opens_port: bool,
    /// `None` if the protocol is not supported.
    pub(crate) protocol: Option<FleetProtocol>,
    /// `None` if the hostname is invalid.
    pub(crate) domain: Option<Domain>,
    pub(crate) namespaces: Namespaces,
    pub(crate) kinds: Vec<&'static str>,
    pub(super) invalid_kind: Option<Problem>,
    /// Why the listener is not accepted.
    pub(super) problem: Option<Problem>,
    pub(super) certificates: Vec<ObjectReference>,
    /// The client certificate validation, with explicit namespaces, and its field in the Gateway.
    pub(super) validation: Option<(Arc<FrontendValidation>, String)>,
}

/// Parses a hostname of the Gateway API, whose wildcard matches one or more labels.
pub(crate) fn hostname(text: &str) -> Result<Domain, String> {
    let (wildcard, rest) = text.strip_prefix("*.").map_or(("", text), |rest| ("**.", rest));
    let parsed = format!("{wildcard}{rest}").parse().ok().filter(|_| !rest.contains('*'));
    parsed.ok_or_else(|| format!("{text:?} is not a DNS name, optionally starting with \"*.\""))
}

/// Parses all listeners of an object. `frontend` is the namespace of the Gateway and its settings.
pub(super) fn parse_all(
    object: &GatewayObject,
    specs: &[gateway_types::Listener],
    ports: Option<&FleetPorts>,
    frontend: Option<(&str, &FrontendTls)>,
) -> Vec<Listener> {
    let parse = |(index, spec): (usize, &gateway_types::Listener)| {
        let field = format!("spec.listeners[{index}]");
        let mut listener = parse(&field, spec, ports, frontend);
        let is_twin = |(at, other): &(usize, &gateway_types::Listener)| {
            *at != index
                && (other.port, &other.protocol, &other.hostname) == (spec.port, &spec.protocol, &spec.hostname)
        };
        // Within one object nobody wins (Gateway API, `GatewaySpec.listeners`).
        let twin = specs.iter().enumerate().find(is_twin).map(|(_, other)| {
            let message = format!("listener {:?} has the same port and hostname; remove one of them", other.name);
            Problem::new("HostnameConflict", &field, message)
        });
        listener.problem = listener.problem.or(object.unknown_in(&field).map(Problem::unknown_field)).or(twin);
        listener
    };
    specs.iter().enumerate().map(parse).collect()
}

fn parse(
    field: &str,
    spec: &gateway_types::Listener,
    ports: Option<&FleetPorts>,
    frontend: Option<(&str, &FrontendTls)>,
) -> Listener {
    let protocol = match spec.protocol.as_str() {
        "HTTP" => Some(FleetProtocol::Http),
        "HTTPS" => Some(FleetProtocol::Https),
        _ => None,
    };
    let port = container_port(field, spec, protocol, ports);
    let domain = spec.hostname.as_deref().filter(|text| !text.is_empty()).map_or_else(|| Ok(Domain::any()), hostname);
    let domain = domain.map_err(|why| Problem::unsupported(format!("{field}.hostname"), why));
    let allowed = spec.allowed_routes.clone().unwrap_or_default();
    let namespaces_field = format!("{field}.allowedRoutes.namespaces");
    let (namespaces, invalid_namespaces) =
        Namespaces::read(allowed.namespaces.as_ref(), Namespaces::Same, &namespaces_field);
    let supported = if protocol.is_some() { &ROUTE_KINDS[..] } else { &[] };
    let (kinds, invalid_kind) = kinds(field, &allowed.kinds, supported);
    let is_https = protocol == Some(FleetProtocol::Https);
    let validation = frontend.filter(|_| is_https).and_then(|(namespace, tls)| validation(namespace, tls, spec.port));
    let problems = [port.as_ref().err(), domain.as_ref().err(), invalid_namespaces.as_ref()];
    let problem = problems.into_iter().flatten().next().cloned();
    Listener {
        name: spec.name.clone(),
        port: spec.port,
        container_port: port.ok().flatten(),
        opens_port: ports.is_some_and(|ports| ports.opens(spec.port)),
        protocol,
        domain: domain.ok(),
        namespaces,
        kinds,
        invalid_kind,
        problem: problem.or_else(|| unsupported_setting(field, spec, is_https, validation.as_ref())),
        certificates: spec.tls.iter().filter(|_| is_https).flat_map(|tls| tls.certificate_refs.clone()).collect(),
        validation,
    }
}

/// Returns `Ok(None)` if there is no fleet, which is a problem of the whole Gateway.
fn container_port(
    field: &str,
    spec: &gateway_types::Listener,
    protocol: Option<FleetProtocol>,
    ports: Option<&FleetPorts>,
) -> Result<Option<u16>, Problem> {
    let uses_tcp = protocol.is_some() || ["TLS", "TCP"].contains(&spec.protocol.as_str());
    match (ports, ports.and_then(|ports| ports.find(spec.port))) {
        (_, Some(port)) if Some(port.protocol) == protocol => Ok(Some(port.container)),
        (_, Some(port)) if uses_tcp => Err(protocol_conflict(field, spec.port, port.protocol)),
        _ if protocol.is_none() => {
            let message = format!("{:?} is not supported; use HTTP or HTTPS", spec.protocol);
            Err(Problem::new("UnsupportedProtocol", format!("{field}.protocol"), message))
        }
        (None, _) => Ok(None),
        (Some(ports), _) if ports.opens(spec.port) => Ok(Some(spec.port)),
        (Some(ports), _) => {
            let offered: Vec<_> = ports.offered.iter().map(|port| port.public.to_string()).collect();
            let message = format!(
                "the fleet does not offer port {} (available: {}); its owner can add it to extraPorts",
                spec.port,
                offered.join(", ")
            );
            Err(Problem::new("PortUnavailable", format!("{field}.port"), message))
        }
    }
}

pub(super) fn protocol_conflict(field: &str, port: u16, served: FleetProtocol) -> Problem {
    let served = if served == FleetProtocol::Http { "HTTP" } else { "HTTPS" };
    let message = format!("the fleet serves {served} on port {port}; use that protocol or another port");
    Problem::new("ProtocolConflict", format!("{field}.protocol"), message)
}

fn kinds(field: &str, wanted: &[RouteKind], supported: &[&'static str]) -> (Vec<&'static str>, Option<Problem>) {
    let is = |wanted: &RouteKind, kind: &str| {
        wanted.kind == kind && wanted.group.as_deref().is_none_or(|group| group == GROUP)
    };
    let kinds = supported.iter().copied().filter(|kind| wanted.is_empty() || wanted.iter().any(|one| is(one, kind)));
    let invalid = wanted.iter().enumerate().find(|(_, one)| !supported.iter().any(|kind| is(one, kind)));
    let problem = invalid.map(|(at, one)| {
        let message = format!("{:?} is not supported on this listener; use HTTPRoute or GRPCRoute", one.kind);
        Problem::new("InvalidRouteKinds", format!("{field}.allowedRoutes.kinds[{at}]"), message)
    });
    (kinds.collect(), problem)
}

fn validation(namespace: &str, tls: &FrontendTls, port: u16) -> Option<(Arc<FrontendValidation>, String)> {
    let (settings, field) = match tls.per_port.iter().enumerate().find(|(_, one)| one.port == port) {
        Some((at, one)) => (&one.tls, format!("spec.tls.frontend.perPort[{at}].tls.validation")),
        None => (&tls.default, "spec.tls.frontend.default.validation".to_owned()),
    };
    let mut validation = settings.validation.clone()?;
    validation.mode.get_or_insert_with(|| "AllowValidOnly".to_owned());
    for reference in &mut validation.ca_certificate_refs {
        reference.namespace.get_or_insert_with(|| namespace.to_owned());
    }
    Some((Arc::new(validation), field))
}

/// Finds a setting that cannot be honored. Ignoring it could admit requests that it would deny.
fn unsupported_setting(
    field: &str,
    spec: &gateway_types::Listener,
    is_https: bool,
    validation: Option<&(Arc<FrontendValidation>, String)>,
) -> Option<Problem> {
    let refuse = |part: &str, message: &str| Some(Problem::unsupported(format!("{field}.{part}"), message));
    if spec.filters.as_ref().is_some_and(|filters| !filters.requests.is_empty()) {
        return refuse("filters", "listener filters are not supported; put the filter on each route");
    }
    if let Some((validation, field)) = validation
        && !matches!(validation.mode.as_deref(), Some("AllowValidOnly" | "AllowInsecureFallback"))
    {
        return Some(Problem::unsupported(format!("{field}.mode"), "must be AllowValidOnly or AllowInsecureFallback"));
    }
    let tls = spec.tls.as_ref()?;
    if !is_https {
        refuse("tls", "an HTTP listener cannot have TLS settings; use protocol HTTPS")
    } else if tls.mode.as_deref().is_some_and(|mode| mode != "Terminate") {
        refuse("tls.mode", "an HTTPS listener must use Terminate")
    } else {
        refuse("tls.options", &format!("{:?} is not supported; remove it", tls.options.keys().next()?))
    }
}
