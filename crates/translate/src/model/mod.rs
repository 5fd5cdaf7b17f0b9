//! These types are shared by all inputs: host claims, shared resources, findings, status drafts and the result.

mod acme;
mod draft;
mod finding;
mod host;
mod infrastructure;
mod shared;
mod translation;

pub(crate) use crate::objects::SecretFile;
pub use acme::{AcmeChallenge, AcmeHost, CertificateRequest};
pub use draft::{Condition, Draft, GatewayDraft, GatewayStatus, ListenerDraft, POLICY_AFFECTED, ParentDraft, Served};
pub(crate) use finding::shorten;
pub use finding::{Finding, Severity, reasons};
pub(crate) use host::{Claimant, HostClaim, HostKey, HostPorts, wildcard_of};
pub use infrastructure::{GatewayPort, GatewayService, Infrastructure};
pub(crate) use shared::{ServicePool, SharedResources};
pub use translation::{BackendRef, Delta, FleetConfig, FleetDelta, Members, Translation};
