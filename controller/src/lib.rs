//! The central controller: watch, store, translate, push, report.
//!
//! One thread reads the source, owns the world and publishes ([`pipeline::Worker`]); sessions, enrollment and the local
//! API run on tokio around the [`hub::Hub`]. Data goes down; only verdicts come back up.

pub mod admin;
mod app;
pub mod args;
mod atomic_file;
pub mod auth;
pub mod ca;
pub mod deletion_guard;
pub mod fleets;
pub mod hub;
pub mod leader;
pub mod pipeline;
pub mod report;
pub mod sessions;
pub mod source;
mod status_writer;
pub mod telemetry;

pub use app::run;
