//! Describes the images, their crates and their Debian packages as a CycloneDX 1.5 document.

use serde_json::{Value, json};

use super::context::Contents;
use super::images::IMAGES;
use crate::version::VERSION;

const RUST: &str = "rust-std";

/// Returns the SBOM. `digests` are those of [`IMAGES`], in order.
pub(super) fn document(contents: &Contents, revision: &str, registry: &str, digests: &[String]) -> Value {
    let mut components = Vec::new();
    let mut dependencies = Vec::new();
    let mut add = |component: Value, uses: Vec<String>| {
        dependencies.push(json!({ "ref": component["bom-ref"], "dependsOn": uses }));
        components.push(component);
    };
    for (image, digest) in IMAGES.iter().zip(digests) {
        let mut container = component("container", image.name, image.name, VERSION);
        let name = image.name;
        let escaped = digest.replace(':', "%3A");
        container["purl"] = format!("pkg:oci/{name}@{escaped}?repository_url={registry}/{name}&tag={VERSION}").into();
        let programs = image.crates.iter().map(|name| format!("{name}@{VERSION}"));
        let packages = contents.packages.iter().map(|package| package.purl.clone());
        add(container, programs.chain([RUST.to_owned()]).chain(packages).collect());
    }
    for (key, linked) in &contents.crates {
        let mut library = component("library", key, &linked.name, &linked.version);
        if !linked.license.is_empty() {
            library["licenses"] = json!([{ "expression": linked.license }]);
        }
        // Our crates get no package URL: scanners would take them for the crates.io packages of the same names.
        if let Some(checksum) = &linked.checksum {
            library["purl"] = format!("pkg:cargo/{}", key.replace('+', "%2B")).into();
            library["hashes"] = json!([{ "alg": "SHA-256", "content": checksum }]);
        }
        add(library, linked.dependencies.iter().cloned().collect());
    }
    let mut rust = component("library", RUST, RUST, &contents.rust);
    rust["licenses"] = json!([{ "expression": "MIT OR Apache-2.0" }]);
    add(rust, Vec::new());
    for package in &contents.packages {
        let mut library = component("library", &package.purl, &package.name, &package.version);
        library["purl"] = package.purl.as_str().into();
        add(library, Vec::new());
    }
    dependencies.push(json!({ "ref": "scalws", "dependsOn": IMAGES.map(|image| image.name) }));
    let metadata = json!({
        "component": component("application", "scalws", "scalws", VERSION),
        "properties": [{ "name": "scalws:revision", "value": revision }],
    });
    json!({
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "metadata": metadata, "components": components, "dependencies": dependencies,
    })
}

fn component(kind: &str, reference: &str, name: &str, version: &str) -> Value {
    json!({ "type": kind, "bom-ref": reference, "name": name, "version": version })
}
