//! One `scalwsctl up` that serves one world after the other, in a network of its own where every pod and client has an address.

pub(crate) mod certificates;
pub(crate) mod client;
pub(crate) mod objects;
pub(crate) mod pods;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use e2e::machine::network::Network;
use e2e::process::{Options, Up, events_in};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::not_run;
use tokio::runtime::Runtime;

use certificates::Certificates;
use client::{Reply, Request};
use pods::Pods;

/// Local routes give addresses that answer but belong to no interface, so a proxy does not take them for its own.
const NETWORK: [&str; 6] = [
    "route add local 10.0.0.0/8 dev lo",
    "route add local 192.0.2.0/24 dev lo",
    // What is sent to 172.17.0.0/16 is lost.
    "link add lost type veth peer name nowhere",
    "link set nowhere up",
    "link set lost arp off up",
    "address add 172.17.255.254/16 dev lost",
];

/// One proxy on the ports 80 and 443, and all that is around it.
pub(crate) struct Scene {
    pub(crate) up: Up,
    pub(crate) pods: Arc<Pods>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) runtime: Runtime,
    folder: TempDir,
    _network: Network,
}

impl Scene {
    /// Moves this thread into the network. None where that cannot be made; `what` is then named as not run.
    pub(crate) fn start(what: &str) -> Result<Option<Scene>> {
        let Some(network) = Network::new(true) else {
            not_run(what, "no network namespace can be made; it needs root and iproute2");
            return Ok(None);
        };
        for line in NETWORK {
            network.ip(&line.split(' ').collect::<Vec<_>>())?;
        }
        network.enter()?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let certificates = Arc::new(Certificates::new()?);
        let pods = runtime.block_on(Pods::start(&certificates))?;
        let folder = tempfile::tempdir()?;
        fs::create_dir(folder.path().join("manifests"))?;
        let more = vec!["--allow-empty".to_owned()];
        let variables = vec![("SCALWS_ACCESS_LOG".to_owned(), folder.path().join("access.log").display().to_string())];
        let options = Options { replicas: 1, http: 80, https: 443, more, variables, ..Options::default() };
        let up = Up::start(&folder.path().join("manifests"), &folder.path().join("state"), &options)?;
        Ok(Some(Scene { up, pods, certificates, runtime, folder, _network: network }))
    }

    /// A place in the scene's folder, which has `manifests`, `state` and `access.log`.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Replaces all objects at once, and waits until they are live.
    pub(crate) fn serve(&self, objects: &[Value]) -> Result<()> {
        self.write(objects)?;
        self.up.wait()
    }

    /// The same without waiting.
    pub(crate) fn write(&self, objects: &[Value]) -> Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        fs::write(self.path("manifests/.part"), list.to_string())?;
        fs::rename(self.path("manifests/.part"), self.path("manifests/world.json"))?;
        Ok(())
    }

    /// Sends a request on a new connection. The pods forget all earlier ones.
    pub(crate) fn ask(&self, request: &Request) -> Result<Reply> {
        self.pods.forget();
        self.runtime.block_on(request.send(&self.certificates))
    }

    /// Sends a request and leaves it under way.
    pub(crate) fn leave(&self, request: Request) {
        self.pods.forget();
        let certificates = Arc::clone(&self.certificates);
        self.runtime.spawn(async move { request.send(&certificates).await });
    }

    /// All that is said of objects, as `Kind/namespace/name type reason: message`.
    pub(crate) fn findings(&self) -> Result<Vec<String>> {
        let (status, mut findings) = (self.up.status()?, Vec::new());
        for object in status["objects"].as_array().context("the status has no objects")? {
            if object["events"].as_array().is_some_and(|events| !events.is_empty()) {
                let name = object["ref"].as_str().context("an object has no name")?;
                findings.extend(events_in(&status, name)?.iter().map(|event| format!("{name} {event}")));
            }
        }
        Ok(findings)
    }
}

/// Header fields with their names in lower case, and other facts of a message under names that begin with `@`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields(pub(crate) Vec<(String, String)>);

impl Fields {
    /// All values of a name, with `, ` between them.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        let named = self.0.iter().filter(|(one, _)| one.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.clone()).reduce(|all, value| format!("{all}, {value}"))
    }

    pub(crate) fn add(&mut self, name: &str, value: impl ToString) {
        self.0.push((name.to_ascii_lowercase(), value.to_string()));
    }

    fn add_headers(&mut self, headers: &http::HeaderMap) {
        headers.iter().for_each(|(name, value)| self.add(name.as_str(), String::from_utf8_lossy(value.as_bytes())));
    }
}
