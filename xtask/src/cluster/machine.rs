//! Checks the prerequisites of a cluster: root, Go and Debian packages.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::programs::{FOLDER, Mode};
use crate::command::{self, program_at_root};
use crate::repository;

/// A Go toolchain.
pub(super) struct Go {
    /// The `go` executable.
    pub(super) program: OsString,
    /// Its version, such as go1.26.8.
    pub(super) version: String,
}

/// The default install location, which is often missing from `PATH`.
const USUAL_GO: &str = "/usr/local/go/bin/go";

/// Finds a toolchain that satisfies go.mod. Go 1.21 and later download a newer one if they are allowed to.
pub(super) fn go() -> Result<Go> {
    let folder = repository::root().join(FOLDER);
    let go_mod = std::fs::read_to_string(folder.join("go.mod")).with_context(|| format!("reading {FOLDER}/go.mod"))?;
    let wanted = go_mod.lines().find_map(|line| line.strip_prefix("go ")).context("go.mod names no version of Go")?;
    let fix = format!("get Go {wanted} or newer from https://go.dev/dl, which unpacks to /usr/local/go");
    let mut programs = ["go", USUAL_GO].into_iter();
    let Some(program) = programs.find(|program| command::works(program, &["version"])) else {
        bail!("Go is not installed; {fix}");
    };
    let mut ask = Command::new(program);
    ask.current_dir(&folder).args(["env", "GOVERSION"]);
    let version = command::output(ask).with_context(|| fix.clone())?.trim().to_owned();
    if release(&version) < release(wanted) {
        bail!("{version} is too old; {fix}");
    }
    Ok(Go { program: program.into(), version })
}

/// The release of a version: (1, 26) of go1.26.8.
fn release(version: &str) -> (u32, u32) {
    let mut numbers = version.trim().trim_start_matches("go").split(|c: char| !c.is_ascii_digit());
    let mut number = || numbers.next().and_then(|digits| digits.parse().ok()).unwrap_or(0);
    (number(), number())
}

/// Returns whether this process runs as root.
pub(super) fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

/// Fails unless this process runs as root.
pub(super) fn require_root() -> Result<()> {
    if !is_root() {
        bail!(
            "a cluster runs in namespaces, which need root; run this as root, for example with `sudo -E env PATH=$PATH`"
        );
    }
    Ok(())
}

/// A program or file, and the Debian package that has it.
type Requirement = (&'static str, &'static str);

/// System requirements of the control plane.
const CONTROL_PLANE: [Requirement; 6] = [
    ("curl", "curl"),
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("openssl", "openssl"),
    ("setsid", "util-linux"),
    ("unshare", "util-linux"),
];

/// Additional system requirements of a node.
const NODES: [Requirement; 10] = [
    ("/usr/lib/cni/bridge", "containernetworking-plugins"),
    ("/usr/share/ca-certificates/mozilla", "ca-certificates"),
    ("buildah", "buildah"),
    ("conntrack", "conntrack"),
    ("containerd", "containerd"),
    ("iptables", "iptables"),
    ("jq", "jq"),
    ("nft", "nftables"),
    ("runc", "runc"),
    ("strip", "binutils"),
];

/// Returns the requirements that are not installed.
fn missing(mode: Mode, is_installed: impl Fn(&str) -> bool) -> Vec<Requirement> {
    let nodes: &[Requirement] = if mode == Mode::Nodes { &NODES } else { &[] };
    CONTROL_PLANE.iter().chain(nodes).filter(|(what, _)| !is_installed(what)).copied().collect()
}

/// Returns the packages to install, without duplicates.
fn packages(missing: &[Requirement]) -> Vec<&'static str> {
    let mut packages: Vec<_> = missing.iter().map(|(_, package)| *package).collect();
    packages.sort_unstable();
    packages.dedup();
    packages
}

/// Looks for an absolute path, or for a command in `PATH` and the sbin directories.
fn is_installed(what: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = std::env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    if what.starts_with('/') { Path::new(what).exists() } else { folders.any(|folder| folder.join(what).is_file()) }
}

/// Installs missing packages if `install` is set and that is possible. Otherwise fails with their names.
pub(super) fn require_packages(mode: Mode, install: bool) -> Result<()> {
    let missing = missing(mode, is_installed);
    if missing.is_empty() {
        return Ok(());
    }
    let packages = packages(&missing);
    if !install || !is_root() || !command::works("apt-get", &["--version"]) {
        let names: Vec<_> = missing.iter().map(|(what, _)| *what).collect();
        let fix = format!("on Debian `apt-get install {}` brings what is missing", packages.join(" "));
        bail!("not installed: {}; {fix}", names.join(", "));
    }
    eprintln!("installing {}", packages.join(" "));
    command::succeed(program_at_root("apt-get", ["update", "-qq"]))?;
    let mut install = program_at_root("apt-get", ["install", "-qqy", "--no-install-recommends"]);
    install.args(&packages).env("DEBIAN_FRONTEND", "noninteractive");
    command::succeed(install)
}

#[cfg(test)]
mod tests {
    use super::{is_installed, missing, packages, release};
    use crate::cluster::programs::Mode;

    #[test]
    fn go_releases_are_ordered() {
        assert_eq!(release("go1.26.8"), (1, 26));
        assert_eq!(release("go1.27rc1"), (1, 27));
        assert!(release("go1.19.8") < release("1.26.0") && release("go1.26.8") >= release("1.26.0"));
    }

    #[test]
    fn missing_packages_are_listed_once() {
        assert_eq!(
            packages(&missing(Mode::ControlPlane, |what| what == "curl")),
            ["iproute2", "openssl", "util-linux"]
        );
    }

    #[test]
    fn only_nodes_need_containers() {
        let has_no_containers = |what: &str| what != "containerd" && what != "/usr/lib/cni/bridge";
        assert_eq!(missing(Mode::ControlPlane, has_no_containers), []);
        assert_eq!(packages(&missing(Mode::Nodes, has_no_containers)), ["containerd", "containernetworking-plugins"]);
    }

    #[test]
    fn binaries_are_looked_up_in_path_and_files_directly() {
        assert!(is_installed("sh") && is_installed("/bin/sh"));
        assert!(!is_installed("no-such-program-anywhere") && !is_installed("/no/such/file"));
    }
}
