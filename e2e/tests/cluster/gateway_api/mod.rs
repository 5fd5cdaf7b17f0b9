//! These tests use the real Gateway API CRDs, which `cargo xtask cluster build` fetches.

mod fields;
mod schemas;
mod serving;
