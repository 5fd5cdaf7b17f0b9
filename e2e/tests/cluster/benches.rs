//! These tests run the benchmarks that need an API server with small sizes. Each fails if what it measures does not
//! happen.

mod nightly {
    use std::process::Command;

    use anyhow::{Result, ensure};

    fn bench(arguments: &[&str]) -> Result<()> {
        let status = Command::new(env!("CARGO_BIN_EXE_bench")).args(arguments).arg("--short").status()?;
        ensure!(status.success(), "bench {arguments:?}: {status}");
        Ok(())
    }

    #[test]
    fn every_agent_acknowledges_every_change_of_the_combined_benchmark() -> Result<()> {
        bench(&["combined"])
    }

    #[test]
    fn a_proxy_serves_after_a_cold_start_with_either_api() -> Result<()> {
        bench(&["cluster", "--only=cold-start"])
    }
}
