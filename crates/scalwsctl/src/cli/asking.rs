//! The arguments of the commands that ask a controller.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::{duration, fleet, reference};

/// Which controller is asked.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Whom to ask (needed where there is both a kubeconfig and an `up` on ./.scalws)")]
pub struct TargetArguments {
    /// The cluster of this kubeconfig [default: KUBECONFIG, ~/.kube/config, or the pod's service account].
    #[arg(long, value_name = "FILE", conflicts_with = "local")]
    pub kubeconfig: Option<PathBuf>,
    /// The cluster of this context [default: the current one].
    #[arg(long, value_name = "NAME", conflicts_with = "local")]
    pub context: Option<String>,
    /// Where in the cluster the controllers are [default: they are looked for].
    #[arg(long, value_name = "NS", conflicts_with = "local", value_parser = reference::name)]
    pub controller_namespace: Option<String>,
    /// The `up` that runs on this state directory.
    #[arg(long, value_name = "STATEDIR", group = "local")]
    pub state: Option<PathBuf>,
    /// The controller on this machine with this --socket.
    #[arg(long, value_name = "PATH", group = "local")]
    pub socket: Option<PathBuf>,
}

/// Which namespaces are meant.
#[derive(Debug, Default, Args)]
pub struct Namespaces {
    /// Only what is in this namespace.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// All namespaces. That is the default, whatever the context's namespace is.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub all_namespaces: bool,
}

impl Namespaces {
    /// Whether something that is named `namespace/name` is meant.
    pub fn covers(&self, name: &str) -> bool {
        self.namespace.as_deref().is_none_or(|wanted| name.split('/').next() == Some(wanted))
    }
}

/// How an answer is written: for people (`wide` leaves nothing out), or for programs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "clap would repeat them in the help of every command")]
pub enum Format {
    #[default]
    Text,
    Wide,
    Json,
    Yaml,
}

/// `scalwsctl status`.
#[derive(Debug, Default, Args)]
pub struct StatusArguments {
    /// Whose objects are shown.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// `wide` lists what is well too, however much it is.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}

/// `scalwsctl wait`.
#[derive(Debug, Default, Args)]
pub struct WaitArguments {
    /// Only objects of these kinds, such as `ingress` [default: all].
    #[arg(value_name = "KIND", value_delimiter = ',', value_parser = reference::kind)]
    pub kinds: Vec<String>,
    /// Whose objects are waited for.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Fail also when an object is refused or served only in part, or when there is none.
    #[arg(long)]
    pub strict: bool,
    /// Wait also until there are so many agents.
    #[arg(long, value_name = "N")]
    pub replicas: Option<usize>,
    /// How long to wait at most: a number with `ms`, `s` or `m`.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub timeout: Duration,
    /// `wide` names everybody who lags.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}

/// `scalwsctl agents`.
#[derive(Debug, Args)]
pub struct AgentsArguments {
    /// Whose fleets are shown.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Only those of this fleet.
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<(String, String)>,
    /// Only those on this node.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// `wide` adds the version of each proxy, and all that it refused.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}

/// `scalwsctl why`.
#[derive(Debug, Args)]
pub struct WhyArguments {
    /// KIND/NAMESPACE/NAME, or as for kubectl: KIND/NAME or KIND NAME.
    #[arg(value_name = "OBJECT", required = true, num_args = 1..=2)]
    pub object: Vec<String>,
    /// The object's namespace [default: that of the context, or `default`].
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// `wide` lists every agent and every endpoint.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}

/// `scalwsctl check`.
#[derive(Debug, Args)]
pub struct CheckArguments {
    /// `wide` lists every finding, however many are alike.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}

/// `scalwsctl dump`.
#[derive(Debug, Args)]
pub struct DumpArguments {
    /// Where the bundle goes; never overwritten [default: scalws-dump-TIME.tar.gz].
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Who is asked.
    #[command(flatten)]
    pub at: TargetArguments,
}
