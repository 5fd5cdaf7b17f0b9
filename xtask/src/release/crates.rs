//! Lists the Rust crates that are linked into the programs, and collects their license texts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::files;
use crate::command::{self, cargo};
use crate::repository;

/// A crate in one version.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) version: String,
    /// An SPDX expression; empty if the manifest has none.
    pub(super) license: String,
    /// The SHA-256 of the package in the registry. Our own crates have none.
    pub(super) checksum: Option<String>,
    /// The keys of its direct dependencies in [`Crates`].
    pub(super) dependencies: BTreeSet<String>,
}

/// Crates by `NAME@VERSION`.
pub(super) type Crates = BTreeMap<String, Crate>;

/// Returns the crates of a release build for this machine, without procedural macros and build dependencies.
pub(super) fn linked() -> Result<Crates> {
    // Without `--package` this selects the default members, and so the same features as `cargo build --release`.
    let tree = cargo(["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=depth", "--format=|{p}|{l}|"]);
    let mut crates = parse_tree(&command::output(tree)?)?;
    let lock: toml::Table = fs::read_to_string(repository::root().join("Cargo.lock"))?.parse()?;
    for package in lock.get("package").and_then(toml::Value::as_array).context("Cargo.lock has no packages")? {
        let field = |name: &str| package.get(name).and_then(toml::Value::as_str);
        let key = format!("{}@{}", field("name").unwrap_or_default(), field("version").unwrap_or_default());
        crates.entry(key).and_modify(|found| found.checksum = field("checksum").map(str::to_owned));
    }
    Ok(crates)
}

/// Parses lines of the form `DEPTH|NAME vVERSION [(PATH)]|LICENSE|`.
fn parse_tree(tree: &str) -> Result<Crates> {
    let mut crates = Crates::new();
    let mut ancestors = Vec::<String>::new();
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let parse = || {
            let mut fields = line.split('|');
            let depth = fields.next()?.parse().ok()?;
            let mut package = fields.next()?.split(' ');
            Some((depth, package.next()?, package.next()?.strip_prefix('v')?, fields.next()?))
        };
        let (depth, name, version, license) = parse().with_context(|| format!("cargo tree printed {line:?}"))?;
        let key = format!("{name}@{version}");
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last().and_then(|parent| crates.get_mut(parent)) {
            parent.dependencies.insert(key.clone());
        }
        // Old manifests write OR as a slash.
        let license = license.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
        let new = Crate { name: name.to_owned(), version: version.to_owned(), license, ..Crate::default() };
        crates.entry(key.clone()).or_insert(new);
        ancestors.push(key);
    }
    Ok(crates)
}

/// Returns the license and notice files of the third-party crates as one text, in which each distinct file appears
/// once.
pub(super) fn licenses(crates: &Crates) -> Result<String> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let registries = files::list(&home.context("set CARGO_HOME")?.join("registry/src"))?;
    let mut users = BTreeMap::<String, Vec<String>>::new();
    for Crate { name, version, license, .. } in crates.values().filter(|found| found.checksum.is_some()) {
        let mut sources = registries.iter().map(|registry| registry.join(format!("{name}-{version}")));
        let source = sources.find(|source| source.is_dir());
        let source = source.with_context(|| format!("{name} {version} is not in Cargo's registry cache"))?;
        let mut texts = Vec::new();
        for file in files::list(&source)?.into_iter().filter(|file| is_license(file)) {
            texts.push(String::from_utf8_lossy(&fs::read(file)?).trim_end().to_owned());
        }
        if texts.is_empty() {
            texts.push("These packages contain no license file. See https://spdx.org/licenses/.".to_owned());
        }
        for text in texts.into_iter() {
            users.entry(text).or_default().push(format!("{name} {version} ({license})"));
        }
    }
    let rule = "=".repeat(80);
    let sections = users.iter().map(|(text, users)| format!("{rule}\n{}\n{rule}\n{text}\n", users.join("\n")));
    Ok(sections.collect::<Vec<_>>().join("\n"))
}

fn is_license(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
    file.is_file() && ["LICEN", "COPYING", "COPYRIGHT", "NOTICE"].iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::parse_tree;

    #[test]
    fn the_tree_becomes_a_graph_in_which_a_repeated_crate_keeps_its_dependencies() {
        let tree = "0|agent v1.0.0 (/src/agent)|Apache-2.0|\n1|http v1.5.0|MIT/Apache-2.0|\n2|itoa v1.0.1|MIT|\n\
                    1|log v0.4.0|MIT|\n\n0|proxy v1.0.0 (/src/proxy)|Apache-2.0|\n1|http v1.5.0|MIT/Apache-2.0| (*)\n";
        let crates = parse_tree(tree).unwrap();
        let dependencies = |key: &str| Vec::from_iter(&crates[key].dependencies);
        assert_eq!(dependencies("agent@1.0.0"), ["http@1.5.0", "log@0.4.0"]);
        assert_eq!(dependencies("proxy@1.0.0"), ["http@1.5.0"]);
        assert_eq!(dependencies("http@1.5.0"), ["itoa@1.0.1"]);
        assert!(dependencies("log@0.4.0").is_empty());
        assert_eq!(crates["http@1.5.0"].license, "MIT OR Apache-2.0");
        assert!(parse_tree("warning: something").is_err());
    }
}
