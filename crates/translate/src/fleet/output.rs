//! The last stage of a fleet resolves its default certificate and default backend.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{
    Action, AssignedHosts, CertificateName, ForwardAction, ListenerName, Network, PolicyName, Resource, RouteAction,
    Share,
};

use super::listeners::{listeners, unknown_name};
use super::{Unmatched, draft};
use crate::cluster::FleetName;
use crate::fleet_rules::{FleetView, Rules};
use crate::gateway::fleet::{FleetPorts, Port};
use crate::model::{BackendRef, Draft, Finding, HostPorts, Reason, SharedResources};
use crate::objects::{FleetProtocol, NamespacedName, ObjectId, ObjectKind, ProxyFleet};
use crate::references::backend::ExternalNames;
use crate::references::certificate::{self, CertificateState};
use crate::references::grant::Referrer;
use crate::references::policy::Policy;
use crate::references::{default_target, pool};

/// The resources that a fleet has even without Ingresses.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct FleetOutput {
    pub(crate) listeners: Vec<Resource>,
    pub(crate) unmatched: Unmatched,
    pub(crate) shared: SharedResources,
    pub(crate) backend: Option<BackendRef>,
}

/// How the Gateway API uses the ports of a fleet.
pub(crate) struct PortUse<'a> {
    pub(crate) declared: &'a FleetPorts,
    /// The ports that are opened because listeners ask for them.
    pub(crate) requested: Vec<Port>,
    /// The ports on which a listener owns the catch-all host.
    pub(crate) catch_all: Vec<ListenerName>,
}

pub(crate) fn default_certificate(name: &FleetName, rules: &Rules) -> Option<NamespacedName> {
    rules.settings.tls.default_secret(&name.namespace)
}

/// Returns the resources of a valid fleet and the status of its ProxyFleet. `consented` means that a class refers to
/// the fleet.
pub(crate) fn output(
    view: &dyn FleetView,
    name: &FleetName,
    object: Option<&ProxyFleet>,
    blocked: &[Network],
    consented: bool,
    port_use: Option<PortUse<'_>>,
) -> (Option<FleetOutput>, Option<Arc<Draft>>) {
    let (Some(ports), Some(rules), Some(port_use)) = (view.fleet(name), view.rules(name), port_use) else {
        return (None, object.map(|object| draft(view, name, object, consented, Vec::new(), BTreeSet::new())));
    };

    let mut builder =
        Builder { view, name, rules, shared: SharedResources::default(), backend: None, findings: Vec::new() };
    builder.report_bad_settings();
    builder.add_assigned_hosts();
    // Permission to create a ProxyFleet must not grant access to a private key, so a class has to refer to the fleet.
    let certificate = if consented { builder.default_certificate() } else { None };
    let route = if consented { builder.default_route() } else { None };
    let Builder { shared, backend, mut findings, .. } = builder;
    findings.extend(port_use.declared.findings.iter().cloned());

    // A fleet without resources is not published, so its proxies would keep an older configuration.
    let PortUse { declared, mut requested, catch_all } = port_use;
    if declared.offered.is_empty() && requested.is_empty() {
        requested.push(Port::new(ports.http_port, ports.http_port, FleetProtocol::Http));
    }
    let listeners = listeners(declared, &requested, rules, blocked, certificate);

    // The fleet answers unmatched requests on the ports where no Gateway listener does.
    let unmatched_ports = catch_all.into_iter().fold(HostPorts::of(*ports), HostPorts::without);
    let unmatched = Unmatched { ports: unmatched_ports, handshake: unknown_name(&rules.settings), route };

    // The offered ports come first. A requested port that cannot be opened is a problem of its Gateway only.
    let own_listeners = listeners.iter().take(declared.offered.len()).map(|listener| listener.id.clone());
    let resources = own_listeners.chain(shared.ids()).chain(unmatched.ids(name)).collect();
    let status = object.map(|object| draft(view, name, object, consented, findings, resources));

    (Some(FleetOutput { listeners, unmatched, shared, backend }), status)
}

