//! The command line: every command, its options, examples and exit codes.

mod asking;
mod explain;
mod migrate;
pub mod reference;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};

pub use asking::{
    AgentsArguments, CheckArguments, DumpArguments, Format, Namespaces, StatusArguments, TargetArguments,
    WaitArguments, WhyArguments,
};
pub use explain::ExplainArguments;
pub use migrate::MigrateArguments;

/// Everything that can be typed.
#[derive(Debug, Parser)]
#[command(
    name = "scalwsctl",
    version,
    about = "See what is live and why not, in a cluster or in a folder of manifests that is served here",
    after_help = "\
Start here:
  scalwsctl check                      is the installation in the cluster well?
  scalwsctl why ingress/web -n shop    is this live, and where not?
  scalwsctl explain shop.example/cart  what answers this request, and why?
  scalwsctl up examples/shop --echo    serve a folder, without a cluster

Exit codes: 0 done, 1 failed or the answer is no, 2 wrong arguments or it is not clear whom to ask, 3 a held world waits for \
`scalwsctl confirm`, 4 `why`, `explain`, `check` or `migrate` cannot tell."
)]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Serve the manifests in DIR: one controller, N proxies, everything on this machine.
    #[command(
        after_help = "DIR is watched: edit, add or delete a file and it is live at once. YAML and JSON, several documents a file, sub-folders.\nStop with Ctrl-C or SIGTERM; everything that was started ends too.\n\nExamples:\n  scalwsctl up examples/shop --echo\n  scalwsctl up manifests/ --http 80 --https 443 --state /run/scalws-demo --replicas 3\n\nExit codes: 0 stopped as asked, 1 could not start (a taken port, a missing DIR, another `up` on STATEDIR)."
    )]
    Up(UpArguments),
    /// Show fleets, agents and objects: what is live, what is not, and why.
    #[command(after_help = "\
Examples:
  scalwsctl status
  scalwsctl status --context prod -n shop -o wide
  scalwsctl status --state STATEDIR -o json | jq '.objects[] | select(.events != [])'

Exit codes: 0 shown, 1 no controller answers.")]
    Status(StatusArguments),
    /// Wait until all that is in the API (or in DIR) now is live on every proxy, or refused for good.
    #[command(after_help = "\
What is refused or served only in part is named. A change of leader is followed.

Examples:
  kubectl apply -f shop.yaml && scalwsctl wait -n shop --strict
  scalwsctl wait ingress -A --timeout 2m
  cp new.yaml DIR/ && scalwsctl wait --state STATEDIR

Exit codes: 0 nothing is left to wait for (with --strict: and all is live), 1 not so within the timeout (says who lags \
and why), 3 the world is held (says how to confirm).")]
    Wait(WaitArguments),
    /// Say where one object is live and since when, where it is not and why, and what it conflicts with.
    #[command(after_help = "\
Examples:
  scalwsctl why Ingress/shop/web
  scalwsctl why ingress/web -n shop -o wide

Exit codes: 0 all of it is live on every proxy, 1 it is not, or there is no such object, 4 no controller answers, or it \
may not know the newest version.")]
    Why(WhyArguments),
    /// Say what answers a request: listener, certificate, host, route, policies and endpoints, each with its object.
    #[command(after_help = "\
No request is sent. What only a proxy can know (passwords, client certificates, limits) is told as a condition, and weights \
as shares. The scheme chooses the listener; with --dir those of the default fleet are on 80 and 443.

Examples:
  scalwsctl explain https://shop.example.com/cart
  scalwsctl explain shop.example.com/admin --client-ip 10.0.0.7 -H 'Cookie: canary=always'
  scalwsctl explain https://shop.example.com/api -X POST --dir manifests/ -o json

Exit codes: 0 it reaches a backend, is redirected or is a preflight, 1 the proxy turns it away (or a share of such \
requests), 2 wrong arguments, or it is not clear which fleet is meant, 4 no controller answers, a proxy does not have \
this live, or the objects are in doubt.")]
    Explain(Box<ExplainArguments>),
    /// List the agents of each fleet, the worst first.
    #[command(after_help = "\
APPLIED is the generation that an agent runs, LAG how long that took from publication to verdict, BEHIND the age of the \
oldest change that it has not acknowledged.

Examples:
  scalwsctl agents
  scalwsctl agents --node node-2 -o wide

Exit codes: 0 shown, 1 no controller answers, or there is no such fleet or no proxy on that node.")]
    Agents(AgentsArguments),
    /// Watch lag and agents in the terminal.
    #[command(after_help = "\
It asks every second and follows a change of leader. Arrows choose an agent, q ends it.

Examples:
  scalwsctl top
  scalwsctl top --state STATEDIR

Exit codes: 0 ended as asked, 1 no terminal, or no controller answers at the start.")]
    Top(TargetArguments),
    /// Check an installation: RBAC, CRDs, pods, certificates, connectivity, versions.
    #[command(after_help = "\
It changes nothing and needs no controller that runs. Each fault comes with the way out.

