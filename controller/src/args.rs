//! Defines the command line of `scalws-controller`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use humantime::parse_duration;
use translate::{FleetName, FleetSettings, Settings};

use crate::acme::AcmeArgs;
use crate::leader::election;
use crate::source::api_server::{ApiServer, Named};
use crate::source::cluster::ClusterArgs;
use crate::webhook::WebhookArgs;

/// Watches Kubernetes objects, translates them to proxy configuration and pushes the changes to agents.
#[derive(Clone, Debug, Parser)]
#[command(name = "scalws-controller", version, after_help = EXAMPLES)]
pub struct Args {
    /// Run as a child of `scalwsctl up`: serve only the default fleet, with built-in classes, and exit when the parent
    /// process dies or standard input closes.
    #[arg(long)]
    pub supervised: bool,
    /// The source of objects.
    #[arg(long, value_enum, default_value_t = SourceKind::Directory)]
    pub source: SourceKind,
    /// The manifest directory, for --source directory.
    #[arg(long, value_name = "DIR", required_unless_present = "source", required_if_eq("source", "directory"))]
    pub manifests: Option<PathBuf>,
    /// The directory for persistent state. It never contains keys.
    #[arg(long, value_name = "DIR")]
    pub state: PathBuf,
    /// The Unix socket of the admin API.
    #[arg(long, value_name = "PATH")]
    pub socket: PathBuf,
    /// Also serve /healthz, /readyz and /metrics on this address. This endpoint is unauthenticated. Followers probe the
    /// leader on this port, and replace it without waiting for its Lease if it has failed.
    #[arg(long, value_name = "IP:PORT")]
    pub metrics_listen: Option<SocketAddr>,
    /// Also serve the status API on this address. This endpoint is unauthenticated and exposes the names and findings
    /// of all objects. Use a loopback address to limit it to port forwarding, which scalwsctl uses.
    #[arg(long, value_name = "IP:PORT")]
    pub status_listen: Option<SocketAddr>,
    /// Serve a read-only status page at --status-listen.
    #[arg(long, requires = "status_listen")]
    pub status_page: bool,
    /// Serve the tenant API over HTTPS on this address. A caller presents a ServiceAccount token for the audience
    /// scalws.io/status, and sees only its namespace. Requires --source cluster.
    #[arg(long, value_name = "IP:PORT")]
    pub tenant_listen: Option<SocketAddr>,
    /// The port that proxies serve HTTP on.
    #[arg(long, value_name = "PORT", default_value_t = 80, value_parser = clap::value_parser!(u16).range(1..))]
    pub http: u16,
    /// The port that proxies serve HTTPS on.
    #[arg(long, value_name = "PORT", default_value_t = 443, value_parser = clap::value_parser!(u16).range(1..))]
    pub https: u16,
    /// Allow backend endpoints on loopback addresses.
    #[arg(long)]
    pub allow_loopback_endpoints: bool,
    /// In the default fleet, let other namespaces add paths to a host. For a ProxyFleet, use spec.settings.tenancy.
    #[arg(long)]
    pub cross_namespace_paths: bool,
    /// Serve the IngressClasses with this spec.controller. Each installation in a cluster needs its own.
    #[arg(long, value_name = "DOMAIN/PATH", default_value = translate::INGRESS_CONTROLLER, value_parser = controller_name)]
    pub ingress_controller: String,
    /// Serve the GatewayClasses with this spec.controllerName. Each installation in a cluster needs its own.
    #[arg(long, value_name = "DOMAIN/PATH", default_value = gateway_types::GATEWAY_CONTROLLER, value_parser = controller_name)]
    pub gateway_controller: String,
    /// Create a Deployment, a Service and related objects for each Gateway whose class names a ProxyFleetTemplate.
    /// Requires --source cluster and --agent-auth pod-token.
    #[arg(long)]
    pub provision_gateways: bool,
    /// Report this agent of the default fleet as absent until it connects; repeatable. For agents that do not run in
    /// pods.
    #[arg(long, value_name = "NAME")]
    pub expect_agent: Vec<String>,
    /// Apply an empty source instead of pausing updates.
    #[arg(long)]
    pub allow_empty: bool,
    /// The format of the log on standard error.
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub log: LogFormat,
    /// The API server connection.
    #[command(flatten)]
    pub api_server: ApiServer,
    /// The watch scope.
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// Agent authentication and leader election.
    #[command(flatten)]
    pub replica: ReplicaArgs,
    /// Automatic certificates.
    #[command(flatten)]
    pub acme: AcmeArgs,
    /// The validating webhook.
    #[command(flatten)]
    pub webhook: WebhookArgs,
}

