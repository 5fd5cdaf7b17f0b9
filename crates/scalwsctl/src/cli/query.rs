//! Defines the arguments of the commands that query a controller.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::{duration, fleet, reference};

/// Selects the controller to query.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Target (required if there is both a kubeconfig and an `up` in ./.scalws)")]
pub struct TargetArguments {
    /// Path to the kubeconfig [default: KUBECONFIG, ~/.kube/config, or the pod's service account].
    #[arg(long, value_name = "FILE", conflicts_with = "local")]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context [default: the current context].
    #[arg(long, value_name = "NAME", conflicts_with = "local")]
    pub context: Option<String>,
    /// Namespace of the controller [default: discovered].
    #[arg(long, value_name = "NS", conflicts_with = "local", value_parser = reference::name)]
    pub controller_namespace: Option<String>,
    /// State directory of a running `scalwsctl up`.
    #[arg(long, value_name = "STATEDIR", group = "local")]
    pub state: Option<PathBuf>,
    /// Unix socket of a local controller.
    #[arg(long, value_name = "PATH", group = "local")]
    pub socket: Option<PathBuf>,
}

/// Selects namespaces.
#[derive(Debug, Default, Args)]
pub struct Namespaces {
    /// Limit to this namespace.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Include all namespaces. For administrators this is the default, regardless of the context's namespace.
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub all_namespaces: bool,
}

impl Namespaces {
    /// Returns whether `namespace/name` is selected.
    pub fn covers(&self, name: &str) -> bool {
        self.namespace.as_deref().is_none_or(|wanted| name.split('/').next() == Some(wanted))
    }
}

/// The output format. `wide` is `text` without truncation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "clap would repeat them in the help of every command")]
pub enum Format {
    #[default]
    Text,
    Wide,
    Json,
    Yaml,
}

/// Arguments of `scalwsctl status`.
#[derive(Debug, Default, Args)]
pub struct StatusArguments {
    /// The namespaces to show.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Output format; `wide` does not truncate lists.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl wait`.
#[derive(Debug, Default, Args)]
pub struct WaitArguments {
    /// Wait only for these kinds, such as `ingress`, or for one object, as KIND/NAME or KIND/NAMESPACE/NAME
    /// [default: all].
    #[arg(value_name = "KIND|OBJECT", value_delimiter = ',')]
    pub selection: Vec<String>,
    /// The namespaces to wait for.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Also wait for running proxies that are not ready, and fail if an object is refused or partially served, or if
    /// no object matches.
    #[arg(long)]
    pub strict: bool,
    /// Also wait until every host has a certificate that is valid now, from ACME or in the Secret that it names.
    #[arg(long)]
    pub certificates: bool,
    /// Also wait until there are at least N agents.
    #[arg(long, value_name = "N")]
    pub replicas: Option<usize>,
    /// Maximum time to wait, such as `500ms`, `30s` or `1m30s`.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub timeout: Duration,
    /// Output format; `wide` lists every lagging agent.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl agents`.
#[derive(Debug, Args)]
pub struct AgentsArguments {
    /// The namespaces whose fleets to show.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Show only this fleet.
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<String>,
    /// Show only agents on this node.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Output format; `wide` adds proxy versions and every rejected resource.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl hosts`.
#[derive(Debug, Args)]
pub struct HostsArguments {
    /// Show only the hosts that this namespace owns, shares or waits for.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Show only this fleet.
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<String>,
    /// Print a tenancy.domains block for the ProxyFleet that assigns each host to the namespaces that have it now.
    #[arg(long, conflicts_with_all = ["output", "namespace"])]
    pub pin: bool,
    /// Output format; `wide` lists every waiting claim.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl routes`.
#[derive(Debug, Args)]
pub struct RoutesArguments {
    /// Show only the objects whose name or host contains this text.
    #[arg(value_name = "TEXT")]
    pub text: Option<String>,
    /// The namespaces to show.
    #[command(flatten)]
    pub namespaces: Namespaces,
    /// Show at most N routes.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub limit: usize,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl why`.
#[derive(Debug, Args)]
pub struct WhyArguments {
    /// KIND/NAMESPACE/NAME, or KIND/NAME or KIND NAME as in kubectl, or namespace/NAME.
    #[arg(value_name = "OBJECT", required = true, num_args = 1..=2)]
    pub object: Vec<String>,
    /// Namespace of the object [default: the context's namespace, or `default`].
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Output format; `wide` lists every failure, agent and endpoint.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl check`.
#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Output format; `wide` lists every finding.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl dump`.
#[derive(Debug, Args)]
pub struct DumpArguments {
    /// Output file, which must not exist [default: scalws-dump-TIME.tar.gz].
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl history`.
#[derive(Debug, Args)]
pub struct HistoryArguments {
    /// Show only the changes that concern this object: KIND/NAMESPACE/NAME, or KIND/NAME or KIND NAME as in kubectl.
    #[arg(value_name = "OBJECT", num_args = 0..=2)]
    pub object: Vec<String>,
    /// Show only the changes that concern this namespace, or the namespace of OBJECT.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Show only the changes that concern this host.
    #[arg(long, value_name = "NAME")]
    pub host: Option<String>,
    /// Show only the changes of this fleet.
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<String>,
    /// Show the latest N changes.
    #[arg(long, value_name = "N", default_value_t = 50)]
    pub limit: usize,
    /// Output format; `wide` lists up to 20 effects of each change instead of 5.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl diff`.
#[derive(Debug, Args)]
pub struct DiffArguments {
    /// A manifest file, a directory of them, or `-` for standard input. May be repeated.
    #[arg(short, long, value_name = "FILE", required = true)]
    pub filename: Vec<PathBuf>,
    /// Namespace of the objects that name none [default: the context's namespace, or `default`].
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Output format; `wide` lists every effect instead of 100.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// Arguments of `scalwsctl rollout promote`.
#[derive(Debug, Args)]
pub struct PromoteArguments {
    /// The fleet. Required if several have settings to promote.
    #[arg(long, value_name = "NS/NAME", value_parser = fleet)]
    pub fleet: Option<String>,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}
