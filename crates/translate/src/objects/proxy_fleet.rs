//! Defines the ProxyFleet resource (`scalws.io/v1alpha1`), from which the CRD schema is generated.

use config::Transport;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use super::meta::ObjectMeta;

/// The API group of our own kinds.
pub const GROUP: &str = "scalws.io";

/// The version of ProxyFleet.
pub const VERSION: &str = "v1alpha1";

/// An edit that gives this annotation of a ProxyFleet a new value needs no trial.
pub const PROMOTE_ANNOTATION: &str = "scalws.io/promote";

/// A ProxyFleet.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ProxyFleet {
    /// The object metadata.
    pub metadata: ObjectMeta,
    /// The desired state.
    pub spec: ProxyFleetSpec,
    /// The invalid settings that were removed from `spec.settings`.
    #[serde(skip)]
    pub bad_settings: Box<[super::BadSetting]>,
}

/// The pods and ports of the fleet. An IngressClass or GatewayClass selects the fleet through its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProxyFleetSpec {
    /// The workload, in the namespace of the ProxyFleet, whose pods may receive this fleet's configuration.
    pub workload: Workload,
    /// The ports that the proxies listen on: one HTTP and one HTTPS. Defaults to 80 and 443.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        with = "Vec<FleetListener>",
        length(max = 16),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"], "x-kubernetes-validations" = [
            {
                "rule": "self.size() == 2 && self.exists_one(l, l.protocol == 'HTTP') && self.exists_one(l, \
                     l.protocol == 'HTTPS')",
                "message": "exactly one HTTP and one HTTPS listener are required",
            },
            {
                "rule": "self.all(l, self.exists_one(m, m.port == l.port))",
                "message": "listener ports must be unique",
            },
        ]),
    )]
    pub listeners: Option<Vec<FleetListener>>,
    /// More ports for the listeners of Gateways. Ingresses are not served on them. A UDP port may have the number of
    /// a port with another protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["port", "protocol"]),
    )]
    pub extra_ports: Vec<ExtraPort>,
    /// The Service that exposes the proxies, in the namespace of the ProxyFleet. Its addresses are published in the
    /// status of the fleet's Ingresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub service_name: Option<String>,
    /// IP addresses or DNS names to publish instead of the Service's addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 16),
        inner(length(min = 1, max = 253)),
        extend("x-kubernetes-list-type" = "set", "x-kubernetes-validations" = [{
            "rule": "self.all(a, isIP(a) || \
                 a.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$'))",
            "message": "each must be an IP address or a DNS name in lower case",
        }]),
    )]
    pub addresses: Vec<String>,
    /// Settings for all Ingresses and routes of the fleet.
    #[serde(default)]
    pub settings: Box<super::ProxySettings>,
    /// How a change to `settings` reaches the proxies.
    #[serde(default)]
    pub rollout: RolloutSpec,
}

/// How a change to the settings of a fleet reaches its proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RolloutSpec {
    /// Immediate applies a change to all proxies. Canary first tries it on a few, and rolls it back if their clients
    /// fail, which enough hostile clients can force. An edit of tenancy or blockedSourceRanges is never tried.
    pub strategy: RolloutStrategy,
}

/// Whether a change to the settings is tried first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "comments on variants make a schema that no API server takes")]
pub enum RolloutStrategy {
    #[default]
    Immediate,
    Canary,
}

impl ProxyFleetSpec {
    /// Returns whether these settings are tried before they replace `current`, unless they are promoted.
    pub fn needs_trial(&self, current: &super::ProxySettings) -> bool {
        // These two are how an administrator stops a tenant or an attacker, who must not be able to undo that.
        self.rollout.strategy == RolloutStrategy::Canary
            && self.settings.tenancy == current.tenancy
            && self.settings.blocked_source_ranges == current.blocked_source_ranges
    }

    /// Returns the ports of the Service that are for TCPRoutes.
    pub(crate) fn tcp_ports(&self) -> Vec<u16> {
        self.extra_ports.iter().filter(|extra| extra.protocol == FleetProtocol::Tcp).map(|extra| extra.port).collect()
    }
}

/// A workload of apps/v1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Workload {
    /// The kind of the workload.
    pub kind: WorkloadKind,
    /// The name of the workload.
    #[schemars(
        length(min = 1, max = 253),
        extend("x-kubernetes-validations" = [{
            "rule": "self.size() <= 63 && self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",
            "message": "must be a DNS label: at most 63 characters of a-z, 0-9 and '-', not starting or ending with '-'",
        }]),
    )]
    pub name: String,
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// The kinds of apps/v1 whose pods may be proxies of a fleet.
// Doc comments on variants would generate a non-structural schema, which the API server rejects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[allow(missing_docs, reason = "their names are those of the kinds")]
pub enum WorkloadKind {
    Deployment,
    DaemonSet,
    StatefulSet,
}

