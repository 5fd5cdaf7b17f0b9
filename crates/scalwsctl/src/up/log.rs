//! Writes the log of `up` and its children to stderr, with a process name on each line.
//!
//! A dedicated thread does the writing, so that a stalled reader cannot block the supervisor and its children.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::time::Duration;

use crate::cli::LogFormat;
use crate::output;

use super::role::Role;

/// The queue capacity in lines. Further lines are counted and dropped.
const QUEUE_CAPACITY: usize = 1024;
/// How long `up` waits on exit for the queue to drain.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A message to the writer thread.
enum Line {
    Stderr(String),
    Stdout(String),
    /// Signals that all earlier lines are written.
    Flush(SyncSender<()>),
}

/// The number of lines dropped since the last write.
static DROPPED: AtomicU64 = AtomicU64::new(0);

static LINES: LazyLock<SyncSender<Line>> = LazyLock::new(|| {
    let (lines, waiting) = mpsc::sync_channel(QUEUE_CAPACITY);
    // If spawning fails, the receiver is dropped and callers write directly.
    let _thread = std::thread::Builder::new().name("log".to_owned()).spawn(move || write(&waiting));
    lines
});

fn write(lines: &Receiver<Line>) {
    for line in lines {
        line.write();
        let dropped = DROPPED.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            output::print_error(&format!("dropped {dropped} log lines because stderr was blocked"));
        }
    }
}

impl Line {
    fn write(self) {
        match self {
            Line::Stderr(text) => output::print_note(&text),
            Line::Stdout(text) => output::print_out(&text),
            Line::Flush(done) => {
                let _ = done.try_send(());
            }
        }
    }

    /// Queues the line, or drops it if the queue is full.
    fn enqueue(self) {
        match LINES.try_send(self) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                DROPPED.fetch_add(1, Ordering::Relaxed);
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
    pub fn message(self, text: &str) {
        match self.format {
            LogFormat::Text => Line::Stderr(format!("scalwsctl: {}", output::sanitize(text))),
            LogFormat::Json => Line::Stderr(json_line("scalwsctl", text)),
        }
        .enqueue();
    }

    /// Writes text to stdout, in order with the log.
    pub fn print(self, text: String) {
        Line::Stdout(text).enqueue();
    }

    /// Waits up to one second for the queued lines to be written.
    pub fn finish(self) {
        let (written, done) = mpsc::sync_channel(1);
        Line::Flush(written).enqueue();
        let _ = done.recv_timeout(FLUSH_TIMEOUT);
    }

    /// Forwards a child's log line.
    pub fn forward(self, role: Role, line: &str) {
        match self.format {
            LogFormat::Text => Line::Stderr(format!("{}: {}", role.prefix(), output::sanitize(line))),
            LogFormat::Json => Line::Stderr(with_process(&role.prefix(), line)),
        }
        .enqueue();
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
