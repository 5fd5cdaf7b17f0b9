//! `scalwsctl check`: what is wrong with an installation, causes before their effects, each with the way out.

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

/// So many findings of one check are shown, unless it is to be wide.
const ALIKE: usize = 5;

/// How a check came out, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Failed,
    /// It could not be looked at.
    Unknown,
    Warning,
    Ok,
}

/// One thing that a check found.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    check: &'static str,
    outcome: Outcome,
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    way_out: String,
}

/// A check, by its name.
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

    /// What had to be there was not to be had. That the user may not look says nothing about the installation.
    fn missed(self, error: &ClientError, way_out: impl Into<String>) -> Finding {
        match error {
            ClientError::Forbidden(_) => self.unknown(error),
            _ => self.failed(error.to_string(), way_out),
        }
    }

    fn unknown(self, error: &ClientError) -> Finding {
        let way_out = if matches!(error, ClientError::Forbidden(_)) { "run it as somebody who may" } else { "" };
        Finding { outcome: Outcome::Unknown, ..self.failed(error.to_string(), way_out) }
    }

    /// The findings, the worst first, or that all is well.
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

/// Everything that follows from what was seen.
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
        (0, 0, 0) => paint.good("All is well."),
        (0, 0, warnings) => paint.fair(&format!("It works, with {}.", count(warnings, "warning"))),
        (0, unknown, _) => paint.fair(&format!("Nothing failed, but {} could not be made.", count(unknown, "check"))),
        (failed, ..) => paint.bad(&format!("{failed} failed. Begin at the top: what is below may follow from it.")),
    };
    format!("{out}\n{summary}\n")
}
