//! The events that the programs log, read from their sources: for the reference page, and for the rule that messages are fixed.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use crate::repository;

/// The macros of `tracing`, the gravest first.
const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];
/// So many of them are on by default, and on the page.
const DOCUMENTED: usize = 3;
/// Each program, and the crates whose events it writes.
const PROGRAMS: [(&str, &[&str]); 3] = [
    ("scalws-controller", &["controller", "push"]),
    ("scalws-agent", &["agent", "journal"]),
    ("scalwsd", &["scalwsd", "process"]),
];
/// What stands before the generated part.
const HEAD: &str = r#"# Logs

Written by `cargo xtask docs` from the sources.

Controller, agent and `scalwsd` write one line for each event to standard error: text, or with `--log json`, as in the chart, an object with
`timestamp`, `level`, `target` (the module) and `fields`. `fields.message` is one of the fixed texts below. Names of objects, errors and whatever a
tenant wrote are other fields, with control characters escaped. Keys and tokens are in no line, at any level.

    kubectl -n scalws-system logs -l app.kubernetes.io/component=controller --tail=-1 | jq 'select(.fields.object == "Ingress/shop/web")'

| level | means |
|---|---|
| `error` | something failed that is unlikely to mend itself |
| `warn` | something is not as it should be; what ran goes on |
| `info` | something changed. The default: no line for a request, a heartbeat or each retry |
| `debug`, `trace` | for finding a fault; not listed, and not stable |

`SCALWS_LOG` chooses, as in `warn` or `info,controller::source=debug`. An event with `repeats` true comes from something that is tried again: it is
written once a minute while its fields stay the same, numbers aside, and for at most 100 causes a minute. The access log of `scalwsd` is another stream,
on standard output (`--access-log`). Libraries may add events of their own, and the message of a panic is plain text.
"#;

/// One call of a macro that logs.
#[derive(Debug)]
pub(crate) struct Event {
    /// Its line, from 1.
    pub(crate) line: usize,
    /// Its place in [`LEVELS`].
    level: usize,
    /// None unless the last argument is a text with nothing formatted into it.
    pub(crate) message: Option<String>,
    /// The names of its fields.
    pub(crate) fields: Vec<String>,
}

/// The program whose log a file writes to.
pub(crate) fn program_of(path: &Path) -> Option<&'static str> {
    let is_source = path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with("tests.rs");
    let is_in = |name: &&str| is_source && path.starts_with(Path::new(name).join("src"));
    PROGRAMS.iter().find(|(_, crates)| crates.iter().any(is_in)).map(|(program, _)| *program)
}

/// The events of a source file. A call that is not understood has no message, which tidy refuses.
pub(crate) fn read(source: &str) -> Vec<Event> {
    let event = |(at, mark): (usize, &str)| {
        let before = &source[..at];
        let name = before.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next()?;
        let level = LEVELS.iter().position(|level| *level == name)?;
        if before.lines().next_back()?.trim_start().starts_with("//") {
            return None;
        }
        let mut arguments = arguments(&source[at + mark.len()..]);
        // A backslash at the end of a line joins it with the next.
        let last: String = arguments.pop().unwrap_or_default().split("\\\n").map(str::trim_start).collect();
        let is_fixed = !last.contains('{') && !arguments.iter().any(|argument| argument.starts_with('"'));
        let message = serde_json::from_str(&last).ok().filter(|_| is_fixed);
        let names = arguments.iter().filter_map(|argument| argument.split('=').next());
        let fields = names.map(|name| name.trim_matches(['%', '?', ' ']).to_owned()).collect();
        Some(Event { line: before.lines().count(), level, message, fields })
    };
    source.match_indices("!(").filter_map(event).collect()
}

/// What stands between the commas, up to the bracket that closes the call.
fn arguments(text: &str) -> Vec<&str> {
    let (mut arguments, mut start, mut depth, mut quoted) = (Vec::new(), 0, 0_usize, false);
    let mut characters = text.char_indices();
    while let Some((at, c)) = characters.next() {
        match c {
            '\\' => _ = characters.next(),
            '"' => quoted = !quoted,
            _ if quoted => {}
            ',' | ')' if depth == 0 => {
                arguments.extend(Some(text[start..at].trim()).filter(|argument| !argument.is_empty()));
                start = at + 1;
                if c == ')' {
                    break;
                }
            }
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    arguments
}

/// `docs/reference/logs.md`.
pub(crate) fn page() -> Result<String> {
    let files = repository::files()?;
    let mut page = HEAD.to_owned();
    for (program, _) in PROGRAMS {
        let mut rows = BTreeSet::new();
        for path in files.iter().filter(|path| program_of(path) == Some(program)) {
            let source = std::fs::read_to_string(repository::root().join(path))?;
            let shown = read(&source).into_iter().filter(|event| event.level < DOCUMENTED);
            rows.extend(shown.filter_map(|event| Some((event.level, event.message?, event.fields))));
        }
        page += &format!("\n## {program}\n\n| level | message | fields |\n|---|---|---|\n");
        for (level, message, fields) in rows {
            let fields: Vec<String> = fields.iter().map(|field| format!("`{field}`")).collect();
            page += &format!("| {} | {} | {} |\n", LEVELS[level], message.replace('|', "\\|"), fields.join(", "));
        }
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::{LEVELS, read};

    #[test]
    fn an_event_is_read_with_level_message_and_fields_and_a_comment_is_none() {
        let source = "// info!(\"no\")\nfn f() { tracing::warn!(%a, b = ?g(1, \"{x}\"), c, \"it, \\\n  broke\",); }";
        let [event] = &read(source)[..] else { panic!("not one event") };
        assert_eq!((event.line, LEVELS[event.level], event.message.as_deref()), (2, "warn", Some("it, broke")));
        assert_eq!(event.fields, ["a", "b", "c"]);
    }
}
