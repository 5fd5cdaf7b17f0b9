//! Translation is divided into units of work, each of which declares the keys that it reads.

use compact_str::CompactString;

use super::{Key, Reference, Stages, gateway_reads};
use crate::annotations::Annotations;
use crate::cluster::{BUILTIN_CLASS, ClusterState, FleetName};
use crate::collections::SmallMap;
use crate::fleet::{self, FleetState};
use crate::fleet_name::BudgetScope;
use crate::ingress::class::{self, ClassChoice};
use crate::ingress::hosts::AliasClaim;
use crate::ingress::parse::Parsed;
use crate::model::HostKey;
use crate::objects::{NamespacedName, Object, ObjectId, ObjectKind};
use crate::references::{acme, certificate};
use crate::tenancy::required_policies;

/// A unit of work. Units run in variant order and read only the results of earlier units.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Unit {
    /// Gives Gateways their own fleets. It reads all Gateways, GatewayClasses and templates, and the fleets' Services.
    Placements,
    /// Computes the ports and rules of a fleet.
    Fleet(FleetName),
    /// Parses a Gateway or, after all of them, a ListenerSet.
    Parent(ObjectId),
    /// Attaches a route to listeners.
    Route(ObjectId),
    /// Parses an Ingress.
    Parse(NamespacedName),
    /// Admits the objects of a fleet, and registers the claims of its routes.
    Budget(BudgetScope),
    /// Declares the reads of [`Unit::Policies`], once for any number of changed policies.
    PolicyReads(CompactString),
    /// Resolves a Service and its EndpointSlices.
    Backend(NamespacedName),
    /// Reads the certificate in a Secret.
    Certificate(NamespacedName),
    /// Reads the password files and CA bundle in a Secret.
    Files(NamespacedName),
    /// Resolves a BackendTLSPolicy.
    TlsPolicy(ObjectId),
    /// Compiles the RoutePolicies of a namespace.
    Policies(CompactString),
    /// Resolves the references of an Ingress, and registers its claims and canary routes.
    Tls(NamespacedName),
    /// Resolves the certificates of a Gateway or ListenerSet, and registers the claims of its listeners.
    Listeners(ObjectId),
    /// Decides the owners of a host. The number is its depth, so wildcards run before the hosts that they cover.
    Host(u16, HostKey),
    /// Assigns an alias to a host.
    Alias(HostKey),
    /// Builds the fragments and draft of an Ingress.
    Output(NamespacedName),
    /// Builds the output of a canary again, after all main Ingresses have decided.
    Canary(NamespacedName),
    /// Builds the fragments and draft of a route.
    RouteOutput(ObjectId),
    /// Builds the draft of a ListenerSet or, after all of them, of a Gateway.
    ParentStatus {
        is_gateway: bool,
        id: ObjectId,
    },
    PolicyStatus(ObjectId),
    ClassStatus(ObjectId),
    /// Builds the listeners, default backend and draft of a fleet.
    FleetOutput(FleetName),
    /// Builds the response to the ACME challenge in a Secret.
    Challenge(NamespacedName),
}

