//! A fleet has ports, listeners, a default backend and a status; the classes of both inputs refer to it.

mod addresses;
mod listeners;
mod output;
pub(crate) mod public_addresses;
mod unmatched;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Network, ResourceId};

pub use addresses::Addresses;
pub(crate) use output::{FleetOutput, PortUse, default_certificate, output};
pub(crate) use unmatched::Unmatched;
pub use unmatched::default_backend_fragment;

use crate::cluster::{BUILTIN_CLASS, ClusterState, FleetName, FleetSettings, Settings};
use crate::fleet_rules::{DefaultLists, FleetView, Rules};
use crate::gateway::class::Target;
use crate::gateway::fleet::{FleetPorts, GatewayFleet};
use crate::gateway::{self, placement};
use crate::ingress::class;
use crate::model::{Condition, Draft, Finding, HostKey, Reason, Served};
use crate::objects::{
    FleetListener, FleetProtocol, FleetTemplate, Object, ObjectId, ObjectKind, ProxyFleet, Workload, WorkloadKind,
};

/// The ports of a ProxyFleet without `spec.listeners`.
const DEFAULT: FleetSettings = FleetSettings { http_port: 80, https_port: 443 };

/// The state of a declared fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FleetState {
    Usable(FleetSettings, Arc<Rules>, Arc<DefaultLists>, Arc<GatewayFleet>),
    /// The ProxyFleet is invalid, so the fleet gets no configuration.
    Refused,
}

impl FleetState {
    fn usable(settings: FleetSettings, mut rules: Rules, ports: FleetPorts) -> FleetState {
        let lists = rules.take_default_lists();
        let gateway = gateway_fleet(ports, &rules);
        FleetState::Usable(settings, Arc::new(rules), Arc::new(lists), Arc::new(gateway))
    }

    /// Returns whether two states differ in at most the addresses of their default lists.
    pub(crate) fn equals_except_addresses(&self, other: &FleetState) -> bool {
        self.settings() == other.settings() && self.rules() == other.rules() && self.gateway() == other.gateway()
    }

    pub(crate) fn default_lists(&self) -> Option<&DefaultLists> {
        match self {
            FleetState::Usable(_, _, lists, _) => Some(lists),
            FleetState::Refused => None,
        }
    }

    pub(crate) fn default_allow_list(&self) -> &[Network] {
        self.default_lists().map_or(&[], |lists| &lists.allow)
    }

    /// Returns the hosts that `tenancy.domains` names in the fleet `name`.
    pub(crate) fn assigned_hosts(&self, name: &FleetName) -> Vec<HostKey> {
        if name.is_of_gateway() {
            return Vec::new();
        }
        let Some(rules) = self.rules() else { return Vec::new() };
        rules.domains.assigned_hosts().map(|domain| HostKey { fleet: name.clone(), domain }).collect()
    }

    pub(crate) fn rules(&self) -> Option<&Rules> {
        match self {
            FleetState::Usable(_, rules, ..) => Some(rules),
            FleetState::Refused => None,
        }
    }

    pub(crate) fn gateway(&self) -> Option<&GatewayFleet> {
        match self {
            FleetState::Usable(.., gateway) => Some(gateway),
            FleetState::Refused => None,
        }
    }

    pub(crate) fn settings(&self) -> Option<&FleetSettings> {
        match self {
            FleetState::Usable(settings, ..) => Some(settings),
            FleetState::Refused => None,
        }
    }
}

/// Returns the listener ports of a ProxyFleet.
///
/// There must be one HTTP and one HTTPS listener, on different ports. The CRD enforces this, but an older CRD or a
/// manifest directory does not.
pub(crate) fn settings(fleet: &ProxyFleet) -> Result<FleetSettings, Finding> {
    if FleetName::is_gateway_workload(&fleet.spec.workload.name) {
        let message =
            "names of the form gw-NAME-HASH are reserved for the proxies of one Gateway; use another workload";
        return Err(Finding::warning(Reason::Rejected, "spec.workload.name", message));
    }
    let Some(listeners) = &fleet.spec.listeners else { return Ok(DEFAULT) };
    let refuse = |message: String| Err(Finding::warning(Reason::Rejected, "spec.listeners", message));
    let ports = |protocol| {
        let of = listeners.iter().filter(move |listener: &&FleetListener| listener.protocol == protocol);
        of.map(|listener| listener.port).collect::<Vec<_>>()
    };
    match (ports(FleetProtocol::Http).as_slice(), ports(FleetProtocol::Https).as_slice()) {
        ([http], [https]) if http == https => {
            refuse(format!("both listeners have port {http}; listener ports must be unique"))
        }
        (&[0], _) | (_, &[0]) => refuse("port 0 is invalid; use a port between 1 and 65535".to_owned()),
        ([_], [_]) if listeners.len() > 2 => refuse("only HTTP and HTTPS are allowed; use extraPorts".to_owned()),
        (&[http_port], &[https_port]) => Ok(FleetSettings { http_port, https_port }),
        (http, https) => refuse(format!(
            "exactly one HTTP and one HTTPS listener are required, found {} and {}; omit the field to use ports 80 \
             and 443",
            http.len(),
            https.len()
        )),
    }
}