impl WorkloadKind {
    /// Returns the kind as written in manifests and owner references.
    pub fn as_str(self) -> &'static str {
        match self {
            WorkloadKind::Deployment => "Deployment",
            WorkloadKind::DaemonSet => "DaemonSet",
            WorkloadKind::StatefulSet => "StatefulSet",
        }
    }
}

impl std::fmt::Display for WorkloadKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A port that the proxies listen on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FleetListener {
    /// The listener name, unique within the fleet.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The container port.
    #[schemars(range(min = 1, max = 65535), extend("format" = "int32"))]
    pub port: u16,
    /// The protocol.
    #[schemars(extend("enum" = ["HTTP", "HTTPS"]))]
    pub protocol: FleetProtocol,
}

/// A port that the listeners of Gateways may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExtraPort {
    /// The port of the Service, which a Gateway's listener names.
    #[schemars(range(min = 1, max = 65535), extend("format" = "int32"))]
    pub port: u16,
    /// The port that the proxies listen on. Defaults to `port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u16", range(min = 1, max = 65535), extend("format" = "int32"))]
    pub container_port: Option<u16>,
    /// The protocol. A port with HTTPS or TLS takes listeners of both protocols.
    pub protocol: FleetProtocol,
}

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, VariantArray)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "their names are those of the protocols")]
pub enum FleetProtocol {
    Http,
    Https,
    Tls,
    Tcp,
    Udp,
}

impl FleetProtocol {
    /// Every protocol.
    pub const ALL: [FleetProtocol; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// Returns the protocol as written in manifests.
    pub fn as_str(self) -> &'static str {
        match self {
            FleetProtocol::Http => "HTTP",
            FleetProtocol::Https => "HTTPS",
            FleetProtocol::Tls => "TLS",
            FleetProtocol::Tcp => "TCP",
            FleetProtocol::Udp => "UDP",
        }
    }

    /// Returns the protocol of the socket and of the Service's port.
    pub fn transport(self) -> Transport {
        if self == FleetProtocol::Udp { Transport::Udp } else { Transport::Tcp }
    }

    /// Returns whether connections start with a TLS handshake.
    pub(crate) fn uses_tls(self) -> bool {
        matches!(self, FleetProtocol::Https | FleetProtocol::Tls)
    }

    /// Returns whether one port can serve both protocols. The SNI selects between HTTPS and TLS.
    pub(crate) fn is_compatible(self, other: FleetProtocol) -> bool {
        self == other || (self.uses_tls() && other.uses_tls())
    }
}

/// The observed state of the fleet, written by the leader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ProxyFleetStatus {
    /// The number of connected agents plus running pods of the workload that are not connected.
    #[schemars(range(min = 0), extend("format" = "int64"))]
    pub agents: i64,
    /// The number of responsive agents that have applied the current generation.
    #[schemars(range(min = 0), extend("format" = "int64"))]
    pub current: i64,
    /// The generation of the configuration of the fleet.
    #[schemars(range(min = 0), extend("format" = "int64"))]
    pub generation: i64,
    /// The longest time an agent took to acknowledge its last generation, in seconds. While an acknowledgment is
    /// pending, the time so far, rounded down to a power of two.
    #[schemars(range(min = 0))]
    pub lag_seconds: f64,
    /// The number of resources that are not live on at least one agent.
    #[schemars(range(min = 0), extend("format" = "int64"))]
    pub not_live: i64,
    /// A summary of stuckAgents for the STUCK column.
    pub stuck: String,
    /// Up to 20 agents that are not serving the full current configuration, most severe first.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub stuck_agents: Vec<StuckAgent>,
    /// The time when a leader last confirmed this status. A leader refreshes it every minute, so an older time means
    /// that the other fields may be out of date.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(extend("format" = "date-time"))]
    pub last_confirmed_time: String,
    /// The `metadata.generation` that this status is based on, or -1 before a controller has seen the object.
    #[schemars(extend("format" = "int64"))]
    pub observed_generation: i64,
    /// Whether the ProxyFleet is accepted, referenced by a class, and live on all proxies. Ready, Reconciling and
    /// Stalled follow kstatus.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<FleetCondition>,
}

/// An agent that is not serving the full current configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StuckAgent {
    /// The name of its pod.
    pub name: String,
    /// The node of its pod.
    pub node: String,
    /// One of outdated, absent, refused, lagging and not_live.
    pub state: String,
    /// A human-readable explanation.
    pub message: String,
}

/// A condition (metav1.Condition).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FleetCondition {
    /// The condition type, such as Accepted.
    #[serde(rename = "type")]
    pub kind: String,
    /// True, False or Unknown.
    pub status: String,
    /// A machine-readable reason.
    pub reason: String,
    /// A human-readable explanation.
    #[serde(default)]
    pub message: String,
    /// The ProxyFleet generation that this condition is based on.
    #[serde(default)]
    #[schemars(extend("format" = "int64"))]
    pub observed_generation: i64,
    /// The time when the status last changed.
    #[schemars(extend("format" = "date-time"))]
    pub last_transition_time: String,
}
