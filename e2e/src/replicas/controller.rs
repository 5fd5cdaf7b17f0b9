//! This module runs a controller replica that a test can partition from the API server or from its agents.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::runtime::Handle;

use super::relay::{Relay, RelayMode};
use crate::http_client::{metric, unix_get};
use crate::process::{ChildGuard, program, tail};

/// The enrollment port.
pub const ENROLL: u16 = 9443;
/// The push port.
pub const PUSH: u16 = 9444;
/// The port of the relay to the API server.
const API: u16 = 7443;
/// The timeout for a graceful shutdown.
const END: Duration = Duration::from_secs(15);

/// The settings shared by all controller replicas.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// The CA directory.
    pub ca_dir: PathBuf,
    /// The kubeconfig template. Each replica replaces the server with its relay.
    pub kubeconfig: PathBuf,
    /// The server address in `kubeconfig`.
    pub api: SocketAddr,
    /// The directory for state and logs.
    pub dir: PathBuf,
    /// The lease duration, renew deadline and retry period.
    pub times: [String; 3],
    /// Extra arguments.
    pub more: Vec<String>,
    /// Extra environment variables.
    pub variables: Vec<(String, String)>,
    /// The `SCALWS_LOG` filter, or `None` to inherit it.
    pub log: Option<String>,
    /// Whether agents connect through relays, which [`Replica::set_agents`] needs.
    pub relay_agents: bool,
}

impl ReplicaConfig {
    /// Writes a kubeconfig that reaches the API server through `relay`.
    pub fn kubeconfig_through(&self, relay: SocketAddr, to: &Path) -> Result<()> {
        let text = fs::read_to_string(&self.kubeconfig)?;
        let server = |at: SocketAddr| format!("server: \"https://{at}\"");
        ensure!(text.contains(&server(self.api)), "{} does not name {}", self.kubeconfig.display(), self.api);
        // The server certificate does not cover the relay's address.
        let text = text.replace(&server(self.api), &format!("{}, tls-server-name: localhost", server(relay)));
        Ok(fs::write(to, text)?)
    }
}

/// A controller replica whose connections all pass through relays. It is killed on drop.
#[derive(Debug)]
pub struct Replica {
    number: u8,
    config: ReplicaConfig,
    child: Option<ChildGuard>,
    /// The relay to the API server.
    pub api: Relay,
    /// The relays for enrollment and push.
    agents: Vec<Relay>,
}

/// Returns the address at which agents reach a controller replica.
pub fn advertised_ip(number: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 2, number).into()
}

fn listen_ip(number: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 1, number).into()
}

impl Replica {
    /// Starts the replica and its relays.
    pub fn start(runtime: &Handle, number: u8, config: &ReplicaConfig) -> Result<Replica> {
        // The API server binds port 6443 on all addresses.
        let to_api = SocketAddr::new(Ipv4Addr::new(127, 0, 3, number).into(), API);
        let relay = |port| {
            Relay::start(
                runtime,
                SocketAddr::new(advertised_ip(number), port),
                SocketAddr::new(listen_ip(number), port),
            )
        };
        let mut replica = Replica {
            number,
            config: config.clone(),
            child: None,
            api: Relay::start(runtime, to_api, config.api)?,
            agents: if config.relay_agents { vec![relay(ENROLL)?, relay(PUSH)?] } else { Vec::new() },
        };
        fs::create_dir_all(replica.dir())?;
        config.kubeconfig_through(to_api, &replica.dir().join("kubeconfig"))?;
        replica.start_again()?;
        Ok(replica)
    }

    fn dir(&self) -> PathBuf {
        self.config.dir.join(format!("controller-{}", self.number))
    }

    /// Returns the path of the admin socket.
    pub fn socket(&self) -> PathBuf {
        self.dir().join("c.sock")
    }

    /// Returns the path of the log.
    pub fn log(&self) -> PathBuf {
        self.dir().join("log")
    }

