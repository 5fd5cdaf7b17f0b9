//! Serves the validating webhook and keeps its `clientConfig` current. [`translate::webhook`] decides each request.

mod args;
pub(crate) mod client_config;
mod metrics;
mod server;
mod token;

pub use args::WebhookArgs;
pub(crate) use metrics::WebhookMetrics;
pub(crate) use server::Server;
