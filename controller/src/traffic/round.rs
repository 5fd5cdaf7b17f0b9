//! Sends each fleet one query for all its views, and passes the parts of each report to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use push::ViewQuery;
use traffic_views::{QUERY_BYTES_MAX, Query, Report, Subject};
use translate::FleetName;

use super::callers::{Account, Demand};
use super::inbox::Delivery;
use super::merge::json_bytes;
use super::pods::PodNames;
use super::scope;
use super::view::View;
use crate::report::StatusView;

/// The proxies that are asked in each fleet.
const SAMPLE_MAX: usize = 128;
/// What an entry of a query counts at least, because a proxy rejects a query with more than 1,000.
const ENTRY_BYTES_MIN: usize = QUERY_BYTES_MAX.div_ceil(1_000);

/// The query of one fleet, and its progress.
#[derive(Debug, Default)]
struct Collection {
    query: Query,
    /// The size of the query's entries as JSON.
    bytes: usize,
    /// The indexes of its views, in the order of the query.
    views: Vec<usize>,
    /// The pod UIDs of the proxies that were asked.
    asked: BTreeSet<Arc<str>>,
    responded: BTreeSet<String>,
}

/// One second of collection.
#[derive(Debug)]
pub(super) struct Round<'a> {
    status: &'a StatusView,
    /// Random, so that a report for an earlier leader cannot match.
    id: u64,
    views: Vec<View>,
    collections: BTreeMap<FleetName, Collection>,
    pods: PodNames<'a>,
}

