//! These tests run the `scalwsctl` query commands against `up`; `cluster/serial/install` runs them against a cluster.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::process::{Options, Up};
use e2e::shop::{Shop, ingress};
use serde_json::Value;
use testkit::until;

/// An unreachable cluster.
const KUBECONFIG: &str = "
current-context: prod
contexts: [{name: prod, context: {cluster: prod, user: me}}]
clusters: [{name: prod, cluster: {server: 'http://127.0.0.1:1'}}]
users: [{name: me, user: {token: none}}]
";

fn start() -> Result<(Shop, Operator, Up)> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    shop.write("shop/first.yaml", &ingress("shop", "first", "first.example.com", "web", 80))?;
    let up = Up::start(&shop.manifests(), &operator.home().join(".scalws"), &Options::default())?;
    up.wait()?;
    Ok((shop, operator, up))
}

#[test]
fn unserved_objects_are_reported_and_never_live() -> Result<()> {
    let (shop, operator, up) = start()?;
    operator.run("wait --strict", 0, &["# local `up` on .scalws", "live: "])?;
    operator.run("why ing first -n shop", 0, &["is live on 2 of 2", "proxy-1", "shop/web:80"])?;
    operator.run("check", 0, &["All checks passed."])?;
    operator.run("why ingress/first", 1, &["Ingress/default/first", "did you mean Ingress/shop/first?"])?;
    operator.run("why ingress/frist -n shop", 1, &["did you mean Ingress/shop/first?"])?;
    operator.run("wait ingress/frist -n shop", 1, &["did you mean Ingress/shop/first?"])?;
    operator.run("wait ingress/first gateway", 2, &["cannot be combined"])?;
    operator.run(&format!("lint {} --echo --strict", shop.manifests().display()), 0, &["0 warnings"])?;
    operator.run("wait ingres", 2, &["unknown kind"])?;
    operator.run("wait -n shpo --strict", 1, &["no matching object"])?;

    shop.write("shop/second.yaml", &ingress("shop", "second", "first.example.com", "assets", 80))?;
    shop.write("shop/evil.yaml", &ingress("shop", "evil", r#""\e[2J\u009b.example.com""#, "web", 80))?;
    let text = operator.run("wait", 0, &["NOT SERVED IN FULL", "Ingress/shop/second"])?;
    ensure!(!text.contains("live: "), "{text}");
    operator.run("wait ingress -n shop --strict", 1, &["Ingress/shop/second"])?;
    operator.run("wait ingress -n blog --strict", 0, &["live: "])?;
    operator.run("wait ingress/first -n shop --strict", 0, &["live: 1 object"])?;
    operator.run("wait Ingress/shop/second --strict", 1, &["NOT SERVED IN FULL: 1 of 1"])?;
    shop.write("shop/alien.yaml", &ingress("shop", "alien", "a.test", "web", 80).replace("nginx", "ngnix"))?;
    let not_ours = [r#"its class "ngnix" does not exist; this controller's classes: nginx"#];
    operator.run("wait Ingress/shop/alien", 1, &not_ours)?;
    operator.run("why Ingress/shop/alien", 1, &not_ours)?;
    let typo = "shop/alien.yaml: Ingress/shop/alien: IngressClass";
    operator.run(&format!("lint {} --echo", shop.manifests().display()), 1, &[typo])?;
    let denied = "annotations: {nginx.ingress.kubernetes.io/whitelist-source-range: 10.0.0.0/33}, name: denied";
    shop.write("shop/denied.yaml", &ingress("shop", "denied", "b.test", "web", 80).replace("name: denied", denied))?;
    operator.run("wait Ingress/shop/denied", 0, &["NOT SERVED IN FULL: 1 of 1"])?;
    let refused = ["gets 503", "Ingress/shop/denied is NOT LIVE: it is refused", "This is how 2 of 2 proxies respond"];
    let text = operator.run("explain b.test", 1, &refused)?;
    ensure!(!text.contains("is live"), "{text}");
    operator.run("why Ingress/shop/second", 1, &["PathConflict", "shop/first"])?;
    operator.run("status -o wide", 0, &["Ingress/shop/evil", "SCALWSD"])?;
    ensure!(!operator.run("status -n blog", 0, &["Ingress/blog/"])?.contains("/shop/"), "-n leaves others in");
    for (line, code, field) in [
        ("status", 0, "/objects"),
        ("wait", 0, "/unserved"),
        ("agents", 0, "/0/agents/1/name"),
        ("why Ingress/shop/evil", 1, "/object/events"),
        ("check", 0, "/0/outcome"),
    ] {
        let json: Value = serde_json::from_str(&operator.run(&format!("{line} -o json"), code, &[])?)?;
        let yaml: Value = serde_saphyr::from_str(&operator.run(&format!("{line} -o yaml"), code, &[])?)?;
        ensure!(json.pointer(field).is_some() && json.pointer(field) == yaml.pointer(field), "{line}: {json}\n{yaml}");
    }
    up.stop()?;
    operator.run("why Ingress/shop/first --state .scalws", 4, &["is not running"])?;
    operator.dump("dump --state .scalws", &[("missing.txt", "status.json"), ("check.txt", "FAILED")]).map(drop)
}

const GATEWAY: &str = "
{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: gate, namespace: shop},
  spec: {gatewayClassName: scalws, listeners: [{name: web, port: 80, protocol: HTTP, hostname: '*.gate.test'}]}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: wide, namespace: shop},
  spec: {parentRefs: [{name: gate}], rules: [{backendRefs: [{name: web, port: 80}]}]}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: split, namespace: shop},
  spec: {parentRefs: [{name: gate}], hostnames: [a.gate.test], rules: [{matches: [{path: {value: /split}}], backendRefs: [
    {name: web, port: 80, weight: 3}, {name: assets, port: 8080, filters: [{type: URLRewrite, urlRewrite: {hostname: b.test}}]}]}]}}
