//! Builds the command lines and socket paths of the processes that `up` starts.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use tokio::process::Command;

use crate::cli::LogFormat;
use crate::state::UpFile;

use super::acme::Acme;
use super::enrollment::Enrollment;
use super::log::Log;
use super::role::Role;

/// The longest path of a unix socket, without the final zero byte (unix(7)).
const SOCKET_PATH_LIMIT: usize = 107;
/// How long a stopping proxy drains its requests.
const DRAIN: &str = "5s";

/// The settings of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The directory of the binaries.
    pub binaries: PathBuf,
    /// The manifest directory.
    pub manifests: PathBuf,
    /// The state directory.
    pub state: PathBuf,
    /// The runtime directory.
    pub runtime: PathBuf,
    /// The port for HTTP.
    pub http: u16,
    /// The port for HTTPS.
    pub https: u16,
    /// The number of proxies.
    pub replicas: u16,
    /// Whether there are echo servers.
    pub echo: bool,
    /// Whether an empty cluster state may be published.
    pub allow_empty: bool,
    /// Whether other namespaces may add paths to a host.
    pub cross_namespace_paths: bool,
    /// The port of the status page, if there is one.
    pub status_page: Option<u16>,
    /// The ACME settings, if ACME is on.
    pub acme: Option<Acme>,
    /// Whether children log at their default level instead of `warn`.
    pub verbose: bool,
    /// Where log lines go.
    pub log: Log,
}

impl Plan {
    /// Returns all roles in start order.
    pub fn roles(&self) -> Vec<Role> {
        let mut roles = vec![Role::Controller];
        for proxy in 0..self.replicas {
            roles.push(Role::Proxy(proxy));
            roles.push(Role::Agent(proxy));
        }
        roles
    }

    /// Returns the agent name of a proxy.
    pub fn agent_name(proxy: u16) -> String {
        format!("proxy-{proxy}")
    }

    /// Returns the path of the keeper's socket.
    pub fn keeper_socket(&self) -> PathBuf {
        self.runtime.join("keeper.sock")
    }

    /// Returns the path of the controller's status API socket.
    pub fn controller_socket(&self) -> PathBuf {
        self.runtime.join("controller.sock")
    }

    fn volume(&self, proxy: u16) -> PathBuf {
        self.runtime.join(format!("r{proxy}"))
    }

    fn admin_socket(&self, proxy: u16) -> PathBuf {
        self.volume(proxy).join("admin.sock")
    }

    /// Checks the lengths of the socket paths.
    ///
    /// # Errors
    /// Fails if the runtime directory's path is too long.
    pub fn check_sockets(&self) -> Result<()> {
        for path in [self.controller_socket(), self.admin_socket(self.replicas.saturating_sub(1))] {
            if path.as_os_str().len() > SOCKET_PATH_LIMIT {
                anyhow::bail!(
                    "the socket path {} is too long (unix(7) allows {SOCKET_PATH_LIMIT} bytes)",
                    path.display()
                );
            }
        }
        Ok(())
    }

    /// Returns the command that starts `role`.
    pub fn command(&self, role: Role, enrollment: &Enrollment) -> Command {
        let mut command = Command::new(self.binaries.join(role.binary()));
        // The child's stderr is a pipe (<https://no-color.org>).
        command.env("NO_COLOR", "1");
        if !self.verbose && std::env::var_os("SCALWS_LOG").is_none() {
            command.env("SCALWS_LOG", "warn,controller::acme=info");
        }
        match role {
            Role::Controller => {
                command.arg("--supervised").arg("--manifests").arg(&self.manifests);
                command.args(enrollment.controller_args());
                command.arg("--state").arg(&self.state).arg("--socket").arg(self.controller_socket());
                command.arg("--http").arg(self.http.to_string()).arg("--https").arg(self.https.to_string());
                if self.echo {
                    command.arg("--allow-loopback-endpoints");
                }
                if let Some(port) = self.status_page {
                    command.arg("--status-page").arg(format!("--status-listen=127.0.0.1:{port}"));
                }
                for proxy in 0..self.replicas {
                    command.arg("--expect-agent").arg(Plan::agent_name(proxy));
                }
                if self.cross_namespace_paths {
                    command.arg("--cross-namespace-paths");
                }
                command.args(self.acme.iter().flat_map(|acme| &acme.flags));
                if self.allow_empty {
                    command.arg("--allow-empty");
                }
            }
            Role::Proxy(proxy) => {
                command.arg("run").arg("--supervised").arg("--volume").arg(self.volume(proxy));
                command.arg("--admin").arg(self.admin_socket(proxy)).arg("--keeper").arg(self.keeper_socket());
                command.arg("--drain-timeout").arg(DRAIN);
            }
            Role::Agent(proxy) => {
                command.arg("--supervised").arg("--volume").arg(self.volume(proxy));
                command.arg("--admin").arg(self.admin_socket(proxy)).arg("--name").arg(Plan::agent_name(proxy));
                command.args(enrollment.agent_args(&Plan::agent_name(proxy)));
            }
        }
        if self.log.format() == LogFormat::Json {
            command.arg("--log").arg("json");
        }
        command
    }

    /// Returns the contents of `up.json`.
    pub fn up_file(&self) -> UpFile {
        UpFile {
            pid: std::process::id(),
            runtime_dir: self.runtime.clone(),
            controller_socket: self.controller_socket(),
            replicas: self.replicas,
            agents: (0..self.replicas).map(Plan::agent_name).collect(),
            http: self.http,
            https: self.https,
        }
    }
}

/// Returns the directory of this executable.
///
/// # Errors
/// Fails if it lacks one of the other binaries.
pub fn find_binaries() -> Result<PathBuf> {
    let this = std::env::current_exe().context("failed to locate the scalwsctl binary")?;
    let directory = this.parent().context("the scalwsctl binary has no parent directory")?.to_owned();
    for role in [Role::Controller, Role::Proxy(0), Role::Agent(0)] {
        check_binary(&directory.join(role.binary()))?;
    }
    Ok(directory)
}

fn check_binary(path: &Path) -> Result<()> {
    if !path.is_file() {
        anyhow::bail!(
            "{} is missing; scalwsctl, scalws-controller, scalws-agent and scalwsd must be in one directory \
             (cargo build builds all four)",
            path.display()
        );
    }
    Ok(())
}
