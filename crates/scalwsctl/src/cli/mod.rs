//! Defines the command line, including examples and exit codes.

mod acme;
mod explain;
mod migrate;
mod query;
pub mod reference;
mod traffic;
mod verify;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};

pub use acme::{ACME_NAMESPACE, AcmeArguments};
pub use explain::ExplainArguments;
pub use migrate::{MigrateArguments, TargetApi};
pub use query::{
    AgentsArguments, CheckArguments, DiffArguments, DumpArguments, Format, HistoryArguments, HostsArguments,
    Namespaces, PromoteArguments, RoutesArguments, StatusArguments, TargetArguments, WaitArguments, WhyArguments,
};
pub use traffic::{FilterArguments, LineFormat, TailArguments, TopArguments};
pub use verify::{Address, MigrateCommand, MigrateSubcommand, Scheme, VerifyArguments};

/// The parsed command line.
#[derive(Debug, Parser)]
#[command(
    name = "scalwsctl",
    version,
    about = "Inspect and troubleshoot ScalWS in a cluster, or run it locally from a manifest directory",
    after_help = "Start here:
  scalwsctl check                      check the installation in a cluster
  scalwsctl why ingress/web -n shop    show where an object is live, and why its requests fail
  scalwsctl tail -n shop --errors      stream the failed requests of a namespace
  scalwsctl explain shop.example/cart  show how a request is routed
  scalwsctl up examples/shop --echo    serve a directory without a cluster

Application teams can run wait, why, tail, top OBJECT, explain, history and routes for their namespace.
With a link named kubectl-scalws on the PATH, this is also `kubectl scalws`.

Exit codes: 0 success, 1 failure or negative result, 2 invalid arguments or ambiguous target,
3 updates are paused until `scalwsctl confirm`, 4 `why`, `explain`, `check`, `lint --cluster` or `migrate` was inconclusive."
)]
pub struct Arguments {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Serve the manifests in DIR with a local controller and proxies.
    #[command(
        after_help = "DIR is watched recursively for YAML and JSON files, and changes apply immediately.\nCtrl-C or \
             SIGTERM stops all processes.\n\nExamples:\n  scalwsctl up examples/shop --echo\n  scalwsctl up manifests/ --http 80 --https 443 --state /run/scalws-demo --replicas 3\n  scalwsctl up manifests/ --http 80 --https 443 --acme-accept-terms \\\n    --acme-directory https://acme-staging-v02.api.letsencrypt.org/directory\n\nExit codes: 0 stopped by a signal, 1 failed to start (port in use, DIR missing, STATEDIR locked, invalid ACME settings)."
    )]
    Up(UpArguments),
    /// Show the status of fleets, agents and objects.
    #[command(after_help = "\
Examples:
  scalwsctl status
  scalwsctl status --context prod -n shop -o wide
  scalwsctl status --state STATEDIR -o json | jq '.objects[] | select(.events != [])'

Exit codes: 0 success, 1 the controller is unreachable.")]
    Status(StatusArguments),
    /// Wait until every current object is live on all proxies or permanently refused.
    #[command(after_help = "Lists refused and partially served objects. Reconnects if the leader changes.

Examples:
  kubectl apply -f shop.yaml && scalwsctl wait -n shop --strict
  scalwsctl wait ingress/web -n shop --strict
  scalwsctl wait ingress -A --timeout 2m
  cp new.yaml DIR/ && scalwsctl wait --state STATEDIR

Exit codes: 0 nothing is pending (with --strict: and everything is live),
1 timed out (lists lagging agents), --strict failed, a fleet's settings were rolled back
or rejected, or the named object is missing or not ours,
3 a deletion awaits `scalwsctl confirm`.")]
    Wait(WaitArguments),
    /// Show where an object is live, the reason wherever it is not, and why its requests failed.
    #[command(after_help = "\
For an Ingress, an HTTPRoute, a GRPCRoute or a namespace, lists the failed and slow requests of the last 10 minutes by \
reason and backend pod, and the ejected pods. The status `retried` is a failed attempt that the client did not see.

Examples:
  scalwsctl why Ingress/shop/web
  scalwsctl why ingress/web -n shop -o wide
  scalwsctl why namespace/shop

Exit codes: 0 fully live on every proxy, or a namespace, even if requests failed, 1 not live or not found,
4 the controller is unreachable or its view may be stale.")]
    Why(WhyArguments),
    /// Stream the requests of an Ingress, a route or a namespace from all proxies.
    #[command(after_help = "\
Shows the requests that end after it has started, with times in UTC, and never a header, query or body. The lines of \
different proxies can be out of order. Reconnects if the leader changes, and says on standard error when proxies or \
requests are missing. Ctrl-C ends it.

