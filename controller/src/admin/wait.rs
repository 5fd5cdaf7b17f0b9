//! Implements `POST /v1/wait`, which returns once every agent has ACKed or NACKed the source's current state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use push::Version;
use push::rejection::CRASHED;
use status::{Event, EventType, Lagging, ObjectStatus, WaitAnswer, WaitRequest};
use tokio::time::Instant;
use translate::{FleetName, ObjectId};

use crate::fleets::Target;
use crate::pipeline::{Scan, WorkerHandle};
use crate::report::{Agent, Refusal, Report, StatusView, TROUBLES};

/// The maximum timeout in milliseconds.
const LONGEST_MS: u64 = 3_600_000;
/// Checks take at most 1/N of the time, because each of thousands of ACKs triggers one.
const SHARE: u32 = 20;

/// Why this replica cannot complete a wait.
#[derive(Clone, Debug)]
pub(super) enum Unanswered {
    /// The mass-deletion guard paused updates for this reason.
    Held(String),
    /// The agents are connected to another replica.
    NotLeading,
    /// The process is shutting down.
    Stopping,
}

/// Rescans the source, then rechecks the agents on every report change until they are done or the timeout expires.
pub(super) async fn wait(
    status: &StatusView,
    worker: &WorkerHandle,
    request: &WaitRequest,
) -> Result<WaitAnswer, Unanswered> {
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.min(LONGEST_MS));
    let mut changed = status.report.subscribe();
    let scan = tokio::select! {
        biased;
        () = async { while status.report.read(Report::leads) && changed.changed().await.is_ok() {} } => return Err(Unanswered::NotLeading),
        scan = tokio::time::timeout_at(deadline, worker.rescan()) => scan,
    };
    // Wait for all fleets regardless of filters: a fleet that an object just left may still serve it.
    let targets = match scan {
        Ok(Ok(Scan::Published(targets))) => targets,
        Ok(Ok(Scan::Held(why))) => return Err(Unanswered::Held(why)),
        Ok(Err(_)) => return Err(Unanswered::Stopping),
        Err(_) => {
            let lagging =
                vec![Lagging { agent: "controller".to_owned(), why: "the source is still being read".to_owned() }];
            return Ok(WaitAnswer { lagging, ..WaitAnswer::default() });
        }
    };
    let serving = aside(status, request, serving).await?;
    loop {
        changed.mark_unchanged();
        let began = Instant::now();
        let answer = status.report.read(|report| {
            report.leads().then(|| of_agents(report, &targets, &serving, request, status.report.now_us()))
        });
        let answer = answer.ok_or(Unanswered::NotLeading)?;
        if answer.live || began >= deadline {
            return aside(status, request, |status, request| with_objects(answer, status, request)).await;
        }
        let rest = began.elapsed() * SHARE;
        if rest > Duration::from_millis(1) {
            tokio::time::sleep_until(deadline.min(began + rest)).await;
        }
        if let Ok(Err(_)) = tokio::time::timeout_at(deadline, changed.changed()).await {
            return Err(Unanswered::Stopping);
        }
    }
}

/// Runs a scan of all objects on the blocking pool, so that it cannot delay sessions.
async fn aside<T: Send + 'static>(
    status: &StatusView,
    request: &WaitRequest,
    work: impl FnOnce(&StatusView, &WaitRequest) -> T + Send + 'static,
) -> Result<T, Unanswered> {
    let (status, request) = (status.clone(), request.clone());
    tokio::task::spawn_blocking(move || work(&status, &request)).await.map_err(|_| Unanswered::Stopping)
}

fn is_asked(request: &WaitRequest, object: &ObjectId) -> bool {
    request.namespace.as_deref().is_none_or(|namespace| *namespace == *object.key().namespace)
        && (request.kinds.is_empty() || request.kinds.iter().any(|kind| kind == object.kind()))
}

