//! Checks that log messages are fixed strings, which are searchable and contain no tenant text.

use super::{Problem, Text};
use crate::log_events::{self, Event};

pub(super) fn check(file: &Text) -> Vec<Problem> {
    if log_events::program_of(&file.path).is_none() {
        return Vec::new();
    }
    let problem = |event: &Event| broken_rule(event).map(|rule| Problem::new(&file.path, event.line, rule));
    log_events::read(&file.text).iter().filter_map(problem).collect()
}

fn broken_rule(event: &Event) -> Option<&'static str> {
    if event.message.is_none() {
        return Some("a log message is a fixed text; give values as fields: `warn!(%error, \"it failed\")`");
    }
    let hides = event.fields.iter().any(|field| field == "message");
    hides.then_some("a field `message` replaces the log message; rename it")
}

#[cfg(test)]
mod tests {
    use super::{Text, check};

    #[test]
    fn interpolated_messages_are_reported() {
        let text = r#"warn!(error = %format_args!("{e:#}"), "fixed");
            warn!("failed: {e}");
            tracing::debug!(a, "failed: {}", e);
            error!(%error);
            info!(%message, "fixed");"#;
        let problems = check(&Text { path: "agent/src/a.rs".into(), text: text.to_owned() });
        assert_eq!(problems.iter().map(|problem| problem.line).collect::<Vec<_>>(), [2, 3, 4, 5]);
    }
}
