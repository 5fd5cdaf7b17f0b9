//! Implements `POST /v1/wait`, which returns once every agent has ACKed or NACKed the source's current state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use push::Version;
use push::rejection::CRASHED;
use status::{Event, Lagging, NotLiveReason, ObjectStatus, Paused, RolloutState, WaitRequest, WaitResponse};
use tokio::time::Instant;
use translate::{FleetName, NamespacedName, ObjectId, ObjectKind, Severity};

use crate::fleets::{Fleets, Target};
use crate::pipeline::{Scan, WorkerHandle};
use crate::report::{Agent, MAX_LISTED, Rejection, Report, StatusView};

/// The maximum timeout in milliseconds.
const MAX_TIMEOUT_MS: u64 = 3_600_000;
/// Checks take at most 1/N of the time, because each of thousands of ACKs triggers one.
const IDLE_FACTOR: u32 = 20;
/// How often to check for certificates.
const CERTIFICATE_INTERVAL: Duration = Duration::from_millis(250);

/// Why an object has no status, without telling what exists in other namespaces.
pub(super) const NOT_OURS: &str = "its class or parent does not exist or belongs to another controller; check `spec.ingressClassName`, or the name and namespace in `spec.parentRefs`";

/// Why this replica cannot complete a wait.
#[derive(Clone, Debug)]
pub(super) enum WaitError {
    /// The mass-deletion guard paused updates for this reason.
    Paused(String),
    /// The agents are connected to another replica.
    NotLeading,
    /// A strict wait cannot tell whether all proxies of this fleet are connected.
    UnknownProxies(FleetName),
    /// The process is shutting down.
    Stopping,
}

/// Rescans the source, then rechecks the agents on every report change until they are done or the timeout expires.
///
/// A tenant waits only for the fleets that concern its namespace, so that no other tenant can hold it up.
pub(super) async fn wait(
    status: &StatusView,
    worker: &WorkerHandle,
    request: &WaitRequest,
    is_tenant: bool,
) -> Result<WaitResponse, WaitError> {
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.min(MAX_TIMEOUT_MS));
    let mut changed = status.report.subscribe();
    if request.certificates {
        let lagging = missing_certificates(status, worker, request, deadline).await;
        if !lagging.is_empty() {
            return Ok(WaitResponse { lagging, ..WaitResponse::default() });
        }
    }
    let scan = tokio::select! {
        biased;
        () = async { while status.report.read(Report::leads) && changed.changed().await.is_ok() {} } => return Err(WaitError::NotLeading),
        scan = tokio::time::timeout_at(deadline, worker.rescan()) => scan,
    };
    // Wait for all fleets regardless of filters: a fleet that an object just left may still serve it.
    let mut targets = match scan {
        Ok(Ok(Scan::Published(targets))) => targets,
        Ok(Ok(Scan::Paused(why))) => return Err(WaitError::Paused(why)),
        Ok(Err(_)) => return Err(WaitError::Stopping),
        Err(_) => {
            let why = "the source is still being read".to_owned();
            let lagging = vec![Lagging { agent: "controller".to_owned(), why, reason: None }];
            return Ok(WaitResponse { lagging, ..WaitResponse::default() });
        }
    };
    let mut has_waited_for_rollout = false;
    while let Some(lagging) =
        status.report.read(|report| rollouts(report, request, RolloutState::is_progressing).next())
    {
        if !status.report.read(Report::leads) {
            return Err(WaitError::NotLeading);
        }
        if tokio::time::timeout_at(deadline, changed.changed()).await.is_err() {
            return Ok(WaitResponse { lagging: vec![lagging], ..WaitResponse::default() });
        }
        // The result of the rollout is a newer version.
        has_waited_for_rollout = true;
    }
    if has_waited_for_rollout {
        targets = status.fleets.targets();
    }
    let serving = scan_objects(status, request, serving).await?;
    if is_tenant && let Some(namespace) = &request.namespace {
        let behind = status.report.read(|report| report.fleets_behind(namespace));
        targets.retain(|target| serving.contains(&target.fleet) || behind.contains(&target.fleet));
    }
    if request.strict
        && request.replicas == 0
        && request.agents.is_empty()
        && let Some(fleet) = status.report.read(|report| serving.iter().find(|fleet| report.lacks_expected_pods(fleet)))
    {
        return Err(WaitError::UnknownProxies(fleet.clone()));
    }
    loop {
        changed.mark_unchanged();
        let began = Instant::now();
        let response = status.report.read(|report| {
            let now_us = status.report.now_us();
            report.leads().then(|| check_agents(report, &status.fleets, &targets, &serving, request, now_us))
        });
        let response = response.ok_or(WaitError::NotLeading)?;
        if response.live || began >= deadline {
            return scan_objects(status, request, move |status, request| {
                with_objects(response, status, request, is_tenant)
            })
            .await;
        }
        let rest = began.elapsed() * IDLE_FACTOR;
        if rest > Duration::from_millis(1) {
            tokio::time::sleep_until(deadline.min(began + rest)).await;
        }
        if let Ok(Err(_)) = tokio::time::timeout_at(deadline, changed.changed()).await {
            return Err(WaitError::Stopping);
        }
    }
}

