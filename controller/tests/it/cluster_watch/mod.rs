//! Tests the cluster source over HTTP against the fake API server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod fairness;
mod faults;
mod fixture;
mod missed_events;
mod namespaces;
mod unused_data;
