//! `scalwsctl check` diagnoses an installation, listing causes before effects and suggesting fixes.

mod controllers;
mod installation;
mod rights;
pub(super) mod survey;

use std::time::SystemTime;

use anyhow::Result;
use serde::Serialize;

use super::{DONE, FAILED, UNKNOWN};
use crate::cli::Format;
use crate::client::{ClientError, Target};
use crate::output::{Paint, clean, count, note, show};
use survey::Survey;

/// The maximum findings shown per check without `-o wide`.
const ALIKE: usize = 5;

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
    way_out: String,
}

/// A named check.
#[derive(Clone, Copy)]
struct Check(&'static str);

impl Check {
    fn ok(self, message: impl Into<String>) -> Finding {
        Finding { outcome: Outcome::Ok, ..self.failed(message, "") }
    }

    fn warning(self, message: impl Into<String>, way_out: impl Into<String>) -> Finding {
        Finding { outcome: Outcome::Warning, ..self.failed(message, way_out) }
    }

    fn failed(self, message: impl Into<String>, way_out: impl Into<String>) -> Finding {
        Finding { check: self.0, outcome: Outcome::Failed, message: message.into(), way_out: way_out.into() }
    }

    /// Reports a failed lookup. The user's own missing permission is unknown rather than a failure.
    fn missed(self, error: &ClientError, way_out: impl Into<String>) -> Finding {
        match error {
            ClientError::Forbidden(_) => self.unknown(error),
            _ => self.failed(error.to_string(), way_out),
        }
    }

    fn unknown(self, error: &ClientError) -> Finding {
        let way_out = if matches!(error, ClientError::Forbidden(_)) { "run as a user with this permission" } else { "" };
        Finding { outcome: Outcome::Unknown, ..self.failed(error.to_string(), way_out) }
    }

    /// Returns the findings by severity, or a single passing finding if there are none.
    fn unless(self, mut findings: Vec<Finding>, well: impl Into<String>) -> Vec<Finding> {
        findings.sort_by_key(|finding| finding.outcome);
        if findings.is_empty() { vec![self.ok(well)] } else { findings }
    }
}

pub(super) async fn run(target: &Target, format: Format) -> Result<u8> {
    note(&clean(&format!("# {target}")));
    let findings = judge(&Survey::take(target).await, target, SystemTime::now());
    show(format, &findings, |wide, paint| render(&findings, wide, paint))?;
    Ok(match findings.iter().map(|finding| finding.outcome).min() {
        Some(Outcome::Failed) => FAILED,
        Some(Outcome::Unknown) => UNKNOWN,
        _ => DONE,
    })
}

/// Runs all checks on the collected data.
pub(super) fn judge(survey: &Survey, target: &Target, now: SystemTime) -> Vec<Finding> {
    let mut findings = Vec::new();
    findings.extend(survey.server.as_ref().map(installation::server));
    findings.extend(survey.definition.as_ref().map(installation::definition));
    match &survey.installed {
        Some(Ok(installed)) => findings.extend(installation::judge(installed, now)),
        Some(Err(error)) => findings.push(Check("installation").missed(error, "")),
        None => {}
    }
    findings.extend(controllers::judge(survey, target, now));
    findings
}

pub(super) fn render(findings: &[Finding], wide: bool, paint: Paint) -> String {
    let mut out = String::new();
    for alike in findings.chunk_by(|one, next| one.check == next.check) {
        let shown = if wide { alike.len() } else { ALIKE };
        for (place, finding) in alike.iter().enumerate().take(shown) {
            let word = match finding.outcome {
                Outcome::Failed => paint.bad("FAILED "),
                Outcome::Unknown => paint.fair("unknown"),
                Outcome::Warning => paint.fair("warning"),
                Outcome::Ok => paint.good("ok     "),
            };
            out += &format!("{word}  {:12}  {}\n", finding.check, clean(&finding.message));
            let follows = place + 1 < shown && alike.get(place + 1).is_some_and(|next| next.way_out == finding.way_out);
            if !finding.way_out.is_empty() && !follows {
                out += &format!("{:23}-> {}\n", "", clean(&finding.way_out));
            }
        }
        if alike.len() > shown {
            out += &format!("{:23}and {} more (-o wide)\n", "", alike.len() - shown);
        }
    }
    let with = |outcome| findings.iter().filter(|finding| finding.outcome == outcome).count();
    let summary = match (with(Outcome::Failed), with(Outcome::Unknown), with(Outcome::Warning)) {
        (0, 0, 0) => paint.good("All checks passed."),
        (0, 0, warnings) => paint.fair(&format!("Passed with {}.", count(warnings, "warning"))),
        (0, unknown, _) => paint.fair(&format!("Nothing failed, but {} could not run.", count(unknown, "check"))),
        (failed, ..) => paint.bad(&format!("{failed} failed. Start with the first failure, which may cause the others.")),
    };
    format!("{out}\n{summary}\n")
}