impl Key {
    /// Returns the only reader of the key, if it follows from the key itself.
    pub(crate) fn reader(&self) -> Option<Unit> {
        match self {
            Key::ProxyFleet(name) | Key::Consent(name) => Some(Unit::Fleet(name.clone())),
            Key::Ingress(key) => Some(Unit::Parse(key.clone())),
            Key::Service(key) | Key::Slices(key) => Some(Unit::Backend(key.clone())),
            Key::Decisions(key) => Some(Unit::Canary(key.clone())),
            Key::Tls(key) => Some(Unit::Output(key.clone())),
            Key::AliasClaims(key) => Some(Unit::Alias(key.clone())),
            Key::Claims(key) => Some(Unit::host(key.clone())),
            Key::PoliciesOf(id) if id.kind().is_route() => Some(Unit::RouteOutput(id.clone())),
            Key::FleetTemplate(_)
            | Key::Placement(_)
            | Key::Fleet(_)
            | Key::DefaultAllowList(_)
            | Key::Class(_)
            | Key::DefaultClass
            | Key::Secret(_)
            | Key::ConfigMap(_)
            | Key::Backend(_)
            | Key::Certificate(_)
            | Key::Files(_)
            | Key::RoutePolicy(_)
            | Key::PoliciesOf(_)
            | Key::Parsed(_)
            | Key::LoginHost(_)
            | Key::Path(_)
            | Key::Host(_)
            | Key::Alias(_)
            | Key::Coverage(_)
            | Key::Object(_)
            | Key::GatewayClass(_)
            | Key::Namespace(_)
            | Key::Grants(_)
            | Key::Addresses(_)
            | Key::Parent(_)
            | Key::Ports(_)
            | Key::ClientCertificate(_)
            | Key::TlsPolicies(_)
            | Key::Owners(_)
            | Key::Attached(_) => None,
        }
    }

    /// Returns whether this read must be stored in the reader index. Other readers are found through the key itself,
    /// the claims for a host or path, the hosts below a wildcard, or another key that they read.
    pub(crate) fn is_indexed_for(&self, reader: &Unit) -> bool {
        match self {
            Key::Class(_) | Key::DefaultClass | Key::Backend(_) | Key::Certificate(_) => true,
            Key::Files(_) | Key::ConfigMap(_) | Key::Coverage(_) | Key::LoginHost(_) => true,
            Key::GatewayClass(_) | Key::Namespace(_) | Key::Grants(_) | Key::Addresses(_) | Key::Parent(_) => true,
            Key::ClientCertificate(_) | Key::FleetTemplate(_) | Key::Ports(_) => true,
            Key::RoutePolicy(_) | Key::DefaultAllowList(_) => true,
            // Ingresses are found through their classes, and routes through their parents.
            Key::Fleet(_) => matches!(reader, Unit::Parent(_) | Unit::ClassStatus(_) | Unit::Challenge(_)),
            Key::Host(_) => matches!(reader, Unit::Alias(_)),
            Key::PoliciesOf(_) => matches!(reader, Unit::Output(_)),
            Key::ProxyFleet(_)
            | Key::Placement(_)
            | Key::Consent(_)
            | Key::Ingress(_)
            | Key::Service(_)
            | Key::Slices(_)
            | Key::Secret(_)
            | Key::Parsed(_)
            | Key::Tls(_)
            | Key::Claims(_)
            | Key::Decisions(_)
            | Key::Path(_)
            | Key::AliasClaims(_)
            | Key::Alias(_)
            | Key::Object(_)
            | Key::TlsPolicies(_)
            | Key::Owners(_)
            | Key::Attached(_) => false,
        }
    }

    /// Returns the on-demand unit that produces the key. Such a unit runs only while the key has readers.
    pub(crate) fn source(&self) -> Option<Unit> {
        match self.reference()? {
            Reference::Backend(key) => Some(Unit::Backend(key.clone())),
            Reference::Files(key) => Some(Unit::Files(key.clone())),
            Reference::Certificate(key) => Some(Unit::Certificate(key.clone())),
            Reference::ConfigMap(_) | Reference::RoutePolicy(_) => None,
        }
    }
}

impl Unit {
    /// Returns the key that an on-demand unit produces.
    pub(crate) fn product(&self) -> Option<Key> {
        match self {
            Unit::Backend(key) => Some(Key::Backend(key.clone())),
            Unit::Files(key) => Some(Key::Files(key.clone())),
            Unit::Certificate(key) => Some(Key::Certificate(key.clone())),
            Unit::Placements
            | Unit::Fleet(..)
            | Unit::Parent(..)
            | Unit::Route(..)
            | Unit::Parse(..)
            | Unit::Budget(..)
            | Unit::PolicyReads(..)
            | Unit::TlsPolicy(..)
            | Unit::Policies(..)
            | Unit::Tls(..)
            | Unit::Listeners(..)
            | Unit::Host(..)
            | Unit::Alias(..)
            | Unit::Output(..)
            | Unit::Canary(..)
            | Unit::RouteOutput(..)
            | Unit::ParentStatus { .. }
            | Unit::PolicyStatus(..)
            | Unit::ClassStatus(..)
            | Unit::FleetOutput(..)
            | Unit::Challenge(..) => None,
        }
    }

