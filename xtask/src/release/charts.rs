//! Packages the Helm charts and renders them as plain manifests.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::files;
use crate::command::{self, program_at_root};
use crate::repository;
use crate::version::VERSION;

const NAMESPACE: &str = "scalws-system";
/// The oldest supported version, so that the manifests work on all of them.
const KUBERNETES: &str = "--kube-version=1.31.0";
/// The default of `image.registry` in values.yaml.
const DEFAULT_REGISTRY: &str = "\n  registry: localhost\n";

/// Writes both charts, `crds.yaml` and `install.yaml` to `output`, with `registry` as the default for the images.
pub(super) fn package(helm: &Path, registry: &str, scratch: &Path, output: &Path) -> Result<()> {
    let mut copy = program_at_root("cp", ["-R", "charts"]);
    copy.arg(scratch);
    command::output(copy)?;
    let path = scratch.join("charts/scalws/values.yaml");
    let values = fs::read_to_string(&path)?;
    ensure!(values.matches(DEFAULT_REGISTRY).count() == 1, "values.yaml must have one line {DEFAULT_REGISTRY:?}");
    files::write(&path, &values.replace(DEFAULT_REGISTRY, &format!("\n  registry: \"{registry}\"\n")))?;

    let render = |chart: &str| {
        let source = scratch.join("charts").join(chart);
        files::copy(&repository::root().join("LICENSE"), &source.join("LICENSE"))?;
        let mut package = program_at_root(helm, ["package", "--destination"]);
        package.arg(output).arg(source);
        command::output(package)?;
        let mut template = program_at_root(helm, ["template", chart, "--namespace", NAMESPACE, KUBERNETES]);
        template.arg(output.join(format!("{chart}-{VERSION}.tgz")));
        command::output(template).map(|rendered| without_helm_label(&rendered))
    };
    // kubectl resolves every kind in a file before it applies any object, so a ProxyFleet cannot follow its CRD.
    let header = format!("# ScalWS Controller {VERSION}. Apply crds.yaml, then install.yaml.\n");
    files::write(&output.join("crds.yaml"), &format!("{header}{}", render("scalws-crds")?))?;
    let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n");
    files::write(&output.join("install.yaml"), &format!("{header}{namespace}{}", render("scalws")?))
}

/// Removes the label that says that Helm manages the objects.
fn without_helm_label(rendered: &str) -> String {
    rendered.split_inclusive('\n').filter(|line| line.trim() != "app.kubernetes.io/managed-by: Helm").collect()
}
