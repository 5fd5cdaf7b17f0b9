//! A release is built, published to a local registry and signed. The commands of the install guide then verify it,
//! install it from there and serve a host.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::Release;
use e2e::cluster::{ControlPlane, Settings, built, xtask};
use e2e::process::program;
use serde_json::{Value, json};
use testkit::until;

use super::external_service;
use crate::guides::markdown::{commands, section};

const GUIDE: &str = include_str!("../../../../docs/guides/install.md");
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The address of the registry in the cluster's network namespace.
const ADDRESS: &str = "127.0.0.1:5000";
const REGISTRY: &str = "localhost:5000/scalws";
const TIMEOUT: Duration = Duration::from_secs(90);

/// A user with the files of a release in the current directory.
struct User<'a> {
    plane: &'a ControlPlane,
    directory: &'a Path,
    cosign: &'a Path,
}

impl User<'_> {
    /// Runs the commands of some sections of the guide in one shell, and returns their output.
    fn follows(&self, headings: &[&str]) -> Result<String> {
        let mut script = String::new();
        for heading in headings {
            script += &commands(section(GUIDE, heading)?).join("\n");
            script.push('\n');
        }
        let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        let script = script
            .replace("VERSION", VERSION)
            .replace("REGISTRY", REGISTRY)
            .replace("SIGNER", "--key cosign.pub --insecure-ignore-tlog")
            .replace("amd64", architecture)
            // The registry has no TLS, and is the only one that can be reached.
            .replace(" oci://", " --plain-http oci://")
            .replace("nginxinc/nginx-unprivileged:stable", "localhost/hello:1");
        let mut path = vec![built("current/bin").context("no cluster binaries")?, self.cosign.with_file_name("")];
        path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
        let mut bash = Command::new("bash");
        bash.args(["-euxc", &script]).current_dir(self.directory).env_clear().env("HOME", self.directory);
        run(bash.env("PATH", std::env::join_paths(path)?).env("KUBECONFIG", self.plane.kubeconfig()))
    }

    /// Fails unless the guide's verification fails at `command`.
    fn is_stopped_by(&self, command: &str) -> Result<()> {
        let error = self.follows(&["Verify the release"]).err().context("the release was accepted")?.to_string();
        let last = error.lines().rfind(|line| line.starts_with("+ ")).unwrap_or_default();
        ensure!(last.contains(command), "expected `{command}` to fail: {error}");
        Ok(())
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let stdout = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "{command:?}:\n{stdout}\n{}", String::from_utf8_lossy(&output.stderr));
    Ok(stdout)
}

/// Returns the files whose name ends with `suffix`, and fails unless there are `count`.
fn files(artifacts: &Path, suffix: &str, count: usize) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(artifacts)?.flatten().map(|entry| entry.path());
    let found: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect();
    ensure!(found.len() == count, "expected {count} files named *{suffix}, found {found:?}");
    Ok(found)
}

fn the_sbom_is_complete(artifacts: &Path) -> Result<()> {
    let sbom: Value = serde_json::from_slice(&fs::read(&files(artifacts, ".cdx.json", 1)?[0])?)?;
    let components = sbom["components"].as_array().context("no components")?;
    let has = |field: &str, value: &Value| components.iter().any(|component| component[field] == *value);
    for (name, is_shipped) in [("rustls", true), ("libc6", true), ("proptest", false), ("serde_derive", false)] {
        ensure!(has("name", &name.into()) == is_shipped, "the SBOM is wrong about {name}");
    }
    let dependencies = sbom["dependencies"].as_array().context("no dependencies")?;
    for reference in dependencies.iter().filter_map(|entry| entry["dependsOn"].as_array()).flatten() {
        ensure!(has("bom-ref", reference), "the SBOM refers to {reference}, which it does not list");
    }
    Ok(())
}

