//! `scalwsctl lint --cluster` must decide as a controller does, and must never pass a cluster that it could not read.

mod fixture;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use e2e::operator::Operator;
use e2e::process::TIMEOUT;
use fake_apiserver::changes::SAMPLES;
use fake_apiserver::{Effect, Fault, Verb};
use scalwsctl::output::health::{Health, StatusExt as _};
use serde_json::{Value, json};
use status::{EventType, ObjectStatus};
use testkit::until;

use fixture::{Fixture, HOME, ingress, objects_in, service};

const OTHER_CONTROLLERS: &str = include_str!("other-controllers.yaml");
/// An annotation for which an Ingress without `auth-url` is refused.
const REFUSED: (&str, &str) = ("auth-cache-key", "$remote_user");
/// The warnings that a controller derives from the current state of pods, not from translation.
const ABOUT_PODS: [&str; 2] = ["NotLive", "NoEndpoints"];
const USERS: &str = "alice:$2y$05$LhayLxezLhK1LhWvKxCyLOj0j1u.Kj0jZ0pEmm134uzrQlFvQJLF6";

/// Returns an installation with one valid Ingress, and a Service in each of the namespaces `a` and `b`.
fn installation() -> Result<Fixture> {
    let fixture = Fixture::start()?;
    fixture.put(service("a"))?;
    fixture.put(service("b"))?;
    fixture.put(ingress("a", "web", "web.test", &[]))?;
    Ok(fixture)
}

/// Returns an Ingress of another namespace that claims the host of [`installation`], and is older.
fn older_claim() -> Value {
    let mut older = ingress("b", "older", "web.test", &[]);
    older["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z");
    older
}

fn secret(name: &str, key: &str, value: &str) -> Value {
    let metadata = json!({ "namespace": "a", "name": name });
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { key: value } })
}

fn with_password(name: &str, secret: &str) -> Value {
    ingress("a", name, "web.test", &[("auth-type", "basic"), ("auth-secret", secret)])
}

/// Returns whether each object of ours is refused, and its warnings.
fn results(objects: BTreeMap<String, ObjectStatus>) -> BTreeMap<String, (bool, BTreeSet<String>)> {
    let mut results = BTreeMap::new();
    for (reference, object) in objects.into_iter().filter(|(_, object)| !object.is_not_ours()) {
        let warnings =
            object.events.iter().filter(|it| it.kind == EventType::Warning && !ABOUT_PODS.contains(&&*it.reason));
        let warnings = warnings.map(|event| format!("{}: {}", event.reason, event.message)).collect();
        results.insert(reference, (object.health() == Health::Refused, warnings));
    }
    results
}

#[test]
fn an_installation_with_the_examples_passes_and_is_only_read() -> Result<()> {
    let fixture = Fixture::start()?;
    for example in ["shop", "guides", "firewall", "ingress-nginx"] {
        fixture.apply_example(example)?;
    }
    fixture.operator.run("lint --cluster", 0, &["objects in cluster test (127.0.0.1): ", " 0 refused; 0 errors"])?;

    let counts = fixture.api.with(|server| server.counts.clone());
    // `Other` is a request for a version that is not served.
    ensure!(counts.all().all(|(verb, ..)| matches!(verb, Verb::Get | Verb::List | Verb::Other)), "{counts:?}");
    for sample in &SAMPLES {
        ensure!(counts.of(Verb::List, &sample.resource()) > 0, "{} was not listed", sample.kind);
    }
    Ok(())
}

