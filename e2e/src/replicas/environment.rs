//! An environment provides what controller replicas need: an API server, a Lease, a CA and join tokens.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use kube::Client;
use pki::join_token::{Claims, JoinKey};
use pki::{AgentIdentity, FleetId, ca_dir};
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::controller::{ENROLL, PUSH, ReplicaConfig, advertised_ip};
use super::proxy::Proxy;
use crate::cluster::{self, ControlPlane};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A cluster prepared for controllers and agents, stopped on drop.
pub struct Environment {
    /// A runtime inside the cluster's network namespace.
    pub runtime: Runtime,
    /// An administrator's API client.
    pub client: Client,
    /// The settings shared by all controller replicas.
    pub config: ReplicaConfig,
    /// The CA certificate file.
    pub ca_file: PathBuf,
    /// One join token file per agent.
    pub tokens: Vec<PathBuf>,
    /// The directory for state and logs.
    pub dir: TempDir,
    /// The cluster.
    pub plane: ControlPlane,
}

impl Environment {
    /// Starts a cluster as [`ControlPlane::start`] does and enters its network namespace. `times` are the lease
    /// duration, renew deadline and retry period.
    pub fn start(what: &str, agents: usize, times: [&str; 3]) -> Result<Option<Environment>> {
        Environment::start_with(what, agents, times, &cluster::Settings::default())
    }

    /// Like [`Environment::start`], with cluster options.
    pub fn start_with(
        what: &str,
        agents: usize,
        times: [&str; 3],
        settings: &cluster::Settings,
    ) -> Result<Option<Environment>> {
        let Some(plane) = ControlPlane::start(what, settings)? else { return Ok(None) };
        let runtime = plane.enter()?;
        let client = runtime.block_on(plane.client())?;
        // Like the chart, create a Lease without a holder, which can be acquired immediately.
        plane.kubectl(&["create", "namespace", "scalws"])?;
        let lease =
            "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: scalws-controller, namespace: scalws}}";
        plane.apply(lease)?;

        let dir = tempfile::tempdir()?;
        let ca_dir = dir.path().join("ca");
        ca_dir::create(&ca_dir, "test", SystemTime::now(), DAY)?;
        let tokens = tokens(&ca_dir, agents, dir.path())?;
        let ca_file = ca_dir.join(ca_dir::CERTIFICATE);
        let config = ReplicaConfig {
            ca_dir,
            kubeconfig: plane.kubeconfig(),
            api: "192.0.2.10:6443".parse()?,
            dir: dir.path().to_owned(),
            times: times.map(str::to_owned),
            more: Vec::new(),
            variables: Vec::new(),
            log: None,
            relay_agents: true,
        };
        Ok(Some(Environment { runtime, client, config, ca_file, tokens, dir, plane }))
    }

    /// Starts a proxy that joins with the last token, at the first `controllers` replicas.
    pub fn start_proxy(&self, controllers: u8) -> Result<Proxy> {
        let hosts: Vec<_> = (1..=controllers).map(|number| advertised_ip(number).to_string()).collect();
        let token = fs::read_to_string(self.tokens.last().context("no join tokens")?)?;
        Proxy::start(self.dir.path(), &hosts, [ENROLL, PUSH], &self.ca_file, &token)
    }

    /// Starts an echo server for Service `team/NAME` on port 8080 of `address`.
    pub fn start_echo(&self, name: &str, address: &str) -> Result<JoinHandle<()>> {
        let owner = Owner::new(Endpoint { service: format!("team/{name}"), pod: name.to_owned() });
        Ok(self.runtime.block_on(server::open(SocketAddr::new(address.parse()?, 8080), owner))?)
    }
}

fn tokens(ca_dir: &Path, count: usize, dir: &Path) -> Result<Vec<PathBuf>> {
    let key = JoinKey::of(&ca_dir::read(ca_dir)?);
    let not_after = (SystemTime::UNIX_EPOCH.elapsed()? + DAY).as_secs();
    let token = |number: usize| {
        let fleet = FleetId::new("scalws", "default");
        let agent = AgentIdentity::new(fleet, &format!("agent-{number}"), &format!("uid-{number}"))?;
        let path = dir.join(format!("token-{number}"));
        fs::write(&path, key.issue(&Claims { agent, not_after })?.as_str())?;
        Ok(path)
    };
    (0..count).map(token).collect()
}