/// Combines the command line with the ProxyFleet. Returns `None` if the fleet does not exist.
pub(crate) fn state(cluster: &ClusterState, name: &FleetName) -> Option<FleetState> {
    let global = cluster.settings();
    let object = cluster.proxy_fleet(name);
    let flags = global.fleets.get(name).copied();
    let usable = |ports, public| {
        let mut settings = object.map(|object| (*object.spec.settings).clone()).unwrap_or_default();
        settings.tenancy.cross_namespace_paths |= global.cross_namespace_paths && *name == global.default_fleet;
        settings.tenancy.tcp_ports = object.map(|object| object.spec.tcp_ports()).unwrap_or_default();
        if global.allow_external_names && object.is_none() {
            settings.tenancy.external_names.0.push("*".to_owned());
        }
        let (bad, extra) = object.map_or((&[][..], &[][..]), |it| (&it.bad_settings, &it.spec.extra_ports));
        let rules = Rules::new(&ObjectId::new(ObjectKind::ProxyFleet, name.key().clone()), settings, bad, public);
        let public = FleetSettings { http_port: rules.http_port, https_port: rules.https_port };
        FleetState::usable(ports, rules, FleetPorts::new(ports, public, extra, global.opens_ports))
    };
    match (object.map(settings), flags) {
        (Some(Err(_)), _) => Some(FleetState::Refused),
        (Some(Ok(_)), Some(fixed)) if global.fleets_are_fixed => Some(usable(fixed, fixed)),
        // Pods are behind a Service, so their ports must not appear in redirects.
        (Some(Ok(ports)), _) => Some(usable(ports, DEFAULT)),
        // Falling back to default settings would drop the access control of a deleted ProxyFleet.
        (None, _) if *name == global.default_fleet && is_in_class_parameters(cluster, name) => None,
        (None, flags) => flags.map(|ports| usable(ports, ports)),
    }
}

/// Returns the state of a Gateway's own fleet. It serves no Ingress, so it has no default backend or certificate.
pub(crate) fn of_template(template: &FleetTemplate) -> FleetState {
    let mut settings = template.spec.settings.clone().unwrap_or_default();
    settings.default_backend = None;
    settings.tls.default_certificate = None;
    let origin = ObjectId::new(ObjectKind::ProxyFleetTemplate, template.metadata.key.clone());
    let rules = Rules::new(&origin, settings, &template.bad_settings, DEFAULT);
    FleetState::usable(DEFAULT, rules, FleetPorts::on_request())
}

/// Routes are bound by the same access control as Ingresses, or tenants could avoid it by writing a route.
fn gateway_fleet(ports: FleetPorts, rules: &Rules) -> GatewayFleet {
    // Any route that a listener admits could take that path and admit every request.
    let on_request_host = rules.global_auth.as_ref().filter(|auth| auth.server.is_none()).map(|_| {
        "the fleet's globalAuth.url uses $host, which cannot be enforced on routes; contact the fleet owner".to_owned()
    });
    GatewayFleet {
        ports: ports.with_offloaded(&rules.settings.tls.offloaded_ports).with_http3(rules.settings.tls.http3),
        acme: rules.settings.tls.acme,
        tenancy: rules.settings.tenancy.clone(),
        policies: rules.policies.clone(),
        no_auth_paths: rules.settings.no_auth_paths.clone(),
        recording: rules.plain.routing.recording.clone(),
        closed: rules.closed.as_ref().map(|rejection| rejection.message.to_string()).or(on_request_host),
    }
}

/// Returns whether a class names the ProxyFleet in its parameters, rather than selecting it by having none.
fn is_in_class_parameters(cluster: &ClusterState, name: &FleetName) -> bool {
    let has_parameters = |class: &&Object| match class {
        Object::IngressClass(class) => class.spec.parameters.is_some(),
        Object::Gateway(class) => {
            matches!(gateway::class::parameters(cluster.settings(), class), Some(Ok(Target::Fleet(_))))
        }
        _ => false,
    };
    cluster.classes().filter(has_parameters).any(|class| named_by(cluster.settings(), class).as_ref() == Some(name))
}