/// Resolves what the settings of a fleet refer to, and collects the resources and findings that result.
struct Builder<'a> {
    view: &'a dyn FleetView,
    name: &'a FleetName,
    rules: &'a Rules,
    shared: SharedResources,
    backend: Option<BackendRef>,
    findings: Vec<Finding>,
}

impl Builder<'_> {
    fn report_bad_settings(&mut self) {
        self.findings.extend(self.rules.bad.iter().map(|bad| {
            let effect = if bad.guards {
                "this is an access control setting, so every Ingress and route of the fleet returns 503"
            } else {
                "the setting is ignored"
            };
            Finding::warning(Reason::SettingInvalid, &bad.field, format!("{}; {effect}", bad.why))
        }));
    }

    /// Tells the proxies which hosts may answer the authentication requests of other namespaces.
    fn add_assigned_hosts(&mut self) {
        let origin = ObjectId::new(ObjectKind::ProxyFleet, self.name.key().clone()).reference();
        let build = |hosts: &AssignedHosts| {
            Policy::new(&origin, PolicyName::ASSIGNED_HOSTS, hosts.to_policy(), SharedResources::default())
        };

        // Without any table, the proxies would let every host answer.
        let policy = build(&self.rules.domains.for_proxies()).or_else(|why| {
            let message = format!(
                "the entries are too large for the proxies ({why}), so no host answers the authentication requests of \
                 another namespace; replace host entries with domain entries"
            );
            self.findings.push(Finding::warning(Reason::TooLarge, "spec.settings.tenancy.domains", message));
            build(&AssignedHosts::default())
        });
        if let Ok(Some(policy)) = policy {
            self.shared.extend(&policy.shared);
        }
    }

    /// Returns the default certificate only if it is usable, so that a bad Secret cannot fail handshakes.
    fn default_certificate(&mut self) -> Option<CertificateName> {
        let secret = default_certificate(self.name, self.rules)?;
        if let Err(finding) = self.check_certificate(&secret) {
            let finding = finding.so("proxies serve a self-signed certificate until this is fixed");
            self.findings.push(finding.at("spec.settings.tls.defaultCertificate"));
            return None;
        }

        let name = certificate::name_of(&secret);
        self.shared.certificate(name.clone());
        Some(name)
    }

    fn check_certificate(&self, secret: &NamespacedName) -> Result<(), Finding> {
        Referrer::fleet(&self.name.namespace).check(self.view, ObjectKind::Secret, secret)?;
        match self.view.certificate(secret) {
            CertificateState::Usable(_) => Ok(()),
            CertificateState::Missing => {
                Err(Finding::missing(ObjectKind::Secret, secret).with_reason(Reason::SecretMissing))
            }
            CertificateState::Invalid(why) => {
                Err(Finding::unusable(ObjectKind::Secret, secret, why).with_reason(Reason::CertificateInvalid))
            }
        }
    }

    /// Returns the route to the default backend, with the fleet's access control.
    fn default_route(&mut self) -> Option<RouteAction> {
        if self.rules.closed.is_some() {
            return None;
        }
        let (service, port) = self.rules.default_backend.as_ref()?;
        let target = match default_target(self.view, service, *port, ExternalNames::Allowed) {
            Ok(target) => target,
            Err(finding) => {
                self.findings.push(finding.so("unmatched requests get 404").at("spec.settings.defaultBackend"));
                return None;
            }
        };

        let name = pool::of_target(&mut self.shared, &target);
        self.backend = Some(BackendRef::from(&name));
        let mut route = RouteAction::of(Action::Forward(ForwardAction::to(vec![Share::Pool { name, weight: 1 }])));
        self.rules.plain.access.fleet_chain(&self.rules.policies).apply(&mut route, &mut self.shared);
        route.shared_host = true;
        Some(route)
    }
}
