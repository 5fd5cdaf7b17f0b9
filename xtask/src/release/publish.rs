//! `cargo xtask publish`: pushes the images and charts of `cargo xtask release`, and signs them and the checksums.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::{Value, json};

use super::images::{IMAGES, Image};
use super::{CHECKSUMS, NOTES, empty_output, files, write_checksums};
use crate::command::{self, program_at_root};
use crate::version::VERSION;
use crate::{repository, tools};

const SIGNATURE: &str = "SHA256SUMS.sigstore.json";

#[derive(Args)]
#[command(after_help = "Examples:
  cargo xtask publish --key cosign.key target/release-artifacts
  cargo xtask publish --github artifacts/amd64 artifacts/arm64

Pushes to the registry that `cargo xtask release` was given: REGISTRY/NAME for each image, with all architectures under
one tag, and REGISTRY/charts/NAME for each chart. Log in first, with `docker login` or `crane auth login`. The output
directory has the files to distribute, SHA256SUMS and its signature. Needs cosign, crane and Helm, or micromamba.

Exit codes: 0 done, 1 failed or a prerequisite is missing, 2 invalid arguments.")]
pub(crate) struct Options {
    /// The output of `cargo xtask release`, once for each architecture
    #[arg(required = true, value_name = "DIR")]
    releases: Vec<PathBuf>,
    /// Sign with this cosign key, and write nothing to the public transparency log
    #[arg(long, required_unless_present = "github")]
    key: Option<String>,
    /// In GitHub Actions: log in with GITHUB_TOKEN, sign as the workflow, and create the GitHub release
    #[arg(long)]
    github: bool,
    /// A new or empty directory for the files to distribute [default: target/published, which is replaced]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let cosign = tools::COSIGN.find()?;
    let crane = tools::CRANE.find()?;
    let helm = tools::HELM.find()?;
    for release in &options.releases {
        let is_published = release.join(SIGNATURE).exists();
        ensure!(!is_published, "{} is the output of publish; pass that of `cargo xtask release`", release.display());
    }
    let output = empty_output(options.output.as_deref(), "published")?;
    for release in &options.releases {
        collect(release, &output).with_context(|| format!("failed to read the release in {}", release.display()))?;
    }
    let scratch = files::recreate(repository::target().join("publish-layouts"))?;
    let mut indexes = Vec::new();
    for image in &IMAGES {
        indexes.push(Index::merge(image, &output, &scratch, options.releases.len())?);
    }
    let registry = &indexes[0].registry;
    pin_digests(&output.join("install.yaml"), &indexes)?;
    write_checksums(&output)?;

    let sign = |arguments: &[&str]| {
        let mut sign = Command::new(&cosign);
        sign.args(arguments).arg("--yes");
        if let Some(key) = &options.key {
            sign.args(["--key", key, "--use-signing-config=false", "--tlog-upload=false"]);
        }
        command::succeed(sign)
    };
    // Without the annotation, the signature of any image or version would be valid for any other.
    let sign_as = |name: &str, digest: &str| {
        let annotation = format!("--annotations=ref={name}:{VERSION}");
        sign(&["sign", "--recursive", &annotation, &format!("{registry}/{name}@{digest}")])
    };
    // This comes first, so that nothing is pushed if signing does not work.
    let bundle = format!("--bundle={}", output.join(SIGNATURE).display());
    sign(&["sign-blob", &output.join(CHECKSUMS).to_string_lossy(), &bundle])?;

    let host = registry.split('/').next().unwrap_or_default();
    if options.github {
        log_in(&crane, host)?;
    }
    for Index { image, digest, .. } in &indexes {
        let tag = image.reference(registry, VERSION);
        let published = command::output(program_at_root(&crane, ["digest", &tag]));
        let is_taken = published.is_ok_and(|published| published.trim() != digest);
        ensure!(!is_taken, "{tag} already exists with other content; release a new version");
    }
    for Index { image, digest, layout, .. } in &indexes {
        let reference = format!("{registry}/{}@{digest}", image.name);
        command::succeed(program_at_root(&crane, ["push", "--index", &layout.to_string_lossy(), &reference]))?;
        sign_as(image.name, digest)?;
        command::succeed(program_at_root(&crane, ["tag", &reference, VERSION]))?;
    }
    for chart in ["scalws-crds", "scalws"] {
        let mut push = program_at_root(&helm, ["push"]);
        push.arg(output.join(format!("{chart}-{VERSION}.tgz"))).arg(format!("oci://{registry}/charts"));
        // cosign and crane do this by themselves.
        if matches!(host.split(':').next(), Some("localhost" | "127.0.0.1")) {
            push.arg("--plain-http");
        }
        let pushed = push.output().context("failed to start helm")?;
        let log = String::from_utf8_lossy(&pushed.stdout) + String::from_utf8_lossy(&pushed.stderr);
        let digest = log.lines().find_map(|line| line.strip_prefix("Digest: "));
        let digest = digest.with_context(|| format!("failed to push the chart {chart}: {log}"))?;
        sign_as(&format!("charts/{chart}"), digest)?;
    }

