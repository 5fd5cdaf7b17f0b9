//! A fleet offers ports to Gateways, and imposes its access control on their routes.

use config::{ListenerName, Recording, Transport};

use crate::cluster::FleetSettings;
use crate::model::{Finding, Reason};
use crate::objects::{ExtraPort, FleetProtocol, Tenancy};
use crate::references::policy_chain::FleetPolicies;

/// The TCP ports that a proxy pod uses for the agent's metrics and the probes of `scalwsd`.
const POD_PORTS: [u16; 2] = [9446, 9447];
/// The container ports that stand for [`POD_PORTS`] in a Gateway's own fleet.
const SUBSTITUTE_PORTS: [u16; 2] = [65446, 65447];

/// The settings of a fleet that apply to the Gateway API.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct GatewayFleet {
    pub(crate) ports: FleetPorts,
    /// Whether listeners may order ACME certificates.
    pub(crate) acme: bool,
    pub(crate) tenancy: Tenancy,
    pub(crate) policies: FleetPolicies,
    /// The paths that are exempt from `globalAuth`.
    pub(crate) no_auth_paths: Vec<String>,
    /// Whether and how requests are traced.
    pub(crate) recording: Recording,
    /// Why the fleet's access control cannot be enforced. Every route then returns 503.
    pub(crate) closed: Option<String>,
}

/// A port of a fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    /// The port that clients use.
    pub(crate) public: u16,
    /// The port that the proxies listen on.
    pub(crate) container: u16,
    pub(crate) protocol: FleetProtocol,
}

impl Port {
    /// Returns the name of the proxy's listener, which identifies the port within a fleet.
    pub(crate) fn listener(self) -> ListenerName {
        ListenerName { transport: self.protocol.transport(), port: self.container }
    }
}

/// A listener's request to open a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PortRequest {
    pub(crate) port: Port,
    /// Whether another listener of the same object asks for the port with an incompatible protocol.
    pub(crate) is_ambiguous: bool,
}

/// Whether a fleet opens the ports that listeners ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opening {
    Never,
    /// See [`crate::Settings::opens_ports`].
    Locally,
    /// In the Service of a Gateway's own fleet.
    InService,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FleetPorts {
    /// The HTTP port, the HTTPS port, and then the extra ports. Empty for a Gateway's own fleet.
    pub(crate) offered: Vec<Port>,
    opening: Opening,
    /// The public ports on which a load balancer terminates TLS.
    offloaded: Vec<u16>,
    /// Reports the extra and offloaded ports that are ignored.
    pub(crate) findings: Vec<Finding>,
}

impl FleetPorts {
    pub(crate) fn new(own: FleetSettings, public: FleetSettings, extra: &[ExtraPort], opens_ports: bool) -> FleetPorts {
        let mut offered = vec![
            Port { public: public.http_port, container: own.http_port, protocol: FleetProtocol::Http },
            Port { public: public.https_port, container: own.https_port, protocol: FleetProtocol::Https },
        ];
        let mut findings = Vec::new();
        for (at, ExtraPort { port: public, container_port, protocol }) in extra.iter().cloned().enumerate() {
            let container = container_port.unwrap_or(public);
            let mut others = offered.iter().filter(|other| other.protocol.transport() == protocol.transport());
            let is_taken = others.any(|other| other.public == public || other.container == container);
            if is_taken || public == 0 || container == 0 {
                let message = format!(
                    "port {public} (container port {container}) is 0 or already in use, so it is ignored; use another"
                );
                findings.push(Finding::warning(Reason::SettingInvalid, format!("spec.extraPorts[{at}]"), message));
            } else {
                offered.push(Port { public, container, protocol });
            }
        }
        let opening = if opens_ports { Opening::Locally } else { Opening::Never };
        FleetPorts { offered, opening, offloaded: Vec::new(), findings }
    }

    /// Returns the ports of a Gateway's own fleet, which has only those that listeners ask for.
    pub(crate) fn on_request() -> FleetPorts {
        FleetPorts { offered: Vec::new(), opening: Opening::InService, offloaded: Vec::new(), findings: Vec::new() }
    }

    /// Applies `tls.offloadedPorts`. An offered HTTPS port among them becomes an HTTP port.
    pub(crate) fn with_offloaded(mut self, ports: &[u16]) -> FleetPorts {
        for (at, &written) in ports.iter().enumerate() {
            match self.find(Transport::Tcp, written) {
                Some(port @ Port { protocol: FleetProtocol::Http | FleetProtocol::Https, .. }) => {
                    self.offloaded.push(port.public);
                    for offered in self.offered.iter_mut().filter(|offered| **offered == port) {
                        offered.protocol = FleetProtocol::Http;
                    }
                }
                None if self.opening != Opening::Never => self.offloaded.push(written),
                _ => {
                    let message = format!(
                        "the fleet has no HTTP or HTTPS port {written}, so it is ignored; use a port of the Service, \
                         not of the container"
                    );
                    let field = format!("spec.settings.tls.offloadedPorts[{at}]");
                    self.findings.push(Finding::warning(Reason::SettingInvalid, field, message));
                }
            }
        }
        self
    }

    /// Returns whether the plain HTTP on `port` counts as HTTPS.
    pub(crate) fn is_offloaded(&self, port: Port) -> bool {
        port.protocol == FleetProtocol::Http && self.offloaded.contains(&port.public)
    }

    /// Returns the HTTPS port that also serves Ingresses.
    pub(crate) fn ingress_https(&self) -> Option<Port> {
        self.offered.get(1).copied()
    }

    /// Returns the offered port that a listener means by `port`.
    pub(crate) fn find(&self, transport: Transport, port: u16) -> Option<Port> {
        let offered = || self.offered.iter().filter(|offered| offered.protocol.transport() == transport);
        let local = || match (transport, port) {
            (Transport::Tcp, 80) => self.offered.first(),
            (Transport::Tcp, 443) => self.offered.get(1),
            _ => offered().find(|offered| offered.container == port),
        };
        let public = offered().find(|offered| offered.public == port);
        if self.opening == Opening::Locally { public.or_else(local).copied() } else { public.copied() }
    }

    /// Returns the port that is opened when a listener asks for one that is not offered. The error says why none is.
    pub(crate) fn open(&self, protocol: FleetProtocol, public: u16) -> Result<Port, String> {
        let reserved = || Err(format!("port {public} is reserved; use another"));
        let container = match (self.opening, protocol.transport(), public) {
            (Opening::Never, ..) => {
                let offered = self.offered.iter().map(|port| format!("{} {}", port.protocol.as_str(), port.public));
                return Err(format!(
                    "the fleet does not offer port {public} (available: {}); its owner can add it to extraPorts",
                    offered.collect::<Vec<_>>().join(", ")
                ));
            }
            (.., 0) => return reserved(),
            (Opening::InService, Transport::Tcp, _) if SUBSTITUTE_PORTS.contains(&public) => return reserved(),
            (Opening::InService, Transport::Tcp, _) => {
                POD_PORTS.iter().position(|port| *port == public).map_or(public, |at| SUBSTITUTE_PORTS[at])
            }
            _ => public,
        };
        Ok(Port { public, container, protocol })
    }
}
