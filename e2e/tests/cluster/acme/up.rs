//! `scalwsctl up` obtains certificates and keeps them between runs.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use e2e::acme::{Pebble, PebbleOptions};
use e2e::http_client::Connection;
use e2e::machine::network::Network;
use e2e::process::{Options, TIMEOUT, Up, scalwsctl};
use e2e::secrets::{Secrets, files};
use e2e::shop::{Shop, ingress};
use serde_json::Value;
use testkit::{not_run, until};

const WHAT: &str = "ACME under `scalwsctl up`";
const GUIDE: &str = include_str!("../../../../docs/guides/certificates-acme.md");
/// The hosts of the guide's Ingress and Gateway.
const HOSTS: [&str; 2] = ["www.example.org", "app.example.org"];
const BLOCKED: &str = "blocked.test";

#[test]
fn up_obtains_certificates_once_and_keeps_their_keys_private() -> Result<()> {
    let Some(network) = Network::new(true) else {
        not_run(WHAT, "failed to create a network namespace; it needs root and iproute2");
        return Ok(());
    };
    network.enter()?;
    let ca = PebbleOptions { blocked: vec![BLOCKED.to_owned()], ..PebbleOptions::default() };
    let Some(pebble) = Pebble::start(WHAT, &ca)? else { return Ok(()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (shop, data) = (Shop::copy()?, tempfile::tempdir()?);
    let examples = GUIDE.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
    let examples: Vec<_> = examples.filter(|text| text.starts_with("apiVersion")).collect();
    // The built-in IngressClass of `up` has another name than the chart's.
    shop.write("guide.yaml", &examples.join("---\n").replace("ingressClassName: scalws", "ingressClassName: nginx"))?;

    let (directory, bundle) = (pebble.directory(), pebble.ca_file().display().to_string());
    let more = ["--echo", "--acme-accept-terms", "--acme-directory", &directory, "--acme-ca-bundle", &bundle];
    let variables = vec![("XDG_DATA_HOME".to_owned(), data.path().display().to_string())];
    let options = Options {
        http: 80,
        https: 443,
        more: more.map(str::to_owned).into(),
        variables,
        verbose: false,
        ..Options::default()
    };
    let state = shop.state().display().to_string();
    let shows = |up: &Up, command: &str, wanted: &str| {
        let mut text = String::new();
        let shown = until(3 * TIMEOUT, &format!("`{command}` shows {wanted:?}"), || {
            text = String::from_utf8(scalwsctl(command.split(' ').chain(["--state", &state]))?.stdout)?;
            Ok(text.split_whitespace().collect::<Vec<_>>().join(" ").contains(wanted))
        });
        shown.with_context(|| format!("{text}\n{}\n{}", up.logs(), pebble.logs()))
    };
    let run = || {
        let up = Up::start(&shop.manifests(), &shop.state(), &options)?;
        let waited = scalwsctl(["wait", "--certificates", "--strict", "--timeout=2m", "--state", &state])?;
        ensure!(waited.status.success(), "{waited:?}\n{}", up.logs());
        for (object, host) in ["ingress/www", "gateway/app"].into_iter().zip(HOSTS) {
            let request = async { Connection::open_tls(443, host, pebble.root()).await?.get(host, "/").await };
            let reply = runtime.block_on(request).with_context(|| up.logs())?;
            ensure!(reply.echo("service") == "shop/web", "{host}: {reply:?}");
            shows(&up, &format!("why {object} -n shop"), &format!("{host} issued"))?;
        }
        anyhow::Ok(up)
    };

    let up = run()?;
    let has_progress = || Ok(up.logs().matches(r#"state="issued""#).count() >= 2);
    until(TIMEOUT, "up prints the progress of both orders", has_progress).with_context(|| up.logs())?;
    let mut logs = up.logs();
    up.stop()?;
    let counts = pebble.counts();
    ensure!((counts.certificates, counts.failed_validations) == (2, 0), "{}", pebble.logs());
    let up = run()?;
    ensure!(pebble.counts() == counts, "the second run ordered again: {}", pebble.logs());

    let tls = format!("spec:\n  tls: [{{hosts: [{BLOCKED}]}}]\n");
    shop.write("blocked.yaml", &ingress("shop", "blocked", BLOCKED, "web", 80).replace("spec:\n", &tls))?;
    shows(&up, "status", &format!("ACME HOST STATE DETAIL {BLOCKED} failed"))?;
    shows(&up, "why ingress/blocked -n shop", "forbidden by policy")?;
    let waited = scalwsctl(["wait", "--certificates", "--timeout=2s", "--state", &state])?;
    ensure!(
        waited.status.code() == Some(1) && e2e::process::stderr(&waited).contains("forbidden by policy"),
        "{waited:?}"
    );
    until(TIMEOUT, "up prints the CA's error", || Ok(up.logs().contains("forbidden by policy")))?;
    logs += &up.logs();
    up.stop()?;

    let store = fs::read_dir(data.path().join("scalws/acme"))?.next().context("no store")??.path();
    ensure!(fs::metadata(&store)?.permissions().mode() & 0o777 == 0o700, "{} is not private", store.display());
    let (mut secrets, mut keys) = (Secrets::default(), 0);
    for (path, bytes) in files(&store)? {
        ensure!(fs::metadata(&path)?.permissions().mode() & 0o777 == 0o600, "{path} is not private");
        let entry: BTreeMap<String, String> = serde_json::from_slice(&bytes)?;
        if let Some(pem) = entry.get("tls.key") {
            secrets.add_key(&path, pem)?;
            keys += 1;
        } else if let Some(account) = entry.get("account.json") {
            let account: Value = serde_json::from_str(account)?;
            let der = BASE64_URL_SAFE_NO_PAD.decode(account["key_pkcs8"].as_str().context("no account key")?)?;
            secrets.add_key(&path, &rcgen::KeyPair::try_from(der)?.serialize_pem())?;
            keys += 1;
        }
    }
    ensure!(keys == 3, "the store has {keys} keys instead of one account's and two certificates'");
    let public = [files(&shop.state())?, files(&shop.manifests())?, vec![("the log".to_owned(), logs.into())]];
    secrets.search()?.none_in(&public.concat()).map(drop)
}
