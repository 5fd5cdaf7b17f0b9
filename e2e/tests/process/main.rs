//! These tests run the real binaries on loopback, and need only Rust, a C compiler and, for the guides, curl.

mod benches;
mod cli;
mod compatibility;
mod connection_flood;
mod controller_crash;
mod explain_policies;
mod guides;
mod healing;
mod host_owners;
mod hostile_manifests;
mod lint_cluster;
mod logins;
mod offloaded_tls;
mod poison;
mod previous_release;
mod random_edits;
mod rate_limit_store;
mod safe_changes;
mod secret_leaks;
mod serial;
mod session_tickets;
mod shared_gateway;
mod up;
mod version_skew;
