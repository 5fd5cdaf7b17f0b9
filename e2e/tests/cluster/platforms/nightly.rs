//! Turning HTTP/3 on and off in a release never changes a TCP port, although a UDP port has the same number.

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::charts;
use serde_json::{Value, json};

use super::fixture::Fixture;

const PORTS: &str = "--set=fleet.ports.https=8443,fleet.service.nodePorts.https=30443,fleet.hostPort.enabled=true";
/// Without controllers, there is no webhook whose timeout slows down each upgrade.
const FLEET_ONLY: &str = "--set=controller.enabled=false";
const ON: &str = "--set=fleet.settings.tls.http3=true";
const OFF: &str = "--set=fleet.settings.tls.http3=false";
const TCP: &str = "443/TCP>8443@30443";
const UDP: &str = "443/UDP>8443@30443";

fn install(fixture: &Fixture, setting: &str) -> Result<()> {
    fixture.helm(&["install", "scalws", &charts("scalws"), FLEET_ONLY, PORTS, setting])?;
    Ok(())
}

/// Returns the ports with the number 443 of a Service.
fn ports_of(service: &Value) -> impl Iterator<Item = &Value> {
    service["spec"]["ports"].as_array().into_iter().flatten().filter(|port| port["port"] == 443)
}

/// Checks the ports 443 of the fleet's Service, and the protocols of the host ports 443 of its pods.
fn expect(fixture: &Fixture, of_service: &[&str], of_pod: &str) -> Result<()> {
    let service = fixture.get("service", "scalws-system", "scalws-default")?;
    let describe = |port: &Value| {
        format!("443/{}>{}@{}", port["protocol"].as_str().unwrap_or_default(), port["targetPort"], port["nodePort"])
    };
    let ports: Vec<String> = ports_of(&service).map(describe).collect();
    ensure!(ports == of_service, "the Service has {ports:?}, not {of_service:?}");

    let path = "{.spec.template.spec.containers[*].ports[?(@.hostPort==443)].protocol}";
    let protocols = fixture.kubectl(&format!("get deployment scalws-default -nscalws-system -ojsonpath={path}"))?;
    ensure!(protocols == of_pod, "the pods have {protocols:?}, not {of_pod:?}");
    Ok(())
}

#[test]
fn helm_4_adds_and_removes_the_udp_port() -> Result<()> {
    let Some(fixture) = Fixture::start("HTTP/3 with Helm 4", Vec::new())? else { return Ok(()) };
    install(&fixture, OFF)?;

    fixture.upgrade(&[ON])?;
    expect(&fixture, &[TCP, UDP], "TCP UDP")?;
    fixture.upgrade(&[OFF])?;
    expect(&fixture, &[TCP], "TCP")?;
    fixture.helm(&["rollback", "scalws"])?;
    expect(&fixture, &[TCP, UDP], "TCP UDP")
}

#[test]
fn helm_3_prints_the_patch_that_adds_the_udp_port_and_then_keeps_both_ports() -> Result<()> {
    let Some(mut fixture) = Fixture::start("HTTP/3 with Helm 3", Vec::new())? else { return Ok(()) };
    fixture.use_helm_3()?;
    install(&fixture, OFF)?;

    let error = fixture.upgrade(&[ON]).err().context("the upgrade would have replaced the TCP port")?.to_string();
    expect(&fixture, &[TCP], "TCP")?;
    let command = error.lines().find_map(|line| line.strip_prefix("kubectl ")).with_context(|| error.clone())?;
    fixture.kubectl(&command.replace('\'', ""))?;

    fixture.upgrade(&[ON])?;
    expect(&fixture, &[TCP, UDP], "TCP UDP")?;
    fixture.upgrade(&["--set=fleet.extraPorts[0].port=5432,fleet.extraPorts[0].protocol=TCP"])?;
    expect(&fixture, &[TCP, UDP], "TCP UDP")?;
    fixture.helm(&["rollback", "scalws", "1"])?;
    expect(&fixture, &[TCP, UDP], "TCP")
}

#[test]
fn helm_3_keeps_a_udp_port_that_it_has_installed() -> Result<()> {
    let Some(mut fixture) = Fixture::start("HTTP/3 installed with Helm 3", Vec::new())? else { return Ok(()) };
    fixture.use_helm_3()?;
    install(&fixture, ON)?;
    expect(&fixture, &[TCP, UDP], "TCP UDP")?;

    fixture.upgrade(&[OFF])?;
    expect(&fixture, &[TCP, UDP], "TCP")?;
    fixture.upgrade(&[ON])?;
    expect(&fixture, &[TCP, UDP], "TCP UDP")
}

#[test]
fn the_service_of_a_gateway_gains_and_loses_the_udp_port_and_keeps_its_node_port() -> Result<()> {
    let Some(mut fixture) = Fixture::start("HTTP/3 in the fleet of a Gateway", Vec::new())? else { return Ok(()) };
    fixture.install(&[])?;
    let name = fixture.provision_gateway("web", &Value::Null)?;
    let tls = json!({ "certificateRefs": [{ "name": "missing" }] });
    let listener = json!({ "name": "https", "port": 443, "protocol": "HTTPS", "tls": tls });
    let patch = json!([{ "op": "add", "path": "/spec/listeners/-", "value": listener }]);
    fixture.kubectl(&format!("patch gateway web --namespace=shop --type=json --patch={patch}"))?;
    let ports = || -> Result<Vec<Value>> { Ok(ports_of(&fixture.get("service", "shop", &name)?).cloned().collect()) };
    fixture.until("the Service has the HTTPS port", || Ok(ports()?.len() == 1))?;
    let before = ports()?;

    fixture.upgrade(&["--set=gatewayFleets.settings.tls.http3=true"])?;
    fixture.until("the Service has a second port", || Ok(ports()?.len() == 2))?;
    let both = ports()?;
    ensure!(both[0] == before[0] && both[1]["protocol"] == "UDP" && both[1]["targetPort"] == 443, "{both:?}");

    fixture.upgrade(&["--set=gatewayFleets.settings.tls.http3=false"])?;
    fixture.until("the Service has only its TCP port", || Ok(ports()? == before))
}
