//! Cluster objects in; configuration, findings and drafted status out; pure and incremental.
//!
//! [`translate`] is the definition: a [`World`] to a [`Translation`]. The work is cut into units (one Ingress, one Service,
//! one Secret, one host) that run in fixed stages. Each declares what it may read, absences included, so the incremental
//! engine knows which units a change concerns.
//!
//! No I/O, no clock, no randomness, and no map that shows an order other than that of its keys.

mod cluster;
pub mod collections;
mod engine;
mod fleet;
mod full;
mod gateway;
mod ingress;
mod model;
pub mod objects;
mod references;
mod stages;
mod tenancy;

pub use cluster::{BUILTIN_CLASS, Change, FleetName, FleetSettings, INGRESS_CONTROLLER, Settings, World};
pub use collections::small as few;
pub use engine::Engine;
pub use fleet::{Addresses, default_backend_fragment};
pub use full::translate;
pub use ingress::annotations;
pub use model::{
    BackendRef, Condition, Delta, Draft, Finding, FleetConfig, FleetDelta, Members, Served, Severity, Translation,
    reasons,
};
pub use objects::{DecodeError, NamespacedName, Object, ObjectId, SecretBytes};
pub use references::pool::set_name;
