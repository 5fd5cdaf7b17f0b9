//! Reads the input of `lint` and `migrate`, which is often a whole Git repository.
//!
//! Unlike a manifest directory, a repository also has files that are not manifests, and sources that Helm, Kustomize or
//! Flux turn into manifests. Nothing is rendered here: such a source is [`Unchecked`], and has the command for that.
//!
//! - `files`: reads the files.
//! - `layout`: finds the charts, kustomizations and patches.
//! - `helm`: finds Helm releases and their values.
//! - `kinds`: finds and classifies kinds.
//! - `variables`: finds values that a tool substitutes.
//! - `shell`: formats the words of a command.

mod files;
pub(crate) mod helm;
pub(crate) mod kinds;
mod layout;
pub(crate) mod shell;
pub(crate) mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use manifests::{FileBytes, ManifestError, Packed, RawDocument, display_path};
use serde::Serialize;
use serde_json::Value;
use translate::{DecodeError, Object, ObjectKind};

use crate::client::cluster::text;
use crate::output::progress;
use helm::{Release, Sources};
use layout::Layout;
use shell::quoted;

/// The guide for the policies of other gateways.
pub(crate) const POLICY_GUIDE: &str = "docs/guides/migrate-policies.md";

/// The error for a document such as the output of `jq .items`.
const BARE_LIST: &str = "kubectl rejects a bare list of objects; make each a document, as `jq '.items[]'` does";

/// The documents of the input, sorted by what can be done with them.
#[derive(Default)]
pub(crate) struct Repository {
    pub(crate) files: usize,
    /// The number of files without a manifest, such as values files and playbooks.
    pub(crate) other_files: usize,
    /// Whether the input has a chart or kustomization, and so is not applied as a whole.
    pub(crate) has_tools: bool,
    /// The objects that can be checked as they are.
    pub(crate) manifests: Vec<Manifest>,
    pub(crate) unchecked: Vec<Unchecked>,
    /// The Helm releases whose output is not in the input.
    pub(crate) releases: Vec<Release>,
    /// The files with manifests that are skipped when their directory is applied, because of the case of their extension.
    pub(crate) misnamed_files: BTreeSet<PathBuf>,
    /// Unreadable files and unparsable manifests.
    pub(crate) errors: Vec<(Place, String)>,
}

/// The position of a document.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub(crate) file: PathBuf,
    /// The 1-based document number, or 0 for the whole file.
    pub(crate) document: usize,
    pub(crate) line: usize,
}

#[derive(Clone)]
pub(crate) struct Manifest {
    pub(crate) place: Place,
    /// See [`object_id`].
    pub(crate) id: String,
    /// See [`implemented_kind`].
    pub(crate) kind: Option<ObjectKind>,
    pub(crate) packed: Packed,
}

/// A source that must be rendered before it can be checked.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Unchecked {
    pub(crate) file: String,
    /// The kinds that it defines or changes. Empty if they are unknown.
    pub(crate) kinds: Vec<String>,
    pub(crate) cause: Cause,
    /// Prints the manifests. Words in capitals are placeholders.
    pub(crate) command: String,
    /// The object, or null if the source is not one.
    #[serde(skip)]
    pub(crate) value: Value,
}

/// Why a source is not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Cause {
    Template,
    Variable,
    Patch,
    Overlay,
    Resource,
    Encrypted,
    NginxValues,
}

impl Cause {
    /// Returns the name, which `lint` uses as a reason, and a description.
    pub(crate) fn describe(self) -> (&'static str, &'static str) {
        match self {
            Cause::Template => ("Template", "is a template"),
            Cause::Variable => ("Variable", "has a variable"),
            Cause::Patch => ("Patch", "is a patch"),
            Cause::Overlay => ("Overlay", "depends on the overlay or chart that is built"),
            Cause::Resource => ("Resource", "lists a resource that is not in the input"),
            Cause::Encrypted => ("Encrypted", "is encrypted"),
            Cause::NginxValues => ("NginxValues", "has settings of ingress-nginx, which may restrict access"),
        }
    }
}

impl Unchecked {
    /// Returns whether the source has, or may have, a kind that `is_wanted` accepts.
    pub(crate) fn may_have(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.kinds.is_empty() || self.kinds.iter().any(|kind| is_wanted(kind))
    }
}

impl Repository {
    /// Reads files and directories, and standard input for `-`.
    pub(crate) fn read(paths: &[PathBuf]) -> Result<Repository> {
        let mut repository = Repository::from_files(files::read(paths)?);
        for path in paths {
            repository.misnamed_files.remove(&layout::normalize(path));
        }
        Ok(repository)
    }

