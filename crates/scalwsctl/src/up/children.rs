//! Spawns one child process, forwards its log, kills it if it hangs and reports its exit.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use process::heartbeat::Monitor;
use rustix::process::{Pid, PidfdFlags, Signal};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{ChildStderr, Command};
use tokio::sync::mpsc;

use super::log::Log;
use super::role::Role;

/// The longest log line that is read from a child, in bytes.
const LINE_LIMIT: usize = 64 * 1024;
/// How long to wait for the last log lines of an exited child.
const LOG_DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// Reports that a child has exited and was reaped.
pub struct Exited {
    /// The child's role.
    pub role: Role,
    /// The exit code or signal, as text.
    pub cause: String,
    /// Whether it reported an error (code 1) or invalid arguments (code 2), as opposed to a crash or a clean exit.
    pub failed: bool,
}

/// A running child process.
pub struct Child {
    /// Its process id.
    pub pid: i32,
    /// When it was started.
    pub since: Instant,
    // A pidfd, so that a signal cannot reach a process that reused the PID.
    process: OwnedFd,
}

impl Child {
    /// Spawns the child in its own process group, so that Ctrl-C reaches only the supervisor.
    ///
    /// # Errors
    /// Fails if the binary cannot be executed.
    pub fn spawn(role: Role, mut command: Command, events: mpsc::Sender<Exited>, log: Log) -> io::Result<Child> {
        // The child exits when the monitor's end of its standard input closes.
        let (mut monitor, stdin) = Monitor::new()?;
        let mut child = command
            .stdin(stdin)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        let (Some(pid), Some(stderr)) = (pid, child.stderr.take()) else {
            return Err(io::Error::other("the child has no pipes"));
        };
        let process = rustix::process::pidfd_open(pid, PidfdFlags::empty())?;
        let errors = tokio::spawn(forward_log(role, stderr, log));
        tokio::spawn(async move {
            let pid = child.id().unwrap_or_default();
            let exit = tokio::select! {
                status = child.wait() => status.map(|status| (describe_exit(status), matches!(
                    status.code(),
                    Some(1 | 2)
                ))),
                // The controller sends no heartbeats.
                () = monitor.hung(pid, drop), if role != Role::Controller => {
                    child.kill().await.map(|()| ("not responding".to_owned(), false))
                }
            };
            let (cause, failed) = exit.unwrap_or_else(|error| (format!("wait failed: {error}"), false));
            let _ = tokio::time::timeout(LOG_DRAIN_TIMEOUT, errors).await;
            let _ = events.send(Exited { role, cause, failed }).await;
        });
        Ok(Child { pid: pid.as_raw_nonzero().get(), since: Instant::now(), process })
    }

    /// Sends a signal, unless the child has already exited.
    pub fn signal(&self, signal: Signal) {
        let _ = rustix::process::pidfd_send_signal(&self.process, signal);
    }
}

async fn forward_log(role: Role, stderr: ChildStderr, log: Log) {
    let mut reader = BufReader::new(stderr);
    while let Ok(Some(line)) = next_line(&mut reader).await {
        log.forward(role, &line);
    }
}

/// Returns the next line without its terminator, split at [`LINE_LIMIT`] bytes, or `None` at EOF.
async fn next_line(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(LINE_LIMIT).unwrap_or(u64::MAX);
    if (&mut *reader).take(limit).read_until(b'\n', &mut bytes).await? == 0 {
        return Ok(None);
    }
    while bytes.last().is_some_and(|b| matches!(b, b'\n' | b'\r')) {
        bytes.pop();
    }
    Ok(Some(match String::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
    }))
}

fn describe_exit(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("killed by signal {signal}"),
        (None, Some(code)) => format!("exited with code {code}"),
        (None, None) => "exited".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::LogFormat;

    async fn next(events: &mut mpsc::Receiver<Exited>) -> Exited {
        tokio::time::timeout(Duration::from_secs(10), events.recv()).await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn an_exit_is_reported_with_its_cause() {
        let (send, mut events) = mpsc::channel(8);
        let mut command = Command::new("sh");
        command.args(["-c", "read wait"]);
        let child = Child::spawn(Role::Agent(1), command, send, Log::new(LogFormat::Text)).unwrap();
        child.signal(Signal::KILL);
        assert_eq!(next(&mut events).await.cause, "killed by signal 9");
    }

    #[tokio::test]
    async fn a_missing_binary_is_an_error() {
        let (send, _events) = mpsc::channel(8);
        let command = Command::new("/nonexistent/program");
        assert!(Child::spawn(Role::Controller, command, send, Log::new(LogFormat::Text)).is_err());
    }

    #[tokio::test]
    async fn long_lines_are_split() {
        let long = vec![b'x'; LINE_LIMIT + 10];
        let mut reader = BufReader::new(&long[..]);
        assert_eq!(next_line(&mut reader).await.unwrap().map(|l| l.len()), Some(LINE_LIMIT));
        assert_eq!(next_line(&mut reader).await.unwrap().map(|l| l.len()), Some(10));
        assert_eq!(next_line(&mut reader).await.unwrap(), None);
    }
}