/// Returns the fleets that should serve the selected objects.
fn serving(status: &StatusView, request: &WaitRequest) -> BTreeSet<FleetName> {
    let declared = Arc::clone(&status.fleets.declared().borrow());
    let fleets = status.objects(|report, object| {
        // A ProxyFleet that no class references serves nothing.
        let is_wanted =
            |fleet: &&FleetName| object.kind() != "ProxyFleet" || declared.get(fleet).is_some_and(|it| it.consented);
        report
            .fleets_of(object)
            .iter()
            .filter(|_| is_asked(request, object))
            .filter(is_wanted)
            .cloned()
            .collect::<Vec<_>>()
    });
    fleets.flatten().collect()
}

/// Lists the agents that have not reached their fleet's target.
fn of_agents(
    report: &Report,
    targets: &[Target],
    serving: &BTreeSet<FleetName>,
    request: &WaitRequest,
    now_us: u64,
) -> WaitAnswer {
    let mut answer = WaitAnswer::default();
    let mut unseen: BTreeSet<&String> = request.agents.iter().collect();
    let mut asked = 0;
    for target in targets {
        let Some(fleet) = report.fleets().get(&target.fleet) else { continue };
        answer.generations.insert(target.fleet.to_string(), target.version.generation);
        let before = asked;
        for (name, agent) in &fleet.agents {
            if unseen.remove(name) || request.agents.is_empty() && agent.is_awaited() {
                asked += 1;
                let lack =
                    agent.out_of_touch(now_us).map(str::to_owned).or_else(|| lacks(agent, target, fleet.version));
                answer.lagging.extend(lack.map(|why| Lagging { agent: name.clone(), why }));
            } else if request.agents.is_empty() {
                answer.left_out.push(name.clone());
            }
        }
        if asked == before && request.agents.is_empty() && serving.contains(&target.fleet) {
            answer.lagging.push(Lagging { agent: target.fleet.to_string(), why: "the fleet has no proxy".to_owned() });
        }
    }
    let missing = request.replicas.saturating_sub(asked + unseen.len());
    answer
        .lagging
        .extend(unseen.into_iter().map(|name| Lagging { agent: name.clone(), why: "it never connected".to_owned() }));
    if missing > 0 {
        let why = format!("{missing} of {} agents never connected", request.replicas);
        answer.lagging.push(Lagging { agent: "(unknown)".to_owned(), why });
    }
    WaitAnswer { live: answer.lagging.is_empty(), ..answer }
}

/// Adds the objects that waiting cannot make live.
fn with_objects(mut answer: WaitAnswer, status: &StatusView, request: &WaitRequest) -> WaitAnswer {
    let verdicts = status.report.read(Report::has_verdicts);
    let looks = status.objects(|report, object| {
        if !is_asked(request, object) || !report.is_ours(object) {
            return;
        }
        answer.objects += 1;
        if report.is_unserved(object, &status.fleets, verdicts) {
            answer.unserved += 1;
            if answer.troubles.len() < TROUBLES {
                answer.troubles.push(report.object_status(object, &status.fleets, status.report.now_us()));
            }
        }
    });
    looks.for_each(drop);
    // Either may affect the selected objects.
    let others: Vec<_> = status.report.read(|report| report.unreadable_files().chain(refusing(report)).collect());
    answer.objects += others.len();
    answer.unserved += others.len();
    answer.troubles.extend(others);
    answer.troubles.truncate(TROUBLES);
    answer
}

/// Returns the fleets in which an agent rejected a generation. It may still serve deleted objects, which have no
/// status.
fn refusing(report: &Report) -> impl Iterator<Item = ObjectStatus> {
    report.fleets().iter().filter_map(|(fleet_name, fleet)| {
        let mut connected = fleet.agents.iter().filter(|(_, agent)| agent.connected);
        let (name, refusal) = connected.find_map(|(name, agent)| Some((name, agent.refused.as_ref()?)))?;
        let message = format!("{name} refused generation {}: {}", refusal.version.generation, refusal.message);
        let events = vec![Event { kind: EventType::Warning, reason: "NotLive".to_owned(), message }];
        Some(ObjectStatus { reference: format!("ProxyFleet/{fleet_name}"), events, ..ObjectStatus::default() })
    })
}

