//! This module runs a controller without `scalwsctl up`, so that a test can connect its own agents.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Result;
use push::grpc::client::{self, Credentials, Link};
use scalwsctl::up::enrollment::Enrollment;
use tempfile::TempDir;

use crate::http_client::metric;
use crate::process::{ChildGuard, TIMEOUT, program};

/// A controller process, killed on drop.
#[derive(Debug)]
pub struct LocalController {
    child: ChildGuard,
    dir: TempDir,
    enrollment: Enrollment,
}

impl LocalController {
    /// Starts the controller on an empty manifest directory.
    pub fn start() -> Result<LocalController> {
        let dir = tempfile::tempdir_in("/dev/shm")?;
        for part in ["manifests", "state", "run"] {
            fs::create_dir(dir.path().join(part))?;
        }
        let enrollment = Enrollment::create(&dir.path().join("ca"))?;
        let mut command = Command::new(program("scalws-controller")?);
        command.args(["--supervised", "--http", "80", "--https", "443", "--allow-empty", "--allow-loopback-endpoints"]);
        command.arg("--manifests").arg(dir.path().join("manifests")).arg("--state").arg(dir.path().join("state"));
        command.arg("--socket").arg(dir.path().join("run/controller.sock"));
        let child = command.args(enrollment.controller_args()).stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let controller = LocalController { dir, child: ChildGuard(child), enrollment };
        testkit::until(TIMEOUT, "the controller listens", || Ok(controller.socket().exists()))?;
        Ok(controller)
    }

    /// Writes a manifest atomically.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let part = self.dir.path().join("part");
        fs::write(&part, text)?;
        Ok(fs::rename(part, self.dir.path().join("manifests").join(name))?)
    }

    /// Enrolls an agent.
    pub async fn enroll(&self, name: &str) -> Result<Credentials> {
        let Enrollment { enroll, ca, .. } = &self.enrollment;
        Ok(client::enroll(&enroll.to_string(), ca.bundle(), self.enrollment.token(name)?).await?)
    }

    /// Opens a push stream.
    pub async fn connect(&self, credentials: &Credentials) -> Result<Link> {
        Ok(client::connect(&self.enrollment.push.to_string(), credentials).await?)
    }

    /// Returns the path of the admin socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("run/controller.sock")
    }

    /// Returns the bytes sent to agents in the series that contain the label `lane`.
    pub async fn sent(&self, lane: &str) -> Result<f64> {
        metric(&self.socket(), "scalws_controller_sent_bytes_total", lane).await
    }

    /// Returns the PID.
    pub fn pid(&self) -> u32 {
        self.child.0.id()
    }
}
