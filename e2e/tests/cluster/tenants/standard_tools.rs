//! `kubectl wait`, Helm and, in the nightly tier, kstatus and gwctl read the status of the installation.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::built;
use e2e::cluster::release::{NAMESPACE, processes_of};
use e2e::outage::Undo;
use e2e::process::{children_of, stderr};
use e2e::shop::tls_secret;
use testkit::{nightly, until};

use super::{Fixture, LIMIT};

const GUIDE: &str = include_str!("../../../../docs/guides/application-teams.md");
const LIVE: &str = r#"{.status.parents[*].conditions[?(@.type=="scalws.io/Live")].observedGeneration}"#;

fn kubectl(fixture: &Fixture, line: &str) -> Result<String> {
    fixture.release.plane.kubectl(&line.split(' ').collect::<Vec<_>>())
}

/// Waits for `Ready` and the other conditions of kstatus. In the nightly tier, the library itself must agree.
fn becomes(fixture: &Fixture, object: &str, expected: &str) -> Result<()> {
    let query = r#"{.status.conditions[?(@.type=="Ready")].status}/{.status.conditions[?(@.type=="Reconciling")].status}/{.status.conditions[?(@.type=="Stalled")].status}"#;
    let wanted = match expected {
        "Current" => "True//",
        "InProgress" => "False/True/",
        _ => "False//True",
    };
    until(LIMIT, &format!("{object} is {expected}"), || {
        let read = kubectl(
            fixture,
            &format!("get {object} --output=jsonpath={query},{{.metadata.generation}},{{.status.observedGeneration}}"),
        )?;
        Ok(
            matches!(read.split(',').collect::<Vec<_>>()[..], [conditions, generation, observed] if conditions == wanted && generation == observed),
        )
    })?;
    kstatus_says(&kubectl(fixture, &format!("get {object} --output=json"))?, expected)
}

fn kstatus_says(json: &str, expected: &str) -> Result<()> {
    if !nightly() {
        return Ok(());
    }
    let mut kstatus = Command::new(built("kstatus").context("kstatus is not built")?);
    let mut child = kstatus.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    child.stdin.take().context("no input")?.write_all(json.as_bytes())?;
    let status = String::from_utf8(child.wait_with_output()?.stdout)?;
    eprint!("kstatus: {status}");
    ensure!(status.starts_with(expected), "kstatus says {status} about {json}");
    Ok(())
}

pub(super) fn kubectl_waits_for_exactly_one_generation(fixture: &Fixture) -> Result<()> {
    ensure!(GUIDE.contains(LIVE), "the guide has another JSONPath");
    let shop = &fixture.shop;
    let wait = |generation: &str, timeout: &str| {
        shop.kubectl(&format!("wait httproute/web --for=jsonpath={LIVE}={generation} --timeout={timeout}"))
    };
    wait("1", "3m")?;
    let pod = fixture.release.kubectl(&[
        "get",
        "pods",
        "--selector=app.kubernetes.io/component=proxy",
        "--output=jsonpath={.items[0].metadata.uid}",
    ])?;
    let supervisor = *processes_of(&pod, &["scalws-agent"])?.first().context("no agent")?;
    let worker = children_of(supervisor).first().context("the agent has no worker")?.pid;
    let frozen = [Undo::freeze(supervisor)?, Undo::freeze(worker)?];
    // A second parent must not give the JSONPath a second result.
    let patch = r#"[{"op":"add","path":"/spec/hostnames/-","value":"new.apps.example.com"},{"op":"add","path":"/spec/parentRefs/-","value":{"name":"second","namespace":"bank"}}]"#;
    let second = "{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: second, namespace: bank}, spec: {gatewayClassName: scalws, \
        listeners: [{name: http, port: 80, protocol: HTTP, hostname: '*.apps.example.com', allowedRoutes: {namespaces: {from: All}}}]}}";
    fixture.release.plane.apply(second)?;
    let generation = shop.kubectl(&format!(
        "patch httproute web --type=json --patch={patch} --output=jsonpath={{.metadata.generation}}"
    ))?;
    let accepted = r#"{.status.parents[*].conditions[?(@.type=="Accepted")].observedGeneration}"#;
    until(LIMIT, "both parents accept", || {
        Ok(shop.kubectl(&format!("get httproute/web --output=jsonpath={accepted}"))?
            == format!("{generation} {generation}"))
    })?;
    ensure!(wait(&generation, "1s").is_err() && wait("1", "1s").is_err(), "live although the proxy is stopped");
    drop(frozen);
    wait(&generation, "3m")?;

    let ingress = e2e::shop::ingress_tls("shop", "tls", "tls.example.com", "web", 80, "tls").replace("nginx", "scalws");
    shop.apply(&ingress)?;
    shop.cli.run("wait ingress/tls --certificates --timeout 3s", 1, &["Secret shop/tls"])?;
    let expired = e2e::shop::Pair::valid_in("tls.example.com", 2000..2001)?;
    shop.apply(&expired.secret("shop", "tls", &expired.key))?;
    shop.cli.run("wait ingress/tls --certificates --timeout 3s", 1, &["Secret shop/tls expired at 2001-01-01"])?;
    shop.apply(&tls_secret("shop", "tls", "tls.example.com")?.1)?;
    shop.cli.run("wait ingress/tls --certificates --strict --timeout 3m", 0, &[]).map(drop)
}

