//! The settings of translation come from the command line.

use std::collections::BTreeMap;

use crate::fleet_name::FleetName;

/// The `spec.controller` of the IngressClasses that this controller serves.
pub const INGRESS_CONTROLLER: &str = "scalws.io/ingress-controller";

/// The IngressClass that exists implicitly when there is no API server.
pub const BUILTIN_CLASS: &str = "nginx";

/// The GatewayClasses that exist implicitly when there is no API server.
pub const BUILTIN_GATEWAY_CLASSES: [&str; 2] = ["scalws", "edge"];

/// The listener ports of a fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FleetSettings {
    /// The HTTP port.
    pub http_port: u16,
    /// The HTTPS port.
    pub https_port: u16,
}

/// Settings from the command line, which tenants cannot change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Fleets that exist without a ProxyFleet. `default_fleet` does so only while no class names it in its parameters.
    pub fleets: BTreeMap<FleetName, FleetSettings>,
    /// Whether the ports in `fleets` override those of a ProxyFleet with the same name, because they are already bound.
    pub fleets_are_fixed: bool,
    /// Forces `tenancy.crossNamespacePaths` on for `default_fleet`.
    pub cross_namespace_paths: bool,
    /// Whether a fleet without a ProxyFleet allows ExternalName Services in every namespace.
    pub allow_external_names: bool,
    /// The fleet of classes without parameters.
    pub default_fleet: FleetName,
    /// The `spec.controller` to serve, by default [`INGRESS_CONTROLLER`].
    pub ingress_controller: String,
    /// Whether endpoints in 127.0.0.0/8 and `::1` get traffic.
    pub allow_loopback_endpoints: bool,
    /// Whether [`BUILTIN_CLASS`] and [`BUILTIN_GATEWAY_CLASSES`] exist implicitly unless a class has their name.
    pub builtin_classes: bool,
    /// The `spec.controllerName` of the GatewayClasses to serve, by default [`gateway_types::GATEWAY_CONTROLLER`].
    pub gateway_controller: String,
    /// Whether the proxies run without a Service, as under `scalwsctl up`. They then open any port that a Gateway asks
    /// for, and its ports 80 and 443 stand for the fleet's HTTP and HTTPS ports.
    pub opens_ports: bool,
    /// The namespace of the Secrets with ACME certificates and challenges. `None` switches ACME off.
    pub acme_namespace: Option<String>,
}

impl Settings {
    /// Returns the settings of `scalwsctl up` and `lint`: the fleet `scalws/default` and the built-in class.
    pub fn local(http_port: u16, https_port: u16) -> Settings {
        let default_fleet = FleetName::new("scalws", "default");
        Settings {
            fleets: BTreeMap::from([(default_fleet.clone(), FleetSettings { http_port, https_port })]),
            fleets_are_fixed: true,
            cross_namespace_paths: false,
            allow_external_names: false,
            default_fleet,
            ingress_controller: INGRESS_CONTROLLER.to_owned(),
            allow_loopback_endpoints: false,
            builtin_classes: true,
            gateway_controller: gateway_types::GATEWAY_CONTROLLER.to_owned(),
            opens_ports: true,
            acme_namespace: None,
        }
    }
}