#[test]
fn the_results_are_those_of_a_running_controller() -> Result<()> {
    let fixture = installation()?;
    fixture.add_flags(&["--provision-gateways"])?;
    fixture.store_owners()?;
    fixture.put(older_claim())?;
    fixture.apply_example("guides")?;
    fixture.apply_gateways()?;
    fixture.apply(OTHER_CONTROLLERS)?;
    fixture.put(ingress("a", "cache", "web.test", &[REFUSED]))?;
    fixture.put(ingress("c", "no-service", "c.test", &[]))?;
    fixture.put(with_password("no-secret", "missing"))?;
    let expected = results(objects_in(&fixture.report(1)?));

    let _controller = fixture.start_controller()?;
    let mut differences = Vec::new();
    let agreed = until(TIMEOUT, "the controller has the same results", || {
        let mut actual = results(fixture.controller_objects());
        // A controller reports what it cannot decode, whatever its class.
        actual.retain(|reference, _| !reference.ends_with("/other/unreadable"));
        let references = BTreeSet::from_iter(expected.keys().chain(actual.keys()));
        let differing = references.into_iter().filter(|it| expected.get(*it) != actual.get(*it));
        differences = differing.map(|it| format!("{it}: {:?}, not {:?}", actual.get(it), expected.get(it))).collect();
        Ok(differences.is_empty())
    });
    agreed.with_context(|| differences.join("\n"))
}

#[test]
fn a_host_stays_with_its_stored_owner() -> Result<()> {
    let fixture = installation()?;
    fixture.store_owners()?;
    fixture.put(older_claim())?;
    assert_eq!(fixture.levels(0)?, json!({ "Ingress/b/older": "warning" }));
    fixture.api.with(|server| server.remove("configmaps", HOME, "scalws-claims"));
    assert_eq!(fixture.levels(0)?, json!({ "Ingress/a/web": "warning" }));
    Ok(())
}

