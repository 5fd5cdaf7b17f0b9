//! A draft is the status of an object before any proxy has acknowledged it.

use config::{Domain, ResourceId};

use super::Finding;
use crate::cluster::FleetName;
use crate::objects::NamespacedName;

/// How much of an object is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Served {
    /// All of it.
    Full,
    /// Not all of it, maybe nothing: an older object has its host or path, or something that it names is missing. It is
    /// served without a change of the object itself once that is mended. The findings say what is missing.
    Partly,
    /// Nothing of it, because of the object itself. A finding says [`reasons::REJECTED`], or a condition is not accepted.
    Refused,
}

/// A condition as in `metav1.Condition`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its type, such as `Accepted`.
    pub kind: &'static str,
    /// True or false.
    pub status: bool,
    /// A stable word for programs.
    pub reason: &'static str,
    /// A sentence for people.
    pub message: String,
    /// For routes: the parent it is about, `namespace/gateway#section`.
    pub parent: Option<String>,
}

/// What is to be said about an object, before any proxy has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// Its findings, in the order of its fields.
    pub findings: Vec<Finding>,
    /// Its conditions. Ingresses have none.
    pub conditions: Vec<Condition>,
    /// How much of it is served.
    pub served: Served,
    /// The fleets that it is for, sorted.
    pub fleets: Vec<FleetName>,
    /// The resources that must be live for the object to be live, sorted.
    pub resources: Vec<(FleetName, ResourceId)>,
    /// Its hosts that are candidates for automatic issuance, sorted, each with the Secret that is missing.
    pub uncertified: Box<[(Domain, NamespacedName)]>,
}
