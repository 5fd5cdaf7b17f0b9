//! Tests the controller through its library API and as a process.

mod admin_api;
mod cluster_watch;
mod election;
mod fleets;
mod process;
mod replicas;
