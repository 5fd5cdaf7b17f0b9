//! `cargo xtask cluster`: runs a real Kubernetes cluster on this machine, built from pinned Go modules.

pub(crate) mod build;
pub(crate) mod cert_manager;
pub(crate) mod gateway_api;
pub(crate) mod integrations;
mod key;
mod keycloak;
mod machine;
mod programs;
pub(crate) mod scripts;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};

use self::programs::{INGRESS_NGINX, Mode, PEBBLE};
use crate::{binaries, python, repository, tools};

/// The end of every subcommand's help.
const CODES: &str = "Exit codes: 0 done, 1 failed or a prerequisite is missing, 2 invalid arguments.";

/// The settings of `cluster`.
#[derive(Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Build the Kubernetes binaries, unless they are cached
    #[command(after_help = format!("Examples:
  cargo xtask cluster build --control-plane   enough for the tests that run no containers
  cargo xtask cluster build                   also the node components, h2spec and Helm

Binaries are cached in ~/.cache/scalws/cluster/<key>, to which target/cluster/current points. The Gateway API CRDs \
are copied to target/cluster/gateway-api. Needs Go; as root, Debian packages that are missing are installed.

{CODES}"))]
    Build(BuildOptions),
    /// Start a cluster, unless it is running, and wait until it is ready
    #[command(after_help = format!("Examples:
  cargo xtask cluster up                 one node: kubelet, containers, DNS
  cargo xtask cluster up --nodes 3       three nodes
  cargo xtask cluster up --nodes 0       only etcd and the API server
  KEEP=1 cargo xtask cluster up          with the objects of the last run

Builds missing binaries first. For more settings, see e2e/cluster/config.sh. Needs root.

{CODES}"))]
    Up(UpOptions),
    /// Build the ScalWS images and load them into every node
    #[command(after_help = format!("Examples:
  cargo xtask cluster images
  cargo xtask cluster enter -- helm install scalws-crds charts/scalws-crds --namespace scalws-system --create-namespace
  cargo xtask cluster enter -- helm install scalws charts/scalws --namespace scalws-system

The images are built like those of a release, but from the debug binaries, and are tagged with the chart's appVersion.

{CODES}"))]
    Images(ImagesOptions),
    /// Stop the cluster if it is running
    #[command(after_help = format!("Examples:
  cargo xtask cluster down
  cargo xtask cluster down --state /tmp/other

{CODES}"))]
    Down(State),
    /// Run a command inside a cluster, with kubectl on its path and KUBECONFIG set; a shell if none is named
    #[command(after_help = "Examples:
  cargo xtask cluster enter -- kubectl get pods -A
  cargo xtask cluster enter --node 2 -- ctr -n k8s.io images ls
  cargo xtask cluster enter --net-only -- kubectl port-forward service/web 8080:80
  cargo xtask cluster enter

Exit codes: that of the command; 1 if it cannot be started, 2 wrong arguments.")]
    Enter(EnterOptions),
}

#[derive(Args, Default)]
struct BuildOptions {
    /// Only etcd, kube-apiserver, kubectl and Pebble
    #[arg(long)]
    control_plane: bool,
}

/// Selects a cluster by its state directory.
#[derive(Args)]
struct State {
    /// Directory for the cluster's keys, data and logs [default: target/cluster/state]
    #[arg(long, value_name = "DIR")]
    state: Option<PathBuf>,
}

fn default_state() -> PathBuf {
    repository::target().join("cluster/state")
}

impl State {
    fn folder(&self) -> PathBuf {
        self.state.clone().unwrap_or_else(default_state)
    }
}

#[derive(Args)]
struct UpOptions {
    /// Number of nodes; 0 starts only kube-apiserver and etcd
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=9))]
    nodes: u8,
    #[command(flatten)]
    state: State,
}

#[derive(Args)]
struct ImagesOptions {
    #[command(flatten)]
    state: State,
    /// Use the binaries in this directory instead of a new debug build
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Also give the images this tag; may be repeated
    #[arg(long)]
    tag: Vec<String>,
}

