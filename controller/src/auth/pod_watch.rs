//! Watches the pods in each namespace that has a ProxyFleet and, with one watch for all of them, those of Gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use translate::{FleetName, NamespacedName};

use super::bound_token;
use super::pod_index::{PodIndex, PodScope};
use super::running_pod::RunningPod;
use crate::fleets::declared::{Declared, GATEWAY_FLEET_LABEL};
use crate::source::api_server::Connections;
use crate::source::cluster::{Decode, Failure, FailureKind, Output, POD, Scope, State, Timing, Watched, Watcher};
use crate::tasks::Tasks;

/// The longest backoff, so that pods deleted during an outage are noticed soon after it.
const MAX_BACKOFF_MS: u64 = 1_000;
/// With this selector the API server reports a pod that terminates as deleted.
const NOT_TERMINATED: &str = "status.phase!=Succeeded,status.phase!=Failed";

/// Keeps `pod_index` current for every fleet that declares a workload. `namespaces` are those of `--namespace`.
pub(crate) async fn run(
    connections: Connections,
    namespaces: Vec<String>,
    mut declared: watch::Receiver<Arc<Declared>>,
    pod_index: Arc<PodIndex>,
    tasks: Tasks,
) {
    let mut watches: BTreeMap<PodScope, AbortOnDropHandle<_>> = BTreeMap::new();
    loop {
        let now = Arc::clone(&declared.borrow_and_update());
        let scope = |fleet: &FleetName| match fleet.gateway() {
            None => PodScope::Namespace(fleet.namespace.to_string()),
            Some(_) if namespaces.is_empty() => PodScope::Gateways(None),
            // With `--namespace`, the controller may lack the right to watch all namespaces.
            Some(_) => PodScope::Gateways(Some(fleet.namespace.to_string())),
        };
        let wanted: BTreeSet<PodScope> = now.with_workload().map(scope).collect();
        watches.retain(|scope, _| {
            let stays = wanted.contains(scope);
            if !stays {
                pod_index.forget(scope);
            }
            stays
        });
        for scope in wanted {
            watches.entry(scope.clone()).or_insert_with(|| {
                let mut watcher = watcher(connections.clone(), &scope);
                let pod_index = Arc::clone(&pod_index);
                AbortOnDropHandle::new(tasks.spawn::<()>("pod watch", async move {
                    loop {
                        step(&mut watcher, &scope, &pod_index).await;
                    }
                }))
            });
        }
        if declared.changed().await.is_err() {
            return;
        }
    }
}

fn watcher(mut connections: Connections, scope: &PodScope) -> Watcher<WatchedPod> {
    connections.reconnect();
    let (namespace, selector) = match scope {
        PodScope::Namespace(namespace) => (Some(namespace.as_str()), None),
        PodScope::Gateways(namespace) => (namespace.as_deref(), Some(GATEWAY_FLEET_LABEL.into())),
    };
    let scope = Scope {
        kind: &POD,
        namespace: namespace.map(Arc::from),
        selector,
        field_selector: Some(NOT_TERMINATED.into()),
    };
    let timing = Timing {
        watch_s: Timing::SHORT_WATCH_S,
        max_backoff_ms: MAX_BACKOFF_MS,
        max_unreachable_backoff_ms: MAX_BACKOFF_MS,
        ..Timing::default()
    };
    Watcher::new(connections, scope, timing)
}

/// Applies one step of the watch. Known pods are kept while the API server is unavailable.
async fn step(watcher: &mut Watcher<WatchedPod>, scope: &PodScope, pod_index: &PodIndex) {
    let was_listing = watcher.kind.state() == State::Listing;
    watcher.step().await;
    if !was_listing && watcher.kind.state() == State::Listing {
        // An idle connection may be dead, and a paginated list takes 30 s to time out.
        watcher.connections.reconnect();
    }
    for out in watcher.kind.take() {
        match out {
            Output::Listed { .. } => {
                let pods = watcher.kind.cache.objects().filter(|pod| pod.owned);
                pod_index.listed(scope, pods.map(|pod| (pod.uid.clone(), pod.running.clone())), watcher.list_started());
            }
            Output::Observed(changes) => {
                for [old, new] in changes {
                    if let Some(old) = old.filter(|old| new.as_ref().is_none_or(|new| new.uid != old.uid)) {
                        pod_index.remove(scope, &old.uid);
                    }
                    match new {
                        Some(pod) if pod.owned => pod_index.insert(scope, pod.uid.clone(), pod.running.clone()),
                        Some(pod) => pod_index.remove(scope, &pod.uid),
                        None => {}
                    }
                }
            }
            Output::Findings(_) | Output::Stored(_) | Output::Synced(_) => {}
        }
    }
}

#[derive(Debug, PartialEq)]
struct WatchedPod {
    uid: String,
    /// Whether a workload controls the pod. Operators isolate a compromised pod by changing its labels, which removes
    /// its owner.
    owned: bool,
    running: Option<RunningPod>,
}

