//! For random objects and requests, `explain` must predict what `scalwsd` does, from manifests and from the controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use scalwsctl::client::{Controller, Target};
use scalwsctl::explain::{self, Explanation, Need, Outcome, Resources, Stage};
use status::Excerpts;
use testkit::Rng;
use translate::{Change, Engine, FleetConfig, Settings};

use super::random::{self, CREDENTIALS, TOKEN};
use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::client::{Reply, Request};

/// The default number of seeds at night.
const SEEDS: u64 = 100;
const REQUESTS: usize = 35;
/// The outcomes that the random requests must cover.
const KINDS: [&str; 29] = [
    "204",
    "301",
    "302",
    "308",
    "400",
    "401",
    "403",
    "404",
    "410",
    "413",
    "413 before authorization",
    "503",
    "closed",
    "passed through",
    "to Pool",
    "to Canary",
    "to Errors",
    "another target",
    "another Host",
    "by chance",
    "Client",
    "Outranked",
    "Mirror",
    "Certificate",
    "NoCertificate",
    "Subject",
    "WithinLimits",
    "Password",
    "Approval",
];

#[test]
fn explain_agrees_with_the_proxy() -> Result<()> {
    let Some(fixture) = IngressFixture::start("explain against the proxy")? else { return Ok(()) };
    let seeds =
        std::env::var("SCALWS_EXPLAIN_SEEDS").map_or(Ok(testkit::scaled(SEEDS / 2, SEEDS)), |count| count.parse())?;
    let (base_objects, mut seen) = (random::base_objects(&fixture)?, BTreeMap::<String, usize>::new());
    let mut engine = Engine::new(Settings::local(80, 443));
    for seed in 0..seeds {
        let mut rng = Rng::new(seed);
        let generated = random::objects(&fixture, &mut rng);
        fixture.serve(&[base_objects.as_slice(), &generated].concat())?;
        let fleet = translated(&fixture, &mut engine)?;
        let resources = Resources::of_fleet(&fleet)?;
        for _ in 0..REQUESTS {
            let request = random::request(&mut rng);
            let explanation = explain::explain(&resources, &to_explain(&request)?);
            let kinds = controller_agrees(&fixture, &fleet, &request, &explanation)
                .and_then(|()| proxy_agrees(&fixture, &request, &explanation))
                .with_context(|| {
                    format!("seed {seed}: {}\n{request:?}\n{explanation:?}", serde_json::json!(generated))
                })?;
            for kind in kinds.into_iter() {
                *seen.entry(kind).or_default() += 1;
            }
        }
    }
    eprintln!("{seeds} seeds, {REQUESTS} requests each: {seen:?}");
    let missing: Vec<_> = KINDS.iter().filter(|kind| !seen.contains_key(**kind)).collect();
    ensure!(missing.is_empty(), "no request covered {missing:?}");
    Ok(())
}

/// `engine` has seen the same earlier objects as the controller, so it has the same owner table.
fn translated(fixture: &IngressFixture, engine: &mut Engine) -> Result<FleetConfig> {
    let mut changes: Vec<_> = engine.cluster().iter().map(|object| Change::Delete(object.reference())).collect();
    let mut dir = manifests::read(&fixture.path("manifests"))?;
    for object in dir.objects() {
        changes.push(Change::Put(Arc::clone(object)));
    }
    engine.apply(changes);
    let findings = dir.take_findings();
    ensure!(findings.iter().all(|(_, findings)| findings.is_empty()), "an API server would refuse: {findings:?}");
    translate::translate(engine.cluster()).fleets.into_values().next().context("no fleet")
}

fn to_explain(request: &Request) -> Result<explain::Request> {
    let headers = request.headers.iter().map(|(name, value)| Ok((name.parse()?, value.parse()?)));
    Ok(explain::Request {
        peer: request.from.into(),
        tls: request.sni.is_some(),
        raw: None,
        method: request.method.clone(),
        authority: request.host.clone(),
        target: request.target.clone(),
        headers: headers.collect::<Result<_>>()?,
    })
}

/// Checks that the controller's excerpt gives the same explanation and contains no secret.
fn controller_agrees(
    fixture: &IngressFixture,
    fleet: &FleetConfig,
    request: &Request,
    explanation: &Explanation,
) -> Result<()> {
    let path = format!("/v1/hosts/{}", request.host.split(':').next().unwrap_or_default());
    let response = fixture.runtime.block_on(Controller::at(Target::Up(fixture.path("state"))).get(&path))?;
    for secret in fleet.secrets.keys().map(|digest| &*digest.0).chain([TOKEN, "PRIVATE KEY", "{SHA}"]) {
        ensure!(!response.text().contains(secret), "the controller gives {secret} away: {}", response.text());
    }
    let excerpts: Excerpts = response.read()?;
    let theirs = explain::explain(&Resources::of_excerpt(&excerpts.fleets[0])?, &to_explain(request)?);
    ensure!(theirs == *explanation, "from the controller it is {theirs:?}");
    Ok(())
}

