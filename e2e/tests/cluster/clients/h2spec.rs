//! h2spec checks the proxy's HTTP/2 and HPACK against RFC 7540 and RFC 7541.

use anyhow::{Context, Result, ensure};
use e2e::process::Options;
use e2e::shop::{Shop, ingress_tls, tls_secret};

use super::program;

#[test]
fn h2spec_passes_over_tls() -> Result<()> {
    let Some(h2spec) = program::find("h2spec", "cluster/current/bin/h2spec") else { return Ok(()) };
    let shop = Shop::copy()?;
    let (_, secret) = tls_secret("shop", "local", "localhost")?;
    shop.write(
        "shop/local.yaml",
        &format!("{secret}---\n{}", ingress_tls("shop", "local", "localhost", "web", 80, "local")),
    )?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    up.wait()?;
    let (home, port) = (tempfile::tempdir()?, format!("--port={}", up.file().https));
    let arguments = ["--host=localhost", &port, "--tls", "--insecure", "--timeout=10"];
    let (report, _) =
        program::run(program::isolated(&h2spec, home.path()).args(arguments)).with_context(|| up.logs())?;
    ensure!(report.lines().last() == Some("145 tests, 145 passed, 0 skipped, 0 failed"), "{report}");
    up.stop()
}
