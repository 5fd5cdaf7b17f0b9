//! The commands of the quick start lead from a clone to a response, and print no warning.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::Release;
use e2e::cluster::{ControlPlane, Settings, built};

use super::external_service;
use crate::guides::markdown::{commands, section};

const GUIDE: &str = include_str!("../../../../docs/guides/quick-start.md");
/// The sections that follow once the nodes can get the images.
const INSTALL_AND_USE: [&str; 3] = ["Install", "Send a request", "Clean up"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the commands of some sections of the guide.
fn script(headings: &[&str]) -> Result<String> {
    let mut script = String::new();
    for heading in headings {
        script += &commands(section(GUIDE, heading)?).join("\n");
    }
    Ok(script)
}

/// Runs `script` in the root of the repository, with an empty home directory. Returns all that it printed.
fn run(script: &str, kubeconfig: &Path) -> Result<String> {
    let home = tempfile::tempdir()?;
    let mut path = Vec::new();
    if let Some(helm) = std::env::var_os("SCALWS_HELM") {
        path.push(Path::new(&helm).with_file_name(""));
    }
    path.push(built("current/bin").context("no cluster binaries")?);
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));

    // A file, because after a failure, `kubectl port-forward` would keep a pipe open.
    let log = home.path().join("log");
    let file = File::create(&log)?;
    let mut bash = Command::new("bash");
    bash.args(["-euxc", script]).current_dir(repository()).stdin(Stdio::null());
    bash.env_clear().env("HOME", home.path()).env("PATH", std::env::join_paths(path)?).env("KUBECONFIG", kubeconfig);
    let status = bash.stdout(file.try_clone()?).stderr(file).status()?;

    let output = fs::read_to_string(log)?;
    ensure!(status.success(), "{status}:\n{output}");
    Ok(output)
}

/// Follows the rest of the guide, after the shell commands in `prelude`. This thread must be in the cluster's network.
fn install_and_use(plane: ControlPlane, prelude: &str) -> Result<()> {
    plane.hello_image()?;
    let script = script(&INSTALL_AND_USE)?.replace("nginxinc/nginx-unprivileged:stable", "localhost/hello:1");

    let release = Release { plane };
    let output = run(&format!("{prelude}\n{script}"), &release.plane.kubeconfig()).with_context(|| release.logs())?;
    eprintln!("{output}");

    let warning = output.lines().find(|line| is_warning(line));
    ensure!(warning.is_none(), "a command printed {warning:?}");
    Ok(())
}

/// Recognizes the warnings of kubectl, and those that Helm logs for itself or for the API server.
fn is_warning(line: &str) -> bool {
    let line = line.to_lowercase();
    ["warning:", "warnings.go", "level=warn"].iter().any(|marker| line.contains(marker))
}

#[test]
fn with_prebuilt_images_the_guide_leads_to_a_response() -> Result<()> {
    let settings = Settings { nodes: 1, ..Settings::default() };
    let Some(plane) = ControlPlane::start("the quick start", &settings)? else { return Ok(()) };

    // The job `oldest-kubernetes` would prove nothing if the scripts ignored its binaries.
    if let Some(directory) = std::env::var_os("KUBERNETES_BIN") {
        let printed = Command::new(Path::new(&directory).join("kubelet")).arg("--version").output()?.stdout;
        let running = plane.kubectl(&["get", "node/node-1", "--output=jsonpath={.status.nodeInfo.kubeletVersion}"])?;
        ensure!(String::from_utf8(printed)? == format!("Kubernetes {running}\n"), "the node runs {running}");
        ensure!(plane.kubectl(&["get", "--raw=/version"])?.contains(&running), "the API server has another version");
    }

    plane.images(&["dev"])?;
    let _runtime = plane.enter()?;
    install_and_use(plane, "")
}

mod dockerfile {
    use super::*;

    /// The address of the registry in the cluster's network namespace.
    const REGISTRY: &str = "localhost:5000";

    /// Defines `docker` as buildah with its storage in `$storage`, and makes the base image from `$root`.
    ///
    /// The mounts of buildah end with it. The build has no network. It gets the crates from `$crates`, the
    /// registry directory of Cargo on this machine.
    const DOCKER: &str = r#"
buildah() { unshare --mount buildah --root "$storage/root" --runroot "$storage/run" "$@"; }
docker() {
    local verb=$1
    shift
    case $verb in
    build) buildah build --layers --isolation=chroot --pull-never --build-arg RUST_IMAGE=localhost/rust \
        --volume "$crates:/usr/local/cargo/registry" "$@" ;;
    push) buildah push --tls-verify=false "$@" ;;
    *) buildah "$verb" "$@" ;;
    esac
}
base=$(buildah from scratch)
buildah add "$base" "$root" /
buildah config --env PATH=/usr/local/bin:/usr/bin --env CARGO_HOME=/usr/local/cargo --env CARGO_NET_OFFLINE=true "$base"
buildah commit --rm "$base" localhost/rust
"#;

    #[test]
    fn images_that_are_compiled_in_a_container_and_pushed_lead_to_a_response() -> Result<()> {
        let what = "the quick start with the Dockerfile";
        let [Ok(crane), Ok(root)] = ["SCALWS_CRANE", "SCALWS_BASE_IMAGE_ROOT"].map(std::env::var) else {
            testkit::not_run(what, "missing: crane and a base image; `cargo xtask nightly dockerfile` provides them");
            return Ok(());
        };
        let settings = Settings { nodes: 1, ..Settings::default() };
        let Some(plane) = ControlPlane::start(what, &settings)? else { return Ok(()) };

        let _runtime = plane.enter()?;
        let mut serve = Command::new(crane);
        serve.args(["registry", "serve", "--address", REGISTRY]);
        let storage = tempfile::tempdir()?;
        let _registry = external_service::start(&mut serve, REGISTRY, &storage.path().join("registry.log"))?;

        let cargo_home = std::env::var("CARGO_HOME").context("run this test through Cargo, which sets CARGO_HOME")?;
        let variables = format!("storage='{}' root='{root}' crates='{cargo_home}/registry'", storage.path().display());
        let build = script(&["Build the images", "Or push them to a registry"])?.replace("REGISTRY", REGISTRY);
        let output = run(&format!("{variables}{DOCKER}{build}"), &plane.kubeconfig())?;
        eprintln!("{output}");
        ensure!(output.matches("Compiling scalwsd ").count() == 1, "the second image must reuse the compilation");

        install_and_use(plane, &format!("registry={REGISTRY}"))
    }
}
