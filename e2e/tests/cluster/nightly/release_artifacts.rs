//! The artifacts of `cargo xtask release` must be enough to install ScalWS on a new cluster without Helm.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::Release;
use e2e::cluster::{ControlPlane, Settings, xtask};
use serde_json::{Value, json};
use testkit::until;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// No image can be pulled from here, so a pod starts only if the archives and the manifests agree on the names.
const REGISTRY: &str = "registry.test/scalws";
const TIMEOUT: Duration = Duration::from_secs(90);

const APPLICATION: &str = "
apiVersion: v1
kind: Pod
metadata: {name: hello, labels: {app: hello}}
spec: {containers: [{name: hello, image: localhost/hello:1}]}
---
apiVersion: v1
kind: Service
metadata: {name: hello}
spec: {selector: {app: hello}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hello}
spec:
  ingressClassName: scalws
  rules:
  - host: hello.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: hello, port: {number: 80}}}}]}
";

fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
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

#[test]
fn the_images_and_plain_manifests_of_a_release_serve_an_ingress() -> Result<()> {
    let what = "the release artifacts on a cluster with a node";
    let Some(plane) = ControlPlane::start(what, &Settings { nodes: 1, ..Settings::default() })? else { return Ok(()) };
    let (directory, unpacked) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let artifacts = directory.path();
    run(xtask(&["release", "--dev", "--registry", REGISTRY])?.arg("--output").arg(artifacts))?;
    let checked = run(Command::new("sha256sum").args(["--check", "--strict", "SHA256SUMS"]).current_dir(artifacts))?;
    files(artifacts, "", checked.lines().count() + 1).context("SHA256SUMS must list every other file")?;
    files(artifacts, &format!("-{VERSION}.tgz"), 2)?;
    the_sbom_is_complete(artifacts)?;
    let cli = &files(artifacts, ".tar.gz", 1)?[0];
    run(Command::new("tar").args(["--extract", "--strip-components=1", "--file"]).arg(cli).current_dir(&unpacked))?;
    let printed = run(Command::new(unpacked.path().join("scalwsctl")).arg("--version"))?;
    ensure!(printed == format!("scalwsctl {VERSION}\n"), "the archived CLI printed {printed:?}");
    let install = fs::read_to_string(artifacts.join("install.yaml"))?;
    ensure!(!install.contains("\nkind: Secret\n"), "every installation would share a Secret of install.yaml");

    let _runtime = plane.enter()?;
    plane.load_archives(&files(artifacts, ".oci.tar", 3)?)?;
    plane.hello_image()?;
    plane.apply(APPLICATION)?;
    // The commands of docs/guides/install.md.
    let file = |name: &str| format!("--filename={}", artifacts.join(name).display());
    plane.kubectl(&["apply", &file("crds.yaml")])?;
    plane.wait_for_crds()?;
    plane.kubectl(&["wait", "--for=condition=Established", &file("crds.yaml")])?;
    plane.kubectl(&["apply", &file("install.yaml")])?;
    every_program_prints_the_version(&plane)?;
    let misplaced = plane.kubectl(&["get", "all,roles,networkpolicies,pdb", "-l", "app.kubernetes.io/name=scalws"])?;
    ensure!(misplaced.is_empty(), "objects in the default namespace: {misplaced}");

    let release = Release { plane };
    release.is_rolled_out()?;
    release.is_current(2, 0)?;
    let address = release.kubectl(&["get", "service", "scalws-default", "--output=jsonpath={.spec.clusterIP}"])?;
    until(TIMEOUT, "the Ingress is served", || {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--noproxy", "*", "--max-time", "2", "--header", "Host: hello.test", &address]);
        Ok(run(&mut curl).is_ok())
    })
    .with_context(|| release.logs())
}