/// Waits until the selected hosts have valid certificates, and returns those that still lack one. The caller
/// reports whatever else ends the wait.
async fn missing_certificates(
    status: &StatusView,
    worker: &WorkerHandle,
    request: &WaitRequest,
    deadline: Instant,
) -> Vec<Lagging> {
    let mut is_current = matches!(tokio::time::timeout_at(deadline, worker.rescan()).await, Ok(Ok(Scan::Published(_))));
    while is_current {
        let began = Instant::now();
        let Ok(missing) = scan_objects(status, request, without_certificate).await else { break };
        is_current = status.report.read(Report::leads);
        if is_current && (missing.is_empty() || Instant::now() >= deadline) {
            return missing;
        }
        let rest = CERTIFICATE_INTERVAL.max(began.elapsed() * IDLE_FACTOR);
        tokio::time::sleep_until(deadline.min(Instant::now() + rest)).await;
    }
    Vec::new()
}

fn without_certificate(status: &StatusView, request: &WaitRequest) -> Vec<Lagging> {
    let of_acme: Vec<_> = status.report.read(|report| {
        report.acme().without_certificate(|object| is_selected(request, object)).take(MAX_LISTED).collect()
    });
    // A host that ACME covers has a finding too, which says less.
    if !of_acme.is_empty() {
        return of_acme;
    }
    let of_secrets = status.objects_in(request.namespace.as_deref(), |report, object| {
        if !is_selected(request, object) {
            return None;
        }
        let why =
            report.missing_certificate(object).or_else(|| report.certificate_out_of_date(object, &status.fleets))?;
        Some(Lagging { agent: object.to_string(), why, reason: None })
    });
    of_secrets.flatten().take(MAX_LISTED).collect()
}

/// Runs a scan of all objects on the blocking pool, so that it cannot delay sessions.
async fn scan_objects<T: Send + 'static>(
    status: &StatusView,
    request: &WaitRequest,
    work: impl FnOnce(&StatusView, &WaitRequest) -> T + Send + 'static,
) -> Result<T, WaitError> {
    let status = status.clone();
    let request = request.clone();
    tokio::task::spawn_blocking(move || work(&status, &request)).await.map_err(|_| WaitError::Stopping)
}

fn is_selected(request: &WaitRequest, object: &ObjectId) -> bool {
    request.namespace.as_deref().is_none_or(|namespace| *namespace == *object.key().namespace)
        && request.name.as_deref().is_none_or(|name| *name == *object.key().name)
        && (request.kinds.is_empty() || request.kinds.iter().any(|kind| *kind == object.kind()))
}

