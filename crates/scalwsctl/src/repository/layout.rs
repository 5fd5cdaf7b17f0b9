//! Finds the Helm charts, kustomizations and patches among the files of the input.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use manifests::RawDocument;
use serde_json::Value;

use super::shell::{directory_argument, quoted};
use super::{kinds, variables};
use crate::client::cluster::{list, text};

/// The fields with which a kustomization includes files and other kustomizations.
const RESOURCE_FIELDS: [&str; 3] = ["resources", "bases", "components"];
/// The fields with which a kustomization can rename or delete an object.
const RENAMING_FIELDS: [&str; 9] = [
    "namespace",
    "namePrefix",
    "nameSuffix",
    "patches",
    "patchesJson6902",
    "patchesStrategicMerge",
    "replacements",
    "transformers",
    "components",
];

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
    /// Each file or directory that is listed as a resource, with the directories of the kustomizations that list it.
    resources: BTreeMap<PathBuf, BTreeSet<PathBuf>>,
    /// The directories of the kustomizations that have one of the [`RENAMING_FIELDS`].
    renaming: BTreeSet<PathBuf>,
    /// The kustomization files that list a resource which is not in the input, such as a URL.
    pub(super) incomplete: BTreeSet<PathBuf>,
}

impl Layout {
    pub(super) fn of(files: &BTreeMap<&Path, Vec<RawDocument<'_>>>) -> Layout {
        let mut layout = Layout::default();
        for (file, documents) in files {
            let (Some(directory), Some(name)) = (file.parent(), file.file_name()) else { continue };
            if name == "Chart.yaml" {
                layout.directories.insert(directory.to_owned(), Tool::Helm);
            } else if is_kustomization(file) {
                layout.directories.entry(directory.to_owned()).or_insert(Tool::Kustomize);
                for kustomization in documents.iter().flat_map(RawDocument::unpacked) {
                    layout.add_kustomization(directory, &kustomization);
                }
            }
        }

        for file in files.keys().filter(|file| is_kustomization(file)) {
            let Some(directory) = file.parent() else { continue };
            let is_read = |path: &PathBuf| files.contains_key(path.as_path()) || layout.directories.contains_key(path);
            let mut kustomizations = files[file].iter().flat_map(RawDocument::unpacked);
            if !kustomizations.all(|it| listed_paths(directory, &it, &RESOURCE_FIELDS).iter().all(is_read)) {
                layout.incomplete.insert(file.to_path_buf());
            }
        }
        layout
    }

    fn add_kustomization(&mut self, directory: &Path, kustomization: &Value) {
        for resource in listed_paths(directory, kustomization, &RESOURCE_FIELDS) {
            self.resources.entry(resource).or_default().insert(directory.to_owned());
        }
        for file in listed_paths(directory, kustomization, &["patches", "patchesStrategicMerge"]) {
            self.patches.insert(file, directory.to_owned());
        }
        if RENAMING_FIELDS.iter().any(|field| !kustomization[field].is_null()) {
            self.renaming.insert(directory.to_owned());
        }
    }

    pub(super) fn has_tools(&self) -> bool {
        !self.directories.is_empty()
    }

    pub(super) fn is_patch(&self, file: &Path) -> bool {
        self.patches.contains_key(file) && !self.resources.contains_key(file)
    }

    /// Returns the directory of the chart that a file is in.
    pub(super) fn chart_of<'a>(&self, file: &'a Path) -> Option<&'a Path> {
        let (directory, tool) = self.owner(file)?;
        (tool == Tool::Helm).then_some(directory)
    }

    pub(super) fn is_chart_template(&self, file: &Path) -> bool {
        self.chart_of(file).is_some_and(|chart| file.starts_with(chart.join("templates")))
    }

    /// Returns whether the charts and kustomizations keep the objects of two files from colliding.
    pub(super) fn are_built_apart(&self, one: &Path, other: &Path) -> bool {
        let of_one = self.kustomizations_of(one);
        let of_other = self.kustomizations_of(other);
        if of_one.is_empty() && of_other.is_empty() {
            // The files of one chart are applied together, and so are those that no tool builds.
            return self.owner(one) != self.owner(other);
        }
        of_one.is_disjoint(&of_other)
    }

    /// Returns the directories of the kustomizations that receive the objects of a file under their written names.
    fn kustomizations_of<'a>(&'a self, file: &'a Path) -> BTreeSet<&'a Path> {
        let mut found = BTreeSet::new();
        let mut waiting = vec![file];
        while let Some(resource) = waiting.pop() {
            for directory in self.resources.get(resource).into_iter().flatten() {
                if found.insert(directory.as_path()) && !self.renaming.contains(directory) {
                    waiting.push(directory);
                }
            }
        }
        found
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

pub(super) fn is_kustomization(file: &Path) -> bool {
    file.ends_with("kustomization.yaml") || file.ends_with("kustomization.yml")
}

/// Returns the paths that the kustomization in `directory` has in `fields`.
fn listed_paths(directory: &Path, kustomization: &Value, fields: &[&str]) -> Vec<PathBuf> {
    let entries = fields.iter().flat_map(|field| list(&kustomization[field]));
    let paths = entries.filter_map(|entry| entry.as_str().or(entry["path"].as_str()));
    paths.map(|path| normalize(&directory.join(path))).collect()
}

/// Returns the kinds that a kustomization, or a Kustomization of Flux, changes without a manifest of that kind. The
/// kind of a target may be a regex, or empty to select every kind.
pub(super) fn patched_kinds(document: &Value) -> Vec<String> {
    if !matches!(text(&document["kind"]), "Kustomization" | "Component" | "") {
        return Vec::new();
    }

    let mut patched = Vec::new();
    for patches in [&document["patches"], &document["patchesJson6902"], &document["spec"]["patches"]] {
        for patch in list(patches) {
            if patch["target"].is_object() {
                patched.push(text(&patch["target"]["kind"]).to_owned());
            }
            patched.extend(kinds::written_in(text(&patch["patch"])));
        }
    }
    for patch in list(&document["patchesStrategicMerge"]) {
        patched.extend(kinds::written_in(text(patch)));
    }

    // The values of many charts have `commonAnnotations` too, and with the same effect.
    for annotations in [&document["commonAnnotations"], &document["spec"]["commonMetadata"]["annotations"]] {
        if annotations.as_object().is_some_and(|all| all.keys().any(|key| variables::is_routing_annotation(key))) {
            patched.push("Ingress".to_owned());
        }
    }
    patched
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
