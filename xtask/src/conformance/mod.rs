//! `cargo xtask conformance`: runs the official Gateway API suite against the chart, with a fleet per Gateway,
//! or the Ingress suite.

mod ingress;
mod results;
mod suite;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::cluster::{self, gateway_api, scripts};
use crate::command::{self, program_at_root};
use crate::{binaries, repository, slowest_tests};

const NAMESPACE: &str = "--namespace=scalws-system";
const CLASS: &str = "scalws-per-gateway";
/// An address that `lb.sh` assigns only on request, and one that it cannot assign (RFC 5737).
const USABLE_ADDRESS: &str = "198.51.100.99";
const UNUSABLE_ADDRESS: &str = "203.0.113.1";
/// The suite's timeouts for a condition to become true.
const TIMEOUTS: &str = "GatewayMustHaveAddress GatewayMustHaveCondition GatewayStatusMustHaveListeners \
    GatewayListenersMustHaveConditions ListenerSetMustHaveCondition ListenerSetListenersMustHaveConditions \
    GWCMustBeAccepted HTTPRouteMustNotHaveParents HTTPRouteMustHaveCondition RouteMustHaveParents \
    MaxTimeToConsistency LatestObservedGenerationSet";

#[derive(Args, Default)]
#[command(after_help = "Examples:
  cargo xtask conformance                                 all five Gateway profiles
  cargo xtask conformance --only 'Redirect|CORS' --timeout 10
  cargo xtask conformance --only HTTPRouteWeight --keep -- -cleanup-test-resources=false
  SCALWS_INGRESS_SUITE=DIR cargo xtask conformance --ingress
  cargo xtask cluster enter --state target/conformance/cluster -- kubectl get httproutes -A

Every run starts a new cluster with the current binaries. The suite's output, its report and the logs of the
controller and the remaining proxies are written to target/conformance. Needs root and Go.

Exit codes: 0 passed, 1 a test failed or was skipped, none ran or a prerequisite is missing, 2 invalid arguments.")]
pub(crate) struct Options {
    /// Run the Ingress suite instead, from the directory that `SCALWS_INGRESS_SUITE` names
    #[arg(long, conflicts_with_all = ["only", "timeout"])]
    ingress: bool,
    /// Run only the tests whose name matches this regular expression
    #[arg(long, value_name = "REGEX")]
    only: Option<String>,
    /// Wait only this long for a status or a response, so that failing tests end sooner
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u16>,
    /// Leave the cluster running until the next run
    #[arg(long)]
    keep: bool,
    /// Test the binaries in this directory instead of a new debug build
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Flags for the suite
    #[arg(last = true, value_name = "FLAG")]
    flags: Vec<String>,
}

/// Runs the Ingress suite with the default options.
pub(crate) fn run_ingress() -> Result<()> {
    run(&Options { ingress: true, ..Options::default() })
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let ingress_suite = options.ingress.then(ingress::directory).transpose()?;
    cluster::prepare()?;
    let suite = suite::binaries()?;
    let binaries = options.binaries.clone().map_or_else(|| binaries::build(binaries::Profile::Dev), Ok)?;
    let output = repository::target().join("conformance");
    let began = Instant::now();
    let cluster = Cluster::start(output.join("cluster"), options.keep)?;
    let result = cluster.install(&binaries, &suite).and_then(|()| match &ingress_suite {
        Some(directory) => ingress::test(&cluster, directory, &options.flags, &output),
        None => test(options, &cluster, &suite, &output),
    });
    for (component, namespace) in
        [("controller", NAMESPACE), ("gateway-proxy", "--namespace=gateway-conformance-infra")]
    {
        let selector = format!("--selector=app.kubernetes.io/component={component}");
        let arguments = ["logs", namespace, &selector, "--all-containers", "--prefix", "--tail=-1"];
        let mut logs = cluster.command("kubectl", &arguments);
        logs.stdout(File::create(output.join(format!("{component}.log")))?).status()?;
    }
    eprintln!("{} s; the logs and the report are in {}", began.elapsed().as_secs(), output.display());
    if !options.keep {
        scripts::down(&cluster.state)?;
    }
    result
}

/// A cluster with one node and load balancer addresses.
struct Cluster {
    state: PathBuf,
    /// The cluster stops when this pipe closes, so it does not outlive an interrupted run.
    _lifeline: Option<ChildStdin>,
}

impl Cluster {
    /// Starts a cluster, replacing that of an earlier run.
    fn start(state: PathBuf, keep: bool) -> Result<Cluster> {
        if state.join("pid").exists() {
            scripts::down(&state)?;
        }
        let mut up = scripts::script("up.sh");
        up.arg(&state).envs([("NODE", "1"), ("LB", "1"), ("KEEP", "0"), ("LIFELINE", if keep { "0" } else { "1" })]);
        let mut up = up.stdin(Stdio::piped()).spawn().context("starting up.sh")?;
        let cluster = Cluster { state, _lifeline: up.stdin.take() };
        ensure!(up.wait()?.success(), "the cluster did not start");
        Ok(cluster)
    }

