//! A fleet offers ports to Gateways, and imposes its access control and caps on their routes.

use crate::cluster::FleetSettings;
use crate::model::{Finding, reasons};
use crate::objects::{ExtraPort, FleetProtocol, Tenancy};
use crate::references::policy::Policy;

/// The settings of a fleet that apply to the Gateway API.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct GatewayFleet {
    pub(crate) ports: FleetPorts,
    pub(crate) tenancy: Tenancy,
    /// The fleet's allow and deny lists.
    pub(crate) address_policies: Vec<Policy>,
    pub(crate) global_auth: Option<Policy>,
    /// The paths that are exempt from `global_auth`.
    pub(crate) no_auth_paths: Vec<String>,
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

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FleetPorts {
    /// The HTTP port, the HTTPS port, and then the extra ports.
    pub(crate) offered: Vec<Port>,
    /// See [`crate::Settings::opens_ports`].
    opens_ports: bool,
    /// Reports the extra ports that are ignored.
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
            let is_taken = offered.iter().any(|other| other.public == public || other.container == container);
            if is_taken || public == 0 || container == 0 {
                let message = format!(
                    "port {public} (container port {container}) is 0 or already in use, so it is ignored; use another"
                );
                findings.push(Finding::warning(reasons::SETTING_INVALID, format!("spec.extraPorts[{at}]"), message));
            } else {
                offered.push(Port { public, container, protocol });
            }
        }
        FleetPorts { offered, opens_ports, findings }
    }

    /// Returns the declared port that a listener means by `port`.
    pub(crate) fn find(&self, port: u16) -> Option<Port> {
        let local = || match port {
            80 => self.offered.first(),
            443 => self.offered.get(1),
            _ => self.offered.iter().find(|offered| offered.container == port),
        };
        let public = self.offered.iter().find(|offered| offered.public == port);
        public.or_else(|| local().filter(|_| self.opens_ports)).copied()
    }

    /// Returns whether `port` is opened when a listener asks for it.
    pub(crate) fn opens(&self, port: u16) -> bool {
        self.opens_ports && port != 0 && self.find(port).is_none()
    }
}
