//! A problem with a field becomes both a status condition and a finding.

use std::sync::Arc;

use crate::cluster::FleetName;
use crate::model::{Condition, Draft, Finding, GatewayDraft, GatewayStatus, Served, Severity, reasons};
use crate::objects::{FINDINGS_MAX, QUARANTINED, WHOLE_SPEC};

/// Why a part of an object is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    /// The reason that the Gateway API defines for the condition.
    pub(crate) reason: &'static str,
    pub(crate) field: String,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(reason: &'static str, field: impl Into<String>, message: impl AsRef<str>) -> Problem {
        Problem { reason, field: field.into(), message: config::text::sanitize(message.as_ref(), 1_000) }
    }

    pub(crate) fn unsupported(field: impl Into<String>, message: impl AsRef<str>) -> Problem {
        Problem::new("UnsupportedValue", field, message)
    }

    pub(crate) fn unknown_field(field: &str) -> Problem {
        if field == WHOLE_SPEC {
            return Problem::unsupported(field, QUARANTINED);
        }
        Problem::unsupported(field, "unknown field; correct or remove it, or upgrade the controller")
    }

    /// Returns the problem with its consequence appended.
    pub(crate) fn so(self, consequence: &str) -> Problem {
        Problem { message: format!("{}; {consequence}", self.message), ..self }
    }

    /// Returns a condition of type `kind` that is false because of this problem.
    pub(crate) fn condition(&self, kind: &'static str) -> Condition {
        Condition::new(kind, false, self.reason, format!("{}: {}", self.field, self.message))
    }

    pub(crate) fn finding(&self, reason: &'static str) -> Finding {
        Finding::warning(reason, &self.field, &self.message)
    }
}

/// Returns a condition that is true, with its type as the reason, unless there is a problem.
pub(crate) fn condition(kind: &'static str, problem: Option<&Problem>) -> Condition {
    problem.map_or_else(|| Condition::holds(kind), |problem| problem.condition(kind))
}

/// The parts of a draft that all kinds have.
pub(crate) struct DraftParts {
    pub(crate) generation: i64,
    pub(crate) findings: Vec<Finding>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) is_refused: bool,
    pub(crate) fleets: Vec<FleetName>,
    pub(crate) status: GatewayStatus,
}

impl DraftParts {
    /// Completes the draft. The object is partly served if it has a warning, and needs what any of its parts needs.
    pub(crate) fn finish(self) -> Arc<Draft> {
        let DraftParts { generation, findings: all, conditions, is_refused, mut fleets, status } = self;
        let mut findings: Vec<Finding> = Vec::new();
        for finding in all {
            if findings.len() == FINDINGS_MAX {
                findings.push(Finding::warning(reasons::MORE, "", "more findings are not listed; fix these first"));
                break;
            } else if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
        findings.sort_by_key(|finding| finding.severity);
        let served = match findings.first() {
            _ if is_refused => Served::Refused,
            Some(Finding { severity: Severity::Warning, .. }) => Served::Partly,
            _ => Served::Full,
        };
        fleets.sort();
        fleets.dedup();
        let mut resources = Vec::new();
        let mut add = |fleet: Option<&FleetName>, ids: &[config::ResourceId]| {
            resources.extend(fleet.iter().flat_map(|fleet| ids.iter().map(|id| ((*fleet).clone(), id.clone()))));
        };
        match &status {
            GatewayStatus::Class { .. } | GatewayStatus::RoutePolicy(_) => {}
            GatewayStatus::Gateway { listeners, .. } | GatewayStatus::ListenerSet { listeners } => {
                for listener in listeners.iter() {
                    add(fleets.first(), &listener.resources);
                }
            }
            GatewayStatus::Route(parents) | GatewayStatus::Policy(parents) => {
                for parent in parents.iter() {
                    add(parent.fleet.as_ref(), &parent.resources);
                }
            }
        }
        resources.sort();
        resources.dedup();
        let gateway = Some(Box::new(GatewayDraft { generation, status }));
        Arc::new(Draft {
            findings,
            conditions: conditions.into(),
            served,
            fleets: fleets.into(),
            resources: resources.into(),
            certificate_requests: Box::default(),
            gateway,
        })
    }
}
