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
    /// Whether the UDP port with the same numbers serves HTTP/3.
    pub(crate) http3: bool,
}

impl Port {
    /// Returns a port without HTTP/3.
    pub(crate) fn new(public: u16, container: u16, protocol: FleetProtocol) -> Port {
        Port { public, container, protocol, http3: false }
    }

    fn shares_number(self, other: Port) -> bool {
        self.public == other.public || self.container == other.container
    }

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
    /// Whether HTTPS ports also serve HTTP/3.
    http3: bool,
    /// Reports the extra and offloaded ports that are ignored.
    pub(crate) findings: Vec<Finding>,
}

impl FleetPorts {
    pub(crate) fn new(own: FleetSettings, public: FleetSettings, extra: &[ExtraPort], opens_ports: bool) -> FleetPorts {
        let mut offered = vec![
            Port::new(public.http_port, own.http_port, FleetProtocol::Http),
            Port::new(public.https_port, own.https_port, FleetProtocol::Https),
        ];
        let mut findings = Vec::new();
        for (at, ExtraPort { port: public, container_port, protocol }) in extra.iter().cloned().enumerate() {
            let container = container_port.unwrap_or(public);
            let port = Port::new(public, container, protocol);
            let mut others = offered.iter().filter(|other| other.protocol.transport() == protocol.transport());
            let is_taken = others.any(|other| other.shares_number(port));
            if is_taken || public == 0 || container == 0 {
                let message = format!(
                    "port {public} (container port {container}) is 0 or already in use, so it is ignored; use another"
                );
                findings.push(Finding::warning(Reason::SettingInvalid, format!("spec.extraPorts[{at}]"), message));
            } else {
                offered.push(port);
            }
        }
        let opening = if opens_ports { Opening::Locally } else { Opening::Never };
        FleetPorts { offered, opening, offloaded: Vec::new(), http3: false, findings }
    }

    /// Returns the ports of a Gateway's own fleet, which has only those that listeners ask for.
    pub(crate) fn on_request() -> FleetPorts {
        FleetPorts {
            offered: Vec::new(),
            opening: Opening::InService,
            offloaded: Vec::new(),
            http3: false,
            findings: Vec::new(),
        }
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

    /// Applies `tls.http3`, after `tls.offloadedPorts`. An extra UDP port with the number of an HTTPS port is ignored.
    pub(crate) fn with_http3(mut self, is_enabled: bool) -> FleetPorts {
        self.http3 = is_enabled;
        for port in &mut self.offered {
            port.http3 = is_enabled && port.protocol == FleetProtocol::Https;
        }

        let http3_ports: Vec<Port> = self.offered.iter().copied().filter(|port| port.http3).collect();
        let is_taken = |port: &mut Port| {
            port.protocol == FleetProtocol::Udp && http3_ports.iter().any(|https| https.shares_number(*port))
        };
        for Port { public, container, .. } in self.offered.extract_if(.., is_taken) {
            let message = format!(
                "UDP port {public} (container port {container}) is in use by HTTP/3, so it is ignored; use another, or \
                 turn off tls.http3"
            );
            self.findings.push(Finding::warning(Reason::SettingInvalid, "spec.extraPorts", message));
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
        // HTTP/3 uses the same container port as HTTPS, so its number must then be substituted for UDP as well.
        let has_substitutes = protocol.transport() == Transport::Tcp || self.http3;
        let container = match (self.opening, public) {
            (Opening::Never, _) => {
                let offered = self.offered.iter().map(|port| format!("{} {}", port.protocol.as_str(), port.public));
                return Err(format!(
                    "the fleet does not offer port {public} (available: {}); its owner can add it to extraPorts",
                    offered.collect::<Vec<_>>().join(", ")
                ));
            }
            (_, 0) => return reserved(),
            (Opening::InService, _) if has_substitutes && SUBSTITUTE_PORTS.contains(&public) => return reserved(),
            (Opening::InService, _) if has_substitutes => {
                POD_PORTS.iter().position(|port| *port == public).map_or(public, |at| SUBSTITUTE_PORTS[at])
            }
            _ => public,
        };
        let http3 = self.http3 && protocol == FleetProtocol::Https && !self.offloaded.contains(&public);
        Ok(Port { public, container, protocol, http3 })
    }
}
