//! Converts the report to the types of the status API.

use std::collections::BTreeSet;
use std::ops::Bound;

use manifests::FileFinding;
use push::server_session::Role;
use status::{
    AgentStatus, BackendStatus, ConditionStatus, Document, Event, FileFindingStatus, FileStatus, FleetStatus,
    ListenerStatus, ObjectStatus, Overview, Served,
};
use translate::{
    BackendRef, Condition, ConditionReason, Draft, Finding, FleetName, NamespacedName, ObjectId, ObjectKind, Reason,
    Severity,
};

use crate::fleets::Fleets;
use crate::report::conditions::gateway_status::StatusContext;
use crate::report::objects::is_unused_policy;
use crate::report::objects::liveness::backend_status;
use crate::report::{LISTED_KINDS, MAX_LISTED, Report};

impl Report {
    /// Returns the status document without objects and backends, which are read in chunks.
    pub fn document(&self, now_us: u64) -> Document {
        let files = self.objects.files.iter().map(|(path, findings)| FileStatus {
            path: path.clone(),
            findings: findings.iter().map(file_finding).collect(),
        });
        Document {
            fleets: self.fleet_statuses(now_us),
            paused: self.objects.paused.clone(),
            unconfirmed: self.objects.unconfirmed.clone(),
            files: files.collect(),
            ..Document::default()
        }
    }

    /// Returns the overview, and the objects with warnings whose status the caller must add to it.
    pub fn overview(&self, now_us: u64) -> (Overview, Vec<ObjectId>) {
        let mut others: BTreeSet<ObjectId> =
            self.objects.faults.iter().chain(self.objects.files_about.keys()).cloned().collect();
        for (name, fleet) in &self.proxies.fleets {
            let listed = fleet.agents.values().flat_map(|agent| agent.not_live.keys().take(MAX_LISTED));
            let failed: BTreeSet<&String> = listed.chain(fleet.quarantined.keys()).collect();
            others.extend(failed.into_iter().flat_map(|resource| self.objects.users_of(name, resource)).cloned());
        }
        others.extend(self.users_of_expired().chain(self.users_of_kept()).chain(self.acme.troubled()).cloned());
        others.extend(self.users_of_old_revocation_lists().cloned());
        others.extend(self.objects.proxy_fleets.iter().filter(|fleet| self.is_stalled(fleet)).cloned());
        let policies_without_store = self.policies_without_store();
        others.extend(policies_without_store.iter().copied().cloned());
        let mut refused = Vec::new();
        let mut partly = Vec::new();
        let mut warned = Vec::new();
        for object in self.objects.warned.union(&others) {
            match self.served(object) {
                Served::Refused => refused.push(object),
                Served::Partly => partly.push(object),
                Served::Full | Served::NotOurs => warned.push(object),
            }
        }
        let unserved = refused.len() + partly.len();
        let overview = Overview {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            leading: self.leads(),
            leader: self.leader_address().map(str::to_owned),
            paused: self.objects.paused.clone(),
            unconfirmed: self.objects.unconfirmed.clone(),
            fleets: self.fleet_statuses(now_us),
            nearly_full_budgets: self.budgets.iter().take(MAX_LISTED).map(ToString::to_string).collect(),
            policies_without_store: policies_without_store.iter().take(MAX_LISTED).map(ToString::to_string).collect(),
            stale_reason: None,
            changes: self.recent_changes(now_us),
            objects: self.objects.drafts.len(),
            troubled: unserved + warned.len() + self.unreadable_files().count(),
            unserved,
            unavailable: self.objects.empty_backends.len(),
            unavailable_backends: self
                .objects
                .empty_backends
                .iter()
                .take(MAX_LISTED)
                .map(ToString::to_string)
                .collect(),
            push_lag_us: self.proxies.lag_history.recent(now_us),
            troubles: self.unreadable_files().take(MAX_LISTED).collect(),
        };
        let worst_first = refused.into_iter().chain(partly).chain(warned);
        let first = worst_first.take(MAX_LISTED - overview.troubles.len()).cloned().collect();
        (overview, first)
    }

    /// Returns the leader's address if this replica is a follower and knows it.
    pub(crate) fn leader_address(&self) -> Option<&str> {
        match &*self.role {
            Some(Role::NotLeader { leader_address, .. }) => leader_address.as_deref(),
            _ => None,
        }
    }

