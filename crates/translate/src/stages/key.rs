//! A key names something that a unit of work can read.

use crate::cluster::FleetName;
use crate::ingress::path_claims::PathSlot;
use crate::model::HostKey;
use crate::objects::NamespacedName;
use crate::tenancy::caps::Tenant;

/// Something that a unit may read. Reading that it is absent counts as reading.
///
/// The settings have no key: whoever changes them translates everything anew.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Key {
    /// The object.
    ProxyFleet(FleetName),
    /// Whether a class names a fleet.
    Consent(FleetName),
    /// What a fleet is like.
    Fleet(FleetName),
    /// The object.
    Ingress(NamespacedName),
    /// The object.
    Class(Box<str>),
    /// The IngressClass that is the default.
    DefaultClass,
    /// The object.
    Service(NamespacedName),
    /// All slices of a Service.
    Slices(NamespacedName),
    /// The object.
    Secret(NamespacedName),
    /// The object.
    ConfigMap(NamespacedName),
    /// What a Service offers.
    Backend(NamespacedName),
    /// What a Secret holds.
    Certificate(NamespacedName),
    /// The users and authorities of a Secret.
    Files(NamespacedName),
    /// What an Ingress asks for.
    Parsed(NamespacedName),
    /// Which certificates an Ingress brings.
    Tls(NamespacedName),
    /// Who claims a host.
    Claims(HostKey),
    /// What a canary is answered.
    Answers(NamespacedName),
    /// Who claims a path of a host, and which canaries bid for it.
    Path(PathSlot),
    /// Who owns a host.
    Host(HostKey),
    /// Which hosts ask for a name as a further one.
    Applicants(HostKey),
    /// Which of them has it.
    Alias(HostKey),
    /// The names that a certificate covers which some Ingress brings.
    Coverage(NamespacedName),
    /// What the Ingresses of a namespace with caps ask for.
    Demands(Tenant),
}
