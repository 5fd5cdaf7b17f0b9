//! This build's proxy must continue the counters that each release left in Redis or Valkey.

use anyhow::Result;
use e2e::stored_formats::RATE_LIMITS;

#[test]
fn clients_keep_the_requests_that_each_release_counted() -> Result<()> {
    RATE_LIMITS.open_all_releases()
}
