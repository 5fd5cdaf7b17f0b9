//! These tests run only in `cargo xtask nightly`.

mod many_gateways;
mod upgrade;