    /// Unpacks the manifests one at a time, because all of them together would take many times the size of the input.
    pub(crate) fn objects(&self, step: &'static str) -> impl Iterator<Item = (&Manifest, Value)> {
        progress::track(step, self.manifests.iter()).map(|manifest| (manifest, manifest.packed.value()))
    }

    fn from_files(files: BTreeMap<PathBuf, FileBytes>) -> Repository {
        let mut repository = Repository { files: files.len(), ..Repository::default() };
        let mut texts = BTreeMap::new();
        for (file, bytes) in files {
            match bytes {
                Ok(bytes) => {
                    texts.insert(file, manifests::text(&bytes));
                }
                Err(why) => repository.errors.push((Place { file, document: 0, line: 0 }, why.to_string())),
            }
        }

        let mut parsed = BTreeMap::new();
        for (file, text) in progress::track("parsing files", texts.iter()) {
            parsed.insert(file.as_path(), manifests::raw_documents(text));
        }
        let layout = Layout::of(&parsed);
        repository.has_tools = layout.has_tools();
        let mut documents = Vec::new();
        for (file, raw) in progress::track("finding manifests", parsed.into_iter()) {
            documents.extend(repository.add_file(file, raw, &layout));
        }
        for file in &layout.incomplete {
            repository.set_aside(file, Vec::new(), Cause::Resource, Value::Null, &layout);
        }
        repository.set_aside_overlays(&layout);
        repository.add_releases(&documents, &layout);
        repository
    }

    /// Sorts the documents of one file, and returns those that may describe a Helm release or a patch.
    fn add_file(&mut self, file: &Path, raw: Vec<RawDocument<'_>>, layout: &Layout) -> Vec<(PathBuf, Packed)> {
        // A condition or loop can span documents, so the whole file is a template.
        if raw.iter().any(|document| is_template(document, layout.is_chart_template(file))) {
            let kinds = raw.iter().flat_map(|document| kinds::written_in(document.text)).collect();
            let is_helm = raw.iter().any(|document| document.text.contains("{{"));
            self.set_aside(file, kinds, if is_helm { Cause::Template } else { Cause::Variable }, Value::Null, layout);
            return Vec::new();
        }

        // Next to an object that we serve, any other document is probably a part of it after a misplaced `---`.
        let is_served = |value: &Value| is_manifest(value) && implemented_kind(value).is_some();
        let has_ours = raw.iter().flat_map(RawDocument::unpacked).any(|value| is_served(&value));
        let must_parse = has_ours || layout::is_kustomization(file);
        let mut has_manifest = false;
        let mut documents = Vec::new();
        for (index, document) in raw.into_iter().enumerate() {
            let place = Place { file: file.to_owned(), document: index + 1, line: document.line };
            let values = match document.values {
                Ok(values) => values,
                Err(ManifestError::Syntax { .. }) if !must_parse && !may_matter(document.text) => continue,
                Err(error) => {
                    has_manifest = true;
                    self.errors.push((place, error.to_string()));
                    continue;
                }
            };
            for packed in values {
                let value = packed.value();
                if value.as_array().is_some_and(|entries| entries.iter().any(is_served)) {
                    has_manifest = true;
                    self.errors.push((place.clone(), BARE_LIST.to_owned()));
                    continue;
                }
                // Of our kinds, only these two can hold Helm values.
                if !is_served(&value) || matches!(text(&value["kind"]), "ConfigMap" | "Secret") {
                    documents.push((file.to_owned(), packed.clone()));
                }
                if has_ours || is_manifest(&value) {
                    has_manifest = true;
                    self.add_manifest(place.clone(), value, packed, layout);
                }
            }
        }

        if has_ours && files::has_upper_case_extension(file) && layout.build_command(file).is_none() {
            self.misnamed_files.insert(file.to_owned());
        }

        // Without `pipefail`, a shell hides the failure of the command that renders the manifests.
        if !has_manifest && file == Path::new(files::STDIN) {
            let place = Place { file: file.to_owned(), document: 0, line: 0 };
            self.errors.push((place, "has no manifest; the command before the pipe may have failed".to_owned()));
        } else if !has_manifest {
            self.other_files += 1;
        }
        documents
    }

