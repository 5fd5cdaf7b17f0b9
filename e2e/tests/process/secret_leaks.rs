//! Keys and passwords must not leak into logs, statuses, files, metrics or debug endpoints.

use std::fs;

use anyhow::{Result, ensure};
use e2e::http_client::{Connection, get};
use e2e::operator::Operator;
use e2e::process::{Options, Up, scalwsctl};
use e2e::secrets::{Artifact, Secrets, files, views};
use e2e::shop::{Pair, Shop, ingress_tls};
use rustix::process::Signal;

/// A password that appears nowhere else.
const PASSWORD: &str = "Tr0ub4dor-canary-3";
/// The same in base64, as `data` holds it (RFC 4648, section 4).
const PASSWORD_BASE64: &str = "VHIwdWI0ZG9yLWNhbmFyeS0z";
/// A password that YAML parses as an overflowing number.
const NUMBER: &str = "73911e7204";
const HOST: &str = "canary.example.com";

/// Returns valid and malformed Secrets that contain the password.
fn passwords() -> Vec<(String, String)> {
    let bodies = [
        ("plain", format!("stringData: {{password: {PASSWORD}}}")),
        ("encoded", format!("data: {{password: {PASSWORD_BASE64}}}")),
        ("users", format!("stringData: {{auth: 'admin:{{PLAIN}}{PASSWORD}'}}")),
        ("not-base64", format!("data: {{password: '{PASSWORD}!'}}")),
        ("not-a-map", format!("stringData: [{PASSWORD}]")),
        ("not-a-text", format!("stringData: {{password: [{PASSWORD}]}}")),
        ("immutable", format!("immutable: {PASSWORD}")),
        ("type", format!("type: {{of: {PASSWORD}}}")),
        ("open-bracket", format!("stringData: {{password: {PASSWORD}")),
        ("open-quote", format!("stringData: {{password: '{PASSWORD}")),
        ("bad-escape", format!("stringData: {{password: \"{PASSWORD}\\q\"}}")),
        ("colon", format!("stringData:\n  password: a: {PASSWORD}")),
        ("alias", format!("stringData: {{password: *{PASSWORD}}}")),
        ("tag", format!("stringData: {{password: !!int {PASSWORD}}}")),
        ("twice", format!("stringData: {{{PASSWORD}: a, {PASSWORD}: b}}")),
        ("number", format!("stringData: {{password: {NUMBER}}}")),
        ("block", format!("stringData:\n  password: |{PASSWORD}\n")),
        ("tls", format!("type: kubernetes.io/tls\nstringData: {{tls.crt: {PASSWORD}, tls.key: {PASSWORD}}}")),
    ];
    let file = |(name, body): (&str, String)| {
        let head = format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: pw-{name}, namespace: shop}}\n");
        (format!("shop/pw-{name}.yaml"), format!("{head}{body}\n"))
    };
    bodies.into_iter().map(file).collect()
}

