//! Simulates a later release for version skew tests, in debug builds only.
//!
//! `SCALWS_TEST_SKEW=newer` adds one protocol version, and `incompatible` supports only later ones. Both report a
//! schema version that is one higher.

use std::sync::LazyLock;

static SKEW: LazyLock<String> = LazyLock::new(|| std::env::var("SCALWS_TEST_SKEW").unwrap_or_default());

/// Returns whether this process simulates a later release.
pub fn is_newer() -> bool {
    !SKEW.is_empty()
}

/// Returns the simulated protocol range.
pub(crate) fn protocol((min, max): (u32, u32)) -> Option<(u32, u32)> {
    match SKEW.as_str() {
        "newer" => Some((min, max + 1)),
        "incompatible" => Some((max + 1, max + 2)),
        _ => None,
    }
}
