//! Checks what the controller replicas report about their watches, certificates, agents and versions.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use status::{AgentState, FleetStatus, Overview};

use super::snapshot::{Fetched, Replica, Snapshot};
use super::{Check, Finding};
use crate::client::Target;
use crate::commands::agents::state_counts;
use crate::commands::suggestion;
use crate::output::{count, format_duration};

const EXPIRY: &str = "scalws_controller_certificate_expiration_timestamp_seconds ";

pub(super) fn evaluate(snapshot: &Snapshot, target: &Target, now: SystemTime) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        snapshot.replicas.iter().flat_map(|(name, fetched)| replica(name, fetched)).collect();
    findings.extend(certificates(&snapshot.replicas, now));
    let check = Check("leader");
    match &snapshot.overview {
        None => {}
        Some(Err(error)) => findings.push(check.lookup_failed(
            error,
            match target {
                Target::Cluster(_) => {
                    "proxies keep their current configuration; a ready controller replica takes over within seconds"
                }
                Target::Up(_) => "start it with `scalwsctl up DIR`, or read its log",
                Target::Socket(_) => "pass the socket of the leader",
            },
        )),
        Some(Ok(overview)) => {
            findings.push(match &overview.paused {
                Some(why) => check.failed(
                    format!("updates are paused: {why}"),
                    format!("if the deletion is intended: {}", suggestion("confirm", target)),
                ),
                None => check.ok("the leader is reachable and publishing"),
            });
            findings.extend(overview.unconfirmed.iter().map(|why| {
                Check("deletions")
                    .failed(why.clone(), format!("if the deletion is intended: {}", suggestion("confirm", target)))
            }));
            for fleet in &overview.fleets {
                findings.extend(fleet.rollout.iter().filter(|rollout| rollout.state.is_stalled()).map(|rollout| {
                    Check("rollout").failed(
                        format!("ProxyFleet {}: {}", fleet.name, rollout.message),
                        "fix or revert the ProxyFleet",
                    )
                }));
            }
            findings.extend(overview.fleets.iter().flat_map(|fleet| agents(fleet, target)));
            findings.push(versions(overview));
            for usage in &overview.nearly_full_budgets {
                let fix = "raise spec.settings.tenancy.budget of the fleet, or delete Ingresses and routes";
                findings.push(Check("budgets").warning(usage.clone(), fix));
            }
            for policy in &overview.policies_without_store {
                let message = format!("{policy} has limits.fleetWide, but its proxies have no store and count alone");
                let fix = "set the Helm value fleet.rateLimitStore.url, or remove fleetWide; a Gateway's own \
                           fleet gets no store";
                findings.push(Check("rate limits").warning(message, fix));
            }
            let check = Check("objects");
            let all = count(overview.objects, "object");
            findings.push(match overview.troubled {
                0 => check.ok(format!("{all}, none with a warning")),
                some => check.warning(format!("{all}, {some} with a warning"), suggestion("status", target)),
            });
        }
    }
    findings
}

fn replica(name: &str, fetched: &Fetched<Replica>) -> Vec<Finding> {
    let check = Check("connectivity");
    let ready = match fetched {
        Ok(replica) => &replica.ready,
        Err(error) => {
            let lookup_failed = check.lookup_failed(
                error,
                "check that it is running and, in a cluster, that `kubectl port-forward` reaches it",
            );
            return vec![Finding { message: format!("{name}: {}", lookup_failed.message), ..lookup_failed }];
        }
    };
    let text = ready.text();
    // `/readyz` lists one problem per line after the readiness line.
    let problems = text
        .lines()
        .skip(usize::from(ready.status.is_success()))
        .filter(|line| !line.starts_with(status::READYZ_PAUSED_PREFIX));
    let fix = "check its RBAC permissions and its connection to the API server; it retries automatically";
    let findings = problems.map(|problem| check.failed(format!("{name}: {problem}"), fix));
    check.or_ok(findings.collect(), format!("{name} is reachable and its watches are healthy"))
}