/// Returns the selected ProxyFleets whose rollout is in one of some states.
fn rollouts<'a>(
    report: &'a Report,
    request: &'a WaitRequest,
    is_wanted: fn(RolloutState) -> bool,
) -> impl Iterator<Item = Lagging> {
    report.rollouts().filter(move |(_, rollout)| is_wanted(rollout.state)).filter_map(|(name, rollout)| {
        let object = ObjectId::new(ObjectKind::ProxyFleet, NamespacedName::new(&name.namespace, &name.name));
        is_selected(request, &object).then(|| Lagging {
            agent: name.to_string(),
            why: rollout.message.clone(),
            reason: None,
        })
    })
}

/// Returns the fleets that should serve the selected objects.
fn serving(status: &StatusView, request: &WaitRequest) -> BTreeSet<FleetName> {
    let declared = Arc::clone(&status.fleets.declared().borrow());
    let fleets = status.objects_in(request.namespace.as_deref(), |report, object| {
        // A ProxyFleet that no class references serves nothing.
        let is_wanted = |fleet: &&FleetName| {
            object.kind() != ObjectKind::ProxyFleet || declared.get(fleet).is_some_and(|it| it.consented)
        };
        if !is_selected(request, object) {
            return Vec::new();
        }
        report.fleets_needed_by(object).into_iter().filter(is_wanted).cloned().collect::<Vec<_>>()
    });
    fleets.flatten().collect()
}

/// Lists the agents that have not reached their fleet's target.
fn check_agents(
    report: &Report,
    desired: &Fleets,
    targets: &[Target],
    serving: &BTreeSet<FleetName>,
    request: &WaitRequest,
    now_us: u64,
) -> WaitResponse {
    let mut response = WaitResponse::default();
    let mut unseen: BTreeSet<&String> = request.agents.iter().collect();
    let mut awaited = 0;
    for target in targets {
        let Some(fleet) = report.proxies().fleets().get(&target.fleet) else { continue };
        response.generations.insert(target.fleet.to_string(), target.version.generation);
        let before = awaited;
        // A port that only other objects ask for must not fail the wait. The fleet's own ports have no users.
        let is_needed = |listener: &str| {
            let mut users = report.objects().users_of(&target.fleet, listener).peekable();
            users.peek().is_none() || users.any(|user| is_selected(request, user))
        };
        for (name, agent) in &fleet.agents {
            if unseen.remove(name) || request.agents.is_empty() && is_awaited(agent, request) {
                awaited += 1;
                let reason = agent
                    .unavailable_reason(now_us)
                    .or_else(|| lag_reason(agent, target, fleet.version))
                    .or_else(|| closed_port(agent, is_needed));
                response.lagging.extend(reason.map(|reason| Lagging::new(name.clone(), reason)));
            } else if request.agents.is_empty() {
                response.left_out.push(name.clone());
            }
        }
        if !request.agents.is_empty() {
            continue;
        }
        if report.awaits_pod_list(&target.fleet, desired) {
            response.lagging.push(Lagging::new(target.fleet.to_string(), NotLiveReason::PodsNotListed));
        } else if awaited == before && serving.contains(&target.fleet) {
            response.lagging.push(Lagging::new(target.fleet.to_string(), NotLiveReason::NoProxy));
        }
    }

    let missing = request.replicas.saturating_sub(awaited + unseen.len());
    let reason = if targets.is_empty() { NotLiveReason::NoFleet } else { NotLiveReason::AgentUnknown };
    response.lagging.extend(unseen.into_iter().map(|name| Lagging::new(name.clone(), reason.clone())));
    if missing > 0 {
        let reason = NotLiveReason::TooFewAgents { missing, wanted: request.replicas };
        response.lagging.push(Lagging::new("(unknown)".to_owned(), reason));
    }
    WaitResponse { live: response.lagging.is_empty(), ..response }
}

/// A strict wait skips only agents that have neither a running pod nor a stream, which may be gone for good.
fn is_awaited(agent: &Agent, request: &WaitRequest) -> bool {
    agent.is_awaited() || request.strict && (agent.pod.is_some() || agent.has_stream)
}

