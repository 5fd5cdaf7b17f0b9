//! Exports spans to an OpenTelemetry collector, as the standard `OTEL_*` environment variables specify (ADR 0012).
//!
//! - [`Settings`] reads the variables, and [`Sampler`] decides which traces are recorded.
//! - [`Exporter`] sends a batch over gRPC or HTTP. `tls` loads its certificates.
//! - [`Queue`] collects spans into batches without blocking the caller.

mod exporter;
mod queue;
mod sampler;
mod settings;
mod tls;

pub use exporter::Exporter;
pub use queue::Queue;
pub use sampler::Sampler;
pub use settings::Settings;
