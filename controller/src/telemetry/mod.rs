//! Provides the Prometheus metrics registry and measures each change on its way to the agents.

pub mod metrics;
pub(crate) mod process;
pub mod timeline;
