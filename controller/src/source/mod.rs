//! Reads objects from a manifest directory or the Kubernetes API server.

pub mod api_server;
mod batch;
pub mod cluster;
mod dispatch;
mod retention;
mod stored;
mod version;

pub use batch::{Batch, Listing, Seen, Write};
pub use dispatch::Source;
pub use retention::Retention;
