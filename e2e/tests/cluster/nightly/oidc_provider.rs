//! Chromium logs in through npm's oidc-provider, with the manifests of the guide and two proxies that share no state.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use e2e::cluster::built;
use e2e::process::{ChildGuard, Options, TIMEOUT, Up, scalwsctl};
use e2e::shop::{Pair, Shop};
use serde_json::{Value, json};
use testkit::until;
use tokio::runtime::Runtime;

use super::external_service;
use crate::browser::Browser;
use crate::guides::markdown;

const GUIDE: &str = include_str!("../../../../docs/guides/single-sign-on.md");
const ISSUER: &str = "https://192.0.2.1:9443";
const SITE: &str = "https://office.example.com";
const LOGIN_PATH: &str = "/.scalws/oidc/shop/sso";
/// Where the browser connects for [`SITE`].
const BALANCER: &str = "127.0.0.1:8443";

/// Forwards the connections to [`BALANCER`] to one proxy. Dropping it closes them.
fn balance_to(proxy: &Up) -> Result<Runtime> {
    let runtime = Runtime::new()?;
    let listener = runtime.block_on(tokio::net::TcpListener::bind(BALANCER))?;
    let port = proxy.file().https;
    runtime.spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut proxy = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
                tokio::io::copy_bidirectional(&mut client, &mut proxy).await
            });
        }
    });
    Ok(runtime)
}

fn start_provider(package: &Path, pair: &Pair, directory: &Path) -> Result<ChildGuard> {
    let pem = directory.join("provider.pem");
    fs::write(&pem, format!("{}{}", pair.key, pair.certificate))?;

    let mut command = Command::new("node");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/clients/oidc_provider.mjs")).arg(package);
    command.args([ISSUER, &format!("{SITE}{LOGIN_PATH}/callback")]).arg(&pem);
    external_service::start(&mut command, ISSUER.trim_start_matches("https://"), &directory.join("provider.log"))
}

/// Returns the manifests of the guide, and the Secrets and permission that they need.
fn manifests(provider: &Pair, site: &Pair, cookie_key: &str) -> Result<String> {
    let secret = |name: &str, data: Value| {
        let metadata = json!({"name": name, "namespace": "shop"});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}).to_string()
    };
    let fleet = "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {name: default, namespace: scalws}\n\
        spec: {workload: {kind: Deployment, name: proxies}, settings: {tenancy: {subrequestTargets: [192.0.2.0/24]}}}";
    let blocks = markdown::blocks(GUIDE);
    let (_, guide) = blocks.iter().find(|(_, text)| text.contains("kind: Ingress")).context("no manifests")?;
    let documents = [
        guide.replace("https://id.example.com", ISSUER).replace("ingressClassName: scalws", "ingressClassName: nginx"),
        secret("sso", json!({"client-secret": "s3cret+/=", "cookie-key": cookie_key, "ca.crt": provider.certificate})),
        secret("example-tls", json!({"tls.crt": site.certificate, "tls.key": site.key})),
        fleet.to_owned(),
    ];
    Ok(documents.join("\n---\n"))
}

/// Waits until a JavaScript expression is true. It cannot be evaluated while the page navigates.
fn wait_for(browser: &mut Browser, expression: &str) -> Result<()> {
    let holds = until(TIMEOUT, expression, || Ok(browser.value(expression).is_ok_and(|value| value == true)));
    holds.with_context(|| format!("{:?}", browser.value("location.href + ' ' + document.body.innerText")))
}

fn shows(browser: &mut Browser, text: &str) -> Result<()> {
    wait_for(browser, &format!("document.readyState == 'complete' && document.body.innerText.includes({text:?})"))
}

fn open(browser: &mut Browser, target: &str) -> Result<()> {
    browser.call("Page.navigate", json!({"url": format!("{SITE}{target}")})).map(drop)
}

/// Returns the status of a script's request for the application.
fn fetch(browser: &mut Browser) -> Result<Value> {
    browser.value("fetch('/app').then(response => response.status)")
}

/// Starts a browser and waits for the provider's login form.
fn start_login(target: &str) -> Result<Browser> {
    let rules = format!("--host-resolver-rules=MAP office.example.com {BALANCER}, MAP * ~NOTFOUND, EXCLUDE 192.0.2.1");
    let flags = [&rules, "--ignore-certificate-errors", "--disable-popup-blocking"];
    let mut browser = Browser::with_flags(&flags, &format!("{SITE}{target}"))?;
    shows(&mut browser, "Sign-in")?;
    Ok(browser)
}