    pub(crate) fn host(key: HostKey) -> Unit {
        Unit::Host(key.depth(), key)
    }

    pub(crate) fn parent_status(id: ObjectId) -> Unit {
        Unit::ParentStatus { is_gateway: id.kind() == ObjectKind::Gateway, id }
    }

    /// Returns every key that the unit may read, sorted and unique.
    pub(crate) fn declared_reads(&self, cluster: &ClusterState, stages: &Stages) -> Vec<Key> {
        let mut keys = Vec::new();
        match self {
            Unit::Placements | Unit::PolicyReads(_) => {}
            Unit::Policies(namespace) => keys = gateway_reads::route_policies(cluster, namespace),
            Unit::Fleet(name) => {
                keys.extend(name.gateway().map(Key::Placement));
                keys.push(Key::ProxyFleet(name.clone()));
                keys.push(Key::Consent(name.clone()));
            }
            Unit::FleetOutput(name) => keys = fleet_output_reads(stages, name),
            Unit::Parent(id) => keys = gateway_reads::parent(cluster, stages, id),
            Unit::Route(id) => keys = gateway_reads::route(cluster, stages, id),
            Unit::Listeners(id) => {
                if let Some(parent) = stages.gateway.parents.get(id) {
                    keys.extend(gateway_reads::listeners(parent));
                }
            }
            Unit::TlsPolicy(id) => keys = gateway_reads::policy(cluster, id),
            Unit::RouteOutput(id) => {
                if let Some(route) = stages.gateway.routes.get(id) {
                    keys = gateway_reads::route_output(cluster, stages, route);
                }
            }
            Unit::ParentStatus { id, .. } => keys = gateway_reads::parent_status(stages, id),
            Unit::PolicyStatus(id) => keys = gateway_reads::policy_status(cluster, id),
            Unit::ClassStatus(id) => keys = gateway_reads::class(cluster, &id.key().name),
            Unit::Parse(key) => keys = parse_reads(cluster, key),
            Unit::Backend(key) => {
                keys.push(Key::Service(key.clone()));
                keys.push(Key::Slices(key.clone()));
            }
            Unit::Certificate(key) | Unit::Files(key) => keys.push(Key::Secret(key.clone())),
            Unit::Challenge(key) => {
                let challenge = cluster.secret(key).and_then(|secret| acme::challenge(cluster.settings(), secret));
                keys.extend(challenge.map(|(fleet, _)| Key::Fleet(fleet)));
                keys.push(Key::Secret(key.clone()));
            }
            Unit::Tls(key) => keys = tls_reads(stages, key),
            Unit::Budget(scope) => keys.extend(stages.fleets_in(scope).into_iter().map(Key::Fleet)),
            Unit::Alias(key) => keys = alias_reads(stages, key),
            Unit::Host(_, key) => keys = host_reads(stages, key),
            Unit::Output(key) | Unit::Canary(key) => keys = output_reads(stages, key),
        }

        keys.sort_unstable();
        keys.dedup();
        keys
    }
}