/// Returns why a responsive agent has not reached `target`. `published` is the fleet's current version.
fn lacks(agent: &Agent, target: &Target, published: Version) -> Option<String> {
    // After a crash the resource is quarantined in a newer generation, so keep waiting for that one.
    let is_mended = |refusal: &Refusal| refusal.code == CRASHED && refusal.version < published;
    let refused_for_good = agent
        .refused
        .as_ref()
        .is_some_and(|refusal| !refusal.transient && refusal.version >= target.version && !is_mended(refusal));
    let applied = agent.applied.unwrap_or_default();
    if applied < target.version && !refused_for_good {
        let refusal = agent.refused.as_ref().map_or(String::new(), |r| format!(" (refused: {})", r.message));
        return Some(format!("it runs {applied} of {}{refusal}", target.version));
    }
    if agent.member_version < target.member_version {
        return Some("it does not have every member set yet".to_owned());
    }
    agent.closed_listener().map(|entry| format!("{} is not open: {}", entry.resource, entry.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target() -> Target {
        Target { fleet: FleetName::new("scalws", "default"), version: Version::new(3, 7), member_version: 4 }
    }

    fn live() -> Agent {
        Agent { connected: true, applied: Some(Version::new(3, 7)), member_version: 4, ..Agent::default() }
    }

    #[test]
    fn an_agent_with_the_target_or_later_lacks_nothing() {
        assert_eq!(lacks(&live(), &target(), Version::new(3, 7)), None);
        assert_eq!(lacks(&Agent { applied: Some(Version::new(4, 1)), ..live() }, &target(), Version::new(3, 7)), None);
    }

    #[test]
    fn each_missing_part_is_named() {
        let cases: [(Agent, &str); 3] = [
            (Agent { applied: Some(Version::new(3, 6)), ..live() }, "it runs 3.6 of 3.7"),
            (Agent { applied: Some(Version::new(2, 9)), ..live() }, "it runs 2.9 of 3.7"),
            (Agent { member_version: 3, ..live() }, "member set"),
        ];
        for (agent, expected) in cases {
            let why = lacks(&agent, &target(), Version::new(3, 7)).unwrap();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn a_refusal_for_good_ends_the_wait_and_a_transient_one_does_not() {
        let refusal = |transient| Refusal {
            version: Version::new(3, 7),
            code: "broken".to_owned(),
            message: "broken tree".to_owned(),
            transient,
        };
        let agent = Agent { applied: Some(Version::new(3, 6)), refused: Some(refusal(false)), ..live() };
        assert_eq!(lacks(&agent, &target(), Version::new(3, 7)), None);
        let agent = Agent { refused: Some(refusal(true)), ..agent };
        assert!(lacks(&agent, &target(), Version::new(3, 7)).unwrap().contains("broken tree"));
    }

    #[test]
    fn what_killed_a_proxy_is_waited_for_until_it_is_taken_out() {
        let refusal = Refusal {
            version: Version::new(3, 7),
            code: CRASHED.to_owned(),
            message: "it died".to_owned(),
            transient: false,
        };
        let agent = Agent { applied: Some(Version::new(3, 6)), refused: Some(refusal), ..live() };
        assert!(lacks(&agent, &target(), Version::new(3, 8)).unwrap().contains("it died"));
        assert_eq!(lacks(&agent, &target(), Version::new(3, 7)), None, "nothing better is on its way");
        let agent = Agent { applied: Some(Version::new(3, 8)), ..agent };
        assert_eq!(lacks(&agent, &target(), Version::new(3, 8)), None);
    }

    #[test]
    fn a_taken_port_is_waited_for_and_an_unsupported_listener_is_not() {
        let entry = |code: &str| proxy_api::admin::NotLive {
            resource: "listener/tcp/80".to_owned(),
            code: code.to_owned(),
            message: "m".to_owned(),
        };
        let with = |code: &str| Agent { not_live: [("listener/tcp/80".to_owned(), entry(code))].into(), ..live() };
        assert!(lacks(&with("port_taken"), &target(), Version::new(3, 7)).unwrap().contains("not open"));
        assert_eq!(lacks(&with("unsupported"), &target(), Version::new(3, 7)), None);
    }
}
