//! These tests run the DNS steps of the cut-over guide with external-dns and a real API server.
//!
//! No Ingress controller runs, so the tests write the address of each class into the status of its Ingresses.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{ControlPlane, Settings, built};
use e2e::http_client::get;
use e2e::process::{ChildGuard, stderr};
use serde_json::{Value, json};
use testkit::{not_run, until};
use tokio::runtime::Runtime;

use super::{INSTALLATION, Shell, TIMEOUT, command};

const WHAT: &str = "the cut-over guide with external-dns";
const OLD_ADDRESS: &str = "192.0.2.1";
const NEW_ADDRESS: &str = "192.0.2.2";
/// The fixed port of `--webhook-server`, on loopback in the cluster's network namespace.
const PROVIDER_PORT: u16 = 8888;

const CUT_OVER: &str = r#"{"spec":{"ingressClassName":"scalws"}"#;
const ROLL_BACK: &str = r#"{"spec":{"ingressClassName":"nginx"}"#;

/// The Ingresses of the migration test, and a zone that external-dns keeps their records in.
struct Fixture {
    program: PathBuf,
    flags: &'static [&'static str],
    shell: Shell,
    /// Another external-dns, which serves its `inmemory` provider so that the records outlive each sync.
    _provider: ChildGuard,
    runtime: Runtime,
    plane: ControlPlane,
}

impl Fixture {
    fn start(flags: &'static [&'static str]) -> Result<Option<Fixture>> {
        let Some(program) = built("external-dns") else {
            not_run(WHAT, "missing: external-dns; run `cargo xtask nightly cluster external_dns`");
            return Ok(None);
        };
        let Some(plane) = ControlPlane::start(WHAT, &Settings::default())? else { return Ok(None) };
        let runtime = plane.enter()?;
        plane.apply(INSTALLATION)?;

        let mut provider = Command::new(&program);
        provider.args(["--webhook-server", "--provider=inmemory", "--inmemory-zone=example.com"]);
        provider.args(["--source=empty", "--policy=sync", "--metrics-address=127.0.0.1:0", "--log-level=warning"]);
        let _provider = ChildGuard::spawn(&mut provider)?;
        let fixture = Fixture { program, flags, shell: Shell::new(&plane)?, _provider, runtime, plane };
        until(TIMEOUT, "the provider responds", || Ok(fixture.records().is_ok()))?;
        Ok(Some(fixture))
    }

    /// Returns the A records as `HOST ["ADDRESS"]`, sorted.
    fn records(&self) -> Result<Vec<String>> {
        let reply = self.runtime.block_on(get(PROVIDER_PORT, "localhost", "/records"))?;
        let all: Vec<Value> = serde_json::from_slice(&reply.body)?;
        let addresses = all.iter().filter(|record| record["recordType"] == "A");
        let line = |record: &Value| format!("{} {}", record["dnsName"].as_str().unwrap_or_default(), record["targets"]);
        let mut records: Vec<_> = addresses.map(line).collect();
        records.sort();
        Ok(records)
    }

    fn write_statuses(&self) -> Result<()> {
        let columns = "--output=jsonpath={range .items[*]}{.metadata.name} {.spec.ingressClassName}{\"\\n\"}{end}";
        for line in self.plane.kubectl(&["--namespace=shop", "get", "ingress", columns])?.lines() {
            let (name, class) = line.split_once(' ').context("an Ingress without a class")?;
            let address = if class == "nginx" { OLD_ADDRESS } else { NEW_ADDRESS };
            let patch =
                format!("--patch={}", json!({ "status": { "loadBalancer": { "ingress": [{ "ip": address }] } } }));
            self.plane.kubectl(&["--namespace=shop", "patch", "ingress", name, "--subresource=status", &patch])?;
        }
        Ok(())
    }

    /// Runs one sync, and fails unless both hosts then have only `address`.
    fn resolves_to(&self, address: &str) -> Result<()> {
        self.write_statuses()?;
        let mut sync = Command::new(&self.program);
        sync.args([
            "--once",
            "--source=ingress",
            "--provider=webhook",
            "--policy=sync",
            "--metrics-address=127.0.0.1:0",
        ]);
        let output = sync.arg("--kubeconfig").arg(self.plane.kubeconfig()).args(self.flags).output()?;
        ensure!(output.status.success(), "external-dns: {}", stderr(&output));

        let records = self.records()?;
        let wanted = ["admin", "shop"].map(|name| format!(r#"{name}.example.com ["{address}"]"#));
        ensure!(records == wanted, "the records are {records:?}, not {wanted:?}");
        Ok(())
    }

    fn point_dns_at(&self, address: &str) -> Result<()> {
        self.shell.run(&command("/target=ADDRESS")?.replace("ADDRESS", address), 0)?;
        self.resolves_to(address)
    }
}

/// Follows the guide with an external-dns that has `flags`, and checks the records after each step.
fn follow_the_guide(flags: &'static [&'static str]) -> Result<()> {
    let Some(fixture) = Fixture::start(flags)? else { return Ok(()) };
    let step = |parts: &[&str], address| {
        fixture.shell.follow(parts)?;
        fixture.resolves_to(address).with_context(|| format!("after {parts:?}"))
    };
    fixture.resolves_to(OLD_ADDRESS)?;
    step(&["> old.json", "-copy\")"], OLD_ADDRESS)?;

    fixture.point_dns_at(NEW_ADDRESS)?;
    step(&[CUT_OVER], NEW_ADDRESS)?;

    step(&[ROLL_BACK], NEW_ADDRESS)?;
    fixture.point_dns_at(OLD_ADDRESS)?;

    // Because the annotations still have the old address, the records move only if the clean-up removes them.
    step(&[CUT_OVER], OLD_ADDRESS)?;
    step(&["/target-", "delete ingress -l scalws-copy"], NEW_ADDRESS)
}

#[test]
fn records_move_only_when_the_guide_says_so() -> Result<()> {
    follow_the_guide(&[])
}

#[test]
fn the_guide_works_with_the_old_annotation_prefix_and_a_class_filter() -> Result<()> {
    follow_the_guide(&[
        "--annotation-prefix=external-dns.alpha.kubernetes.io/",
        "--ingress-class=nginx",
        "--ingress-class=scalws",
    ])
}
