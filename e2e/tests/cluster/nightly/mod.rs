//! These tests run only in `cargo xtask nightly`.

mod fault_pairs;
mod oauth2_proxy;
mod outage;
mod release_artifacts;
mod soak;