Examples:
  scalwsctl check
  scalwsctl check --context prod -o json

Exit codes: 0 it works (maybe with warnings), 1 a check failed, 4 none failed, but some could not be made.")]
    Check(CheckArguments),
    /// Write a support bundle without secrets.
    #[command(after_help = "\
In it are the result of `check`, the status and the metrics of the controllers; of a cluster also the objects, Events and \
logs of the installation. No Secret is read; annotations and values of variables are left out.

Examples:
  scalwsctl dump
  scalwsctl dump incident.tar.gz --context prod

Exit codes: 0 written (missing.txt in it names what could not be had), 1 FILE cannot be written.")]
    Dump(DumpArguments),
    /// Read DIR and say what would be refused or served only in part, without starting anything.
    #[command(
        after_help = "Examples:\n  scalwsctl lint manifests/\n  scalwsctl lint examples/shop --echo -o json\n\nExit codes: 0 nothing would be refused, 1 an object would be refused, or something in the folder is not read."
    )]
    Lint(LintArguments),
    /// Say what of an ingress-nginx will work the same here, what will differ, and what will be refused.
    #[command(after_help = "\
It reads Ingresses, what they refer to, and the ConfigMap and flags of ingress-nginx, and changes nothing. Secrets and \
snippets are never printed. The whole way: docs/guides/migrate-from-ingress-nginx.md.

Examples:
  scalwsctl migrate examples/ingress-nginx
  scalwsctl migrate --cluster --print-values > values.yaml
  scalwsctl migrate --cluster --values values.yaml -n shop
  scalwsctl migrate manifests/ -o json | jq '.objects[] | select(.verdict == \"refused\")'

Exit codes: 0 nothing is refused, 1 an Ingress or a setting is (with --strict: or differs), 2 it is not clear which \
installation is meant, 4 something could not be read, or no Ingress was found.")]
    Migrate(MigrateArguments),
    /// Publish a world that is held because it shrank by too much at once.
    #[command(
        after_help = "Examples:\n  scalwsctl confirm --context prod\n  scalwsctl confirm --state STATEDIR\n  scalwsctl confirm --socket /run/scalws/controller.sock\n\nExit codes: 0 published (or nothing was held), 1 no controller answers."
    )]
    Confirm(TargetArguments),
    /// Manage the CA that controller replicas share outside a cluster.
    #[command(
        subcommand,
        after_help = "Example:\n  scalwsctl ca init /etc/scalws/ca\n\nExit codes: 0 success, 1 failure."
    )]
    Ca(CaCommand),
    /// Print a token with which the agent of one pod enrolls at any controller of this CA.
    #[command(
        after_help = "A token can be used until its time is over, as often as an agent starts or renews its certificate (at half of 24 hours). Whoever has it gets a certificate of that pod: hand it over as a secret. The agent reads its file anew each time, so replace it before it ends.\n\nExamples:\n  scalwsctl join-token --ca-dir /etc/scalws/ca --pod replica-0 > replica-0.token\n  scalwsctl join-token --ca-dir DIR --pod edge-1 --uid 7d1f0c52 --fleet scalws/edge --valid 30d\n\nExit codes: 0 printed, 1 the CA cannot be read, or a name cannot be one."
    )]
    JoinToken(JoinTokenArguments),
    /// Print the definition of ProxyFleet (CustomResourceDefinition) as YAML, as this version reads it.
    #[command(
        after_help = "Examples:\n  scalwsctl crds | kubectl apply --server-side --filename -\n\nExit codes: 0 printed, 1 it cannot be written."
    )]
    Crds,
    /// Print the script with which a shell completes commands and flags.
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

/// `scalwsctl up`.
#[derive(Debug, Args)]
pub struct UpArguments {
    /// The folder with the manifests.
    #[arg(value_name = "DIR")]
    pub manifests: PathBuf,
    /// The port for plain HTTP, on all addresses; 0 lets the system choose (see up.json in STATEDIR).
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    pub http: u16,
    /// The port for HTTPS, on all addresses; 0 as above.
    #[arg(long, value_name = "PORT", default_value_t = 8443)]
    pub https: u16,
    /// The state directory: a lock, the epoch and readable statuses, never a key. Made if it is missing.
    #[arg(long, value_name = "STATEDIR", default_value = crate::state::DEFAULT)]
    pub state: PathBuf,
    /// How many proxies serve the same ports, 1 to 64.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub replicas: u16,
    /// Start an echo server behind every loopback endpoint of DIR. Only then may loopback endpoints get traffic.
    #[arg(long)]
    pub echo: bool,
    /// Publish an empty DIR even though the proxies still serve something.
    #[arg(long)]
    pub allow_empty: bool,
    /// Let other namespaces add paths to a host. Its certificates, TLS mode and regex mode stay its owner's.
    #[arg(long)]
    pub cross_namespace_paths: bool,
    /// Serve a web page of the status on this port of 127.0.0.1, for every user of this machine to read.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub status_page: Option<u16>,
    /// How the log on stderr is written.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log: LogFormat,
}

