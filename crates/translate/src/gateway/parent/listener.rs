//! A listener is checked against the ports of its fleet, and says which routes it admits.

use std::sync::Arc;

use config::{Domain, ListenerName, Transport};
use gateway_types::{FrontendTls, FrontendValidation, GROUP, ObjectReference, RouteKind};

use crate::gateway::fleet::{FleetPorts, Port, PortRequest};
use crate::gateway::selector::Namespaces;
use crate::model::{ConditionReason, Finding};
use crate::objects::{FleetProtocol, GatewayObject, NamespacedName, ObjectKind};
use crate::tenancy::port_claims::ListenerMode;

/// The key in `tls.options` with which a listener opts in to an ACME certificate.
pub(super) const ACME_OPTION: &str = "scalws.io/acme";

/// The ACME certificate of a listener that has opted in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ListenerAcme {
    /// Where the certificate is stored.
    pub(crate) secret: Option<NamespacedName>,
    /// Why none may be ordered. One that was already issued is still served.
    pub(super) obstacle: Option<&'static str>,
}

/// A parsed listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    pub(crate) name: String,
    /// The port as written.
    pub(crate) port: u16,
    /// The port that the proxies listen on. If `None`, the listener claims nothing.
    pub(crate) container_port: Option<ListenerName>,
    /// Set if the port is opened only because listeners ask for it.
    pub(super) request: Option<PortRequest>,
    /// `None` if the protocol is not supported.
    pub(crate) mode: Option<ListenerMode>,
    /// `None` if the hostname is invalid.
    pub(crate) domain: Option<Domain>,
    pub(crate) namespaces: Namespaces,
    pub(crate) kinds: Vec<ObjectKind>,
    pub(super) invalid_kind: Option<Finding<ConditionReason>>,
    /// Why the listener is not accepted.
    pub(super) problem: Option<Finding<ConditionReason>>,
    pub(super) certificates: Vec<ObjectReference>,
    pub(crate) acme: Option<ListenerAcme>,
    /// The client certificate validation, with explicit namespaces, and its field in the Gateway.
    pub(super) validation: Option<(Arc<FrontendValidation>, String)>,
}

/// Parses a hostname of the Gateway API, whose wildcard matches one or more labels.
pub(crate) fn hostname(text: &str) -> Result<Domain, String> {
    let (wildcard, rest) = text.strip_prefix("*.").map_or(("", text), |rest| ("**.", rest));
    let parsed = if !rest.contains('*') { format!("{wildcard}{rest}").parse().ok() } else { None };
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
        let Some(own) = protocol(spec) else { return listener };
        let others = specs.iter().enumerate().filter(|(at, other)| *at != index && other.port == spec.port);
        let mut others = others.filter_map(|(_, other)| Some((other, protocol(other)?)));
        if let Some(request) = &mut listener.request {
            request.is_ambiguous =
                others.clone().any(|(_, other)| other.transport() == own.transport() && !other.is_compatible(own));
        }
        // Within one object nobody wins (Gateway API, `GatewaySpec.listeners`).
        let twin = others.find(|(other, protocol)| protocol.is_compatible(own) && other.hostname == spec.hostname);
        let twin = twin.map(|(other, _)| {
            let message = format!("listener {:?} has the same port and hostname; remove one of them", other.name);
            Finding::new(ConditionReason::HostnameConflict, &field, message)
        });
        listener.problem = listener.problem.or(object.unknown_in(&field).map(Finding::unknown_field)).or(twin);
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
    let mode = protocol(spec).map(|protocol| mode(protocol, spec));
    let port = port(field, spec, ports);
    let written = spec.hostname.as_deref().filter(|text| !text.is_empty());
    let domain = match written {
        Some(text) if mode.is_none_or(ListenerMode::has_hostname) => hostname(text),
        _ => Ok(Domain::any()),
    };
    let domain = domain.map_err(|why| Finding::unsupported(format!("{field}.hostname"), why));
    let allowed = spec.allowed_routes.clone().unwrap_or_default();
    let namespaces_field = format!("{field}.allowedRoutes.namespaces");
    let (namespaces, invalid_namespaces) =
        Namespaces::read(allowed.namespaces.as_ref(), Namespaces::Same, &namespaces_field);
    let (kinds, invalid_kind) = kinds(field, &allowed.kinds, mode.map_or(&[], ListenerMode::route_kinds));
    let is_https = mode == Some(ListenerMode::Https);
    let of_port = frontend.and_then(|(namespace, tls)| validation(namespace, tls, spec.port));
    let is_offloaded = matches!((&port, ports), (Ok(Some((port, _))), Some(ports)) if ports.is_offloaded(*port));
    let needs_tls = if is_offloaded { needs_handshake(field, spec, of_port.as_ref()) } else { None };
    let validation = if is_https { of_port } else { None };
    let problems = [port.as_ref().err(), domain.as_ref().err(), invalid_namespaces.as_ref(), needs_tls.as_ref()];
    let problem = problems.into_iter().flatten().next().cloned();
    let port = port.ok().flatten();
    let tls = if mode.is_some_and(ListenerMode::terminates_tls) { spec.tls.as_ref() } else { None };
    Listener {
        name: spec.name.clone(),
        port: spec.port,
        container_port: port.map(|(port, _)| port.listener()),
        request: port.and_then(|(port, is_offered)| (!is_offered).then_some(PortRequest { port, is_ambiguous: false })),
        mode,
        domain: domain.ok(),
        namespaces,
        kinds,
        invalid_kind,
        problem: problem.or_else(|| unsupported_setting(field, spec, mode?, validation.as_ref())),
        acme: tls
            .is_some_and(|tls| tls.options.get(ACME_OPTION).is_some_and(|value| value == "true"))
            .then(ListenerAcme::default),
        certificates: tls.iter().flat_map(|tls| tls.certificate_refs.clone()).collect(),
        validation,
    }
}

