//! These tests check the metrics and traces of real processes, and the metrics reference.

mod collector;
mod export;
mod fake_agent;
mod fixture;
mod metrics;
mod nightly;
mod reference;
mod traces;
