//! Extracts log events from the sources, for the log reference and the fixed-message lint.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use crate::repository;

/// The `tracing` macros, most severe first.
const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];
/// The number of levels that are enabled by default and documented.
const DOCUMENTED: usize = 3;
/// Each program, and the crates whose events it writes.
const PROGRAMS: [(&str, &[&str]); 3] = [
    ("scalws-controller", &["controller", "crates/push", "crates/pki", "crates/manifests", "crates/otlp"]),
    ("scalws-agent", &["agent", "crates/proxy-api"]),
    ("scalwsd", &["crates/scalwsd", "crates/process", "crates/otlp"]),
];
/// The introduction of the log reference.
const HEAD: &str = r#"# Logs

<!-- Generated from the sources by `cargo xtask docs`. -->

The controller, the agent and `scalwsd` log one line per event to standard error. With `--log json`, which the chart
sets, each line is an object with `timestamp`, `level`, `target` (the module) and `fields`. `fields.message` is one of
the fixed strings below. Object names, errors and tenant text go into other fields, with control characters escaped.
Keys and tokens are never logged.

```sh
kubectl -n scalws-system logs -l app.kubernetes.io/component=controller --tail=-1 |
  jq 'select(.fields.object == "Ingress/shop/web")'
```

An `error` probably needs an operator. After a `warn`, the process continues with its current state. `info`, the
default level, reports state changes. The `debug` events are not stable and are not listed here. There are no `trace`
events.

`SCALWS_LOG` sets the filter, for example `warn` or `info,controller::source=debug`. Events with `repeats` set to true
come from retry loops. They are logged once a minute while their non-numeric fields stay the same, for at most 100
distinct causes a minute. Requests go to the [access log](clients.md) on standard output. Libraries may log their own
events, and panic messages are plain text.
"#;

/// One call of a macro that logs.
#[derive(Debug)]
pub(crate) struct Event {
    /// Its line, from 1.
    pub(crate) line: usize,
    /// Its place in [`LEVELS`].
    level: usize,
    /// `None` unless the last argument is a string literal without placeholders.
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

/// Returns the log events of a source file. An unparsable call has no message, which tidy rejects.
pub(crate) fn read(source: &str) -> Vec<Event> {
    let source = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or(source);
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
        let message = if is_fixed { serde_json::from_str(&last).ok() } else { None };
        let names = arguments.iter().filter_map(|argument| argument.split('=').next());
        let fields = names.map(|name| name.trim_matches(['%', '?', ' ']).to_owned()).collect();
        Some(Event { line: before.lines().count(), level, message, fields })
    };
    source.match_indices("!(").filter_map(event).collect()
}

/// Splits the arguments of a call, up to its closing parenthesis.
fn arguments(text: &str) -> Vec<&str> {
    let mut arguments = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    let mut quoted = false;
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
    fn events_are_parsed_and_comments_ignored() {
        let source = "// info!(\"no\")\nfn f() { tracing::warn!(%a, b = ?g(1, \"{x}\"), c, \"it, \\\n  broke\",); }";
        let [event] = &read(source)[..] else { panic!("not one event") };
        assert_eq!((event.line, LEVELS[event.level], event.message.as_deref()), (2, "warn", Some("it, broke")));
        assert_eq!(event.fields, ["a", "b", "c"]);
    }
}
