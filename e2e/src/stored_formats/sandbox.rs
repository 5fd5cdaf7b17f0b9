//! A sandbox runs the programs in a private directory, with a wall clock that can be set to the time of a recording.
//!
//! All paths on their command lines are relative, so that what they store names no directory of the machine.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::json;
use crate::http_client::unix_get;
use crate::machine::clock::{Clocks, PROGRAMS};
use crate::process::{ChildGuard, program, stderr, tail};

/// The controller's admin socket. Its directory identifies the run in `status/last.json`.
pub(super) const SOCKET: &str = "run/controller.sock";
/// The flags of a controller that shares the machine's network with other tests.
pub(super) const FREE_PORTS: &str = "--listen 127.0.0.1 --enroll-port 0 --push-port 0";
const TIMEOUT: Duration = Duration::from_secs(60);
const RECORDED_AT: &str = "recorded-at.json";

pub(super) struct Sandbox {
    pub(super) runtime: Runtime,
    clocks: Clocks,
    dir: TempDir,
}

/// Returns the Unix time.
pub(super) fn now() -> Result<i64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs().try_into()?)
}

/// Saves the time for [`Sandbox::after_recording`].
pub(super) fn save_time(fixture: &Path) -> Result<()> {
    json::write(&fixture.join(RECORDED_AT), &now()?.into())
}

impl Sandbox {
    pub(super) fn new() -> Result<Sandbox> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        // A proxy's volume must be in memory.
        let dir = tempfile::tempdir_in("/dev/shm")?;
        fs::create_dir(dir.path().join("run"))?;
        fs::create_dir(dir.path().join("manifests"))?;
        Ok(Sandbox { runtime, clocks: Clocks::new()?, dir })
    }

    /// Creates a sandbox in which a minute has passed since a fixture was recorded, so that nothing in it has expired.
    pub(super) fn after_recording(fixture: &Path) -> Result<Sandbox> {
        let recorded_at = json::read(&fixture.join(RECORDED_AT))?.as_i64().context(RECORDED_AT)?;
        let sandbox = Sandbox::new()?;
        sandbox.set_time(recorded_at + 60)?;
        Ok(sandbox)
    }

    pub(super) fn set_time(&self, unix_time: i64) -> Result<()> {
        self.clocks.set(&PROGRAMS, unix_time - now()?)
    }

    pub(super) fn path(&self, relative: &str) -> PathBuf {
        self.dir.path().join(relative)
    }

    fn command(&self, name: &str, line: &str) -> Result<Command> {
        let mut command = Command::new(program(name)?);
        command.args(line.split_whitespace()).current_dir(&self.dir).stdin(Stdio::null());
        command.envs(self.clocks.variables()).env_remove("SCALWS_LOG");
        Ok(command)
    }

    /// Runs a program and returns its standard output. A nonzero exit code is an error.
    pub(super) fn run(&self, name: &str, line: &str) -> Result<String> {
        let output = self.command(name, line)?.output()?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{name} {line}: {}\n{printed}{}", output.status, stderr(&output));
        Ok(printed)
    }

    /// Starts a program, which appends to the shared log.
    pub(super) fn spawn(&self, name: &str, line: &str) -> Result<ChildGuard> {
        let log = OpenOptions::new().create(true).append(true).open(self.path("log"))?;
        ChildGuard::spawn(self.command(name, line)?.stdout(Stdio::null()).stderr(log))
    }

    /// Starts a controller and waits for its admin API.
    pub(super) fn start_controller(&self, flags: &str) -> Result<ChildGuard> {
        let child = self.spawn("scalws-controller", &format!("--state state --socket {SOCKET} --log json {flags}"))?;
        let socket = self.path(SOCKET);
        self.until("the controller responds", || Ok(self.runtime.block_on(unix_get(&socket, "/healthz")).is_ok()))?;
        Ok(child)
    }

    /// Returns the JSON body of a successful `GET`.
    pub(super) fn get(&self, socket: &str, path: &str) -> Result<Value> {
        let reply = self.runtime.block_on(unix_get(&self.path(socket), path))?;
        ensure!(reply.status.is_success(), "{path}: {reply:?}");
        Ok(serde_json::from_slice(&reply.body)?)
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// Waits for a condition. A timeout reports the log.
    pub(super) fn until(&self, what: &str, holds: impl FnMut() -> Result<bool>) -> Result<()> {
        testkit::until(TIMEOUT, what, holds).with_context(|| tail(&self.path("log"), 30))
    }

    /// Waits until `check` succeeds. A timeout reports its last error.
    pub(super) fn until_ok(&self, what: &str, mut check: impl FnMut() -> Result<()>) -> Result<()> {
        let mut last = Ok(());
        let waited = self.until(what, || {
            last = check();
            Ok(last.is_ok())
        });
        waited.with_context(|| format!("{last:?}"))
    }
}
