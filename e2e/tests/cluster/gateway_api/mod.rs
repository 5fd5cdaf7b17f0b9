//! These tests use the real Gateway API CRDs, which `cargo xtask cluster build` fetches.

mod attacks;
mod fields;
mod migration;
mod privileges;
mod provisioning;
mod schemas;
mod serving;
