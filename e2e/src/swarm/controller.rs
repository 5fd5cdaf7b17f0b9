//! Starts and kills a real `scalws-controller` the way `scalwsctl up` does.

use std::fs;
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

const START: Duration = Duration::from_secs(30);

/// A controller's listener addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// The enrollment listener.
    pub enroll: SocketAddr,
    /// The push listener.
    pub push: SocketAddr,
}

/// Starts the controllers of a swarm and outlives them.
#[derive(Debug)]
pub struct Supervisor {
    /// The CA and the ports of every controller.
    pub enrollment: Enrollment,
    _ca_dir: TempDir,
    addresses: watch::Sender<Option<Addresses>>,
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

    /// Waits until a controller is running and returns its addresses.
    pub async fn addresses(&self) -> Addresses {
        let mut addresses_rx = self.addresses.subscribe();
        loop {
            let now = *addresses_rx.borrow_and_update();
            if let Some(addresses) = now {
                return addresses;
            }
            // `self` owns the sender, so this cannot fail.
            let _ = addresses_rx.changed().await;
        }
    }

    /// Starts a controller, optionally pinned to `cpu`. It exits when the calling thread does.
    pub fn start(self: &Arc<Supervisor>, manifests: &Path, state: &Path, cpu: Option<usize>) -> Result<Controller> {
        fs::create_dir_all(state)?;
        let mut command = Command::new(process::program("scalws-controller")?);
        command.arg("--supervised").arg("--manifests").arg(manifests).arg("--state").arg(state);
        command.arg("--socket").arg(state.join("c.sock")).args(["--http", "8080", "--https", "8443"]);
        command.args(self.enrollment.controller_args());
        self.start_command(command, cpu)
    }

    /// Starts a server and waits until it listens on the push port.
    pub fn start_command(self: &Arc<Supervisor>, mut command: Command, cpu: Option<usize>) -> Result<Controller> {
        let log = fs::OpenOptions::new().create(true).append(true).open(&self.log)?;
        command.stdin(Stdio::piped()).stderr(log);
        // The child inherits this thread's CPU affinity.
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

/// A controller process, killed on drop.
#[derive(Debug)]
pub struct Controller {
    child: Child,
    began: Instant,
    supervisor: Arc<Supervisor>,
}

impl Controller {
    /// Returns the PID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the start time.
    pub fn began(&self) -> Instant {
        self.began
    }

    /// Returns the CPU time used so far.
    pub fn cpu(&self) -> Cpu {
        Cpu::of(self.pid())
    }

    /// Returns the memory usage of the process.
    pub fn memory(&self) -> Result<usage::Memory> {
        usage::memory(self.pid())
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        self.supervisor.addresses.send_replace(None);
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
