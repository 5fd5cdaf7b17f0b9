//! Tests the controller through its library API and as a process.

mod admin_api;
mod cluster_watch;
mod election;
mod fleets;
mod history;
mod idle_requests;
mod process;
#[cfg(debug_assertions)]
mod quarantine;
mod replicas;
#[cfg(debug_assertions)]
mod stored_data;
mod supervision;
