//! Defines the command line.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, Args, Parser, Subcommand, ValueEnum};
use http::{HeaderName, header};
use redis::ConnectionInfo;

use crate::policy::StoreSettings;
use crate::telemetry::access_log::{Destination, FIELDS};
use crate::telemetry::route_metrics::RouteMetrics;
use crate::upstream::member_sets::Members;

/// The ScalWS proxy.
///
/// In a pod or under `scalwsctl up`, it is started with `run` and configured by its agent. With --config, it runs
/// standalone.
#[derive(Debug, Parser)]
#[command(name = "scalwsd", version, args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
pub(super) struct Cli {
    /// Run standalone with this scalws.yaml. SIGHUP or POST /v1/reload reloads the file.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub common: Common,
    #[command(subcommand)]
    pub command: Option<Command>,
}

const EXAMPLES: &str = "Examples:
  scalwsd --config scalws.yaml --access-log stdout
  scalwsd check scalws.yaml
  scalwsd run --volume /run/scalws --admin /run/scalws/admin.sock
  curl --unix-socket /run/scalws/admin.sock http://scalwsd/v1/config";

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Serve the configuration that the agent writes to a volume.
    Run(Run),
    /// Load a configuration without opening sockets and report the resources that are not live.
    ///
    /// Exits with 0 if everything is live, 1 if a resource is not, and 2 if the whole configuration is rejected.
    Check(Check),
    /// The worker process that `run` starts.
    #[command(hide = true)]
    Worker(Run),
}

/// Options shared by standalone mode and `run`.
#[derive(Clone, Debug, Args)]
pub(super) struct Common {
    /// Unix socket for the admin API.
    #[arg(long, value_name = "SOCK")]
    pub admin: Option<PathBuf>,
    /// How long to wait for open connections at shutdown, and for streams whose route is removed, such as 5s or 1m30s.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = humantime::parse_duration)]
    pub drain_timeout: Duration,
    /// Access log destination: off, stdout or a file. Defaults to stdout, or to off with --supervised.
    #[arg(long, value_name = "off|stdout|PATH", env = "SCALWS_ACCESS_LOG")]
    pub access_log: Option<Destination>,
    /// Comma-separated fields of the JSON access log. Defaults to all; time is always written.
    #[arg(long, value_name = "FIELDS", env = "SCALWS_ACCESS_LOG_FIELDS", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(FIELDS))]
    pub access_log_fields: Vec<String>,
    /// Comma-separated request headers to add to the JSON access log. Those with credentials are refused.
    #[arg(long, value_name = "NAMES", env = "SCALWS_ACCESS_LOG_HEADERS", value_delimiter = ',', value_parser = logged_header)]
    pub access_log_headers: Vec<HeaderName>,
    /// Maximum number of pairs of an object and a backend with their own metrics. Further pairs share an overflow
    /// series.
    #[arg(long, value_name = "N", env = "SCALWS_ROUTE_METRICS_LIMIT", default_value_t = RouteMetrics::DEFAULT_LIMIT)]
    pub route_metrics_limit: u32,
    /// Directory for the unlinked files that hold large request bodies. Defaults to $TMPDIR or /tmp.
    #[arg(long, value_name = "DIR")]
    pub buffer_dir: Option<PathBuf>,
    /// Maximum total size of those files in MiB. One namespace can use up to 9/16 of it.
    #[arg(long, value_name = "MIB", default_value_t = 4096)]
    pub buffer_size_mib: u32,
    /// How long an endpoint may acknowledge no packet before its requests fail, in seconds. Once it is removed from
    /// its Service, the limit is at most 10.
    #[arg(long, value_name = "SECONDS", env = "SCALWS_TCP_TIMEOUT", default_value_t = Members::TCP_TIMEOUT_SECONDS)]
    #[arg(value_parser = clap::value_parser!(u16).range(2..=3600))]
    pub tcp_timeout: u16,
    /// Format of the log on standard error.
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub log: LogFormat,
    /// Allow ExternalName Services to resolve to this machine. For local testing only.
    #[arg(long)]
    pub allow_loopback: bool,
    #[command(flatten)]
    pub rate_limit_store: StoreArgs,
}

/// The options for fleet-wide rate limits.
#[derive(Clone, Debug, Args)]
pub(super) struct StoreArgs {
    /// Valkey or Redis for fleet-wide rate limits: `rediss://[USER@]HOST[:PORT][/DATABASE]`, or `redis://` without TLS.
    #[arg(long, value_name = "URL", env = "SCALWS_RATE_LIMIT_STORE", hide_env_values = true)]
    #[arg(value_parser = StoreUrlParser)]
    rate_limit_store: Option<ConnectionInfo>,
    /// File with the password of that store.
    #[arg(long, value_name = "FILE", env = "SCALWS_RATE_LIMIT_PASSWORD_FILE")]
    rate_limit_password_file: Option<PathBuf>,
    /// File with the CA certificates of that store. Defaults to the system's roots.
    #[arg(long, value_name = "FILE", env = "SCALWS_RATE_LIMIT_CA_FILE")]
    rate_limit_ca_file: Option<PathBuf>,
    /// How long a request waits for that store before the local limit decides alone. At most 1s has an effect.
    #[arg(long, value_name = "DURATION", env = "SCALWS_RATE_LIMIT_TIMEOUT", default_value = "5ms")]
    #[arg(value_parser = humantime::parse_duration)]
    rate_limit_timeout: Duration,
    /// Name of the fleet. Proxies share their counters in the store only if they have the same name.
    #[arg(long, value_name = "NAME", env = "SCALWS_FLEET", default_value = "default")]
    fleet: String,
}