    /// Starts the process, which must be stopped.
    pub fn start_again(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "controller {} runs already", self.number);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log())?;
        let [lease, deadline, retry] = &self.config.times;
        let mut command = Command::new(program("scalws-controller")?);
        command.args(["--source", "cluster", "--kubeconfig"]).arg(self.dir().join("kubeconfig"));
        command.arg("--ca-dir").arg(&self.config.ca_dir).arg("--state").arg(self.dir().join("state"));
        command.arg("--socket").arg(self.socket()).args([
            "--http",
            &super::HTTP.to_string(),
            "--https",
            "8443",
            "--log",
            "json",
        ]);
        let listen = if self.config.relay_agents { listen_ip(self.number) } else { advertised_ip(self.number) };
        command.args(["--listen", &listen.to_string(), "--advertise", &advertised_ip(self.number).to_string()]);
        command.args(["--enroll-port", &ENROLL.to_string(), "--push-port", &PUSH.to_string()]);
        command.args(["--lease-duration", lease, "--renew-deadline", deadline, "--retry-period", retry]);
        command.envs(self.config.log.iter().map(|filter| ("SCALWS_LOG", filter)));
        command.envs(self.config.variables.iter().cloned());
        command.args(&self.config.more).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.child = Some(ChildGuard::spawn(&mut command)?);
        Ok(())
    }

    /// Sets the extra arguments for subsequent starts.
    pub fn set_args(&mut self, more: Vec<String>) {
        self.config.more = more;
    }

    fn pid(&self) -> Result<Pid> {
        Pid::from_raw(i32::try_from(self.process()?)?).context("no process")
    }

    /// Returns the PID.
    pub fn process(&self) -> Result<u32> {
        Ok(self.child.as_ref().with_context(|| format!("controller {} does not run", self.number))?.0.id())
    }

    /// Sends a signal to the process.
    pub fn send(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(self.pid()?, signal)?)
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) -> Result<()> {
        self.child.take().map(drop).context("it does not run")
    }

    /// Sends SIGTERM, and fails unless the process exits with code 0 in time.
    pub fn end(&mut self) -> Result<()> {
        self.send(Signal::TERM)?;
        let mut child = self.child.take().context("it does not run")?;
        let status = child.wait(END).with_context(|| self.logs())?;
        ensure!(status.success(), "the controller exited with {status:?}\n{}", self.logs());
        Ok(())
    }

    /// Sets the mode of the relays that agents connect through.
    pub fn set_agents(&self, mode: RelayMode) {
        self.agents.iter().for_each(|relay| relay.set(mode));
    }

    /// Returns the last log lines.
    pub fn logs(&self) -> String {
        format!("controller {} ({}):\n{}", self.number, self.state().unwrap_or_default(), tail(&self.log(), 25))
    }

    /// Tells a process that is stopped or has exited from one that hangs (proc_pid_stat(5)).
    fn state(&self) -> Option<String> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.process().ok()?)).ok()?;
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        Some(format!("state {}, wait status {}", fields.next()?, fields.last()?))
    }

    /// Returns the sum of the series of metric `name` that contain `labels`.
    pub async fn metric(&self, name: &str, labels: &str) -> Result<f64> {
        metric(&self.socket(), name, labels).await
    }

    /// Returns whether the replica reports that it leads in `epoch`.
    pub async fn leads_in(&self, epoch: u64) -> bool {
        if self.child.is_none() {
            return false;
        }
        let (leader, current) =
            (self.metric("scalws_controller_leader", "").await, self.metric("scalws_controller_epoch", "").await);
        leader.is_ok_and(|leader| leader == 1.0)
            && current.is_ok_and(|current| format!("{current}") == epoch.to_string())
    }

    /// Returns whether `/readyz` succeeds.
    pub async fn is_ready(&self) -> bool {
        unix_get(&self.socket(), "/readyz").await.is_ok_and(|reply| reply.status == 200)
    }
}
