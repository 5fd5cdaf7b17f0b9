//! Finds the Helm charts, kustomizations and patches among the files of the input.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use manifests::RawDocument;

use super::shell::{directory_argument, quoted};
use crate::client::cluster::list;

/// The tool that builds a directory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tool {
    Helm,
    Kustomize,
}

#[derive(Default)]
pub(super) struct Layout {
    directories: BTreeMap<PathBuf, Tool>,
    /// Each patch file, with the directory of a kustomization that applies it.
    patches: BTreeMap<PathBuf, PathBuf>,
    /// The files that a kustomization lists as resources.
    resources: BTreeSet<PathBuf>,
}

impl Layout {
    pub(super) fn of(files: &BTreeMap<&Path, Vec<RawDocument<'_>>>) -> Layout {
        let mut layout = Layout::default();
        for (file, documents) in files {
            let (Some(directory), Some(name)) = (file.parent(), file.file_name()) else { continue };
            if name == "Chart.yaml" {
                layout.directories.insert(directory.to_owned(), Tool::Helm);
            } else if name == "kustomization.yaml" || name == "kustomization.yml" {
                layout.directories.entry(directory.to_owned()).or_insert(Tool::Kustomize);
                for kustomization in documents.iter().flat_map(|document| document.values.iter().flatten()) {
                    layout.add_kustomization(directory, kustomization);
                }
            }
        }
        layout
    }

    fn add_kustomization(&mut self, directory: &Path, kustomization: &serde_json::Value) {
        let files = |field: &str| {
            let paths =
                list(&kustomization[field]).iter().filter_map(|entry| entry.as_str().or(entry["path"].as_str()));
            Vec::from_iter(paths.map(|path| normalize(&directory.join(path))))
        };
        self.resources.extend(files("resources"));
        for file in [files("patches"), files("patchesStrategicMerge")].concat() {
            self.patches.insert(file, directory.to_owned());
        }
    }

    pub(super) fn is_patch(&self, file: &Path) -> bool {
        self.patches.contains_key(file) && !self.resources.contains(file)
    }

    /// Returns the directory of the chart that a file is in.
    pub(super) fn chart_of<'a>(&self, file: &'a Path) -> Option<&'a Path> {
        let (directory, tool) = self.owner(file)?;
        (tool == Tool::Helm).then_some(directory)
    }

    pub(super) fn is_chart_template(&self, file: &Path) -> bool {
        self.chart_of(file).is_some_and(|chart| file.starts_with(chart.join("templates")))
    }

    /// Returns whether two files may never be in the same output of Helm or Kustomize.
    pub(super) fn are_built_apart(&self, one: &Path, other: &Path) -> bool {
        // Without these tools, the input is applied as a whole.
        if self.directories.is_empty() || one == other {
            return false;
        }
        // Flux builds any directory, and a kustomization takes only the files that it lists.
        let is_unlisted = |file| self.owner(file).is_some() && !self.resources.contains(file);
        one.parent() != other.parent() || is_unlisted(one) || is_unlisted(other)
    }

    /// Returns the command that builds the chart or kustomization of a file.
    pub(super) fn build_command(&self, file: &Path) -> Option<String> {
        let of_patch = self.patches.get(file).map(|directory| (directory.as_path(), Tool::Kustomize));
        let (directory, tool) = of_patch.or_else(|| self.owner(file))?;
        let directory = quoted(&directory_argument(directory));
        match tool {
            Tool::Helm => Some(format!("helm template {directory}")),
            Tool::Kustomize => Some(format!("kustomize build {directory}")),
        }
    }

    /// Returns the nearest directory above a file that a tool builds.
    fn owner<'a>(&self, file: &'a Path) -> Option<(&'a Path, Tool)> {
        file.ancestors().find_map(|directory| Some((directory, *self.directories.get(directory)?)))
    }
}

/// Removes `.` and resolves `..` without following symlinks, so that paths to one file are equal.
pub(super) fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if normal.file_name().is_some() => {
                normal.pop();
            }
            other => normal.push(other),
        }
    }
    normal
}
