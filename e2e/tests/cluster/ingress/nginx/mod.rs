//! This test sends the same requests to nginx and to `scalwsd`, and requires every difference to be documented.

mod generate;
mod normalization;
mod render;
mod snippets;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::TcpStream;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::process::{ChildGuard, TIMEOUT};
use serde_json::{Value, json};
use testkit::{Rng, not_run, scaled, until};

use crate::ingress::fixture::client::Request;
use crate::ingress::fixture::{IngressFixture, objects};
use generate::Ingress;
use normalization::SPELLINGS;
use render::AMENDMENTS;

const WHAT: &str = "the comparison with nginx";
const PAGE: &str = include_str!("../../../../../docs/guides/migrate-differences.md");
/// From this many seeds on, as at night, every class of difference must occur.
const SEEDS: u64 = 30;
/// Seeds with rare cases: a protected route that a redirect outranks, and a dot segment before a trailing slash.
const RARE_SEEDS: [u64; 2] = [527, 610];
/// The number of requests per seed.
const REQUESTS: u64 = 200;
/// Response fields that describe the server, the connection or its error page, and are not compared.
const OWN: [&str; 10] = [
    "x-checks",
    "server",
    "proxy-status",
    "x-request-id",
    "date",
    "connection",
    "content-type",
    "content-length",
    "@bytes",
    "@certificate",
];

/// The `status`, the response headers (prefix `< `) and the backend's request (prefix `> `).
type Seen = BTreeMap<String, String>;

fn start_nginx(fixture: &IngressFixture, ingresses: &[Ingress]) -> Result<ChildGuard> {
    let identity = fixture.certificates.named("self-made")?;
    fs::write(fixture.path("tls.pem"), identity.key.serialize_pem() + &identity.chain)?;
    run_nginx(fixture, &render::configuration(ingresses, &fixture.pods), render::port(443, render::WITHOUT_REDIRECTS))
}

/// Starts nginx and waits until it listens on `port`.
fn run_nginx(fixture: &IngressFixture, configuration: &str, port: u16) -> Result<ChildGuard> {
    fs::write(fixture.path("nginx.conf"), configuration)?;
    let mut command = Command::new("nginx");
    command
        .arg("-p")
        .arg(fixture.path(""))
        .args(["-c", "nginx.conf"])
        .stderr(fs::File::create(fixture.path("nginx.log"))?);
    let mut nginx = ChildGuard(command.spawn()?);
    until(TIMEOUT, "nginx listens", || {
        ensure!(nginx.0.try_wait()?.is_none(), "nginx ended: {}", fs::read_to_string(fixture.path("nginx.log"))?);
        Ok(TcpStream::connect(("127.0.0.1", port)).is_ok())
    })?;
    Ok(nginx)
}

fn manifests(fixture: &IngressFixture, ingresses: &[Ingress]) -> Vec<Value> {
    let mut all = Vec::new();
    for (age, Ingress { name, host, tls, paths, annotations }) in ingresses.iter().enumerate() {
        let rules: Vec<_> = paths.iter().map(|(path, path_type)| objects::rule(host, path, path_type, name)).collect();
        let mut ingress = objects::ingress(name, age, annotations, &rules);
        if *tls {
            ingress["spec"]["tls"] = json!([{"hosts": [host]}]);
        }
        all.push(ingress);
        all.extend(objects::service(&fixture.pods, name, &[name]));
    }
    all
}

fn see(fixture: &IngressFixture, request: &Request, port: u16) -> Result<Seen> {
    let reply =
        fixture.send(&Request { port, ..request.clone() }).with_context(|| format!("at port {port}: {request:?}"))?;
    let mut seen = Seen::from([("status".to_owned(), reply.status.to_string())]);
    let got = fixture.pods.reached().into_iter().flat_map(|pod| fixture.pods.got(&pod)).flat_map(|fields| fields.0);
    // A 400 is sent before any header is added.
    let returned = reply.fields.0.into_iter().filter(|(name, _)| !OWN.contains(&name.as_str()) && reply.status != 400);
    for (way, (name, value)) in got.map(|field| ('>', field)).chain(returned.map(|field| ('<', field))) {
        let drawn = name == "x-request-id" && value.len() == 32;
        seen.entry(format!("{way} {name}")).or_default().push_str(if drawn { "drawn" } else { &value });
    }
    Ok(seen)
}

/// Returns the checks of the location that a variant of the nginx servers chooses for a path.
fn checks(fixture: &IngressFixture, request: &Request, path: &str, variant: usize) -> Result<BTreeSet<String>> {
    let port = render::port(request.port, variant);
    let reply = fixture.send(&Request { port, target: path.to_owned(), ..request.clone() })?;
    Ok(reply.fields.get("x-checks").unwrap_or_default().split_whitespace().map(str::to_owned).collect())
}

