//! These tests exercise translation through its public API.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod acme;
mod annotations;
mod budget;
mod causes;
mod costliest;
mod decode;
mod equality;
mod expansion;
mod fail_closed;
mod fleets;
mod gateway_fleets;
mod kept_certificates;
mod mixed;
mod ownership;
mod previous_release;
mod public_addresses;
mod route_policies;
mod scale;
mod shared_policies;
mod stories;
mod support;
mod webhook;
