//! Sets up logging with exactly one line per event (`docs/reference/logs.md`).
//!
//! Events in retry loops set `repeats = true`, which limits them to one per minute.

mod repeats;

use std::fmt;
use std::io::{self, IsTerminal as _};

use tracing::Dispatch;
use tracing::field::Field;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use repeats::Repeats;

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Human-readable text.
    Text,
    /// One JSON object.
    Json,
}

/// Starts logging to standard error. A valid `SCALWS_LOG` overrides `filter`.
pub fn start(format: Format, filter: &str) {
    let filter = EnvFilter::try_from_env("SCALWS_LOG").unwrap_or_else(|_| EnvFilter::new(filter));
    // See <https://no-color.org>.
    let colored = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    // Fails only when a caller has set up logging already, which is then used.
    let _ = log(format, filter, colored, io::stderr).try_init();
}

fn log<W>(format: Format, filter: EnvFilter, colored: bool, to: W) -> Dispatch
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    // Reporting a write error to a closed standard error would panic.
    let lines = tracing_subscriber::fmt::layer().log_internal_errors(false).with_ansi(colored).with_writer(to);
    let events = tracing_subscriber::registry().with(filter).with(Repeats::default());
    match format {
        Format::Text => events.with(lines.fmt_fields(debug_fn(field).delimited(" "))).into(),
        Format::Json => events.with(lines.json()).into(),
    }
}

/// Formats a field, escaping control characters to prevent log and terminal injection.
fn field(out: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    if field.name() != "message" {
        write!(out, "{field}=")?;
    }
    format!("{value:?}")
        .chars()
        .try_for_each(|c| if c.is_control() { write!(out, "{}", c.escape_default()) } else { out.write_char(c) })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn written(format: Format, events: impl FnOnce()) -> String {
        let (reader, writer) = io::pipe().unwrap();
        tracing::dispatcher::with_default(&log(format, EnvFilter::new("info"), false, Arc::new(writer)), events);
        io::read_to_string(reader).unwrap()
    }

    #[test]
    fn no_value_forges_a_line() {
        for format in [Format::Text, Format::Json] {
            let text = written(format, || tracing::warn!(object = %"a\nERROR forged\r\u{1b}[2J", "refused"));
            assert!(text.contains(r"a\nERROR forged") && !text.trim_end().contains(char::is_control), "{text:?}");
        }
    }

    #[test]
    fn retries_are_written_once_for_each_cause_and_all_else_every_time() {
        let text = written(Format::Text, || {
            for (wait_ms, error) in ["refused", "refused", "expired", "refused"].into_iter().enumerate() {
                tracing::warn!(wait_ms, error, repeats = true, "no stream");
                tracing::warn!(repeats = false, "lost");
                tracing::warn!("held");
            }
        });
        assert_eq!(
            ["refused", "expired", "lost", "held"].map(|word| text.matches(word).count()),
            [1, 1, 4, 4],
            "{text}"
        );
    }
}
