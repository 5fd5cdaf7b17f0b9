//! Runs the scripts in `e2e/cluster` with the environment they expect.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::machine;
use super::programs::FOLDER;
use crate::release::images::{Builder, CONTROLLER, PROXY, require_tools};
use crate::version::VERSION;
use crate::{command, repository};

/// Returns a command that runs one of the scripts.
pub(crate) fn script(name: &str) -> Command {
    let mut command = Command::new(repository::root().join(FOLDER).join(name));
    command.env("BIN", repository::target().join("cluster/current/bin"));
    command
}

/// Fails if a cluster with a different number of nodes is running in `state`.
pub(super) fn refuse_other(state: &Path, nodes: u8) -> Result<()> {
    let read = |name: &str| std::fs::read_to_string(state.join(name)).map(|text| text.trim().to_owned());
    let (Ok(pid), Ok(there)) = (read("pid"), read("nodes")) else { return Ok(()) };
    if there != nodes.to_string() && Path::new("/proc").join(pid).exists() {
        bail!("a cluster with --nodes {there} runs in {}; `cargo xtask cluster down` first", state.display());
    }
    Ok(())
}

/// Starts a cluster. Without nodes, the Kubernetes controllers are not started.
pub(super) fn up(state: &Path, nodes: u8) -> Result<()> {
    let mut up = script("up.sh");
    up.arg(state).env("NODE", nodes.to_string()).env("KCM", if nodes == 0 { "0" } else { "1" }).env("LB", "1");
    command::succeed(up)?;
    let flag = if state == super::default_state() { String::new() } else { format!(" --state {}", state.display()) };
    eprintln!("now: cargo xtask cluster enter{flag} -- kubectl get namespaces");
    Ok(())
}

/// Fails if no cluster is running in `state`.
pub(super) fn require_running(state: &Path) -> Result<()> {
    if !state.join("pid").is_file() {
        bail!("no cluster runs in {}; `cargo xtask cluster up` starts one", state.display());
    }
    Ok(())
}

/// Builds the images of the binaries in a directory and loads them on the nodes, with a demo backend. The images are
/// tagged with our version and with `extra_tags`.
pub(crate) fn images(state: &Path, binaries: &Path, extra_tags: &[String]) -> Result<()> {
    require_tools()?;
    let builder = Builder::stage(binaries)?;
    let archive = builder.directory.join("load.tar");
    for image in [CONTROLLER, PROXY] {
        let tags = extra_tags.iter().map(String::as_str).chain([VERSION]);
        builder.export(&image, &Vec::from_iter(tags.map(|tag| image.reference("localhost", tag))), &archive)?;
        let mut load = script("load.sh");
        load.arg(state).arg(&archive);
        command::succeed(load)?;
    }
    let mut hello = script("image.sh");
    let folder = repository::target().join("cluster/current/bin/images/hello");
    hello.arg(state).arg("localhost/hello:1").arg(folder).arg("/hello");
    command::succeed(hello)
}

/// Stops the cluster.
pub(crate) fn down(state: &Path) -> Result<()> {
    if !state.join("pid").exists() {
        eprintln!("no cluster runs in {}", state.display());
        return Ok(());
    }
    machine::require_root()?;
    let mut down = script("down.sh");
    down.arg(state);
    command::succeed(down)
}

/// Replaces this process with a command inside the cluster, or with a shell if `words` is empty.
pub(super) fn enter(state: &Path, node: u8, net_only: bool, words: &[String]) -> Result<()> {
    machine::require_root()?;
    let file = if node == 1 { "pid".to_owned() } else { format!("pid-{node}") };
    if !state.join(file).is_file() {
        bail!("no node-{node} runs in {}; `cargo xtask cluster up` starts a cluster", state.display());
    }
    let mut enter = script("enter.sh");
    enter.arg(state).env("ON", node.to_string()).env("NET_ONLY", if net_only { "1" } else { "0" });
    if words.is_empty() {
        enter.arg("bash");
    }
    enter.args(words);
    Err(enter.exec()).with_context(|| format!("starting {}", command::show(&enter)))
}
