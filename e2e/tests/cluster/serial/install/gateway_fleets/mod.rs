//! Each Gateway gets its own pods, which outlive changes to listeners and controllers and receive only its
//! configuration.
//! The tests of the example values and of ACME continue on the same cluster, which saves starting another.

mod acme;
mod backup;
mod examples;
mod fixture;
mod nightly;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Settings;
use e2e::secrets::{Secrets, files};
use e2e::shop::Pair;

use self::fixture::{Fixture, gateway, serves};
use super::programs_of;

/// The namespace, name and host of each Gateway. The first shares its name with one and its namespace with the other.
const GATEWAYS: [[&str; 3]; 3] =
    [["shop", "web", "storefront.test"], ["blog", "web", "publishing.test"], ["shop", "admin", "backoffice.test"]];

/// Creates a Gateway with a new key, and records its key and host under the name of the host.
fn create(fixture: &Fixture, secrets: &mut Secrets, [namespace, name, host]: [&str; 3]) -> Result<()> {
    let pair = Pair::new(host)?;
    secrets.add_key(&format!("key of {host}"), &pair.key)?;
    secrets.add(host, host);
    fixture.release.plane.apply(&pair.secret(namespace, host, &pair.key))?;
    fixture.apply(&gateway(namespace, name, host, &[443]))
}

fn wait_until_served(fixture: &Fixture, [namespace, name, host]: [&str; 3], port: u16) -> Result<IpAddr> {
    let address = fixture.address(namespace, name)?;
    fixture.until(&format!("{host} is served on port {port}"), || serves(address, port, host))?;
    Ok(address)
}

/// Returns a field of each pod that is labeled with the Gateway's name.
fn pods(fixture: &Fixture, [namespace, name, _]: [&str; 3], field: &str) -> Result<Vec<String>> {
    let selector = format!("gateway.networking.k8s.io/gateway-name={name}");
    let values =
        fixture.kubectl(&format!("get pods -n {namespace} -l {selector} -o jsonpath={{.items[*].{field}}}"))?;
    Ok(values.split_whitespace().map(str::to_owned).collect())
}

/// Returns the names of the keys and hosts on a pod's volume, which holds all that its agent has received.
fn received(pod_uid: &str, secrets: &Secrets) -> Result<BTreeSet<String>> {
    let pid = programs_of(pod_uid)?.pop().context("the pod has no processes")?;
    let volume = Path::new(&format!("/proc/{pid}/root")).join("run/scalws");
    let (search, files) = (secrets.search()?, files(&volume)?);
    Ok(files.iter().flat_map(|(_, bytes)| search.found(bytes)).map(str::to_owned).collect())
}

fn only(host: &str) -> BTreeSet<String> {
    [format!("key of {host}"), host.to_owned()].into()
}

fn no_pod_is_replaced(fixture: &Fixture) -> Result<()> {
    let workloads = || {
        let columns = "custom-columns=A:metadata.uid,B:metadata.generation,C:status.containerStatuses[*].containerID";
        fixture.kubectl(&format!("get deployments,pods -A -l scalws.io/gateway-fleet -o {columns}"))
    };
    let before = workloads()?;
    let mut ports = vec![443];
    // A port that serves proves that the current leader has updated the Service and the pod.
    let mut add_listener = |port, when: &str| {
        let [namespace, name, host] = GATEWAYS[0];
        ports.push(port);
        fixture.apply(&gateway(namespace, name, host, &ports))?;
        wait_until_served(fixture, GATEWAYS[0], port)?;
        let after = workloads()?;
        ensure!(after == before, "{when}:\n{before}\nbecame\n{after}");
        Ok(())
    };
    // The agent serves its metrics on this port.
    add_listener(9446, "after a new listener")?;
    let leader =
        fixture.release.kubectl(&["get", "lease/scalws-controller", "-o", "jsonpath={.spec.holderIdentity}"])?;
    let controllers = fixture.release.kubectl(&["get", "pods", "-o", "jsonpath={.items[*].metadata.name}"])?;
    let leader = controllers.split(' ').find(|pod| leader.contains(pod)).context(leader.clone())?;
    fixture.release.kubectl(&["delete", "pod", leader])?;
    add_listener(80, "after a failover")?;
    fixture.release.kubectl(&["delete", "pods", "--selector=app.kubernetes.io/component=controller"])?;
    add_listener(8080, "after a restart of all controllers")
}

