//! Selects the controller to query, and fails if the choice is ambiguous.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::cluster::Cluster;
use super::{ClientError, kubeconfig};
use crate::cli::TargetArguments;
use crate::state::{DEFAULT, up_file};

/// The location of a controller.
#[derive(Clone)]
pub enum Target {
    /// The state directory of a running `up`.
    Up(PathBuf),
    /// A Unix socket.
    Socket(PathBuf),
    /// The current leader in a cluster.
    Cluster(Arc<Cluster>),
}

impl Target {
    /// Returns the namespace of an object that is named without one.
    pub fn default_namespace(&self) -> &str {
        if let Target::Cluster(cluster) = self { cluster.namespace() } else { "default" }
    }

    /// Resolves the arguments to a target without connecting.
    ///
    /// # Errors
    /// Fails unless exactly one target matches, or if the kubeconfig is invalid.
    pub async fn choose(arguments: &TargetArguments) -> Result<Target, ClientError> {
        if let Some(state) = &arguments.state {
            return Ok(Target::Up(state.clone()));
        }
        if let Some(socket) = &arguments.socket {
            return Ok(Target::Socket(socket.clone()));
        }
        let is_named =
            arguments.kubeconfig.is_some() || arguments.context.is_some() || arguments.controller_namespace.is_some();
        let has_up = !is_named && up_file(Path::new(DEFAULT)).exists();
        match (has_up, is_named || kubeconfig::is_configured()) {
            (false, true) => Ok(Target::Cluster(Arc::new(Cluster::open(arguments).await?))),
            (true, false) => Ok(Target::Up(DEFAULT.into())),
            (true, true) => Err(ClientError::Permanent(format!(
                "found both a cluster and a local `up`; select one with --context NAME, or --state {DEFAULT}"
            ))),
            (false, false) => Err(ClientError::Permanent(format!(
                "found no kubeconfig and no `up` in ./{DEFAULT}; pass --kubeconfig FILE, or --state STATEDIR"
            ))),
        }
    }

    /// Returns the flags that select this target, for suggested commands.
    pub fn flags(&self) -> String {
        match self {
            Target::Up(state) => format!("--state {}", state.display()),
            Target::Socket(socket) => format!("--socket {}", socket.display()),
            Target::Cluster(cluster) => cluster.flags.clone(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Up(state) => write!(f, "local `up` on {}", state.display()),
            Target::Socket(socket) => write!(f, "local controller at {}", socket.display()),
            Target::Cluster(cluster) => write!(f, "cluster {}", cluster.name),
        }
    }
}
