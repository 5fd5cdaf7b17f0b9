//! Changes the fleets' desired state and records each change in the report and the timeline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use config::{ObjectRef, ResourceId};
use k8s_openapi::jiff::Timestamp;
use prometheus_client::metrics::counter::Counter;
use proxy_api::{Digest, Key};
use push::fleet::{Fleet, FleetChange, Published};
use push::grpc::SharedFleet;
use push::server_session::measure::Position;
use translate::{Change, Delta, FleetName, ObjectId, ObjectKind};

use crate::fleets::{Fleets, convert, quarantine};
use crate::report::certificates::revocation_lists;
use crate::report::certificates::{self, Validity};
use crate::report::objects::provisioning::infrastructure_of;
use crate::report::{self, ExpectedPods, FleetReport, Report, SharedReport, StatusView};
use crate::telemetry::metrics::Registry;
use crate::telemetry::timeline::{BatchTimer, Timeline};

/// The write handle for the desired state. Every change is made under the report lock.
///
/// Only the pipeline thread, the sessions (quarantine) and the election (epochs) need it. Give other tasks one of its
/// fields or a [`StatusView`].
#[derive(Clone, Debug)]
pub struct Publisher {
    /// The desired state.
    pub fleets: Arc<Fleets>,
    /// The status of objects and agents.
    pub report: Arc<SharedReport>,
    /// The timing of changes.
    pub timeline: Arc<Timeline>,
    /// The agents of `--expect-agent`, which are expected again when their fleet is restored.
    expected: Arc<OnceLock<(FleetName, ExpectedPods)>>,
    changes: Counter,
    coalesced: Counter,
}

impl Publisher {
    /// Creates empty fleets in `epoch` with their report and timeline, and registers their metrics. The first
    /// publication removes the fleets that it does not contain.
    pub fn new(names: impl IntoIterator<Item = FleetName>, epoch: u64, registry: &mut Registry) -> Publisher {
        let fleets = Arc::new(Fleets::new(names, epoch));
        let timeline = Arc::new(Timeline::new(registry));
        let mut report = Report::default();
        for (name, _) in fleets.all() {
            timeline.add_fleet(&name);
            report.add_fleet(&name, push::Version::new(epoch, 0));
        }
        let mut counter = |name, help| registry.add(name, &[], help, Counter::default());
        let changes = counter("changes", "Object changes applied");
        let coalesced = counter("changes_coalesced", "Changes batched with an earlier one");
        let report = Arc::new(SharedReport::new(report, timeline.started()));
        let publisher = Publisher { fleets, report, timeline, expected: Arc::default(), changes, coalesced };
        report::queries::metrics::register(registry, publisher.status());
        publisher
    }

    /// Returns a handle for reading status.
    pub fn status(&self) -> StatusView {
        StatusView { report: Arc::clone(&self.report), fleets: Arc::clone(&self.fleets) }
    }

    /// Reports `agents` of a fleet as absent until they connect. Only the first call has an effect.
    pub(crate) fn expect_agents(&self, fleet: &FleetName, agents: ExpectedPods) {
        let (fleet, agents) = self.expected.get_or_init(|| (fleet.clone(), agents));
        self.report.set_expected_pods(fleet, agents.clone());
    }

    /// Records a translated batch, and the objects that failed to translate. Call this before publishing its deltas.
    pub fn changed(&self, changes: &[Change], faults: &[ObjectId]) {
        self.changes.inc_by(changes.len() as u64);
        self.coalesced.inc_by(changes.len().saturating_sub(1) as u64);
        self.report.update(|report| report.changed(changes, faults));
    }

    /// Moves all fleets to `epoch` if it is higher than the current one.
    pub fn raise_epoch(&self, epoch: u64) {
        // Fleets are created under the same lock, so none can stay in the old epoch.
        self.report.update(|report| {
            self.fleets.raise_epoch(epoch);
            for (name, fleet) in self.fleets.all() {
                let published = fleet.with(|fleet| fleet.published());
                report.published(&name, &published, self.report.now_us(), BTreeSet::new());
            }
        });
    }

    /// Makes a translation result the desired state and wakes the sessions.
    pub fn publish(&self, delta: Delta) {
        self.publish_timed(delta, None);
    }