#[test]
fn stored_data_in_a_newer_format_makes_the_result_inconclusive() -> Result<()> {
    let fixture = installation()?;
    for (key, bytes) in [("owners", "\x0aformat=200\0\0\0\0"), ("state", r#"{"format": 200}"#)] {
        fixture.store(key, bytes.as_bytes())?;
        fixture.operator.run("lint --cluster", 4, &["scalws-system/scalws-claims", "format 200"])?;
    }
    Ok(())
}

#[test]
fn every_refused_object_is_listed_with_its_field() -> Result<()> {
    let fixture = installation()?;
    fixture.put(ingress("a", "key", "web.test", &[REFUSED]))?;
    fixture.put(ingress("a", "duration", "web.test", &[("auth-cache-duration", "200 10m")]))?;
    fixture.put(ingress("a", "snippet", "web.test", &[("configuration-snippet", "deny all;")]))?;
    fixture.put(with_password("no-secret", "missing"))?;
    let mut unicode = ingress("a", "unicode", "regex.test", &[("use-regex", "true")]);
    unicode["spec"]["rules"][0]["http"]["paths"][0]["path"] = json!(r"/(?u)\w+");
    unicode["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = json!("ImplementationSpecific");
    fixture.put(unicode)?;

    let text = fixture.operator.run("lint --cluster", 1, &["5 refused"])?;
    for (name, field) in [
        ("key", "auth-cache-key"),
        ("duration", "auth-cache-duration"),
        ("snippet", "configuration-snippet"),
        ("no-secret", "auth-secret"),
        ("unicode", "paths[0]"),
    ] {
        let names_both = |line: &str| line.contains(&format!("Ingress/a/{name}: ")) && line.contains(field);
        ensure!(text.lines().any(names_both), "{name} is not listed with {field}:\n{text}");
    }
    Ok(())
}

#[test]
fn routes_are_checked_with_the_labels_grants_policies_and_fleets_of_the_cluster() -> Result<()> {
    let fixture = installation()?;
    fixture.apply_gateways()?;
    let levels = fixture.levels(1)?;
    for (object, level) in [
        ("HTTPRoute/b/unlabelled", json!("error")),
        ("RoutePolicy/a/no-secret", json!("error")),
        ("HTTPRoute/a/granted", Value::Null),
        ("Gateway/b/own", Value::Null),
        ("HTTPRoute/b/own", Value::Null),
    ] {
        assert_eq!(levels[object], level, "{object}");
    }

    fixture.api.with(|server| server.remove("referencegrants.gateway.networking.k8s.io", "b", "web"));
    assert_eq!(fixture.levels(1)?["HTTPRoute/a/granted"], "error");
    Ok(())
}

#[test]
fn a_setting_of_the_fleet_decides_and_a_warning_fails_only_with_strict() -> Result<()> {
    let fixture = installation()?;
    fixture.put(ingress("a", "login", "web.test", &[("auth-url", "https://$host/oauth2/auth")]))?;
    fixture.operator.run("lint --cluster --strict", 0, &[])?;

    fixture.edit("proxyfleets.scalws.io", "default", |fleet| {
        fleet["spec"]["settings"]["tenancy"] = json!({ "crossNamespacePaths": true });
    })?;
    fixture.operator.run("lint --cluster", 0, &["warning: AuthHostShared", "Ingress/a/login"])?;
    fixture.operator.run("lint --cluster --strict", 1, &[])?;
    Ok(())
}

#[test]
fn the_objects_of_other_controllers_pass_even_with_strict() -> Result<()> {
    let fixture = installation()?;
    fixture.apply(OTHER_CONTROLLERS)?;
    fixture.operator.run("lint --cluster --strict", 0, &[]).map(drop)
}

#[test]
fn an_object_of_ours_that_cannot_be_decoded_is_an_error() -> Result<()> {
    let fixture = installation()?;
    let mut unreadable = ingress("a", "unreadable", "web.test", &[]);
    unreadable["spec"]["rules"] = json!(7);
    fixture.put(unreadable)?;
    fixture
        .operator
        .run("lint --cluster", 1, &["ObjectUnreadable", "\n  Ingress/a/unreadable: spec.rules: 7: "])
        .map(drop)
}

#[test]
fn only_what_the_flags_of_the_controller_select_is_checked() -> Result<()> {
    for (flags, code) in [
        (&["--namespace=scalws-system", "--namespace", "b"][..], 1),
        (&["--namespace=scalws-system", "--namespace", "a"], 0),
        (&["--ingress=false"], 0),
        (&["--gateway-api=false"], 1),
        (&["--ingress-controller=example.com/second"], 0),
        (&["--namespace=$(POD_NAMESPACE)"], 4),
    ] {
        let fixture = installation()?;
        fixture.put(ingress("b", "cache", "b.test", &[REFUSED]))?;
        fixture.add_flags(flags)?;
        fixture.operator.run("lint --cluster", code, &[]).with_context(|| format!("{flags:?}"))?;
    }
    Ok(())
}

#[test]
fn the_flags_of_a_sidecar_are_ignored() -> Result<()> {
    let fixture = installation()?;
    fixture.put(ingress("b", "cache", "b.test", &[REFUSED]))?;
    fixture.edit_containers(|containers| containers.push(json!({ "name": "logs", "args": ["--namespace=a"] })))?;
    assert_eq!(fixture.levels(1)?, json!({ "Ingress/b/cache": "error" }));
    Ok(())
}

#[test]
fn a_secret_that_the_controller_does_not_select_is_missing() -> Result<()> {
    let fixture = installation()?;
    fixture.put(secret("users", "auth", USERS))?;
    fixture.put(with_password("login", "users"))?;
    assert_eq!(fixture.levels(0)?, json!({}));

    fixture.add_flags(&["--secret-selector=use in (ingress)"])?;
    assert_eq!(fixture.levels(1)?, json!({ "Ingress/a/login": "error" }));
    Ok(())
}

#[test]
fn a_host_without_a_certificate_is_a_warning_only_without_acme() -> Result<()> {
    let fixture = installation()?;
    let mut secure = ingress("a", "secure", "shop.example.com", &[]);
    secure["spec"]["tls"] = json!([{ "hosts": ["shop.example.com"], "secretName": "missing" }]);
    fixture.put(secure)?;
    assert_eq!(fixture.levels(0)?, json!({ "Ingress/a/secure": "warning" }));

    fixture.add_flags(&["--acme-namespace=scalws-acme"])?;
    assert_eq!(fixture.levels(0)?, json!({}));
    Ok(())
}

#[test]
fn no_output_has_the_data_of_a_secret() -> Result<()> {
    const CANARY: &str = "canary-7c1f";
    let fixture = installation()?;
    fixture.put(secret("users", "auth", &format!("{CANARY}:{CANARY}\n{CANARY}")))?;
    fixture.put(with_password("login", "users"))?;
    let metadata = json!({ "namespace": "a", "name": "unreadable" });
    fixture.put(json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": { "auth": CANARY } }))?;

    for format in ["text", "wide", "json", "yaml"] {
        let output = fixture.operator.command(&format!("lint --cluster --output {format}"))?.output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(text.contains("Ingress/a/login") && text.contains("Secret/a/unreadable"), "{text}");
        ensure!(!text.contains(CANARY) && !text.contains(&STANDARD.encode(CANARY)[..12]), "{text}");
    }
    Ok(())
}

#[test]
fn an_object_on_the_last_page_is_checked() -> Result<()> {
    let fixture = installation()?;
    for number in 0..600 {
        fixture.put(ingress("a", &format!("web-{number}"), &format!("{number}.web.test"), &[]))?;
    }
    fixture.put(ingress("b", "last", "b.test", &[REFUSED]))?;
    assert_eq!(fixture.levels(1)?, json!({ "Ingress/b/last": "error" }));
    assert_eq!(fixture.api.with(|server| server.counts.of(Verb::List, "ingresses.networking.k8s.io")), 3);
    Ok(())
}

#[test]
fn a_request_that_fails_makes_the_result_inconclusive() -> Result<()> {
    let fixture = installation()?;
    let lists = SAMPLES.iter().map(|sample| (sample.resource(), Verb::List, sample.kind));
    let claims = ("configmaps".to_owned(), Verb::Get, "scalws-claims");
    for (resource, verb, named) in lists.chain([claims]) {
        for status in [403, 500] {
            let fault = Fault::of(&resource, Effect::Reject(status, None)).verb(verb).once();
            fixture.api.with(|server| server.faults.add(fault));
            fixture.operator.run("lint --cluster", 4, &["the cluster was not checked", named])?;
        }
    }
    Ok(())
}

#[test]
fn only_the_crds_of_the_gateway_api_may_be_missing() -> Result<()> {
    let fixture = installation()?;
    fixture.api.with(|server| server.undefine("tcproutes.gateway.networking.k8s.io"));
    fixture.operator.run("lint --cluster --strict", 0, &["no CRD", "TCPRoute"])?;

    fixture.api.with(|server| server.undefine("routepolicies.scalws.io"));
    fixture.operator.run("lint --cluster", 4, &["no CRD for RoutePolicy", "scalws-crds"]).map(drop)
}

#[test]
fn a_cluster_without_a_controller_or_a_connection_is_inconclusive() -> Result<()> {
    let mut fixture = installation()?;
    let line = format!("lint --cluster --kubeconfig {} --context", fixture.kubeconfig().display());
    let without_kubeconfig = Operator::new(None)?;
    without_kubeconfig.run(&format!("{line} test --controller-namespace {HOME}"), 0, &[])?;
    without_kubeconfig.run(&format!("{line} unknown"), 4, &["failed to load the kubeconfig"])?;

    fixture.api.with(|server| server.remove("deployments.apps", HOME, "scalws-controller"));
    fixture.operator.run("lint --cluster", 4, &["no controller found"])?;

    fixture.runtime.block_on(fixture.api.stop());
    fixture.operator.run("lint --cluster", 4, &["cannot be reached"]).map(drop)
}
