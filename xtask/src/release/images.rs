//! Builds the Dockerfile with buildah, which needs no daemon, registry or network, and exports OCI archives.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::context::{self, Contents};
use super::{files, system};
use crate::command::{self, program_at_root};
use crate::repository;
use crate::version::VERSION;

/// An image of a release.
pub(crate) struct Image {
    /// The last part of its repository name.
    pub(crate) name: &'static str,
    /// Its stage in the Dockerfile.
    target: &'static str,
    /// The crates whose binaries it holds.
    pub(super) crates: &'static [&'static str],
}

pub(crate) const CONTROLLER: Image = Image { name: "scalws-controller", target: "controller", crates: &["controller"] };
pub(crate) const PROXY: Image = Image { name: "scalws-proxy", target: "proxy", crates: &["agent", "scalwsd"] };
pub(super) const IMAGES: [Image; 3] =
    [CONTROLLER, PROXY, Image { name: "scalwsctl", target: "scalwsctl", crates: &["scalwsctl"] }];

impl Image {
    /// Returns `REGISTRY/NAME:TAG`.
    pub(crate) fn reference(&self, registry: &str, tag: &str) -> String {
        format!("{registry}/{}:{tag}", self.name)
    }
}

/// Fails with the names of the Debian packages that are needed to build images and are not installed.
pub(crate) fn require_tools() -> Result<()> {
    let has = |program| command::works(program, &["--version"]);
    ensure!(has("dpkg-query"), "the images take their libraries from Debian packages; build them on Debian or Ubuntu");
    let roots = Path::new(system::PUBLIC_ROOTS).is_dir();
    let packages = [("binutils", has("strip")), ("buildah", has("buildah")), ("ca-certificates", roots)];
    let missing: Vec<_> = packages.iter().filter(|(_, is_installed)| !is_installed).map(|(name, _)| *name).collect();
    ensure!(missing.is_empty(), "tools to build images are missing; run `apt-get install {}`", missing.join(" "));

    let has_build_contexts = command::works("buildah", &["build", "--build-context=a=.", "--help"]);
    ensure!(has_build_contexts, "this buildah lacks `--build-context`; install version 1.27 or later");
    Ok(())
}

/// The checked-out commit.
#[derive(Default)]
pub(super) struct Commit {
    id: String,
    /// Unix time, used for every timestamp in the archives.
    pub(super) time: u64,
    pub(super) is_dirty: bool,
}

impl Commit {
    /// Returns `None` outside a Git repository.
    fn head() -> Option<Commit> {
        let git = |arguments: &[&str]| command::output(program_at_root("git", arguments)).ok();
        let head = git(&["log", "-1", "--no-show-signature", "--format=%H %ct"])?;
        let (id, time) = head.trim().split_once(' ')?;
        let is_dirty = !git(&["--no-optional-locks", "status", "--porcelain"])?.is_empty();
        Some(Commit { id: id.to_owned(), time: time.parse().ok()?, is_dirty })
    }

    pub(super) fn revision(&self) -> String {
        format!("{}{}", self.id, if self.is_dirty { "-dirty" } else { "" })
    }
}

/// A staged context. It holds a lock on `target/images`, so concurrent builds take turns.
pub(crate) struct Builder {
    /// `target/images`, which is private to this builder until it is dropped.
    pub(crate) directory: PathBuf,
    pub(super) contents: Contents,
    pub(super) commit: Commit,
    /// The hash of the context and the Dockerfile.
    inputs: blake3::Hash,
    _lock: File,
}

impl Builder {
    /// Stages the programs in the directory `binaries`.
    pub(crate) fn stage(binaries: &Path) -> Result<Builder> {
        let directory = repository::target().join("images");
        fs::create_dir_all(&directory)?;
        let lock = File::create(directory.join("lock"))?;
        eprintln!("images: staging the programs of {}", binaries.display());
        lock.lock().context("failed to lock target/images")?;
        let staged = directory.join("context");
        let contents = context::stage(binaries, &staged)?;
        let mut hasher = blake3::Hasher::new();
        hasher.update(&fs::read(repository::root().join("Dockerfile"))?);
        context::hash(&staged, "".as_ref(), &mut hasher)?;
        let commit = Commit::head().unwrap_or_default();
        Ok(Builder { directory, contents, commit, inputs: hasher.finalize(), _lock: lock })
    }

    pub(super) fn context(&self) -> PathBuf {
        self.directory.join("context")
    }

    /// Writes an OCI archive that names the image by each of `references`, and returns the digest of its manifest.
    pub(crate) fn export(&self, image: &Image, references: &[String], archive: &Path) -> Result<String> {
        let began = Instant::now();
        let layout = self.build(image)?;
        let mut index: Value = serde_json::from_slice(&fs::read(layout.join("index.json"))?)?;
        let manifest = index["manifests"][0].clone();
        let named = references.iter().map(|reference| {
            let mut named = manifest.clone();
            named["annotations"] =
                json!({ "io.containerd.image.name": reference, "org.opencontainers.image.ref.name": reference });
            named
        });
        index["manifests"] = named.collect();
        files::write(&layout.join("index.json"), &index.to_string())?;
        files::tar(&layout, &["oci-layout", "index.json", "blobs"], self.commit.time, archive)?;
        let digest = manifest["digest"].as_str().context("buildah wrote no manifest")?;
        eprintln!("images: {} is {digest}, {:.1} s", references.join(", "), began.elapsed().as_secs_f64());
        Ok(digest.to_owned())
    }

    /// Returns the image's OCI layout. The last one is reused if its inputs are the same.
    fn build(&self, image: &Image) -> Result<PathBuf> {
        let arguments = [
            format!("--target={}", image.target),
            format!("--timestamp={}", self.commit.time),
            format!("--build-arg=VERSION={VERSION}"),
            format!("--build-arg=REVISION={}", self.commit.revision()),
        ];
        let layout = self.directory.join(image.target);
        let key = format!("{} {arguments:?}", self.inputs);
        if fs::read_to_string(layout.join("key")).is_ok_and(|cached| cached == key) {
            return Ok(layout);
        }
        files::recreate(layout.clone())?;
        let storage = self.directory.join("buildah");
        fs::create_dir_all(&storage)?;
        // vfs and chroot need no mounts or container runtime, so they also work inside a container.
        let mut buildah = program_at_root("buildah", ["--storage-driver=vfs"]);
        buildah.arg("--root").arg(storage.join("root")).arg("--runroot").arg(storage.join("run"));
        buildah.args(["build", "--isolation=chroot", "--pull-never", "--layers=false", "--format=oci", "--quiet"]);
        buildah.args(["--identity-label=false", "--disable-compression=false"]).args(arguments);
        buildah.arg("--file").arg(repository::root().join("Dockerfile"));
        // The staged context takes the place of the stage that compiles, whose output is `/context`.
        buildah.arg(format!("--build-context=builder={}", self.directory.display()));
        // A relative path, because buildah derives a lower-case image name from it.
        buildah.args([&format!("--tag=oci:{}", image.target), "context"]);
        buildah.current_dir(&self.directory).env("TMPDIR", storage);
        command::output(buildah)?;
        files::write(&layout.join("key"), &key)?;
        Ok(layout)
    }
}
