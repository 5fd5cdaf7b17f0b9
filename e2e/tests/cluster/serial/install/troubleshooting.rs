//! This module follows docs/guides/troubleshooting.md and compares `scalwsctl` output with each proxy's responses.

use std::fs;
use std::io::{BufRead as _, BufReader, read_to_string};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::Release;
use e2e::operator::Operator;
use e2e::process::stderr;
use e2e::secrets::Secrets;
use serde_json::{Value, json};
use testkit::until;

use super::{TIMEOUT, programs_of};

const GUIDE: &str = include_str!("../../../../../docs/guides/troubleshooting.md");
const HOST: &str = "shop.example.com";
/// Blocks the push stream, but not requests or probes.
const FIREWALL: &str = "table inet cut {
    chain sent { type filter hook output priority 0; tcp dport 9444 drop; }
    chain received { type filter hook input priority 0; tcp sport 9444 drop; }
}";

/// Asserts that the guide contains this command.
fn step(line: &str) -> &str {
    assert!(GUIDE.contains(&format!("ctl {line}\n")), "the guide does not have `{line}`");
    line
}

fn kubectl(release: &Release, line: &str) -> Result<String> {
    release.plane.kubectl(&line.split(' ').collect::<Vec<_>>())
}

pub(super) fn before_the_charts(admin: &Operator) -> Result<()> {
    admin.run("check", 1, &["ProxyFleet CRD is not installed", "scalws-crds", "no controller found"]).map(drop)
}

pub(super) fn without_controllers(admin: &Operator) -> Result<()> {
    let expected =
        ["scale deployment scalws-controller", "FAILED   leader", "no controller is running", "is not ready"];
    admin.run("check", 1, &expected)?;
    admin.run("wait --timeout 1s", 1, &["no controller is running"])?;
    admin.dump("dump", &[("missing.txt", "status.json"), ("agent.log", "{"), ("agent.previous.log", "{")]).map(drop)
}

pub(super) fn follow_the_guide(release: &Release, admin: &Operator) -> Result<()> {
    let began = Instant::now();
    admin.run(
        "wait -A --strict --replicas 3 --timeout 90s",
        0,
        &["# cluster ", "leader scalws-controller-", "live: "],
    )?;
    admin.run(step("check"), 0, &["ok       rbac", "ok       crds", "ok       certificates", "ok       versions"])?;
    let on_call = with_the_role_only(release, admin)?;
    foreign_policies_are_named(release, admin, &on_call)?;
    one_ingress_is_not_served_on_one_node(release, &on_call)?;
    a_right_is_taken(release, admin)?;
    no_secret_is_in_a_dump(release, admin)?;
    eprintln!("the guide to troubleshooting took {:.1} s", began.elapsed().as_secs_f64());
    Ok(())
}

/// Returns a user who has only the chart's operator Role, with `team` as the default namespace.
fn with_the_role_only(release: &Release, admin: &Operator) -> Result<Operator> {
    let mut config: Value = serde_json::from_str(&kubectl(release, "config view --minify --flatten --output=json")?)?;
    config["users"][0]["user"]["as"] = "alex".into();
    config["users"][0]["user"]["as-groups"] = json!(["on-call"]);
    config["contexts"][0]["context"]["namespace"] = "team".into();
    config["contexts"][0]["name"] = "prod".into();
    config["current-context"] = "prod".into();
    let file = admin.home().join("alex");
    fs::write(&file, config.to_string())?;
    let on_call = Operator::new(Some(file))?;
    // Permission to find the leader is not enough.
    kubectl(release, "-n scalws-system create role look --verb=get,list --resource=deployments,leases,pods")?;
    kubectl(release, "-n scalws-system create rolebinding look --role=look --user=alex")?;
    until(TIMEOUT, "only the forwarding of a port is refused", || {
        Ok(stderr(&on_call.command("status")?.output()?).contains("pods/portforward"))
    })?;
    admin.run("status --kubeconfig alex --context prod", 1, &["pods/portforward", "scalws-operator"])?;
    kubectl(release, "-n scalws-system delete rolebinding look")?;
    kubectl(release, step("-n scalws-system create rolebinding on-call --role=scalws-operator --group=on-call"))?;
    until(TIMEOUT, "the Role is enough", || Ok(on_call.command("agents")?.output()?.status.success()))?;
    on_call.run("why ingress/secure", 0, &["Ingress/team/secure", "live on 3 of 3"])?;
    on_call.run("check --controller-namespace scalws-system", 4, &["unknown  rbac", "ok       ca "])?;
    on_call.run("confirm", 0, &["confirmed"])?;
    Ok(on_call)
}

