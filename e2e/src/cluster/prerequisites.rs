//! These checks find the cluster's binaries and detect whether this machine can run them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

/// The tools that the cluster scripts call.
const TOOLS: [&str; 6] = ["curl", "ip", "nsenter", "openssl", "setsid", "unshare"];
const NODE_TOOLS: [&str; 7] = ["buildah", "conntrack", "containerd", "iptables", "jq", "nft", "runc"];

pub(super) fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster").join(name)
}

/// Returns the directory of the cluster's binaries, or explains which prerequisite is missing.
pub(super) fn programs(nodes: bool) -> Result<PathBuf, String> {
    if !rustix::process::geteuid().is_root() {
        return Err("it needs root".to_owned());
    }
    if nodes {
        holds_containers()?;
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let missing = |tool: &&str| !std::env::split_paths(&path).any(|dir| dir.join(tool).is_file());
    let tools = TOOLS.into_iter().chain(NODE_TOOLS.into_iter().filter(|_| nodes));
    let missing: Vec<_> = tools.filter(missing).collect();
    // Helm is built last.
    match dir_with(if nodes { "helm" } else { "kube-apiserver" }) {
        Some(programs) if missing.is_empty() => Ok(programs),
        _ => {
            let lacks = if missing.is_empty() { "the Kubernetes binaries".to_owned() } else { missing.join(", ") };
            let more = if nodes { "" } else { " --control-plane" };
            Err(format!("missing: {lacks}; run `cargo xtask cluster build{more}`"))
        }
    }
}

/// Looks for `cluster/current/bin/PROGRAM` in the ancestors of the test binary.
fn dir_with(program: &str) -> Option<PathBuf> {
    let this = std::env::current_exe().unwrap_or_default();
    let mut dirs = this.ancestors().map(|dir| dir.join("cluster/current/bin"));
    dirs.find(|dir| dir.join(program).is_file())
}

/// Returns a file or directory that `cargo xtask` has put into `target/cluster`, if it exists.
pub fn built(name: &str) -> Option<PathBuf> {
    let this = std::env::current_exe().unwrap_or_default();
    this.ancestors().map(|dir| dir.join("cluster").join(name)).find(|path| path.exists())
}

/// Returns the directory of a Gateway API bundle, such as `v1.7.0/standard`. If it is missing, reports `what` as not
/// run and returns `None`.
pub fn gateway_api_crds(what: &str, bundle: &str) -> Option<PathBuf> {
    let found = built(&format!("gateway-api/{bundle}"));
    if found.is_none() {
        testkit::not_run(what, "missing: the Gateway API CRDs; run `cargo xtask cluster build --control-plane`");
    }
    found
}

/// Checks for overlayfs and writable cgroups.
fn holds_containers() -> Result<(), String> {
    if !std::fs::read_to_string("/proc/filesystems")
        .is_ok_and(|text| text.lines().any(|line| line.ends_with("overlay")))
    {
        return Err("this kernel has no overlay file system".to_owned());
    }
    let groups = Path::new("/sys/fs/cgroup");
    // The `memory` hierarchy exists only in cgroup v1.
    let group = [groups.join("memory"), groups.to_owned()].into_iter().find(|dir| dir.is_dir());
    let probe = group.unwrap_or_default().join(format!("scalws-probe-{}", std::process::id()));
    let made = std::fs::create_dir(&probe).and_then(|()| std::fs::remove_dir(&probe));
    made.map_err(|error| format!("no control group can be made here: {}: {error}", probe.display()))
}

/// Runs `helm` without a cluster. The inner result is its stdout or stderr; the outer one fails if it is not built.
pub fn helm(arguments: &[&str]) -> anyhow::Result<Result<String, String>> {
    let programs = dir_with("helm").context("helm is not built; `cargo xtask cluster build` builds it")?;
    let home = tempfile::tempdir()?;
    let output = Command::new(programs.join("helm")).args(arguments).env("HOME", home.path()).output()?;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) })
}

/// Returns the path of `xtask`. Running it through Cargo could rebuild the binaries under test.
pub fn xtask() -> anyhow::Result<PathBuf> {
    let this = std::env::current_exe()?;
    let xtask = this.ancestors().map(|dir| dir.join("debug/xtask")).find(|path| path.is_file());
    xtask.context("xtask is not built; run the tests with `cargo xtask test`")
}
