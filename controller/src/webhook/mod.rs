//! Serves the validating webhook and keeps its `caBundle` current. [`translate::webhook`] decides each request.

mod args;
pub(crate) mod ca_bundle;
mod certificate;
mod metrics;
mod server;

pub use args::WebhookArgs;
pub(crate) use metrics::WebhookMetrics;
pub(crate) use server::Server;
