//! These tests run the benchmarks that need root with small sizes. Each fails if what it measures does not happen.

use std::process::Command;

use anyhow::{Result, ensure};
use e2e::machine::network::Network;

fn bench(arguments: &[&str]) -> Result<()> {
    let status = Command::new(env!("CARGO_BIN_EXE_bench")).args(arguments).arg("--short").status()?;
    ensure!(status.success(), "bench {arguments:?}: {status}");
    Ok(())
}

mod nightly {
    use super::*;

    #[test]
    fn every_real_proxy_serves_every_change_of_the_replicas_benchmark() -> Result<()> {
        if Network::new(true).is_none() {
            testkit::not_run("bench replicas", "it needs root and iproute2");
            return Ok(());
        }
        bench(&["replicas"])?;
        bench(&["replicas", "--round-trip=160"])
    }

    #[test]
    fn every_request_and_failure_is_shown_in_the_views_benchmark() -> Result<()> {
        if Network::new(true).is_none() {
            testkit::not_run("bench views", "it needs root and iproute2");
            return Ok(());
        }
        bench(&["views", "--parts=tail,why,push-lag"])
    }

    #[test]
    fn every_agent_acknowledges_every_change_of_the_combined_benchmark() -> Result<()> {
        bench(&["combined"])
    }

    #[test]
    fn an_agent_acknowledges_every_change_of_the_cluster_benchmark() -> Result<()> {
        bench(&["cluster"])
    }

    #[test]
    fn scalws_serves_every_change_of_the_peers_benchmark() -> Result<()> {
        bench(&["peers"])
    }
}
