//! These tests wait for a slow link, for clocks or for exhausted resources, so only `cargo xtask nightly` runs them.

mod clock_skew;
mod resource_limits;
mod slow_link;