impl<'a> Round<'a> {
    /// Sends the queries.
    pub(super) fn start(status: &'a StatusView, demands: Vec<(Account, Demand)>) -> Round<'a> {
        let mut round = Round::plan(status, demands);
        round.send(|fleet, query| {
            let Some(fleet) = status.fleets.get(fleet) else { return BTreeSet::new() };
            fleet.query(query, &sample(fleet.queryable_agents()))
        });
        round
    }

    /// Adds each view to the queries of the fleets that serve it, as far as they have room.
    pub(super) fn plan(status: &'a StatusView, demands: Vec<(Account, Demand)>) -> Round<'a> {
        let proxies: BTreeMap<FleetName, usize> = status.report.read(|report| {
            report.proxies().fleets().iter().map(|(name, fleet)| (name.clone(), fleet.agents.len())).collect()
        });
        let all_fleets = proxies.keys().map(|fleet| (fleet.clone(), Arc::default())).collect();
        let room = QUERY_BYTES_MAX - json_bytes(&Query::default());

        let mut serving = scope::Fleets::default();
        let mut views = Vec::new();
        let mut collections: BTreeMap<FleetName, Collection> = BTreeMap::new();
        for (demand, bytes) in in_fair_order(demands) {
            let mut view = View::new(demand);
            let fleets = match &view.demand {
                Demand::Failures(scope, _) => serving.of(&status.report, scope),
                Demand::Watch(watch) => serving.of(&status.report, &watch.query.scope),
                Demand::FailingObjects(_) => &all_fleets,
            };

            for (fleet, served) in fleets {
                view.coverage.proxies += proxies.get(fleet).unwrap_or(&0);
                let collection = collections.entry(fleet.clone()).or_default();
                if collection.bytes + bytes > room {
                    continue;
                }

                match &view.demand {
                    Demand::Failures(scope, _) => collection.query.failures.push(scope.clone()),
                    Demand::Watch(watch) => collection.query.watches.push(watch.query.clone()),
                    Demand::FailingObjects(_) => collection.query.failing_objects = true,
                }
                collection.bytes += bytes;
                collection.views.push(views.len());
                view.fleets.insert(fleet.clone(), Arc::clone(served));
            }
            views.push(view);
        }
        Round { status, id: rand::random(), views, collections, pods: PodNames::new(&status.report) }
    }

    /// Passes each query to `ask`, which returns the pod UIDs of the proxies that get it.
    pub(super) fn send(&mut self, mut ask: impl FnMut(&FleetName, &ViewQuery) -> BTreeSet<Arc<str>>) {
        for (fleet, collection) in &mut self.collections {
            let body = serde_json::to_vec(&collection.query).unwrap_or_default().into();
            let repeat = collection.query.watches.iter().any(|watch| watch.subject != Subject::Rates);
            collection.asked = ask(fleet, &ViewQuery { collection: self.id, body, repeat });

            for index in &collection.views {
                self.views[*index].coverage.asked += collection.asked.len();
            }
        }

        for view in self.views.iter_mut().filter(|view| view.coverage.asked == 0) {
            view.complete(&mut self.pods);
        }
    }

    /// Adds a report to the views, and completes those that wait for no other.
    pub(super) fn merge(&mut self, delivery: &Delivery) {
        let Delivery { fleet, uid, proxy, report } = delivery;
        let Some(collection) = self.collections.get_mut(fleet) else { return };
        if !collection.asked.contains(uid.as_str()) {
            return;
        }
        // The error is not logged, because it can quote a path. The coverage shows that the proxy is missing.
        let Ok(Report { failures, mut failing_objects, mut watches }) = serde_json::from_slice(&report.body) else {
            return;
        };

        // A repetition or a late report has new requests, but failures that count already or answer another query.
        let is_response = report.collection == self.id && !collection.responded.contains(uid);
        if is_response {
            collection.responded.insert(uid.clone());
        }

        let mut failures = failures.into_iter();
        for index in &collection.views {
            let view = &mut self.views[*index];
            match &view.demand {
                Demand::Watch(watch) => {
                    if let Some(position) = watches.iter().position(|part| part.id == watch.query.id) {
                        view.add_to_watch(fleet, proxy, watches.swap_remove(position), &mut self.pods);
                    }
                }
                Demand::Failures(..) if is_response => view.add_failures(fleet, failures.next().unwrap_or_default()),
                Demand::FailingObjects(_) if is_response => {
                    view.add_failing_objects(fleet, std::mem::take(&mut failing_objects), &self.status.report);
                }
                Demand::Failures(..) | Demand::FailingObjects(_) => {}
            }

            view.coverage.responded += usize::from(is_response);
            if view.coverage.responded == view.coverage.asked {
                view.complete(&mut self.pods);
            }
        }
    }

    /// Completes all views without the proxies that have not responded.
    pub(super) fn stop_waiting(&mut self) {
        for view in &mut self.views {
            view.complete(&mut self.pods);
        }
    }

    /// Adds a frame to each watch. Reports of the `overflowed` fleets were discarded.
    pub(super) fn finish(mut self, overflowed: &BTreeSet<FleetName>) {
        let now = Instant::now();
        for view in &self.views {
            if let Demand::Watch(watch) = &view.demand {
                let gap = view.fleets.keys().any(|fleet| overflowed.contains(fleet));
                watch.finish_round(gap, &mut self.pods, now);
            }
        }
    }
}

/// Pod UIDs are random and do not change, so the lowest ones are a fair and stable sample.
pub(super) fn sample(uids: BTreeSet<Arc<str>>) -> BTreeSet<Arc<str>> {
    uids.into_iter().take(SAMPLE_MAX).collect()
}

/// Returns the demands with their size in a query, in the order in which they get room.
///
/// Administrators come first and unauthenticated clients last. Among namespaces, the one that has used the fewest bytes
/// is next, so a namespace cannot displace one that asks for less.
fn in_fair_order(demands: Vec<(Account, Demand)>) -> impl Iterator<Item = (Demand, usize)> {
    let mut used: BTreeMap<Account, usize> = BTreeMap::new();
    let mut ordered = Vec::new();
    for (account, demand) in demands {
        let bytes = match &demand {
            Demand::Failures(scope, _) => json_bytes(scope),
            Demand::Watch(watch) => json_bytes(&watch.query),
            Demand::FailingObjects(_) => 0,
        };
        let bytes = bytes.max(ENTRY_BYTES_MIN);
        let priority = match account {
            Account::Administrators => 0,
            Account::Namespace(_) => 1,
            Account::Anonymous => 2,
        };

        let total = used.entry(account).or_default();
        *total += bytes;
        ordered.push(((priority, *total), demand, bytes));
    }

    ordered.sort_by_key(|(order, ..)| *order);
    ordered.into_iter().map(|(_, demand, bytes)| (demand, bytes))
}
