//! These types are shared by all inputs: host claims, shared resources, findings, status drafts and the result.

mod draft;
mod finding;
mod host;
mod shared;
mod translation;

pub use draft::{Condition, Draft, Served};
pub(crate) use finding::shorten;
pub use finding::{Finding, Severity, reasons};
pub(crate) use host::{Claimant, HostClaim, HostKey, host_ids};
pub(crate) use shared::{SecretFile, SharedResources};
pub use translation::{BackendRef, Delta, FleetConfig, FleetDelta, Members, Translation};