/// Returns the reads of [`Unit::FleetOutput`].
fn fleet_output_reads(stages: &Stages, name: &FleetName) -> Vec<Key> {
    let mut keys = Vec::new();
    keys.extend([Key::ProxyFleet, Key::Consent, Key::Fleet, Key::Ports].map(|key| key(name.clone())));
    keys.extend(name.gateway().map(Key::Placement));
    keys.push(Key::Owners(HostKey::any(name)));
    keys.extend(fleet_reads(name, stages.fleets.get(name)));

    let Some(rules) = stages.fleets.get(name).and_then(FleetState::rules) else { return keys };
    if let Some(server) = rules.global_auth.as_ref().and_then(|auth| auth.server.as_ref()) {
        keys.extend(Key::login_hosts(server));
    }
    for (_, id) in required_policies::references(&rules.settings.tenancy) {
        let key = if id.kind() == ObjectKind::Gateway { Key::Parent(id) } else { Key::RoutePolicy(id.key().clone()) };
        keys.push(key);
    }
    keys
}

/// Returns the reads of [`Unit::Parse`].
fn parse_reads(cluster: &ClusterState, key: &NamespacedName) -> Vec<Key> {
    let Some(ingress) = cluster.ingress(key) else { return vec![Key::Ingress(key.clone())] };

    let mut keys = Vec::new();
    keys.extend(class::fleet_name(cluster, ingress).map(Key::Fleet));
    keys.push(match class::choice(ingress) {
        ClassChoice::Named(name) => Key::Class(name.into()),
        ClassChoice::Default => Key::DefaultClass,
    });
    keys.push(Key::Ingress(key.clone()));
    keys
}

/// Returns the reads of [`Unit::Tls`].
fn tls_reads(stages: &Stages, key: &NamespacedName) -> Vec<Key> {
    let Some(parsed) = stages.parsed(key) else { return vec![Key::Parsed(key.clone())] };

    let mut keys = Vec::new();
    keys.extend(parsed.secrets().map(Key::Certificate));
    keys.extend(parsed.grantable_secrets().filter_map(|(from, secret)| Key::grants_for(from, secret)));
    keys.extend(parsed.fleet.clone().map(Key::Fleet));
    keys.extend(annotation_reads(parsed));
    if parsed.annotations.access.address_suffices() {
        keys.extend(parsed.fleet.clone().map(Key::DefaultAllowList));
    }
    if !parsed.canary_routes.is_empty() || parsed.annotations.routing.passthrough {
        keys.extend(parsed.services().flat_map(target_reads));
    }
    keys.push(Key::Parsed(key.clone()));
    keys
}

/// Returns the reads of [`Unit::Alias`].
fn alias_reads(stages: &Stages, key: &HostKey) -> Vec<Key> {
    let mut keys = Vec::new();
    keys.extend([Key::AliasClaims(key.clone()), Key::Host(key.clone())]);

    for AliasClaim { host, .. } in stages.alias_claims.get(key).into_iter().flat_map(SmallMap::keys) {
        if let Some(tls) = stages.hosts.get(host).and_then(|state| state.tls.as_ref()) {
            keys.extend(tls.certificates.iter().map(certificate::secret_of).map(Key::Coverage));
        }
        keys.push(Key::Host(host.clone()));
    }
    keys
}

/// Returns the reads of [`Unit::Host`].
fn host_reads(stages: &Stages, key: &HostKey) -> Vec<Key> {
    let mut keys = Vec::new();
    keys.extend([Key::Fleet(key.fleet.clone()), Key::Claims(key.clone())]);
    keys.extend(key.parent().map(Key::Host));
    keys.extend(stages.wider_hosts(key).into_iter().map(Key::Owners));

    let rules = stages.fleets.get(&key.fleet).and_then(FleetState::rules);
    if rules.is_some_and(|rules| rules.domains.find(&key.domain).reads_labels()) {
        keys.extend(stages.claiming_namespaces(key).map(|namespace| Key::Namespace(namespace.into())));
    }
    keys
}

