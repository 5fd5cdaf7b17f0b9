//! What controllers need before they start: an API server, a Lease, an authority, and a join token for each agent.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ::controller::source::api_server::ApiServer;
use anyhow::Result;
use kube::Client;
use pki::join_token::{Claims, JoinKey};
use pki::{AgentIdentity, FleetId, ca_dir};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::controller::ReplicaConfig;
use crate::cluster::{self, ControlPlane};

/// How long tokens and authority are good for.
const DAY: Duration = Duration::from_secs(24 * 3600);

/// See the module. Everything ends when it is dropped.
pub struct Environment {
    /// Everything of the test's own that runs on tokio, in the control plane's network.
    pub runtime: Runtime,
    /// A client of the API server.
    pub client: Client,
    /// What the controllers have in common.
    pub config: ReplicaConfig,
    /// The certificate that agents trust.
    pub trust: PathBuf,
    /// A file with a join token for each agent.
    pub tokens: Vec<PathBuf>,
    /// The folder of all files.
    pub folder: TempDir,
    /// The API server and its store.
    pub plane: ControlPlane,
}

impl Environment {
    /// Prepares for so many agents. None where this machine has no API server, which is said with the name of what is not run.
    /// `times` are lease duration, renew deadline and retry period. This thread moves into the control plane's network.
    ///
    /// # Errors
    /// When a part does not come up.
    pub fn start(what: &str, agents: usize, times: [&str; 3]) -> Result<Option<Environment>> {
        Environment::start_with(what, agents, times, &cluster::Settings::default())
    }

    /// The same, on a control plane with these settings.
    ///
    /// # Errors
    /// As [`Ground::start`].
    pub fn start_with(
        what: &str,
        agents: usize,
        times: [&str; 3],
        settings: &cluster::Settings,
    ) -> Result<Option<Environment>> {
        let Some(plane) = ControlPlane::start(what, settings)? else { return Ok(None) };
        let runtime = plane.enter()?;
        let api_server = ApiServer { kubeconfig: Some(plane.kubeconfig()), context: None };
        let client = runtime.block_on(api_server.client())?;
        // As the chart does: a Lease without a holder is free at once.
        plane.kubectl(&["create", "namespace", "scalws"])?;
        let lease =
            "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: scalws-controller, namespace: scalws}}";
        plane.apply(lease)?;

        let folder = tempfile::tempdir()?;
        let authority = folder.path().join("authority");
        ca_dir::create(&authority, "test", SystemTime::now(), DAY)?;
        let tokens = tokens(&authority, agents, folder.path())?;
        let trust = authority.join(ca_dir::CERTIFICATE);
        let config = ReplicaConfig {
            authority,
            kubeconfig: plane.kubeconfig(),
            api: "192.0.2.10:6443".parse()?,
            folder: folder.path().to_owned(),
            times: times.map(str::to_owned),
            more: Vec::new(),
        };
        Ok(Some(Environment { runtime, client, config, trust, tokens, folder, plane }))
    }
}

/// Files with a join token for each agent.
fn tokens(authority: &Path, count: usize, folder: &Path) -> Result<Vec<PathBuf>> {
    let key = JoinKey::of(&ca_dir::read(authority)?);
    let not_after = (SystemTime::UNIX_EPOCH.elapsed()? + DAY).as_secs();
    let token = |number: usize| {
        let fleet = FleetId::new("scalws", "default");
        let agent = AgentIdentity::new(fleet, &format!("agent-{number}"), &format!("uid-{number}"))?;
        let path = folder.join(format!("token-{number}"));
        fs::write(&path, key.issue(&Claims { agent, not_after })?.as_str())?;
        Ok(path)
    };
    (0..count).map(token).collect()
}
