//! The runner executes one story step by step and collects its failures.

use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::process::TIMEOUT;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::exchange::{Clients, fits};
use super::manifests::Manifests;
use super::record::record;
use crate::ingress::fixture::IngressFixture;

/// The timeout for something that is expected not to happen. It exceeds the timeouts in the stories.
const NEGATIVE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The most bytes of a finding, whatever the object holds.
const FINDING_BYTES_MAX: usize = 2048;

/// A change of the objects and the expectations after it.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Step {
    fleet: Map<String, Value>,
    ingresses: Map<String, Value>,
    services: Map<String, Value>,
    secrets: Map<String, Value>,
    config_maps: Map<String, Value>,
    objects: Map<String, Value>,
    each: Vec<Value>,
    in_any_order: bool,
    requests: String,
    findings: Vec<String>,
    unsaid: Vec<String>,
}

impl Step {
    pub(super) fn size(&self) -> usize {
        let copies: u64 = self.ingresses.values().filter_map(|ingress| ingress["copies"].as_u64()).sum();
        1 + self.each.len() + copies as usize
    }

    /// Returns whether the step sets the annotation on an accepted Ingress.
    pub(super) fn shows(&self, annotation: &str) -> bool {
        !self.refuses() && self.ingresses.values().any(|ingress| !ingress[annotation].is_null())
    }

    fn refuses(&self) -> bool {
        self.findings.iter().any(|finding| finding.contains(" Rejected"))
    }

    fn change(&self) -> Value {
        let Step { fleet, ingresses, services, secrets, config_maps, objects, .. } = self;
        json!({
            "fleet": fleet, "ingresses": ingresses, "services": services,
            "secrets": secrets, "configMaps": config_maps, "objects": objects,
        })
    }
}

pub(super) struct Runner<'a> {
    fixture: &'a IngressFixture,
    /// An annotation to omit. The runner then checks only requests, skips rejected steps and stops at the first
    /// failure.
    without: Option<&'a str>,
    pub(super) clients: Clients<'a>,
    pub(super) faults: Vec<String>,
}

impl<'a> Runner<'a> {
    pub(super) fn new(fixture: &'a IngressFixture, without: Option<&'a str>) -> Runner<'a> {
        let clients = Clients::new(fixture, if without.is_some() { NEGATIVE_TIMEOUT } else { TIMEOUT });
        Runner { fixture, without, clients, faults: Vec::new() }
    }

    pub(super) fn run(&mut self, steps: &[Step]) -> Result<()> {
        // Reset the counters and last good versions of the previous story.
        self.fixture.serve(&[])?;
        let mut state = Manifests::new();
        if self.clients.prefers_http3 {
            state = state.with(&json!({"fleet": {"tls": {"http3": true}}}));
        }
        for (step, number) in steps.iter().zip(1..) {
            state = state.with(&step.change());
            if step.each.is_empty() {
                self.check_step(&state, step, &format!("step {number}"))?;
            }
            for b in &step.each {
                self.check_step(
                    &state.with(&json!({"ingresses": {"b": b}})),
                    step,
                    &format!("step {number} with {b}"),
                )?;
            }
        }
        Ok(())
    }

    fn check_step(&mut self, state: &Manifests, step: &Step, place: &str) -> Result<()> {
        if self.without.is_some() && (step.refuses() || !self.faults.is_empty()) {
            return Ok(());
        }
        let objects = state.objects(self.fixture, self.without)?;
        if self.without.is_none() && !step.refuses() && !self.clients.prefers_http3 {
            record(&objects)?;
        }
        self.fixture.serve(&objects)?;
        for line in step.requests.replace("\n  |", " |").lines() {
            if let Err(fault) = self.clients.exchange(line) {
                self.faults.push(format!("{place}: {fault:#}"));
                if self.without.is_some() {
                    break;
                }
            }
        }
        if self.without.is_none() {
            self.faults.extend(self.judge_findings(step)?.iter().map(|fault| format!("{place}: {fault}")));
            if step.in_any_order {
                let (ingresses, others): (Vec<_>, Vec<_>) =
                    objects.into_iter().partition(|one| one["kind"] == "Ingress");
                self.arrive(&others, &ingresses, &self.outcome()?)?;
            }
        }
        Ok(())
    }

    fn judge_findings(&self, step: &Step) -> Result<Vec<String>> {
        let short =
            |one: &String| one.trim_start_matches("Ingress/").trim_start_matches("shop/").replacen(" Warning ", " ", 1);
        let found: Vec<String> = self.fixture.findings()?.iter().map(short).collect();
        let is = |wanted: &str, one: &str| fits(&format!("{wanted}*"), one);
        let mut faults = Vec::new();
        for wanted in &step.findings {
            let (pattern, present) = wanted.strip_prefix("no ").map_or((wanted.as_str(), true), |rest| (rest, false));
            if found.iter().any(|one| is(pattern, one)) != present {
                faults.push(format!("expected `{wanted}`, but the findings are {found:?}"));
            }
        }
        for (at, one) in found.iter().enumerate() {
            if one.split(' ').nth(1) != Some("Normal") && !step.findings.iter().any(|wanted| is(wanted, one)) {
                faults.push(format!("unexpected warning {one:?}"));
            }
            if one.len() > FINDING_BYTES_MAX || one.contains(char::is_control) || found[..at].contains(one) {
                faults.push(format!("a finding is too long, unescaped or duplicated: {one:?}"));
            }
        }
        let message = |text: &&String| found.concat().contains(*text) || self.fixture.up.logs().contains(*text);
        faults
            .extend(step.unsaid.iter().filter(message).map(|text| format!("a finding or the log gives {text:?} away")));
        Ok(faults)
    }

    /// The digest of the configuration, and the findings.
    fn outcome(&self) -> Result<(Value, Vec<String>)> {
        let root = self.fixture.up.status()?["fleets"][0]["root"].take();
        ensure!(root.is_string(), "the status has no root");
        Ok((root, self.fixture.findings()?))
    }

    /// Adds the Ingresses one by one, in every order.
    fn arrive(&self, there: &[Value], coming: &[Value], wanted: &(Value, Vec<String>)) -> Result<()> {
        for next in 0..coming.len() {
            self.fixture.serve(there)?;
            let (mut there, mut coming) = (there.to_vec(), coming.to_vec());
            there.push(coming.remove(next));
            self.arrive(&there, &coming, wanted)?;
        }
        if coming.is_empty() {
            self.fixture.serve(there)?;
            let order: Vec<_> = there.iter().map(|one| one["metadata"]["name"].to_string()).collect();
            let outcome = self.outcome()?;
            ensure!(outcome == *wanted, "the order {} gives {outcome:?}, expected {wanted:?}", order.join(" "));
        }
        Ok(())
    }
}