";

#[test]
fn gateways_and_routes_are_reported_like_ingresses() -> Result<()> {
    let (shop, operator, up) = start()?;
    shop.write("shop/gate.yaml", GATEWAY)?;
    operator.run("wait gateway httproute --strict", 0, &["live: "])?;
    operator.run("why gtw/gate -n shop", 0, &["is live on 2 of 2", "Address: 127.0.0.1", "Listener web: 2 routes"])?;
    operator.run("why httproute/split -n shop", 0, &["is live on 2 of 2", "shop/assets:8080"])?;
    let split = ["75%: goes to shop/web:80", "with Host b.test", "HTTPRoute/shop/split", "outranked", "live on 2 of 2"];
    operator.run("explain a.gate.test/split", 0, &split)?;
    for url in ["a.gate.test/other", "b.gate.test/split"] {
        let text = operator.run(&format!("explain {url}"), 0, &["goes to shop/web:80", "HTTPRoute/shop/wide"])?;
        ensure!(!text.contains("shop/split"), "{text}");
    }

    shop.write("shop/gate.yaml", &GATEWAY.replace("name: assets", "name: typo"))?;
    operator.run("wait httproute --strict", 1, &["HTTPRoute/shop/split", "typo"])?;
    operator.run("explain a.gate.test/split", 1, &["25%: gets 500", "typo"])?;
    shop.write("shop/gate.yaml", &GATEWAY.replace("gatewayClassName: scalws", "gatewayClassName: typo"))?;
    up.wait()?;
    operator.run("why gateway/gate -n shop", 1, &["GatewayClass typo does not exist"])?;
    operator.run("why httproute/wide -n shop", 1, &["NOT LIVE", "Gateway shop/gate: GatewayClass typo"])?;
    up.stop()
}

const CLASS: &str = "
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: named}, spec: {controller: scalws.io/ingress-controller,
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: scalws, name: default}}}
";