fn finish_login(browser: &mut Browser, user: &str) -> Result<()> {
    let form = "const form = document.forms[0]";
    browser.value(&format!("{form}; form.login.value = {user:?}; form.password.value = 'any'; form.submit()"))?;
    shows(browser, "Authorize")?;
    browser.value("document.forms[0].submit()").map(drop)
}

/// Returns the names of the cookies that the browser has for the site.
fn cookies(browser: &mut Browser) -> Result<Vec<Value>> {
    let found = browser.call("Network.getCookies", json!({"urls": [SITE]}))?;
    Ok(found["cookies"].as_array().context("no cookies")?.iter().map(|cookie| cookie["name"].clone()).collect())
}

#[test]
fn chromium_logs_in_and_out_through_a_real_provider() -> Result<()> {
    let Some(package) = built("oidc-provider") else {
        testkit::not_run("a real login", "missing: oidc-provider; `cargo xtask nightly cluster oidc` installs it");
        return Ok(());
    };
    let Some(_network) = external_service::enter_network("a real login")? else { return Ok(()) };

    let directory = tempfile::tempdir()?;
    let provider_pair = Pair::new("192.0.2.1")?;
    let site_pair = Pair::new("office.example.com")?;
    let provider = start_provider(&package, &provider_pair, directory.path())?;
    let shops = [Shop::copy()?, Shop::copy()?];
    let set_key =
        |shop: &Shop, key: &str| shop.write("login.yaml", &manifests(&provider_pair, &site_pair, &key.repeat(32))?);
    let start = |shop: &Shop| set_key(shop, "a").and_then(|()| shop.up(&Options { replicas: 1, ..Options::default() }));
    let first = start(&shops[0])?;
    let second = start(&shops[1])?;

    let why = scalwsctl(["why", "ingress/office", "-n", "shop", "--state", &shops[0].state().to_string_lossy()])?;
    let why = String::from_utf8(why.stdout)?;
    assert!(why.contains(&format!("{SITE}{LOGIN_PATH}/callback")), "{why}");

    // A login starts on one proxy and ends on the other.
    let balancer = balance_to(&first)?;
    let mut ali = start_login("/app/reports?team=a%26b").with_context(|| first.logs())?;
    drop(balancer);
    let _balancer = balance_to(&second)?;
    finish_login(&mut ali, "ali")?;
    shows(&mut ali, "ali@example.com").with_context(|| second.logs())?;
    assert_eq!(ali.value("location.href")?, format!("{SITE}/app/reports?team=a%26b"));
    assert_eq!(ali.value("document.cookie + document.body.innerText.includes('scalws-')")?, "false");

    // Ten tabs open at once without any cookie for the site, as when a browser restores them.
    for name in cookies(&mut ali)? {
        ali.call("Network.deleteCookies", json!({"name": name, "url": SITE}))?;
    }
    assert_eq!(fetch(&mut ali)?, 401);
    ali.value("window.tabs = Array.from({length: 10}, (_, at) => open(`/app/${at}`)), 0")?;
    let is_served = "tab.location.pathname == `/app/${at}` && tab.document.body.innerText.includes('ali@example.com')";
    wait_for(&mut ali, &format!("tabs.every((tab, at) => {is_served})"))?;
    assert_eq!(cookies(&mut ali)?.len(), 2);

    // A new key ends the session, and the provider's own session starts the next one.
    set_key(&shops[1], "b")?;
    until(TIMEOUT, "the session ends", || Ok(fetch(&mut ali)? == 401))?;
    open(&mut ali, "/app/rotated")?;
    shows(&mut ali, "/app/rotated")?;

    // A logout also ends the provider's session.
    open(&mut ali, &format!("{LOGIN_PATH}/logout"))?;
    shows(&mut ali, "Do you want to sign-out")?;
    ali.value("document.querySelector('button[name=logout]').click()")?;
    shows(&mut ali, "Sign-out Success")?;
    open(&mut ali, "/app")?;
    shows(&mut ali, "Sign-in")?;
    drop(ali);

    let mut outsider = start_login("/app")?;
    finish_login(&mut outsider, "outsider")?;
    shows(&mut outsider, "403 Forbidden")?;
    drop(outsider);

    let mut many = start_login("/app")?;
    finish_login(&mut many, "many")?;
    shows(&mut many, "many@example.com")?;
    assert_eq!(cookies(&mut many)?.len(), 4, "200 groups need three cookies");

    drop(provider);
    assert_eq!(fetch(&mut many)?, 200);
    first.stop().and(second.stop())
}