    /// Like [`Publisher::publish`], and records the publication in `timer`.
    pub fn publish_timed(&self, mut delta: Delta, mut timer: Option<&mut BatchTimer<'_>>) {
        let certificates = certificates::changed(&delta);
        let bundles = revocation_lists::added(&delta);

        // ACKs need this lock, so none is recorded before its publication.
        self.report.update(|report| {
            report.set_revocation_lists(&delta, bundles);
            let updates = self.publish_to_fleets(report, &mut delta, timer.as_deref_mut());

            let redrafted = report.translated(&delta);
            self.record_updates(report, &delta, updates, timer.as_deref());
            report.redrafted(&delta, redrafted);

            for (gateway, draft) in delta.drafts.iter().filter(|(object, _)| object.kind() == ObjectKind::Gateway) {
                let infrastructure = draft.as_deref().and_then(infrastructure_of);
                self.fleets.set_infrastructure(gateway.key(), infrastructure.map(Arc::as_ref));
            }
            if !self.fleets.is_published() {
                self.finish_initial_sync(report);
            }
        });

        // Parse certificates outside the lock, after the sessions were woken.
        let dates: Vec<_> =
            certificates.into_iter().map(|(key, put)| (key, put.as_ref().and_then(Validity::of))).collect();
        if !dates.is_empty() {
            self.report.update(|report| report.set_certificates(dates, Timestamp::now().as_second()));
        }
    }

    /// Takes the change of each fleet out of `delta` and publishes it. Adds and removes fleets as needed.
    fn publish_to_fleets(
        &self,
        report: &mut Report,
        delta: &mut Delta,
        mut timer: Option<&mut BatchTimer<'_>>,
    ) -> Vec<FleetUpdate> {
        let mut updates = Vec::new();
        for (name, fleet_delta) in std::mem::take(&mut delta.fleets) {
            if fleet_delta.ended {
                self.remove_fleet(report, &name);
                continue;
            }

            let fleet = self.fleets.get(&name).unwrap_or_else(|| {
                tracing::info!(fleet = %name, "fleet added");
                let fleet = self.fleets.create(&name);
                self.report_new_fleet(report, &name, &fleet);
                fleet
            });
            let resources = if fleet.with(|fleet| fleet.is_published()) {
                let puts = fleet_delta.puts.iter().map(|resource| resource.id.clone());
                ChangedResources::Only(puts.chain(fleet_delta.removes.iter().cloned()).collect())
            } else {
                ChangedResources::All
            };

            let moved = |to| {
                if let Some(timer) = &mut timer {
                    timer.published(&name, to);
                }
            };
            let publication = self.publish_to(&fleet, convert::change(fleet_delta), moved);
            updates.push(FleetUpdate { name, resources, publication });
        }
        updates
    }

    fn report_new_fleet(&self, report: &mut Report, name: &FleetName, fleet: &SharedFleet) {
        report.add_fleet(name, fleet.with(|fleet| fleet.version()));
        if let Some((expected_fleet, agents)) = self.expected.get()
            && expected_fleet == name
        {
            report.set_expected_pods(name, agents.clone(), self.report.now_us());
        }
    }

    /// Records each publication with the objects that it affects. The report must already have the drafts of `delta`.
    fn record_updates(
        &self,
        report: &mut Report,
        delta: &Delta,
        updates: Vec<FleetUpdate>,
        timer: Option<&BatchTimer<'_>>,
    ) {
        let has_new_fleet = updates.iter().any(|update| matches!(update.resources, ChangedResources::All));
        let mut users = if has_new_fleet { users_by_fleet(delta) } else { BTreeMap::new() };

        for FleetUpdate { name, resources, publication } in updates {
            let ChangedResources::Only(ids) = resources else {
                let objects = users.remove(&name).into_iter().flatten().cloned().collect();
                record(report, &name, publication, objects);
                continue;
            };

            let Published { version, member_version, .. } = &publication.published;
            let before = report.proxies().fleets().get(&name);
            let has_moved =
                before.is_some_and(|fleet| fleet.version != *version || fleet.member_version != *member_version);
            let seen_us = if has_moved { timer.map(BatchTimer::seen_us) } else { None };

            let objects = report.objects().objects_of(&name, &ids);
            record(report, &name, publication, objects);
            if let Some(seen_us) = seen_us {
                report.time_change(&name, seen_us);
            }
        }
    }

    fn finish_initial_sync(&self, report: &mut Report) {
        // An existing fleet has listeners, so these are missing or rejected. Publishing them empty would erase the
        // configuration of their proxies.
        for (name, fleet) in self.fleets.all() {
            if !fleet.with(|fleet| fleet.is_published()) {
                self.remove_fleet(report, &name);
            }
        }
        self.fleets.finish_initial_sync();
    }

