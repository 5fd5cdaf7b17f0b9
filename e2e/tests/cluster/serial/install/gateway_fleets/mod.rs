//! Each Gateway gets its own pods, which outlive changes to listeners and controllers and receive only its configuration.

mod fixture;
mod nightly;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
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

fn orphans_get_nothing_of_the_successor(fixture: &Fixture, secrets: &mut Secrets) -> Result<()> {
    let (old, new) = (GATEWAYS[1], ["blog", "web", "successors.test"]);
    let orphan = pods(fixture, old, "metadata.uid")?.pop().context("no pod")?;
    let deployment = fixture.kubectl("get deployments -n blog -o name")?;
    let deployment = deployment.trim();
    fixture.kubectl("delete gateway web -n blog --cascade=orphan")?;
    create(fixture, secrets, new)?;
    wait_until_served(fixture, new, 443)?;
    let found = received(&orphan, secrets)?;
    ensure!(found.is_subset(&only(old[2])), "the orphan received {found:?}");

    // Now the old Deployment claims the successor as its owner, and a new pod of it tries to enroll.
    let uid = fixture.kubectl("get gateway web -n blog -o jsonpath={.metadata.uid}")?;
    let owner = serde_json::json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "name": "web", "uid": uid, "controller": true,
    });
    fixture.kubectl(&format!(
        r#"patch {deployment} -n blog --type=merge -p {{"metadata":{{"ownerReferences":[{owner}]}}}}"#
    ))?;
    let known = pods(fixture, new, "metadata.name")?;
    fixture.kubectl(&format!("scale {deployment} -n blog --replicas=2"))?;
    let mut intruder = String::new();
    fixture.until("the controller logs that it rejected the new pod", || {
        intruder =
            pods(fixture, new, "metadata.name")?.into_iter().find(|pod| !known.contains(pod)).unwrap_or_default();
        let log =
            fixture.release.kubectl(&["logs", "--selector=app.kubernetes.io/component=controller", "--tail=-1"])?;
        Ok(!intruder.is_empty() && log.lines().any(|line| line.contains(&intruder) && line.contains("WARN")))
    })?;
    let intruder = fixture.kubectl(&format!("get pod {intruder} -n blog -o jsonpath={{.metadata.uid}}"))?;
    let found = [received(&orphan, secrets)?, received(&intruder, secrets)?];
    ensure!(found[0].is_subset(&only(old[2])) && found[1].is_empty(), "the orphans received {found:?}");
    Ok(())
}

#[test]
fn each_gateway_keeps_its_own_pods_which_receive_only_its_configuration() -> Result<()> {
    let what = "a fleet per Gateway on a cluster with a node";
    let Some(fixture) = Fixture::start(what, Vec::new(), 2, &["shop", "blog"])? else { return Ok(()) };
    let mut secrets = Secrets::default();
    GATEWAYS.into_iter().try_for_each(|gateway| create(&fixture, &mut secrets, gateway))?;
    let addresses = GATEWAYS.into_iter().map(|gateway| wait_until_served(&fixture, gateway, 443));
    let addresses = addresses.collect::<Result<BTreeSet<_>>>()?;
    ensure!(addresses.len() == GATEWAYS.len(), "Gateways share an address: {addresses:?}");
    no_pod_is_replaced(&fixture)?;
    for gateway in GATEWAYS {
        let uids = pods(&fixture, gateway, "metadata.uid")?;
        ensure!(uids.len() == 1, "{gateway:?} has the pods {uids:?}");
        let found = received(&uids[0], &secrets)?;
        ensure!(found == only(gateway[2]), "{gateway:?} received {found:?}");
    }
    orphans_get_nothing_of_the_successor(&fixture, &mut secrets)?;

    fixture.kubectl("delete gateways --all -A")?;
    fixture.until("the objects of deleted Gateways in shop are gone", || {
        let kinds = "deployments,pods,services,serviceaccounts,configmaps,poddisruptionbudgets";
        Ok(fixture.kubectl(&format!("get {kinds} -n shop -l scalws.io/gateway-fleet -o name"))?.is_empty())
    })
}
