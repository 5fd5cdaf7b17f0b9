//! This module runs a controller as if in a pod, with mounted service account credentials and no kubeconfig.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use pki::ca_dir;
use serde_json::Value;
use tempfile::TempDir;
use testkit::until;
use tokio::runtime::Handle;

use super::ControlPlane;
use crate::http_client::{metric, unix_get};
use crate::process::{ChildGuard, program};

/// Mounts `$1` as the service account directory and executes the remaining arguments.
const MOUNT: &str = "mount -t tmpfs tmpfs /run && mkdir -p /run/secrets/kubernetes.io/serviceaccount && \
    mount --bind \"$1\" /run/secrets/kubernetes.io/serviceaccount && shift && exec \"$@\"";

const CA_DIR: &str = "ca";

/// A controller process, killed on drop.
#[derive(Debug)]
pub struct Pod {
    runtime: Handle,
    child: ChildGuard,
    dir: TempDir,
}

impl Pod {
    /// Starts a controller, with a CA directory unless `arguments` name a CA Secret. The calling thread must be in the
    /// cluster's network namespace.
    pub fn start(
        runtime: &Handle,
        plane: &ControlPlane,
        api: SocketAddr,
        token: &str,
        arguments: &[&str],
    ) -> Result<Pod> {
        Pod::start_logging(runtime, plane, api, token, arguments, None)
    }

    /// Like [`Self::start`], with an optional `SCALWS_LOG` filter.
    pub fn start_logging(
        runtime: &Handle,
        plane: &ControlPlane,
        api: SocketAddr,
        token: &str,
        arguments: &[&str],
        log: Option<&str>,
    ) -> Result<Pod> {
        let filter = log;
        let dir = tempfile::tempdir()?;
        let ca_dir = dir.path().join(CA_DIR);
        ca_dir::create(&ca_dir, "test", SystemTime::now(), Duration::from_secs(24 * 3600))?;
        let account = dir.path().join("account");
        fs::create_dir(&account)?;
        fs::copy(plane.keys().join("ca.crt"), account.join("ca.crt"))?;
        fs::write(account.join("namespace"), "scalws")?;
        fs::write(account.join("token"), token)?;
        let log = fs::File::create(dir.path().join("log"))?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "--", "sh", "-c", MOUNT, "sh"]).arg(account);
        command.arg(program("scalws-controller")?).args(["--source", "cluster", "--log", "json"]);
        if !arguments.contains(&"--ca-secret") {
            command.arg("--ca-dir").arg(&ca_dir);
        }
        command.arg("--state").arg(dir.path().join("state"));
        command.arg("--socket").arg(dir.path().join("c.sock"));
        if !arguments.contains(&"--listen") {
            command.args(["--listen", "127.0.0.1"]);
        }
        if !arguments.contains(&"--lease-duration") {
            command.args(["--lease-duration", "3s", "--renew-deadline", "2s", "--retry-period", "500ms"]);
        }
        command.args(arguments).env_remove("KUBECONFIG").env("HOME", dir.path());
        command.env("KUBERNETES_SERVICE_HOST", api.ip().to_string());
        command.env("KUBERNETES_SERVICE_PORT", api.port().to_string());
        command.envs(filter.map(|filter| ("SCALWS_LOG", filter)));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = ChildGuard::spawn(&mut command)?;
        Ok(Pod { runtime: runtime.clone(), dir, child })
    }

    /// Returns the path of the admin socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("c.sock")
    }

    /// Returns the state directory.
    pub fn state(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    /// Returns the CA certificate in PEM.
    pub fn ca_bundle(&self) -> Result<String> {
        Ok(fs::read_to_string(self.dir.path().join(CA_DIR).join(ca_dir::CERTIFICATE))?)
    }

    /// Replaces the service account token, as a kubelet does.
    pub fn set_token(&self, token: &str) -> Result<()> {
        let account = self.dir.path().join("account");
        fs::write(account.join("token.new"), token)?;
        Ok(fs::rename(account.join("token.new"), account.join("token"))?)
    }

    /// Returns the status code and body of `/readyz`.
    pub fn readyz(&self) -> Result<(u16, String)> {
        let reply = self.runtime.block_on(unix_get(&self.socket(), "/readyz"))?;
        Ok((reply.status.as_u16(), String::from_utf8_lossy(&reply.body).into_owned()))
    }

    /// Returns whether `/readyz` succeeds without warnings.
    pub fn is_healthy(&self) -> bool {
        self.readyz().is_ok_and(|response| response == (200, "ready\n".to_owned()))
    }

    /// Returns the `Kind/namespace/name` of every active object.
    pub fn objects(&self) -> Result<BTreeSet<String>> {
        let reply = self.runtime.block_on(unix_get(&self.socket(), "/debug/objects"))?;
        let objects: Value = serde_json::from_slice(&reply.body)?;
        let objects = objects["objects"].as_array().context("no objects")?;
        Ok(objects.iter().filter_map(|object| object["ref"].as_str().map(str::to_owned)).collect())
    }

    /// Returns the JSON of an admin endpoint such as `/v1/status`.
    pub fn view(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_slice(&self.runtime.block_on(unix_get(&self.socket(), path))?.body)?)
    }

    /// Returns the sum of the series of metric `name` that contain `labels`.
    pub fn metric(&self, name: &str, labels: &str) -> Result<f64> {
        self.runtime.block_on(metric(&self.socket(), name, labels))
    }

    /// Returns the log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    /// Waits for a condition and returns how long that took. A timeout reports `/readyz` and the log.
    pub fn until(&self, limit: Duration, what: &str, holds: impl FnMut() -> Result<bool>) -> Result<Duration> {
        let began = Instant::now();
        until(limit, what, holds).with_context(|| format!("{:?}\n{}", self.readyz(), self.log()))?;
        Ok(began.elapsed())
    }

    /// Fails if the controller has exited or panicked.
    pub fn ensure_running(&mut self) -> Result<()> {
        let ended = self.child.0.try_wait()?;
        ensure!(ended.is_none() && !self.log().contains("panicked"), "{ended:?}\n{}", self.log());
        Ok(())
    }
}
