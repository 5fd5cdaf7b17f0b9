//! Draws the `top` screen of an object or a namespace.

use std::time::{Duration, Instant};

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Layout;
use ratatui::style::Stylize as _;
use ratatui::text::Line;
use ratatui::widgets::Paragraph;
use traffic_views::Frame;

use super::rates::Window;
use super::terminal::{STALE, View};
use crate::client::ClientError;
use crate::output::{Paint, format_duration, sanitize};

/// The table of the backend pods.
pub(super) struct Backends {
    source: String,
    subject: String,
    window: Window,
    table: String,
    error: Option<String>,
    /// The number of lines that are scrolled out of view.
    scrolled: usize,
}

impl Backends {
    pub(super) fn new(source: String, subject: String, window: Window) -> Backends {
        Backends { source, table: format!("Measuring {subject}"), subject, window, error: None, scrolled: 0 }
    }
}

impl View for Backends {
    type Update = Frame;

    fn take(&mut self, source: String, response: Result<Frame, ClientError>) {
        match response {
            Ok(frame) => {
                self.window.add(frame, Instant::now());
                self.table = self.window.summary().render(&self.subject, Paint::plain());
                self.source = source;
                self.error = None;
            }
            Err(error) => self.error = Some(sanitize(&error.to_string())),
        }
    }

    fn select(&mut self, rows: isize) {
        self.scrolled = self.scrolled.saturating_add_signed(rows);
    }

    fn draw(&mut self, frame: &mut ratatui::Frame<'_>, age: Duration) {
        let [source, state, body, keys] =
            Layout::vertical([Length(1), Length(1), Fill(1), Length(1)]).areas(frame.area());
        self.scrolled = self.scrolled.min(self.table.lines().count().saturating_sub(body.height.into()));
        let mut table = Paragraph::new(self.table.lines().skip(self.scrolled).map(Line::from).collect::<Vec<_>>());

        if self.error.is_some() || age > STALE {
            let why = self.error.as_deref().unwrap_or("no response");
            frame.render_widget(
                Line::from(format!("STALE for {}: {why}", format_duration(age))).red().reversed(),
                state,
            );
            table = table.dim();
        }
        frame.render_widget(Line::from(self.source.as_str()).bold(), source);
        frame.render_widget(table, body);
        frame.render_widget(Line::from("q quit   ↑↓ PgUp PgDn scroll").dim(), keys);
    }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use serde_json::json;

    use super::*;

    fn drawn(screen: &mut Backends, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(100, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame, Duration::ZERO)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn the_screen_scrolls_keeps_text_as_text_and_marks_old_data() {
        let text = "\x1b[2J\n\u{202e}";
        let rates = |number: u8| {
            let backend = json!({ "pod": format!("p{number}{text}"), "service": text, "address": "10.0.0.1:80" });
            json!({ "backend": backend, "requests": 99, "errors": number })
        };
        let frame = json!({ "intervalMs": 1_000, "rates": (0..50).map(rates).collect::<Vec<_>>() });
        let mut screen = Backends::new(String::new(), "namespace shop".to_owned(), Window::new(Duration::from_secs(9)));
        screen.take("here".to_owned(), Ok(serde_json::from_value(frame).unwrap()));

        let top = drawn(&mut screen, 24);
        assert!(top.contains(&format!("p49{}", sanitize(text))) && !top.contains("STALE"), "{top}");
        assert!(!top.contains(['\x1b', '\u{202e}']), "{top}");

        screen.select(10_000);
        screen.take("here".to_owned(), Err(ClientError::Transient(text.to_owned())));
        let bottom = drawn(&mut screen, 24);
        assert!(bottom.contains("p0\u{fffd}") && bottom.contains(&format!("0.0ms: {}", sanitize(text))), "{bottom}");
        drawn(&mut screen, 1);
    }
}
