//! `scalwsctl lint` translates manifests offline, and reports what would not be served as it is written.
//!
//! `objects` derives the status of each object, with placeholders from `secrets`. `foreign`, `typos` and `omitted` find
//! what translation ignores, and `not_applied` what would not reach a cluster. `findings` rates all problems, and
//! `render` prints them. With `--cluster`, the input comes from `cluster`, and the settings from `installation`.

mod cluster;
mod findings;
mod foreign;
mod installation;
mod not_applied;
mod objects;
mod omitted;
mod render;
mod secrets;
#[cfg(test)]
mod tests;
mod typos;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use manifests::{Content, Document, FileFinding, Index, display_path};
use serde::Serialize;
use serde_json::json;
use status::{FileFindingStatus, FileStatus, ObjectStatus};
use translate::{Change, ClusterState, INGRESS_CONTROLLER, Object, Settings, translate};

use crate::cli::{ACME_NAMESPACE, LintArguments, TargetArguments};
use crate::exit_code::{FAILED, SUCCESS, UNKNOWN};
use crate::output::health::StatusExt as _;
use crate::output::{print_error, progress, sanitize, show};
use crate::repository::{Manifest, Repository, object_id};
use findings::{Absent, Finding, Level};
pub(super) use objects::status_of;

/// Listener ports, which do not affect the result.
const PORTS: (u16, u16) = (80, 443);

/// The command's output.
#[derive(Debug, Default, Serialize)]
struct Report {
    /// Every problem, sorted by level and reason.
    findings: Vec<Finding>,
    /// Invalid and unreadable files, in the format of the status document.
    files: Vec<FileStatus>,
    /// Every object with a status, and every Ingress, Gateway and route of another controller.
    objects: Vec<ObjectStatus>,
    /// Ignored kinds and the files that contain them.
    unused: BTreeMap<String, BTreeSet<String>>,
    files_read: usize,
    /// The number of files without a manifest.
    other_files: usize,
    /// The context and API server host, if the input is a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
}

impl Report {
    /// Returns whether any finding is at least as severe as `level`.
    fn has(&self, level: Level) -> bool {
        self.findings.iter().any(|finding| finding.level <= level)
    }
}

/// Runs the command and returns its exit code.
pub(super) fn run(arguments: &LintArguments) -> u8 {
    lint(arguments).unwrap_or_else(|error| {
        print_error(&sanitize(&format!("{error:#}")));
        if arguments.cluster { UNKNOWN } else { FAILED }
    })
}

fn lint(arguments: &LintArguments) -> Result<u8> {
    let report = if arguments.cluster {
        examine_cluster(arguments).context("the cluster was not checked")?
    } else {
        examine(&Repository::read(&arguments.manifests)?, arguments)?
    };
    show(arguments.output, &report, |wide, paint| render::text(&report, wide, paint))?;

    if report.has(Level::Error) {
        return Ok(FAILED);
    }
    if arguments.strict && report.has(Level::NotChecked) {
        print_error("--strict allows no warning, and no Ingress, route or policy that was not checked");
        return Ok(FAILED);
    }
    Ok(SUCCESS)
}

