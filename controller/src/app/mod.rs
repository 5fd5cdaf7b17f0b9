//! Sets up the process and connects the controller's components.

mod authenticator;
pub(crate) mod metrics;
mod service;
mod startup;

use std::process::ExitCode;

use anyhow::{Context, bail};

use crate::args::{AgentAuth, Args, LogFormat, SourceKind};

/// Runs the controller until it receives a signal, its supervisor exits or a task fails.
pub fn run(args: &Args) -> ExitCode {
    let format = match args.log {
        LogFormat::Text => process::logging::Format::Text,
        LogFormat::Json => process::logging::Format::Json,
    };
    process::logging::start(format, DEFAULT_LOG_FILTER);
    match start(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(error = %format_args!("{error:#}"), "controller failed");
            ExitCode::FAILURE
        }
    }
}

/// kube would log every failed request during an outage. Its callers log each failure once instead.
const DEFAULT_LOG_FILTER: &str = "info,kube_client::client::builder=off";

fn start(args: &Args) -> anyhow::Result<()> {
    process::hardening::disable_core_dumps().context("failed to disable core dumps")?;
    if args.http == args.https {
        bail!("--http and --https are both {}; use different ports", args.http);
    }
    if let (SourceKind::Cluster, Some(directory)) = (args.source, &args.manifests) {
        bail!("--manifests {} conflicts with --source cluster", directory.display());
    }
    check_leader_election(args)?;
    if args.provision_gateways && (args.source != SourceKind::Cluster || args.replica.agent_auth != AgentAuth::PodToken)
    {
        bail!("--provision-gateways requires --source cluster and --agent-auth pod-token");
    }
    if args.tenant_listen.is_some() && args.source != SourceKind::Cluster {
        bail!("--tenant-listen requires --source cluster");
    }
    if args.acme.acme_namespace.is_some() && args.source != SourceKind::Cluster {
        bail!("--acme-namespace requires --source cluster; use --acme-store with a manifest directory");
    }
    if args.acme.acme_store.is_some() && args.replica.leader_elect {
        bail!("--acme-store requires --source directory and --leader-elect=false; replicas need --acme-namespace");
    }
    if args.supervised {
        process::hardening::signal_on_parent_exit(process::hardening::Signal::TERM)
            .context("failed to set the parent-death signal")?;
    }
    if args.replica.ca_dir.is_none() && args.replica.ca_secret.is_none() {
        bail!(
            "no CA is configured: pass --ca-secret NAMESPACE/NAME or --ca-dir DIR (see `scalwsctl ca init`), or use \
             `scalwsctl up`"
        );
    }
    startup::run(args)
}

/// Only the Lease keeps two controllers, such as those of a rolling update, from both writing status and rotating the
/// CA.
fn check_leader_election(args: &Args) -> anyhow::Result<()> {
    if !args.replica.leader_elect && (args.source == SourceKind::Cluster || args.replica.ca_secret.is_some()) {
        bail!("--source cluster and --ca-secret require leader election; remove --leader-elect=false");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn writing_to_a_cluster_requires_leader_election() {
        let allowed = |flags: &str| {
            let line = format!("scalws-controller --state s --socket c {flags}");
            check_leader_election(&Args::try_parse_from(line.split(' ')).unwrap()).is_ok()
        };
        assert!(allowed("--source cluster --ca-secret a/b"));
        assert!(allowed("--leader-elect=false --manifests m --ca-dir ca"));
        assert!(!allowed("--leader-elect=false --source cluster --ca-dir ca"));
        assert!(!allowed("--leader-elect=false --manifests m --ca-secret a/b"));
    }
}