fn protocol(spec: &gateway_types::Listener) -> Option<FleetProtocol> {
    FleetProtocol::ALL.into_iter().find(|protocol| protocol.as_str() == spec.protocol)
}

fn mode(protocol: FleetProtocol, spec: &gateway_types::Listener) -> ListenerMode {
    let terminates = spec.tls.as_ref().and_then(|tls| tls.mode.as_deref()).is_none_or(|mode| mode == "Terminate");
    match protocol {
        FleetProtocol::Http => ListenerMode::Http,
        FleetProtocol::Https => ListenerMode::Https,
        FleetProtocol::Tls if terminates => ListenerMode::TlsTerminate,
        FleetProtocol::Tls => ListenerMode::TlsPassthrough,
        FleetProtocol::Tcp => ListenerMode::Tcp,
        FleetProtocol::Udp => ListenerMode::Udp,
    }
}

/// Returns the port and whether the fleet offers it, or `None` without a fleet, which is a problem of the Gateway.
fn port(
    field: &str,
    spec: &gateway_types::Listener,
    ports: Option<&FleetPorts>,
) -> Result<Option<(Port, bool)>, Finding<ConditionReason>> {
    let protocol = protocol(spec).ok_or_else(|| {
        let message = format!("{:?} is not supported; use HTTP, HTTPS, TLS, TCP or UDP", spec.protocol);
        Finding::new(ConditionReason::UnsupportedProtocol, format!("{field}.protocol"), message)
    })?;
    let Some(ports) = ports else { return Ok(None) };
    let of_tcp = ports.find(Transport::Tcp, spec.port);
    match ports.find(protocol.transport(), spec.port) {
        Some(port) if port.protocol.is_compatible(protocol) => Ok(Some((port, true))),
        // The listener is invalid but keeps its claim, so that offloading a port hands no host to another namespace.
        Some(port) if ports.is_offloaded(port) && protocol.uses_tls() => Ok(Some((port, true))),
        Some(port) => Err(protocol_conflict(field, spec.port, port.protocol)),
        None if of_tcp.is_some_and(|port| port.http3) => Err(http3_conflict(field, spec.port)),
        None => match ports.open(protocol, spec.port) {
            Ok(port) => Ok(Some((port, false))),
            Err(why) => Err(Finding::new(ConditionReason::PortUnavailable, format!("{field}.port"), why)),
        },
    }
}

pub(super) fn protocol_conflict(field: &str, port: u16, served: FleetProtocol) -> Finding<ConditionReason> {
    let message = format!("the fleet serves {} on port {port}; use that protocol or another port", served.as_str());
    Finding::new(ConditionReason::ProtocolConflict, format!("{field}.protocol"), message)
}

/// Refuses a UDP listener on the number of an HTTPS port.
pub(super) fn http3_conflict(field: &str, port: u16) -> Finding<ConditionReason> {
    let message = format!("the fleet serves HTTP/3 on UDP port {port}; use another port");
    Finding::new(ConditionReason::PortUnavailable, format!("{field}.port"), message)
}