Examples:
  scalwsctl tail -n shop
  scalwsctl tail ingress/web -n shop --status 5xx,429 --path /api
  scalwsctl tail namespace/shop --min-duration 500ms --for 1m -o json

Exit codes: 0 ended by --limit, --for or a closed pipe, 1 the object is not found, or the controller is unreachable \
at startup or refuses the watch.")]
    Tail(Box<TailArguments>),
    /// Show the listener, certificate, host, route, policies and endpoints that handle a request.
    #[command(
        after_help = "No request is sent. Checks made at request time (passwords, client certificates, limits) appear \
             as conditions, \
and weights as percentages. The scheme selects the listener; with --dir the default fleet uses ports 80 and 443.

Examples:
  scalwsctl explain https://shop.example.com/cart
  scalwsctl explain shop.example.com/admin --client-ip 10.0.0.7 -H 'Cookie: canary=always'
  scalwsctl explain https://shop.example.com/api -X POST --dir manifests/ -o json

Exit codes: 0 forwarded, redirected or a CORS preflight, 1 the proxy rejects some or all such requests, \
2 invalid arguments or ambiguous fleet, \
4 the controller is unreachable, the configuration is not live on every proxy, or it may be stale."
    )]
    Explain(Box<ExplainArguments>),
    /// List the routes with their backends, ready endpoints and policies, and since when they are live.
    #[command(after_help = "Examples:
  scalwsctl routes -n shop
  scalwsctl routes shop.example.com -o json

Exit codes: 0 success, 1 the controller is unreachable.")]
    Routes(RoutesArguments),
    /// Show what changed, when, by which field manager, and when it was live.
    #[command(
        after_help = "Each controller replica keeps the latest 2,000 changes in memory. This is not an audit log.
Endpoint changes are not listed, and the values of Secrets, headers and settings are never shown.

Examples:
  scalwsctl history
  scalwsctl history --host shop.example.com
  scalwsctl history ingress/web -n shop -o json

Exit codes: 0 success, 1 the controller is unreachable."
    )]
    History(HistoryArguments),
    /// Show what manifests would change in the running fleets, without applying them.
    #[command(after_help = "Lists added, removed and redirected hosts and routes, lost protections, and conflicts.
Each object replaces the one with its name, and other kinds than the controller's are ignored.
The manifests, including Secrets, are sent to the controller.

Examples:
  scalwsctl diff -f shop.yaml -n shop
  helm template shop charts/shop | scalwsctl diff -f - -n shop
  scalwsctl diff -f manifests/ -o json | jq '.effects[] | select(.kind == \"protection_lost\")'

Exit codes, as for `kubectl diff`: 0 no differences, 1 differences, above 1 an error.")]
    Diff(DiffArguments),
    /// Manage the staged rollout of a fleet's settings.
    #[command(subcommand, after_help = "Example:\n  scalwsctl rollout promote\n\nExit codes: 0 success, 1 failure.")]
    Rollout(RolloutCommand),
    /// List the agents of each fleet, unhealthy ones first.
    #[command(after_help = "APPLIED is the agent's active generation, LAG the time from its oldest change to the ACK,
and BEHIND the age of the oldest unacknowledged change.

Examples:
  scalwsctl agents
  scalwsctl agents --node node-2 -o wide

Exit codes: 0 success, 1 the controller is unreachable, or no fleet or node matches.")]
    Agents(AgentsArguments),
    /// List each host with the namespace that owns it and the claims that wait for it.
    #[command(after_help = "A Gateway with its own fleet has no owners, so its hosts are not listed.

Examples:
  scalwsctl hosts
  scalwsctl hosts -n shop -o wide
  scalwsctl hosts --pin

Exit codes: 0 success, 1 the controller is unreachable, or no fleet matches.")]
    Hosts(HostsArguments),
    /// Monitor agents and push lag, or the requests, errors and latency of each backend pod of an object.
    #[command(after_help = "\
Refreshes every second and reconnects if the leader changes. Arrow keys select an agent or scroll; q quits.

With OBJECT or -n, the pods with the most errors come first, then the slowest. Latency is the time until the response \
head, and its percentiles are estimates that are at most a fifth too high. A retried attempt counts as an error. The \
row `(none)` has the requests that reached no pod. Without a terminal, it prints one table at the end of --window.

Examples:
  scalwsctl top
  scalwsctl top --state STATEDIR
  scalwsctl top ingress/web -n shop
  scalwsctl top -n shop --window 5s -o json