/// Runs each program in its image, as a UID that the image does not know.
fn every_program_prints_the_version(plane: &ControlPlane) -> Result<()> {
    let programs = [
        ("scalws-controller", "scalws-controller"),
        ("scalws-proxy", "scalws-agent"),
        ("scalws-proxy", "scalwsd"),
        ("scalwsctl", "scalwsctl"),
    ];
    let containers = programs.map(|(image, program)| {
        json!({ "name": program, "image": format!("{REGISTRY}/{image}:{VERSION}"), "command": [program, "--version"] })
    });
    let user = json!({ "runAsUser": 1_000_680_000, "runAsGroup": 0 });
    let spec = json!({ "restartPolicy": "Never", "securityContext": user, "containers": containers });
    plane.create(&json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "versions" }, "spec": spec }))?;
    let ended = plane.kubectl(&["wait", "pod/versions", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=90s"]);
    ended.with_context(|| plane.kubectl(&["describe", "pod/versions"]).unwrap_or_default())?;
    programs.iter().try_for_each(|(_, program)| {
        until(TIMEOUT, &format!("{program} prints {VERSION}"), || {
            Ok(plane.kubectl(&["logs", "versions", "--container", program])? == format!("{program} {VERSION}\n"))
        })
    })
}

fn the_files_are_complete(published: &Path) -> Result<()> {
    let checked = run(Command::new("sha256sum").args(["--check", "--strict", "SHA256SUMS"]).current_dir(published))?;
    files(published, "", checked.lines().count() + 2).context("SHA256SUMS must list every file but its signature")?;
    the_sbom_is_complete(published)?;
    let cli = run(Command::new("tar").args(["--list", "--file"]).arg(&files(published, ".tar.gz", 1)?[0]))?;
    ensure!(cli.contains("/completions/_scalwsctl"), "the CLI has no completions: {cli}");
    let install = fs::read_to_string(published.join("install.yaml"))?;
    ensure!(!install.contains("\nkind: Secret\n"), "every installation would share a Secret of install.yaml");
    let is_pinned = |line: &str| !line.contains(REGISTRY) || line.contains("@sha256:");
    ensure!(install.lines().all(is_pinned), "install.yaml has an image without a digest");
    Ok(())
}

fn verification_fails_after_tampering(user: &User, crane: &Path) -> Result<()> {
    let cli = files(user.directory, ".tar.gz", 1)?.remove(0);
    for (path, command) in [(cli, "sha256sum"), (user.directory.join("SHA256SUMS"), "cosign verify-blob")] {
        let original = fs::read(&path)?;
        fs::write(&path, [&original[..], b"\n"].concat())?;
        user.is_stopped_by(command)?;
        fs::write(&path, original)?;
    }
    let image = format!("{REGISTRY}/scalws-proxy:{VERSION}");
    run(Command::new(crane).args(["mutate", "--entrypoint=/other", &image]))?;
    user.is_stopped_by(&image)?;
    // Another image of the release, with its valid signature.
    let other = format!("{REGISTRY}/scalwsctl");
    for tag in run(Command::new(crane).args(["ls", &other]))?.lines() {
        run(Command::new(crane).args(["copy", &format!("{other}:{tag}"), &format!("{REGISTRY}/scalws-proxy:{tag}")]))?;
    }
    let mut verify = Command::new(user.cosign);
    run(verify.args(["verify", "--key=cosign.pub", "--insecure-ignore-tlog", &image]).current_dir(user.directory))?;
    user.is_stopped_by(&image)
}

#[test]
fn the_install_guide_leads_from_a_signed_release_to_an_https_host() -> Result<()> {
    let what = "a signed release on a cluster with a node";
    let [Some(cosign), Some(crane)] = ["SCALWS_COSIGN", "SCALWS_CRANE"].map(std::env::var_os) else {
        testkit::not_run(what, "missing: cosign and crane; `cargo xtask nightly release` installs them");
        return Ok(());
    };
    let settings = Settings { nodes: 1, load_balancer: true, ..Settings::default() };
    let Some(plane) = ControlPlane::start(what, &settings)? else { return Ok(()) };
    let directory = tempfile::tempdir()?;
    let in_directory = |program: &Path| {
        let mut command = Command::new(program);
        command.current_dir(&directory).env("COSIGN_PASSWORD", "").stdin(Stdio::null());
        command
    };
    let mut build = in_directory(&xtask()?);
    build.args(["release", "--dev", "--registry", REGISTRY, "--output=built", "--binaries"]);
    run(build.arg(program("scalwsd")?.with_file_name("")))?;

    let _runtime = plane.enter()?;
    let mut serve = in_directory(crane.as_ref());
    serve.args(["registry", "serve", "--address", ADDRESS]);
    let _registry = external_service::start(&mut serve, ADDRESS, &directory.path().join("registry.log"))?;
    run(in_directory(cosign.as_ref()).arg("generate-key-pair"))?;
    run(in_directory(&xtask()?).args(["publish", "--key=cosign.key", "--output=published", "built"]))?;
    let published = directory.path().join("published");
    the_files_are_complete(&published)?;
    fs::copy(directory.path().join("cosign.pub"), published.join("cosign.pub"))?;

    plane.hello_image()?;
    let release = Release { plane };
    let user = User { plane: &release.plane, directory: &published, cosign: cosign.as_ref() };
    let with_helm = user.follows(&["Verify the release", "Install with Helm", "Serve a host", "Uninstall"]);
    eprintln!("{}", with_helm.with_context(|| release.logs())?);
    release.plane.kubectl(&["delete", "namespace", "scalws-system"])?;
    user.follows(&["Verify the release", "Install with kubectl", "Serve a host"]).with_context(|| release.logs())?;
    let misplaced =
        release.plane.kubectl(&["get", "all,roles,networkpolicies,pdb", "-l", "app.kubernetes.io/name=scalws"])?;
    ensure!(misplaced.is_empty(), "objects in the default namespace: {misplaced}");
    every_program_prints_the_version(&release.plane)?;
    verification_fails_after_tampering(&user, crane.as_ref())?;
    let again = run(in_directory(&xtask()?).args(["publish", "--key=cosign.key", "--output=again", "built"]));
    ensure!(again.is_err_and(|error| error.to_string().contains("already exists")), "a published tag was moved");
    Ok(())
}
