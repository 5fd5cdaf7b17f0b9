//! The charts must lint, match their snapshots and the documented RBAC rules, and reject invalid values.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{CONTROLLER_RBAC, helm};
use serde_json::{Value, json};
use testkit::not_run;

/// The release name and namespace of the snapshots. `ANOTHER` is a fleet-only release.
const NAMES: [&str; 3] = ["scalws", "--namespace", "scalws-system"];
const ANOTHER: [&str; 3] = ["edge", "--namespace", "proxies"];
const VERSION: [&str; 2] = ["--kube-version", "1.37.2"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn chart() -> String {
    root().join("charts/scalws").display().to_string()
}

fn render(names: [&str; 3], arguments: &[&str]) -> Result<Result<String, String>> {
    let chart = chart();
    helm(&[&["template"], &names[..1], &[&*chart], &names[1..], &VERSION[..], arguments].concat())
}

fn objects(text: &str) -> Result<Vec<Value>> {
    let objects = serde_saphyr::from_multiple::<Value>(text)?;
    Ok(objects.into_iter().filter(|object| !object.is_null()).collect())
}

/// Returns a role's rules as text.
fn rules(objects: &[Value], kind: &str) -> Result<BTreeSet<String>> {
    let role = objects.iter().find(|object| object["kind"] == kind).with_context(|| format!("no {kind}"))?;
    let mut rules = role["rules"].as_array().context("no rules")?.clone();
    // Resource names depend on the release name.
    rules.iter_mut().filter_map(|rule| rule.get_mut("resourceNames")).for_each(|names| *names = "named".into());
    Ok(rules.iter().map(Value::to_string).collect())
}

#[test]
fn the_charts_match_their_snapshots_and_reject_invalid_values() -> Result<()> {
    if let Err(why) = helm(&["version"]) {
        not_run("the charts", &format!("{why:#}"));
        return Ok(());
    }
    for name in ["scalws-crds", "scalws"] {
        let linted = helm(&["lint", "--strict", &root().join("charts").join(name).display().to_string()])?;
        ensure!(linted.is_ok(), "helm lint {name}: {linted:?}");
    }
    let dir = root().join("charts/scalws/snapshots");
    let mut seen = 0;
    for entry in fs::read_dir(&dir)? {
        let values = entry?.path();
        let Some(name) = values.file_name().and_then(|name| name.to_str()?.strip_suffix(".values.yaml")) else {
            continue;
        };
        let names = if name == "another-fleet" { ANOTHER } else { NAMES };
        let rendered = render(names, &["--values", &values.display().to_string()])?;
        let rendered = rendered.map_err(|message| anyhow::anyhow!("{name}: {message}"))?;
        let path = dir.join(format!("{name}.yaml"));
        if std::env::var_os("UPDATE_SNAPSHOTS").is_some() {
            fs::write(&path, &rendered)?;
        }
        let reviewed = fs::read_to_string(&path).unwrap_or_default();
        ensure!(
            reviewed == rendered,
            "{} is not what the chart renders: `UPDATE_SNAPSHOTS=1 cargo xtask test --cluster charts::`, and read the difference",
            path.display()
        );
        objects(&rendered)?;
        seen += 1;
    }
    ensure!(seen >= 4, "only {seen} snapshots");

    let documented = objects(CONTROLLER_RBAC)?;
    let rendered = objects(&render(NAMES, &[])?.map_err(|message| anyhow::anyhow!(message))?)?;
    for kind in ["ClusterRole", "Role"] {
        let (chart, documented) = (rules(&rendered, kind)?, rules(&documented, kind)?);
        ensure!(chart == documented, "{kind} of the chart: {chart:#?}\ndocumented: {documented:#?}");
    }

    for (wrong, named) in [
        ("fleet.kind=DaemonSet,fleet.autoscaling.enabled=true", "fleet.autoscaling.enabled"),
        ("fleet.kind=StatefulSet", "fleet.kind"),
        ("fleet.name=controller", "fleet.name"),
        ("fleet.ports.http=0", "fleet.ports.http"),
        ("fleet.ports.http=443", "fleet.ports.https"),
        ("fleet.ports.http=9446", "fleet.ports.http"),
        ("fleet.extraPorts[0].port=81", "protocol"),
        ("fleet.extraPorts[0].port=81,fleet.extraPorts[0].protocol=SCTP", "fleet.extraPorts.protocol"),
        ("gatewayFleets.enabled=true,controller.enabled=false", "gatewayFleets.enabled"),
        ("gatewayFleets.enabled=true,controller.gatewayAPI=false", "gatewayFleets.enabled"),
        (
            "gatewayFleets.enabled=true,gatewayFleets.namespaces={a},controller.watchNamespaces={b}",
            "gatewayFleets.namespaces",
        ),
        ("gatewayFleets.limits.addresses={192.0.2.1}", "gatewayFleets.limits.addresses"),
        ("gatewayFleets.limits.labels={a*b}", "gatewayFleets.limits.labels"),
        ("fleet.gatewayClass.create=yes", "fleet.gatewayClass.create"),
        ("controller.ingress=false,controller.gatewayAPI=false", "controller.gatewayAPI"),
        ("fleet.ingress.hsts.enabled=false", "ingress"),
        ("fleet.settings.blockedSource={10.0.0.0/8}", "fleet.settings.blockedSource"),
        ("fleet.settings.ingress.redirectStatusCode=200", "fleet.settings.ingress.redirectStatusCode"),
        ("controller.certificateLifetime=1day", "controller.certificateLifetime"),
        ("prometheusRule.enabled=true,prometheusRule.excludedAlerts={Typo}", "prometheusRule.excludedAlerts"),
        ("prometheusRule.enabled=true,controller.enabled=false", "prometheusRule.enabled"),
        ("grafanaDashboard.enabled=true,controller.enabled=false", "grafanaDashboard.enabled"),
        ("controller.image.tag=sha256:abc", "controller.image.tag"),
        ("fleet.image.repository=example.com/proxy:1", "fleet.image.repository"),
        ("fleet.hostNetwork=true,fleet.hostPort.enabled=true", "fleet.hostPort.enabled"),
        ("fleet.service.internal.enabled=true", "fleet.service.internal"),
        ("gatewayFleets.enabled=true,gatewayFleets.service.internal.enabled=true", "gatewayFleets.service.internal"),
        ("gatewayFleets.service.internal.externalIPs={192.0.2.1}", "gatewayFleets.service.internal.externalIPs"),
        ("fleet.service.type=NodePort,fleet.service.loadBalancerSourceRanges={::/0}", "loadBalancerSourceRanges"),
        (r"fleet.podLabels.app\.kubernetes\.io/component=x", "component"),
        ("gatewayFleets.enabled=true,fleet.podSecurityContext.runAsUser=0", "gatewayFleets.pod.podSecurityContext"),
        ("fleet.rateLimitStore.url=redis://:secret@store", "fleet.rateLimitStore.url"),
        ("fleet.rateLimitStore.url=redis://store,fleet.rateLimitStore.ca.secretName=a", "fleet.rateLimitStore.ca"),
        ("tracing.endpoint=otel:4317", "tracing.endpoint"),
        ("tracing.endpoint=http://otel,tracing.ca.secretName=a", "tracing.endpoint"),
        ("tracing.endpoint=https://otel,tracing.ca.secretName=a,tracing.ca.configMapName=a", "tracing.ca"),
        ("gatewayFleets.enabled=true,fleet.extraEnv[0].name=OTEL_EXPORTER_OTLP_HEADERS", "gatewayFleets.pod.extraEnv"),
        ("fleet.settings.tls.http3=true,fleet.settings.tls.versions={TLSv1.2}", "fleet.settings.tls.versions"),
        (
            "fleet.settings.tls.http3=true,fleet.settings.proxyProtocolSourceRanges={10.0.0.0/8}",
            "fleet.settings.proxyProtocolSourceRanges",
        ),
        (
            "gatewayFleets.enabled=true,gatewayFleets.settings.tls.http3=true,gatewayFleets.settings.tls.versions={TLSv1.2}",
            "gatewayFleets.settings.tls.versions",
        ),
        (
            "fleet.settings.tls.http3=true,fleet.extraPorts[0].port=443,fleet.extraPorts[0].protocol=UDP",
            "fleet.settings.tls.http3",
        ),
        ("enabled=false", "condition"),
        ("controler.replicas=1", "controler"),
        ("fleet.replicas=two", "fleet.replicas"),
    ] {
        match render(NAMES, &["--set", wrong])? {
            Ok(_) => anyhow::bail!("--set {wrong} was accepted"),
            Err(message) => {
                let parts = named.split('.').all(|part| message.contains(part));
                ensure!(parts, "--set {wrong} is refused without its name: {message}");
            }
        }
    }
    Ok(())
}

/// Returns the objects of the default release, or Helm's error. `None` means that Helm is not built.
fn release(arguments: &[&str]) -> Option<Result<Vec<Value>>> {
    let rendered = render(NAMES, arguments).inspect_err(|why| not_run("the charts", &format!("{why:#}"))).ok()?;
    Some(rendered.map_err(anyhow::Error::msg).and_then(|text| objects(&text)))
}

#[test]
fn only_enabled_inputs_get_a_class_and_rbac_rules() -> Result<()> {
    const CRDS: &str = "--api-versions=gateway.networking.k8s.io/v1/GatewayClass";
    for (arguments, expected) in [
        (&[][..], &["IngressClass"][..]),
        (&[CRDS], &["GatewayClass", "IngressClass"]),
        (&["--set=fleet.gatewayClass.create=true"], &["GatewayClass", "IngressClass"]),
        (&[CRDS, "--set=fleet.gatewayClass.create=false"], &["IngressClass"]),
        (&[CRDS, "--set=controller.gatewayAPI=false,fleet.gatewayClass.create=true"], &["IngressClass"]),
        (&[CRDS, "--set=controller.ingress=false"], &["GatewayClass"]),
    ] {
        let Some(objects) = release(arguments).transpose()? else { return Ok(()) };
        let kinds = objects.iter().filter_map(|object| object["kind"].as_str());
        let classes: BTreeSet<_> = kinds.filter(|kind| kind.ends_with("Class")).collect();
        ensure!(classes.iter().eq(expected), "{arguments:?}: {classes:?}");
        let (rules, text) = (rules(&objects, "ClusterRole")?, Value::from(objects).to_string());
        for (value, flag, resource) in
            [("ingress=false", "--ingress=false", "ingresses"), ("gatewayAPI=false", "--gateway-api=false", "gateways")]
        {
            let is_off = arguments.iter().any(|argument| argument.contains(value));
            ensure!(text.contains(flag) == is_off, "{arguments:?}: {flag}");
            ensure!(rules.iter().any(|rule| rule.contains(resource)) != is_off, "{arguments:?}: {rules:#?}");
        }
    }
    Ok(())
}

#[test]
fn the_proxies_of_gateways_never_use_the_ports_of_the_node() -> Result<()> {
    for (value, field) in [("fleet.hostNetwork", "hostNetwork"), ("fleet.hostPort.enabled", "hostPort")] {
        let values = format!("--set=gatewayFleets.enabled=true,{value}=true");
        let Some(mut objects) = release(&[&values]).transpose()? else { return Ok(()) };
        objects.retain(|object| object.to_string().contains(field));
        let [workload] = &objects[..] else { anyhow::bail!("{value}: {objects:#?}") };
        ensure!(workload["metadata"]["name"] == "scalws-default", "{value}: {workload:#}");
        // A new pod would wait forever for the ports of the old one.
        ensure!(workload["spec"]["strategy"]["rollingUpdate"]["maxSurge"] == 0, "{value}: {workload:#}");
    }
    Ok(())
}

#[test]
fn only_the_shared_fleet_gets_the_rate_limit_store() -> Result<()> {
    let values = format!("--values={}", root().join("examples/rate-limit-store/values.yaml").display());
    let Some(mut objects) = release(&[&values, "--set=gatewayFleets.enabled=true"]).transpose()? else { return Ok(()) };
    objects.retain(|object| object.to_string().contains("rate-limit-store"));
    let [workload] = &objects[..] else { anyhow::bail!("{objects:#?}") };
    let env = workload["spec"]["template"]["spec"]["containers"][0]["env"].as_array().context("no env")?;
    for (name, value) in [
        ("SCALWS_FLEET", "scalws-system/default"),
        ("SCALWS_RATE_LIMIT_STORE", "rediss://rate-limit-store:6379"),
        ("SCALWS_RATE_LIMIT_CA_FILE", "/etc/scalws/rate-limit-store/ca"),
        ("SCALWS_RATE_LIMIT_PASSWORD_FILE", "/etc/scalws/rate-limit-store/password"),
    ] {
        ensure!(env.contains(&json!({"name": name, "value": value})), "{name}: {env:#?}");
    }
    Ok(())
}

#[test]
fn the_proxies_of_gateways_inherit_no_privilege_and_no_service_bypasses_source_ranges() -> Result<()> {
    let ranges = r#""loadBalancerSourceRanges":["10.0.0.0/8"]"#;
    for (wrong, named) in [
        (r#"fleet.containerSecurityContext={"privileged":true}"#, "gatewayFleets.pod.containerSecurityContext"),
        (r#"fleet.containerSecurityContext={"capabilities":{"add":["NET_ADMIN"]}}"#, "pod.containerSecurityContext"),
        (r#"fleet.extraVolumes=[{"name":"a","hostPath":{"path":"/"}}]"#, "pod.extraVolumes"),
        (r#"fleet.extraContainers=[{"name":"a","image":"a","ports":[{"hostPort":1}]}]"#, "pod.extraContainers"),
        (r#"fleet.extraInitContainers=[{"name":"a","image":"a","securityContext":{"runAsUser":0}}]"#, "pod.extraInit"),
        (&format!(r#"fleet.service={{{ranges},"internal":{{"enabled":true,"type":"NodePort"}}}}"#), "would bypass"),
        (&format!(r#"gatewayFleets.service={{{ranges},"type":"NodePort"}}"#), "no effect"),
        (
            &format!(r#"gatewayFleets.service={{{ranges},"internal":{{"enabled":true,"type":"NodePort"}}}}"#),
            "would bypass",
        ),
    ] {
        let Some(rendered) = release(&["--set=gatewayFleets.enabled=true", "--set-json", wrong]) else { return Ok(()) };
        let error = rendered.err().with_context(|| format!("{wrong} was accepted"))?;
        ensure!(error.to_string().contains(named), "{wrong}: {error}");
    }
    Ok(())
}

#[test]
fn route_metrics_are_restricted_by_a_network_policy_or_disabled() -> Result<()> {
    const LIMIT: &str = "SCALWS_ROUTE_METRICS_LIMIT";
    let Some(objects) = release(&[]).transpose()? else { return Ok(()) };
    let rules = objects.iter().filter_map(|object| object["spec"]["ingress"].as_array()).flatten();
    let rules: Vec<_> = rules.filter(|rule| rule["ports"][0]["port"] == "metrics").collect();
    ensure!(rules.len() == 2 && rules.iter().all(|rule| rule["from"][0].is_object()), "{rules:#?}");

    let opt_in = format!(r#"networkPolicies.enabled=false,fleet.extraEnv=[{{"name":"{LIMIT}","value":"9"}}]"#);
    for (values, expected) in [
        ("networkPolicies.enabled=true", &[][..]),
        ("networkPolicies.enabled=false", &["0"]),
        ("fleet.hostNetwork=true", &["0"]),
        ("gatewayFleets.enabled=true", &["0"]),
        (&opt_in, &["9"]),
    ] {
        let objects = release(&["--set-json", values]).context("no helm")??;
        let pods = objects.iter().flat_map(|object| [&object["spec"]["template"], &object["spec"]["pod"]]);
        let env = pods.filter_map(|pod| pod["spec"]["containers"][0]["env"].as_array()).flatten();
        let limits: Vec<_> = env.filter(|variable| variable["name"] == LIMIT).map(|limit| &limit["value"]).collect();
        ensure!(limits == expected, "{values}: {limits:?}");
    }
    Ok(())
}

#[test]
fn tracing_reaches_controllers_and_proxies_but_its_credentials_reach_no_gateway() -> Result<()> {
    for (values, name, expected) in [
        ("tracing.ca.secretName=own", "CERTIFICATE", 3),
        ("tracing.headers.secretName=own", "HEADERS", 2),
        ("tracing.clientCertificate.secretName=own", "CLIENT_KEY", 2),
    ] {
        let values = format!("gatewayFleets.enabled=true,tracing.endpoint=https://otel:4318,{values}");
        let Some(objects) = release(&["--set", &values]).transpose()? else { return Ok(()) };
        let pods = objects.iter().flat_map(|object| [&object["spec"]["template"], &object["spec"]["pod"]]);
        let pods: Vec<_> = pods.filter(|pod| pod.is_object()).map(|pod| pod["spec"].to_string()).collect();
        for text in ["OTEL_EXPORTER_OTLP_ENDPOINT", &format!("OTEL_EXPORTER_OTLP_{name}"), r#""name":"own""#] {
            // Once per pod, so the agent gets nothing.
            let count: usize = pods.iter().map(|pod| pod.matches(text).count()).sum();
            ensure!((pods.len(), count) == (3, expected), "{values}: {count} times {text} in {pods:#?}");
        }
    }
    Ok(())
}

#[test]
fn a_subchart_follows_its_condition_and_takes_its_own_name() -> Result<()> {
    let Some(expected) = release(&[]).transpose()? else { return Ok(()) };
    let parent = tempfile::tempdir()?;
    let dependency = "{name: scalws, version: '*', condition: scalws.enabled}";
    let manifest = format!("{{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [{dependency}]}}");
    fs::write(parent.path().join("Chart.yaml"), manifest)?;
    fs::create_dir(parent.path().join("charts"))?;
    std::os::unix::fs::symlink(chart(), parent.path().join("charts/scalws"))?;
    for (is_enabled, expected) in [(true, expected), (false, Vec::new())] {
        let values = format!("--set=global.other=1,scalws.fullnameOverride=scalws,scalws.enabled={is_enabled}");
        let path = parent.path().display().to_string();
        let rendered = helm(&[&["template", "platform", &path, &values], &NAMES[1..], &VERSION].concat())?;
        let objects = objects(&rendered.map_err(anyhow::Error::msg)?)?;
        ensure!(objects == expected, "enabled={is_enabled}: {objects:#?}");
    }
    Ok(())
}

const ACME: &str = "--set=acme.directory=https://ca.example.com/directory,acme.acceptTerms=true";

#[test]
fn acme_gets_one_role_in_its_own_namespace_and_restarts_no_proxy() -> Result<()> {
    let Some(before) = release(&[]).transpose()? else { return Ok(()) };
    let documented = rules(&objects(include_str!("../../../docs/reference/acme-rights.yaml"))?, "Role")?;
    for (values, store, is_created) in [
        ("acme.contact=admin@example.com", "scalws-system-acme", true),
        ("acme.namespace=keys,acme.createNamespace=false", "keys", false),
    ] {
        let mut changed = release(&[ACME, "--set", values]).context("no helm")??;
        changed.retain(|object| !before.contains(object));
        let named = |kind: &str, field: &str| -> Vec<_> {
            changed.iter().filter(|object| object["kind"] == kind).map(|object| &object["metadata"][field]).collect()
        };
        ensure!(named("Deployment", "name") == ["scalws-controller"], "{changed:#?}");
        ensure!(named("Namespace", "name") == Vec::from_iter(is_created.then_some(store)), "{changed:#?}");
        ensure!(named("Role", "namespace") == [store] && named("ClusterRole", "name").is_empty(), "{changed:#?}");
        ensure!(rules(&changed, "Role")? == documented, "the Role differs from acme-rights.yaml: {changed:#?}");
    }
    Ok(())
}

#[test]
fn incomplete_acme_values_and_malformed_domain_policies_are_rejected() -> Result<()> {
    for (wrong, named) in [
        ("acme.acceptTerms=false", "acme.acceptTerms"),
        ("acme.directory=", "acme.directory"),
        ("acme.directory=http://ca.example.com", "directory"),
        ("acme.contact=admin", "contact"),
        ("acme.caBundle=ca.pem", "caBundle"),
        ("acme.caBundle=-----BEGIN CERTIFICATE----- -----BEGIN PRIVATE KEY-----", "private key"),
        ("acme.externalAccount.keyId=kid", "secretName"),
        ("acme.externalAccount.secretName=eab", "keyId"),
        ("acme.namespace=scalws-system", "acme.namespace"),
        ("acme.namespace=shop,controller.watchNamespaces={shop}", "acme.namespace"),
        ("controller.enabled=false", "controller.enabled"),
        ("acme.domains.shop=null", "shop"),
        ("json:acme.domains.shop=[]", "shop"),
        ("acme.domains.shop=example.com", "shop"),
        ("acme.domains.shop={.example.com}", "shop"),
        (r"acme.domains.shop={a.example\,com}", "shop"),
        ("acme.domains.Shop={example.com}", "Shop"),
    ] {
        let arguments = wrong.strip_prefix("json:").map_or([ACME, "--set", wrong], |json| [ACME, "--set-json", json]);
        let Some(rendered) = release(&arguments) else { return Ok(()) };
        let error = rendered.err().with_context(|| format!("--set {wrong} was accepted"))?;
        ensure!(error.to_string().contains(named), "--set {wrong}: {error}");
    }
    Ok(())
}

/// Running proxies follow the ProxyFleet at once, so a port name would lead to a closed port until they are replaced.
#[test]
fn services_and_policies_follow_the_listeners_by_number_and_redirects_use_the_ports_of_clients() -> Result<()> {
    let base = "--set=fleet.ports.http=8080,fleet.ports.https=8443,fleet.hostPort.ports.https=444";
    for (values, public) in [
        ("fleet.hostPort.enabled=true", 443),
        ("fleet.service.type=ClusterIP", 443),
        ("fleet.service.type=ClusterIP,fleet.hostPort.enabled=true", 444),
        ("fleet.service.type=ClusterIP,fleet.hostNetwork=true", 8443),
    ] {
        let Some(objects) = release(&[&format!("{base},{values}")]).transpose()? else { return Ok(()) };
        let spec = |kind: &str, name: &str| {
            let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
            found.map_or(&Value::Null, |object| &object["spec"])
        };
        let targets = [0, 1].map(|at| &spec("Service", "scalws-default")["ports"][at]["targetPort"]);
        let allowed = [0, 1].map(|at| &spec("NetworkPolicy", "scalws-default")["ingress"][0]["ports"][at]["port"]);
        ensure!(targets == [8080, 8443] && allowed == targets, "{values}: {targets:?} {allowed:?}");
        let ports = &spec("ProxyFleet", "default")["settings"]["publicPorts"];
        ensure!(ports["https"] == public, "{values}: {ports}");
    }
    Ok(())
}

#[test]
fn extra_ports_restart_no_pod_and_must_not_collide() -> Result<()> {
    let with = |ports: &str| {
        let ports = ports.replace('}', r#","protocol":"HTTP"}"#);
        let values = "--set=fleet.ports.http=8080,fleet.settings.publicPorts.https=30443";
        release(&[values, &format!("--set-json=fleet.extraPorts=[{ports}]")])
    };
    let Some(before) = with("").transpose()? else { return Ok(()) };
    let after = with(r#"{"port":81},{"port":8080,"containerPort":80}"#).context("no helm")??;
    let changed = after.iter().filter(|object| !before.contains(object));
    let changed: BTreeSet<_> = changed.filter_map(|object| object["kind"].as_str()).collect();
    ensure!(changed == ["NetworkPolicy", "ProxyFleet", "Service"].into(), "{changed:?}");

    for (ports, other) in [
        (r#"{"port":80,"containerPort":81}"#, "fleet.service.ports.http"),
        (r#"{"port":30443}"#, "fleet.settings.publicPorts.https"),
        (r#"{"port":8080}"#, "fleet.ports.http"),
        (r#"{"port":81,"containerPort":443}"#, "fleet.ports.https"),
        (r#"{"port":9446}"#, "metrics port"),
        (r#"{"port":9447}"#, "probe port"),
        (r#"{"port":81},{"port":81,"containerPort":82}"#, "fleet.extraPorts[0].port"),
        (r#"{"port":81},{"port":82,"containerPort":81}"#, "fleet.extraPorts[0].containerPort"),
    ] {
        let error = with(ports).context("no helm")?.err().with_context(|| format!("{ports} was accepted"))?;
        ensure!(error.to_string().contains(other), "{ports}: {error}");
    }
    Ok(())
}

#[test]
fn a_port_number_can_be_used_once_for_each_transport() -> Result<()> {
    for (protocols, is_valid) in [(["TCP", "UDP"], true), (["UDP", "UDP"], false), (["TLS", "TCP"], false)] {
        let ports = Value::from_iter(protocols.map(|protocol| json!({ "port": 53, "protocol": protocol })));
        let Some(rendered) = release(&[&format!("--set-json=fleet.extraPorts={ports}")]) else { return Ok(()) };
        ensure!(rendered.is_ok() == is_valid, "{protocols:?}: {rendered:?}");
    }
    Ok(())
}

#[test]
fn http3_opens_udp_only_on_the_ports_where_the_proxies_terminate_https() -> Result<()> {
    let extra = json!([{ "port": 444, "protocol": "HTTPS" }, { "port": 445, "protocol": "TLS" }]);
    let extra = format!("--set-json=fleet.extraPorts={extra}");
    let common = "--set=fleet.settings.tls.http3=true,fleet.ports.https=8443,networkPolicies.enabled=true";
    for (values, of_service, of_policy) in [
        ("fleet.replicas=2", vec![443, 444], vec![444, 8443]),
        ("fleet.settings.tls.offloadedPorts={443}", vec![444], vec![444]),
        ("fleet.service.targetPorts.https=http", vec![444], vec![444, 8443]),
        ("fleet.service.http3=false", vec![], vec![444, 8443]),
    ] {
        let Some(rendered) = release(&[common, &extra, "--set", values]) else { return Ok(()) };
        let rendered = rendered?;
        let udp_ports = |kind: &str, pointer: &str| -> Vec<Value> {
            let lists = rendered.iter().filter(|object| object["kind"] == kind);
            let ports = lists.filter_map(|object| object.pointer(pointer)?.as_array()).flatten();
            ports.filter(|port| port["protocol"] == "UDP").map(|port| port["port"].clone()).collect()
        };
        let found = [udp_ports("Service", "/spec/ports"), udp_ports("NetworkPolicy", "/spec/ingress/0/ports")];
        ensure!(found[0] == of_service && found[1] == of_policy, "{values}: {found:?}");
    }
    Ok(())
}
