//! These tests need root, a real API server or external tools, or wait for long timeouts.

mod acme;
mod api_script;
mod benches;
mod browser;
mod charts;
mod clients;
mod control_plane;
mod enrollment;
mod failover;
mod fleets;
mod gateway_api;
mod guides;
mod in_cluster;
mod ingress;
mod monitoring;
mod nightly;
mod partition;
mod private_files;
mod serial;
mod status_accuracy;
mod status_writes;
mod telemetry;
mod tenants;
mod top;
mod two_fleets;
mod webhook;
