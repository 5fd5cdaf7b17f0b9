//! Records what a controller stores, in a cluster and in files, and resumes from it.
//!
//! `record` takes a controller through the `scenario`. The checks in `open` apply to both `store`s, and those in
//! `cluster` only to objects. Most of them make the controller write a store again, and compare it with the recording.

mod acme;
mod cluster;
mod open;
mod record;
mod scenario;
mod store;

pub(super) use cluster::open_cluster;
pub(super) use open::open_directory;
pub(super) use record::{record_cluster, record_directory};
