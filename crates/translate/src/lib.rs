//! This crate translates Kubernetes objects into proxy configuration, findings and status drafts.
//!
//! [`translate`] turns a [`ClusterState`] into a [`Translation`]; [`Engine`] does the same incrementally. There is no
//! I/O, clock or randomness. Each module imports only those listed before it:
//!
//! - [`collections`]: maps with a deterministic order.
//! - [`spelling`]: suggestions for misspelled names.
//! - [`objects`]: Kubernetes types, their validation, and our CRDs.
//! - `fleet_name`, `settings`, `stored_format`, `owner_table`, `detached_policies`, `kept_certificates`,
//!   `fleet_shares` and `cluster`: the input, which is all objects, the settings, and what is remembered of earlier
//!   changes.
//! - `model`: host claims, findings, drafts and the output.
//! - `references`: Services and Secrets as pools, certificates and policies.
//! - `tenancy`: host ownership and budgets, across both inputs.
//! - `grammar`: parses the values of annotations, RoutePolicies and settings.
//! - [`annotations`]: the ingress-nginx annotations, which are listed in `annotations/table.rs`.
//! - `fleet_rules`: the settings of a fleet, compiled for both inputs.
//! - `ingress` and `gateway`: the two inputs, which never import each other.
//! - `route_policy`: compiles the RoutePolicies that both inputs use.
//! - `fleet`: ports, listeners and the default backend.
//! - `stages`: the units of work, their order and their declared reads.
//! - `engine` and `full`: run the changed units, or all of them.
//! - [`webhook`]: reviews one object for the validating webhook.
//! - `work`: estimates the work of translating an object.

pub mod annotations;
mod cluster;
pub mod collections;
mod detached_policies;
mod engine;
mod fleet;
mod fleet_name;
mod fleet_rules;
mod fleet_shares;
mod full;
mod gateway;
mod grammar;
mod ingress;
mod kept_certificates;
mod model;
pub mod objects;
mod owner_table;
mod references;
mod route_policy;
mod settings;
pub mod spelling;
mod stages;
mod stored_format;
mod tenancy;
pub mod webhook;
mod work;

pub use cluster::{
    BUILTIN_CLASS, BUILTIN_GATEWAY_CLASSES, Change, ClusterState, FleetName, FleetSettings, INGRESS_CONTROLLER,
    Settings,
};
pub use engine::{BudgetUsage, ClassUsage, Engine, HostOwner, OwnerChange};
pub use fleet::{Addresses, default_backend_fragment};
pub use fleet_rules::invalid_access_control;
pub use fleet_shares::{FleetShares, Shares};
pub use full::translate;
pub use gateway::host::GATEWAY_LISTENER;
pub use gateway::placement::GATEWAY_CLASS_LABEL;
pub use gateway::route::output::route_fragment_hostname;
pub use ingress::class::ForeignClass;
pub use ingress::output::is_private_name;
pub use kept_certificates::KeptCertificates;
pub use model::{
    AcmeChallenge, AcmeHost, BackendRef, Cause, CertificateRequest, Condition, ConditionReason, Delta, Draft, Finding,
    FleetConfig, FleetDelta, GatewayDraft, GatewayPort, GatewayService, GatewayStatus, Impact, Infrastructure,
    ListenerDraft, Members, Message, POLICY_AFFECTED, ParentDraft, Reason, Served, Severity, Translation,
};
pub use objects::{DecodeError, NamespacedName, Object, ObjectId, ObjectKind, SecretBytes};
pub use owner_table::OwnerTable;
pub use references::certificate::leaf_of;
pub use references::pool::{set_name, uses_cluster_ip};
pub use references::route_policy::route_policy_resource;
pub use references::subrequest::ServiceHost;
pub use stored_format::{NewerFormat, STORED_FORMAT};
pub use tenancy::login_hosts::MissingAssignment;
pub use work::estimate_work;