/// Collects all observable output.
async fn everything(shop: &Shop, up: &Up) -> Result<Vec<Artifact>> {
    let mut seen = Vec::new();
    let (state, manifests) = (shop.state().display().to_string(), shop.manifests().display().to_string());
    for arguments in [
        vec!["status", "--state", &state],
        vec!["status", "--state", &state, "-o", "json"],
        vec!["wait", "--state", &state, "--timeout", "30s"],
        vec!["why", "Ingress/shop/as-tls", "--state", &state, "-o", "yaml"],
        vec!["lint", &manifests],
        vec!["lint", &manifests, "-o", "json"],
    ] {
        let output = scalwsctl(arguments.iter().copied())?;
        for bytes in [output.stdout, output.stderr] {
            seen.push((arguments.join(" "), bytes));
        }
    }
    let parts = [("status.json", "Ingress/shop/canary"), ("controller.txt", "scalws_controller_")];
    seen.extend(Operator::new(None)?.dump(&format!("dump --state {state}"), &parts)?);
    let calls = ["/metrics", "/v1/status", "/debug/objects", "/debug/config", "/debug/agents"];
    seen.extend(views(&up.file().controller_socket, &calls).await?);
    for replica in ["r0", "r1"] {
        let volume = up.file().runtime_dir.join(replica);
        seen.extend(views(&volume.join("admin.sock"), &["/metrics", "/v1/config", "/v1/upstreams"]).await?);
        for journal in ["config.jsonl", "members.jsonl"] {
            let path = volume.join(journal);
            seen.push((path.display().to_string(), fs::read(&path)?));
        }
    }
    for child in up.children() {
        seen.push((format!("arguments of {}", child.pid), child.command.join(" ").into_bytes()));
    }
    Ok(seen)
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_passwords_never_leak() -> Result<()> {
    let shop = Shop::copy()?;
    let (first, second) = (Pair::new(HOST)?, Pair::new(HOST)?);
    shop.write("shop/canary-tls.yaml", &first.secret("shop", "canary-tls", &first.key))?;
    shop.write("shop/canary.yaml", &ingress_tls("shop", "canary", HOST, "web", 80, "canary-tls"))?;
    shop.write("shop/as-tls.yaml", &ingress_tls("shop", "as-tls", "as-tls.example.com", "web", 80, "pw-tls"))?;
    let options = Options { log: Some("trace".to_owned()), ..Options::default() };
    let up = shop.up(&options)?;
    for (name, text) in passwords() {
        shop.write(&name, &text)?;
    }
    up.wait()?;
    let mut served = Connection::open_tls(up.file().https, HOST, &first.certificate).await?;
    assert_eq!(served.get(HOST, "/").await?.echo("service"), "shop/web");

    // Rotate the pair, then use a mismatched key, an invalid key and invalid YAML.
    for (text, served_by) in [
        (second.secret("shop", "canary-tls", &second.key), Some(&second)),
        (second.secret("shop", "canary-tls", &first.key), None),
        (second.secret("shop", "canary-tls", PASSWORD), None),
        (second.secret("shop", "canary-tls", &second.key).replace("stringData:", "stringData: ["), None),
        (first.secret("shop", "canary-tls", &first.key), Some(&first)),
    ] {
        shop.write("shop/canary-tls.yaml", &text)?;
        up.wait()?;
        if let Some(pair) = served_by {
            let mut connection = Connection::open_tls(up.file().https, HOST, &pair.certificate).await?;
            assert_eq!(connection.get(HOST, "/").await?.echo("service"), "shop/web");
        }
    }
    // Exercise the restart paths, which handle the keys again.
    for (program, argument) in [("scalws-controller", ""), ("scalws-agent", "proxy-0"), ("scalwsd", "/r0")] {
        up.restart(program, argument)?;
        if program == "scalws-controller" {
            // Some files of `passwords` are not valid YAML.
            assert_eq!(up.wait_output("60s")?.status.code(), Some(3));
            assert!(scalwsctl(["confirm", "--state", &shop.state().display().to_string()])?.status.success());
        }
        up.wait()?;
    }
    assert_eq!(get(up.file().http, "assets.example.com", "/").await?.echo("service"), "shop/assets");

    let mut seen = everything(&shop, &up).await?;
    let held = files(&up.file().runtime_dir.join("r0/keys"))?;
    let mut document = up.status()?;
    let objects = document["objects"].take();
    up.signal(Signal::TERM)?;
    let (status, log) = up.ended(e2e::process::STOP)?;
    ensure!(status.success(), "{status}");
    ensure!(log.contains(" DEBUG "), "debug logging is off");
    ensure!(!log.contains("panicked"), "a process panicked");
    seen.push(("log".to_owned(), log.into_bytes()));
    seen.extend(files(&shop.state())?);

    let mut secrets = Secrets::default();
    secrets.add("the password", PASSWORD);
    secrets.add("the number", NUMBER);
    secrets.add("a key's head", "PRIVATE KEY");
    secrets.add_key("the first key", &first.key)?;
    secrets.add_key("the second key", &second.key)?;
    let search = secrets.search()?;
    // As a control, the search must find the key on the proxy's volume.
    let found = held.iter().any(|(_, bytes)| search.found(bytes).contains("the first key"));
    ensure!(found, "the search finds no key where one is");
    let text = objects.to_string();
    ensure!(text.contains("pw-not-base64") && text.contains("pw-open-quote.yaml"), "the status names no broken Secret");

    eprintln!("{} bytes of outputs, no secret in them", search.none_in(&seen)?);
    Ok(())
}
