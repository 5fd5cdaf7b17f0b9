//! A draft is the status of an object before any proxy has acknowledged it.

use config::{Domain, ResourceId};

use super::Finding;
use crate::cluster::FleetName;
use crate::objects::NamespacedName;

/// How much of an object is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Served {
    /// The whole object is served.
    Full,
    /// Some or all routes are not served, because of a conflict or a missing referenced object. See the findings.
    Partly,
    /// The object is rejected, as reported by a `Rejected` finding or an `Accepted` condition.
    Refused,
}

/// A condition as in `metav1.Condition`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The type, such as `Accepted`.
    pub kind: &'static str,
    /// Whether the condition is true.
    pub status: bool,
    /// A machine-readable reason.
    pub reason: &'static str,
    /// A human-readable message.
    pub message: String,
    /// For routes, the parent that the condition applies to: `namespace/gateway#section`.
    pub parent: Option<String>,
}

/// The status of an object as far as translation can determine it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// The findings to report as Events.
    pub findings: Vec<Finding>,
    /// The status conditions. Ingresses have none.
    pub conditions: Vec<Condition>,
    /// How much of the object is served.
    pub served: Served,
    /// The fleets that the object belongs to, sorted.
    pub fleets: Vec<FleetName>,
    /// The resources that must be live for the object to be live, sorted.
    pub resources: Vec<(FleetName, ResourceId)>,
    /// The hosts that are candidates for automatic issuance, sorted, each with its missing Secret.
    pub uncertified: Box<[(Domain, NamespacedName)]>,
}
