//! After random edits and faults, whatever `status`, `why` and `wait` report as live is checked with real requests.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow, ensure};
use status::{Document, Served, WaitResponse, Why};
use testkit::{Rng, scaled, until};

use crate::status_accuracy::apps::{self, APPS, App, HOSTS, NAMESPACES, PATHS};
use crate::status_accuracy::fixture::{FAULTS, Fault, FleetFixture, PROXIES, TIMEOUT};

/// A command's report that an app is live on a proxy.
type Claim<'a> = (&'static str, &'a App, String);

fn claims<'a>(
    fixture: &FleetFixture,
    apps: &'a [App],
    namespace: Option<&str>,
    timeout: &str,
) -> Result<Vec<Claim<'a>>> {
    let scope = namespace.map_or("--all-namespaces".to_owned(), |namespace| format!("--namespace={namespace}"));
    let mut waited = WaitResponse::default();
    // `status` and `why` use the cached state, which `wait` refreshes.
    until(TIMEOUT, "the controller has read the edits", || {
        waited = fixture.scalwsctl_json(&["wait", &scope, "--timeout", timeout])?;
        Ok(!waited.generations.is_empty())
    })?;
    let document: Document = fixture.scalwsctl_json(&["status"])?;
    let all_but = |others: &[String]| -> Vec<String> {
        fixture.proxies.iter().map(|proxy| proxy.name.clone()).filter(|name| !others.contains(name)).collect()
    };
    let apps: Vec<&App> = apps.iter().filter(|app| app.exists).collect();
    let mut claims = Vec::new();
    for (&app, why) in apps.iter().zip(why_of_each(fixture, &apps)?) {
        let mut says = |who, proxies: Vec<String>| claims.extend(proxies.into_iter().map(|proxy| (who, app, proxy)));
        let is_asked = namespace.is_none_or(|namespace| namespace == app.namespace());
        if waited.live && is_asked && waited.troubles.iter().all(|object| object.reference != app.reference()) {
            says("wait", all_but(&waited.left_out));
        }
        let object = document
            .objects
            .iter()
            .find(|object| object.reference == app.reference())
            .context("an Ingress has no status")?;
        if let (Some(Served::Full), Some(liveness)) = (object.served, &object.liveness) {
            says("status", all_but(&liveness.lagging));
        }
        if why.live {
            says("why", all_but(&[]));
        } else if why.object.served == Some(Served::Full) {
            says("why", why.agents.into_iter().filter(|at| at.live).map(|at| at.agent).collect());
        }
    }
    Ok(claims)
}

/// Runs the commands at the same time, because each one waits for the next collection of failures.
fn why_of_each(fixture: &FleetFixture, apps: &[&App]) -> Result<Vec<Why>> {
    std::thread::scope(|scope| {
        let spawn = |reference: String| scope.spawn(move || fixture.scalwsctl_json(&["why", &reference]));
        let threads: Vec<_> = apps.iter().map(|app| spawn(app.reference())).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?).collect()
    })
}

/// Returns whether exactly the app's current routes lead to its endpoint.
fn is_served(app: &App, targets: &[(&str, &str)], responses: &[String]) -> bool {
    targets.iter().zip(responses).all(|((host, path), returned)| {
        if app.hosts.contains(host) && app.path == *path {
            *returned == app.endpoint()
        } else {
            !app.addresses().contains(returned)
        }
    })
}

#[derive(Debug, Default)]
struct Counts {
    true_claims: BTreeMap<&'static str, usize>,
    /// How often a proxy lagged behind others, which is when a false report is possible.
    stale: usize,
}

fn compare(
    fixture: &FleetFixture,
    apps: &[App],
    claims: &[Claim<'_>],
    faults: &BTreeMap<usize, Fault>,
    counts: &mut Counts,
) -> Result<()> {
    let targets: Vec<_> = HOSTS.iter().flat_map(|host| PATHS.map(|path| (*host, path))).collect();
    for (number, proxy) in fixture.proxies.iter().enumerate() {
        let responses = match faults.get(&number) {
            Some(Fault::ProxyStopped) => vec![String::new(); targets.len()],
            _ => fixture.requests(proxy, &targets)?,
        };
        for (who, app, name) in claims.iter().filter(|(.., name)| *name == proxy.name) {
            ensure!(
                is_served(app, &targets, &responses),
                "{who} reports {app:?} as live on {name}, which routes {targets:?} to {responses:?}"
            );
            *counts.true_claims.entry(who).or_default() += 1;
        }
        let live_somewhere =
            apps.iter().filter(|app| claims.iter().any(|(_, claimed, _)| claimed.reference() == app.reference()));
        counts.stale += live_somewhere.filter(|app| !is_served(app, &targets, &responses)).count();
    }
    Ok(())
}

pub(crate) fn are_true(fixture: &mut FleetFixture) -> Result<()> {
    let seed = std::env::var("SEED").map_or(Ok(1), |text| text.parse()).context("SEED")?;
    let (mut rng, rounds) = (Rng::new(seed), scaled(12, 240));
    let mut apps: Vec<App> = (0..APPS).map(App::new).collect();
    let (mut faults, mut counts) = (BTreeMap::<usize, Fault>::new(), Counts::default());
    for round in 0..rounds {
        let (number, fault) = (rng.index(PROXIES), *rng.pick(&FAULTS));
        if round % 6 == 5 {
            std::mem::take(&mut faults)
                .into_iter()
                .try_for_each(|(number, fault)| fixture.proxies[number].set_fault(fault, false))?;
        } else if let std::collections::btree_map::Entry::Vacant(free) = faults.entry(number) {
            let proxy = &fixture.proxies[number];
            proxy.set_fault(*free.insert(fault), true)?;
            match fault {
                Fault::Refusing => apps::rotate(&fixture.plane)?,
                // This fault breaks routes that were live, and is undetectable until the agent's next probe.
                Fault::ProxyStopped => until(TIMEOUT, "a proxy that hangs is noticed", || {
                    let why: Why = fixture.scalwsctl_json(&["why", apps::SECURE])?;
                    Ok(why.agents.iter().any(|at| at.agent == proxy.name && at.why.contains("scalwsd")))
                })?,
                Fault::Blackholed | Fault::AgentStopped => {}
            }
        }
        for _ in 0..=rng.below(2) {
            let app = &mut apps[rng.index(APPS)];
            app.change(&mut rng);
            app.write(&fixture.plane)?;
        }
        if round % 12 == 8 {
            fixture.fail_over()?;
        }
        let namespace = rng.one_in(3).then(|| *rng.pick(&NAMESPACES));
        let claims = claims(fixture, &apps, namespace, if faults.is_empty() { "120s" } else { "300ms" })?;
        compare(fixture, &apps, &claims, &faults, &mut counts)
            .with_context(|| format!("SEED={seed}, round {round}, {faults:?}"))?;
    }
    eprintln!("{rounds} rounds, no false claim: {counts:?}");
    ensure!(
        counts.true_claims.len() == 3 && counts.stale > 0,
        "the run must cover all three commands and a stale proxy: {counts:?}"
    );
    Ok(())
}
