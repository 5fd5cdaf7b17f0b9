//! Runs a third-party service, such as a login provider or a registry.

use std::fs::File;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use e2e::machine::network::Network;
use e2e::process::{ChildGuard, TIMEOUT, tail};
use testkit::{not_run, until};

/// Moves this thread into a network namespace where 192.0.2.0/24 is local. Returns `None` if `what` cannot run.
///
/// Loopback addresses do not work for these services: the proxy refuses subrequests to them, and `scalwsctl up` starts
/// an echo server for each loopback endpoint.
pub(super) fn enter_network(what: &str) -> Result<Option<Network>> {
    let Some(network) = Network::new(true) else {
        not_run(what, "failed to create a network namespace; it needs root and iproute2");
        return Ok(None);
    };
    network.ip(&["route", "add", "local", "192.0.2.0/24", "dev", "lo"])?;
    network.enter()?;
    Ok(Some(network))
}

/// Starts a service with its output in `log`, and waits until it listens on `address`.
pub(super) fn start(command: &mut Command, address: &str, log: &Path) -> Result<ChildGuard> {
    let output = File::create(log)?;
    let service = ChildGuard::spawn(command.stdout(output.try_clone()?).stderr(output))?;
    let listens = || Ok(TcpStream::connect(address).is_ok());
    until(TIMEOUT, &format!("the service listens on {address}"), listens).with_context(|| tail(log, 40))?;
    Ok(service)
}
