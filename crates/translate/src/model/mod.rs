//! These types are shared by all inputs: host claims, shared resources, findings, status drafts and the result.

mod acme;
mod draft;
mod draft_parts;
mod finding;
mod host;
mod infrastructure;
mod message;
mod reason;
mod shared;
mod translation;

pub(crate) use crate::objects::SecretFile;
pub use acme::{AcmeChallenge, AcmeHost, CertificateRequest};
pub use draft::{Condition, Draft, GatewayDraft, GatewayStatus, ListenerDraft, POLICY_AFFECTED, ParentDraft, Served};
pub(crate) use draft_parts::{DraftParts, condition};
pub use finding::{Cause, Finding, Severity};
pub(crate) use finding::{annotation_field, shorten};
pub(crate) use host::{Claimant, HostClaim, HostKey, HostPorts, wildcard_of};
pub use infrastructure::{GatewayPort, GatewayService, Infrastructure};
pub use message::Message;
pub use reason::{ConditionReason, Impact, Reason};
pub(crate) use shared::{PolicyContents, ServicePool, SharedResources};
pub use translation::{BackendRef, Delta, FleetConfig, FleetDelta, Members, Translation};
