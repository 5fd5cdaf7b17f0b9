//! Tests the agent, from its pure core to the running process.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "test code")]

mod ca_rotation;
mod connection;
mod core;
mod crash_check;
mod damage;
mod driver;
mod fake_controller;
mod fake_proxy;
#[cfg(all(feature = "faults", debug_assertions))]
mod kill;
mod member_batches;
mod model;
mod process;
mod views;

async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    testkit::until_async(std::time::Duration::from_secs(10), what, async || condition()).await;
}