    fn remove_fleet(&self, report: &mut Report, name: &FleetName) {
        if self.fleets.remove(name) {
            match name.gateway() {
                Some(gateway) => tracing::info!(fleet = %name, %gateway, "fleet of a Gateway removed"),
                None => tracing::warn!(fleet = %name, "fleet removed; its proxies keep their configuration"),
            }
            report.remove_fleet(name);
            self.timeline.remove_fleet(name);
        }
    }

    /// Publishes to one fleet. Calls `moved` for each changed lane before any session can see it.
    fn publish_to(&self, fleet: &SharedFleet, mut change: FleetChange, moved: impl FnMut(Position)) -> Publication {
        let (published, touched, quarantined) = fleet.change(|fleet| {
            // Only quarantined resources are looked up by key, and a new fleet has none.
            let keys = change.puts.iter().map(|item| &item.key).chain(&change.removes);
            let touched = if fleet.is_published() { keys.cloned().collect() } else { Vec::new() };

            quarantine::disable_in(&mut change, fleet);
            // Avoid decoding bodies unless something is quarantined.
            let quarantined = if fleet.quarantines() { quarantine::origins(&change) } else { BTreeMap::new() };

            let lanes = |fleet: &Fleet| {
                [Position::Configuration(fleet.version()), Position::Members(fleet.members().version())]
            };
            let before = lanes(fleet);
            let published = fleet.publish(change);
            lanes(fleet).into_iter().filter(|position| !before.contains(position)).for_each(moved);
            (published, touched, quarantined)
        });
        Publication { at_us: self.report.now_us(), published, touched, quarantined }
    }

    /// Disables the resources that crashed an agent's proxy. Returns whether the desired state changed.
    pub fn quarantine(&self, name: &FleetName, agent: &str, leaves: &[Digest]) -> bool {
        let Some(fleet) = self.fleets.get(name) else { return false };
        self.report.update(|report| {
            let change = fleet.with(|fleet| quarantine::quarantine(fleet, leaves));
            if fleet.with(|fleet| fleet.is_ended()) || change.puts.is_empty() && change.removes.is_empty() {
                return false;
            }

            let keys: Vec<String> = change.puts.iter().map(|item| item.key.to_string()).collect();
            tracing::error!(
                fleet = %name, resources = keys.join(" "), "quarantined resources that crashed a proxy"
            );

            record(report, name, self.publish_to(&fleet, change, |_| ()), BTreeSet::new());
            report.mark_users_dirty(name, &keys);
            if let Some(fleet) = report.fleet_mut(name) {
                fleet.crashed_on.extend(keys.into_iter().map(|key| (key, agent.to_owned())));
            }
            true
        })
    }
}

/// Returns the objects of a delta that use resources of each fleet.
fn users_by_fleet(delta: &Delta) -> BTreeMap<&FleetName, Vec<&ObjectId>> {
    let mut users: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (object, draft) in &delta.drafts {
        for resources in draft.iter().flat_map(|draft| draft.resources.chunk_by(|one, other| one.0 == other.0)) {
            users.entry(&resources[0].0).or_default().push(object);
        }
    }
    users
}

/// What a delta has changed in one fleet.
struct FleetUpdate {
    name: FleetName,
    resources: ChangedResources,
    publication: Publication,
}

enum ChangedResources {
    /// A first publication changes all objects, which are then not looked up by their resources.
    All,
    Only(Vec<ResourceId>),
}

/// A publication that is not yet recorded in the report.
struct Publication {
    at_us: u64,
    published: Published,
    touched: Vec<Key>,
    quarantined: BTreeMap<String, BTreeSet<ObjectRef>>,
}

fn record(report: &mut Report, name: &FleetName, publication: Publication, objects: BTreeSet<ObjectId>) {
    let Publication { at_us, published, touched, quarantined } = publication;
    if !published.missing_secrets.is_empty() {
        tracing::error!(fleet = %name, secrets = ?published.missing_secrets, "resources reference missing secrets");
    }

    // The fleet exists, because deleting it needs this lock.
    let Some(fleet) = report.fleet_mut(name) else { return };
    if !fleet.quarantined.is_empty() {
        for resource in touched.iter() {
            drop(fleet.quarantined.remove(&resource.to_string()));
        }
    }
    fleet.quarantined.extend(quarantined);
    let FleetReport { quarantined, crashed_on, .. } = fleet;
    crashed_on.retain(|resource, _| quarantined.contains_key(resource));

    report.published(name, &published, at_us, objects);
    tracing::debug!(fleet = %name, version = %published.version, root = %published.root.short(), "published");
}
