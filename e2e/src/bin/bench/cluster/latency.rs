//! This module measures the time from an API write to an agent's ACK, and to a plain client's watch event.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::replicas::environment::Environment;
use e2e::swarm::progress::{Mark, Progress};

use super::plain::{Plain, What};
use crate::stats::{Samples, millis};

/// The timeout for every wait of the benchmark.
pub(super) const LIMIT: Duration = Duration::from_secs(180);

/// The table of latencies.
pub(super) struct Table<'a> {
    environment: &'a Environment,
    progress: &'a Progress,
    /// Numbers the relays of the plain watches, after those of the controllers.
    relay: u8,
}

impl<'a> Table<'a> {
    /// Prints the header. `progress` is that of a single agent.
    pub(super) fn start(environment: &'a Environment, progress: &'a Progress, replicas: u8) -> Table<'a> {
        println!(
            "\n| change | plain watch p50 / p99 ms | acknowledged p50 / p99 ms | above the plain watch p50 / p99 ms |\n| --- | --- | --- | --- |"
        );
        Table { environment, progress, relay: replicas }
    }

    /// Calls `write` with each serial number, waits for its ACK, and prints a row.
    pub(super) fn measure(
        &mut self,
        name: &str,
        what: What,
        serials: Range<u64>,
        write: impl AsyncFn(u64) -> Result<()>,
    ) -> Result<()> {
        self.relay += 1;
        let (runtime, progress) = (&self.environment.runtime, self.progress);
        let mut plain = runtime.block_on(Plain::start(self.environment, self.relay, what))?;
        let (mut raw, mut acknowledged, mut above) = (Samples::default(), Samples::default(), Samples::default());
        for serial in serials {
            progress.expect(match what {
                What::Endpoints => Mark::Serial(serial),
                What::Path => Mark::Above(progress.generation()),
            });
            let began = Instant::now();
            runtime.block_on(write(serial))?;
            let returned = progress.wait_passed(1, LIMIT).context("not acknowledged")?.saturating_duration_since(began);
            let seen = runtime.block_on(plain.seen(serial))?.saturating_duration_since(began);
            raw.add(seen);
            acknowledged.add(returned);
            above.add(returned.saturating_sub(seen));
        }
        let both = |samples: &Samples| format!("{} / {}", millis(samples.median()), millis(samples.percentile(0.99)));
        println!("| {name} | {} | {} | {} |", both(&raw), both(&acknowledged), both(&above));
        Ok(())
    }
}