impl Watched for WatchedPod {
    type Change = [Option<Arc<WatchedPod>>; 2];

    fn change(_: &str, _: &NamespacedName, old: Option<&Arc<Self>>, new: Option<&Arc<Self>>) -> Self::Change {
        [old.cloned(), new.cloned()]
    }
}

impl Decode for WatchedPod {
    fn decode(_: &str, _: &str, json: &str) -> Result<Result<Arc<Self>, String>, Failure> {
        let pod: Pod =
            serde_json::from_str(json).map_err(|_| Failure::new(FailureKind::Broken, "failed to parse a Pod"))?;
        let owned = bound_token::controller(&pod.metadata).is_ok();
        let running = RunningPod::of(&pod);
        Ok(Ok(Arc::new(WatchedPod { uid: pod.metadata.uid.unwrap_or_default(), owned, running })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::Config;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Serves the scripted responses in order. The task returns the request targets.
    async fn server(script: Vec<(u16, String)>) -> (Connections, tokio::task::JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requested = tokio::spawn(async move {
            let mut requested = Vec::new();
            for (status, body) in script {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap());
                }
                let head = String::from_utf8(head).unwrap();
                assert!(head.contains(concat!("user-agent: scalws-controller/", env!("CARGO_PKG_VERSION"), "\r\n")));
                requested.push(head.split(' ').nth(1).unwrap().to_owned());
                let kind = "content-type: application/json\r\nconnection: close";
                let response = format!("HTTP/1.1 {status} X\r\n{kind}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.unwrap();
            }
            requested
        });
        let config = Config::new(format!("http://{address}").parse().unwrap());
        (Connections::new(config).unwrap(), requested)
    }

    fn orphan(uid: &str, version: u32) -> String {
        format!(
            r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{"name":"{uid}","uid":"{uid}","resourceVersion":"{version}"}}}}"#
        )
    }

    fn pod(uid: &str, version: u32) -> String {
        let owner = r#"{"apiVersion":"apps/v1","kind":"DaemonSet","name":"edge","uid":"d","controller":true}"#;
        orphan(uid, version).replace(r#""metadata":{"#, &format!(r#""metadata":{{"ownerReferences":[{owner}],"#))
    }

    fn list(uids: &[&str], version: u32) -> (u16, String) {
        let items: Vec<_> = uids.iter().map(|uid| pod(uid, 1)).collect();
        let items = items.join(",");
        let kind = r#""apiVersion":"v1","kind":"PodList""#;
        (200, format!(r#"{{{kind},"metadata":{{"resourceVersion":"{version}"}},"items":[{items}]}}"#))
    }

    fn event(what: &str, object: &str) -> String {
        format!("{{\"type\":\"{what}\",\"object\":{object}}}\n")
    }

    #[tokio::test]
    async fn the_pod_watch_resumes_and_relists_after_410() {
        let expired = r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"too old","reason":"Expired","code":410}"#;
        let events = ["u-2", "u-5"].map(|uid| event("ADDED", &pod(uid, 7))).concat()
            + &event("MODIFIED", &orphan("u-5", 8))
            + &event("DELETED", &pod("u-1", 9));
        let (connections, requested) = server(vec![
            (400, String::new()),
            list(&["u-1"], 5),
            (200, events),
            (200, event("ERROR", expired)),
            list(&["u-3"], 20),
            (410, expired.to_owned()),
            list(&["u-4"], 30),
            (200, String::new()),
            (500, expired.replace("410", "500")),
        ])
        .await;
        let scope = PodScope::Namespace("proxies".to_owned());
        let (pod_index, mut watcher, mut present) = (PodIndex::default(), watcher(connections, &scope), Vec::new());
        while watcher.kind.last_error().is_none_or(|failure| failure.class == FailureKind::Expired) {
            step(&mut watcher, &scope, &pod_index).await;
            let (now, uids) = (std::time::Instant::now(), ["u-1", "u-2", "u-3", "u-4", "u-5"].into_iter());
            present.push(uids.filter(|uid| pod_index.contains("proxies", uid, now)).collect::<Vec<_>>().join(" "));
        }
        present.dedup();
        assert_eq!(watcher.kind.last_error().unwrap().class, FailureKind::Refused(500));
        assert_eq!(present, ["", "u-1", "u-2", "u-3", "u-4"], "failures keep the known pods");
        let requested = requested.await.unwrap();
        let from = |target: &String| {
            let query = target.strip_prefix("/api/v1/namespaces/proxies/pods?").unwrap();
            let mut query: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
            assert_eq!(query["fieldSelector"], NOT_TERMINATED);
            assert!(!query.contains_key("watch") || query["timeoutSeconds"].parse::<u32>().unwrap() <= 5, "{target}");
            query.remove("resourceVersion").unwrap_or_default()
        };
        let from: Vec<String> = requested.iter().map(from).collect();
        assert_eq!(from, ["", "", "5", "9", "", "20", "", "30", "30"], "lists have no version");
    }
}
