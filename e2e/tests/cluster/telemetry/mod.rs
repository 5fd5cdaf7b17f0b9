//! Metrics and traces of real processes at a real API server, and the reference page of the metrics.

mod collector;
mod fake_agent;
mod fixture;
mod metrics;
mod reference;
mod traces;
