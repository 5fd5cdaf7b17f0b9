//! The annotation reference is generated from the table.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::table::{Entry, OnInvalid, TABLE, Treatment, entries};
use crate::grammar::variables::VARIABLES;

const INTRODUCTION: &str = "\
# Annotations

<!-- Generated from crates/translate/src/annotations/table.rs. Change that, then run `cargo xtask docs`. -->

This page lists every ingress-nginx 1.15 annotation. All names start with `nginx.ingress.kubernetes.io/`. Unless a
difference is listed, the behavior matches ingress-nginx. The fleet owner can change
[the prefix and many defaults](proxy-fleet.md). `scalwsctl migrate` reports what affects your Ingresses.

- A **rejected** Ingress keeps its hosts and paths, which return 503, and gets a `Rejected` Event. Its previous version
  is not served.
- An invalid value rejects the Ingress if it affects access control or routing. Otherwise it causes a Warning.
- An empty value is treated as unset, unless noted.
- An annotation whose prerequisite is missing is ignored with a Warning. If it starts with `auth-`, the Ingress is
  rejected.
- An unknown annotation is ignored with a Warning. If it resembles access control or starts with `scalws.io/`, the
  Ingress is rejected.
- `scalws.io/policy` attaches [RoutePolicies](route-policy.md), and `scalws.io/replaces-snippets` lists the snippets
  that they replace.
";

/// Returns the contents of `docs/reference/annotations.md`.
pub fn reference_markdown() -> String {
    let mut out = INTRODUCTION.to_owned();
    for group in TABLE {
        let _ = writeln!(out, "\n## {}", group.title);
        write_supported(&mut out, group.entries);
        write_unsupported(&mut out, group.entries);
    }
    out.push_str(
        "\n## Grammar\n\nEnumerated values are case-insensitive, and only SIZE and TIMES take a unit. Whitespace \
         around a value or an entry of a list\nis ignored, including line endings and no-break spaces, so a list may span \
         lines. A BOOL or INT must have no whitespace.\nOther control characters make a value invalid.\n\n",
    );
    out.push_str("| class | allowed | example |\n|---|---|---|\n");
    let classes = entries().filter_map(|entry| entry.class).filter(|class| !is_spelled_out(class.name));
    for (name, class) in classes.map(|class| (class.name, class)).collect::<BTreeMap<_, _>>() {
        row(&mut out, &[name.to_owned(), class.allowed.replace('*', "\\*"), format!("`{}`", class.example)]);
    }
    let _ = writeln!(out, "\nThe supported variables are {VARIABLES}. Any other variable makes the value invalid.");
    out
}

/// Returns whether the valid values of a class differ between annotations.
fn is_spelled_out(class: &str) -> bool {
    class == "ENUM" || class == "INT"
}

fn write_supported(out: &mut String, entries: &[Entry]) {
    let rows: Vec<[String; 5]> = entries.iter().filter_map(supported_cells).collect();
    if !rows.is_empty() {
        out.push_str("\n| name | value | default | if invalid | description |\n|---|---|---|---|---|\n");
    }
    for cells in rows {
        row(out, &cells);
    }
}

fn supported_cells(entry: &Entry) -> Option<[String; 5]> {
    let (Treatment::Supported(on_invalid), Some(class)) = (entry.treatment, entry.class) else { return None };
    let value = if is_spelled_out(class.name) {
        class.allowed.trim_end_matches(" without a unit").to_owned()
    } else {
        format!("[{}](#grammar)", class.name)
    };
    let default = if entry.default.is_empty() { String::new() } else { format!("`{}`", entry.default) };
    let on_invalid = match on_invalid {
        OnInvalid::Default => "default",
        OnInvalid::Off => "off",
        OnInvalid::Skip => "entry skipped",
        OnInvalid::Refuse => "rejected",
        OnInvalid::Guard => "rejected, even if empty",
    };
    let mut description = entry.meaning.to_owned();
    if !entry.needs.is_empty() {
        let _ = write!(description, "; requires {}", entry.needs);
    }
    if !entry.difference.is_empty() {
        let _ = write!(description, ". **Difference:** {}", entry.difference);
    }
    Some([format!("`{}`", entry.name), value, default, on_invalid.to_owned(), description])
}

/// Adjacent annotations with the same treatment and reason share a list item.
fn write_unsupported(out: &mut String, entries: &[Entry]) {
    let mut items = String::new();
    for alike in entries.chunk_by(|a, b| a.treatment == b.treatment && a.meaning == b.meaning) {
        let label = match alike[0].treatment {
            Treatment::Supported(_) => continue,
            Treatment::Harmless => "Not needed",
            Treatment::Ignored => "Ignored with a Warning",
            Treatment::Snippet | Treatment::Refused => "Rejected",
        };
        let names: Vec<String> = alike.iter().map(|entry| format!("`{}`", entry.name)).collect();
        let _ = writeln!(items, "- **{label}:** {} ({})", names.join(", "), alike[0].meaning);
    }
    if !items.is_empty() {
        let _ = write!(out, "\n{items}");
    }
}

fn row(out: &mut String, cells: &[String]) {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    let _ = writeln!(out, "| {} |", cells.join(" | "));
}