    /// Returns every fleet with its agents. A follower lists no agents.
    pub fn fleet_statuses(&self, now_us: u64) -> Vec<FleetStatus> {
        let fleets = self.proxies.fleets.iter().map(|(fleet_name, fleet)| {
            // Only the leader hears from agents.
            let known = if self.leads() { Some(&fleet.agents) } else { None };
            let agents = known.into_iter().flatten().map(|(name, agent)| AgentStatus {
                name: name.clone(),
                node: agent.node().to_owned(),
                state: fleet.state_of(agent, now_us),
                why: fleet.stuck_message(agent, now_us),
                applied: fleet.applied_by(agent),
                refused: self.rejections(fleet_name, agent),
                connected: agent.connected,
                scalwsd: agent.scalwsd_version.clone(),
                lag_us: agent.lag_us,
                behind_us: fleet.behind_us(agent, now_us),
            });
            FleetStatus {
                name: fleet_name.to_string(),
                epoch: fleet.version.epoch,
                generation: fleet.version.generation,
                root: fleet.root.clone(),
                rollout: self.rollout(fleet_name).cloned(),
                agents: agents.collect(),
            }
        });
        fleets.collect()
    }

    /// Returns up to `count` objects that have a status and sort after `after`.
    pub fn objects_after(&self, after: Option<&ObjectId>, count: usize) -> Vec<ObjectId> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        // One range per kind skips the Services and Secrets in between.
        let listed = LISTED_KINDS.into_iter().flat_map(|kind| {
            let first = ObjectId::new(kind, NamespacedName::default());
            let from = Bound::Excluded(after.map_or(&first, |after| after.max(&first)).clone());
            let objects = self.objects.sources.range((from, Bound::Unbounded)).map(|(object, _)| object);
            objects.take_while(move |object| object.kind() == kind).take(count)
        });
        let drafts = self.objects.drafts.range::<ObjectId, _>(range).map(|(object, _)| object);
        let files = self.objects.files_about.range::<ObjectId, _>(range).map(|(object, _)| object);
        let faults = self.objects.faults.range::<ObjectId, _>(range);
        // The first `count` of the union are among the first `count` of each set.
        let mut next: BTreeSet<&ObjectId> = drafts.take(count).collect();
        next.extend(listed);
        next.extend(files.take(count));
        next.extend(faults.take(count));
        next.into_iter().take(count).cloned().collect()
    }

    /// Returns a pseudo-object for each file with a finding.
    pub fn file_objects(&self) -> Vec<ObjectStatus> {
        self.objects.files.iter().map(|(path, findings)| file_object(path, findings)).collect()
    }

    /// Returns the files with a finding that cannot be attributed to an object.
    pub(crate) fn unreadable_files(&self) -> impl Iterator<Item = ObjectStatus> {
        let files =
            self.objects.files.iter().filter(|(_, findings)| findings.iter().any(|finding| finding.object.is_none()));
        files.map(|(path, findings)| file_object(path, findings))
    }

    /// Returns up to `count` Service ports that sort after `after`.
    pub fn backends_after(&self, after: Option<&BackendRef>, count: usize) -> Vec<(BackendRef, BackendStatus)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let next = self.objects.backends.range::<BackendRef, _>(range).take(count);
        next.map(|(backend, members)| (backend.clone(), backend_status(backend, members))).collect()
    }

    /// Returns the status of an object.
    pub fn object_status(&self, object: &ObjectId, desired: &Fleets, now_us: u64) -> ObjectStatus {
        let addresses = if self.served(object) != Served::Refused { self.addresses_of(object) } else { None };
        let mut status = ObjectStatus {
            reference: object.to_string(),
            events: self.events(object),
            addresses: addresses.unwrap_or_default().to_vec(),
            not_ours: self.unclaimed_reason(object),
            served: Some(self.served(object)),
            liveness: self.liveness(object, desired, now_us),
            certificates: self.certificates_of(object).collect(),
            acme: self.acme_statuses(object),
            ..ObjectStatus::default()
        };
        let Some(draft) = self.objects.drafts.get(object) else { return status };
        let target = draft.gateway.as_ref().and_then(|_| self.status_targets.all.get(object));
        let written = target.and_then(|target| serde_json::from_str(&target.stored.status).ok()).unwrap_or_default();
        let context = StatusContext { desired, now_us, written: &written, names_laggards: false };
        let Some(gateway) = self.gateway_status(object, &context) else {
            status.conditions = conditions(&draft.conditions, None).collect();
            return status;
        };
        status.conditions = conditions(&gateway.conditions, None).collect();
        for (parent, of_parent) in &gateway.parents {
            status.conditions.extend(conditions(of_parent, Some(parent.name(&object.key().namespace))));
        }
        for (listener, of_listener) in &gateway.listeners {
            let entry = ListenerStatus {
                attached_routes: listener.attached_routes,
                supported_kinds: listener.supported_kinds.iter().map(ToString::to_string).collect(),
                conditions: conditions(of_listener, None).collect(),
            };
            status.listeners.insert(listener.name.clone(), entry);
        }
        if object.kind() == ObjectKind::Gateway || status.addresses.is_empty() {
            status.addresses = gateway.addresses;
        }
        status
    }

    /// Returns why a Secret that an object names does not give it a certificate, such as one that cert-manager has not
    /// written yet.
    pub(crate) fn missing_certificate(&self, object: &ObjectId) -> Option<String> {
        let draft = self.objects.drafts.get(object)?;
        let of_listener = draft
            .nested_conditions()
            .into_iter()
            .find(|it| it.reason == ConditionReason::InvalidCertificateRef.as_str());
        unusable_secret(draft).map(ToString::to_string).or(of_listener.map(|it| it.message.to_string()))
    }

    /// Returns how much of an object is in the configuration, excluding quarantined resources.
    pub(crate) fn served(&self, object: &ObjectId) -> Served {
        let Some(draft) = self.objects.drafts.get(object).filter(|draft| !is_unused_policy(draft)) else {
            return if self.objects.active.contains_key(object) { Served::NotOurs } else { Served::Refused };
        };
        let is_quarantined = |(fleet, id): &(FleetName, config::ResourceId)| {
            self.proxies.fleets.get(fleet).is_some_and(|fleet| fleet.is_quarantined(id))
        };
        let has_quarantined = draft.resources.iter().any(is_quarantined);
        let mut routes = draft.resources.iter().filter(|(_, id)| id.kind == config::Kind::Fragment);
        // The routes exist, but clients that verify certificates cannot reach them.
        let lacks_certificate = unusable_secret(draft).is_some();
        let is_outdated = self.is_stalled(object) || self.kept_certificate_events(object).next().is_some();
        match draft.served {
            translate::Served::Refused => Served::Refused,
            _ if has_quarantined && routes.all(is_quarantined) => Served::Refused,
            translate::Served::Full if !has_quarantined && !lacks_certificate && !is_outdated => Served::Full,
            _ => Served::Partly,
        }
    }
}

