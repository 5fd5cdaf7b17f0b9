//! Renders the report as text, with the findings grouped by cause.

use std::collections::BTreeMap;

use status::ObjectStatus;

use super::Report;
use super::findings::{Finding, Level};
use crate::output::health::{Health, StatusExt as _};
use crate::output::{Paint, certificates, count, objects, sanitize};

/// The number of findings that are shown for each cause, unless the output is wide or about a cluster.
const EXAMPLES: usize = 3;

pub(super) fn text(report: &Report, wide: bool, paint: Paint) -> String {
    let mut sections = Vec::new();
    for group in report.findings.chunk_by(|a, b| (a.level, &a.reason) == (b.level, &b.reason)) {
        if wide || group.iter().all(|finding| finding.level != Level::Skipped) {
            sections.push(cause(group, wide || report.cluster.is_some(), paint));
        }
    }
    if wide {
        sections.push(objects::render(&report.objects, true, paint));
        sections.push(ignored_kinds(report, paint));
    }
    sections.push(certificates::render(&report.objects, wide, paint).trim_start().to_owned());
    sections.push(summary(report));
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

/// Renders the findings that have one level and reason.
fn cause(group: &[Finding], shows_all: bool, paint: Paint) -> String {
    let Some(first) = group.first() else { return String::new() };
    let level = match first.level {
        Level::Error => paint.bad("error:"),
        Level::Warning => paint.warn("warning:"),
        Level::NotChecked => paint.warn("not checked:"),
        Level::Skipped => paint.faint("skipped:"),
    };
    let mut lines = vec![format!("{level} {} ({})", paint.strong(&sanitize(&first.reason)), group.len())];

    let shown = if shows_all { group.len() } else { EXAMPLES };
    for Finding { path, object, message, .. } in group.iter().take(shown) {
        let parts = [path, object, message].into_iter().filter(|part| !part.is_empty());
        lines.push(format!("  {}", Vec::from_iter(parts.map(|part| sanitize(part))).join(": ")));
    }
    if group.len() > shown {
        lines.push(paint.faint(&format!("  and {} more (-o wide)", group.len() - shown)));
    }
    lines.join("\n") + "\n"
}

fn ignored_kinds(report: &Report, paint: Paint) -> String {
    if report.unused.is_empty() {
        return String::new();
    }
    let mut lines = vec![paint.strong("IGNORED KINDS")];
    for (kind, files) in &report.unused {
        let files = Vec::from_iter(files.iter().map(|file| sanitize(file)));
        lines.push(format!("  {}: {}", sanitize(kind), files.join(", ")));
    }
    lines.join("\n") + "\n"
}

fn summary(report: &Report) -> String {
    let findings = |level| report.findings.iter().filter(|finding| finding.level == level).count();
    let mut lines = Vec::new();
    if report.other_files > 0 {
        lines.push(format!("skipped: {} without a manifest", count(report.other_files, "file")));
    }
    if findings(Level::Skipped) > 0 {
        let sources = count(findings(Level::Skipped), "source");
        lines.push(format!("skipped: {sources} of other kinds that must be rendered or decrypted first"));
    }

    // In reverse, so that the most severe finding of an object wins.
    let worst = BTreeMap::from_iter(report.findings.iter().rev().map(|finding| (&finding.object, finding.level)));
    // An object that only lacks one that is not checked is neither refused nor degraded.
    let is_open = |object: &ObjectStatus| {
        object.health() != Health::Accepted && worst.get(&object.reference) == Some(&Level::NotChecked)
    };
    let ours = Vec::from_iter(report.objects.iter().filter(|object| !object.is_not_ours() && !is_open(object)));
    let objects = |wanted: Health| ours.iter().filter(|object| object.health() == wanted).count();
    let input = match &report.cluster {
        Some(name) => format!("cluster {}", sanitize(name)),
        None => count(report.files_read, "file"),
    };
    lines.push(format!(
        "objects in {input}: {} accepted, {} not ours, {} degraded, {} refused; {}, {}, {} not checked",
        objects(Health::Accepted),
        report.objects.iter().filter(|object| object.is_not_ours()).count(),
        objects(Health::Degraded),
        objects(Health::Refused),
        count(findings(Level::Error), "error"),
        count(findings(Level::Warning), "warning"),
        findings(Level::NotChecked),
    ));
    lines.join("\n") + "\n"
}
