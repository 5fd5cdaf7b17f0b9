//! Writes the log of `up` and its children to stderr, with a process name on each line.
//!
//! A dedicated thread does the writing, so that a stalled reader cannot block the supervisor and its children.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::time::Duration;

use crate::cli::LogFormat;
use crate::output;

use super::children::Role;

/// The queue capacity in lines. Further lines are counted and dropped.
const WAITING: usize = 1024;
/// How long `up` waits on exit for the queue to drain.
const LAST_LINES: Duration = Duration::from_secs(1);

/// A message to the writer thread.
enum Line {
    Log(String),
    Answer(String),
    /// Signals that all earlier lines are written.
    Written(SyncSender<()>),
}

/// The number of lines dropped since the last write.
static LEFT_OUT: AtomicU64 = AtomicU64::new(0);

static LINES: LazyLock<SyncSender<Line>> = LazyLock::new(|| {
    let (lines, waiting) = mpsc::sync_channel(WAITING);
    // If spawning fails, the receiver is dropped and callers write directly.
    let _thread = std::thread::Builder::new().name("log".to_owned()).spawn(move || write(&waiting));
    lines
});

fn write(lines: &Receiver<Line>) {
    for line in lines {
        line.write();
        let left_out = LEFT_OUT.swap(0, Ordering::Relaxed);
        if left_out > 0 {
            output::say(&format!("dropped {left_out} log lines because stderr was blocked"));
        }
    }
}

impl Line {
    fn write(self) {
        match self {
            Line::Log(text) => output::note(&text),
            Line::Answer(text) => output::answer(&text),
            Line::Written(done) => {
                let _ = done.try_send(());
            }
        }
    }

    /// Queues the line, or drops it if the queue is full.
    fn hand_over(self) {
        match LINES.try_send(self) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                LEFT_OUT.fetch_add(1, Ordering::Relaxed);
            }
            Err(TrySendError::Disconnected(line)) => line.write(),
        }
    }
}

/// Writes log lines in one format.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    format: LogFormat,
}

impl Log {
    /// Creates a log.
    pub fn new(format: LogFormat) -> Log {
        Log { format }
    }

    /// Returns the format.
    pub fn format(self) -> LogFormat {
        self.format
    }

    /// Logs a message from `up` itself.
    pub fn say(self, text: &str) {
        match self.format {
            LogFormat::Text => Line::Log(format!("scalwsctl: {}", output::clean(text))),
            LogFormat::Json => Line::Log(json_line("scalwsctl", text)),
        }
        .hand_over();
    }

    /// Writes text to stdout, in order with the log.
    pub fn answer(self, text: String) {
        Line::Answer(text).hand_over();
    }

    /// Waits up to one second for the queued lines to be written.
    pub fn finish(self) {
        let (written, done) = mpsc::sync_channel(1);
        Line::Written(written).hand_over();
        let _ = done.recv_timeout(LAST_LINES);
    }

    /// Forwards a child's log line.
    pub fn pass(self, role: Role, line: &str) {
        match self.format {
            LogFormat::Text => Line::Log(format!("{}: {}", role.prefix(), output::clean(line))),
            LogFormat::Json => Line::Log(with_process(&role.prefix(), line)),
        }
        .hand_over();
    }
}

fn json_line(process: &str, text: &str) -> String {
    serde_json::json!({"process": process, "level": "INFO", "message": text}).to_string()
}

/// Adds a `process` field to a JSON line, or wraps any other line as a message.
fn with_process(process: &str, line: &str) -> String {
    match serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(line) {
        Ok(mut fields) => {
            fields.insert("process".to_owned(), process.into());
            serde_json::Value::Object(fields).to_string()
        }
        Err(_) => json_line(process, line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_a_json_log_is_an_object_that_names_the_process() {
        for line in [r#"{"level":"WARN","message":"m"}"#, "panicked at \"x\"", "", "[1]"] {
            let out: serde_json::Value = serde_json::from_str(&with_process("controller", line)).unwrap();
            assert_eq!(out["process"], "controller");
        }
    }
}
