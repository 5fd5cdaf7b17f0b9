//! Creating and deleting 90 Gateways must not disturb another, leave objects behind or add watches.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use e2e::cluster::Settings;
use e2e::replicas::relay::Relay;
use e2e::traffic::{Plan, Target, Traffic};
use serde_json::{Value, json};

use super::super::fixture::{Fixture, gateway, serves};

const GATEWAYS: usize = 90;
const NAMESPACES: [&str; 10] = ["live", "n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8", "n9"];
const HOST: &str = "web.example.com";
const KINDS: &str =
    "deployments,replicasets,pods,services,endpointslices,serviceaccounts,configmaps,poddisruptionbudgets";
const AUDIT_POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: Metadata, verbs: [watch], users: ['system:serviceaccount:scalws-system:scalws-controller']}]
";

/// The controller's watches according to the API server's audit log.
#[derive(Debug, Default)]
struct Watches {
    /// The resource and namespace of each watch that is open, by audit ID.
    open: BTreeMap<String, String>,
    /// The largest number that was open at once.
    peak: usize,
    /// Everything that was ever watched.
    targets: BTreeSet<String>,
}

fn watches(log: &Path) -> Result<Watches> {
    let mut watches = Watches::default();
    for line in fs::read_to_string(log)?.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let event: Value = serde_json::from_str(line)?;
        let (id, target) = (event["auditID"].to_string(), event["objectRef"].to_string());
        if event["stage"] == "ResponseStarted" {
            watches.open.insert(id, target.clone());
            watches.targets.insert(target);
        } else {
            watches.open.remove(&id);
        }
        watches.peak = watches.peak.max(watches.open.len());
    }
    Ok(watches)
}

#[test]
fn ninety_gateways_come_and_go_without_disturbing_another() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (policy, log) = (dir.path().join("policy"), dir.path().join("log"));
    fs::write(&policy, AUDIT_POLICY)?;
    let audit =
        vec![format!("--audit-policy-file={}", policy.display()), format!("--audit-log-path={}", log.display())];
    let settings = Settings { api_server: audit, slow_pod_sync: true, ..Settings::default() };
    let Some(fixture) = Fixture::start("90 Gateways on one node", settings, 1, &NAMESPACES)? else { return Ok(()) };

    // The Gateway under traffic requests the chart's default CPU share; the others request almost none.
    let [mut live, route] = gateway("live", "live", HOST, &[80]);
    let (kind, metadata) = ("ProxyFleetTemplate", json!({ "name": "live", "namespace": "live" }));
    live["spec"]["infrastructure"]["parametersRef"] = json!({ "group": "scalws.io", "kind": kind, "name": "live" });
    let spec = json!({ "resources": { "requests": { "cpu": "250m" } } });
    let parameters = json!({ "apiVersion": "scalws.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec });
    fixture.apply(&[parameters, live, route])?;
    let address = fixture.address("live", "live")?;
    fixture.until("the first Gateway serves", || serves(address, 80, HOST))?;
    let _relay =
        Relay::start(fixture.runtime.handle(), SocketAddr::from(([127, 0, 0, 1], 8099)), (address, 80).into())?;
    let objects = || fixture.kubectl(&format!("get {KINDS} -A -o name"));
    let (objects_before, watches_before) = (objects()?, watches(&log)?);
    let traffic =
        Traffic::start(Plan { per_second: 100, ..Plan::of(vec![Target::http(8099, HOST, &["default/web"])]) })?;

    traffic.set_phase("creation");
    let began = Instant::now();
    let create = |index| gateway(NAMESPACES[1 + index % (NAMESPACES.len() - 1)], &format!("g{index}"), HOST, &[80]);
    fixture.apply(&(0..GATEWAYS).flat_map(create).collect::<Vec<_>>())?;
    fixture.until("all Gateways are programmed", || {
        let programmed = r#"{.items[*].status.conditions[?(@.type=="Programmed")].status}"#;
        Ok(fixture.kubectl(&format!("get gateways -A -o jsonpath={programmed}"))?.matches("True").count()
            == GATEWAYS + 1)
    })?;
    eprintln!("{GATEWAYS} Gateways were programmed after {:.0} s", began.elapsed().as_secs_f64());
    let addresses = fixture.kubectl("get gateways -A -o jsonpath={.items[*].status.addresses[0].value}")?;
    let mut pending = addresses.split(' ').map(str::parse).collect::<Result<BTreeSet<_>, _>>()?;
    ensure!(pending.len() == GATEWAYS + 1, "Gateways share an address: {addresses}");
    fixture.until("all Gateways serve", || {
        pending.retain(|address| !serves(*address, 80, HOST).unwrap_or(false));
        Ok(pending.is_empty())
    })?;
    eprintln!("all had served a request after {:.0} s", began.elapsed().as_secs_f64());
    // A watch that is being renewed can be counted twice or not at all.
    fixture.until(&format!("{} watches are open, as before", watches_before.peak), || {
        Ok((watches_before.open.len()..=watches_before.peak).contains(&watches(&log)?.open.len()))
    })?;

    traffic.set_phase("deletion");
    let began = Instant::now();
    fixture.kubectl("delete gateways,httproutes -A --field-selector=metadata.name!=live --wait=false")?;
    fixture.until("no object is left behind", || Ok(objects()? == objects_before))?;
    eprintln!("their objects were gone after {:.0} s", began.elapsed().as_secs_f64());
    let (report, watches) = (traffic.stop()?, watches(&log)?);
    eprintln!("{report}\nat most {} watches before, {} at any time", watches_before.peak, watches.peak);
    ensure!(watches.targets == watches_before.targets, "{watches_before:#?}\nbecame\n{watches:#?}");
    // These tell a failed probe or an unready node from a fault of the controller.
    eprintln!("{}{}", fixture.kubectl("events -n live")?, fixture.kubectl("events --for node/node-1")?);
    report.ensure_undisturbed()
}