Exit codes: 0 quit or printed, 1 no terminal for the agents, the object is not found, or the controller is \
unreachable at startup.")]
    Top(TopArguments),
    /// Check an installation: RBAC, CRDs, pods, certificates, connectivity, versions, failing requests.
    #[command(after_help = "Read-only, and works without a running controller. Suggests a fix for each problem.
The objects whose requests fail most are warnings, so the backend of one team cannot fail the check.

Examples:
  scalwsctl check
  scalwsctl check --context prod -o json

Exit codes: 0 passed, possibly with warnings, 1 a check failed, 4 none failed, but some could not run.")]
    Check(CheckArguments),
    /// Write a support bundle without secrets.
    #[command(after_help = "Contains the `check` result and the controller status and metrics; in a cluster also the \
             installation's objects,
Events and logs. Secrets are not read. Annotations and environment variable values are redacted.

Examples:
  scalwsctl dump
  scalwsctl dump incident.tar.gz --context prod

Exit codes: 0 written (missing.txt lists what could not be collected), 1 failed to write FILE.")]
    Dump(DumpArguments),
    /// Report objects that would be refused, partially served, or served without their access control.
    #[command(
        after_help = "Templates, patches and objects with variables are not checked. The report has the commands that render them.

Before an upgrade, run --cluster with the scalwsctl of the new version. It translates the objects of the cluster as that \
version would, with the flags of the installed controller and the stored owners of hosts. It skips the objects of other \
controllers, and only reads. It needs the right to list every kind that the controller watches, including Secrets, \
whose data it never prints.

Examples:
  scalwsctl lint --cluster --context prod
  scalwsctl lint manifests/
  scalwsctl lint ingress.yaml policies/ -o wide
  kustomize build overlays/production | scalwsctl lint - --strict
  helm template shop charts/shop | scalwsctl lint - --ingress-class nginx
  scalwsctl lint . --gateway-class envoy
  scalwsctl lint examples/shop --echo --strict -o json

Exit codes: 0 no errors, 1 an object would be refused or can only return errors, a policy of another gateway would be \
lost, a manifest is invalid or unreadable, or --strict failed, 4 --cluster could not read everything, or found no \
installation. A backend Service that does not exist is only a warning."
    )]
    Lint(LintArguments),
    /// Report what would work the same, differ or be refused after migrating from ingress-nginx.
    #[command(
        after_help = "Reads Ingresses, the objects they reference, and the ingress-nginx ConfigMap and flags. Never \
             changes the cluster.
Secrets are never printed, and of snippets at most an invalid value. See docs/guides/migrate-from-ingress-nginx.md.

Examples:
  scalwsctl migrate examples/ingress-nginx
  helm template shop charts/shop | scalwsctl migrate -
  kustomize build overlays/production | scalwsctl migrate - ingress-nginx/ -o wide
  scalwsctl migrate --cluster --write out
  scalwsctl migrate --cluster --values values.yaml -n shop
  scalwsctl migrate manifests/ -o json | jq '.objects[] | select(.result == \"refused\")'

Exit codes: 0 nothing is refused, 1 an Ingress or setting is refused or needs a decision (with --strict: or differs),
2 several installations match, 4 some input was unreadable or must be rendered first, or no Ingress was found."
    )]
    Migrate(MigrateCommand),
    /// Approve what has paused updates: a mass deletion, a deleted class or CRD, or a broken manifest file.
    #[command(after_help = "Examples:\n  scalwsctl confirm --context prod\n  scalwsctl confirm --state STATEDIR\n  \
             scalwsctl confirm --socket /run/scalws/controller.sock\n\nExit codes: 0 published (or nothing was paused), 1 the controller is unreachable.")]
    Confirm(TargetArguments),
    /// Manage the CA that controller replicas share outside a cluster.
    #[command(
        subcommand,
        after_help = "Example:\n  scalwsctl ca init /etc/scalws/ca\n\nExit codes: 0 success, 1 failure."
    )]
    Ca(CaCommand),
    /// Print a token that enrolls one agent with any controller that uses this CA.
    #[command(after_help = "The token is reusable until it expires; the agent presents it at startup and at each \
             certificate renewal (every 12 hours). Keep it secret: it grants a certificate for the pod. The agent rereads the token file each time, so replace it before it expires.\n\nExamples:\n  scalwsctl join-token --ca-dir /etc/scalws/ca --pod proxy-0 > proxy-0.token\n  scalwsctl join-token --ca-dir DIR --pod edge-1 --uid 7d1f0c52 --fleet scalws/edge --valid 30d\n\nExit codes: 0 printed, 1 the CA is unreadable, or a name is invalid.")]
    JoinToken(JoinTokenArguments),
    /// Print the CustomResourceDefinitions of this release as YAML.
    #[command(after_help = "Examples:\n  scalwsctl crds | kubectl apply --server-side --filename -\n\nExit codes: 0 \
             printed, 1 serialization failed.")]
    Crds,
    /// Print a shell completion script.
    #[command(after_help = "\