const EXAMPLES: &str = "\
Examples:
  In a pod, with agents that authenticate by ServiceAccount token:
    scalws-controller --source cluster --ca-secret scalws/ca --ca-configmap scalws/ca-bundle \\
      --agent-auth pod-token --advertise $POD_IP \\
      --state /var/lib/scalws --socket /run/scalws/controller.sock

  Outside the cluster, with join tokens:
    scalws-controller --source cluster --kubeconfig ~/.kube/config --ca-dir ./ca \\
      --listen 192.0.2.1 --metrics-listen 192.0.2.1:9445 \\
      --state ./state --socket ./controller.sock";

/// The flags for agent authentication, listeners and leader election.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Agent authentication and leader election")]
pub struct ReplicaArgs {
    /// The directory with ca.crt and ca.key, as created by `scalwsctl ca init`. All replicas need the same CA.
    #[arg(long, value_name = "DIR")]
    pub ca_dir: Option<PathBuf>,
    /// The Secret that stores the CA, instead of --ca-dir. It is created if missing, and the leader rotates the CA
    /// before it expires.
    #[arg(long, value_name = "NAMESPACE/NAME", conflicts_with = "ca_dir")]
    pub ca_secret: Option<Named>,
    /// The ConfigMap in which the leader publishes the CA bundle (ca.crt) for agents. It is copied to every namespace
    /// with a ProxyFleet.
    #[arg(long, value_name = "NAMESPACE/NAME", requires = "ca_secret")]
    pub ca_configmap: Option<Named>,
    /// The ConfigMap in which the leader stores the owner of each host. Without it, a restart gives each host to its
    /// oldest claim. Replicas also share their quarantined objects through it.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub claims_configmap: Option<Named>,
    /// The Secret in which the leader stores the history of changes. It is created if missing. Without it, the history
    /// begins when a replica starts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub history_secret: Option<Named>,
    /// The validity of a generated CA.
    #[arg(long, value_name = "TIME", default_value = "8760h", requires = "ca_secret", value_parser = lifetime)]
    pub ca_lifetime: Duration,
    /// The validity of agent certificates. Agents renew after half of it.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = lifetime)]
    pub certificate_lifetime: Duration,
    /// How agents authenticate when they enroll.
    #[arg(long, value_enum, default_value_t = AgentAuth::JoinToken)]
    pub agent_auth: AgentAuth,
    /// The fleet for classes without parameters. It needs a ProxyFleet with --agent-auth pod-token, or if a class names
    /// it in its parameters. Otherwise it can run without one, on --http and --https.
    #[arg(long, value_name = "NAMESPACE/NAME", default_value = "scalws/default")]
    pub fleet: Named,
    /// The address to listen on for agents. `::` means all IPv4 and IPv6 addresses.
    #[arg(long, value_name = "IP", default_value_t = IpAddr::V4(Ipv4Addr::UNSPECIFIED))]
    pub listen: IpAddr,
    /// The port for enrollment.
    #[arg(long, value_name = "PORT", default_value_t = 9443)]
    pub enroll_port: u16,
    /// The port for push streams.
    #[arg(long, value_name = "PORT", default_value_t = 9444)]
    pub push_port: u16,
    /// The address to which followers redirect agents while this replica is the leader [default: --listen].
    #[arg(long, value_name = "HOST")]
    pub advertise: Option<String>,
    /// Elect a leader through a Lease. With `false` this must be the only controller, and it keeps the epoch in
    /// --state.
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set, default_value_t = true)]
    pub leader_elect: bool,
    /// The Lease for leader election.
    #[arg(long, value_name = "NAMESPACE/NAME", default_value = "scalws/scalws-controller")]
    pub lease: Named,
    /// How long other replicas wait for a leader that stops renewing, in whole seconds, unless probes show that it
    /// has failed.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = parse_duration)]
    pub lease_duration: Duration,
    /// How long the leader continues without a successful renewal.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub renew_deadline: Duration,
    /// The interval between Lease renewals. A leader that neither renews nor responds to probes is replaced after one
    /// and a half periods, and at least 3s.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    pub retry_period: Duration,
}

