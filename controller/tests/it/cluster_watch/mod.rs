//! The source of a cluster over HTTP against an API server in memory: each fault of it, and what stays in force meanwhile.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod faults;
mod fixture;
mod missed_events;
