//! These tests send traffic at a fixed rate, so the runner starts no other test next to them.

mod install;
mod nightly;