/// The proxies that do not serve the host.
fn not_serving(release: &Release) -> Result<Vec<SocketAddr>> {
    let mut found = Vec::new();
    for (address, _) in release.proxies()? {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--noproxy", "*", "--max-time", "20", "--header", &format!("Host: {HOST}")]);
        if !curl.arg(format!("http://{address}/")).output()?.status.success() {
            found.push(address);
        }
    }
    Ok(found)
}

fn one_ingress_is_not_served_on_one_node(release: &Release, on_call: &Operator) -> Result<()> {
    let (_, node) = release.proxies()?.pop().context("no proxy")?;
    let on_node = format!("-l app.kubernetes.io/component=proxy --field-selector=spec.nodeName={node}");
    let pods: Value =
        serde_json::from_str(&kubectl(release, &format!("-n scalws-system get pods {on_node} -o json"))?)?;
    let field = |path| pods["items"][0].pointer(path).and_then(Value::as_str).context("no proxy on the node");
    let (pod, address) = (field("/metadata/name")?, SocketAddr::new(field("/status/podIP")?.parse()?, 80));
    let pid = programs_of(field("/metadata/uid")?)?.pop().context("the pod has no processes")?.to_string();
    let nft = |rules: &str| {
        let output = Command::new("nsenter").args(["--target", &pid, "--net", "nft", rules]).output()?;
        ensure!(output.status.success(), "nft: {}", stderr(&output));
        Ok(())
    };
    let top = on_call.open_terminal(step("top"))?;
    nft(FIREWALL)?;
    kubectl(release, &format!("-n team create ingress shop --class=scalws --rule={HOST}/*=web:80"))?;
    until(TIMEOUT, "all proxies but one serve it", || Ok(not_serving(release)? == [address]))?;
    until(TIMEOUT, "the leader misses that one", || {
        Ok(String::from_utf8(on_call.command("agents")?.output()?.stdout)?.contains("1 absent, 2 current"))
    })?;

    let why = on_call.run(step("why ingress/shop -n team"), 1, &["NOT LIVE on 1 of 3 proxies"])?;
    ensure!(why.lines().any(|line| line.split_whitespace().take(4).eq([pod, &node, "absent", "no"])), "{why}");
    on_call.run(&step("agents --node node-3").replace("node-3", &node), 0, &[pod, "1 absent"])?;
    on_call.run("agents --node node-9", 1, &["no proxy"])?;
    on_call.run("status", 0, &["Ingress/team/shop", "2/3"])?;
    let logs = step("-n scalws-system logs POD -c agent").replace("POD", pod);
    on_call.run("check", 1, &[&format!("{pod} on {node} is absent"), &logs, "ok       pods"])?;
    on_call.run("wait -n team --timeout 3s", 1, &[pod])?;
    top.iter().try_for_each(|top| top.shows(&[&format!("> {pod}"), "1 absent"]))?;
    eprintln!("{}", kubectl(release, &format!("{logs} --as=alex --as-group=on-call --tail=5"))?);

    // Delete the leader during `wait`. The blocked proxy never connects to its successor.
    let mut wait = on_call.command(step("wait -n team --strict --timeout 2m"))?.stderr(Stdio::piped()).spawn()?;
    let mut text = BufReader::new(wait.stderr.take().context("no pipe")?);
    let mut next_leader = || {
        let mut line = String::new();
        while text.read_line(&mut line)? > 0 && line.starts_with("# a leader election is in progress") {
            line.clear();
        }
        anyhow::Ok(line.split_once(", leader ").with_context(|| format!("wait printed {line:?}"))?.1.trim().to_owned())
    };
    release.kubectl(&["delete", "pod", &next_leader()?])?;
    let leader = next_leader()?;
    top.iter().try_for_each(|top| top.shows(&[&leader, &format!("> {pod}"), "1 absent, 2 current"]))?;
    on_call.run("why Ingress/team/shop", 1, &[&leader, pod])?;
    ensure!(wait.try_wait()?.is_none(), "wait exited before {pod} was current");
    nft("delete table inet cut")?;
    let rest = read_to_string(text)?;
    ensure!(wait.wait()?.success(), "{rest}");
    ensure!(not_serving(release)?.is_empty(), "wait succeeded, but a proxy does not serve the host");
    on_call.run("why ingress/shop -n team", 0, &["live on 3 of 3"])?;
    top.into_iter().try_for_each(|top| top.quit())?;
    release.is_rolled_out()
}

