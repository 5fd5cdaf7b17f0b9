//! The annotation reference is generated from the table.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::table::{Entry, OnInvalid, TABLE, Treatment, entries};
use super::variables::VARIABLES;

const INTRODUCTION: &str = "\
# Annotations

<!-- Generated from crates/translate/src/ingress/annotations/table.rs. Change that, then run `cargo xtask docs`. -->

This page lists every ingress-nginx 1.15 annotation. All names start with `nginx.ingress.kubernetes.io/`. Unless a difference is
listed, the behavior matches ingress-nginx. The fleet owner can change [the prefix and many defaults](proxy-fleet.md).
`scalwsctl migrate` reports what affects your Ingresses.

- A **rejected** Ingress keeps its hosts and paths, which return 503, and gets a `Rejected` Event. Its previous version is not served.
- An invalid value rejects the Ingress if it affects access control or routing. Otherwise the default applies, with a Warning.
- An empty value is treated as unset, unless noted.
- An annotation whose prerequisite is missing is ignored with a Warning. If it starts with `auth-`, the Ingress is rejected.
- An unknown annotation is ignored with a Warning. If it resembles access control or starts with `scalws.io/`, the Ingress is rejected.
- `scalws.io/policy` attaches [RoutePolicies](route-policy.md), and `scalws.io/replaces-snippets` lists the snippets that they replace.
";

/// Returns the contents of `docs/reference/annotations.md`.
pub fn reference_markdown() -> String {
    let mut out = INTRODUCTION.to_owned();
    for group in TABLE {
        let _ = write!(out, "\n## {}\n\n", group.title);
        out.push_str(
            "| name | grammar | default | if invalid | description | difference | since \
             |\n|---|---|---|---|---|---|---|\n",
        );
        group.entries.iter().for_each(|entry| row(&mut out, &cells(entry)));
    }
    out.push_str(
        "\n## Grammar\n\nENUM values are case-insensitive. Control characters are not allowed, but lists may \
         span lines.\n\n",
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

fn cells(entry: &Entry) -> [String; 7] {
    let grammar = match entry.class {
        Some(class) if is_spelled_out(class.name) => format!("{}: {}", class.name, class.allowed),
        Some(class) => format!("[{}](#grammar)", class.name),
        None => "not parsed".to_owned(),
    };
    let (on_invalid, label) = match entry.treatment {
        Treatment::Supported(OnInvalid::Default) => ("default", ""),
        Treatment::Supported(OnInvalid::Off) => ("off", ""),
        Treatment::Supported(OnInvalid::Skip) => ("entry skipped", ""),
        Treatment::Supported(OnInvalid::Refuse) => ("refused", ""),
        Treatment::Supported(OnInvalid::Guard) => ("rejected, even if empty", ""),
        Treatment::Harmless => ("", "**Not needed**: "),
        Treatment::Ignored => ("", "**Ignored with a Warning**: "),
        Treatment::Snippet | Treatment::Refused => ("", "**Rejected**: "),
    };
    let needs = if entry.needs.is_empty() { String::new() } else { format!("; requires {}", entry.needs) };
    let default = if entry.default.is_empty() { String::new() } else { format!("`{}`", entry.default) };
    let meaning = format!("{label}{}{needs}", entry.meaning);
    [
        format!("`{}`", entry.name),
        grammar,
        default,
        on_invalid.to_owned(),
        meaning,
        entry.difference.to_owned(),
        entry.since.to_owned(),
    ]
}

fn row(out: &mut String, cells: &[String]) {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    let _ = writeln!(out, "| {} |", cells.join(" | "));
}