/// Returns the classes that account for the difference from nginx, or describes the unexplained remainder.
fn explain(fixture: &IngressFixture, request: &Request, ours: &Seen) -> Result<Result<Vec<String>, String>> {
    let (mut theirs, mut classes) = (see(fixture, request, render::port(request.port, 0))?, Vec::new());
    for (amendment, count) in AMENDMENTS.iter().zip(1..) {
        if theirs != *ours {
            let before = std::mem::replace(&mut theirs, see(fixture, request, render::port(request.port, count))?);
            classes.extend((before != theirs).then(|| format!("{amendment:?}")));
        }
    }
    if theirs != *ours {
        let written = request.target.split('?').next().unwrap_or_default();
        let mut other_checks = BTreeSet::new();
        for path in normalization::interpretations(written) {
            other_checks.extend(checks(fixture, request, &path, AMENDMENTS.len())?);
            if theirs.contains_key("> @pod") {
                // A redirect that outranks a protected route does not open its path.
                other_checks.extend(checks(fixture, request, &path, render::WITHOUT_REDIRECTS)?);
            }
        }
        let bypasses = !other_checks.is_subset(&checks(fixture, request, written, AMENDMENTS.len())?);
        let with_tilde = Request { target: request.target.replace("%0A", "~"), ..request.clone() };
        let with_tilde = see(fixture, &with_tilde, render::port(request.port, AMENDMENTS.len()))?;
        let path = &normalization::Path { written, bypasses, with_tilde };
        let Some((name, _)) = SPELLINGS.iter().find(|(_, explains)| explains(path, &theirs, ours)) else {
            return Ok(Err(format!(
                "nginx with {classes:?} has {:?}, we have {:?}",
                only(&theirs, ours),
                only(ours, &theirs)
            )));
        };
        classes.push((*name).to_owned());
    }
    Ok(Ok(classes))
}

/// Returns the fields of `one` that differ. If the backends differ, returns only the routing fields.
fn only(one: &Seen, other: &Seen) -> Seen {
    let same_pod = one.get("> @pod") == other.get("> @pod");
    let tells = |name: &str| same_pod || ["status", "> @pod", "> @target", "< location"].contains(&name);
    one.clone().into_iter().filter(|(name, value)| tells(name) && other.get(name) != Some(value)).collect()
}

fn classes() -> BTreeSet<String> {
    AMENDMENTS.iter().map(|one| format!("{one:?}")).chain(SPELLINGS.map(|(name, _)| name.to_owned())).collect()
}

#[test]
fn the_reference_explains_exactly_the_classes_of_differences() {
    let marked = PAGE.split("<!-- class: ").skip(1).filter_map(|rest| Some(rest.split_once(" -->")?.0.to_owned()));
    assert_eq!(marked.collect::<BTreeSet<_>>(), classes(), "the classes in migrate-differences.md, and in the test");
}

#[test]
fn nginx_behaves_the_same_except_as_documented() -> Result<()> {
    if let Err(error) = Command::new("nginx").arg("-v").output() {
        not_run(WHAT, &format!("nginx: {error}"));
        return Ok(());
    }
    let Some(fixture) = IngressFixture::start(WHAT)? else { return Ok(()) };
    let mut seeds: BTreeSet<u64> = (0..scaled(8, 1_000)).chain(RARE_SEEDS).collect();
    if let Ok(list) = std::env::var("SCALWS_NGINX_SEEDS") {
        seeds = list.split(',').map(str::parse).collect::<Result<_, _>>()?;
    }
    let mut counts: BTreeMap<String, u64> = classes().into_iter().map(|class| (class, 0)).collect();
    let (mut same, mut forwarded, mut unexplained) = (0, 0, Vec::new());
    for &seed in &seeds {
        let mut rng = Rng::new(seed);
        let ingresses = generate::ingresses(&mut rng);
        fixture.serve(&manifests(&fixture, &ingresses))?;
        let (_nginx, before) = (start_nginx(&fixture, &ingresses)?, unexplained.len());
        for request in (0..REQUESTS).map(|_| generate::request(&mut rng, &ingresses)) {
            let Request { from, port, host, target, .. } = &request;
            let ours = see(&fixture, &request, *port)?;
            forwarded += u64::from(ours.contains_key("> @pod"));
            match explain(&fixture, &request, &ours)? {
                Ok(classes) if classes.is_empty() => same += 1,
                Ok(classes) => classes.into_iter().for_each(|class| *counts.entry(class).or_default() += 1),
                Err(rest) => unexplained.push(format!("seed {seed}, {from} to {port}, {host} {target}: {rest}")),
            }
        }
        if unexplained.len() > before {
            for ingress in ingresses.iter() {
                eprintln!("seed {seed} has {ingress:?}");
            }
            eprintln!("{}\nreplay it with SCALWS_NGINX_SEEDS={seed}", unexplained[before..].join("\n"));
        }
    }
    let seeds = seeds.len() as u64;
    let requests = seeds * REQUESTS;
    eprintln!("{seeds} seeds, {requests} requests, {forwarded} forwarded; {same} match nginx, others: {counts:#?}");
    ensure!(unexplained.is_empty(), "{} differences are not explained:\n{}", unexplained.len(), unexplained.join("\n"));
    if seeds < SEEDS {
        return Ok(());
    }
    counts.retain(|_, count| *count == 0);
    ensure!(counts.is_empty(), "these differences are explained, but do not occur: {:?}", counts.keys());
    Ok(())
}
