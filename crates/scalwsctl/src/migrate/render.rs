//! Renders the report as text, grouping Ingresses with equal remarks and printing the most important last.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::backend_tls::BACKEND_TLS;
use super::helm::Unrendered;
use super::report::{Compatibility, Decision, IngressReport, Remark, Report};
use crate::output::{Paint, sanitize};

/// The maximum groups per section and names per group, except with `-o wide` or for refused Ingresses.
const SHOWN: usize = 20;
/// The line width in characters.
const WIDTH: usize = 120;

/// Renders the Helm values as YAML.
pub(super) fn values(report: &Report) -> Result<String> {
    Ok(serde_saphyr::to_string(&report.values)?.lines().map(|line| sanitize(line) + "\n").collect())
}

/// Renders YAML comments that list what the values do not cover.
pub(super) fn missing_from_values(report: &Report) -> String {
    let remarks = report.settings.iter().filter(|remark| remark.result != Compatibility::Same);
    let lines = remarks.map(|Remark { result, about, message, .. }| format!("{}: {about}: {message}", word(*result)));
    let proposed = report.decisions.iter().filter(|decision| decision.setting.is_some());
    lines
        .chain(proposed.map(|Decision { about, question, .. }| format!("to decide: {about}: {question}")))
        .chain(report.unread.iter().map(|why| format!("not read: {why}")))
        .map(|line| wrapped("# ", "#   ", &line))
        .collect()
}

pub(super) fn text(report: &Report, values: &str, wide: bool, paint: Paint) -> String {
    let source = report.config_map.as_ref().map(|name| format!(" (ConfigMap {name})")).unwrap_or_default();
    let verified =
        report.objects.iter().filter(|object| object.remarks.iter().any(|remark| remark.about == BACKEND_TLS));
    let sections = [
        (
            "HELM VALUES (fleet.settings becomes spec.settings of the ProxyFleet)",
            values.lines().map(|line| format!("  {line}\n")).collect(),
        ),
        (&format!("SETTINGS{source}"), remarks(&report.settings, "  ", paint)),
        ("FOR ALL INGRESSES", remarks(&report.everywhere, "  ", paint)),
        ("WORK THE SAME", groups(report, Compatibility::Same, wide, paint)),
        ("DIFFER", groups(report, Compatibility::Differs, wide, paint)),
        ("NEED A DECISION", groups(report, Compatibility::NeedsDecision, wide, paint)),
        ("REFUSED, IN WHOLE OR IN PART", groups(report, Compatibility::Refused, wide, paint)),
        ("AFFECTED BY VERIFICATION OF BACKEND TLS", names(&Vec::from_iter(verified), usize::MAX)),
        ("HELM RELEASES TO RENDER (pipe the output to `scalwsctl migrate -`)", unrendered(report)),
        ("NOT READ", report.unread.iter().map(|why| wrapped("  ", "    ", why)).collect()),
        ("INGRESSES BY TOPIC", topics(report, paint)),
        ("DECISIONS", report.decisions.iter().map(decision).collect()),
        ("WRITTEN", wrapped("  ", "  ", &report.written.join(", "))),
    ];
    let sections = sections.iter().filter(|(_, body)| !body.is_empty());
    sections.map(|(title, body)| format!("{}\n{body}\n", paint.strong(&sanitize(title)))).collect::<String>()
        + &summary(report)
}

fn word(result: Compatibility) -> &'static str {
    match result {
        Compatibility::Refused => "refused",
        Compatibility::NeedsDecision => "to decide",
        Compatibility::Differs => "differs",
        Compatibility::NotChecked => "not checked",
        Compatibility::Same => "same",
    }
}

fn label(result: Compatibility, paint: Paint) -> String {
    let padded = format!("{:13}", word(result));
    match result {
        Compatibility::Refused | Compatibility::NeedsDecision => paint.bad(&padded),
        Compatibility::Differs => paint.warn(&padded),
        Compatibility::NotChecked | Compatibility::Same => paint.faint(&padded),
    }
}

