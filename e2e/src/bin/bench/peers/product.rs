//! This module installs and starts the products that are compared.

use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;
use e2e::process::program;
use e2e::replicas::HTTP;
use e2e::replicas::controller::{ENROLL, PUSH, advertised_ip};
use e2e::swarm::usage;
use rustix::thread::CpuSet;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::running::Running;
use super::{envoy_gateway, traefik};
use crate::install;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ValueEnum)]
pub(super) enum Product {
    Scalws,
    EnvoyGateway,
    Traefik,
}

impl Product {
    pub(super) fn name(self) -> &'static str {
        match self {
            Product::Scalws => "ScalWS",
            Product::EnvoyGateway => "Envoy Gateway",
            Product::Traefik => "Traefik",
        }
    }

    pub(super) fn controller_name(self) -> &'static str {
        match self {
            Product::Scalws => "scalws.io/gateway-controller",
            Product::EnvoyGateway => "gateway.envoyproxy.io/gatewayclass-controller",
            Product::Traefik => traefik::CONTROLLER,
        }
    }

    pub(super) fn settings(self) -> &'static str {
        match self {
            Product::Scalws => "the defaults, with one worker thread and no access log",
            Product::EnvoyGateway => envoy_gateway::SETTINGS,
            Product::Traefik => traefik::SETTINGS,
        }
    }

    /// Returns the path that [`Product::start`] needs. Call it outside the cluster, which has no route to a registry.
    pub(super) fn install(self) -> Result<PathBuf> {
        match self {
            Product::Scalws => program("scalws-controller"),
            Product::EnvoyGateway => install::peer("envoy-gateway"),
            Product::Traefik => install::peer("traefik"),
        }
    }

    pub(super) fn start(self, cluster: &Cluster, path: &Path) -> Result<Running> {
        match self {
            Product::Scalws => start_scalws(cluster, path),
            Product::EnvoyGateway => envoy_gateway::start(cluster, path),
            Product::Traefik => traefik::start(cluster, path),
        }
    }
}

/// Does not use `Replica`, whose relay to the API server would add a delay that the peers do not have.
fn start_scalws(cluster: &Cluster, controller: &Path) -> Result<Running> {
    let (environment, address) = (&cluster.environment, advertised_ip(1).to_string());
    environment.plane.define_fleets()?;
    let mut command = Command::new(controller);
    command.args(["--source", "cluster", "--kubeconfig"]).arg(environment.plane.kubeconfig());
    command.arg("--ca-dir").arg(&environment.config.ca_dir).arg("--state").arg(environment.dir.path().join("state"));
    command.arg("--socket").arg(environment.dir.path().join("controller.sock"));
    command.args(["--listen", &address, "--advertise", &address, "--http", &HTTP.to_string(), "--https", "8443"]);
    command.args(["--enroll-port", &ENROLL.to_string(), "--push-port", &PUSH.to_string()]);
    let mut running = Running::of(vec![cluster.spawn(&mut command)?]);

    // A proxy that starts on one core has one worker thread, as Envoy has here.
    usage::bind_this_thread(Some(0));
    let proxy = running.scalws_proxy.insert(environment.start_proxy(1)?);
    usage::bind_this_thread(None);
    cluster.wait("scalwsd listens", || Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, HTTP)).is_ok()))?;
    for process in [proxy.worker()?, proxy.process("scalwsd")?, proxy.process("scalws-agent")?] {
        running.pids.push(process.pid.cast_unsigned());
    }
    running.pin(&format!("0-{}", CpuSet::MAX_CPU - 1))?;
    Ok(running)
}
