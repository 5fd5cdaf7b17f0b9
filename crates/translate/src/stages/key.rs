//! A key names something that a unit of work can read.

use compact_str::CompactString;
use config::Domain;

use crate::cluster::FleetName;
use crate::ingress::path_claims::PathSlot;
use crate::model::HostKey;
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::references::pool::Server;
use crate::references::subrequest::ServiceHost;
use crate::tenancy::login_hosts;

/// An object or an earlier result. Observing that it is absent counts as a read.
///
/// The settings have no key, because changing them causes a full translation.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Key {
    ProxyFleet(FleetName),
    FleetTemplate(NamespacedName),
    /// The own fleet of a Gateway.
    Placement(NamespacedName),
    /// Whether a class names a fleet.
    Consent(FleetName),
    /// The ports and rules of a fleet.
    Fleet(FleetName),
    /// The addresses in the `defaultAllowSourceRanges` of a fleet.
    DefaultAllowList(FleetName),
    Ingress(NamespacedName),
    Class(CompactString),
    DefaultClass,
    Service(NamespacedName),
    /// All slices of a Service.
    Slices(NamespacedName),
    Secret(NamespacedName),
    ConfigMap(NamespacedName),
    /// A resolved Service.
    Backend(NamespacedName),
    /// The certificate in a Secret.
    Certificate(NamespacedName),
    /// The password files and CA bundle in a Secret.
    Files(NamespacedName),
    /// A compiled RoutePolicy, without its [contents](crate::model::PolicyContents).
    RoutePolicy(NamespacedName),
    /// The RoutePolicies whose `targetRefs` name an object.
    PoliciesOf(ObjectId),
    /// An Ingress after parsing and admission.
    Parsed(NamespacedName),
    /// The certificates and resolved annotations of an Ingress.
    Tls(NamespacedName),
    Claims(HostKey),
    /// Whose authentication requests a host may answer, in each fleet.
    LoginHost(Domain),
    /// The decisions of main Ingresses for a canary.
    Decisions(NamespacedName),
    /// The contenders and canary candidates for a path.
    Path(Box<PathSlot>),
    /// The ports, certificates and modes of a host that Ingresses claim.
    Host(HostKey),
    AliasClaims(HostKey),
    /// The winner of an alias.
    Alias(HostKey),
    /// The names covered by a certificate that an Ingress already reads.
    Coverage(NamespacedName),
    /// A Gateway API object, read by its own first unit and by the RoutePolicies that target it.
    Object(ObjectId),
    GatewayClass(CompactString),
    /// The labels of a Namespace.
    Namespace(CompactString),
    /// The ReferenceGrants for a pair of namespaces. See [`Key::grants`].
    Grants(NamespacedName),
    /// The addresses that a ProxyFleet or Service of this name gives to a fleet.
    Addresses(NamespacedName),
    /// A parsed Gateway or ListenerSet.
    Parent(ObjectId),
    /// The ports of a fleet that are opened on request.
    Ports(FleetName),
    /// The certificate that a Gateway presents to backends.
    ClientCertificate(NamespacedName),
    /// The BackendTLSPolicies of a Service.
    TlsPolicies(NamespacedName),
    /// Who owns a host, and what serves each of its ports.
    Owners(HostKey),
    /// The routes and ListenerSets of a parent, or the Gateways of a policy.
    Attached(ObjectId),
}

/// The keys for a Service, Secret, ConfigMap or RoutePolicy that another object refers to.
#[derive(Clone, Copy)]
pub(crate) enum Reference<'a> {
    Backend(&'a NamespacedName),
    Certificate(&'a NamespacedName),
    Files(&'a NamespacedName),
    ConfigMap(&'a NamespacedName),
    RoutePolicy(&'a NamespacedName),
}

impl Key {
    /// Returns the key as a reference, if it is one.
    pub(crate) fn reference(&self) -> Option<Reference<'_>> {
        match self {
            Key::Backend(name) => Some(Reference::Backend(name)),
            Key::Certificate(name) => Some(Reference::Certificate(name)),
            Key::Files(name) => Some(Reference::Files(name)),
            Key::ConfigMap(name) => Some(Reference::ConfigMap(name)),
            Key::RoutePolicy(name) => Some(Reference::RoutePolicy(name)),
            Key::ProxyFleet(_)
            | Key::FleetTemplate(_)
            | Key::Placement(_)
            | Key::Consent(_)
            | Key::Fleet(_)
            | Key::DefaultAllowList(_)
            | Key::Ingress(_)
            | Key::Class(_)
            | Key::DefaultClass
            | Key::Service(_)
            | Key::Slices(_)
            | Key::Secret(_)
            | Key::PoliciesOf(_)
            | Key::Parsed(_)
            | Key::Tls(_)
            | Key::Claims(_)
            | Key::LoginHost(_)
            | Key::Decisions(_)
            | Key::Path(_)
            | Key::Host(_)
            | Key::AliasClaims(_)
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

    /// Returns the keys of the Service that a URL in namespace `from` may name, and of the grants for it.
    pub(crate) fn of_server(from: &str, server: &Server) -> Vec<Key> {
        let Some(ServiceHost { service, .. }) = ServiceHost::parse(&server.host) else { return Vec::new() };
        Key::grants_for(from, &service).into_iter().chain([Key::Backend(service)]).collect()
    }

    /// Returns the keys that say whether the host of a URL needs an assignment.
    pub(crate) fn login_hosts(server: &Server) -> impl Iterator<Item = Key> + use<> {
        login_hosts::hosts_of(server).into_iter().map(Key::LoginHost)
    }

    pub(crate) fn grants(from: &str, to: &str) -> Key {
        Key::Grants(NamespacedName::new(from, to))
    }

    /// Returns the key of the ReferenceGrants that a reference from namespace `from` needs, if any.
    pub(super) fn grants_for(from: &str, to: &NamespacedName) -> Option<Key> {
        (*from != *to.namespace).then(|| Key::grants(from, &to.namespace))
    }

    /// Returns the Service, Secret, ConfigMap or RoutePolicy that a reference reads through this key.
    pub(crate) fn into_referenced_object(self) -> Option<ObjectId> {
        let (kind, name) = match self.reference()? {
            Reference::Backend(name) => (ObjectKind::Service, name),
            Reference::Certificate(name) | Reference::Files(name) => (ObjectKind::Secret, name),
            Reference::ConfigMap(name) => (ObjectKind::ConfigMap, name),
            Reference::RoutePolicy(name) => (ObjectKind::RoutePolicy, name),
        };
        Some(ObjectId::new(kind, name.clone()))
    }
}
