//! A silent network partition must be detected, and the agents must catch up when it heals.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::http_client::connected_agents;
use e2e::machine::network::Network;
use e2e::process::Options;
use e2e::shop::{Shop, ingress};
use testkit::{not_run, until};

/// The detection deadline: three heartbeats plus one second.
const NOTICED: Duration = Duration::from_secs(16);
/// The reconnection deadline, which exceeds the longest backoff.
const WHOLE: Duration = Duration::from_secs(20);

#[test]
fn a_partition_is_detected_and_agents_catch_up() -> Result<()> {
    let Some(network) = Network::new(true) else {
        not_run("a network partition", "no network namespace can be made; it needs root and iproute2");
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let shop = Shop::copy()?;
    let within = network.within().map(str::to_owned).to_vec();
    let up = shop.up(&Options { within, ..Options::default() })?;
    let connected = || runtime.block_on(connected_agents(&up.file().controller_socket));
    let children = up.children();
    ensure!(connected()? == 2, "both agents are connected before");

    // With loopback down, packets are dropped and no connection is reset.
    network.ip(&["link", "set", "lo", "down"])?;
    let cut = Instant::now();
    shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", "web", 80))?;
    until(NOTICED, "the controller detects the partition", || Ok(connected()? == 0))?;
    let noticed = cut.elapsed();
    ensure!(up.wait_output("200ms")?.status.code() == Some(1), "a change was reported as live during the partition");

    network.ip(&["link", "set", "lo", "up"])?;
    let whole = Instant::now();
    until(WHOLE, "both agents are connected again", || Ok(connected()? == 2))?;
    up.wait()?;
    eprintln!("cut: noticed after {noticed:?}; whole: everything live after {:?}", whole.elapsed());
    ensure!(up.children() == children, "a process restarted\n{}", up.logs());
    up.stop()
}
