//! Computes the cache key of the cluster's binaries from their build inputs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::programs::{ALL, ENVIRONMENT, FLAGS, Program, arguments, kubernetes};

/// The length of the key in hexadecimal digits.
const DIGITS: usize = 16;

/// The inputs of the build: sources, arguments and compiler version.
pub(super) struct BuildInputs {
    /// The output of `go env GOVERSION`.
    go: String,
    /// The arguments of each build.
    pub(super) arguments: Vec<String>,
    programs: Vec<Program>,
    /// Name and content of each file.
    files: Vec<(PathBuf, Vec<u8>)>,
}

impl BuildInputs {
    /// Reads the inputs of [`ALL`] from the directory that holds go.mod.
    pub(super) fn read(folder: &Path, go: &str) -> Result<BuildInputs> {
        let inputs = BuildInputs::of(folder, go, &ALL)?;
        // The cluster module has the empty name, so its go.mod comes first.
        let go_mod = inputs.files.first().map(|(_, bytes)| String::from_utf8_lossy(bytes)).unwrap_or_default();
        let version = kubernetes(&go_mod).context("go.mod does not require k8s.io/kubernetes")?;
        Ok(BuildInputs { arguments: arguments(version), ..inputs })
    }

    /// Reads the inputs of programs that report no Kubernetes version.
    pub(super) fn of(folder: &Path, go: &str, programs: &[Program]) -> Result<BuildInputs> {
        let names = ["go.mod", "go.sum", "tools.go"];
        let modules: BTreeSet<_> = programs.iter().map(|program| Path::new(program.module)).collect();
        let mut paths: Vec<PathBuf> = modules.iter().flat_map(|module| names.map(|name| module.join(name))).collect();
        // A module that has only our own programs needs no tools.go.
        paths.retain(|path| !path.ends_with("tools.go") || folder.join(path).exists());
        let ours = |program: &Program| Some(Path::new(program.module).join(program.package.strip_prefix("./")?));
        for package in programs.iter().filter_map(ours) {
            let names = go_files(&folder.join(&package))?;
            paths.extend(names.iter().map(|name| package.join(name)));
        }
        let read = |path: PathBuf| {
            let whole = folder.join(&path);
            let bytes = std::fs::read(&whole).with_context(|| format!("reading {}", whole.display()))?;
            Ok((path, bytes))
        };
        let files = paths.into_iter().map(read).collect::<Result<Vec<_>>>()?;
        let arguments = FLAGS.into_iter().chain(["-s -w"]).map(str::to_owned).collect();
        Ok(BuildInputs { go: go.to_owned(), arguments, programs: programs.to_vec(), files })
    }

    /// Returns the cache key.
    pub(super) fn key(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        let mut part = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_le_bytes());
            hasher.update(bytes);
        };
        part(self.go.as_bytes());
        self.arguments.iter().for_each(|argument| part(argument.as_bytes()));
        for (name, value) in ENVIRONMENT.iter() {
            part(format!("{name}={value}").as_bytes());
        }
        self.programs.iter().for_each(|program| part(format!("{} {}", program.path, program.package).as_bytes()));
        for (path, bytes) in &self.files {
            part(path.to_string_lossy().as_bytes());
            part(bytes);
        }
        hasher.finalize().to_hex().chars().take(DIGITS).collect()
    }
}

/// Returns the names of the Go files in `directory`, sorted.
fn go_files(directory: &Path) -> Result<BTreeSet<PathBuf>> {
    let mut names = BTreeSet::new();
    for entry in std::fs::read_dir(directory).with_context(|| format!("reading {}", directory.display()))? {
        let name = PathBuf::from(entry?.file_name());
        if name.extension().is_some_and(|extension| extension == "go") {
            names.insert(name);
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::{BuildInputs, DIGITS};
    use crate::cluster::programs::{FIREWALL, FOLDER};

    fn real(go: &str) -> BuildInputs {
        BuildInputs::read(&crate::repository::root().join(FOLDER), go).unwrap()
    }

    #[test]
    fn the_same_inputs_have_the_same_key() {
        assert_eq!(real("go1.26.8").key(), real("go1.26.8").key());
        assert_eq!(real("go1.26.8").key().len(), DIGITS);
    }

    #[test]
    fn every_source_file_of_our_own_programs_is_an_input() {
        let inputs = BuildInputs::of(&crate::repository::root().join(FOLDER), "go1.26.8", &FIREWALL).unwrap();
        for name in ["firewall/main.go", "firewall/queue.go"] {
            assert!(inputs.files.iter().any(|(path, _)| path.ends_with(name)), "{name}");
        }
    }

    #[test]
    fn another_compiler_file_or_argument_is_another_key() {
        let key = real("go1.26.8").key();
        assert_ne!(real("go1.26.9").key(), key, "another compiler");
        for index in 0..real("go1.26.8").files.len() {
            let mut changed = real("go1.26.8");
            changed.files[index].1.push(b'\n');
            assert_ne!(changed.key(), key, "{}", changed.files[index].0.display());
        }
        let mut changed = real("go1.26.8");
        changed.arguments.push("-race".to_owned());
        assert_ne!(changed.key(), key, "another argument");
    }
}