/// Checks the explanation against the proxy and returns the outcomes covered.
fn proxy_agrees(fixture: &IngressFixture, request: &Request, explanation: &Explanation) -> Result<Vec<String>> {
    let unmet =
        explanation.conditions.iter().find(|condition| !condition.any_of.iter().any(|need| has(request, *need)));
    let wanted = unmet
        .map_or(explanation.outcomes.iter().map(|branch| &branch.outcome).collect(), |unmet| vec![&unmet.otherwise]);
    // With TLS passthrough, the pod would verify the client certificate itself.
    let certificate = request.certificate.clone().filter(|_| !matches!(wanted[..], [Outcome::Stream { .. }]));
    let reply = fixture.send(&Request { certificate, ..request.clone() });
    let outcome = wanted.iter().find(|outcome| is(fixture, outcome, reply.as_ref().ok())).with_context(|| {
        let got: Vec<_> = fixture.pods.reached().iter().map(|pod| fixture.pods.got(pod)).collect();
        format!("it should be one of {wanted:?}, and is {reply:?}; the pods got {got:?}")
    })?;
    if let Ok(reply) = &reply {
        let named = explanation
            .steps
            .iter()
            .find(|step| step.stage == Stage::Tls)
            .map(|step| step.name.replace("passthrough", "pod"));
        ensure!(reply.fields.get("@certificate") == named, "the certificate should be {named:?}: {reply:?}");
    }
    let mut kinds = kinds(outcome, request, explanation);
    kinds.extend((wanted.len() > 1).then(|| "by chance".to_owned()));
    kinds.extend(explanation.steps.iter().map(|step| format!("{:?}", step.stage)));
    kinds.extend(explanation.conditions.iter().flat_map(|condition| &condition.any_of).map(|need| format!("{need:?}")));
    Ok(kinds)
}

fn has(request: &Request, need: Need) -> bool {
    let certificate = request.certificate.as_deref();
    match need {
        Need::Certificate => matches!(certificate, Some("admin" | "bob")),
        Need::NoCertificate => certificate.is_none(),
        Need::Subject => certificate == Some("admin"),
        Need::WithinLimits | Need::NoMatchingRule => true,
        Need::Password => request.headers.iter().any(|(_, value)| value == CREDENTIALS),
        Need::Token | Need::Session => false,
        Need::Approval => request.headers.iter().all(|(name, _)| name != "tell-auth"),
    }
}

/// Returns whether the last request had this outcome.
fn is(fixture: &IngressFixture, outcome: &Outcome, reply: Option<&Reply>) -> bool {
    let backends: Vec<_> = fixture.pods.reached().into_iter().filter(|pod| pod != "auth" && pod != "mirror").collect();
    let is_among = |endpoints: &[String], pod| {
        endpoints.iter().any(|it| it.starts_with(&format!("{}:", fixture.pods.address(pod))))
    };
    match (outcome, reply, &backends[..]) {
        (Outcome::Closed { .. }, None, []) => true,
        (Outcome::Response { status, .. }, Some(reply), []) => reply.status == *status,
        (Outcome::Redirect { status, location }, Some(reply), []) => {
            reply.status == *status && reply.fields.get("location").as_ref() == Some(location)
        }
        (Outcome::Stream { endpoints, .. }, Some(_), [pod]) => is_among(endpoints, pod),
        (Outcome::Forward { endpoints, host, target, .. }, Some(reply), [pod]) => {
            let got = &fixture.pods.got(pod)[0];
            let is_as_said = got.get("host").as_ref() == Some(host) && got.get("@target").as_ref() == Some(target);
            reply.status == 200 && is_among(endpoints, pod) && is_as_said
        }
        _ => false,
    }
}

fn kinds(outcome: &Outcome, request: &Request, explanation: &Explanation) -> Vec<String> {
    match outcome {
        Outcome::Response { status: 413, why, .. } if why.contains("authorization") => {
            vec!["413 before authorization".to_owned()]
        }
        Outcome::Response { status, .. } | Outcome::Redirect { status, .. } => vec![status.to_string()],
        Outcome::Closed { .. } => vec!["closed".to_owned()],
        Outcome::Stream { .. } => vec!["passed through".to_owned()],
        Outcome::Forward { pool, host, target, .. } => {
            let role =
                explanation.steps.iter().find(|step| step.name == *pool).map(|step| format!("to {:?}", step.stage));
            let target = (*target != request.target).then(|| "another target".to_owned());
            [role, target, (*host != request.host).then(|| "another Host".to_owned())].into_iter().flatten().collect()
        }
    }
}