    /// Returns a command that runs in the cluster's network namespace.
    fn command(&self, program: impl AsRef<Path>, arguments: &[&str]) -> Command {
        let mut command = scripts::script("enter.sh");
        command.current_dir(repository::root()).env("NET_ONLY", "1").env("HOME", &self.state);
        command.arg(&self.state).arg(program.as_ref()).args(arguments);
        command
    }

    /// Loads the images, installs the CRDs and the charts, and waits for the controller.
    fn install(&self, binaries: &Path, suite: &Path) -> Result<()> {
        scripts::images(&self.state, binaries, &[])?;
        for name in suite::ECHO_IMAGES {
            let mut image = scripts::script("image.sh");
            image.arg(&self.state).arg(name).arg(suite.join(suite::ECHO).with_file_name("")).arg("/echo-basic");
            command::output(image)?;
        }
        let crds = format!("--filename={}/experimental", gateway_api::crds(gateway_api::VERSION).display());
        let values = format!("--values={}/values.yaml", suite::FOLDER);
        let class = format!("gatewayclass/{CLASS}");
        let steps: [(&str, &[&str]); 4] = [
            ("kubectl", &["apply", "--server-side", &crds]),
            ("helm", &["install", "scalws-crds", "charts/scalws-crds", NAMESPACE, "--create-namespace", "--wait"]),
            ("helm", &["install", "scalws", "charts/scalws", NAMESPACE, &values]),
            // The suite reads the supported features from its status.
            ("kubectl", &["wait", "--for=condition=Accepted", &class, "--timeout=120s"]),
        ];
        steps.into_iter().try_for_each(|(program, arguments)| {
            eprintln!("$ {program} {}", arguments.join(" "));
            command::output(self.command(program, arguments)).map(drop)
        })
    }
}

/// Returns the suite's flags.
fn flags(options: &Options, report: &Path) -> Result<Vec<String>> {
    let version = command::output(program_at_root("git", ["describe", "--always", "--dirty"]))?;
    let fixed = [
        "-test.v=test2json",
        "-test.timeout=2h",
        "-conformance-profiles=GATEWAY-HTTP,GATEWAY-GRPC,GATEWAY-TLS,GATEWAY-TCP,GATEWAY-UDP",
        "-cleanup-base-resources=false",
        // The suite writes no report without these.
        "-organization=scalws",
        "-project=scalws",
        "-url=https://example.com/scalws",
        "-contact=scalws",
    ];
    let mut flags = Vec::from(fixed.map(str::to_owned));
    flags.extend([
        format!("-version={}", version.trim()),
        format!("-report-output={}", report.display()),
        format!("-gateway-class={CLASS}"),
        format!("-usable-address={USABLE_ADDRESS}"),
        format!("-unusable-address={UNUSABLE_ADDRESS}"),
    ]);
    flags.extend(options.only.iter().map(|only| format!("-test.run=TestConformance/({only})")));
    flags.extend(options.timeout.map(|seconds| {
        let overrides: String = TIMEOUTS.split(' ').map(|name| format!("{name}:{seconds};")).collect();
        // This one also covers starting the pods.
        format!("-timeout-config-overrides={overrides}NamespacesMustBeReady:{}", u32::from(seconds) + 60)
    }));
    flags.extend_from_slice(&options.flags);
    Ok(flags)
}

/// Runs the suite, printing the result of each test and then the counts of each profile.
fn test(options: &Options, cluster: &Cluster, suite: &Path, output: &Path) -> Result<()> {
    let report = output.join("report.yaml");
    File::create(&report)?;
    let mut log = File::create(output.join("suite.log"))?;
    let mut command = cluster.command(suite.join(suite::SUITE), &[]);
    command.args(flags(options, &report)?).stdout(Stdio::piped());
    eprintln!("starting the suite and its backends");
    let mut child = command.spawn().context("starting the suite")?;
    let mut passed = 0;
    let mut failed = Vec::new();
    for line in BufReader::new(child.stdout.take().context("the suite has no output")?).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        writeln!(log, "{}", line.trim_start_matches('\u{16}'))?;
        let Some((outcome, name, duration)) = results::outcome(&line) else { continue };
        // The Mesh tests are for service meshes. Any other is skipped only if the class does not claim its features.
        if name.starts_with("Mesh") {
            continue;
        }
        eprintln!("{outcome} {name} {duration}");
        if let Ok(duration) = humantime::parse_duration(duration.trim_matches(['(', ')'])) {
            slowest_tests::record(format!("conformance {name}"), duration);
        }
        passed += usize::from(outcome == "PASS");
        failed.extend((outcome != "PASS").then(|| name.to_owned()));
    }
    let status = child.wait()?;
    eprintln!("\n{}{passed} tests passed, {} did not", results::summary(&fs::read_to_string(report)?), failed.len());
    ensure!(failed.is_empty(), "failed or skipped: {}", failed.join(", "));
    ensure!(status.success(), "the suite failed outside a test ({status}); see suite.log");
    ensure!(passed > 0, "no test ran");
    Ok(())
}