/// Adds the objects that waiting cannot make live.
fn with_objects(
    mut response: WaitResponse,
    status: &StatusView,
    request: &WaitRequest,
    is_tenant: bool,
) -> WaitResponse {
    let any_rejections = status.report.read(Report::has_rejections);
    let scan = status.objects_in(request.namespace.as_deref(), |report, object| {
        if !is_selected(request, object) {
            return;
        }
        let room = MAX_LISTED - response.warnings.len();
        if !report.objects().is_ours(object) {
            // Across all namespaces, these are mostly the objects of other controllers.
            let is_route = object.kind() == ObjectKind::Ingress || object.kind().is_route();
            if is_route && request.namespace.is_some() && request.name.is_none() && room > 0 {
                response.warnings.push(format!("{object} is ignored: {NOT_OURS}"));
            }
            return;
        }
        response.objects += 1;
        let endpoints = report.endpoint_events(object).map(|event| format!("{object}: {}", event.message));
        response.warnings.extend(endpoints.take(room));
        if report.is_unserved(object, &status.fleets, any_rejections) {
            response.unserved += 1;
            if response.troubles.len() < MAX_LISTED {
                response.troubles.push(report.object_status(object, &status.fleets, status.report.now_us()));
            }
        } else if let Some(draft) = report.objects().drafts().get(object) {
            let warnings = draft.findings.iter().filter(|finding| finding.severity == Severity::Warning);
            let room = MAX_LISTED - response.warnings.len();
            response.warnings.extend(warnings.take(room).map(|finding| format!("{object}: {finding}")));
        }
    });
    scan.for_each(drop);
    // Either may affect the selected objects.
    let others = |report: &Report| report.unreadable_files().chain(rejecting_fleets(report)).collect();
    let others = if is_tenant { Vec::new() } else { status.report.read(others) };
    response.objects += others.len();
    response.unserved += others.len();
    response.troubles.extend(others);
    response.troubles.truncate(MAX_LISTED);
    status.report.read(|report| {
        let rolled_back = rollouts(report, request, RolloutState::is_stalled);
        response.rolled_back = rolled_back.map(|Lagging { agent, why, .. }| (agent, why)).collect();
        // The changes of a namespace do not depend on the confirmation.
        if response.live && request.namespace.is_none() {
            // The route adds the command that approves the deletion.
            response.paused = report.objects().unconfirmed().map(|why| Paused { message: why.to_owned(), why: None });
        }
    });
    response
}

/// Returns the fleets in which an agent rejected a generation. It may still serve deleted objects, which have no
/// status.
fn rejecting_fleets(report: &Report) -> impl Iterator<Item = ObjectStatus> {
    report.proxies().fleets().iter().filter_map(|(fleet_name, fleet)| {
        let mut connected = fleet.agents.iter().filter(|(_, agent)| agent.connected);
        let (name, rejection) = connected.find_map(|(name, agent)| Some((name, agent.refused.as_ref()?)))?;
        let message = format!("{name} rejected generation {}: {}", rejection.version.generation, rejection.message);
        let events = vec![Event::warning("NotLive", message)];
        let of_gateway = fleet_name.gateway().map(|gateway| format!("Gateway/{gateway}"));
        let reference = of_gateway.unwrap_or_else(|| format!("ProxyFleet/{fleet_name}"));
        Some(ObjectStatus { reference, events, ..ObjectStatus::default() })
    })
}

