//! Who is asked: what the flags name; without them the only one that there is; never a guess between two.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ClientError;
use super::cluster::{self, Cluster};
use crate::cli::TargetArguments;
use crate::state::{DEFAULT, up_file};

/// Where a controller is.
#[derive(Clone)]
pub enum Target {
    /// Under the `up` of this state directory.
    Up(PathBuf),
    /// Behind this socket.
    Socket(PathBuf),
    /// In a cluster: whichever leads.
    Cluster(Arc<Cluster>),
}

impl Target {
    /// The one that the arguments mean. Nobody is asked anything yet.
    ///
    /// # Errors
    /// When they could mean two, or none, or the kubeconfig cannot be used.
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
        match (has_up, is_named || cluster::is_configured()) {
            (false, true) => Ok(Target::Cluster(Arc::new(Cluster::open(arguments).await?))),
            (true, false) => Ok(Target::Up(DEFAULT.into())),
            (true, true) => Err(ClientError::Lasting(format!(
                "there is both a cluster and an `up` in this folder; say which: --context NAME, or --state {DEFAULT}"
            ))),
            (false, false) => Err(ClientError::Lasting(format!(
                "there is no kubeconfig, and no `up` on ./{DEFAULT}; say whom to ask: --kubeconfig FILE, or --state STATEDIR"
            ))),
        }
    }

    /// The flags that lead here again, for commands that are suggested.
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
