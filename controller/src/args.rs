//! The command line of `scalws-controller`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use humantime::parse_duration;
use translate::{FleetName, FleetSettings, Settings};

use crate::leader::election;
use crate::source::api_server::{ApiServer, Named};
use crate::source::cluster::ClusterArgs;
use crate::telemetry::timeline::export::TraceArgs;

/// The central controller: reads manifests, works out what every proxy must do, and pushes what changed.
#[derive(Clone, Debug, Parser)]
#[command(name = "scalws-controller", version, after_help = EXAMPLES)]
pub struct Args {
    /// Run as a child of `scalwsctl up`: serve only the default fleet, with built-in classes, and exit when the parent process dies
    /// or standard input closes.
    #[arg(long)]
    pub supervised: bool,
    /// Where objects come from.
    #[arg(long, value_enum, default_value_t = SourceKind::Directory)]
    pub source: SourceKind,
    /// The folder of manifests. Not with --source cluster.
    #[arg(long, value_name = "DIR", required_unless_present = "source", required_if_eq("source", "directory"))]
    pub manifests: Option<PathBuf>,
    /// The state directory: epoch and readable statuses; never a key.
    #[arg(long, value_name = "DIR")]
    pub state: PathBuf,
    /// The unix socket of the local API.
    #[arg(long, value_name = "PATH")]
    pub socket: PathBuf,
    /// Serve /healthz, /readyz and /metrics on this address too, for probes and Prometheus. Nobody is asked who they are.
    #[arg(long, value_name = "IP:PORT")]
    pub metrics_listen: Option<SocketAddr>,
    /// Serve the status API on this address too. Nobody is asked who they are: on loopback it is for whoever may forward a port to the
    /// pod, as scalwsctl does; on any other address everybody who reaches it can read the names and findings of all objects.
    #[arg(long, value_name = "IP:PORT")]
    pub status_listen: Option<SocketAddr>,
    /// Serve a read-only web page of the status at --status-listen.
    #[arg(long, requires = "status_listen")]
    pub status_page: bool,
    /// The port that proxies serve HTTP on.
    #[arg(long, value_name = "PORT", default_value_t = 80, value_parser = clap::value_parser!(u16).range(1..))]
    pub http: u16,
    /// The port that proxies serve HTTPS on.
    #[arg(long, value_name = "PORT", default_value_t = 443, value_parser = clap::value_parser!(u16).range(1..))]
    pub https: u16,
    /// Let endpoints on loopback addresses have traffic.
    #[arg(long)]
    pub allow_loopback_endpoints: bool,
    /// In the default fleet, let other namespaces add paths to a host. A ProxyFleet says so in spec.ingress.tenancy.
    #[arg(long)]
    pub cross_namespace_paths: bool,
    /// An agent that the default fleet has to have, so that it is missed even if it never comes; may be given several times. For agents
    /// that are no pods.
    #[arg(long, value_name = "NAME")]
    pub expect_agent: Vec<String>,
    /// An empty folder is meant, even while proxies serve something.
    #[arg(long)]
    pub allow_empty: bool,
    /// How log lines are written to standard error.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log: LogFormat,
    /// The API server: of the objects, and of the Lease.
    #[command(flatten)]
    pub api_server: ApiServer,
    /// What is read of the cluster.
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// How replicas share the work.
    #[command(flatten)]
    pub replica: ReplicaArgs,
    /// Where traces go.
    #[command(flatten)]
    pub traces: TraceArgs,
}

const EXAMPLES: &str = "\
Examples:
  In a pod, with agents that authenticate by ServiceAccount token:
    scalws-controller --source cluster --ca-secret scalws/ca --ca-configmap scalws/ca-bundle \\
      --agent-auth pod-token --advertise $POD_IP --state /var/lib/scalws --socket /run/scalws/controller.sock

  Outside the cluster, with join tokens and faster failover:
    scalws-controller --source cluster --kubeconfig ~/.kube/config --ca-dir ./ca --listen 192.0.2.1 \\
      --lease-duration 6s --renew-deadline 4s --retry-period 1s --state ./state --socket ./controller.sock";