/// How a log is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    Text,
    /// One JSON object a line.
    Json,
}

/// `scalwsctl lint`.
#[derive(Debug, Args)]
pub struct LintArguments {
    /// The folder with the manifests.
    #[arg(value_name = "DIR")]
    pub manifests: PathBuf,
    /// Loopback endpoints get traffic, as with `up --echo`.
    #[arg(long)]
    pub echo: bool,
    /// Let other namespaces add paths to a host. Its certificates, TLS mode and regex mode stay its owner's.
    #[arg(long)]
    pub cross_namespace_paths: bool,
    /// A table for people, or a document for programs.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    pub output: Format,
}

/// `scalwsctl ca`.
#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Create a CA: DIR/ca.crt and DIR/ca.key.
    #[command(
        after_help = "Every controller replica reads both files (--ca-dir DIR); agents get only ca.crt (--ca-file). The key has mode 0600 and is never overwritten.\n\nExample:\n  scalwsctl ca init /etc/scalws/ca\n\nExit codes: 0 created, 1 a CA already exists or DIR is not writable."
    )]
    Init(CaInitArguments),
}

/// `scalwsctl ca init`.
#[derive(Debug, Args)]
pub struct CaInitArguments {
    /// The folder, made if it is missing.
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
    /// How long the CA is valid: a number with `h` or `d`.
    #[arg(long, value_name = "TIME", default_value = "3650d", value_parser = validity)]
    pub valid: Duration,
}

/// `scalwsctl join-token`.
#[derive(Debug, Args)]
pub struct JoinTokenArguments {
    /// The folder with the CA's ca.crt and ca.key.
    #[arg(long, value_name = "DIR")]
    pub ca_dir: PathBuf,
    /// The pod's name, for people.
    #[arg(long, value_name = "NAME")]
    pub pod: String,
    /// The pod's UID, which tells agents apart [default: the pod's name].
    #[arg(long, value_name = "UID")]
    pub uid: Option<String>,
    /// The fleet that the pod belongs to.
    #[arg(long, value_name = "NS/NAME", default_value = "scalws/default", value_parser = fleet)]
    pub fleet: (String, String),
    /// How long the token can be used: a number with `s`, `m`, `h` or `d`.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = validity)]
    pub valid: Duration,
}

/// Reads `1500ms`, `30s`, `2m`, or a plain number of seconds.
fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().map_err(|_| format!("{text:?} is not a time; write 30s, 500ms or 2m"))?;
    let milliseconds = match unit {
        "ms" => Some(number),
        "s" | "" => number.checked_mul(1000),
        "m" => number.checked_mul(60_000),
        _ => return Err(format!("{text:?} has no unit that is known here; write 30s, 500ms or 2m")),
    };
    milliseconds
        .filter(|ms| *ms <= 24 * 3_600_000)
        .map(Duration::from_millis)
        .ok_or_else(|| format!("{text:?} is too long; at most 24 hours"))
}

/// Reads `90s`, `15m`, `24h` or `30d`; ten years at most, and more than nothing.
fn validity(text: &str) -> Result<Duration, String> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" => 24 * 3_600,
        _ => return Err(format!("{text:?} is not a time; write 90s, 15m, 24h or 30d")),
    };
    let number: u64 = number.parse().map_err(|_| format!("{text:?} is not a time; write 90s, 15m, 24h or 30d"))?;
    number
        .checked_mul(seconds)
        .filter(|seconds| (1..=3_650 * 24 * 3_600).contains(seconds))
        .map(Duration::from_secs)
        .ok_or_else(|| format!("{text:?} is out of range; from 1s to 3650d"))
}

/// Reads `namespace/name`.
fn fleet(text: &str) -> Result<(String, String), String> {
    match text.split_once('/') {
        Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() && !name.contains('/') => {
            Ok((namespace.to_owned(), name.to_owned()))
        }
        _ => Err(format!("{text:?} is not a fleet; write NAMESPACE/NAME, such as scalws/default")),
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
        assert_eq!(duration("7"), Ok(Duration::from_secs(7)));
        for bad in ["", "s", "-1s", "1h", "1.5s", "99999999999999999999s", "18446744073709551615m"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn validities_and_fleets_are_read_or_refused_with_the_way_out() {
        assert_eq!(validity("24h"), Ok(Duration::from_secs(86_400)));
        assert_eq!(validity("3650d"), Ok(Duration::from_secs(3_650 * 86_400)));
        for bad in ["", "0s", "5", "h", "-1h", "3651d", "99999999999999999999d", "1w"] {
            assert!(validity(bad).is_err(), "{bad}");
        }
        assert_eq!(fleet("a/b"), Ok(("a".to_owned(), "b".to_owned())));
        for bad in ["", "a", "/", "a/", "/b", "a/b/c"] {
            assert!(fleet(bad).unwrap_err().contains("NAMESPACE/NAME"), "{bad}");
        }
    }

    #[test]
    fn the_fixed_interface_is_understood() {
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