fn fleet(spec: &str) -> String {
    format!(
        "{{apiVersion: scalws.io/v1alpha1, kind: ProxyFleet, metadata: {{name: default, namespace: scalws}}, \
         spec: {{workload: {{kind: Deployment, name: local}}, {spec}}}}}"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_or_rejected_default_fleet_keeps_its_access_control_and_is_not_live() -> Result<()> {
    let (shop, operator, up) = start()?;
    let status = async || anyhow::Ok(get(up.file().http, "first.example.com", "/").await?.status);
    let fails = |line, text| until(Duration::from_secs(30), text, || Ok(operator.run(line, 1, &[text]).is_ok()));
    shop.write("fleet.yaml", &fleet("settings: {defaultAllowSourceRanges: [10.0.0.0/8]}"))?;
    shop.write("named.yaml", CLASS)?;
    up.wait()?;
    assert_eq!(status().await?, 403);

    shop.write("fleet.yaml", &fleet("listeners: []"))?;
    fails("why proxyfleet/default -n scalws", "is NOT LIVE: it is refused")?;
    fails("wait --timeout 1s", "its ProxyFleet is missing or rejected")?;
    assert_eq!(status().await?, 403);

    shop.remove("fleet.yaml")?;
    for _ in ["before a restart", "after it"] {
        fails("why ingress/first -n shop", "ProxyFleet scalws/default, which does not exist")?;
        ensure!(up.status()?["fleets"] == Value::Array(Vec::new()), "an empty fleet would erase the configuration");
        assert_eq!(status().await?, 403);
        up.restart("scalws-controller", "")?;
    }

    shop.write("fleet.yaml", &fleet("settings: {}"))?;
    up.wait()?;
    operator.run("why ingress/first -n shop", 0, &["is live on 2 of 2"])?;
    assert_eq!(status().await?, 200);
    up.stop()
}

#[test]
fn the_time_for_which_an_object_is_live_survives_a_restart_of_the_controller_but_not_of_the_proxy() -> Result<()> {
    let (_shop, operator, up) = start()?;
    let live_for = || {
        let why: Value = serde_json::from_str(&operator.run("why Ingress/shop/first -o json", 0, &[])?)?;
        ensure!(why["agents"][0]["agent"] == "proxy-0", "{why}");
        anyhow::Ok(Duration::from_millis(why["agents"][0]["for_ms"].as_u64().unwrap_or(0)))
    };
    until(Duration::from_secs(30), "it has been live for a second", || Ok(live_for()?.as_secs() >= 1))?;
    let restarted = Instant::now();
    up.restart("scalws-controller", "")?;
    up.wait()?;
    let (since_restart, reported) = (restarted.elapsed(), live_for()?);
    ensure!(reported > since_restart.max(Duration::from_secs(1)), "live for {reported:?} after {since_restart:?}");

    let restarted = Instant::now();
    up.restart("scalwsd", "/r0")?;
    up.restart("scalws-controller", "")?;
    up.wait()?;
    let reported = live_for()?;
    ensure!(reported <= restarted.elapsed(), "live for {reported:?}, which is longer than the proxy has run");
    up.stop()
}

#[test]
fn local_and_cluster_targets_are_never_confused() -> Result<()> {
    let (_shop, operator, up) = start()?;
    fs::create_dir(operator.home().join(".kube"))?;
    fs::write(operator.home().join(".kube/config"), KUBECONFIG)?;
    operator.run("confirm", 2, &["--context NAME, or --state .scalws"])?;
    operator.run("agents --state .scalws", 0, &["# local `up`", "2 current"])?;
    operator.run("check --context prod", 1, &["# cluster prod", "cannot be reached"])?;
    operator.run("status --context other", 2, &["other"])?;
    operator.run("status --context prod --state .scalws", 2, &["cannot be used with"])?;
    operator.run("dump .kube/config --state .scalws", 1, &["exists"])?;
    up.stop()
}

#[test]
fn bash_completes_flags() -> Result<()> {
    let operator = Operator::new(None)?;
    fs::write(operator.home().join("script"), operator.command("completion bash")?.output()?.stdout)?;
    let typed = ". ./script; COMP_WORDS=(scalwsctl wait --stri); COMP_CWORD=2; _scalwsctl scalwsctl --stri wait; echo $COMPREPLY";
    let output = Command::new("bash").args(["-c", typed]).current_dir(operator.home()).output()?;
    ensure!(output.stdout == b"--strict\n", "{output:?}");
    Ok(())
}