    fn add_manifest(&mut self, place: Place, value: Value, packed: Packed, layout: &Layout) {
        if let Some(cause) = unchecked_cause(&place, &value, layout) {
            self.set_object_aside(&place, value, cause, layout);
        } else {
            self.manifests.push(Manifest { place, id: object_id(&value), kind: implemented_kind(&value), packed });
        }
    }

    /// Keeps one definition of an object that several overlays or charts define. Definitions that are built together
    /// are a mistake, and stay for the command to report.
    fn set_aside_overlays(&mut self, layout: &Layout) {
        let manifests = std::mem::take(&mut self.manifests);
        let mut definitions: BTreeMap<&str, Vec<&Manifest>> = BTreeMap::new();
        for manifest in manifests.iter().filter(|manifest| manifest.kind.is_some()) {
            definitions.entry(&manifest.id).or_default().push(manifest);
        }
        let kept =
            BTreeMap::from_iter(definitions.into_iter().map(|(id, all)| (id, definitions_to_check(&all, layout))));

        for manifest in &manifests {
            let Some(kept) = manifest.kind.and(kept.get(manifest.id.as_str())) else {
                self.manifests.push(manifest.clone());
                continue;
            };
            if kept.iter().any(|it| it.place.file == manifest.place.file) {
                self.manifests.push(manifest.clone());
            } else if kept.iter().all(|it| it.packed != manifest.packed) {
                self.set_object_aside(&manifest.place, manifest.packed.value(), Cause::Overlay, layout);
            }
        }
    }

    /// Finds the Helm releases, and the other documents that make or change objects when they are rendered.
    fn add_releases(&mut self, documents: &[(PathBuf, Packed)], layout: &Layout) {
        let rendered = self.rendered_releases();
        let sources = Sources::of(documents.iter().map(|(_, packed)| packed));

        for (file, packed) in progress::track("finding Helm releases", documents.iter()) {
            let document = &packed.value();
            let mut releases = helm::releases(file, layout.chart_of(file), document, &sources);
            let is_rendered = |release: &Release| rendered.contains(&release.name);
            let is_read = releases.iter().any(|release| release.is_ingress_nginx() || is_rendered(release));
            if !is_read && helm::has_nginx_values(document) {
                self.set_aside(file, Vec::new(), Cause::NginxValues, Value::Null, layout);
                if let (Some(release), Some(unchecked)) = (releases.first(), self.unchecked.last_mut()) {
                    unchecked.command = release.command();
                }
            } else if helm::generates_routes(document) {
                self.set_aside(file, Vec::new(), Cause::Template, Value::Null, layout);
            }
            releases.retain(|release| !is_rendered(release));
            self.releases.extend(releases);

            let patched = layout::patched_kinds(document);
            if !patched.is_empty() {
                self.set_aside(file, patched, Cause::Patch, Value::Null, layout);
            }
        }
    }

    /// Returns the names of the Helm releases whose output is in the input.
    fn rendered_releases(&self) -> BTreeSet<String> {
        let is_output = |id: &str| ["Ingress/", "Deployment/", "DaemonSet/"].iter().any(|kind| id.starts_with(kind));
        let mut names = BTreeSet::new();
        for manifest in self.manifests.iter().filter(|manifest| is_output(&manifest.id)) {
            let labels = &manifest.packed.value()["metadata"]["labels"];
            // A handwritten object next to a release often has its instance label too.
            if labels["app.kubernetes.io/managed-by"] == "Helm" {
                names.extend(labels["app.kubernetes.io/instance"].as_str().map(str::to_owned));
            }
        }
        names
    }

    fn set_object_aside(&mut self, place: &Place, value: Value, cause: Cause, layout: &Layout) {
        let kinds = Vec::from_iter(value["kind"].as_str().map(str::to_owned));
        self.set_aside(&place.file, kinds, cause, value, layout);
    }

    fn set_aside(&mut self, file: &Path, mut kinds: Vec<String>, cause: Cause, value: Value, layout: &Layout) {
        if !kinds.iter().all(|kind| kinds::is_literal(kind)) {
            kinds.clear();
        }

        let name = quoted(&display_path(file));
        let command = match (cause, layout.build_command(file)) {
            (Cause::Encrypted, _) => format!("sops --decrypt {name}"),
            (Cause::Variable, Some(build)) => format!("{build} | flux envsubst --strict"),
            (Cause::Variable, None) => format!("flux envsubst --strict < {name}"),
            (_, Some(build)) => build,
            (Cause::Patch | Cause::Overlay, None) => "flux build kustomization NAME --path DIRECTORY".to_owned(),
            (_, None) => "helm template CHART".to_owned(),
        };
        self.unchecked.push(Unchecked { file: display_path(file), kinds, cause, command, value });
    }
}