impl ReplicaArgs {
    /// Returns the election settings.
    pub fn election(&self, identity: String, address: String) -> election::Settings {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        election::Settings::new(
            identity,
            address,
            [self.lease_duration, self.renew_deadline, self.retry_period].map(ms),
        )
    }
}

/// Parses a validity that is long enough to enroll and renew, and ends before the year 9999 (RFC 5280).
fn lifetime(text: &str) -> Result<Duration, String> {
    let range = Duration::from_secs(10)..=Duration::from_secs(876_000 * 3_600);
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    if range.contains(&duration) { Ok(duration) } else { Err("must be between 10s and 876000h".to_owned()) }
}

/// Validates the Gateway API's `GatewayController` type. The API server would reject any other name in a status.
fn controller_name(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        let inner = label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        inner && !label.is_empty() && !label.starts_with('-') && !label.ends_with('-')
    };
    let is_path = |path: &str| {
        !path.is_empty() && path.bytes().all(|b| b.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&b))
    };
    match text.split_once('/') {
        Some((domain, path)) if text.len() <= 253 && domain.split('.').all(is_label) && is_path(path) => {
            Ok(text.to_owned())
        }
        _ => Err("expected a lowercase domain and a path, such as example.com/gateway-controller".to_owned()),
    }
}

impl Args {
    /// Returns the translation settings.
    pub fn settings(&self) -> Settings {
        let mut settings = Settings::local(self.http, self.https);
        settings.allow_loopback_endpoints = self.allow_loopback_endpoints;
        settings.cross_namespace_paths = self.cross_namespace_paths;
        // Whoever writes a manifest directory can write EndpointSlices too, so a refusal would protect nothing.
        settings.allow_external_names = self.source == SourceKind::Directory;
        settings.ingress_controller.clone_from(&self.ingress_controller);
        settings.gateway_controller.clone_from(&self.gateway_controller);
        settings.opens_ports = self.supervised && self.source == SourceKind::Directory;
        settings.acme_namespace = self.acme.namespace();
        if !self.supervised {
            let fleet = FleetName::new(&self.replica.fleet.namespace, &self.replica.fleet.name);
            let ports = FleetSettings { http_port: self.http, https_port: self.https };
            settings.fleets = match self.replica.agent_auth {
                AgentAuth::JoinToken => [(fleet.clone(), ports)].into(),
                // Pods enroll through a ProxyFleet, so default settings could only reach the pods of a deleted one.
                AgentAuth::PodToken => [].into(),
            };
            settings.fleets_are_fixed = false;
            settings.default_fleet = fleet;
            settings.builtin_classes = false;
        }
        settings
    }
}

/// A method of agent authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum AgentAuth {
    /// A token from `scalwsctl join-token`, which names the agent and its fleet.
    JoinToken,
    /// The pod's ServiceAccount token for the audience scalws.io/agent. The pod must belong to the workload of a
    /// ProxyFleet or of a Gateway.
    PodToken,
}

/// A source of objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SourceKind {
    /// A directory of manifests.
    Directory,
    /// A Kubernetes API server.
    Cluster,
}

/// A log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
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
    fn with_pod_tokens_the_default_fleet_needs_a_proxy_fleet() {
        for (auth, fleets) in [("join-token", 1), ("pod-token", 0)] {
            let line = format!("controller --source cluster --state s --socket s --ca-dir c --agent-auth {auth}");
            let state = translate::ClusterState::new(Args::parse_from(line.split(' ')).settings());
            assert_eq!(state.fleets().len(), fleets, "{auth}");
        }
    }

    #[test]
    fn only_a_supervised_directory_opens_the_ports_of_gateways() {
        for (flags, opens) in [
            ("--supervised --manifests m", true),
            ("--manifests m", false),
            ("--source cluster", false),
            ("--supervised --source cluster", false),
        ] {
            let line = format!("controller --state s --socket s {flags}");
            assert_eq!(Args::parse_from(line.split(' ')).settings().opens_ports, opens, "{flags}");
        }
    }

    #[test]
    fn a_controller_name_has_a_domain_and_a_path() {
        assert!(controller_name("a-1.example.com/Gateway/x").is_ok());
        for wrong in ["", "example.com", "example.com/", "/x", "Example.com/x", "a..b/x", "a-.b/x", "a.b/x y"] {
            assert!(controller_name(wrong).is_err(), "{wrong:?}");
        }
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
