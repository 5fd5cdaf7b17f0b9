//! This module runs `e2e/http3-load`, which checks the status and the body of every response.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use e2e::process::ChildGuard;

use super::proxies::CERTIFICATE;
use crate::proxy::generators::{Run, output};
use crate::proxy::servers::TLS_HOST;

/// The file with the expected response body, in [`Load::dir`].
pub(super) const EXPECTED_BODY: &str = "body";

/// Requests for one path of one proxy.
pub(super) struct Load<'a> {
    pub(super) program: &'a Path,
    /// Has the certificate and the expected response body.
    pub(super) dir: &'a Path,
    pub(super) port: u16,
    pub(super) path: &'a str,
}

impl Load<'_> {
    /// Keeps `streams` requests open on each connection.
    pub(super) fn saturate(&self, connections: usize, streams: usize, seconds: u64) -> Result<Run> {
        let mut command = self.command(connections);
        let text = output(command.arg(format!("-streams={streams}")).arg(format!("-duration={seconds}s")))?;

        let numbers: Vec<u64> = text.lines().next().unwrap_or_default().split(' ').flat_map(str::parse).collect();
        let [requests, elapsed, p99] = numbers[..] else { bail!("unexpected output of http3-load:\n{text}") };
        Ok(Run {
            requests: usize::try_from(requests)?,
            elapsed: Duration::from_micros(elapsed),
            p99: Duration::from_micros(p99),
        })
    }

    /// Calls `measure` while the connections are idle after one request each.
    pub(super) fn while_idle<T>(&self, connections: usize, measure: impl FnOnce() -> Result<T>) -> Result<T> {
        let mut child = ChildGuard::spawn(self.command(connections).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let mut lines = BufReader::new(child.0.stdout.take().context("no stdout")?).lines();
        lines.next().context("http3-load failed to open its connections")??;

        let result = measure()?;
        // `wait` closes the standard input, which ends the program.
        ensure!(child.0.wait()?.success(), "the connections did not stay open");
        Ok(result)
    }

    fn command(&self, connections: usize) -> Command {
        let mut command = Command::new(self.program);
        command.current_dir(self.dir).args(["-certificate", CERTIFICATE, "-body", EXPECTED_BODY]);
        command.arg(format!("-port={}", self.port)).arg(format!("-url=https://{TLS_HOST}{}", self.path));
        command.arg(format!("-connections={connections}"));
        command
    }
}