pub(super) fn policies_follow_the_conventions(fixture: &Fixture) -> Result<()> {
    const POLICY: &str = "routepolicy/staff --namespace=shop";
    becomes(fixture, POLICY, "Current")?;
    let ancestor = kubectl(
        fixture,
        &format!(
            "get {POLICY} --output=jsonpath={{.status.ancestors[0].ancestorRef.name}},{{.status.ancestors[0].conditions[0].status}}"
        ),
    )?;
    ensure!(ancestor == "web,True", "{ancestor}");
    let affected = r#"conditions[?(@.type=="scalws.io/RoutePolicyAffected")].message"#;
    for (object, path, wanted) in [
        (
            "httproute/web --namespace=shop",
            ".status.parents[0]",
            "affected by RoutePolicy staff, a RoutePolicy of another namespace",
        ),
        ("gateway/public --namespace=bank", ".status", "affected by RoutePolicy vault-policy"),
    ] {
        until(LIMIT, wanted, || {
            Ok(kubectl(fixture, &format!("get {object} --output=jsonpath={{{path}.{affected}}}"))? == wanted)
        })?;
    }
    if nightly() {
        for (line, wanted) in [
            ("get policies -A", "staff"),
            ("get policycrds", "routepolicies.scalws.io"),
            ("describe httproutes web -n shop", "affected by RoutePolicy staff"),
        ] {
            let mut gwctl = Command::new(built("gwctl").context("gwctl is not built")?);
            let output = gwctl.env("KUBECONFIG", fixture.release.plane.kubeconfig()).args(line.split(' ')).output()?;
            let text = String::from_utf8_lossy(&output.stdout);
            eprintln!("$ gwctl {line}\n{text}{}", stderr(&output));
            ensure!(text.contains(wanted), "gwctl {line} does not show {wanted}");
        }
    }

    let policy = |spec: &str| {
        format!(
            "{{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {{name: new, namespace: shop}}, spec: {{{spec}}}}}"
        )
    };
    let unseen = fixture
        .release
        .plane
        .kubectl_stdin(&policy(""), &["create", "--dry-run=server", "--filename=-", "--output=json"])?;
    ensure!(unseen.contains(r#""observedGeneration": -1"#), "{unseen}");
    kstatus_says(&unseen, "InProgress")?;
    for (spec, expected) in [
        ("targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: absent}]", "InProgress"),
        ("allowSourceRanges: [10.0.0.0/33]", "Failed"),
        ("allowSourceRanges: [10.0.0.0/8]", "Current"),
    ] {
        fixture.shop.apply(&policy(spec))?;
        becomes(fixture, "routepolicy/new --namespace=shop", expected)?;
    }
    Ok(())
}

pub(super) fn a_fleet_without_proxies_is_not_green(fixture: &Fixture) -> Result<()> {
    const FLEET: &str = "proxyfleet/default --namespace=scalws-system";
    let programmed = |status: &str| {
        kubectl(
            fixture,
            &format!("wait gateway/public --namespace=bank --for=condition=Programmed={status} --timeout=3m"),
        )
    };
    programmed("True")?;
    for (auth, expected) in [(r#"{"url":"http://sso.test/$unknown"}"#, "Failed"), ("null", "Current")] {
        kubectl(
            fixture,
            &format!(r#"patch {FLEET} --type=merge --patch={{"spec":{{"settings":{{"globalAuth":{auth}}}}}}}"#),
        )?;
        becomes(fixture, FLEET, expected)?;
    }
    for (replicas, status, expected) in [(0, "False", "InProgress"), (1, "True", "Current")] {
        fixture.release.kubectl(&["scale", "deployment/scalws-default", &format!("--replicas={replicas}")])?;
        programmed(status)?;
        becomes(fixture, FLEET, expected)?;
    }
    Ok(())
}

pub(super) fn the_crds_survive_their_release(fixture: &Fixture) -> Result<()> {
    fixture.release.plane.helm(&[&["uninstall", "scalws-crds", "--wait"], NAMESPACE].concat())?;
    fixture.shop.kubectl("get routepolicy staff")?;
    let deleted = kubectl(fixture, "get crds --output=jsonpath={.items[*].metadata.deletionTimestamp}")?;
    ensure!(deleted.is_empty(), "a CRD is being deleted");
    Ok(())
}