fn examine_cluster(arguments: &LintArguments) -> Result<Report> {
    let target = TargetArguments {
        kubeconfig: arguments.kubeconfig.clone(),
        context: arguments.context.clone(),
        controller_namespace: arguments.controller_namespace.clone(),
        ..TargetArguments::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(cluster::examine(&target));
    // Do not wait for a hung DNS lookup.
    runtime.shutdown_background();
    report
}

fn examine(repository: &Repository, arguments: &LintArguments) -> Result<Report> {
    let mut index = index(repository);
    let cluster = assumed_cluster(repository, &index, arguments)?;
    progress::show("translating");
    let translation = translate(&cluster);
    let children = repository.manifests.iter().filter(|manifest| manifest.kind.is_some_and(objects::has_parents));
    let objects = objects::statuses(children.map(|manifest| &manifest.packed), &cluster, &translation);
    // The checks below need only the backends, and can reuse the memory of the rest.
    let backends = Vec::from_iter(translation.backends.keys().map(|backend| format!("Service/{}", backend.service)));
    drop(translation);
    let files = file_errors(repository, &mut index);

    let mut findings = Vec::from_iter(files.iter().flat_map(|file| findings::of_file(file, repository)));
    findings.extend(object_findings(repository, &objects));
    findings.extend(foreign::find(repository, &objects, &cluster, backends));
    let gateway_classes = typos::gateway_classes(&cluster);
    for (manifest, value) in repository.objects("checking fields") {
        findings.extend(typos::find(&display_path(&manifest.place.file), value, &cluster, &gateway_classes));
    }
    findings.extend(omitted::find(repository, &objects, &findings));
    findings.extend(not_applied::find(repository));
    findings.extend(findings::of_unchecked(repository));
    findings.extend(nothing_checked(&objects, "for those of another class, pass --ingress-class or --gateway-class"));
    findings.sort_by(|a, b| (a.level, &a.reason).cmp(&(b.level, &b.reason)));

    let unused = index.ignored();
    Ok(Report {
        findings,
        files,
        objects,
        unused,
        files_read: repository.files,
        other_files: repository.other_files,
        cluster: None,
    })
}

/// Decodes the manifests as the controller would.
fn index(repository: &Repository) -> Index {
    let mut files: BTreeMap<&PathBuf, Vec<Document>> = BTreeMap::new();
    for (Manifest { place, .. }, value) in repository.objects("decoding") {
        let outcome = manifests::decode(value);
        files.entry(&place.file).or_default().push(Document { number: place.document, line: place.line, outcome });
    }
    let mut index = Index::default();
    for (file, documents) in files {
        index.update(file.as_path(), Content::Documents(documents));
    }
    index
}

/// Builds the cluster state from a manifest directory.
pub(super) fn cluster_state(directory: &Index, settings: Settings) -> ClusterState {
    let mut cluster_state = ClusterState::new(settings);
    for object in directory.objects() {
        cluster_state.apply(&Change::Put(Arc::clone(object)));
    }
    cluster_state
}

/// Returns the objects of the input, with the classes and Secrets that the cluster is assumed to have.
fn assumed_cluster(repository: &Repository, index: &Index, arguments: &LintArguments) -> Result<ClusterState> {
    let settings = Settings {
        allow_loopback_endpoints: arguments.echo,
        cross_namespace_paths: arguments.cross_namespace_paths,
        acme_namespace: arguments.acme.then(|| ACME_NAMESPACE.to_owned()),
        ..Settings::local(PORTS.0, PORTS.1)
    };
    let mut cluster = cluster_state(index, settings);

    let defined: BTreeSet<_> = index.objects().map(|object| object.id()).collect();
    for secret in secrets::placeholders(repository)?.into_iter().filter(|secret| !defined.contains(&secret.id())) {
        cluster.apply(&Change::Put(Arc::new(secret)));
    }

    let ingress_class = ("networking.k8s.io/v1", "IngressClass", "controller", INGRESS_CONTROLLER);
    let gateway_class =
        ("gateway.networking.k8s.io/v1", "GatewayClass", "controllerName", gateway_types::GATEWAY_CONTROLLER);
    for (names, (api_version, kind, field, controller)) in
        [(&arguments.ingress_class, ingress_class), (&arguments.gateway_class, gateway_class)]
    {
        for name in names {
            let classes = repository.manifests.iter().filter(|it| it.id.split('/').next() == Some(kind));
            let written = classes.map(|it| it.packed.value()).find(|class| class["metadata"]["name"] == *name);
            if written.as_ref().is_some_and(|class| class["spec"][field] == controller) {
                continue;
            }
            // An annotation makes a class the default. The parameters are for the other controller.
            let annotations = written.and_then(|class| class["metadata"].get("annotations").cloned());
            let metadata = json!({ "name": name, "annotations": annotations.unwrap_or_else(|| json!({})) });
            let class =
                json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": { field: controller } });
            let class = Object::from_value(class).with_context(|| format!("failed to assume the {kind} {name}"))?;
            cluster.apply(&Change::Put(Arc::new(class)));
        }
    }
    Ok(cluster)
}

/// Returns the files that could not be read or parsed, or that have an invalid object.
fn file_errors(repository: &Repository, index: &mut Index) -> Vec<FileStatus> {
    let mut files: BTreeMap<_, _> = index.take_findings().into_iter().collect();
    for (place, message) in &repository.errors {
        let reason = if place.document == 0 { manifests::UNREADABLE } else { manifests::INVALID };
        let finding =
            FileFinding { document: place.document, line: place.line, object: None, reason, message: message.clone() };
        files.entry(place.file.clone()).or_default().push(finding);
    }
    files.into_iter().filter(|(_, findings)| !findings.is_empty()).map(file_status).collect()
}

fn file_status((path, findings): (PathBuf, Vec<FileFinding>)) -> FileStatus {
    let findings = findings.into_iter().map(|FileFinding { document, line, object, reason, message }| {
        let object = object.map(|object| object.to_string());
        FileFindingStatus { document, line, object, reason: reason.to_owned(), message }
    });
    FileStatus { path: display_path(&path), findings: findings.collect() }
}

fn object_findings(repository: &Repository, objects: &[ObjectStatus]) -> Vec<Finding> {
    let unchecked = repository.unchecked.iter().map(|source| object_id(&source.value)).collect();
    let absent = Absent::new(objects, unchecked, false);
    // In reverse, so that the first definition of an object wins, as it does in the index.
    let manifests = repository.manifests.iter().rev();
    let paths: BTreeMap<_, _> = manifests.map(|it| (&it.id, display_path(&it.place.file))).collect();

    let path = |object: &ObjectStatus| paths.get(&object.reference).map_or("", String::as_str);
    objects.iter().flat_map(|object| findings::of_object(object, path(object), &absent)).collect()
}

/// Warns if the input is empty, or if all its Ingresses and routes are another controller's.
fn nothing_checked(objects: &[ObjectStatus], advice: &str) -> Option<Finding> {
    let kind = |object: &ObjectStatus| object.reference.split('/').next().unwrap_or_default().to_owned();
    let routes = Vec::from_iter(objects.iter().filter(|it| kind(it) == "Ingress" || kind(it).ends_with("Route")));
    let has_ours = if routes.is_empty() {
        objects.iter().any(|object| !object.is_not_ours() && kind(object) != "GatewayClass")
    } else {
        routes.iter().any(|route| !route.is_not_ours())
    };
    if has_ours {
        return None;
    }
    Some(Finding::new(Level::Warning, "NothingChecked", "", "", format!("no Ingress or route was checked; {advice}")))
}