/// `Guard` is not in the preferred version of its group, which only `Other` has.
fn foreign_policies_are_named(release: &Release, admin: &Operator, on_call: &Operator) -> Result<()> {
    for (kind, plural, version) in [("Guard", "guards", "v1alpha1"), ("Other", "others", "v1")] {
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        release.plane.create(&json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.example.com")},
            "spec": {
                "group": "example.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                "versions": [{"name": version, "served": true, "storage": true, "schema": schema}],
            },
        }))?;
    }
    release.plane.wait_for_crds()?;
    for (name, kind, target) in [("sso", "Ingress", "secure"), ("iap", "Service", "web"), ("idle", "Ingress", "gone")] {
        release.plane.create(&json!({
            "apiVersion": "example.com/v1alpha1", "kind": "Guard", "metadata": {"name": name, "namespace": "team"},
            "spec": {"targetRefs": [{"kind": kind, "name": target}]},
        }))?;
    }
    kubectl(release, "-n team annotate service web konghq.com/plugins=sso")?;
    let named = [
        "FAILED   policies",
        "Guard/team/sso: ScalWS serves Ingress/team/secure without",
        "Guard/team/iap: ScalWS serves Service/team/web without",
        "Service/team/web: ScalWS does not enforce annotation konghq.com/plugins",
    ];
    ensure!(!admin.run("check", 1, &named)?.contains("Guard/team/idle"));
    on_call.run("check -o wide", 4, &["unknown  policies      failed to list Guard of example.com/v1alpha1"])?;
    kubectl(release, "-n team annotate service web konghq.com/plugins-")?;
    kubectl(release, "-n team annotate guards sso iap lint.scalws.io/ignore-foreign-policy=true")?;
    admin.run("check", 0, &["ok       policies"]).map(drop)
}

fn a_right_is_taken(release: &Release, admin: &Operator) -> Result<()> {
    let role = "clusterrole/scalws-system-scalws-controller";
    let patch = json!([{ "op": "replace", "path": "/rules/0/verbs", "value": ["watch"] }]);
    kubectl(release, &format!("patch {role} --type=json --patch={patch}"))?;
    admin.run("check", 1, &["FAILED   rbac", "is not allowed to list secrets"]).map(drop)
}

fn no_secret_is_in_a_dump(release: &Release, admin: &Operator) -> Result<()> {
    let mut secrets = Secrets::default();
    for (namespace, name, key) in [("team", "secure", "tls.key"), ("scalws-system", "scalws-ca", "ca.key")] {
        let output = format!("--output=go-template={{{{index .data \"{key}\" | base64decode}}}}");
        secrets.add_key(name, &release.plane.kubectl(&["get", "secret", name, "--namespace", namespace, &output])?)?;
    }
    let password = "Zq7-in-an-annotation-4Kx";
    secrets.add("a password in an annotation", password);
    kubectl(release, &format!("-n scalws-system annotate pods,services,proxyfleets --all example.com/key={password}"))?;
    let wanted = [
        ("check.txt", "rbac"),
        ("status.json", "Ingress/team/secure"),
        (".txt", "scalws_controller_agents"),
        ("pods.json", "--source=cluster"),
        ("events.json", "Scheduled"),
        ("controller.log", "{"),
        ("scalwsd.log", "{"),
    ];
    let seen = admin.dump(step("dump"), &wanted)?;
    eprintln!("no secret in {} bytes of {} files", secrets.search()?.none_in(&seen)?, seen.len());
    Ok(())
}