/// Returns the status of a ProxyFleet. `findings` are those about its settings.
fn draft(
    view: &dyn FleetView,
    name: &FleetName,
    object: &ProxyFleet,
    consented: bool,
    mut findings: Vec<Finding>,
    resources: BTreeSet<ResourceId>,
) -> Arc<Draft> {
    let served = if findings.is_empty() { Served::Full } else { Served::Partly };
    let declared = settings(object);
    let usable = view.fleet(name);
    match (&declared, usable) {
        (Ok(declared), Some(fixed)) if declared != fixed => findings.push(Finding::note(
            Reason::ListenersFixed,
            "spec.listeners",
            format!("ignored: the command line sets the proxy ports to {} and {}", fixed.http_port, fixed.https_port),
        )),
        (Err(finding), _) => findings.push(finding.clone()),
        _ => {}
    }
    if usable.is_some() && !consented {
        findings.push(Finding::note(
            Reason::NoClass,
            "metadata.name",
            format!(
                "no IngressClass or GatewayClass of this controller references this fleet, so it serves nothing; set \
                 spec.parameters of a class to apiGroup {group}, kind ProxyFleet, scope Namespace, namespace {}, name {}",
                name.namespace,
                name.name,
                group = crate::objects::FLEET_GROUP,
            ),
        ));
    }
    let accepted = match declared {
        Ok(_) => Condition::new("Accepted", true, "Accepted", "the fleet is accepted"),
        Err(Finding { field, message, .. }) => {
            let reason = if field == "spec.listeners" { "InvalidListeners" } else { "InvalidWorkload" };
            Condition::new("Accepted", false, reason, message.to_string())
        }
    };
    let named = if consented {
        Condition::new("Consented", true, "NamedByClass", "a class references the fleet")
    } else {
        Condition::new(
            "Consented",
            false,
            Reason::NoClass.as_str(),
            "no class references the fleet, so it serves nothing",
        )
    };
    Arc::new(Draft {
        findings,
        conditions: [accepted, named].into(),
        served: if usable.is_some() { served } else { Served::Refused },
        fleets: usable.iter().map(|_| name.clone()).collect(),
        resources: resources.into_iter().map(|id| (name.clone(), id)).collect(),
        certificate_requests: Box::default(),
        gateway: None,
    })
}

/// Returns the fleet that `object` refers to, if it is an IngressClass or GatewayClass of this controller.
pub(crate) fn named_by(settings: &Settings, object: &Object) -> Option<FleetName> {
    match object {
        Object::IngressClass(class) if class.spec.controller == settings.ingress_controller => {
            class::fleet_of(settings, class).ok()
        }
        Object::Gateway(class) if class.kind() == ObjectKind::GatewayClass => {
            match gateway::class::select(settings, "", Some(class))? {
                Ok(Target::Fleet(fleet)) => Some(fleet),
                _ => None,
            }
        }
        _ => None,
    }
}

impl ClusterState {
    /// Returns every valid fleet with the workload of its pods, which is `None` for a fleet that only the settings
    /// name.
    pub fn fleets(&self) -> BTreeMap<FleetName, Option<Workload>> {
        let declared = self.fleet_names().into_iter().filter_map(|name| {
            let object = self.proxy_fleet(&name);
            let state = state(self, &name)?;
            matches!(state, FleetState::Usable(..)).then(|| (name, object.map(|object| object.spec.workload.clone())))
        });
        let deployment =
            |name: &FleetName| Some(Workload { kind: WorkloadKind::Deployment, name: name.workload_name() });
        declared.chain(self.fleets_of_gateways().map(|name| (name.clone(), deployment(&name)))).collect()
    }

    /// Returns the fleets that classes refer to, whether or not they exist, and those that they give to Gateways.
    pub fn fleets_named_by_classes(&self) -> BTreeSet<FleetName> {
        self.shared_fleets_of_classes().into_iter().chain(self.fleets_of_gateways()).collect()
    }

    fn fleets_of_gateways(&self) -> impl Iterator<Item = FleetName> {
        placement::place(self).into_values().filter_map(|placement| placement.fleet.ok())
    }

    pub(crate) fn shared_fleets_of_classes(&self) -> BTreeSet<FleetName> {
        let settings = self.settings();
        let mut names: BTreeSet<FleetName> = self.classes().filter_map(|class| named_by(settings, class)).collect();
        if settings.builtin_classes && self.class(BUILTIN_CLASS).is_none() {
            names.insert(settings.default_fleet.clone());
        }
        names
    }
}
