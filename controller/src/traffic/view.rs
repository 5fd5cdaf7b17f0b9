//! Builds one view from the parts of reports that their senders may contribute.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use status::namespace_of;
use traffic_views::{Coverage, Ejection, FailingObject, FailureGroup, Failures, Scope, WatchReport};
use translate::FleetName;

use super::callers::{Collected, Demand};
use super::merge::Sum;
use super::pods::PodNames;
use super::scope::{self, Served};
use crate::report::SharedReport;

/// A view during one round.
#[derive(Debug)]
pub(super) struct View {
    pub(super) demand: Demand,
    pub(super) coverage: Coverage,
    /// The fleets that were asked for it.
    pub(super) fleets: BTreeMap<FleetName, Arc<Served>>,
    is_complete: bool,
    groups: Sum<FailureGroup>,
    ejections: Sum<Ejection>,
    /// By namespace, so that the proxies of one tenant cannot use up the room of others.
    objects: BTreeMap<String, Sum<FailingObject>>,
}

impl View {
    pub(super) fn new(demand: Demand) -> View {
        View {
            demand,
            coverage: Coverage::default(),
            fleets: BTreeMap::new(),
            is_complete: false,
            groups: Sum::default(),
            ejections: Sum::default(),
            objects: BTreeMap::new(),
        }
    }

    pub(super) fn add_failures(&mut self, fleet: &FleetName, failures: Failures) {
        let Demand::Failures(scope, _) = &self.demand else { return };
        let Some(served) = self.fleets.get(fleet) else { return };
        let Failures { mut groups, ejections, omitted } = failures;

        groups.retain(|group| is_allowed(&group.object, scope, served));
        for group in &mut groups {
            served.restrict(&mut group.backend);
        }
        self.groups.add(groups);
        self.groups.omit(omitted);

        // A proxy counts once for an endpoint, however often it lists that.
        let mut ejected = BTreeSet::new();
        for Ejection { mut backend, reason, proxies: _ } in ejections {
            backend.pod = None;
            if served.has_backend(&backend) {
                ejected.insert((backend, reason));
            }
        }
        self.ejections.add(ejected.into_iter().map(|(backend, reason)| Ejection { backend, reason, proxies: 1 }));
    }

    pub(super) fn add_failing_objects(
        &mut self,
        fleet: &FleetName,
        objects: Vec<FailingObject>,
        report: &SharedReport,
    ) {
        let is_served = |entry: &FailingObject| {
            let Some(object) = scope::parse_object(&entry.object) else { return false };
            entry.object == object.to_string() && report.read(|report| scope::serves(report.objects(), fleet, &object))
        };

        // Each check takes the lock of the report, so the objects are limited first.
        for entry in FailingObject::worst(objects) {
            if fleet.gateway().is_none() || is_served(&entry) {
                self.objects.entry(entry.namespace().to_owned()).or_default().add([entry]);
            }
        }
    }

    pub(super) fn add_to_watch(
        &self,
        fleet: &FleetName,
        proxy: &str,
        mut report: WatchReport,
        pods: &mut PodNames<'_>,
    ) {
        let Demand::Watch(watch) = &self.demand else { return };
        let Some(served) = self.fleets.get(fleet) else { return };

        report.requests.retain(|request| is_allowed(&request.object, &watch.query.scope, served));
        for request in &mut report.requests {
            for backend in request.retried.iter_mut().chain([&mut request.backend]) {
                served.restrict(backend);
            }
        }

        report.rates.retain(|rates| served.has_backend(&rates.backend));
        for rates in &mut report.rates {
            rates.backend.pod = None;
        }
        watch.add(report, proxy, pods);
    }

    /// Passes the view to its callers, with the reports that have arrived. Only the first call has an effect.
    pub(super) fn complete(&mut self, pods: &mut PodNames<'_>) {
        if self.is_complete {
            return;
        }
        self.is_complete = true;

        let coverage = self.coverage;
        let reply = match &self.demand {
            Demand::Watch(watch) => return watch.set_coverage(coverage),
            Demand::Failures(_, reply) | Demand::FailingObjects(reply) => reply,
        };

        let (mut groups, omitted) = std::mem::take(&mut self.groups).finish();
        let (mut ejections, _) = std::mem::take(&mut self.ejections).finish();
        let failed = groups.iter_mut().map(|group| &mut group.backend);
        for backend in failed.chain(ejections.iter_mut().map(|ejection| &mut ejection.backend)) {
            pods.fill(backend);
        }

        let sums = std::mem::take(&mut self.objects).into_values();
        let objects = FailingObject::worst(sums.flat_map(|sum| sum.finish().0).collect());
        let failures = Failures { groups, ejections, omitted };
        reply.send_replace(Some(Arc::new(Collected { failures, objects, coverage })));
    }
}

fn is_allowed(object: &str, scope: &Scope, served: &Served) -> bool {
    scope.covers(namespace_of(object), object) && served.has_object(object)
}
