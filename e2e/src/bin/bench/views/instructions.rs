//! Counts the instructions that `scalwsd` needs for a request while nobody watches.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::http_client::Connection;
use e2e::machine::programs::Programs;
use e2e::process::{self, Up};
use e2e::shop::ingress;

use super::Options;

const HOST: &str = "app.test";
/// How long `scalwsd` may take to start under valgrind.
const START: Duration = Duration::from_secs(60);

pub(super) fn run(options: &Options, baseline: Option<&Path>) -> Result<()> {
    let [few, many] = if options.short { [10, 60] } else { [1_000, 11_000] };
    let per_request = |scalwsd: &Path| -> Result<f64> {
        let added = total(scalwsd, many)? - total(scalwsd, few)?;
        Ok(added / f64::from(many - few))
    };

    println!("| scalwsd | instructions per request | ratio |\n| --- | --- | --- |");
    let current = per_request(&process::program("scalwsd")?)?;
    let Some(baseline) = baseline else {
        println!("| current | {current:.0} | |");
        return Ok(());
    };

    let binary = if baseline.is_dir() { baseline.join("scalwsd") } else { baseline.to_owned() };
    let baseline = per_request(&binary)?;
    println!("| baseline | {baseline:.0} | 1 |\n| current | {current:.0} | {:.4} |", current / baseline);
    Ok(())
}

/// Returns all instructions of a `scalwsd` that starts, serves this many requests and exits.
fn total(scalwsd: &Path, requests: u32) -> Result<f64> {
    let dir = tempfile::tempdir()?;
    let manifests = dir.path().join("manifests");
    write_manifests(&manifests)?;

    // With one CPU, `scalwsd` has one worker thread, so no idle thread looks for work.
    let profile = dir.path().join("profile");
    let valgrind = format!(
        "exec taskset -c 0 valgrind --tool=callgrind --quiet --vgdb=no --callgrind-out-file='{}' '{}' \"$@\"",
        profile.display(),
        scalwsd.display()
    );
    let programs = Programs::new(&[("scalwsd", &valgrind)])?;
    let options = process::Options { replicas: 1, programs: programs.dir(), ..process::Options::default() };
    let up = Up::start(&manifests, &dir.path().join("state"), &options.without_hang_restarts())?;
    up.wait_within(START)
        .context("scalwsd did not start under valgrind; a baseline needs `use-libc-auxv` of rustix")?;

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(send(up.file().http, requests)).with_context(|| up.logs())?;
    up.stop()?;

    let profile = fs::read_to_string(profile)?;
    let total = profile.lines().find_map(|line| line.strip_prefix("totals:"));
    Ok(total.context("callgrind has written no total")?.trim().parse()?)
}

/// Writes an Ingress, whose backend is the echo server of `scalwsctl up`.
fn write_manifests(dir: &Path) -> Result<()> {
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
    let metadata = "{name: app, namespace: team, labels: {kubernetes.io/service-name: app}}";
    let objects = [
        ingress("team", "app", HOST, "app", 80),
        format!("{{apiVersion: v1, kind: Service, metadata: {metadata}, spec: {{ports: [{{name: http, port: 80}}]}}}}"),
        format!(
            "{{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {metadata}, addressType: IPv4, \
             ports: [{{name: http, port: {port}}}], endpoints: [{{addresses: [127.0.0.1]}}]}}"
        ),
    ];
    fs::create_dir(dir)?;
    Ok(fs::write(dir.join("app.yaml"), objects.join("\n---\n"))?)
}

async fn send(port: u16, requests: u32) -> Result<()> {
    let mut connection = Connection::open(port).await?;
    for _ in 0..requests {
        let status = connection.get(HOST, "/").await?.status;
        ensure!(status.is_success(), "the proxy responded with {status}");
    }
    Ok(())
}
