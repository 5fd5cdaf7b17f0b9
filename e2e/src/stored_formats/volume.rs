//! Records the journals and keys of a proxy, and in `volume.json` what the release's `scalwsd` made of them.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use proxy_api::admin::{NotLive, codes, upstream_path};
use serde_json::{Value, json};

use super::files::{copy_file, copy_new};
use super::json::{self, items, text};
use super::sandbox::Sandbox;
use crate::http_client::metric;
use crate::process::{ChildGuard, Options};
use crate::shop::{Shop, ingress};

/// The flags of a proxy on the sandbox's directory `volume`.
pub(super) const RUN: &str = "run --volume volume --admin volume/admin.sock --allow-loopback";
const ADMIN: &str = "volume/admin.sock";

/// Saves the volume of the example plus an Ingress whose Service is missing. Its ports may be in use when it is opened,
/// which is an environment error and is ignored.
pub(super) fn save_example(into: &Path, http: u16, https: u16) -> Result<()> {
    let shop = Shop::copy()?;
    shop.write("shop/disabled.yaml", &ingress("shop", "disabled", "disabled.example.com", "nobody", 80))?;
    let up = shop.up(&Options { replicas: 1, http, https, ..Options::default() })?;

    // A second transaction in the journals.
    shop.write("shop/more.yaml", &ingress("shop", "more", "more.example.com", "web", 80))?;
    shop.write("shop/web.yaml", &shop.read("shop/web.yaml")?.replacen("{ready: true}", "{ready: false}", 1))?;
    up.wait()?;

    let volume = up.file().runtime_dir.join("r0");
    for journal in ["config.jsonl", "members.jsonl"] {
        copy_file(&volume.join(journal), &into.join(journal))?;
    }
    copy_new(&volume.join("keys"), &into.join("keys"))?;
    up.stop()
}

/// Starts `scalwsd` and waits until it has loaded the volume.
pub(super) fn start_proxy(sandbox: &Sandbox, flags: &str) -> Result<ChildGuard> {
    let proxy = sandbox.spawn("scalwsd", &format!("{RUN} {flags}"))?;
    sandbox.until("scalwsd responds", || Ok(sandbox.get(ADMIN, "/v1/config").is_ok()))?;
    Ok(proxy)
}

/// Returns `kind/name: code` of each resource that is not live, except for environment errors.
pub(super) fn not_live(sandbox: &Sandbox) -> Result<Vec<String>> {
    let all: Vec<NotLive> = serde_json::from_value(sandbox.get(ADMIN, "/v1/config")?["not_live"].take())?;
    let own = all.iter().filter(|entry| !codes::is_environment(&entry.code));
    Ok(own.map(|entry| format!("{}: {}", entry.resource, entry.code)).collect())
}

/// Loads a release's volume with `scalwsd` and an agent, and describes the result. The roots are digests of everything
/// that was read.
fn load(release: &Path) -> Result<Value> {
    let sandbox = Sandbox::new()?;
    copy_new(&release.join("volume"), &sandbox.path("volume"))?;
    let _proxy = start_proxy(&sandbox, "")?;
    let root = sandbox.get(ADMIN, "/v1/config")?["root"].take();
    let upstreams = sandbox.get(ADMIN, "/v1/upstreams")?;
    let mut sets = BTreeMap::new();
    for name in items(&upstreams["sets"]).iter().map(|set| text(&set[0])) {
        sets.insert(name, sandbox.get(ADMIN, &upstream_path(name))?["members"].take());
    }

    let (_, image) = agent::volume::Volume::open(&sandbox.path("volume"))?;
    let facts = agent::core::AgentCore::open(image, "boot").0.facts();
    let (version, accepted) = facts.applied.context("the agent finds nothing that was accepted")?;
    ensure!(accepted == facts.root, "the agent lacks data, such as a key: accepted {accepted}, found {}", facts.root);
    ensure!(root == facts.root.to_string(), "the agent finds {}, and scalwsd runs {root}", facts.root);
    let member_root = &upstreams["root"];
    ensure!(*member_root == facts.member_root.to_string(), "the agent finds other members than scalwsd");

    ensure_agent_resumes(&sandbox)?;
    ensure!(sandbox.get(ADMIN, "/v1/config")?["root"] == root, "the agent changed the configuration");
    Ok(json!({
        "version": version.to_string(), "root": root, "member_root": member_root, "sets": sets,
        "not_live": not_live(&sandbox)?,
    }))
}

/// Runs the agent's binary, which may be of another release than the library, while no controller responds.
fn ensure_agent_resumes(sandbox: &Sandbox) -> Result<()> {
    let silent_controller = TcpListener::bind("127.0.0.1:0")?;
    let port = silent_controller.local_addr()?.port();
    sandbox.run("scalwsctl", "ca init ca")?;
    std::fs::write(sandbox.path("token"), sandbox.run("scalwsctl", "join-token --ca-dir ca --pod proxy")?)?;
    let flags = format!(
        "--volume volume --admin {ADMIN} --name proxy --ca-file ca/ca.crt --token token --status-socket agent.sock \
         --controller 127.0.0.1 --enroll-port {port} --push-port {port}"
    );
    let _agent = sandbox.spawn("scalws-agent", &flags)?;

    let socket = sandbox.path("agent.sock");
    let is_set = |gauge| sandbox.runtime.block_on(metric(&socket, gauge, "")).is_ok_and(|value| value > 0.0);
    sandbox.until("the agent has the accepted version", || {
        Ok(["scalws_agent_scalwsd_up", "scalws_agent_epoch", "scalws_agent_generation"].into_iter().all(is_set))
    })
}

pub(super) fn record(release: &Path) -> Result<()> {
    save_example(&release.join("volume"), 28_080, 28_443)?;
    json::write(&release.join("volume.json"), &load(release)?)
}

pub(super) fn open(release: &Path) -> Result<()> {
    let recorded = json::read(&release.join("volume.json"))?;
    let loaded = load(release)?;
    ensure!(loaded == recorded, "the volume is {loaded}, not {recorded}");
    Ok(())
}
