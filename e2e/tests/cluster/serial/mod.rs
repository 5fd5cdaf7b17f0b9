//! These tests send traffic at a fixed rate, so the runner starts no other test next to them.

mod clock_skew;
mod install;
mod resource_limits;
mod slow_link;
