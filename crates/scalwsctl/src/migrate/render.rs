//! Renders the report as text, with the most important last.
//!
//! The default output groups the Ingresses by cause. Wide output has every remark on every Ingress.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::backend_tls::BACKEND_TLS;
use super::report::{Compatibility, Decision, IngressReport, Remark, Report, Unrendered};
use crate::output::{Paint, count, sanitize};
use crate::repository::{POLICY_GUIDE, Unchecked};

/// The number of entries that a list has in the default output.
const SHOWN: usize = 3;
/// The maximum lines of Helm values in the default output.
const VALUES_SHOWN: usize = 15;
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
        .chain(report.unchecked.iter().map(|source| format!("not checked: {}", describe(source))))
        .map(|line| wrapped("# ", "#   ", &line))
        .collect()
}

pub(super) fn text(report: &Report, values: &str, wide: bool, paint: Paint) -> String {
    let source = report.config_map.as_ref().map(|name| format!(" (ConfigMap {name})")).unwrap_or_default();
    let verified =
        report.objects.iter().filter(|object| object.remarks.iter().any(|remark| remark.about == BACKEND_TLS));
    let limit = if wide { usize::MAX } else { SHOWN };
    let groups = |result| if wide { by_remarks(report, result, paint) } else { by_cause(report, result, paint) };
    let unread = report.unread.iter().map(|why| wrapped("  ", "    ", why));
    let sections = [
        ("HELM VALUES (fleet.settings becomes spec.settings of the ProxyFleet)", indented_values(values, wide)),
        (&format!("SETTINGS{source}"), general_remarks(&report.settings, wide, paint)),
        ("FOR ALL INGRESSES", general_remarks(&report.everywhere, wide, paint)),
        ("WORK THE SAME", groups(Compatibility::Same)),
        ("DIFFER", groups(Compatibility::Differs)),
        ("NEED A DECISION", groups(Compatibility::NeedsDecision)),
        ("REFUSED, IN WHOLE OR IN PART", groups(Compatibility::Refused)),
        ("AFFECTED BY VERIFICATION OF BACKEND TLS", names(&Vec::from_iter(verified), limit)),
        ("NOT CHECKED (pipe the output of each command to `scalwsctl migrate -`)", unchecked(report, limit)),
        ("HELM RELEASES TO RENDER (pipe the output to `scalwsctl migrate -`)", unrendered(report, limit)),
        ("NOT READ", first_of(unread.collect(), limit)),
        ("OTHER GATEWAYS", other_gateways(report)),
        ("INGRESSES BY TOPIC", topics(report, wide, paint)),
        ("DECISIONS", report.decisions.iter().map(|it| decision(it, wide)).collect()),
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

/// Joins the first `limit` entries, and counts the rest.
fn first_of(mut entries: Vec<String>, limit: usize) -> String {
    if entries.len() > limit {
        let more = entries.split_off(limit).len();
        entries.push(format!("  and {more} more (-o wide)\n"));
    }
    entries.concat()
}

fn indented_values(values: &str, wide: bool) -> String {
    let lines = Vec::from_iter(values.lines().map(|line| format!("  {line}\n")));
    if wide || lines.len() <= VALUES_SHOWN {
        lines.concat()
    } else {
        format!("  {} lines (--print-values)\n", lines.len())
    }
}

/// Renders remarks that are not about one Ingress. The default output only names those that need no action.
fn general_remarks<'a>(all: impl IntoIterator<Item = &'a Remark>, wide: bool, paint: Paint) -> String {
    let (shown, named): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| wide || it.result <= Compatibility::NeedsDecision);
    let mut out = remarks(shown, "  ", paint);
    for group in named.chunk_by(|a, b| a.result == b.result) {
        let Some(first) = group.first() else { continue };
        let topics = match first.result {
            Compatibility::Same => count(group.len(), "setting"),
            _ => Vec::from_iter(group.iter().map(|remark| remark.about.as_str())).join(", "),
        };
        out += &wrapped(&format!("  {}", label(first.result, paint)), &" ".repeat(15), &format!("{topics} (-o wide)"));
    }
    out
}

fn decision(Decision { about, question, options, .. }: &Decision, wide: bool) -> String {
    if !wide {
        return wrapped("  ", "    ", &format!("{about}: {question} (-o wide has the options)"));
    }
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

/// Renders the Ingresses with one result, grouping those whose remarks are all equal.
fn by_remarks(report: &Report, result: Compatibility, paint: Paint) -> String {
    let mut groups: BTreeMap<&BTreeSet<Remark>, Vec<&IngressReport>> = BTreeMap::new();
    for object in report.objects.iter().filter(|object| object.result == result) {
        groups.entry(&object.remarks).or_default().push(object);
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, objects)| (Reverse(objects.len()), objects.first().map(|first| first.reference.clone())));
    groups.into_iter().map(|(all, objects)| names(&objects, usize::MAX) + &remarks(all, "    ", paint)).collect()
}

