//! The example values must be valid, and those for bare metal must serve requests in a second installation.

use std::fs;
use std::net::{Ipv6Addr, TcpStream};

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::charts;

use super::fixture::{Fixture, NODE, ingress, serves};

pub(super) fn the_api_server_accepts_each(fixture: &Fixture) -> Result<()> {
    let plane = &fixture.release.plane;
    let examples = fs::read_dir(charts("scalws/examples"))?.collect::<Result<Vec<_>, _>>()?;
    ensure!(examples.len() >= 5, "examples are missing: {examples:?}");
    for example in examples {
        let values = format!("--values={}", example.path().display());
        let objects = plane.helm(&["template", "example", &charts("scalws"), "--kube-version=1.37.2", &values])?;
        plane.kubectl_stdin(&objects, &["create", "--filename=-", "--dry-run=server"]).context(values)?;
    }
    Ok(())
}

pub(super) fn a_namespaced_installation_on_the_host_network_serves_beside_the_first(fixture: &Fixture) -> Result<()> {
    let plane = &fixture.release.plane;
    let example = format!("--values={}", charts("scalws/examples/bare-metal.yaml"));
    let values = format!(
        "--set=controller.name=edge,controller.replicas=1,controller.watchNamespaces={{default}},\
         fleet.addresses={{{NODE}}},fleet.drain.delaySeconds=1"
    );
    fixture.apply(&[ingress("scalws", "first.test"), ingress("edge", "second.test")])?;
    plane.helm(&["install", "edge", &charts("scalws"), "--namespace=edge", "--create-namespace", &example, &values])?;
    let served = fixture.until("the node serves the second class", || serves(NODE.into(), 80, "second.test"));
    served.with_context(|| {
        let logs = fixture.kubectl("logs -n edge -l app.kubernetes.io/name=scalws --all-containers --prefix");
        logs.unwrap_or_default()
    })?;
    ensure!(!serves(NODE.into(), 80, "first.test")?, "the second installation serves the class of the first");

    // Explicit paths: recursive descent (`..`) visits the fields of an object in random order.
    let fields = "{.items[*].metadata.resourceVersion},{.items[*].status.loadBalancer.ingress[*].ip}";
    let statuses = || fixture.kubectl(&format!("get ingresses -o jsonpath={fields}"));
    let mut before = String::new();
    fixture.until("both Ingresses have an address", || {
        before = statuses()?;
        Ok(before.split_once(',').is_some_and(|(_, addresses)| addresses.split(' ').count() == 2))
    })?;
    fixture.until("the second fleet is current", || {
        Ok(fixture.kubectl("get proxyfleet default -n edge -o jsonpath={.status.current}")? == "1")
    })?;
    // The test shares the node's network namespace. These are the ports of HTTP, the agent and the probes.
    for port in [80, 9446, 9447] {
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).with_context(|| format!("port {port} over IPv6"))?;
    }
    for (scope, expected) in [("-n default", true), ("-n shop", false), ("-n scalws-system", false), ("-A", false)] {
        let account = "system:serviceaccount:edge:edge-controller";
        let result = fixture.kubectl(&format!("auth can-i list secrets {scope} --as={account}"));
        ensure!(result.is_ok() == expected, "listing Secrets with {scope}: {result:?}");
    }
    let writers = fixture.kubectl("get events -n edge -o jsonpath={..reportingInstance}")?;
    ensure!(!writers.contains("scalws-controller"), "the first installation reported on the second fleet: {writers}");
    let after = statuses()?;
    ensure!(after == before, "the installations overwrite each other's addresses: {before} became {after}");

    fixture.kubectl("delete ingresses first.test second.test")?;
    plane.helm(&["uninstall", "edge", "--namespace=edge"]).map(drop)
}