#[derive(Args)]
struct EnterOptions {
    #[command(flatten)]
    state: State,
    /// The node to enter
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    node: u8,
    /// Enter only the network namespace
    #[arg(long)]
    net_only: bool,
    /// The command and its arguments
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    match &options.verb {
        Verb::Build(BuildOptions { control_plane: true }) => build_for(Mode::ControlPlane),
        Verb::Build(BuildOptions { control_plane: false }) => build_for(Mode::Nodes),
        Verb::Up(UpOptions { nodes, state }) => {
            machine::require_root()?;
            // Fail before the long build.
            scripts::refuse_other(&state.folder(), *nodes)?;
            build_for(if *nodes == 0 { Mode::ControlPlane } else { Mode::Nodes })?;
            scripts::up(&state.folder(), *nodes)
        }
        Verb::Images(ImagesOptions { state, binaries, tag }) => {
            machine::require_root()?;
            // Fail before the long build.
            scripts::require_running(&state.folder())?;
            scripts::images(
                &state.folder(),
                &binaries.clone().map_or_else(|| binaries::build(binaries::Profile::Dev), Ok)?,
                tag,
            )
        }
        Verb::Down(state) => scripts::down(&state.folder()),
        Verb::Enter(EnterOptions { state, node, net_only, command }) => {
            scripts::enter(&state.folder(), *node, *net_only, command)
        }
    }
}

/// Checks the prerequisites of a cluster with nodes, and builds it.
pub(crate) fn prepare() -> Result<()> {
    machine::require_root()?;
    build_for(Mode::Nodes)
}

/// Installs missing packages, then builds the binaries and fetches the Gateway API CRDs.
fn build_for(mode: Mode) -> Result<()> {
    let go = machine::go()?;
    machine::require_packages(mode, machine::is_root())?;
    build::run(&go, mode)?;
    build::tool(&go, PEBBLE)?;
    gateway_api::fetch_crds()
}

/// Builds the OpenTelemetry Collector, which only a nightly test needs.
pub(crate) fn build_otelcol() -> Result<()> {
    build::tool(&machine::go()?, programs::OTELCOL)
}

/// Builds oauth2-proxy, which only a nightly test needs.
pub(crate) fn build_oauth2_proxy() -> Result<()> {
    build::tool(&machine::go()?, programs::OAUTH2_PROXY)
}

/// Builds ingress-nginx and links its module, which has the template and the Lua code. Only a nightly test needs them.
pub(crate) fn build_ingress_nginx() -> Result<()> {
    let go = machine::go()?;
    build::tool(&go, INGRESS_NGINX)?;
    let module = build::module_directory(&go, INGRESS_NGINX, INGRESS_NGINX.package)?;
    build::link(&repository::target().join("cluster"), "ingress-nginx-module", &module)
}

/// Builds gwctl and kstatus, which only a nightly test needs.
pub(crate) fn build_status_tools() -> Result<()> {
    let go = machine::go()?;
    programs::STATUS_TOOLS.into_iter().try_for_each(|program| build::tool(&go, program))
}

/// Links the pinned Helm 4, whose server-side apply the tests of the platforms need. The other tests use Helm 3.
fn link_helm_4() -> Result<()> {
    let helm = tools::HELM.find()?;
    ensure!(helm.is_absolute(), "install micromamba, which fetches the pinned version of Helm");
    build::link(&repository::target().join("cluster"), "helm4", &helm)
}

/// Installs the Python clients and builds as much of a cluster as this machine can run. Tests that need more report
/// themselves as not run.
pub(crate) fn build_for_tests() -> Result<()> {
    if let Err(why) = python::environment("clients", include_str!("../../../e2e/clients/requirements.txt")) {
        eprintln!("clients: failed to install the Python packages: {why:#}");
    }
    if let Err(why) = gateway_api::fetch_crds() {
        eprintln!("cluster: tests that need the Gateway API CRDs will not run: {why:#}");
    }
    if let Err(why) = machine::go().and_then(|go| build::tool(&go, PEBBLE)) {
        eprintln!("cluster: tests that need Pebble will not run: {why:#}");
    }
    if let Err(why) = link_helm_4() {
        eprintln!("cluster: tests that need Helm 4 will not run: {why:#}");
    }
    let ready = |mode| -> Result<_> {
        machine::require_root()?;
        let go = machine::go()?;
        // Packages are installed implicitly only in CI.
        machine::require_packages(mode, repository::in_ci())?;
        build::fetch(&go, mode)?;
        Ok(go)
    };
    let nodes = ready(Mode::Nodes);
    if let Err(why) = &nodes {
        eprintln!("cluster: tests that need nodes will not run: {why:#}");
    }
    match nodes.map(|go| (go, Mode::Nodes)).or_else(|_| Ok((ready(Mode::ControlPlane)?, Mode::ControlPlane))) {
        Ok((go, mode)) => build::run(&go, mode).map(drop),
        Err(why) => {
            let why: anyhow::Error = why;
            eprintln!("cluster: not built, tests that need a real API server will not run: {why:#}");
            Ok(())
        }
    }
}