/// Checks the controller server certificate that expires first.
fn certificates(replicas: &[(String, Fetched<Replica>)], now: SystemTime) -> Option<Finding> {
    let ends = replicas.iter().filter_map(|(name, fetched)| {
        let seconds = fetched.as_ref().ok()?.metrics.lines().find_map(|line| line.strip_prefix(EXPIRY))?;
        let end = Duration::try_from_secs_f64(seconds.parse().ok()?).ok().filter(|end| !end.is_zero())?;
        Some((SystemTime::UNIX_EPOCH.checked_add(end)?, name))
    });
    let check = Check("certificates");
    let (end, name) = ends.min()?;
    Some(match end.duration_since(now) {
        Ok(left) => check.ok(format!("the controller certificates are valid for at least {}", format_duration(left))),
        Err(past) => check.failed(
            format!("the certificate of {name} expired {} ago, so agents reject it", format_duration(past.duration())),
            "check its log for renewal errors, and check for clock skew",
        ),
    })
}

fn agents(fleet: &FleetStatus, target: &Target) -> Vec<Finding> {
    let check = Check("agents");
    if fleet.agents.is_empty() {
        let fix = "check that its workload has pods, and check the agent logs for connection errors";
        return vec![check.failed(format!("fleet {} has no agent", fleet.name), fix)];
    }
    let namespace = fleet.name.split('/').next().unwrap_or_default();
    let findings = fleet.agents.iter().filter_map(|agent| {
        let node = if agent.node.is_empty() { String::new() } else { format!(" on {}", agent.node) };
        let message = format!("{}{node} is {}: {}", agent.name, agent.state.as_str(), agent.why);
        let log = match target {
            Target::Cluster(_) => format!("kubectl -n {namespace} logs {} -c agent", agent.name),
            _ => "read its log".to_owned(),
        };
        Some(match agent.state {
            AgentState::Current => return None,
            AgentState::Outdated => check.failed(message, "run the same release on proxies and controllers"),
            AgentState::Absent => {
                check.failed(message, format!("check that it is running and can reach the controller: {log}"))
            }
            AgentState::Refused => check.failed(message, log),
            AgentState::Lagging if agent.behind_us > Some(push::limits::PUSH_MS * 1_000) => check.failed(message, log),
            AgentState::Lagging => check.warning(message, format!("if this persists: {log}")),
            AgentState::NotLive => check.failed(message, suggestion("agents", target)),
        })
    });
    check.or_ok(findings.collect(), format!("fleet {}: {}", fleet.name, state_counts(fleet)))
}

fn versions(overview: &Overview) -> Finding {
    let check = Check("versions");
    let own = env!("CARGO_PKG_VERSION");
    let agents = overview.fleets.iter().flat_map(|fleet| &fleet.agents);
    let proxies: BTreeSet<&str> = agents.map(|agent| agent.scalwsd.as_str()).filter(|one| !one.is_empty()).collect();
    let are_equal = overview.version == own && proxies.iter().all(|version| *version == own);
    let proxies = if proxies.is_empty() { "unknown".to_owned() } else { Vec::from_iter(proxies).join(" and ") };
    let message = format!("controller {}, proxies {proxies}, scalwsctl {own}", overview.version);
    if are_equal {
        check.ok(message)
    } else {
        check.warning(message, "adjacent releases are compatible; finish this upgrade before starting another")
    }
}

#[cfg(test)]
mod tests {
    use super::super::Outcome;
    use super::*;
    use crate::client::Response;

    #[test]
    fn a_ready_controller_can_fail_the_watch_certificate_and_version_checks() {
        let ready = Response { status: http::StatusCode::OK, body: "ready\nSecret is not watched: 403\n".into() };
        let snapshot = Snapshot {
            replicas: vec![("c".to_owned(), Ok(Replica { ready, metrics: format!("{EXPIRY}100\n") }))],
            overview: Some(Ok(Overview { version: "99.0.0".to_owned(), ..Overview::default() })),
            ..Snapshot::default()
        };
        let findings = evaluate(&snapshot, &Target::Up("s".into()), SystemTime::UNIX_EPOCH + Duration::from_secs(101));
        let unhealthy: Vec<_> = findings.iter().filter(|one| one.outcome != Outcome::Ok).map(|one| one.check).collect();
        assert_eq!(unhealthy, ["connectivity", "certificates", "versions"]);
    }
}
