//! The arguments of `scalwsctl migrate`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use translate::NamespacedName;

use super::{Format, reference};

/// `scalwsctl migrate`.
#[derive(Debug, Default, Args)]
#[command(group = ArgGroup::new("source").required(true))]
pub struct MigrateArguments {
    /// A folder of manifests. Services and Secrets may be missing.
    #[arg(value_name = "DIR", group = "source")]
    pub manifests: Option<PathBuf>,
    /// Read a cluster instead. Nothing need be installed there, and Secrets may be forbidden.
    #[arg(long, group = "source")]
    pub cluster: bool,
    /// The cluster of this kubeconfig [default: KUBECONFIG, ~/.kube/config, or the pod's service account].
    #[arg(long, value_name = "FILE", conflicts_with = "manifests")]
    pub kubeconfig: Option<PathBuf>,
    /// The cluster of this context [default: the current one].
    #[arg(long, value_name = "NAME", conflicts_with = "manifests")]
    pub context: Option<String>,
    /// The Ingresses of this class; may be given several times [default: the classes of ingress-nginx].
    #[arg(long, value_name = "NAME")]
    pub class: Vec<String>,
    /// The ConfigMap of ingress-nginx [default: the one that its flags name, or that has its name or labels].
    #[arg(long, value_name = "NS/NAME", value_parser = config_map)]
    pub configmap: Option<NamespacedName>,
    /// Judge with fleet.ingress of these values of the chart, not with what the ConfigMap comes to.
    #[arg(long, value_name = "FILE")]
    pub values: Option<PathBuf>,
    /// Print only the values of the chart, with what they lack as comments. The exit code is about them alone.
    #[arg(long, conflicts_with_all = ["values", "output", "namespace"])]
    pub print_values: bool,
    /// Tell only of the Ingresses of this namespace. All are read, since they may share hosts.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Fail also when an Ingress or a setting differs.
    #[arg(long)]
    pub strict: bool,
    /// A report for people (`wide` leaves nothing out), or a document for programs.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    pub output: Format,
}

fn config_map(text: &str) -> Result<NamespacedName, String> {
    let (namespace, name) =
        text.split_once('/').ok_or("write NAMESPACE/NAME, such as ingress-nginx/ingress-nginx-controller")?;
    Ok(NamespacedName::new(reference::name(namespace)?, reference::name(name)?))
}
