//! Defines the arguments of `scalwsctl migrate`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};
use translate::NamespacedName;

use super::{Format, reference};

/// Arguments of `scalwsctl migrate`.
#[derive(Debug, Default, Args)]
#[command(group = ArgGroup::new("source").required(true))]
pub struct MigrateArguments {
    /// Files and directories, or - for standard input. Services and Secrets are optional.
    #[arg(value_name = "PATH", group = "source")]
    pub manifests: Vec<PathBuf>,
    /// Read from a cluster. Requires neither a ScalWS installation nor access to Secrets.
    #[arg(long, group = "source")]
    pub cluster: bool,
    /// Path to the kubeconfig [default: KUBECONFIG, ~/.kube/config, or the pod's service account].
    #[arg(long, value_name = "FILE", conflicts_with = "manifests")]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context [default: the current context].
    #[arg(long, value_name = "NAME", conflicts_with = "manifests")]
    pub context: Option<String>,
    /// Ingress class to examine; can be repeated [default: the ingress-nginx classes].
    #[arg(long, value_name = "NAME")]
    pub class: Vec<String>,
    /// The ingress-nginx ConfigMap [default: discovered from its flags, name or labels].
    #[arg(long, value_name = "NS/NAME", value_parser = config_map)]
    pub configmap: Option<NamespacedName>,
    /// Check these Helm values instead of the converted ones. With acme.directory, also report the hosts for which a
    /// certificate would be ordered.
    #[arg(long, value_name = "FILE")]
    pub values: Option<PathBuf>,
    /// Accept a decision as proposed, or the loss of a flag, key, Service field or annotation, by its name in the
    /// report; can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub accept: Vec<String>,
    /// The namespace in which you install the chart [default: scalws-system].
    #[arg(long, value_name = "NS", value_parser = reference::name)]
    pub fleet_namespace: Option<String>,
    /// Print only the Helm values, with unconverted settings as comments. The exit code covers only settings.
    #[arg(long, conflicts_with_all = ["values", "output", "namespace"])]
    pub print_values: bool,
    /// Write Helm values, converted Ingresses, RoutePolicies and open decisions to this directory, which must be new or
    /// empty. The report then covers this output.
    #[arg(long, value_name = "OUT", conflicts_with_all = ["print_values", "namespace"])]
    pub write: Option<PathBuf>,
    /// The API that --write produces [default: ingress].
    #[arg(long, value_enum, value_name = "API", requires = "write")]
    pub to: Option<TargetApi>,
    /// Drop this nginx directive from snippets instead of refusing them; can be repeated and may end with `*`.
    #[arg(long, value_name = "DIRECTIVE")]
    pub omit: Vec<String>,
    /// Report only this namespace. All namespaces are still read, because they may share hosts.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Also fail if an Ingress or a setting differs.
    #[arg(long)]
    pub strict: bool,
    /// Output format; `wide` shows every remark on every Ingress, and the options of each decision.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    pub output: Format,
}

/// The API that `migrate --write` produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TargetApi {
    /// Keep the Ingresses.
    Ingress,
    /// Replace the Ingresses with Gateways and routes.
    Gateway,
}

pub(super) fn config_map(text: &str) -> Result<NamespacedName, String> {
    let (namespace, name) =
        text.split_once('/').ok_or("expected NAMESPACE/NAME, such as ingress-nginx/ingress-nginx-controller")?;
    Ok(NamespacedName::new(reference::name(namespace)?, reference::name(name)?))
}