impl StoreArgs {
    /// Returns `None` if there is no store.
    pub(super) fn settings(&self) -> Option<StoreSettings> {
        Some(StoreSettings {
            server: self.rate_limit_store.clone()?,
            password_file: self.rate_limit_password_file.clone(),
            ca_file: self.rate_limit_ca_file.clone(),
            fleet: self.fleet.clone(),
            timeout: self.rate_limit_timeout,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

#[derive(Clone, Debug, Args)]
pub(super) struct Run {
    /// Memory-backed directory shared with the agent.
    #[arg(long, value_name = "DIR")]
    pub volume: PathBuf,
    /// Unix socket of an external socket keeper. Without it, this process owns the listening sockets and supervises a
    /// worker.
    #[arg(long, value_name = "SOCK")]
    pub keeper: Option<PathBuf>,
    /// Serve /healthz, /readyz and /servingz on this TCP port, without authentication. Ignored with --keeper.
    #[arg(long, value_name = "PORT")]
    pub probe_port: Option<u16>,
    /// How long to keep serving after SIGTERM, while /readyz and the /healthz of the traffic ports fail, so that load
    /// balancers can react. Ignored with --keeper.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = humantime::parse_duration)]
    pub drain_delay: Duration,
    /// Exit when the parent process exits or standard input closes, and send heartbeats if that input is a socket.
    #[arg(long)]
    pub supervised: bool,
    /// Name of this proxy's node. Endpoints with a topology hint for it are preferred.
    #[arg(long, value_name = "NAME", env = "SCALWS_NODE", default_value = "", hide_default_value = true)]
    pub node: String,
    /// Zone of this proxy's node. Endpoints with a topology hint for it are preferred.
    #[arg(long, value_name = "NAME", env = "SCALWS_ZONE", default_value = "", hide_default_value = true)]
    pub zone: String,
    /// Use the cluster IPs of Services while the agent does not confirm that their endpoints are current.
    #[arg(long)]
    pub service_fallback: bool,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Clone, Debug, Args)]
pub(super) struct Check {
    /// The scalws.yaml to check.
    #[arg(value_name = "FILE", required_unless_present = "volume", conflicts_with = "volume")]
    pub file: Option<PathBuf>,
    /// Check a volume, printing one JSON line before loading each resource.
    #[arg(long, value_name = "DIR")]
    pub volume: Option<PathBuf>,
    /// ID of the journal that contains --commit.
    #[arg(long, value_name = "ID", requires = "commit", requires = "volume")]
    pub journal: Option<String>,
    /// Commit to check. Defaults to the last accepted commit.
    #[arg(long, value_name = "N", requires = "journal")]
    pub commit: Option<u64>,
    /// Skip a resource. Can be repeated.
    #[arg(long, value_name = "KIND/NAME")]
    pub skip: Vec<String>,
}

/// Parses the URL of the store. With a plain function, clap would quote an invalid URL, including its password.
#[derive(Clone)]
struct StoreUrlParser;

impl TypedValueParser for StoreUrlParser {
    type Value = ConnectionInfo;

    fn parse_ref(&self, command: &clap::Command, _: Option<&Arg>, url: &OsStr) -> Result<ConnectionInfo, clap::Error> {
        let message = "invalid value for '--rate-limit-store <URL>': expected rediss://[USER@]HOST[:PORT][/DATABASE], \
                       or redis:// without TLS";
        let server = url.to_str().and_then(|url| url.parse().ok());
        server.ok_or_else(|| command.clone().error(ErrorKind::ValueValidation, message))
    }
}

fn logged_header(text: &str) -> Result<HeaderName, String> {
    let name = HeaderName::try_from(text).map_err(|error| error.to_string())?;
    if [header::AUTHORIZATION, header::PROXY_AUTHORIZATION, header::COOKIE].contains(&name) {
        return Err("this header carries credentials, which must not be logged".to_owned());
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn durations_require_a_unit() {
        let duration = |text| {
            Cli::try_parse_from(["scalwsd", "--drain-timeout", text]).map(|cli| cli.common.drain_timeout).map_err(drop)
        };
        assert_eq!(duration("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        for bad in ["", "5", "s", "-1s"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn argument_combinations_are_validated() {
        for line in [
            "scalwsd run --supervised --volume v --admin a --keeper k --drain-timeout 5s",
            "scalwsd run --volume v --admin a --access-log off",
            "scalwsd run --volume v --access-log-fields time,status --route-metrics-limit 0",
            "scalwsd --config scalws.yaml --admin a",
            "scalwsd check --volume v --journal j --commit 3 --skip fragment/a --skip pool/b",
            "scalwsd check scalws.yaml",
        ] {
            Cli::try_parse_from(line.split(' ')).unwrap();
        }
        for line in [
            "scalwsd run --admin a",
            "scalwsd run --volume v --access-log-fields status,password",
            "scalwsd run --volume v --access-log-headers x-tenant,Cookie",
            "scalwsd run --volume v --rate-limit-store localhost:6379",
            "scalwsd check",
            "scalwsd check f --volume v",
            "scalwsd check --volume v --commit 3",
        ] {
            Cli::try_parse_from(line.split(' ')).unwrap_err();
        }
    }
}
