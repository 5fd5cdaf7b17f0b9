//! The commands of the backup guide restore an installation whose namespace is lost, with the owner of each host.

use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::charts;
use e2e::cluster::{Settings, built};
use e2e::markdown::{commands, section};
use e2e::operator::Operator;
use e2e::process::{program, stderr};
use serde_json::Value;

use super::fixture::{Fixture, gateway, ingress, serves};

const GUIDE: &str = include_str!("../../../../../../docs/guides/backup.md");
const CONTESTED: &str = "contested.test";

/// Runs the commands of a section with this clone's charts, in the directory of the backup.
fn follow(fixture: &Fixture, heading: &str, directory: &Path) -> Result<()> {
    let script = commands(section(GUIDE, heading)?).join("\n");
    let script = script.replace("oci://REGISTRY/charts/", &charts("")).replace(" --version VERSION", "");
    let mut path = vec![built("current/bin").context("no cluster binaries")?, program("scalwsctl")?.with_file_name("")];
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));

    let mut bash = Command::new("bash");
    bash.args(["-euxc", &script]).current_dir(directory).stdin(Stdio::null()).env_clear();
    bash.env("HOME", directory).env("PATH", std::env::join_paths(path)?);
    let output = bash.env("KUBECONFIG", fixture.release.plane.kubeconfig()).output()?;
    ensure!(output.status.success(), "{}\n{}", stderr(&output), fixture.release.logs());
    Ok(())
}

fn wait_for_owner(fixture: &Fixture, namespace: &str) -> Result<()> {
    let admin = Operator::new(Some(fixture.release.plane.kubeconfig()))?;
    fixture.until(&format!("{namespace} owns {CONTESTED}"), || {
        let output = admin.command("hosts --output json")?.output()?;
        let hosts: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap_or_default();
        Ok(hosts.iter().any(|row| row["host"] == CONTESTED && row["owner"] == namespace))
    })
}

fn shared_address(fixture: &Fixture) -> Result<IpAddr> {
    let mut address = String::new();
    fixture.until("the shared fleet has an address", || {
        address = fixture.kubectl("get service scalws-default -n scalws-system -o jsonpath={.status..ip}")?;
        Ok(!address.is_empty())
    })?;
    Ok(address.parse()?)
}

/// Makes `blog` the oldest claimant of a host that `default` owns, so that only the stored table knows the owner.
fn contest_a_host(fixture: &Fixture) -> Result<()> {
    let mut older = ingress("scalws", "blog.test");
    older["metadata"]["namespace"] = "blog".into();
    fixture.apply(std::slice::from_ref(&older))?;
    fixture.apply(&[ingress("scalws", CONTESTED)])?;
    wait_for_owner(fixture, "default")?;
    older["spec"]["rules"][0]["host"] = CONTESTED.into();
    fixture.apply(&[older])?;
    fixture.until("the edit has lost the host", || {
        Ok(!fixture.kubectl("get events -n blog --field-selector=reason=HostConflict -o name")?.is_empty())
    })
}

fn restart_without_the_table(fixture: &Fixture) -> Result<()> {
    fixture.kubectl("scale deployment scalws-controller -n scalws-system --replicas=0")?;
    fixture.until("no controller runs", || {
        Ok(fixture.kubectl("get pods -n scalws-system -l app.kubernetes.io/component=controller -o name")?.is_empty())
    })?;
    fixture.kubectl("delete configmap scalws-claims -n scalws-system")?;
    fixture.kubectl("scale deployment scalws-controller -n scalws-system --replicas=1").map(drop)
}

#[test]
fn the_guide_restores_a_lost_namespace_and_the_owners_of_a_running_installation() -> Result<()> {
    let Some(fixture) = Fixture::start_empty("the backup guide", Settings::default(), &["shop", "blog"])? else {
        return Ok(());
    };
    fixture.release.plane.images(&[])?;
    fixture.install("fleet.replicas=1")?;
    fixture.release.is_rolled_out()?;
    contest_a_host(&fixture)?;
    fixture.apply(&gateway("shop", "web", "before.test", &[80]))?;
    let own = fixture.address("shop", "web")?;
    fixture.until("the Gateway is served", || serves(own, 80, "before.test"))?;
    let gateway_pods = || fixture.kubectl("get pods -n shop -o jsonpath={.items[*].metadata.uid}");
    let pods_before = gateway_pods()?;

    let backup = tempfile::tempdir()?;
    follow(&fixture, "Back up", backup.path())?;
    fixture.kubectl("delete namespace scalws-system --timeout=180s")?;
    ensure!(serves(own, 80, "before.test")?, "the Gateway stopped serving without the controllers");
    follow(&fixture, "Restore a lost namespace", backup.path())?;

    wait_for_owner(&fixture, "default")?;
    let shared = shared_address(&fixture)?;
    fixture.until("the owner's backend responds", || serves(shared, 80, CONTESTED))?;
    fixture.apply(&gateway("shop", "web", "after.test", &[80]))?;
    fixture.until("the proxy of the Gateway gets changes again", || serves(own, 80, "after.test"))?;
    ensure!(gateway_pods()? == pods_before, "the restore replaced the proxy of the Gateway");

    restart_without_the_table(&fixture)?;
    wait_for_owner(&fixture, "blog")?;
    follow(&fixture, "Restore the owners of a running installation", backup.path())?;
    wait_for_owner(&fixture, "default")?;
    fixture.until("the owner's backend responds again", || serves(shared, 80, CONTESTED))
}
