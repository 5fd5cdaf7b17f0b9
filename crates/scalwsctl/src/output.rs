//! Text for people: stdout for answers, stderr for everything else. A closed pipe is no error.

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use serde::Serialize;

use crate::cli::Format;

/// Writes to stdout and ends the line.
pub fn answer(text: &str) {
    let mut out = std::io::stdout().lock();
    // Whoever reads may be gone (`| head`).
    let _ = writeln!(out, "{text}");
    let _ = out.flush();
}

/// Writes one line to stderr, with the name of the program before it.
pub fn say(text: &str) {
    note(&format!("scalwsctl: {text}"));
}

/// Writes one line to stderr as it is.
pub fn note(text: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Text from manifests and peers without control characters, so that it cannot steer a terminal or forge a line.
pub fn clean(text: &str) -> String {
    text.chars().map(|c| if steers(c) { '\u{fffd}' } else { c }).collect()
}

/// Control characters, line separators, and what changes the direction of writing (Unicode annex 9, section 2).
fn steers(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// JSON of the same meaning that cannot steer a terminal: RFC 8259 lets all from U+007F on stand as it is.
pub fn clean_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        if c != '\n' && steers(c) { out += &format!("\\u{:04x}", u32::from(c)) } else { out.push(c) }
    }
    out
}

/// Writes a value to stdout. `for_people` is told whether it is to be wide.
///
/// # Errors
/// When the format cannot express the value.
pub fn show(
    format: Format,
    value: &impl Serialize,
    for_people: impl FnOnce(bool, Paint) -> String,
) -> anyhow::Result<()> {
    let text = match format {
        Format::Text | Format::Wide => for_people(format == Format::Wide, Paint::for_stdout()),
        Format::Json => clean_json(&serde_json::to_string_pretty(value)?),
        Format::Yaml => serde_saphyr::to_string(value)?.lines().map(|line| clean(line) + "\n").collect(),
    };
    answer(text.trim_end());
    Ok(())
}

/// A time, as exact as people care for.
pub fn span(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{:.1}ms", time.as_secs_f64() * 1e3),
        1..60 => format!("{:.1}s", time.as_secs_f64()),
        seconds @ 60..3_600 => format!("{}m{}s", seconds / 60, seconds % 60),
        seconds @ 3_600..172_800 => format!("{}h{}m", seconds / 3_600, seconds / 60 % 60),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// `1 pod`, `2 pods`.
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Colours, if the reader is a terminal and did not say no (<https://no-color.org>).
#[derive(Clone, Copy, Debug)]
pub struct Paint {
    on: bool,
}

impl Paint {
    /// For what is written to stdout.
    pub fn for_stdout() -> Paint {
        let refused = std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty());
        Paint { on: std::io::stdout().is_terminal() && !refused }
    }

    /// Without colours.
    pub fn plain() -> Paint {
        Paint { on: false }
    }

    /// Something good.
    pub fn good(self, text: &str) -> String {
        self.wrap("32", text)
    }

    /// Something half good.
    pub fn fair(self, text: &str) -> String {
        self.wrap("33", text)
    }

    /// Something bad.
    pub fn bad(self, text: &str) -> String {
        self.wrap("31", text)
    }

    /// A heading.
    pub fn strong(self, text: &str) -> String {
        self.wrap("1", text)
    }

    /// Less important.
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
    fn json_keeps_its_meaning_and_steers_nothing() {
        let text = "a\x1b\x7f\u{9b}\u{202e}\n";
        let json = clean_json(&serde_json::to_string(text).unwrap());
        assert!(json.chars().all(|c| c.is_ascii_graphic()), "{json:?}");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }

    #[test]
    fn control_characters_do_not_reach_the_terminal() {
        assert_eq!(clean("a\x1b[2J\nb\tc"), "a\u{fffd}[2J\u{fffd}b\u{fffd}c");
    }
}
