//! Renders the report as text, grouping Ingresses with equal remarks and printing the most important last.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::backend_tls::BACKEND_TLS;
use super::report::{Judged, Remark, Report, Verdict};
use crate::output::{Paint, clean};

/// The maximum groups per section and names per group, except with `-o wide` or for refused Ingresses.
const SHOWN: usize = 20;
/// The line width in characters.
const WIDTH: usize = 120;

/// Renders the Helm values as YAML.
pub(super) fn values(report: &Report) -> Result<String> {
    Ok(serde_saphyr::to_string(&report.values)?.lines().map(|line| clean(line) + "\n").collect())
}

/// Renders YAML comments that list what the values do not cover.
pub(super) fn missing_from_values(report: &Report) -> String {
    let remarks = report.settings.iter().filter(|remark| remark.verdict != Verdict::Same);
    let lines = remarks.map(|Remark { verdict, about, message }| format!("{}: {about}: {message}", word(*verdict)));
    lines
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
            "HELM VALUES (fleet.ingress becomes spec.ingress of the ProxyFleet)",
            values.lines().map(|line| format!("  {line}\n")).collect(),
        ),
        (&format!("SETTINGS{source}"), remarks(&report.settings, "  ", paint)),
        ("FOR ALL INGRESSES", remarks(&report.everywhere, "  ", paint)),
        ("WORK THE SAME", groups(report, Verdict::Same, wide, paint)),
        ("DIFFER", groups(report, Verdict::Differs, wide, paint)),
        ("REFUSED, IN WHOLE OR IN PART", groups(report, Verdict::Refused, wide, paint)),
        ("CONCERNED BY THE VERIFICATION OF BACKEND TLS", names(&Vec::from_iter(verified), usize::MAX)),
        ("NOT READ", report.unread.iter().map(|why| wrapped("  ", "    ", why)).collect()),
        ("HOW MANY INGRESSES", topics(report, paint)),
    ];
    let sections = sections.iter().filter(|(_, body)| !body.is_empty());
    sections.map(|(title, body)| format!("{}\n{body}\n", paint.strong(&clean(title)))).collect::<String>()
        + &summary(report)
}

fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Refused => "refused",
        Verdict::Differs => "differs",
        Verdict::NotChecked => "not checked",
        Verdict::Same => "same",
    }
}

fn label(verdict: Verdict, paint: Paint) -> String {
    let padded = format!("{:13}", word(verdict));
    match verdict {
        Verdict::Refused => paint.bad(&padded),
        Verdict::Differs => paint.fair(&padded),
        Verdict::NotChecked | Verdict::Same => paint.faint(&padded),
    }
}

/// Wraps `text`, prefixing the first line with `first` and the rest with `further`.
fn wrapped(first: &str, further: &str, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in clean(text).split_whitespace() {
        match lines.last_mut() {
            Some(line) if further.len() + line.len() + word.len() < WIDTH => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines.iter().enumerate().map(|(i, line)| format!("{}{line}\n", if i == 0 { first } else { further })).collect()
}

fn remarks<'a>(remarks: impl IntoIterator<Item = &'a Remark>, indent: &str, paint: Paint) -> String {
    let line = |Remark { verdict, about, message }: &Remark| {
        wrapped(
            &format!("{indent}{}", label(*verdict, paint)),
            &format!("{indent}{:13}", ""),
            &format!("{about}: {message}"),
        )
    };
    remarks.into_iter().map(line).collect()
}

fn names(objects: &[&Judged], most: usize) -> String {
    let mut names: Vec<String> = objects.iter().take(most).map(|object| object.reference.clone()).collect();
    names.extend((objects.len() > most).then(|| format!("and {} more (-o wide)", objects.len() - most)));
    wrapped("  ", "  ", &names.join(", "))
}

fn groups(report: &Report, verdict: Verdict, wide: bool, paint: Paint) -> String {
    let most = if wide || verdict == Verdict::Refused { usize::MAX } else { SHOWN };
    // `NotChecked` remarks name a different object for each Ingress and would prevent grouping.
    let is_told = |remark: &&Remark| remark.verdict != Verdict::NotChecked || wide || report.objects.len() <= SHOWN;
    let mut alike: BTreeMap<Vec<&Remark>, Vec<&Judged>> = BTreeMap::new();
    for object in report.objects.iter().filter(|object| object.verdict == verdict) {
        alike.entry(object.remarks.iter().filter(is_told).collect()).or_default().push(object);
    }
    let mut groups = Vec::from_iter(alike);
    groups.sort_by_key(|(_, objects)| {
        (std::cmp::Reverse(objects.len()), objects.first().map(|first| first.reference.clone()))
    });
    let hidden: usize = groups.iter().skip(most).map(|(_, objects)| objects.len()).sum();
    let shown =
        groups.into_iter().take(most).map(|(said, objects)| names(&objects, most) + &remarks(said, "    ", paint));
    shown.chain((hidden > 0).then(|| format!("  and {hidden} more Ingresses (-o wide, or -n NAMESPACE)\n"))).collect()
}

fn topics(report: &Report, paint: Paint) -> String {
    let mut counts: BTreeMap<(Verdict, &str), usize> = BTreeMap::new();
    for object in &report.objects {
        let topics: BTreeSet<_> = object.remarks.iter().map(|remark| (remark.verdict, remark.about.as_str())).collect();
        for topic in topics.into_iter().filter(|(verdict, _)| *verdict != Verdict::Same) {
            *counts.entry(topic).or_default() += 1;
        }
    }
    counts
        .iter()
        .map(|((verdict, about), count)| format!("  {}{count:5}  {}\n", label(*verdict, paint), clean(about)))
        .collect()
}

fn summary(report: &Report) -> String {
    let objects = |verdict| report.objects.iter().filter(|object| object.verdict == verdict).count();
    let settings = |verdict| report.settings.iter().filter(|remark| remark.verdict == verdict).count();
    let others = report
        .left_out
        .iter()
        .map(|(class, count)| format!("skipped: {count} of class {} (see --class)\n", clean(class)));
    format!(
        "{}Ingresses of class {}: {} work the same, {} differ, {} refused; settings: {} differ, {} refused\n",
        String::from_iter(others),
        clean(&Vec::from_iter(report.classes.iter().cloned()).join(", ")),
        objects(Verdict::Same),
        objects(Verdict::Differs),
        objects(Verdict::Refused),
        settings(Verdict::Differs),
        settings(Verdict::Refused),
    )
}
