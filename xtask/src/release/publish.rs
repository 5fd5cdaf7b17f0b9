//! `cargo xtask publish`: pushes the images and charts of `cargo xtask release`, and signs them and the checksums.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::Value;

use super::images::{IMAGES, Image};
use super::{CHECKSUMS, NOTES, empty_output, files, write_checksums};
use crate::command::{self, program_at_root};
use crate::version::VERSION;
use crate::{repository, tools};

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
    let output = empty_output(options.output.as_deref(), "published")?;
    for release in &options.releases {
        collect(release, &output).with_context(|| format!("{} is not a complete release", release.display()))?;
    }
    write_checksums(&output)?;

    let scratch = files::recreate(repository::target().join("publish-layouts"))?;
    let mut layouts = Vec::new();
    for image in &IMAGES {
        layouts.push(unpack(image, &output, &scratch)?);
    }
    let registry = &layouts[0][0].registry;
    let is_one_registry = layouts.iter().flatten().all(|layout| layout.registry == *registry);
    ensure!(is_one_registry, "the releases were built with different values of --registry");
    let host = registry.split('/').next().unwrap_or_default();
    if options.github {
        log_in(&crane, host)?;
    }

    let sign = |arguments: &[&str]| {
        let mut sign = Command::new(&cosign);
        sign.args(arguments).arg("--yes");
        if let Some(key) = &options.key {
            sign.args(["--key", key, "--use-signing-config=false", "--tlog-upload=false"]);
        }
        command::succeed(sign)
    };
    for (image, layouts) in IMAGES.iter().zip(&layouts) {
        sign(&["sign", "--recursive", &push_image(&crane, image, layouts)?])?;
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
        sign(&["sign", &format!("{registry}/charts/{chart}@{digest}")])?;
    }
    let checksums = output.join(CHECKSUMS).display().to_string();
    sign(&["sign-blob", &checksums, &format!("--bundle={checksums}.sigstore.json")])?;

    if options.github {
        let mut create = program_at_root("gh", ["release", "create", &format!("v{VERSION}"), "--verify-tag"]);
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
        files::copy(&release.join(name), &output.join(name))?;
    }
    Ok(())
}

/// An unpacked image of one architecture.
struct Layout {
    directory: PathBuf,
    /// The registry and path that the image was built for.
    registry: String,
    digest: String,
}

/// Unpacks the archives of `image` in `artifacts`, of which there must be at least one.
fn unpack(image: &Image, artifacts: &Path, scratch: &Path) -> Result<Vec<Layout>> {
    let prefix = format!("{}-{VERSION}-", image.name);
    let mut layouts = Vec::new();
    for archive in files::list(artifacts)? {
        let name = archive.file_name().unwrap_or_default().to_string_lossy();
        if !name.starts_with(&prefix) || !name.ends_with(".oci.tar") {
            continue;
        }
        let directory = files::recreate(scratch.join(&*name))?;
        let mut tar = program_at_root("tar", ["--extract", "--file"]);
        tar.arg(&archive).current_dir(&directory);
        command::output(tar)?;
        let index: Value = serde_json::from_slice(&fs::read(directory.join("index.json"))?)?;
        let text = |pointer: &str| index.pointer(pointer).and_then(Value::as_str);
        let reference = text("/manifests/0/annotations/org.opencontainers.image.ref.name");
        let (registry, _) = reference.and_then(|text| text.rsplit_once('/')).context("an image has no name")?;
        let digest = text("/manifests/0/digest").context("an image has no digest")?;
        layouts.push(Layout { directory, registry: registry.to_owned(), digest: digest.to_owned() });
    }
    ensure!(!layouts.is_empty(), "no file is named {prefix}*.oci.tar; publish from the commit that was built");
    Ok(layouts)
}

/// Pushes each architecture and tags an index of them. Returns the index as `REGISTRY/NAME@DIGEST`.
fn push_image(crane: &Path, image: &Image, layouts: &[Layout]) -> Result<String> {
    let tag = image.reference(&layouts[0].registry, VERSION);
    let mut index = program_at_root(crane, ["index", "append", "--tag", &tag]);
    for layout in layouts {
        let reference = format!("{}/{}@{}", layout.registry, image.name, layout.digest);
        eprintln!("publish: pushing {reference}");
        let mut push = program_at_root(crane, ["push"]);
        push.arg(&layout.directory).arg(&reference);
        command::output(push)?;
        index.args(["--manifest", &reference]);
    }
    Ok(command::output(index)?.trim().to_owned())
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
