//! Records an Ingress whose snippets `scalwsctl migrate` has replaced. Its digests must still match them.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::files::copy_file;
use super::sandbox::Sandbox;
use crate::shop::ingress;

const FILE: &str = "replaces-snippets.yaml";
const SNIPPETS: &str = r#"metadata: {annotations: {
  nginx.ingress.kubernetes.io/configuration-snippet: "if ($request_method = DELETE) { return 405; }\n",
  nginx.ingress.kubernetes.io/server-snippet: "location /internal {\n  return 403;\n}\n"}, "#;

pub(super) fn record(release: &Path) -> Result<()> {
    let sandbox = Sandbox::new()?;
    let original = ingress("shop", "web", "shop.example.com", "web", 80).replace("metadata: {", SNIPPETS);
    fs::write(sandbox.path("manifests/web.yaml"), original)?;
    sandbox.run("scalwsctl", "migrate manifests --write out")?;
    copy_file(&sandbox.path("out/manifests/shop.yaml"), &release.join(FILE))
}

pub(super) fn open(release: &Path) -> Result<()> {
    let sandbox = Sandbox::new()?;
    let lint = |manifests: &str| {
        fs::write(sandbox.path("manifests/shop.yaml"), manifests)?;
        sandbox.run("scalwsctl", "lint manifests")
    };
    let manifests = fs::read_to_string(release.join(FILE))?;
    lint(&manifests)?;

    for (snippet, edited) in [("return 405", "return 400"), ("return 403", "return 404")] {
        let is_refused = lint(&manifests.replace(snippet, edited)).is_err();
        ensure!(is_refused, "the digest of the snippet with {snippet:?} is ignored");
    }
    Ok(())
}
