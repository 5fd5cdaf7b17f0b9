//! These tests check the output and exit codes of `scalwsctl explain`.

mod property;
mod random;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::process::{TIMEOUT, scalwsctl, send, stderr};
use rustix::process::Signal;
use serde_json::json;
use testkit::until;

use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::objects::{fleet, ingress, object, rule};

/// Arguments, the expected exit code and an output fragment.
const TYPED: [(&str, i32, &str); 13] = [
    ("https://a.test/api --client-ip 192.0.2.7 -H X-Canary:always", 0, "\n  goes to shop/next:8000"),
    ("https://a.test/api", 1, "gets 403: 203.0.113.1 is not on an allow list"),
    ("a.test?to=http://b", 0, "gets 308 to https://a.test/?to=http://b"),
    ("c.test/.well-known/acme-challenge/t", 1, "the token of an open order gets 200"),
    ("a.test/ -o json", 0, r#""location": "https://a.test/""#),
    (
        "https://a.test/ -X POST -H Content-Length:2000000",
        1,
        "gets 413: the body exceeds the route's limit of 1048576 bytes",
    ),
    ("b.test/", 1, "gets 404: no route of b.test matches /; it has prefix /refused, prefix /lost"),
    ("b.test/lost", 1, "Service shop/missing does not exist"),
    ("b.test/refused", 1, "gets 503: the route is refused"),
    ("c.test/", 1, "gets 404: no object of this fleet has the host c.test"),
    ("a.test --fleet no/such", 2, "pass --fleet with one of: scalws/default"),
    ("a.test -H Host:b.test", 2, "put the host in the URL"),
    ("ftp://a.test", 2, "the scheme must be http, https, tls, tcp or udp"),
];

/// Returns the exit code and stdout, or stderr if stdout is empty.
fn typed(arguments: &str, (flag, place): (&str, &Path)) -> Result<(Option<i32>, String)> {
    let place = place.display().to_string();
    let output = scalwsctl(["explain", flag, &place].into_iter().chain(arguments.split(' ')))?;
    Ok((
        output.status.code(),
        if output.stdout.is_empty() { stderr(&output) } else { String::from_utf8(output.stdout)? },
    ))
}

#[test]
fn explain_matches_the_guide_and_reports_lagging_proxies() -> Result<()> {
    let Some(fixture) = IngressFixture::start("explain as it is typed")? else { return Ok(()) };
    let one = |name, annotations: &[(&str, &str)], host, path, service| {
        ingress(name, 0, annotations.iter().copied(), &[rule(host, path, "Prefix", service)])
    };
    let guarded = [
        ("whitelist-source-range", "192.0.2.0/24"),
        ("auth-type", "basic"),
        ("auth-secret", "users"),
        ("auth-realm", "API"),
    ];
    let mut objects = vec![
        one("web", &[], "a.test", "/", "web"),
        one("api", &guarded, "a.test", "/api", "api"),
        one(
            "next",
            &[("canary", "true"), ("canary-weight", "10"), ("canary-by-header", "x-canary")],
            "a.test",
            "/api",
            "next",
        ),
        one("lost", &[], "b.test", "/lost", "missing"),
        one("refused", &[("configuration-snippet", "deny all;")], "b.test", "/refused", "web"),
    ];
    objects[1]["spec"]["tls"] = json!([{"hosts": ["a.test"], "secretName": "tls"}]);
    fixture.serve(&[objects, random::base_objects(&fixture)?].concat())?;

    let (dir, controller) = (("--dir", &*fixture.path("manifests")), ("--state", &*fixture.path("state")));
    for (arguments, wanted, part) in TYPED {
        for source in [dir, controller] {
            let (code, text) = typed(arguments, source)?;
            ensure!(
                code == Some(wanted) && text.contains(part),
                "{arguments} {source:?} should exit with {wanted} and print {part:?}: {code:?}\n{text}"
            );
        }
    }
    let (_, text) = typed("https://a.test/api/cart --client-ip 192.0.2.7", controller)?;
    let guide = include_str!("../../../../../docs/guides/debug-a-request.md");
    ensure!(guide.contains(&text), "docs/guides/debug-a-request.md does not show this:\n{text}");

    let agent = fixture.up.children().into_iter().find(|child| child.is("scalws-agent")).context("no agent")?.pid;
    send(agent, Signal::STOP)?;
    let late = one("late", &[], "c.test", "/", "web");
    std::fs::write(fixture.path("manifests/late.json"), late.to_string())?;
    until(TIMEOUT, "the controller has the new host", || Ok(typed("c.test", controller)?.1.contains("goes to")))?;
    let (code, text) = typed("c.test", controller)?;
    send(agent, Signal::CONT)?;
    ensure!(
        code == Some(4) && text.contains("NOT LIVE on 1 of 1") && text.contains("proxy-0: "),
        "the proxy does not have it: {code:?}\n{text}"
    );
    Ok(())
}

#[test]
fn explain_selects_the_fleet_by_host() -> Result<()> {
    let mut inner = fleet(json!({}));
    inner["metadata"]["name"] = json!("inner");
    let parameters = json!({"apiGroup": "scalws.io", "kind": "ProxyFleet", "name": "inner", "namespace": "scalws", "scope": "Namespace"});
    let class = json!({"spec": {"controller": translate::INGRESS_CONTROLLER, "parameters": parameters}});
    let mut objects = vec![inner, object("networking.k8s.io/v1", "IngressClass", "/inner", class)];
    for (name, class, host) in [("a", "nginx", "both.test"), ("b", "inner", "both.test"), ("c", "inner", "inner.test")]
    {
        let mut one = ingress::<&str, &str>(name, 0, [], &[rule(host, "/", "Prefix", "web")]);
        one["spec"]["ingressClassName"] = json!(class);
        objects.push(one);
    }
    let dir = tempfile::tempdir()?;
    std::fs::write(
        dir.path().join("all.json"),
        json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string(),
    )?;
    for (arguments, part) in [
        ("inner.test", "at fleet scalws/inner"),
        ("both.test", "several fleets have the host"),
        ("none.test", "no fleet has the host"),
        ("both.test --fleet scalws/inner", "Ingress/shop/b"),
    ] {
        let (_, text) = typed(arguments, ("--dir", dir.path()))?;
        ensure!(text.contains(part), "{arguments} should print {part:?}:\n{text}");
    }
    Ok(())
}
