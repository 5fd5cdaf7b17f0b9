//! These tests run only in `cargo xtask nightly`.

mod soak;
