//! Measures from outside how long a change took, and compares that with what the controller reports.

use std::ops::RangeInclusive;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use http::StatusCode;

use super::fixture::Fixture;

const LANES: [&str; 2] = ["configuration", "members"];

/// A new Ingress and a new endpoint. The controller saw both between the two times.
pub(super) struct Change {
    before_write: Instant,
    after_seen: Instant,
}

fn seconds(from: Instant, to: Instant) -> f64 {
    to.saturating_duration_since(from).as_secs_f64()
}

fn published(fixture: &Fixture) -> Result<[String; 2]> {
    let config = fixture.json("/debug/config")?;
    Ok(["root", "memberRoot"].map(|root| config["fleets"][0][root].to_string()))
}

impl Change {
    pub(super) fn make(fixture: &Fixture) -> Result<Change> {
        ensure!(fixture.metric("push_lag_seconds_count", "")? == 0.0, "the start of a proxy counts as lag");
        let old = published(fixture)?;

        let before_write = Instant::now();
        fixture.add_ingress("new")?;
        fixture.set_endpoint("new")?;
        fixture.until("the controller has published both changes", || {
            let new = published(fixture)?;
            Ok(new[0] != old[0] && new[1] != old[1])
        })?;
        // This waits for the lock under which the publication is recorded.
        fixture.metric("generation", "")?;
        Ok(Change { before_write, after_seen: Instant::now() })
    }

    /// Ends the fault with `repair`, and checks every figure against the client's measurement.
    pub(super) fn check_after(&self, fixture: &Fixture, repair: impl FnOnce() -> Result<()>) -> Result<()> {
        let not_served = Instant::now();
        repair()?;
        self.compare(fixture, not_served)
    }

    /// Like [`Change::check_after`], for a fault that ends by itself.
    pub(super) fn check(&self, fixture: &Fixture) -> Result<()> {
        self.compare(fixture, self.before_write)
    }

    /// Polls the proxy until it serves both changes. Returns for each lane the last time at which it did not.
    fn poll(fixture: &Fixture, not_served: Instant) -> Result<[Instant; 2]> {
        let mut not_served = [not_served; 2];
        fixture.until("the proxy serves both changes", || {
            let asked = Instant::now();
            // A refused connection does not show which state the proxy has.
            let Ok(new_host) = fixture.get("new") else { return Ok(false) };
            let Ok(old_host) = fixture.get("old") else { return Ok(false) };

            if new_host.status == StatusCode::NOT_FOUND {
                not_served[0] = asked;
            }
            if old_host.echo("pod") == "old" {
                not_served[1] = asked;
            }
            Ok(new_host.status == StatusCode::OK && old_host.echo("pod") == "new")
        })?;
        Ok(not_served)
    }

    fn compare(&self, fixture: &Fixture, not_served: Instant) -> Result<()> {
        let not_served = Change::poll(fixture, not_served)?;
        fixture.until("both lanes have a sample", || Ok(fixture.metric("push_lag_seconds_count", "")? >= 2.0))?;
        let at_most = seconds(self.before_write, Instant::now());
        let measured = not_served.map(|not_served| seconds(self.after_seen, not_served)..=at_most);

        let mut longest = 0.0;
        for (lane, measured) in LANES.into_iter().zip(&measured) {
            let samples = fixture.metric("push_lag_seconds_count", lane)?;
            let reported = fixture.metric("push_lag_seconds_sum", lane)?;
            eprintln!("{lane}: reported {reported:.3} s, measured {measured:.3?} s");
            ensure!(samples == 1.0, "{samples} samples in {lane}\n{}", fixture.logs());
            ensure!(measured.contains(&reported), "{lane}: {reported} s is not in {measured:?}\n{}", fixture.logs());
            longest = reported.max(longest);
        }

        fixture.until("the status page shows the longest sample", || {
            let overview = fixture.json("/v1/overview")?;
            let intervals = overview["push_lag_us"].as_array().into_iter().flatten();
            let on_the_page = intervals.filter_map(serde_json::Value::as_f64).fold(0.0, f64::max);
            Ok(on_the_page == (longest * 1e6).round())
        })?;
        fixture.until("nothing is pending", || Ok(fixture.metric("oldest_unacknowledged_seconds", "")? == 0.0))?;
        if measured.iter().any(|measured| *measured.start() > 1.0) {
            fixture.until("the objective is missed", || Ok(fixture.metric("fleet_changes_total", "late")? > 0.0))?;
        }
        self.compare_history(fixture, &measured[0])
    }

    fn compare_history(&self, fixture: &Fixture, measured: &RangeInclusive<f64>) -> Result<()> {
        let history = fixture.json("/v1/history?object=Ingress/team/new")?;
        let records: Vec<status::ChangeRecord> = serde_json::from_value(history)?;
        let record = records.iter().find(|record| record.object == "Ingress/team/new").context("no entry")?;
        let live_after_ms = record.live_after_ms.context("the entry is not live")? as f64;

        // The entry is made after the publication, so its own age says when its time starts.
        let made_late_ms = seconds(self.after_seen, Instant::now()) * 1e3 - record.age_ms as f64;
        let rounding_ms = 2.0;
        let at_least_ms = measured.start() * 1e3 - made_late_ms.max(0.0) - rounding_ms;
        let at_most_ms = seconds(self.before_write, Instant::now()) * 1e3;
        ensure!((at_least_ms..=at_most_ms).contains(&live_after_ms), "{record:?} disagrees with {measured:?}");
        Ok(())
    }
}
