//! These tests run the real binaries on loopback, and need only Rust and a C compiler.

mod agent_crash;
mod benches;
mod certificate_rotation;
mod cli;
mod compatibility;
mod controller_crash;
mod endpoint_churn;
mod hostile_manifests;
mod misbehaving_agents;
mod poison;
mod proxy_crash;
mod random_edits;
mod secret_leaks;
mod up;
mod version_skew;
