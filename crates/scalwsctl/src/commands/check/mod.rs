//! `scalwsctl check` diagnoses an installation, listing causes before effects and suggesting fixes.

mod controllers;
mod installation;
mod policies;
mod rbac;
mod requests;
pub(super) mod snapshot;

use std::time::SystemTime;

use anyhow::Result;
use serde::Serialize;
use status::OwnerStatus;

use super::foreign_policies::FIX;
use crate::cli::Format;
use crate::client::{ClientError, Target};
use crate::exit_code::{FAILED, SUCCESS, UNKNOWN};
use crate::output::{Paint, count, print_note, sanitize, show};
use snapshot::Snapshot;

/// The maximum findings shown per check without `-o wide`.
const MAX_PER_CHECK: usize = 5;

/// The result of a check, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Failed,
    /// The check could not run.
    Unknown,
    Warning,
    Ok,
}

/// One result of a check.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    check: &'static str,
    outcome: Outcome,
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    fix: String,
}

/// A named check.
#[derive(Clone, Copy)]
struct Check(&'static str);

impl Check {
    fn ok(self, message: impl Into<String>) -> Finding {
        Finding { outcome: Outcome::Ok, ..self.failed(message, "") }
    }

    fn warning(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { outcome: Outcome::Warning, ..self.failed(message, fix) }
    }

    fn failed(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { check: self.0, outcome: Outcome::Failed, message: message.into(), fix: fix.into() }
    }

    /// Reports a failed lookup. The user's own missing permission is unknown rather than a failure.
    fn lookup_failed(self, error: &ClientError, fix: impl Into<String>) -> Finding {
        match error {
            ClientError::Forbidden(_) => self.unknown(error),
            _ => self.failed(error.to_string(), fix),
        }
    }

    fn unknown(self, error: &ClientError) -> Finding {
        let fix = if matches!(error, ClientError::Forbidden(_)) { "run as a user with this permission" } else { "" };
        Finding { outcome: Outcome::Unknown, ..self.failed(error.to_string(), fix) }
    }

    /// Returns the findings by severity, or a single passing finding if there are none.
    fn or_ok(self, mut findings: Vec<Finding>, message: impl Into<String>) -> Vec<Finding> {
        findings.sort_by_key(|finding| finding.outcome);
        if findings.is_empty() { vec![self.ok(message)] } else { findings }
    }
}

pub(super) async fn run(target: &Target, format: Format) -> Result<u8> {
    print_note(&sanitize(&format!("# {target}")));
    let findings = evaluate(&Snapshot::take(target).await, target, SystemTime::now());
    show(format, &findings, |wide, paint| render(&findings, wide, paint))?;
    Ok(match findings.iter().map(|finding| finding.outcome).min() {
        Some(Outcome::Failed) => FAILED,
        Some(Outcome::Unknown) => UNKNOWN,
        _ => SUCCESS,
    })
}

/// Runs all checks on the collected data.
pub(super) fn evaluate(snapshot: &Snapshot, target: &Target, now: SystemTime) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(snapshot.server.as_ref().map(installation::server));
    findings.extend(snapshot.crd.as_ref().map(|fleets| installation::crd(fleets, snapshot.lacks_policy_crd)));
    match &snapshot.installed {
        Some(Ok(installed)) => findings.extend(installation::evaluate(installed, now)),
        Some(Err(error)) => findings.push(Check("installation").lookup_failed(error, "")),
        None => {}
    }
    findings.extend(controllers::evaluate(snapshot, target, now));
    // A leader that cannot list the hosts has paused or is starting, which the checks above report.
    findings.extend(snapshot.hosts.iter().flatten().flatten().filter_map(contested_host));
    findings.extend(snapshot.policies.iter().flat_map(foreign_policies));
    findings.extend(snapshot.failing.iter().flat_map(|failing| requests::evaluate(failing, target)));
    findings
}

/// Warns of a host that a waiting claim would get once its owner has released it.
fn contested_host(host: &OwnerStatus) -> Option<Finding> {
    if host.assigned || host.host.is_empty() {
        return None;
    }
    let waiting = host.waiting.first()?;
    let state = host.owner.as_ref().map(|owner| format!("it belongs to namespace {owner}")).or(host.refusal.clone())?;
    let message =
        format!("{waiting} is waiting for the unassigned host {} of fleet {}; {state}", host.host, host.fleet);
    let fix = "delete that claim, or assign the host in spec.settings.tenancy.domains; see `scalwsctl hosts --pin`";
    Some(Check("hosts").warning(message, fix))
}

fn foreign_policies(search: &policies::Search) -> Vec<Finding> {
    let check = Check("policies");
    let found = search.found.iter().map(|message| check.failed(message, FIX));
    let unlisted = search.unlisted.iter().map(|(what, error)| Finding {
        message: format!("failed to list {what}, so a foreign policy may be missed: {error}"),
        ..check.unknown(error)
    });
    check.or_ok(found.chain(unlisted).collect(), "no policy of another implementation applies to a served object")
}

pub(super) fn render(findings: &[Finding], wide: bool, paint: Paint) -> String {
    let mut out = String::new();
    for group in findings.chunk_by(|one, next| one.check == next.check) {
        let shown = if wide { group.len() } else { MAX_PER_CHECK };
        for (place, finding) in group.iter().enumerate().take(shown) {
            let word = match finding.outcome {
                Outcome::Failed => paint.bad("FAILED "),
                Outcome::Unknown => paint.warn("unknown"),
                Outcome::Warning => paint.warn("warning"),
                Outcome::Ok => paint.good("ok     "),
            };
            out += &format!("{word}  {:12}  {}\n", finding.check, sanitize(&finding.message));
            let follows = place + 1 < shown && group.get(place + 1).is_some_and(|next| next.fix == finding.fix);
            if !finding.fix.is_empty() && !follows {
                out += &format!("{:23}-> {}\n", "", sanitize(&finding.fix));
            }
        }
        if group.len() > shown {
            out += &format!("{:23}and {} more (-o wide)\n", "", group.len() - shown);
        }
    }
    let with = |outcome| findings.iter().filter(|finding| finding.outcome == outcome).count();
    let summary = match (with(Outcome::Failed), with(Outcome::Unknown), with(Outcome::Warning)) {
        (0, 0, 0) => paint.good("All checks passed."),
        (0, 0, warnings) => paint.warn(&format!("Passed with {}.", count(warnings, "warning"))),
        (0, unknown, _) => paint.warn(&format!("Nothing failed, but {} could not run.", count(unknown, "check"))),
        (failed, ..) => {
            paint.bad(&format!("{failed} failed. Start with the first failure, which may cause the others."))
        }
    };
    format!("{out}\n{summary}\n")
}