    if options.github {
        let mut create = program_at_root("gh", ["release", "create", &format!("v{VERSION}"), "--verify-tag"]);
        create.args(VERSION.contains('-').then_some("--prerelease"));
        create.arg("--notes-file").arg(output.join(NOTES)).args(files::list(&output)?);
        command::succeed(create)?;
    }
    eprintln!("publish: {VERSION} is in {registry}, and its files are in {}", output.display());
    Ok(())
}

/// Copies the files that a release's checksums list. Those that do not depend on the architecture replace each other.
fn collect(release: &Path, output: &Path) -> Result<()> {
    let mut check = program_at_root("sha256sum", ["--check", "--strict", CHECKSUMS]);
    check.current_dir(release);
    for name in command::output(check)?.lines().filter_map(|line| line.strip_suffix(": OK")) {
        let from = release.join(name);
        let to = output.join(name);
        // The packaged charts differ in their timestamps.
        let conflicts = to.exists() && !name.ends_with(".tgz") && fs::read(&from)? != fs::read(&to)?;
        ensure!(!conflicts, "{name} differs between the releases; build each from one commit, with one --registry");
        files::copy(&from, &to)?;
    }
    Ok(())
}

/// The OCI layout of an image with all its architectures.
struct Index {
    image: &'static Image,
    layout: PathBuf,
    /// The registry and path that the image was built for.
    registry: String,
    digest: String,
}

impl Index {
    /// Unpacks the archives of `image` in `artifacts` into one layout. There must be one for each of `architectures`.
    fn merge(image: &'static Image, artifacts: &Path, scratch: &Path, architectures: usize) -> Result<Index> {
        let layout = files::recreate(scratch.join(image.name))?;
        let index_file = layout.join("index.json");
        let prefix = format!("{}-{VERSION}-linux-", image.name);
        let mut manifests = Vec::new();
        let mut registry = String::new();
        for archive in files::list(artifacts)? {
            let name = archive.file_name().unwrap_or_default().to_string_lossy();
            let Some(architecture) = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(".oci.tar")) else {
                continue;
            };
            let mut tar = program_at_root("tar", ["--extract", "--file"]);
            tar.arg(&archive).current_dir(&layout);
            command::output(tar)?;
            let index: Value = serde_json::from_slice(&fs::read(&index_file)?)?;
            let own = &index["manifests"][0];
            let reference = own["annotations"]["org.opencontainers.image.ref.name"].as_str().unwrap_or_default();
            registry = reference.rsplit_once('/').with_context(|| format!("{name} has no image name"))?.0.to_owned();
            let platform = json!({ "os": "linux", "architecture": architecture });
            manifests.push(json!({
                "mediaType": own["mediaType"], "digest": own["digest"], "size": own["size"], "platform": platform,
            }));
        }
        let found = manifests.len();
        ensure!(found == architectures, "expected {architectures} files named {prefix}*.oci.tar, but found {found}");
        let media_type = "application/vnd.oci.image.index.v1+json";
        let index = json!({ "schemaVersion": 2, "mediaType": media_type, "manifests": manifests });
        files::write(&index_file, &index.to_string())?;
        let sum = command::output(program_at_root("sha256sum", [&index_file]))?;
        let digest = format!("sha256:{}", sum.split(' ').next().unwrap_or_default());
        Ok(Index { image, layout, registry, digest })
    }
}

/// Adds its digest to each image in a manifest, so that the file's checksum also covers the images.
fn pin_digests(manifest: &Path, indexes: &[Index]) -> Result<()> {
    let mut text = fs::read_to_string(manifest)?;
    for Index { image, registry, digest, .. } in indexes {
        let tag = image.reference(registry, VERSION);
        text = text.replace(&tag, &format!("{tag}@{digest}"));
    }
    files::write(manifest, &text)
}

/// Writes the workflow's token to Docker's configuration, which cosign, crane and Helm read.
fn log_in(crane: &Path, host: &str) -> Result<()> {
    let variable = |name: &str| std::env::var(name).with_context(|| format!("--github needs the variable {name}"));
    let token = variable("GITHUB_TOKEN")?;
    let mut login = program_at_root(crane, ["auth", "login", host, "--password-stdin", "--username"]);
    let mut child = login.arg(variable("GITHUB_ACTOR")?).stdin(Stdio::piped()).spawn()?;
    child.stdin.take().context("crane has no stdin")?.write_all(token.as_bytes())?;
    ensure!(child.wait()?.success(), "failed to log in to {host}");
    Ok(())
}