Examples:
  source <(scalwsctl completion bash)
  scalwsctl completion fish > ~/.config/fish/completions/scalwsctl.fish

Exit codes: 0 printed.")]
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print the version.
    Version,
}

/// Arguments of `scalwsctl up`.
#[derive(Debug, Args)]
pub struct UpArguments {
    /// Manifest directory.
    #[arg(value_name = "DIR")]
    pub manifests: PathBuf,
    /// HTTP port, bound on all addresses; 0 picks a free port and records it in STATEDIR/up.json.
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    pub http: u16,
    /// HTTPS port, bound on all addresses; 0 picks a free port.
    #[arg(long, value_name = "PORT", default_value_t = 8443)]
    pub https: u16,
    /// Directory for the lock, epoch and status files; created if missing. Never contains keys.
    #[arg(long, value_name = "STATEDIR", default_value = crate::state::DEFAULT)]
    pub state: PathBuf,
    /// Number of proxies sharing the ports, 1 to 64.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub replicas: u16,
    /// Allow loopback endpoints and start an echo server on each.
    #[arg(long)]
    pub echo: bool,
    /// Publish an empty DIR even if the proxies still have configuration.
    #[arg(long)]
    pub allow_empty: bool,
    /// Allow other namespaces to add paths to a host. The owner still controls certificates, TLS mode and regex mode.
    #[arg(long)]
    pub cross_namespace_paths: bool,
    /// Serve the status page on this port of 127.0.0.1. The page is unauthenticated.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub status_page: Option<u16>,
    /// Print the full log instead of only warnings, errors and ACME progress. A filter in SCALWS_LOG takes precedence.
    #[arg(short, long)]
    pub verbose: bool,
    /// Format of the log on stderr.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log: LogFormat,
    /// Automatic certificates.
    #[command(flatten)]
    pub acme: AcmeArguments,
}

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable lines.
    Text,
    /// One JSON object per line.
    Json,
}

/// Arguments of `scalwsctl lint`.
#[derive(Debug, Default, Args)]
pub struct LintArguments {
    /// Files and directories, or - for standard input.
    #[arg(value_name = "PATH", required_unless_present = "cluster")]
    pub manifests: Vec<PathBuf>,
    /// Check the objects of the installation in a cluster, as this version would serve them.
    #[arg(long, conflicts_with_all = ["manifests", "echo", "cross_namespace_paths", "acme", "ingress_class", "gateway_class"])]
    pub cluster: bool,
    /// Path to the kubeconfig [default: KUBECONFIG, ~/.kube/config, or the pod's service account].
    #[arg(long, value_name = "FILE", conflicts_with = "manifests")]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context [default: the current context].
    #[arg(long, value_name = "NAME", conflicts_with = "manifests")]
    pub context: Option<String>,
    /// Namespace of the controller [default: discovered].
    #[arg(long, value_name = "NS", conflicts_with = "manifests", value_parser = reference::name)]
    pub controller_namespace: Option<String>,
    /// Allow loopback endpoints, as `up --echo` does.
    #[arg(long)]
    pub echo: bool,
    /// Allow other namespaces to add paths to a host. The owner still controls certificates, TLS mode and regex mode.
    #[arg(long)]
    pub cross_namespace_paths: bool,
    /// Assume that the controller orders certificates with ACME and has none yet.
    #[arg(long)]
    pub acme: bool,
    /// Check Ingresses of this class too, even if it is another controller's. The chart names its class after the release.
    #[arg(long, value_name = "NAME", default_value = "scalws")]
    pub ingress_class: Vec<String>,
    /// Check Gateways of this class and their routes too, even if it is another controller's.
    #[arg(long, value_name = "NAME")]
    pub gateway_class: Vec<String>,
    /// Also fail on warnings, if an Ingress, route or policy was not checked, or if nothing was.
    #[arg(long)]
    pub strict: bool,
    /// Output format; `wide` lists every finding and object.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    pub output: Format,
}

/// `scalwsctl rollout`.
#[derive(Debug, Subcommand)]
pub enum RolloutCommand {
    /// Release the settings that are being tried, or were rolled back, to all proxies now.
    #[command(
        after_help = "To promote a change in the same commit, give the ProxyFleet's annotation scalws.io/promote a new value.

Examples:
  scalwsctl rollout promote
  scalwsctl rollout promote --fleet scalws-system/scalws

Exit codes: 0 promoted, or there was nothing to promote, 1 the settings are invalid or the controller is unreachable,
2 several fleets match."
    )]
    Promote(PromoteArguments),
}

