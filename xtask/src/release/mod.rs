//! `cargo xtask release`: writes the images, charts, manifests, CLI, SBOM and checksums of one version.

pub(crate) mod base_image;
mod charts;
pub(crate) mod context;
mod crates;
mod files;
pub(crate) mod images;
mod pgo;
pub(crate) mod publish;
mod sbom;
mod system;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;

use self::images::{Builder, IMAGES};
use crate::command::{self, program_at_root};
use crate::version::{self, VERSION};
use crate::{binaries, repository, tools};

/// The prefix of the environment variables that test hooks read.
const TEST_HOOK: &str = "SCALWS_TEST_";
const CHECKSUMS: &str = "SHA256SUMS";
const NOTES: &str = "RELEASE-NOTES.md";
/// Each shell, and the file name under which it looks for the completions of `scalwsctl`.
const COMPLETIONS: [(&str, &str); 3] = [("bash", "scalwsctl.bash"), ("zsh", "_scalwsctl"), ("fish", "scalwsctl.fish")];

#[derive(Args)]
#[command(after_help = "Examples:
  cargo xtask release --pgo --registry registry.example.com/scalws
  cargo xtask release --dev           from the debug build, to try the packaging

Writes three OCI archives, both charts, crds.yaml, install.yaml, a scalwsctl archive with shell completions, a
CycloneDX SBOM, the release notes and SHA256SUMS, for this machine's architecture. `cargo xtask publish` then pushes and
signs them. Needs Debian 12, Ubuntu 24.04 or later, with buildah, binutils, ca-certificates, and Helm or micromamba.

Exit codes: 0 done, 1 failed or a prerequisite is missing, 2 invalid arguments.")]
pub(crate) struct Options {
    /// The registry and path that the images will be pushed to; the chart and install.yaml pull from there
    #[arg(long, default_value = "localhost", value_parser = parse_registry)]
    registry: String,
    /// A new or empty directory for the artifacts [default: target/release-artifacts, which is replaced]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Package the debug build, which has test hooks and must not be distributed
    #[arg(long)]
    dev: bool,
    /// Package the binaries in this directory, which must be built from this tree, instead of building them
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Build scalwsd twice more, with profile-guided optimization. Needs two CPUs and the packages of `.ci/install release`
    #[arg(long)]
    pgo: bool,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let began = Instant::now();
    // Fail before the long build.
    if let Some((file, fix)) = version::mismatches()?.first() {
        bail!("{file}: {fix}");
    }
    if std::env::var("GITHUB_REF_TYPE").is_ok_and(|kind| kind == "tag") {
        let tag = std::env::var("GITHUB_REF_NAME")?;
        ensure!(tag == format!("v{VERSION}"), "the tag is {tag}, but Cargo.toml has the version {VERSION}");
    }
    images::require_tools()?;
    let helm = tools::HELM.find()?;
    let output = empty_output(options.output.as_deref(), "release-artifacts")?;

    let profile = if options.dev { binaries::Profile::Dev } else { binaries::Profile::Dist };
    let mut binaries = options.binaries.clone().map_or_else(|| binaries::build(profile), Ok)?;
    if options.pgo {
        binaries = pgo::optimize(profile, &std::path::absolute(binaries)?)?;
    }
    if !options.dev {
        binaries::NAMES.iter().try_for_each(|name| refuse_test_hooks(&binaries.join(name)))?;
    }
    let builder = Builder::stage(&binaries)?;
    if !options.dev && builder.commit.is_dirty {
        eprintln!("warning: the working tree has uncommitted changes; the images are labeled accordingly");
    }
    let platform = format!("{VERSION}-linux-{}", architecture());
    let mut digests = Vec::new();
    for image in &IMAGES {
        let archive = output.join(format!("{}-{platform}.oci.tar", image.name));
        digests.push(builder.export(image, &[image.reference(&options.registry, VERSION)], &archive)?);
    }