/// Wraps `text`, prefixing the first line with `first` and the rest with `further`.
fn wrapped(first: &str, further: &str, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in sanitize(text).split_whitespace() {
        match lines.last_mut() {
            Some(line) if further.len() + line.len() + word.len() < WIDTH => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines.iter().enumerate().map(|(i, line)| format!("{}{line}\n", if i == 0 { first } else { further })).collect()
}

fn remarks<'a>(remarks: impl IntoIterator<Item = &'a Remark>, indent: &str, paint: Paint) -> String {
    let line = |Remark { result, about, message, .. }: &Remark| {
        wrapped(
            &format!("{indent}{}", label(*result, paint)),
            &format!("{indent}{:13}", ""),
            &format!("{about}: {message}"),
        )
    };
    remarks.into_iter().map(line).collect()
}

fn decision(Decision { about, question, options, .. }: &Decision) -> String {
    let options = options.iter().map(|option| {
        let lines = option.lines.lines().map(|line| format!("        {}\n", sanitize(line)));
        wrapped("    - ", "      ", &option.when) + &String::from_iter(lines)
    });
    wrapped("  ", "    ", &format!("{about}: {question}")) + &String::from_iter(options)
}

fn names(objects: &[&IngressReport], limit: usize) -> String {
    let mut names: Vec<String> = objects.iter().take(limit).map(|object| object.reference.clone()).collect();
    names.extend((objects.len() > limit).then(|| format!("and {} more (-o wide)", objects.len() - limit)));
    wrapped("  ", "  ", &names.join(", "))
}

fn groups(report: &Report, result: Compatibility, wide: bool, paint: Paint) -> String {
    let limit = if wide || result <= Compatibility::NeedsDecision { usize::MAX } else { SHOWN };
    // `NotChecked` remarks name a different object for each Ingress and would prevent grouping.
    let is_shown =
        |remark: &&Remark| remark.result != Compatibility::NotChecked || wide || report.objects.len() <= SHOWN;
    let mut by_remarks: BTreeMap<Vec<&Remark>, Vec<&IngressReport>> = BTreeMap::new();
    for object in report.objects.iter().filter(|object| object.result == result) {
        by_remarks.entry(object.remarks.iter().filter(is_shown).collect()).or_default().push(object);
    }
    let mut groups = Vec::from_iter(by_remarks);
    groups.sort_by_key(|(_, objects)| {
        (std::cmp::Reverse(objects.len()), objects.first().map(|first| first.reference.clone()))
    });
    let hidden: usize = groups.iter().skip(limit).map(|(_, objects)| objects.len()).sum();
    let shown = groups
        .into_iter()
        .take(limit)
        .map(|(reported, objects)| names(&objects, limit) + &remarks(reported, "    ", paint));
    shown.chain((hidden > 0).then(|| format!("  and {hidden} more Ingresses (-o wide, or -n NAMESPACE)\n"))).collect()
}

fn unrendered(report: &Report) -> String {
    let entry = |release: &Unrendered| {
        let others = if release.has_other_values { "; add its values from other files or objects" } else { "" };
        let reference = sanitize(&release.reference);
        let command = sanitize(&release.command);
        format!("  {reference}: {} Ingresses in its values{others}\n    {command}\n", release.ingresses)
    };
    report.unrendered.iter().map(entry).collect()
}

fn topics(report: &Report, paint: Paint) -> String {
    let mut counts: BTreeMap<(Compatibility, &str), usize> = BTreeMap::new();
    for object in &report.objects {
        let topics: BTreeSet<_> = object.remarks.iter().map(|remark| (remark.result, remark.about.as_str())).collect();
        for topic in topics.into_iter().filter(|(result, _)| *result != Compatibility::Same) {
            *counts.entry(topic).or_default() += 1;
        }
    }
    counts
        .iter()
        .map(|((result, about), count)| format!("  {}{count:5}  {}\n", label(*result, paint), sanitize(about)))
        .collect()
}

fn summary(report: &Report) -> String {
    let objects = |result| report.objects.iter().filter(|object| object.result == result).count();
    let settings = |result| report.settings.iter().filter(|remark| remark.result == result).count();
    let others = report
        .left_out
        .iter()
        .map(|(class, count)| format!("skipped: {count} of class {} (see --class)\n", sanitize(class)));
    let open = [objects(Compatibility::NeedsDecision), settings(Compatibility::NeedsDecision)];
    let others = others
        .chain((open != [0, 0]).then(|| format!("need a decision: {} Ingresses, {} settings\n", open[0], open[1])));
    let decisions = Vec::from_iter(report.decisions.iter().map(|decision| decision.about.as_str())).join(", ");
    let others = others.chain((!decisions.is_empty()).then(|| format!("open decisions: {decisions}\n")));
    let in_releases = report.unrendered.iter().map(|release| release.ingresses).filter(|count| *count > 0);
    let count = in_releases.clone().sum::<usize>();
    let releases = in_releases.count();
    let others = others
        .chain((count > 0).then(|| format!("not examined: about {count} Ingresses in {releases} Helm releases\n")));
    format!(
        "{}Ingresses of class {}: {} work the same, {} differ, {} refused; settings: {} differ, {} refused\n",
        String::from_iter(others),
        sanitize(&Vec::from_iter(report.classes.iter().cloned()).join(", ")),
        objects(Compatibility::Same),
        objects(Compatibility::Differs),
        objects(Compatibility::Refused),
        settings(Compatibility::Differs),
        settings(Compatibility::Refused),
    )
}