/// `scalwsctl ca`.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Create a CA: DIR/ca.crt and DIR/ca.key.
    #[command(
        after_help = "Every controller replica reads both files (--ca-dir DIR); agents get only ca.crt (--ca-file). \
             The key has mode 0600 and is never overwritten.\n\nExample:\n  scalwsctl ca init /etc/scalws/ca\n\nExit codes: 0 created, 1 a CA already exists or DIR is not writable."
    )]
    Init(CaInitArguments),
}

/// Arguments of `scalwsctl ca init`.
#[derive(Debug, Args)]
pub struct CaInitArguments {
    /// Output directory; created if missing.
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// CA lifetime, such as `365d`.
    #[arg(long, value_name = "TIME", default_value = "3650d", value_parser = lifetime)]
    pub valid: Duration,
}

/// Arguments of `scalwsctl join-token`.
#[derive(Debug, Args)]
pub struct JoinTokenArguments {
    /// Directory containing ca.crt and ca.key.
    #[arg(long, value_name = "DIR")]
    pub ca_dir: PathBuf,
    /// Pod name, for display.
    #[arg(long, value_name = "NAME")]
    pub pod: String,
    /// Pod UID, which identifies the agent [default: the pod name].
    #[arg(long, value_name = "UID")]
    pub uid: Option<String>,
    /// The fleet that the pod belongs to.
    #[arg(long, value_name = "NS/NAME", default_value = "scalws/default", value_parser = fleet)]
    pub fleet: String,
    /// Token lifetime, such as `15m` or `30d`.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = lifetime)]
    pub valid: Duration,
}

/// Parses a timeout of up to 24 hours. A bare number is in seconds.
fn duration(text: &str) -> Result<Duration, String> {
    let parsed = text.parse().map(Duration::from_secs).or_else(|_| humantime::parse_duration(text));
    let valid = parsed.ok().filter(|time| *time <= Duration::from_hours(24));
    valid.ok_or_else(|| "expected a duration of at most 24h, such as 500ms, 30s or 1m30s".to_owned())
}

/// Parses a lifetime from one second to ten years.
fn lifetime(text: &str) -> Result<Duration, String> {
    let valid = humantime::parse_duration(text).ok().filter(|time| (1..=3_650 * 86_400).contains(&time.as_secs()));
    valid.ok_or_else(|| "expected a duration from 1s to 3650d, such as 15m, 24h or 30d".to_owned())
}

/// Checks for the form `namespace/name`.
fn fleet(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() && !name.contains('/') => {
            Ok(text.to_owned())
        }
        _ => Err("expected NAMESPACE/NAME, such as scalws/default".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn times_have_units() {
        assert_eq!(duration("30s"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(duration("1h1m30s"), Ok(Duration::from_secs(3_690)));
        assert_eq!(duration("7"), Ok(Duration::from_secs(7)));
        for bad in ["", "s", "-1s", "25h", "1x", "99999999999999999999s", "18446744073709551615m"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn lifetimes_and_fleet_names_are_validated() {
        assert_eq!(lifetime("24h"), Ok(Duration::from_secs(86_400)));
        assert_eq!(lifetime("3650d"), Ok(Duration::from_secs(3_650 * 86_400)));
        for bad in ["", "0s", "5", "h", "-1h", "3651d", "99999999999999999999d", "1x"] {
            assert!(lifetime(bad).is_err(), "{bad}");
        }
        assert_eq!(fleet("a/b"), Ok("a/b".to_owned()));
        for bad in ["", "a", "/", "a/", "/b", "a/b/c"] {
            assert!(fleet(bad).unwrap_err().contains("NAMESPACE/NAME"), "{bad}");
        }
    }

    #[test]
    fn the_case_runner_flags_are_accepted() {
        let line = "scalwsctl up d --http 80 --https 443 --state s --replicas 3 --echo --allow-empty";
        let Command::Up(up) = Arguments::try_parse_from(line.split(' ')).unwrap().command else { panic!("not up") };
        assert_eq!((up.http, up.https, up.replicas, up.echo, up.allow_empty), (80, 443, 3, true, true));
        let line = "scalwsctl status --state s -o json";
        let Command::Status(status) = Arguments::try_parse_from(line.split(' ')).unwrap().command else {
            panic!("not status")
        };
        assert_eq!(status.output, Format::Json);
    }
}
