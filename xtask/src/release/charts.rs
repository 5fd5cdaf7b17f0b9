//! Packages the Helm charts and renders them as plain manifests.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::files;
use crate::command::{self, program_at_root};
use crate::repository;
use crate::version::VERSION;

const NAMESPACE: &str = "scalws-system";
/// The oldest supported version, so that the manifests work on all of them.
const KUBERNETES: &str = "--kube-version=1.31.0";
/// The default of `image.registry` in values.yaml.
const DEFAULT_REGISTRY: &str = "\n  registry: localhost\n";

/// Returns the Helm on `PATH`, or else that of the test cluster.
pub(super) fn find_helm() -> Result<PathBuf> {
    let candidates = ["helm".into(), repository::target().join("cluster/current/bin/helm")];
    let found = candidates.into_iter().find(|helm| command::works(helm, &["version"]));
    found.context("Helm is missing; install it from https://helm.sh, or run `cargo xtask cluster build`")
}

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
        command::output(template).map(|rendered| standalone(&rendered))
    };
    // kubectl resolves every kind in a file before it applies any object, so a ProxyFleet cannot follow its CRD.
    let header = format!("# ScalWS Controller {VERSION}. Apply crds.yaml, then install.yaml.\n");
    files::write(&output.join("crds.yaml"), &format!("{header}{}", render("scalws-crds")?))?;
    let namespace = format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n");
    files::write(&output.join("install.yaml"), &format!("{header}{namespace}{}", render("scalws")?))
}

/// Adapts the output of `helm template` to kubectl: it sets each object's namespace and removes Helm's label.
fn standalone(rendered: &str) -> String {
    let mut result = String::new();
    for object in format!("\n{rendered}").split("\n---\n") {
        let Some(kind) = object.lines().find_map(|line| line.strip_prefix("kind: ")) else { continue };
        let is_cluster_scoped = kind.ends_with("Class")
            || ["Cluster", "CustomResource", "Namespace", "Validating"].iter().any(|prefix| kind.starts_with(prefix));
        let metadata = object.lines().skip_while(|line| *line != "metadata:").skip(1);
        let has_namespace =
            metadata.take_while(|line| line.starts_with(' ')).any(|line| line.starts_with("  namespace:"));
        result += "---\n";
        for line in object.lines().filter(|line| line.trim() != "app.kubernetes.io/managed-by: Helm") {
            result += &format!("{line}\n");
            if line == "metadata:" && !is_cluster_scoped && !has_namespace {
                result += &format!("  namespace: {NAMESPACE}\n");
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::standalone;

    #[test]
    fn only_namespaced_objects_without_a_namespace_get_one() {
        let unchanged = "---\nkind: Role\nmetadata:\n  name: a\n  namespace: other\n\
                         ---\nkind: IngressClass\nmetadata:\n  name: a\n";
        assert_eq!(standalone(unchanged), unchanged);
        let rendered = "---\n# empty\n---\nkind: Service\nmetadata:\n  name: a\n  labels:\n    a: b\n    \
                        app.kubernetes.io/managed-by: Helm\nspec:\n  namespace: other\n";
        let expected = "---\nkind: Service\nmetadata:\n  namespace: scalws-system\n  name: a\n  labels:\n    a: b\n\
                        spec:\n  namespace: other\n";
        assert_eq!(standalone(rendered), expected);
    }
}