/// Returns those definitions of one object that collide with another, or else the first.
fn definitions_to_check<'a>(definitions: &[&'a Manifest], layout: &Layout) -> Vec<&'a Manifest> {
    let mut kept = Vec::new();
    for (index, definition) in definitions.iter().enumerate() {
        let mut others = definitions[..index].iter().chain(&definitions[index + 1..]);
        if others.any(|other| !layout.are_built_apart(&definition.place.file, &other.place.file)) {
            kept.push(*definition);
        }
    }
    if kept.is_empty() {
        kept.extend(definitions.first());
    }
    kept
}

/// Returns whether a document is meant as a Kubernetes object, even if it lacks a field. One field is not enough,
/// because `Chart.yaml` has an `apiVersion`, and values files often have a `kind`.
fn is_manifest(value: &Value) -> bool {
    ["apiVersion", "kind", "metadata", "spec"].iter().filter(|field| value.get(field).is_some()).count() >= 2
}

/// Returns whether unparsable text may be a manifest, or values that configure an Ingress.
fn may_matter(source: &str) -> bool {
    // UTF-16 without a byte order mark is read as UTF-8, with a NUL between the letters.
    let source = source.replace('\0', "");
    ["kind:", "\"kind\"", "apiVersion", "ingress", "parentRefs"].iter().any(|word| source.contains(word))
}

/// Returns whether a document is unparsable because it is a template. Outside of a chart, the syntax error must be on
/// the line of an expression, because manifests often hold the templates of other programs in their strings.
fn is_template(document: &RawDocument<'_>, is_in_chart: bool) -> bool {
    let Err(ManifestError::Syntax { line, .. }) = document.values else { return false };
    if is_in_chart && document.text.contains("{{") {
        return true;
    }
    let index = usize::try_from(line).ok().and_then(|line| line.checked_sub(document.line));
    let Some(failed) = index.and_then(|index| document.text.lines().nth(index)) else { return false };
    may_matter(document.text) && ["{{", "{%", "${"].iter().any(|start| failed.contains(start))
}

/// Returns why an object cannot be checked as it is written.
fn unchecked_cause(place: &Place, value: &Value, layout: &Layout) -> Option<Cause> {
    if layout.is_patch(&place.file) {
        return Some(Cause::Patch);
    }
    let kind = implemented_kind(value)?;
    if value["sops"].is_object() {
        return Some(Cause::Encrypted);
    }

    let is_invalid = matches!(Object::from_value(value.clone()), Err(DecodeError::Invalid { .. }));
    // Kustomize renames a Namespace, so its name is often a placeholder.
    if is_invalid && kind == ObjectKind::Namespace && layout.build_command(&place.file).is_some() {
        return Some(Cause::Overlay);
    }
    if is_invalid { variables::anywhere(value) } else { variables::in_routing(kind, value) }
}

/// Returns the kind of an object, if we implement it in the object's API group.
pub(crate) fn implemented_kind(object: &Value) -> Option<ObjectKind> {
    let kind = ObjectKind::parse(text(&object["kind"]))?;
    (group_of(kind.api_versions()[0]) == group_of(text(&object["apiVersion"]))).then_some(kind)
}

pub(crate) fn group_of(api_version: &str) -> &str {
    api_version.rsplit_once('/').map_or("", |(group, _)| group)
}

/// Returns the namespace of an object, which is `default` if it has none.
pub(crate) fn namespace_of(object: &Value) -> &str {
    object["metadata"]["namespace"].as_str().filter(|name| !name.is_empty()).unwrap_or("default")
}

/// Returns `Kind/namespace/name`, as the status has it.
pub(crate) fn object_id(object: &Value) -> String {
    let is_namespaced = implemented_kind(object).is_none_or(ObjectKind::is_namespaced);
    let namespace = if is_namespaced { namespace_of(object) } else { "" };
    format!("{}/{namespace}/{}", text(&object["kind"]), text(&object["metadata"]["name"]))
}

#[cfg(test)]
impl Repository {
    /// Takes the name and content of each file.
    pub(crate) fn from_texts(files: &[(&str, &str)]) -> Repository {
        let files = files.iter().map(|(name, text)| (PathBuf::from(name), Ok(text.as_bytes().to_vec().into())));
        Repository::from_files(files.collect())
    }
}