/// Renders the Ingresses with one result under each topic that causes it, with the remark of the first as an example.
fn by_cause(report: &Report, result: Compatibility, paint: Paint) -> String {
    let objects = Vec::from_iter(report.objects.iter().filter(|object| object.result == result));
    if result == Compatibility::Same {
        return names(&objects, SHOWN);
    }

    let mut causes: BTreeMap<&str, (&Remark, Vec<&IngressReport>)> = BTreeMap::new();
    for object in objects {
        for remark in object.remarks.iter().filter(|remark| remark.result == result) {
            let (_, affected) = causes.entry(&remark.about).or_insert((remark, Vec::new()));
            if affected.last().is_none_or(|last| last.reference != object.reference) {
                affected.push(object);
            }
        }
    }
    let mut causes = Vec::from_iter(causes.into_values());
    causes.sort_by_key(|(_, affected)| Reverse(affected.len()));

    // Each refused Ingress needs a change, so all are named.
    let limit = if result == Compatibility::Refused { usize::MAX } else { SHOWN };
    let entries = causes.into_iter().map(|(example, affected)| {
        let mut shown = example.clone();
        if affected.iter().any(|object| !object.remarks.contains(example)) {
            shown.message += " (for the first; -o wide has the others)";
        }
        names(&affected, limit) + &remarks([&shown], "    ", paint)
    });
    first_of(entries.collect(), limit)
}

fn describe(source: &Unchecked) -> String {
    format!("{} {}", source.file, source.cause.describe().1)
}

/// Renders up to `limit` sources for each cause.
fn unchecked(report: &Report, limit: usize) -> String {
    let mut causes: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for source in &report.unchecked {
        let entries = causes.entry(source.cause).or_default();
        let entry = format!("  {}: {}\n", sanitize(&describe(source)), sanitize(&source.command));
        if entries.last() != Some(&entry) {
            entries.push(entry);
        }
    }
    causes.into_values().map(|entries| first_of(entries, limit)).collect()
}

fn unrendered(report: &Report, limit: usize) -> String {
    let entry = |release: &Unrendered| {
        let others = if release.has_other_values { "; add its values from other files or objects" } else { "" };
        let reference = sanitize(&release.reference);
        let command = sanitize(&release.command);
        format!("  {reference}: {} Ingresses in its values{others}\n    {command}\n", release.ingresses)
    };
    let mut releases = Vec::from_iter(&report.unrendered);
    releases.sort_by_key(|release| Reverse(release.ingresses));
    first_of(releases.into_iter().map(entry).collect(), limit)
}

fn other_gateways(report: &Report) -> String {
    if report.other_gateways.is_empty() {
        return String::new();
    }
    let kinds =
        Vec::from_iter(report.other_gateways.iter().map(|(kind, number)| format!("{number} {kind}"))).join(", ");
    let advice = format!(
        "Not examined, because ingress-nginx does not serve them: {kinds}. Check Gateway API routes with `scalwsctl \
         lint --gateway-class NAME`. ScalWS ignores the objects of Envoy Gateway and Traefik; see {POLICY_GUIDE}."
    );
    wrapped("  ", "  ", &advice)
}

/// Counts the Ingresses for each topic, in one row per topic or, in the default output, one paragraph per result.
fn topics(report: &Report, wide: bool, paint: Paint) -> String {
    let mut counts: BTreeMap<Compatibility, BTreeMap<&str, usize>> = BTreeMap::new();
    for object in &report.objects {
        let topics: BTreeSet<_> = object.remarks.iter().map(|remark| (remark.result, remark.about.as_str())).collect();
        for (result, about) in topics.into_iter().filter(|(result, _)| *result != Compatibility::Same) {
            *counts.entry(result).or_default().entry(about).or_default() += 1;
        }
    }

    let mut rows = Vec::new();
    for (result, topics) in counts {
        let start = format!("  {}", label(result, paint));
        if wide {
            rows.extend(topics.iter().map(|(about, number)| format!("{start}{number:5}  {}\n", sanitize(about))));
        } else {
            let topics = Vec::from_iter(topics.iter().map(|(about, number)| format!("{about} ({number})")));
            rows.push(wrapped(&start, &" ".repeat(15), &topics.join(", ")));
        }
    }
    rows.concat()
}

fn summary(report: &Report) -> String {
    let objects = |result| report.objects.iter().filter(|object| object.result == result).count();
    let settings = |result| report.settings.iter().filter(|remark| remark.result == result).count();
    let mut lines = Vec::new();
    if report.other_files > 0 {
        lines.push(format!("skipped: {} without a manifest\n", count(report.other_files, "file")));
    }
    for (class, number) in &report.left_out {
        lines.push(format!("skipped: {number} of class {} (see --class)\n", sanitize(class)));
    }

    let open = [objects(Compatibility::NeedsDecision), settings(Compatibility::NeedsDecision)];
    if open != [0, 0] {
        lines.push(format!("need a decision: {} Ingresses, {} settings\n", open[0], open[1]));
    }
    if !report.decisions.is_empty() {
        let decisions = Vec::from_iter(report.decisions.iter().map(|decision| decision.about.as_str()));
        lines.push(format!("open decisions: {}\n", decisions.join(", ")));
    }

    let in_releases = Vec::from_iter(report.unrendered.iter().map(|it| it.ingresses).filter(|number| *number > 0));
    if !in_releases.is_empty() {
        let ingresses: usize = in_releases.iter().sum();
        lines.push(format!("not examined: about {ingresses} Ingresses in {} Helm releases\n", in_releases.len()));
    }
    if !report.unchecked.is_empty() {
        lines.push(format!("not checked: {} that must be rendered first\n", count(report.unchecked.len(), "source")));
    }
    format!(
        "{}Ingresses of class {}: {} work the same, {} differ, {} refused; settings: {} differ, {} refused\n",
        lines.concat(),
        sanitize(&Vec::from_iter(report.classes.iter().cloned()).join(", ")),
        objects(Compatibility::Same),
        objects(Compatibility::Differs),
        objects(Compatibility::Refused),
        settings(Compatibility::Differs),
        settings(Compatibility::Refused),
    )
}
