//! curl decodes compressed responses, and presents a client certificate that OpenSSL made.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::process::{Options, Up};
use e2e::shop::{Shop, ingress, tls_secret};
use serde_json::{Value, json};

use super::program;

const OPENSSL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/scalwsd/tests/it/openssl");

fn fleet(settings: &Value) -> String {
    let spec = json!({"workload": {"kind": "Deployment", "name": "proxies"}, "settings": settings});
    let metadata = json!({"namespace": "scalws", "name": "default"});
    json!({"apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": metadata, "spec": spec}).to_string()
}

/// Returns the response headers in lower case, followed by the decoded body.
fn curl(up: &Up, arguments: &[&str]) -> Result<String> {
    let home = tempfile::tempdir()?;
    let mut curl = program::isolated(Path::new("curl"), home.path());
    curl.args(["--silent", "--show-error", "--include"]).args(arguments);
    for (public, port) in [(80, up.file().http), (443, up.file().https)] {
        curl.args(["--connect-to", &format!(":{public}:127.0.0.1:{port}")]);
    }
    let (response, _) = program::run(&mut curl).with_context(|| up.logs())?;
    let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
    Ok(format!("{}\r\n\r\n{body}", head.to_ascii_lowercase()))
}

#[test]
fn curl_decodes_every_encoding() -> Result<()> {
    let shop = Shop::copy()?;
    let compression = json!({"encodings": ["zstd", "br", "gzip"], "types": ["*"]});
    shop.write("fleet.yaml", &fleet(&json!({"compression": compression})))?;
    shop.write("shop/local.yaml", &ingress("shop", "local", "local.test", "web", 80))?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    // The backend echoes the path.
    let path = "compressible".repeat(100);
    let url = format!("http://local.test/{path}");
    for encoding in ["zstd", "br", "gzip"] {
        let response = curl(&up, &["--compressed", "--header", &format!("Accept-Encoding: {encoding}"), &url])?;
        ensure!(response.contains(&format!("content-encoding: {encoding}")) && response.contains(&path), "{response}");
    }
    let response = curl(&up, &[&url])?;
    ensure!(!response.contains("content-encoding") && response.contains(&path), "{response}");
    up.stop()
}

#[test]
fn a_client_ca_and_a_default_certificate_of_another_namespace_are_used_while_granted() -> Result<()> {
    let shop = Shop::copy()?;
    let (certificate, secret) = tls_secret("pki", "default", "local.test")?;
    let server_ca = shop.state().with_file_name("server.crt");
    std::fs::write(&server_ca, certificate)?;
    let client_ca = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "pki", "name": "clients"},
        "stringData": {"ca.crt": std::fs::read_to_string(format!("{OPENSSL}/ca.crt"))?},
    });
    let annotations = json!({"nginx.ingress.kubernetes.io/auth-tls-secret": "pki/clients"});
    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}});
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": "shop", "name": "local", "annotations": annotations},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": "local.test", "http": {"paths": [path]}}]},
    });
    let from = json!([
        {"group": "networking.k8s.io", "kind": "Ingress", "namespace": "shop"},
        {"group": "scalws.io", "kind": "ProxyFleet", "namespace": "scalws"},
    ]);
    let grant = json!({
        "apiVersion": "gateway.networking.k8s.io/v1beta1", "kind": "ReferenceGrant",
        "metadata": {"namespace": "pki", "name": "all"}, "spec": {"from": from, "to": [{"group": "", "kind": "Secret"}]},
    });
    let fleet = fleet(&json!({"tls": {"defaultCertificate": "pki/default"}}));
    shop.write("local.yaml", &format!("{secret}---\n{client_ca}\n---\n{ingress}\n---\n{fleet}\n"))?;
    shop.write("grant.yaml", &grant.to_string())?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;

    let (leaf, key) = (format!("{OPENSSL}/v1.crt"), format!("{OPENSSL}/client.key"));
    let anonymous = ["--http1.1", "--cacert", server_ca.to_str().context("not UTF-8")?, "https://local.test/"];
    let client = [&["--cert", &leaf, "--key", &key], &anonymous[..]].concat();
    let has_status = |arguments: &[&str], status: u16| {
        curl(&up, arguments).map(|response| response.starts_with(&format!("http/1.1 {status}")))
    };
    ensure!(has_status(&client, 200)? && has_status(&anonymous, 400)?, "{}", up.logs());

    shop.remove("grant.yaml")?;
    let unverified = [&["--insecure"], &client[..]].concat();
    testkit::until(Duration::from_secs(60), "the host is closed and the certificate withdrawn", || {
        Ok(has_status(&unverified, 503)? && curl(&up, &client).is_err())
    })
    .with_context(|| up.logs())?;
    up.stop()
}

#[test]
fn the_example_shows_a_bad_change_being_rolled_back() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options { replicas: 4, ..Options::default() })?;
    let mut script = std::process::Command::new("sh");
    script.arg(shop.manifests().join("bad-change.sh")).env("PORT", up.file().http.to_string());
    script.env("STATE", shop.state()).env("SCALWSCTL", e2e::process::program("scalwsctl")?);
    let (output, errors) = program::run(&mut script).with_context(|| up.logs())?;
    ensure!(output.contains("exited with 1") && errors.contains("rolled back"), "{output}{errors}");
    up.wait()
}
