//! Reads the examples of the previous release, and changes what keeps them from sharing one cluster.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

/// Directories and files below `examples` that are not applied, and why.
const FILES_LEFT_OUT: [(&str, &str); 2] = [
    ("canary-releases", "the cluster has no CRDs of Flagger and Argo Rollouts, and these files have no route"),
    ("guides/class.yaml", "the chart creates this IngressClass"),
];

/// Single objects that are not applied, and why.
const OBJECTS_LEFT_OUT: [(&str, &str); 2] = [
    ("Ingress ingress-nginx/admin", "it shows a snippet that is refused until `migrate` converts it"),
    ("Ingress ingress-nginx/payments", "it shows a missing Service"),
];

/// Three examples use the namespace `shop` and the host `shop.example.com`. Each entry has a directory, a text in its
/// files, and the replacement.
const RENAMED: [(&str, &str, &str); 6] = [
    ("guides", "namespace: shop", "namespace: guides"),
    ("guides", "shop/client-ca", "guides/client-ca"),
    ("guides", ".shop.svc", ".guides.svc"),
    ("guides", "shop.example.com", "guides.example.com"),
    ("ingress-nginx", "namespace: shop", "namespace: ingress-nginx"),
    ("ingress-nginx", "shop.example.com", "migrated.example.com"),
];

/// The contents of every YAML file below `examples`.
#[derive(Default)]
pub(super) struct Examples {
    pub(super) objects: Vec<Value>,
    /// The files with values for the chart.
    pub(super) values_files: Vec<PathBuf>,
}

impl Examples {
    /// Walks `root`, so that a new example is applied unless it is listed above.
    pub(super) fn read(root: &Path) -> Result<Examples> {
        let mut examples = Examples::default();
        for file in yaml_files(root)? {
            let name = file.strip_prefix(root)?;
            if let Some((_, why)) = FILES_LEFT_OUT.iter().find(|(path, _)| name.starts_with(path)) {
                eprintln!("left out {}: {why}", name.display());
                continue;
            }
            examples.add(&file, name).with_context(|| file.display().to_string())?;
        }
        Ok(examples)
    }

    fn add(&mut self, file: &Path, name: &Path) -> Result<()> {
        if name.ends_with("values.yaml") {
            self.values_files.push(file.to_owned());
            return Ok(());
        }

        let mut text = fs::read_to_string(file)?;
        for (_, old, new) in RENAMED.iter().filter(|(directory, ..)| name.starts_with(directory)) {
            text = text.replace(old, new);
        }

        for object in serde_saphyr::from_multiple::<Value>(&text)? {
            let id = id_of(&object);
            match OBJECTS_LEFT_OUT.iter().find(|(left_out, _)| *left_out == id) {
                Some((_, why)) => eprintln!("left out {id}: {why}"),
                None => self.objects.push(object),
            }
        }
        Ok(())
    }
}

/// Returns `KIND NAMESPACE/NAME`.
pub(super) fn id_of(object: &Value) -> String {
    let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    format!("{} {}/{}", text("/kind"), text("/metadata/namespace"), text("/metadata/name"))
}

fn yaml_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(yaml_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
