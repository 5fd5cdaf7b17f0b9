//! These tests wait for a slow link, clocks, a rollout or exhausted resources, so only `cargo xtask nightly` runs them.

mod clock_skew;
mod http3_rollout;
mod resource_limits;
mod slow_link;