/// How replicas share the work: who proves agents, where they listen, and which of them leads.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Agent authentication and leader election")]
pub struct ReplicaArgs {
    /// The folder with the authority that all replicas share: ca.crt and ca.key (`scalwsctl ca init DIR` makes one). Agents
    /// enroll with join tokens that it signs (`scalwsctl join-token`).
    #[arg(long, value_name = "DIR")]
    pub ca_dir: Option<PathBuf>,
    /// The Secret with the authority, instead of a folder. It is made when it is not there, and the leader replaces the authority in
    /// time, with both trusted meanwhile.
    #[arg(long, value_name = "NAMESPACE/NAME", conflicts_with = "ca_dir")]
    pub ca_secret: Option<Named>,
    /// The ConfigMap in which the leader keeps the certificates of the authority (ca.crt) for agents to trust. It keeps
    /// one of the same name in every other namespace with a ProxyFleet.
    #[arg(long, value_name = "NAMESPACE/NAME", requires = "ca_secret")]
    pub ca_configmap: Option<Named>,
    /// How long an authority is valid that the controller makes.
    #[arg(long, value_name = "TIME", default_value = "8760h", requires = "ca_secret", value_parser = lifetime)]
    pub ca_lifetime: Duration,
    /// How long the certificate of an agent is valid. Agents renew it at half of that.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = lifetime)]
    pub certificate_lifetime: Duration,
    /// How an agent proves who it is when it enrolls.
    #[arg(long, value_enum, default_value_t = AgentAuth::JoinToken)]
    pub agent_auth: AgentAuth,
    /// The fleet that serves classes without parameters. It is there without a ProxyFleet too, with the ports of --http and
    /// --https.
    #[arg(long, value_name = "NAMESPACE/NAME", default_value = "scalws/default")]
    pub fleet: Named,
    /// The address to listen on for agents.
    #[arg(long, value_name = "IP", default_value_t = IpAddr::V4(Ipv4Addr::UNSPECIFIED))]
    pub listen: IpAddr,
    /// The port for enrollment.
    #[arg(long, value_name = "PORT", default_value_t = 9443)]
    pub enroll_port: u16,
    /// The port for the push.
    #[arg(long, value_name = "PORT", default_value_t = 9444)]
    pub push_port: u16,
    /// The address that agents know this replica by; followers send them to the leader's [default: --listen].
    #[arg(long, value_name = "HOST")]
    pub advertise: Option<String>,
    /// Elect a leader through a Lease. With `false` this must be the only controller, and it keeps the epoch in --state.
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set, default_value_t = true)]
    pub leader_elect: bool,
    /// The Lease of which the leader is the holder.
    #[arg(long, value_name = "NAMESPACE/NAME", default_value = "scalws/scalws-controller")]
    pub lease: Named,
    /// How long the others wait for a leader that does not renew, in whole seconds. Agents notice a silent controller in the
    /// same time.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_duration)]
    pub lease_duration: Duration,
    /// How long a leader goes on without renewing.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub renew_deadline: Duration,
    /// How often a leader renews.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    pub retry_period: Duration,
}

impl ReplicaArgs {
    /// What the election needs to know of us.
    pub fn election(&self, identity: String, address: String) -> election::Settings {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        election::Settings {
            identity,
            address,
            lease_ms: ms(self.lease_duration),
            renew_deadline_ms: ms(self.renew_deadline),
            retry_ms: ms(self.retry_period),
        }
    }
}

/// How long a certificate is valid: an agent can enroll and renew within it, and its end is a date (RFC 5280 has none after the year
/// 9999).
fn lifetime(text: &str) -> Result<Duration, String> {
    let range = Duration::from_secs(10)..=Duration::from_secs(876_000 * 3_600);
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    if range.contains(&duration) { Ok(duration) } else { Err("must be between 10s and 876000h".to_owned()) }
}

impl Args {
    /// What translation is told that no object says.
    pub fn settings(&self) -> Settings {
        let mut settings = Settings::local(self.http, self.https);
        settings.allow_loopback_endpoints = self.allow_loopback_endpoints;
        settings.cross_namespace_paths = self.cross_namespace_paths;
        if !self.supervised {
            let fleet = FleetName::new(&self.replica.fleet.namespace, &self.replica.fleet.name);
            let ports = FleetSettings { http_port: self.http, https_port: self.https };
            settings.fleets = [(fleet.clone(), ports)].into();
            settings.fleets_are_fixed = false;
            settings.default_fleet = fleet;
            settings.builtin_classes = false;
        }
        settings
    }
}

/// How an agent proves who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AgentAuth {
    /// A token that `scalwsctl join-token` made with the authority: it names the agent and its fleet.
    JoinToken,
    /// The token of the service account of its pod, for the audience scalws.io/agent. The API server says which pod it is, and a
    /// ProxyFleet which fleet the pod's workload is.
    PodToken,
}

/// Where objects come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SourceKind {
    /// A folder of manifests.
    Directory,
    /// A Kubernetes API server.
    Cluster,
}

/// The form of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_sound() {
        Args::command().debug_assert();
    }

    #[test]
    fn times_have_a_unit_and_names_a_namespace() {
        assert_eq!(lifetime("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(lifetime("8760h"), Ok(Duration::from_secs(365 * 24 * 3600)));
        assert_eq!(lifetime("10s"), Ok(Duration::from_secs(10)));
        for wrong in ["", "s", "-1s", "9s", "24", "876001h", "4294967295h"] {
            assert!(lifetime(wrong).is_err(), "{wrong:?}");
        }
        let named = |text: &str| text.parse::<Named>().map(|named| format!("{} {}", named.namespace, named.name));
        assert_eq!(named("scalws/default").unwrap(), "scalws default");
        for wrong in ["", "/", "a/", "/b", "a/b/c", "A/b", "a b/c"] {
            assert!(named(wrong).is_err(), "{wrong:?}");
        }
    }
}
