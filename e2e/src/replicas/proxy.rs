//! This module runs `scalwsd` and `scalws-agent` on a shared volume, as a proxy pod does.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::machine::network::Network;
use crate::process::{ChildGuard, Process, children_of, program, tail};
use crate::swarm::usage;

/// A proxy and its agent, killed on drop.
#[derive(Debug)]
pub struct Proxy {
    children: Vec<ChildGuard>,
    volume: TempDir,
    logs: PathBuf,
}

/// How a proxy differs from the default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// A network namespace for `scalwsd`.
    pub network: Option<&'a Network>,
    /// The `SCALWS_LOG` filter.
    pub log: Option<&'a str>,
    /// Extra flags of `scalwsd`.
    pub flags: &'a [&'a str],
}

impl Proxy {
    /// Starts both processes, which log to `proxy.log`. `ports` are the controllers' enrollment and push ports.
    pub fn start(dir: &Path, controllers: &[String], ports: [u16; 2], ca_file: &Path, token: &str) -> Result<Proxy> {
        Proxy::start_logging(dir, controllers, ports, ca_file, token, None)
    }

    /// Like [`Self::start`], with an optional `SCALWS_LOG` filter.
    pub fn start_logging(
        dir: &Path,
        controllers: &[String],
        ports: [u16; 2],
        ca_file: &Path,
        token: &str,
        log: Option<&str>,
    ) -> Result<Proxy> {
        Proxy::start_in(None, dir, controllers, ports, ca_file, token, log)
    }

    /// Like [`Self::start_logging`], with `scalwsd` in a network namespace of its own.
    pub fn start_in(
        network: Option<&Network>,
        dir: &Path,
        controllers: &[String],
        ports: [u16; 2],
        ca_file: &Path,
        token: &str,
        log: Option<&str>,
    ) -> Result<Proxy> {
        Proxy::start_with(dir, controllers, ports, ca_file, token, Options { network, log, flags: &[] })
    }

    /// Like [`Self::start`], with options.
    pub fn start_with(
        dir: &Path,
        controllers: &[String],
        ports: [u16; 2],
        ca_file: &Path,
        token: &str,
        Options { network, log, flags }: Options<'_>,
    ) -> Result<Proxy> {
        let volume = tempfile::tempdir_in("/dev/shm")?;
        let logs = dir.join("proxy.log");
        let join = volume.path().join("join-token");
        fs::write(&join, token)?;
        let admin = volume.path().join("admin.sock");
        let mut proxy = Proxy { volume, children: Vec::new(), logs };
        let mut scalwsd = Command::new(program("scalwsd")?);
        scalwsd.arg("run").arg("--volume").arg(proxy.volume.path()).arg("--admin").arg(&admin);
        scalwsd.args(["--access-log", "off"]).args(flags).envs(log.map(|filter| ("SCALWS_LOG", filter)));
        match network {
            Some(network) => network.run(|| proxy.spawn(scalwsd))?,
            None => proxy.spawn(scalwsd)?,
        }
        let mut agent = Command::new(program("scalws-agent")?);
        agent.arg("--volume").arg(proxy.volume.path()).arg("--admin").arg(&admin).args(["--name", "proxy"]);
        agent.arg("--status-socket").arg(proxy.volume.path().join("agent.sock"));
        agent.args(["--metrics-listen", "127.0.0.1:0"]);
        agent.envs(log.map(|filter| ("SCALWS_LOG", filter)));
        for controller in controllers {
            agent.args(["--controller", controller]);
        }
        agent.args(["--enroll-port", &ports[0].to_string(), "--push-port", &ports[1].to_string()]);
        agent.arg("--ca-file").arg(ca_file).arg("--token").arg(&join);
        proxy.spawn(agent)?;
        Ok(proxy)
    }

    fn spawn(&mut self, mut command: Command) -> Result<()> {
        let log = fs::OpenOptions::new().create(true).append(true).open(&self.logs)?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.children.push(ChildGuard::spawn(&mut command)?);
        Ok(())
    }

    /// Returns the volume, which also holds the sockets `admin.sock` and `agent.sock`.
    pub fn volume(&self) -> &Path {
        self.volume.path()
    }

    /// Returns the `scalwsd` or `scalws-agent` process.
    pub fn process(&self, program: &str) -> Result<Process> {
        let volume = self.volume().display().to_string();
        let mut children = children_of(std::process::id().cast_signed()).into_iter();
        children.find(|child| child.is(program) && child.command.contains(&volume)).context("it does not run")
    }

    /// Returns the child process of `scalwsd` that serves traffic.
    pub fn worker(&self) -> Result<Process> {
        children_of(self.process("scalwsd")?.pid).pop().context("scalwsd has no worker")
    }

    /// Returns the RSS of the `scalwsd` worker, the RSS of the agent and the size of the files on the volume, in MiB.
    pub fn memory(&self) -> Result<[f64; 3]> {
        let resident = |process: Process| anyhow::Ok(usage::memory(process.pid.cast_unsigned())?.resident);
        let files = fs::read_dir(self.volume())?.filter_map(|entry| entry.ok()?.metadata().ok());
        let volume = files.map(|file| file.len()).sum::<u64>() / 1024;
        Ok([resident(self.worker()?)?, resident(self.process("scalws-agent")?)?, volume].map(|kib| kib as f64 / 1024.0))
    }

    /// Returns the `IP:PORT` of the metrics endpoint, or fails if the agent has not logged it yet.
    pub fn metrics_address(&self) -> Result<String> {
        let text = fs::read_to_string(&self.logs)?;
        let message = text.lines().rev().find_map(|line| line.split_once("serving health and metrics address="));
        message.map(|(_, address)| address.to_owned()).with_context(|| self.logs())
    }

    /// Returns the last log lines.
    pub fn logs(&self) -> String {
        format!("the proxy and its agent:\n{}", tail(&self.logs, 15))
    }
}
