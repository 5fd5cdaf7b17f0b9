//! Sends the requests through all phases of the test, and counts the results of each phase.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result};
use e2e::traffic::{FailedRequest, Plan, Traffic};

use super::requests::Targets;

/// How often each target is requested after the commands of a phase, so that it is likely to reach both proxies.
const ROUNDS: usize = 3;

pub(super) struct Load {
    /// Every target, on a new connection each time.
    every_route: Traffic,
    /// A few targets, so that each connection is used about once a second. A draining proxy closes an HTTP/1.1
    /// connection that stays idle for two seconds, and no server can keep that from crossing a client's request.
    keep_alive: Traffic,
    target_count: usize,
    /// The name of each phase so far, and its successful requests.
    phases: Vec<(&'static str, usize)>,
}

impl Load {
    pub(super) fn start(targets: Targets) -> Result<Load> {
        let target_count = targets.all.len();
        let every_route = Traffic::start(Plan { per_second: 40, kept: 0, ..Plan::of(targets.all) })?;
        let keep_alive = Traffic::start(Plan { per_second: 30, kept: 2, ..Plan::of(targets.keep_alive) })?;
        Ok(Load { every_route, keep_alive, target_count, phases: Vec::new() })
    }

    /// Runs `action`, and then waits until every target has been requested again.
    pub(super) fn phase(&mut self, name: &'static str, action: impl FnOnce() -> Result<()>) -> Result<()> {
        let began = Instant::now();
        let responses_before = self.responses();
        self.every_route.set_phase(name);
        self.keep_alive.set_phase(name);

        let requests = u32::try_from(ROUNDS * self.target_count)?;
        let result = action().and_then(|()| self.every_route.wait_completed(requests));
        self.phases.push((name, self.responses() - responses_before));
        eprintln!("{name} took {:.0} s", began.elapsed().as_secs_f64());
        result.context(name)
    }

    fn responses(&self) -> usize {
        self.every_route.responses() + self.keep_alive.responses()
    }

    /// Prints the counts, and returns a line for each distinct failure.
    pub(super) fn stop(self) -> Result<Vec<String>> {
        let every_route = self.every_route.stop()?;
        let keep_alive = self.keep_alive.stop()?;
        eprintln!("{} targets: {every_route}\nkeep-alive: {keep_alive}", self.target_count);

        let failed = [every_route.failed, keep_alive.failed].concat();
        for (name, succeeded) in self.phases {
            let failures = failed.iter().filter(|request| &*request.phase == name).count();
            eprintln!("{name}: {succeeded} requests succeeded, {failures} failed");
        }
        Ok(summarize(&failed))
    }
}

/// An outage fails thousands of requests, so equal failures share a line.
fn summarize(failed: &[FailedRequest]) -> Vec<String> {
    let mut groups: BTreeMap<String, Vec<&FailedRequest>> = BTreeMap::new();
    for request in failed {
        let FailedRequest { phase, host, path, connection_use, kind, .. } = request;
        groups.entry(format!("{phase}: {host}{path} ({connection_use:?}): {kind:?}")).or_default().push(request);
    }

    let lines = groups.into_iter().map(|(what, requests)| {
        format!("{what}, {} times, first after {:.1} s", requests.len(), requests[0].began.as_secs_f64())
    });
    lines.collect()
}