/// Pods that outlived their fleet would keep serving routes and grants that were revoked since.
fn pods_stop_when_their_gateway_leaves(fixture: &Fixture, secrets: &mut Secrets) -> Result<()> {
    let (orphaning, moving, successor) = (GATEWAYS[1], GATEWAYS[2], ["blog", "web", "successors.test"]);
    let set_class = |class: &str| {
        fixture.kubectl(&format!(
            r#"patch gateway admin -n shop --type=merge -p {{"spec":{{"gatewayClassName":"{class}"}}}}"#
        ))
    };
    let old = [pods(fixture, orphaning, "metadata.uid")?, pods(fixture, moving, "metadata.uid")?].concat();
    let address = fixture.address("shop", "admin")?;
    set_class("elsewhere")?;
    fixture.kubectl("delete gateway web -n blog --cascade=orphan")?;
    create(fixture, secrets, successor)?;
    fixture.until("the old pods are gone", || {
        let all = fixture.kubectl("get pods -A -o jsonpath={.items[*].metadata.uid}")?;
        Ok(!old.iter().any(|uid| all.contains(uid)))
    })?;
    set_class("scalws-per-gateway")?;
    wait_until_served(fixture, successor, 443)?;
    let found = received(&pods(fixture, successor, "metadata.uid")?.pop().context("no pod")?, secrets)?;
    ensure!(found == only(successor[2]), "the successor received {found:?}");
    fixture.until("the Gateway is served at its old address", || serves(address, 443, moving[2]))
}

/// The API server reaches the webhook through its Service, after all controllers have been replaced.
fn the_webhook_denies_a_typo(fixture: &Fixture) -> Result<()> {
    let line = "create ingress typo --dry-run=server --class=scalws --rule=typo.test/*=web:80 \
        --annotation=nginx.ingress.kubernetes.io/allowlist-source-range=10.0.0.0/33";
    fixture.until("the webhook denies a typo", || {
        Ok(fixture.kubectl(line).is_err_and(|error| error.to_string().contains("is not a valid CIDR")))
    })
}

#[test]
fn each_gateway_has_its_own_pods_and_configuration_and_acme_issues_certificates() -> Result<()> {
    let what = "a fleet per Gateway on a cluster with a node";
    let Some(fixture) = Fixture::start(what, Settings::default(), 2, &["shop", "blog"])? else { return Ok(()) };
    let mut secrets = Secrets::default();
    GATEWAYS.into_iter().try_for_each(|gateway| create(&fixture, &mut secrets, gateway))?;
    let addresses = GATEWAYS.into_iter().map(|gateway| wait_until_served(&fixture, gateway, 443));
    let addresses = addresses.collect::<Result<BTreeSet<_>>>()?;
    ensure!(addresses.len() == GATEWAYS.len(), "Gateways share an address: {addresses:?}");
    no_pod_is_replaced(&fixture)?;
    the_webhook_denies_a_typo(&fixture)?;
    for gateway in GATEWAYS {
        let uids = pods(&fixture, gateway, "metadata.uid")?;
        ensure!(uids.len() == 1, "{gateway:?} has the pods {uids:?}");
        let found = received(&uids[0], &secrets)?;
        ensure!(found == only(gateway[2]), "{gateway:?} received {found:?}");
    }
    pods_stop_when_their_gateway_leaves(&fixture, &mut secrets)?;

    fixture.kubectl("delete gateways --all -A")?;
    fixture.until("the objects of deleted Gateways in shop are gone", || {
        let kinds = "deployments,pods,services,serviceaccounts,configmaps,poddisruptionbudgets";
        Ok(fixture.kubectl(&format!("get {kinds} -n shop -l scalws.io/gateway-fleet -o name"))?.is_empty())
    })?;
    examples::the_api_server_accepts_each(&fixture)?;
    examples::a_namespaced_installation_on_the_host_network_serves_beside_the_first(&fixture)?;
    acme::three_values_lead_to_certificates_that_outlive_the_release(&fixture)
}