/// Returns why a responsive agent has not reached `target`. `published` is the fleet's current version.
fn lag_reason(agent: &Agent, target: &Target, published: Version) -> Option<NotLiveReason> {
    // After a crash the resource is quarantined in a newer generation, so keep waiting for that one.
    let is_superseded = |rejection: &Rejection| rejection.code == CRASHED && rejection.version < published;
    let rejected_permanently = agent.refused.as_ref().is_some_and(|rejection| {
        !rejection.transient && rejection.version >= target.version && !is_superseded(rejection)
    });
    let applied = agent.applied.unwrap_or_default();
    if applied < target.version && !rejected_permanently {
        return Some(NotLiveReason::OldVersion {
            applied: (applied.epoch, applied.generation),
            needed: (target.version.epoch, target.version.generation),
            rejection: agent.refused.as_ref().map(|rejection| rejection.message.clone()),
        });
    }
    if agent.member_version < target.member_version {
        return Some(NotLiveReason::OldEndpoints);
    }
    None
}

/// Returns a needed listener that the agent's proxy is still trying to open.
fn closed_port(agent: &Agent, is_needed: impl Fn(&str) -> bool) -> Option<NotLiveReason> {
    let entry = agent.closed_listeners().find(|entry| is_needed(&entry.resource))?;
    Some(NotLiveReason::ListenerClosed { resource: entry.resource.clone(), message: entry.message.clone() })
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
    fn an_agent_at_or_past_the_target_is_not_lagging() {
        assert_eq!(lag_reason(&live(), &target(), Version::new(3, 7)), None);
        assert_eq!(
            lag_reason(&Agent { applied: Some(Version::new(4, 1)), ..live() }, &target(), Version::new(3, 7)),
            None
        );
    }

    #[test]
    fn each_missing_part_is_named() {
        let cases: [(Agent, &str); 3] = [
            (Agent { applied: Some(Version::new(3, 6)), ..live() }, "the proxy runs 3.6 of 3.7"),
            (Agent { applied: Some(Version::new(2, 9)), ..live() }, "the proxy runs 2.9 of 3.7"),
            (Agent { member_version: 3, ..live() }, "newest endpoints"),
        ];
        for (agent, expected) in cases {
            let why = lag_reason(&agent, &target(), Version::new(3, 7)).unwrap().to_string();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn only_a_permanent_rejection_completes_the_wait() {
        let rejection = |transient| Rejection {
            version: Version::new(3, 7),
            code: "broken".to_owned(),
            message: "broken tree".to_owned(),
            transient,
        };
        let agent = Agent { applied: Some(Version::new(3, 6)), refused: Some(rejection(false)), ..live() };
        assert_eq!(lag_reason(&agent, &target(), Version::new(3, 7)), None);
        let agent = Agent { refused: Some(rejection(true)), ..agent };
        assert!(lag_reason(&agent, &target(), Version::new(3, 7)).unwrap().to_string().contains("broken tree"));
    }

    #[test]
    fn after_a_crash_the_wait_continues_until_the_quarantine_is_applied() {
        let rejection = Rejection {
            version: Version::new(3, 7),
            code: CRASHED.to_owned(),
            message: "it died".to_owned(),
            transient: false,
        };
        let agent = Agent { applied: Some(Version::new(3, 6)), refused: Some(rejection), ..live() };
        assert!(lag_reason(&agent, &target(), Version::new(3, 8)).unwrap().to_string().contains("it died"));
        assert_eq!(lag_reason(&agent, &target(), Version::new(3, 7)), None, "nothing better is on its way");
        let agent = Agent { applied: Some(Version::new(3, 8)), ..agent };
        assert_eq!(lag_reason(&agent, &target(), Version::new(3, 8)), None);
    }

    #[test]
    fn a_taken_port_is_waited_for_and_an_unsupported_listener_is_not() {
        let entry = |code: &str| proxy_api::admin::NotLive {
            resource: "listener/tcp/80".to_owned(),
            code: code.to_owned(),
            message: "m".to_owned(),
        };
        let with = |code: &str| Agent { not_live: [("listener/tcp/80".to_owned(), entry(code))].into(), ..live() };
        assert!(closed_port(&with("port_taken"), |_| true).unwrap().to_string().contains("not open"));
        assert_eq!(closed_port(&with("unsupported"), |_| true), None);
    }
}
