//! Metrics and traces of real processes at a real API server, and the reference page of the metrics.

mod collector;
mod moves;
mod page;
mod played;
mod scene;
mod traces;
