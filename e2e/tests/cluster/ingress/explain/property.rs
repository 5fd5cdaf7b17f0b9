//! Over random worlds and requests, what is explained is what `scalwsd` does, from a folder as from the controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use scalwsctl::client::{Controller, Target};
use scalwsctl::explain::{self, Explanation, Need, Outcome, Resources, Stage};
use status::Excerpts;
use testkit::Rng;
use translate::{Change, FleetConfig, Settings, World};

use super::random::{self, CREDENTIALS, TOKEN};
use crate::ingress::scene::Scene;
use crate::ingress::scene::client::{Reply, Request};

/// `SCALWS_EXPLAIN_WORLDS` asks for more.
const WORLDS: u64 = 100;
const REQUESTS: usize = 25;
/// What must have happened for the comparison to mean something.
const KINDS: [&str; 27] = [
    "204",
    "301",
    "302",
    "308",
    "400",
    "401",
    "403",
    "404",
    "413",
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
fn explain_says_what_the_proxy_does() -> Result<()> {
    let Some(scene) = Scene::start("explain against the proxy")? else { return Ok(()) };
    let worlds = std::env::var("SCALWS_EXPLAIN_WORLDS").map_or(Ok(WORLDS), |count| count.parse())?;
    let (ground, mut seen) = (random::ground(&scene)?, BTreeMap::<String, usize>::new());
    for seed in 0..worlds {
        let mut rng = Rng::new(seed);
        let world = random::world(&scene, &mut rng);
        scene.serve(&[ground.as_slice(), &world].concat())?;
        let fleet = translated(&scene)?;
        let resources = Resources::of_fleet(&fleet)?;
        for _ in 0..REQUESTS {
            let request = random::request(&mut rng);
            let said = explain::explain(&resources, &asked(&request)?);
            let kinds = controller_agrees(&scene, &fleet, &request, &said)
                .and_then(|()| proxy_agrees(&scene, &request, &said))
                .with_context(|| format!("world {seed}: {}\n{request:?}\n{said:?}", serde_json::json!(world)))?;
            kinds.into_iter().for_each(|kind| *seen.entry(kind).or_default() += 1);
        }
    }
    eprintln!("{worlds} worlds, {REQUESTS} requests to each: {seen:?}");
    let missing: Vec<_> = KINDS.iter().filter(|kind| !seen.contains_key(**kind)).collect();
    ensure!(missing.is_empty(), "no request came to {missing:?}");
    Ok(())
}

fn translated(scene: &Scene) -> Result<FleetConfig> {
    let mut world = World::new(Settings::local(80, 443));
    let mut folder = manifests::read(&scene.path("manifests"))?;
    for object in folder.objects() {
        world.apply(&Change::Put(Arc::clone(object)));
    }
    let findings = folder.take_findings();
    ensure!(findings.iter().all(|(_, findings)| findings.is_empty()), "an API server would refuse: {findings:?}");
    translate::translate(&world).fleets.into_values().next().context("no fleet")
}

fn asked(request: &Request) -> Result<explain::Request> {
    let headers = request.headers.iter().map(|(name, value)| Ok((name.parse()?, value.parse()?)));
    Ok(explain::Request {
        peer: request.from.into(),
        tls: request.sni.is_some(),
        method: request.method.clone(),
        authority: request.host.clone(),
        target: request.target.clone(),
        headers: headers.collect::<Result<_>>()?,
    })
}

/// The little that the controller gives is enough, and has no secret in it.
fn controller_agrees(scene: &Scene, fleet: &FleetConfig, request: &Request, said: &Explanation) -> Result<()> {
    let path = format!("/v1/hosts/{}", request.host.split(':').next().unwrap_or_default());
    let answer = scene.runtime.block_on(Controller::at(Target::Up(scene.path("state"))).get(&path))?;
    for secret in fleet.secrets.keys().map(|digest| &*digest.0).chain([TOKEN, "PRIVATE KEY", "{SHA}"]) {
        ensure!(!answer.text().contains(secret), "the controller gives {secret} away: {}", answer.text());
    }
    let excerpts: Excerpts = answer.read()?;
    let theirs = explain::explain(&Resources::of_excerpt(&excerpts.fleets[0])?, &asked(request)?);
    ensure!(theirs == *said, "from the controller it is {theirs:?}");
    Ok(())
}

/// Gives the kinds of things that happened.
fn proxy_agrees(scene: &Scene, request: &Request, said: &Explanation) -> Result<Vec<String>> {
    let unmet = said.conditions.iter().find(|condition| !condition.any_of.iter().any(|need| has(request, *need)));
    let wanted =
        unmet.map_or(said.outcomes.iter().map(|branch| &branch.outcome).collect(), |unmet| vec![&unmet.otherwise]);
    // A pod that ends TLS itself has a mind of its own about client certificates.
    let certificate = request.certificate.clone().filter(|_| !matches!(wanted[..], [Outcome::Stream { .. }]));
    let reply = scene.ask(&Request { certificate, ..request.clone() });
    let outcome = wanted.iter().find(|outcome| is(scene, outcome, reply.as_ref().ok())).with_context(|| {
        let got: Vec<_> = scene.pods.reached().iter().map(|pod| scene.pods.got(pod)).collect();
        format!("it should be one of {wanted:?}, and is {reply:?}; the pods got {got:?}")
    })?;
    if let Ok(reply) = &reply {
        let named =
            said.steps.iter().find(|step| step.stage == Stage::Tls).map(|step| step.name.replace("passthrough", "pod"));
        ensure!(reply.fields.get("@certificate") == named, "the certificate should be {named:?}: {reply:?}");
    }
    let mut kinds = kinds(outcome, request, said);
    kinds.extend((wanted.len() > 1).then(|| "by chance".to_owned()));
    kinds.extend(said.steps.iter().map(|step| format!("{:?}", step.stage)));
    kinds.extend(said.conditions.iter().flat_map(|condition| &condition.any_of).map(|need| format!("{need:?}")));
    Ok(kinds)
}

fn has(request: &Request, need: Need) -> bool {
    let certificate = request.certificate.as_deref();
    match need {
        Need::Certificate => matches!(certificate, Some("admin" | "bob")),
        Need::NoCertificate => certificate.is_none(),
        Need::Subject => certificate == Some("admin"),
        Need::WithinLimits => true,
        Need::Password => request.headers.iter().any(|(_, value)| value == CREDENTIALS),
        Need::Approval => request.headers.iter().all(|(name, _)| name != "tell-auth"),
    }
}

/// Whether this is what came of the last request.
fn is(scene: &Scene, outcome: &Outcome, reply: Option<&Reply>) -> bool {
    let backends: Vec<_> = scene.pods.reached().into_iter().filter(|pod| pod != "auth" && pod != "mirror").collect();
    let is_among =
        |endpoints: &[String], pod| endpoints.iter().any(|it| it.starts_with(&format!("{}:", scene.pods.address(pod))));
    match (outcome, reply, &backends[..]) {
        (Outcome::Closed { .. }, None, []) => true,
        (Outcome::Answer { status, .. }, Some(reply), []) => reply.status == *status,
        (Outcome::Redirect { status, location }, Some(reply), []) => {
            reply.status == *status && reply.fields.get("location").as_ref() == Some(location)
        }
        (Outcome::Stream { endpoints, .. }, Some(_), [pod]) => is_among(endpoints, pod),
        (Outcome::Forward { endpoints, host, target, .. }, Some(reply), [pod]) => {
            let got = &scene.pods.got(pod)[0];
            let is_as_said = got.get("host").as_ref() == Some(host) && got.get("@target").as_ref() == Some(target);
            reply.status == 200 && is_among(endpoints, pod) && is_as_said
        }
        _ => false,
    }
}

fn kinds(outcome: &Outcome, request: &Request, said: &Explanation) -> Vec<String> {
    match outcome {
        Outcome::Answer { status, .. } | Outcome::Redirect { status, .. } => vec![status.to_string()],
        Outcome::Closed { .. } => vec!["closed".to_owned()],
        Outcome::Stream { .. } => vec!["passed through".to_owned()],
        Outcome::Forward { pool, host, target, .. } => {
            let role = said.steps.iter().find(|step| step.name == *pool).map(|step| format!("to {:?}", step.stage));
            let target = (*target != request.target).then(|| "another target".to_owned());
            [role, target, (*host != request.host).then(|| "another Host".to_owned())].into_iter().flatten().collect()
        }
    }
}
