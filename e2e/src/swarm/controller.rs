//! Starts and kills a real `scalws-controller` the way `scalwsctl up` does.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use scalwsctl::up::enrollment::Enrollment;
use tempfile::TempDir;
use tokio::sync::watch;

use super::usage::{self, Cpu};
use crate::process;

/// How long a controller may take until it listens.
const START: Duration = Duration::from_secs(30);

/// Where a controller listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// For enrollment.
    pub enroll: SocketAddr,
    /// For the push stream.
    pub push: SocketAddr,
}

/// Starts the controllers of a swarm and outlives them.
#[derive(Debug)]
pub struct Supervisor {
    /// The CA and the ports of every controller.
    pub enrollment: Enrollment,
    _ca_dir: TempDir,
    addresses: watch::Sender<Option<Addresses>>,
    /// To its log; it is shown when something fails.
    log: PathBuf,
}

impl Supervisor {
    /// One with a fresh CA. The logs of its controllers go to this file.
    ///
    /// # Errors
    /// When no CA can be made.
    pub fn new(log: &Path) -> Result<Arc<Supervisor>> {
        let ca_dir = tempfile::tempdir_in("/dev/shm")?;
        let (enrollment, addresses) = (Enrollment::create(ca_dir.path())?, watch::Sender::new(None));
        Ok(Arc::new(Supervisor { enrollment, _ca_dir: ca_dir, addresses, log: log.to_owned() }))
    }

    /// Where the controller listens, once there is one.
    pub async fn addresses(&self) -> Addresses {
        let mut told = self.addresses.subscribe();
        loop {
            let now = *told.borrow_and_update();
            if let Some(addresses) = now {
                return addresses;
            }
            // The sender lives as long as this.
            let _ = told.changed().await;
        }
    }

    /// Starts a controller over a folder of manifests and a state directory. Call it from a thread that stays: the
    /// controller ends with it. `cpu` binds the process to one processor.
    ///
    /// # Errors
    /// When it does not come to listen.
    pub fn start(self: &Arc<Supervisor>, manifests: &Path, state: &Path, cpu: Option<usize>) -> Result<Controller> {
        fs::create_dir_all(state)?;
        let mut command = Command::new(process::program("scalws-controller")?);
        command.arg("--supervised").arg("--manifests").arg(manifests).arg("--state").arg(state);
        command.arg("--socket").arg(state.join("c.sock")).args(["--http", "8080", "--https", "8443"]);
        command.args(self.enrollment.controller_args());
        self.start_command(command, cpu)
    }

    /// Starts a program that speaks as a controller does.
    ///
    /// # Errors
    /// When it does not come to listen.
    pub fn start_command(self: &Arc<Supervisor>, mut command: Command, cpu: Option<usize>) -> Result<Controller> {
        let log = fs::OpenOptions::new().create(true).append(true).open(&self.log)?;
        command.stdin(Stdio::piped()).stderr(log);
        // What this thread starts is bound as it is.
        usage::bind_this_thread(cpu);
        let began = Instant::now();
        let child = command.spawn();
        usage::bind_this_thread(None);
        let child = child.with_context(|| format!("{command:?}"))?;
        let Enrollment { enroll, push, .. } = self.enrollment;
        let mut controller = Controller { child, began, supervisor: Arc::clone(self) };
        testkit::until(START, "the controller listens", || {
            if let Some(status) = controller.child.try_wait()? {
                bail!("the controller ended: {status}: {}", fs::read_to_string(&self.log).unwrap_or_default());
            }
            Ok(TcpStream::connect(push).is_ok())
        })?;
        self.addresses.send_replace(Some(Addresses { enroll, push }));
        Ok(controller)
    }
}

/// A running controller. Dropping it kills it.
#[derive(Debug)]
pub struct Controller {
    child: Child,
    began: Instant,
    supervisor: Arc<Supervisor>,
}

impl Controller {
    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// When it was started.
    pub fn began(&self) -> Instant {
        self.began
    }

    /// Writes a line to its standard input.
    ///
    /// # Errors
    /// When it is gone.
    pub fn tell(&self, line: &str) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_ref().context("no stdin")?, "{line}")?)
    }

    /// What it has used so far.
    pub fn cpu(&self) -> Cpu {
        Cpu::of(self.pid())
    }

    /// Its memory now.
    ///
    /// # Errors
    /// When it is gone.
    pub fn memory(&self) -> Result<usage::Memory> {
        usage::memory(self.pid())
    }

    /// Kills it as the system does when there is no memory left: no word to anybody.
    pub fn kill(self) {
        drop(self);
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        self.supervisor.addresses.send_replace(None);
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
