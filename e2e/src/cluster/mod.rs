//! This module runs a real, isolated Kubernetes cluster from the binaries of `cargo xtask cluster build`.

pub mod audit;
mod connection;
mod control_plane;
mod pod;
mod prerequisites;
pub mod release;

pub use connection::Connector;
pub use control_plane::{Component, ControlPlane, Settings};
pub use pod::Pod;
pub use prerequisites::{built, gateway_api_crds, helm, xtask};

/// The controller's documented service account and RBAC rules.
pub const CONTROLLER_RBAC: &str = include_str!("../../../docs/reference/controller-rights.yaml");
/// The API server's address inside the cluster's network namespace.
pub const API_SERVER: &str = "127.0.0.1:6443";
/// An address for a relay to the API server. The server's certificate covers it.
pub const API_RELAY: &str = "127.0.0.1:7443";
/// The time allowed to discover a new CRD. The controller checks every 15 to 30 s.
pub const DISCOVERY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(50);
