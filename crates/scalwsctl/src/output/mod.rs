//! Writes results to stdout and diagnostics to stderr, ignoring closed pipes.

pub(crate) mod certificates;
pub(crate) mod columns;
pub(crate) mod failures;
pub mod health;
pub(crate) mod objects;
pub(crate) mod progress;
pub(crate) mod traffic;

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use serde::Serialize;

use crate::cli::Format;

/// Writes a line to stdout.
pub fn print_out(text: &str) {
    progress::clear();
    let mut out = std::io::stdout().lock();
    // The reader may have exited (`| head`).
    let _ = writeln!(out, "{text}");
    let _ = out.flush();
}

/// Writes a line to stderr with the prefix `scalwsctl:`.
pub fn print_error(text: &str) {
    print_note(&format!("scalwsctl: {text}"));
}

/// Writes a line to stderr without a prefix.
pub fn print_note(text: &str) {
    progress::clear();
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Replaces control characters in untrusted text, to prevent terminal escape and log injection.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if is_unsafe(c) { '\u{fffd}' } else { c }).collect()
}

/// Returns whether `c` is a control character, line separator or bidirectional control (UAX #9, section 2).
fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the control characters from U+007F upward, which RFC 8259 allows unescaped in JSON.
pub fn sanitize_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        if c != '\n' && is_unsafe(c) { out += &format!("\\u{:04x}", u32::from(c)) } else { out.push(c) }
    }
    out
}

/// Writes `value` to stdout. Text formats call `render`, whose first argument is true for `wide`.
///
/// # Errors
/// Fails if serialization fails.
pub fn show(format: Format, value: &impl Serialize, render: impl FnOnce(bool, Paint) -> String) -> anyhow::Result<()> {
    let text = match format {
        Format::Text | Format::Wide => render(format == Format::Wide, Paint::for_stdout()),
        Format::Json => sanitize_json(&serde_json::to_string_pretty(value)?),
        Format::Yaml => serde_saphyr::to_string(value)?.lines().map(|line| sanitize(line) + "\n").collect(),
    };
    print_out(text.trim_end());
    Ok(())
}

/// Formats a duration with a precision suited to its size.
pub fn format_duration(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{:.1}ms", time.as_secs_f64() * 1e3),
        1..60 => format!("{:.1}s", time.as_secs_f64()),
        seconds @ 60..3_600 => format!("{}m{}s", seconds / 60, seconds % 60),
        seconds @ 3_600..172_800 => format!("{}h{}m", seconds / 3_600, seconds / 60 % 60),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Formats a configured duration without rounding, such as `10m`, `90s` or `1500ms`.
pub(crate) fn format_millis(ms: u64) -> String {
    for (unit, unit_ms) in [("h", 3_600_000), ("m", 60_000), ("s", 1_000)] {
        if ms >= unit_ms && ms.is_multiple_of(unit_ms) {
            return format!("{}{unit}", ms / unit_ms);
        }
    }
    format!("{ms}ms")
}

/// Formats a count, such as `1 pod` or `2 pods`.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// ANSI styling, enabled on a terminal unless `NO_COLOR` is set (<https://no-color.org>).
#[derive(Clone, Copy, Debug)]
pub struct Paint {
    on: bool,
}

impl Paint {
    /// Detects whether to style stdout.
    pub fn for_stdout() -> Paint {
        let refused = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty());
        Paint { on: std::io::stdout().is_terminal() && !refused }
    }

    /// Disables styling.
    pub fn plain() -> Paint {
        Paint { on: false }
    }

    /// Styles a success in green.
    pub fn good(self, text: &str) -> String {
        self.wrap("32", text)
    }

    /// Styles a warning in yellow.
    pub fn warn(self, text: &str) -> String {
        self.wrap("33", text)
    }

    /// Styles an error in red.
    pub fn bad(self, text: &str) -> String {
        self.wrap("31", text)
    }

    /// Styles a heading in bold.
    pub fn strong(self, text: &str) -> String {
        self.wrap("1", text)
    }

    /// Dims secondary text.
    pub fn faint(self, text: &str) -> String {
        self.wrap("2", text)
    }

    fn wrap(self, code: &str, text: &str) -> String {
        if self.on { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitized_json_is_printable_and_equivalent() {
        let text = "a\x1b\x7f\u{9b}\u{202e}\n";
        let json = sanitize_json(&serde_json::to_string(text).unwrap());
        assert!(json.chars().all(|c| c.is_ascii_graphic()), "{json:?}");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(sanitize("a\x1b[2J\nb\tc"), "a\u{fffd}[2J\u{fffd}b\u{fffd}c");
    }
}
