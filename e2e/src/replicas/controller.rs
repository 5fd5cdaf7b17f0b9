//! One replica of the controller: a process whose ways to the API server and to its agents a test can cut.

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

/// The port for enrollment at every address.
pub const ENROLL: u16 = 9443;
/// The port for the push.
pub const PUSH: u16 = 9444;
/// The port of a replica's own way to the API server.
const API: u16 = 7443;
/// How long a controller may take to end when it is asked to.
const END: Duration = Duration::from_secs(15);

/// What replicas have in common.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// The folder with the authority.
    pub authority: PathBuf,
    /// A kubeconfig whose server is replaced by the replica's own way to it.
    pub kubeconfig: PathBuf,
    /// The API server as that names it.
    pub api: SocketAddr,
    /// The folder for everything that they write.
    pub folder: PathBuf,
    /// Lease duration, renew deadline and retry period, as arguments.
    pub times: [String; 3],
    /// Further arguments.
    pub more: Vec<String>,
}

impl ReplicaConfig {
    /// Writes a kubeconfig that reaches the API server over a relay at this address.
    ///
    /// # Errors
    /// When the kubeconfig names another server.
    pub fn kubeconfig_through(&self, relay: SocketAddr, to: &Path) -> Result<()> {
        let text = fs::read_to_string(&self.kubeconfig)?;
        let server = |at: SocketAddr| format!("server: \"https://{at}\"");
        ensure!(text.contains(&server(self.api)), "{} does not name {}", self.kubeconfig.display(), self.api);
        // The certificate names the server's own addresses.
        let text = text.replace(&server(self.api), &format!("{}, tls-server-name: localhost", server(relay)));
        Ok(fs::write(to, text)?)
    }
}

/// A replica. It listens on an address of its own; agents and the API server are reached over relays.
#[derive(Debug)]
pub struct Replica {
    number: u8,
    config: ReplicaConfig,
    child: Option<ChildGuard>,
    /// To the API server.
    pub api: Relay,
    /// From agents: enrollment and push.
    agents: [Relay; 2],
}

/// The address that agents know a replica by.
pub fn advertised_ip(number: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 2, number).into()
}

/// The address that it listens on.
fn listen_ip(number: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 1, number).into()
}

impl Replica {
    /// Starts one, with its relays on this runtime.
    ///
    /// # Errors
    /// When something cannot be started.
    pub fn start(runtime: &Handle, number: u8, config: &ReplicaConfig) -> Result<Replica> {
        // The API server has its own port on every address.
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
            agents: [relay(ENROLL)?, relay(PUSH)?],
        };
        fs::create_dir_all(replica.folder())?;
        config.kubeconfig_through(to_api, &replica.folder().join("kubeconfig"))?;
        replica.start_again()?;
        Ok(replica)
    }

    fn folder(&self) -> PathBuf {
        self.config.folder.join(format!("controller-{}", self.number))
    }

    /// The socket of its local API.
    pub fn socket(&self) -> PathBuf {
        self.folder().join("c.sock")
    }

    /// The file with its log lines.
    pub fn log(&self) -> PathBuf {
        self.folder().join("log")
    }

    /// Starts the process, which must not run.
    ///
    /// # Errors
    /// When there is no program.
    pub fn start_again(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "controller {} runs already", self.number);
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log())?;
        let [lease, deadline, retry] = &self.config.times;
        let mut command = Command::new(program("scalws-controller")?);
        command.args(["--source", "cluster", "--kubeconfig"]).arg(self.folder().join("kubeconfig"));
        command.arg("--ca-dir").arg(&self.config.authority).arg("--state").arg(self.folder().join("state"));
        command.arg("--socket").arg(self.socket()).args([
            "--http",
            &super::HTTP.to_string(),
            "--https",
            "8443",
            "--log",
            "json",
        ]);
        command.args([
            "--listen",
            &listen_ip(self.number).to_string(),
            "--advertise",
            &advertised_ip(self.number).to_string(),
        ]);
        command.args(["--enroll-port", &ENROLL.to_string(), "--push-port", &PUSH.to_string()]);
        command.args(["--lease-duration", lease, "--renew-deadline", deadline, "--retry-period", retry]);
        command.args(&self.config.more).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.child = Some(ChildGuard::spawn(&mut command)?);
        Ok(())
    }

    /// Its further arguments from the next start on.
    pub fn set_args(&mut self, more: Vec<String>) {
        self.config.more = more;
    }

    fn pid(&self) -> Result<Pid> {
        Pid::from_raw(i32::try_from(self.process()?)?).context("no process")
    }

    /// Its process.
    ///
    /// # Errors
    /// When it does not run.
    pub fn process(&self) -> Result<u32> {
        Ok(self.child.as_ref().with_context(|| format!("controller {} does not run", self.number))?.0.id())
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// When it does not run.
    pub fn send(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(self.pid()?, signal)?)
    }

    /// Kills it (SIGKILL) and waits for that.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self) -> Result<()> {
        self.child.take().map(drop).context("it does not run")
    }

    /// Asks it to end (SIGTERM) and waits until it has, with exit code 0.
    ///
    /// # Errors
    /// When it does not, with its log.
    pub fn end(&mut self) -> Result<()> {
        self.send(Signal::TERM)?;
        let mut child = self.child.take().context("it does not run")?;
        let status = child.wait(END).with_context(|| self.logs())?;
        ensure!(status.success(), "it ended with {status:?}\n{}", self.logs());
        Ok(())
    }

    /// Changes its way to the agents.
    pub fn set_agents(&self, mode: RelayMode) {
        self.agents.iter().for_each(|relay| relay.set(mode));
    }

    /// The end of its log.
    pub fn logs(&self) -> String {
        format!("controller {}:\n{}", self.number, tail(&self.log(), 25))
    }

    /// The sum of a metric over all its labels in `labels`.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn metric(&self, name: &str, labels: &str) -> Result<f64> {
        metric(&self.socket(), name, labels).await
    }

    /// Whether it leads in this epoch; not when it does not answer.
    pub async fn leads_in(&self, epoch: u64) -> bool {
        if self.child.is_none() {
            return false;
        }
        let (leader, current) =
            (self.metric("scalws_controller_leader", "").await, self.metric("scalws_controller_epoch", "").await);
        // Epochs of a test are small.
        leader.is_ok_and(|leader| leader == 1.0)
            && current.is_ok_and(|current| format!("{current}") == epoch.to_string())
    }

    /// Whether it says that it is ready to take over.
    pub async fn is_ready(&self) -> bool {
        unix_get(&self.socket(), "/readyz").await.is_ok_and(|reply| reply.status == 200)
    }
}