/// Returns the reads of [`Unit::Output`] and [`Unit::Canary`].
fn output_reads(stages: &Stages, key: &NamespacedName) -> Vec<Key> {
    let mut keys = Vec::new();
    keys.extend([Key::Decisions(key.clone()), Key::Parsed(key.clone()), Key::Tls(key.clone())]);

    let Some(parsed) = stages.parsed(key) else { return keys };
    keys.extend(parsed.fleet.clone().map(Key::Fleet));
    for host in parsed.hosts() {
        if let Some(state) = stages.hosts.get(&host) {
            keys.extend(state.modes().names.keys().map(|name| Key::Alias(host.with(name))));
            for listener in state.solver_site(key).into_iter().flat_map(|site| &site.listener.ids) {
                let gateway = ObjectId::new(ObjectKind::Gateway, listener.gateway.clone());
                keys.extend([gateway, listener.parent.clone()].map(Key::PoliciesOf));
            }
        }
        keys.push(Key::Host(host));
    }

    // The Gateway of a solver may require any of these.
    if parsed.is_solver
        && let Some(rules) = parsed.fleet.as_ref().and_then(|fleet| stages.fleets.get(fleet)?.rules())
    {
        keys.extend(required_policies::all(&rules.settings.tenancy).map(Key::RoutePolicy));
    }

    let auth_servers = parsed.annotations.access.external.iter().flat_map(|auth| &auth.server);
    keys.extend(auth_servers.flat_map(Key::login_hosts));
    keys.extend(parsed.slots().map(|(slot, _)| Key::Path(slot.into())));
    keys.extend(parsed.services().flat_map(target_reads));
    keys
}

fn target_reads(service: NamespacedName) -> [Key; 2] {
    [Key::Backend(service.clone()), Key::TlsPolicies(service)]
}

/// Returns the keys of the objects that annotations refer to.
pub(crate) fn annotation_reads(parsed: &Parsed) -> impl Iterator<Item = Key> {
    let Annotations { access, routing, upstream, .. } = &*parsed.annotations;
    let servers =
        parsed.annotations.subrequest_servers().flat_map(|server| Key::of_server(&parsed.key.namespace, server));
    let backend = upstream.tls.as_ref().and_then(|tls| tls.secret.clone());
    let keys = [
        access.basic.as_ref().map(|basic| Key::Files(basic.secret.clone())),
        access.client_certificates.as_ref().map(|wanted| Key::Files(wanted.secret.clone())),
        backend.clone().map(Key::Files),
        backend.map(Key::Certificate),
        access.external.as_ref().and_then(|external| external.headers.clone()).map(Key::ConfigMap),
        routing.custom_headers.clone().map(Key::ConfigMap),
    ];
    keys.into_iter().flatten().chain(access.policies.iter().cloned().map(Key::RoutePolicy)).chain(servers)
}

/// Returns the keys of a fleet's default backend and default certificate.
pub(crate) fn fleet_reads(name: &FleetName, state: Option<&FleetState>) -> Vec<Key> {
    let Some(rules) = state.and_then(FleetState::rules) else { return Vec::new() };
    let service = rules.default_backend.iter().flat_map(|(service, _)| target_reads(service.clone()));
    let secret = fleet::default_certificate(name, rules);
    let grants = secret.as_ref().and_then(|secret| Key::grants_for(&name.namespace, secret));
    service.chain(grants).chain(secret.map(Key::Certificate)).collect()
}

/// Returns the keys through which Ingresses read the classes of a fleet.
pub(crate) fn class_reads(cluster: &ClusterState, name: &FleetName) -> Vec<Key> {
    let settings = cluster.settings();
    let classes = cluster.classes().filter(|class| matches!(class, Object::IngressClass(_)));
    let named = classes.filter(|class| fleet::named_by(settings, class).as_ref() == Some(name));
    let mut keys: Vec<Key> = named.map(|class| Key::Class(class.key().name.clone())).collect();

    let default = cluster.default_class().map(|class| Key::Class(class.metadata.name().into()));
    if default.is_some_and(|default| keys.contains(&default)) {
        keys.push(Key::DefaultClass);
    }

    if settings.builtin_classes && *name == settings.default_fleet && cluster.class(BUILTIN_CLASS).is_none() {
        keys.push(Key::Class(BUILTIN_CLASS.into()));
    }
    keys
}