fn kinds(
    field: &str,
    wanted: &[RouteKind],
    supported: &[ObjectKind],
) -> (Vec<ObjectKind>, Option<Finding<ConditionReason>>) {
    let is = |wanted: &RouteKind, kind: &ObjectKind| {
        wanted.kind == *kind && wanted.group.as_deref().is_none_or(|group| group == GROUP)
    };
    let kinds = supported.iter().copied().filter(|kind| wanted.is_empty() || wanted.iter().any(|one| is(one, kind)));
    let invalid = wanted.iter().enumerate().find(|(_, one)| !supported.iter().any(|kind| is(one, kind)));
    let problem = invalid.map(|(at, one)| {
        let names = Vec::from_iter(supported.iter().map(|kind| kind.as_str()));
        let fix = if names.is_empty() { String::new() } else { format!("; use {}", names.join(" or ")) };
        let message = format!("{:?} is not supported on this listener{fix}", one.kind);
        Finding::new(ConditionReason::InvalidRouteKinds, format!("{field}.allowedRoutes.kinds[{at}]"), message)
    });
    (kinds.collect(), problem)
}

pub(super) fn validation(namespace: &str, tls: &FrontendTls, port: u16) -> Option<(Arc<FrontendValidation>, String)> {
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

/// Refuses a listener on an offloaded port if it uses TLS, or its Gateway requires client certificates there.
fn needs_handshake(
    field: &str,
    spec: &gateway_types::Listener,
    validation: Option<&(Arc<FrontendValidation>, String)>,
) -> Option<Finding<ConditionReason>> {
    let port = spec.port;
    if protocol(spec).is_some_and(FleetProtocol::uses_tls) {
        let message = format!(
            "a load balancer terminates TLS on port {port}; use the protocol HTTP without tls, which counts as HTTPS \
             there"
        );
        return Some(Finding::new(ConditionReason::ProtocolConflict, format!("{field}.protocol"), message));
    }

    let (validation, settings) = validation?;
    if validation.mode.as_deref() == Some("AllowInsecureFallback") {
        return None;
    }
    let message = format!(
        "the Gateway's {settings} requires client certificates, but a load balancer terminates TLS on port {port}; use \
         an HTTPS listener on another port"
    );
    Some(Finding::unsupported(format!("{field}.port"), message))
}

/// Finds a setting that cannot be honored. Ignoring it could admit requests that it would deny.
fn unsupported_setting(
    field: &str,
    spec: &gateway_types::Listener,
    mode: ListenerMode,
    validation: Option<&(Arc<FrontendValidation>, String)>,
) -> Option<Finding<ConditionReason>> {
    let refuse = |part: &str, message: &str| Some(Finding::unsupported(format!("{field}.{part}"), message));
    if spec.filters.as_ref().is_some_and(|filters| !filters.requests.is_empty()) {
        return refuse("filters", "listener filters are not supported; put the filter on each route");
    }
    if let Some((validation, field)) = validation
        && !matches!(validation.mode.as_deref(), Some("AllowValidOnly" | "AllowInsecureFallback"))
    {
        return Some(Finding::unsupported(format!("{field}.mode"), "must be AllowValidOnly or AllowInsecureFallback"));
    }
    if !mode.has_hostname() && spec.hostname.as_deref().is_some_and(|text| !text.is_empty()) {
        return refuse("hostname", &format!("a {} listener cannot match a hostname; remove it", spec.protocol));
    }
    let tls = spec.tls.as_ref()?;
    match (mode, tls.mode.as_deref().unwrap_or("Terminate")) {
        (ListenerMode::Https | ListenerMode::TlsTerminate, "Terminate")
        | (ListenerMode::TlsPassthrough, "Passthrough") => {
            tls.options.iter().find_map(|(key, value)| match (key == ACME_OPTION && mode.terminates_tls(), &**value) {
                (true, "true" | "false") => None,
                (true, _) => refuse("tls.options", &format!("{key} is {value:?}; use \"true\" or \"false\"")),
                (false, _) if mode.terminates_tls() && key.starts_with("scalws") => {
                    refuse("tls.options", &format!("{key:?} is not supported; did you mean {ACME_OPTION}?"))
                }
                (false, _) => refuse("tls.options", &format!("{key:?} is not supported; remove it")),
            })
        }
        (ListenerMode::Https, _) => refuse("tls.mode", "an HTTPS listener must use Terminate"),
        (ListenerMode::TlsPassthrough, _) => refuse("tls.mode", "must be Terminate or Passthrough"),
        _ => refuse("tls", &format!("protocol {} cannot have TLS settings; use HTTPS or TLS", spec.protocol)),
    }
}