fn unusable_secret(draft: &Draft) -> Option<&Finding> {
    let unusable = [Reason::SecretMissing, Reason::CertificateInvalid, Reason::CertificateMismatch];
    draft.findings.iter().find(|finding| finding.severity == Severity::Warning && unusable.contains(&finding.reason))
}

fn conditions(conditions: &[Condition], parent: Option<String>) -> impl Iterator<Item = ConditionStatus> {
    conditions.iter().map(move |condition| ConditionStatus {
        kind: condition.kind.to_owned(),
        status: if condition.status { "True" } else { "False" }.to_owned(),
        reason: condition.reason.to_owned(),
        message: condition.message.to_string(),
        parent: parent.clone(),
        ..ConditionStatus::default()
    })
}

fn file_finding(finding: &FileFinding) -> FileFindingStatus {
    FileFindingStatus {
        document: finding.document,
        line: finding.line,
        object: finding.object.as_ref().map(ToString::to_string),
        reason: finding.reason.to_owned(),
        message: finding.message.clone(),
    }
}

/// Presents a file as an object, so that clients that read only `objects` see its findings.
fn file_object(path: &str, findings: &[FileFinding]) -> ObjectStatus {
    let events = findings.iter().map(|finding| {
        Event::warning(
            finding.reason,
            match finding.document {
                0 => finding.message.clone(),
                document => format!("document {document} at line {}: {}", finding.line, finding.message),
            },
        )
    });
    ObjectStatus { reference: format!("File//{path}"), events: events.collect(), ..ObjectStatus::default() }
}
