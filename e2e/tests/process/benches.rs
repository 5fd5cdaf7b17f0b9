//! These tests run the benchmarks with small sizes and check their machine-independent results.

use std::process::Command;

use anyhow::{Context, Result, ensure};

fn bench(arguments: &[&str]) -> Result<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_bench")).args(arguments).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "bench {arguments:?}: {text}\n{}", String::from_utf8_lossy(&output.stderr));
    eprintln!("{text}");
    Ok(text)
}

/// Returns the data rows of the Markdown table whose first column is `first`.
fn rows(text: &str, first: &str) -> Result<Vec<Vec<String>>> {
    let head = text.find(&format!("| {first} |")).with_context(|| format!("no table with {first}: {text}"))?;
    let lines = text[head..].lines().skip(2).take_while(|line| line.starts_with('|'));
    let cells = |line: &str| line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect();
    let rows: Vec<Vec<String>> = lines.map(cells).collect();
    ensure!(!rows.is_empty(), "the table with {first} is empty: {text}");
    Ok(rows)
}

/// The largest number in a column of the rows that have `word` in their second.
fn most(rows: &[Vec<String>], word: &str, column: usize) -> Result<u64> {
    let cells = rows.iter().filter(|row| row.get(1).is_some_and(|cell| cell == word));
    let numbers: Vec<u64> = cells.map(|row| row[column].parse().context("not a number")).collect::<Result<_>>()?;
    numbers.into_iter().max().with_context(|| format!("no row for {word}"))
}

/// The budgets per change and agent, including framing and TLS; slightly above what `bench push` measures.
const ENDPOINT_BYTES: u64 = 100;
const ROUTE_BYTES: u64 = 400;

#[test]
fn a_change_costs_few_bytes_for_few_and_many_agents_and_routes() -> Result<()> {
    let text = bench(&["push", "--short"])?;
    for (first, column) in [("agents", 5), ("routes", 2)] {
        let rows = rows(&text, first)?;
        let (endpoint, route) = (most(&rows, "endpoint", column)?, most(&rows, "route", column)?);
        ensure!(endpoint <= ENDPOINT_BYTES, "{endpoint} bytes for an endpoint change, by {first}");
        ensure!(route <= ROUTE_BYTES, "{route} bytes for a route change, by {first}");
    }
    Ok(())
}

#[test]
fn a_benchmark_that_cannot_start_its_cluster_fails() -> Result<()> {
    let commands = ["combined --short", "cluster --only=ingress", "cluster --only=addresses", "outage"];
    for command in commands {
        // The scripts of the cluster find none of their tools.
        let output = Command::new(env!("CARGO_BIN_EXE_bench")).args(command.split(' ')).env("PATH", "").output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(1) && errors.contains("not run: "), "bench {command}: {output:?}");
    }
    Ok(())
}

mod nightly {
    use super::*;

    #[test]
    fn memory_and_processor_time_are_measured() -> Result<()> {
        let text = bench(&["footprint", "--short"])?;
        for first in ["routes", "agents"] {
            rows(&text, first)?;
        }
        Ok(())
    }

    #[test]
    fn http_routes_are_compared_with_the_binaries_of_a_baseline() -> Result<()> {
        let controller = e2e::process::program("scalws-controller")?;
        let baseline = format!("--baseline={}", controller.parent().context("no parent directory")?.display());
        let text = bench(&["footprint", "--short", "--parts=controller", "--api=http-route", "--pairs=1", &baseline])?;
        let (_, merged) = text.split_once("baseline → current").context("no comparison")?;
        ensure!(rows(merged, "routes")?[0][0] == "50", "{merged}");
        Ok(())
    }

    #[test]
    fn the_counts_benchmark_measures_every_stage() -> Result<()> {
        let text = bench(&["counts", "--short"])?;
        for stage in ["read", "translate", "publish", "encode", "apply"] {
            ensure!(text.contains(&format!("| {stage} |")), "{stage} is missing");
        }
        Ok(())
    }

    /// The benchmark fails unless the three proxies forward the same headers and complete every request.
    #[test]
    fn the_proxy_is_compared_with_nginx_and_haproxy_on_equal_terms() -> Result<()> {
        let rows = rows(&bench(&["proxy", "--short", "--let-cpus-halt"])?, "row")?;
        ensure!(rows.iter().filter(|row| row[1] == "scalwsd").count() == 16, "{rows:?}");
        Ok(())
    }

    #[test]
    fn overload_is_measured_beside_nginx_at_every_load() -> Result<()> {
        let rows = rows(&bench(&["overload", "--short"])?, "load")?;
        ensure!(rows.iter().filter(|row| row[1] == "scalwsd").count() == 4, "{rows:?}");
        Ok(())
    }
}
