//! `scalwsctl dump` writes a support bundle without secrets.

mod bundle;
mod redact;

use std::collections::BTreeSet;
use std::io;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, stream};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use status::AgentState;

use super::check;
use super::check::snapshot::{Installed, Snapshot, is_controller};
use crate::cli::DumpArguments;
use crate::client::cluster::{CHART_SELECTOR, Cluster, list, named, text};
use crate::client::{Controller, Target};
use crate::exit_code::SUCCESS;
use crate::output::{Paint, count, print_note, print_out, sanitize};
use bundle::Bundle;

/// The maximum number of pods whose logs are collected.
const PODS: usize = 30;
/// The query that limits the size of each log.
const LOG: &str = "tailLines=5000&limitBytes=8388608";
/// Concurrent log requests. Each request to a failed node takes the full timeout.
const CONCURRENCY: usize = 8;

pub(super) async fn run(target: &Target, arguments: &DumpArguments) -> Result<u8> {
    print_note(&sanitize(&format!("# {target}")));
    let now = Timestamp::try_from(SystemTime::now())?;
    let usual = || format!("scalws-dump-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into();
    let path = arguments.file.clone().unwrap_or_else(usual);
    let written = async {
        let mut bundle = Bundle::create(&path, now.as_second().unsigned_abs())?;
        bundle.text("about.txt", Ok(format!("scalwsctl {}\n{now}\n{target}\n", env!("CARGO_PKG_VERSION"))))?;
        fill(&mut bundle, target).await?;
        bundle.finish()
    };
    let missing = written.await.with_context(|| format!("failed to write {}", path.display()))?;
    if missing > 0 {
        print_note(&format!("{} could not be collected; see missing.txt in the bundle.", count(missing, "part")));
    }
    print_note("No Secret was read. The bundle contains names, hosts, paths and addresses; review it before sharing.");
    print_out(&path.display().to_string());
    Ok(SUCCESS)
}

async fn fill(bundle: &mut Bundle, target: &Target) -> io::Result<()> {
    let snapshot = Snapshot::take(target).await;
    let findings = check::evaluate(&snapshot, target, SystemTime::now());
    bundle.text("check.txt", Ok(check::render(&findings, true, Paint::plain())))?;
    match &snapshot.overview {
        Some(Ok(_)) => {
            let reply = super::status::fetch(&mut Controller::at(target.clone()), target, None).await;
            bundle.text("status.json", reply.map(|reply| reply.text()))?;
        }
        Some(Err(error)) => bundle.record_missing("status.json", &error.to_string()),
        None => bundle.record_missing("the installation", "not found; see check.txt"),
    }
    for (name, replica) in &snapshot.replicas {
        let metrics = replica.as_ref().map(|replica| replica.metrics.clone()).map_err(Clone::clone);
        bundle.text(&format!("metrics/{name}.txt"), metrics)?;
    }
    if let Some(crd) = &snapshot.crd {
        bundle.objects("objects/crd", crd.clone())?;
    }
    if let (Target::Cluster(cluster), Some(Ok(installed))) = (target, &snapshot.installed) {
        objects(bundle, cluster, installed).await?;
        let agents = snapshot.overview.iter().flatten().flat_map(|all| &all.fleets).flat_map(|fleet| &fleet.agents);
        let current = agents.filter(|agent| agent.state == AgentState::Current).map(|agent| agent.name.as_str());
        logs(bundle, cluster, installed, &current.collect()).await?;
    }
    Ok(())
}

async fn objects(bundle: &mut Bundle, cluster: &Cluster, installed: &Installed) -> io::Result<()> {
    bundle.objects("objects/proxyfleets", installed.fleets.clone())?;
    bundle.objects("objects/ingressclasses", cluster.items("/apis/networking.k8s.io/v1/ingressclasses").await)?;
    bundle.objects("objects/lease", cluster.lease().await)?;
    for namespace in &installed.namespaces {
        let name = &namespace.name;
        bundle.objects(&format!("objects/{name}/pods"), namespace.pods.clone())?;
        let mut ours: BTreeSet<String> = namespace.pods.iter().chain(&installed.fleets).flatten().map(named).collect();
        for (api, kind) in [("apis/apps/v1", "deployments"), ("apis/apps/v1", "daemonsets"), ("api/v1", "services")] {
            let objects = cluster.items(&format!("/{api}/namespaces/{name}/{kind}?{CHART_SELECTOR}")).await;
            ours.extend(objects.iter().flatten().map(named));
            bundle.objects(&format!("objects/{name}/{kind}"), objects)?;
        }
        // The namespace may be shared, so exclude the Events of other workloads.
        let is_ours = |event: &Value| ours.contains(&format!("{name}/{}", text(&event["involvedObject"]["name"])));
        let events = cluster.items(&format!("/api/v1/namespaces/{name}/events?limit=5000")).await;
        let events = events.map(|events| events.into_iter().filter(is_ours).collect::<Value>());
        bundle.objects(&format!("objects/{name}/events"), events)?;
    }
    Ok(())
}

/// Collects logs from controller replicas first, then from proxies that are not `current`, then from the rest.
async fn logs(
    bundle: &mut Bundle,
    cluster: &Cluster,
    installed: &Installed,
    current: &BTreeSet<&str>,
) -> io::Result<()> {
    let mut pods: Vec<&Value> = installed.namespaces.iter().flat_map(|namespace| &namespace.pods).flatten().collect();
    pods.sort_by_key(|pod| (!is_controller(pod), current.contains(text(&pod["metadata"]["name"]))));
    if pods.len() > PODS {
        bundle.record_missing(
            &format!("logs of {}", count(pods.len() - PODS, "pod")),
            &format!("limited to {PODS} pods, unhealthy ones first"),
        );
    }
    let mut wanted = Vec::new();
    for pod in pods.into_iter().take(PODS) {
        let [namespace, name] = ["namespace", "name"].map(|field| text(&pod["metadata"][field]));
        for status in list(&pod["status"]["containerStatuses"]) {
            let Some(container) = redact::CONTAINERS.iter().find(|ours| status["name"] == **ours) else { continue };
            let file = format!("logs/{namespace}/{name}/{container}");
            let path = format!("/api/v1/namespaces/{namespace}/pods/{name}/log?container={container}&{LOG}");
            if status["restartCount"] != 0 {
                wanted.push((format!("{file}.previous.log"), format!("{path}&previous=true")));
            }
            wanted.push((format!("{file}.log"), path));
        }
    }
    let mut logs =
        stream::iter(wanted).map(async |(file, path)| (file, cluster.read(&path).await)).buffer_unordered(CONCURRENCY);
    while let Some((file, log)) = logs.next().await {
        bundle.text(&file, log.map(|log| redact::strip_access_log(&log)))?;
    }
    Ok(())
}