    eprintln!("release: packaging the charts and scalwsctl");
    let scratch = files::recreate(builder.directory.join("scratch"))?;
    charts::package(&helm, &options.registry, &scratch, &output)?;
    let cli = format!("scalwsctl-{platform}");
    for file in ["bin/scalwsctl", context::LICENSE, context::THIRD_PARTY_LICENSES] {
        let from = builder.context().join(file);
        files::copy(&from, &scratch.join(&cli).join(from.file_name().unwrap_or_default()))?;
    }
    for (shell, file) in COMPLETIONS {
        let script = command::output(program_at_root(builder.context().join("bin/scalwsctl"), ["completion", shell]))?;
        files::write(&scratch.join(&cli).join("completions").join(file), &script)?;
    }
    files::tar(&scratch, &[&cli], builder.commit.time, &output.join(format!("{cli}.tar.gz")))?;

    let sbom = sbom::document(&builder.contents, &builder.commit.revision(), &options.registry, &digests);
    fs::write(output.join(format!("scalws-{platform}.cdx.json")), format!("{sbom:#}\n"))?;
    fs::write(output.join(NOTES), version::release_notes()?)?;
    write_checksums(&output)?;
    for file in files::list(&output)? {
        eprintln!(
            "{:>9} KiB  {}",
            fs::metadata(&file)?.len().div_ceil(1024),
            file.file_name().unwrap_or_default().display()
        );
    }
    eprintln!("release: {VERSION} is in {}, {} s", output.display(), began.elapsed().as_secs());
    Ok(())
}

/// Accepts `HOST[:PORT][/PATH]`, which is safe to write into YAML between quotes.
fn parse_registry(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-:".contains(&byte);
    let is_valid = text.split('/').all(|part| !part.is_empty() && part.bytes().all(is_allowed));
    is_valid.then(|| text.to_owned()).ok_or("expected HOST[:PORT][/PATH] in lower case, such as ghcr.io/example")
}

/// Returns the absolute path of an empty output directory. Only `target/DEFAULT` is ever deleted.
fn empty_output(chosen: Option<&Path>, default: &str) -> Result<PathBuf> {
    match chosen {
        Some(chosen) => files::require_empty(chosen),
        None => files::recreate(repository::target().join(default)),
    }
}

fn refuse_test_hooks(binary: &Path) -> Result<()> {
    let bytes = fs::read(binary).with_context(|| format!("failed to read {}", binary.display()))?;
    let has_hooks = String::from_utf8_lossy(&bytes).contains(TEST_HOOK);
    ensure!(!has_hooks, "{} has test hooks ({TEST_HOOK}*); use a release build, or pass --dev", binary.display());
    Ok(())
}

/// Returns the OCI name of this machine's architecture.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn write_checksums(output: &Path) -> Result<()> {
    let mut sum = program_at_root("sha256sum", files::list(output)?.iter().filter_map(|file| file.file_name()));
    sum.current_dir(output);
    Ok(fs::write(output.join(CHECKSUMS), command::output(sum)?)?)
}

#[cfg(test)]
mod tests {
    use super::{parse_registry, refuse_test_hooks};

    #[test]
    fn a_registry_has_no_scheme_and_no_trailing_slash() {
        for valid in ["localhost", "registry.example.com:5000/team/scalws"] {
            assert_eq!(parse_registry(valid).as_deref(), Ok(valid));
        }
        for invalid in ["", "https://ghcr.io", "ghcr.io/example/", "ghcr.io/Example", "a\"b"] {
            assert!(parse_registry(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_binary_with_a_test_hook_is_refused() {
        let binary = std::env::temp_dir().join(format!("scalws-xtask-hooks-{}", std::process::id()));
        for (bytes, is_accepted) in [(&b"\xff\0SCALWS_NODE"[..], true), (b"\xff\0SCALWS_TEST_SKEW", false)] {
            std::fs::write(&binary, bytes).unwrap();
            assert_eq!(refuse_test_hooks(&binary).is_ok(), is_accepted);
        }
        std::fs::remove_file(binary).unwrap();
    }
}
