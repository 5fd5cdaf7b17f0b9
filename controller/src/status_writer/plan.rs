//! Computes an object's next write by comparing the report with the watch cache and recent writes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use status::{Event, EventType};
use translate::objects::ProxyFleetStatus;
use translate::{Object, ObjectId, Served};

use super::event::{self, EventId};
use super::patch::{self, Claim};
use super::queue::{Key, Need, Part, SECOND};
use crate::fleets::Fleets;
use crate::report::Report;
use crate::report::events::{LIVE, PARTLY_LIVE};
use crate::report::subjects::Subject;
use crate::source::cluster::Stored;

/// How long after a spec change a `Live` Event is still written. Half the default `--event-ttl`, so that a new leader
/// still finds an existing one.
const NEWS_S: i64 = 30 * 60;
/// How long to wait for lagging proxies before writing `PartlyLive`.
const PATIENCE_US: u64 = 10 * SECOND;
/// The number of Event IDs kept per object; more than the number of reasons.
const REMEMBERED: usize = 64;

/// A write, with the object version that it was computed from.
#[derive(Debug)]
pub(super) enum Write {
    /// A merge patch for the status subresource.
    Status(Arc<Stored>, Value),
    /// A new Event.
    Event(Arc<Stored>, Event),
}

/// The inputs for checking one object.
pub(super) struct Look<'a> {
    pub(super) report: &'a Report,
    pub(super) desired: &'a Fleets,
    /// The report's monotonic clock.
    pub(super) now_us: u64,
    /// The wall clock.
    pub(super) time: Timestamp,
    /// How long the object has been waiting for proxies.
    pub(super) awaited_us: u64,
}

/// The status writer's state for one leadership term.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The desired status of each ProxyFleet.
    pub(super) fleets: BTreeMap<ObjectId, ProxyFleetStatus>,
    /// Events that existed when the term started.
    pub(super) inherited: HashSet<EventId>,
    /// Events written in this term, oldest first.
    said: HashMap<ObjectId, Vec<EventId>>,
    /// Patch responses that the watch has not caught up with.
    ahead: HashMap<ObjectId, Arc<Stored>>,
}

impl Plan {
    /// Returns the next write for a key.
    pub(super) fn need(&mut self, (object, part): &Key, look: &Look<'_>) -> Need<Write> {
        let Some(subject) = look.report.subjects.all.get(object) else {
            self.said.remove(object);
            self.ahead.remove(object);
            return Need::Nothing;
        };
        match part {
            Part::Status => self.status(object, subject, look).map_or(Need::Nothing, Need::Write),
            Part::Events => self.event(object, subject, look),
        }
    }

    /// Records the result of a status patch: the updated object, if known.
    pub(super) fn patched(&mut self, object: &ObjectId, answer: Option<Stored>) {
        match answer {
            Some(answer) => self.ahead.insert(object.clone(), Arc::new(answer)),
            None => self.ahead.remove(object),
        };
    }

    /// Records that an Event exists.
    pub(super) fn said(&mut self, object: &ObjectId, id: EventId) {
        let said = self.said.entry(object.clone()).or_default();
        if said.len() == REMEMBERED {
            said.remove(0);
        }
        said.push(id);
    }

    fn status(&mut self, object: &ObjectId, subject: &Subject, look: &Look<'_>) -> Option<Write> {
        if self.ahead.get(object).is_some_and(|ahead| !ahead.version.is_newer_than(&subject.stored.version)) {
            self.ahead.remove(object);
        }
        let stored = self.ahead.get(object).unwrap_or(&subject.stored);
        let there: Value = serde_json::from_str(&stored.status).ok()?;
        let (report, now) = (look.report, format!("{:.0}", look.time));
        let draft = report.drafts.get(object);
        let patch = match subject.stored.object.as_deref().filter(|_| subject.is_translated)? {
            Object::Ingress(_) => {
                let claim = match (draft.map(|draft| draft.served), report.addresses_of(object)) {
                    (None, _) => Claim::Foreign,
                    (_, None) => Claim::Unknown,
                    (Some(Served::Refused), Some(addresses)) => Claim::Refused(addresses),
                    (_, Some(addresses)) => Claim::Served(addresses),
                };
                patch::ingress(&there, stored.has_our_addresses, claim)
            }
            Object::Gateway(it) => patch::gateway_api(&there, it, &draft?.conditions, &report.subjects.gateways, &now),
            _ => patch::proxy_fleet(&there, self.fleets.get(object)?, &now),
        };
        Some(Write::Status(Arc::clone(stored), patch?))
    }

    fn event(&self, object: &ObjectId, Subject { stored, is_translated }: &Subject, look: &Look<'_>) -> Need<Write> {
        let report = look.report;
        let is_ingress = object.kind() == "Ingress" && report.drafts.contains_key(object);
        // An unreadable or untranslatable version is reported too.
        let is_judged = *is_translated || stored.object.is_none() || report.faults.contains(object);
        // Gateway API objects use conditions instead of Events.
        if !(is_judged && (is_ingress || object.kind() == "ProxyFleet")) {
            return Need::Nothing;
        }
        let is_new = |event: &Event| {
            let id = EventId::of(stored, event);
            !self.inherited.contains(&id) && !self.said.get(object).is_some_and(|said| said.contains(&id))
        };
        let write = |event| Need::Write(Write::Event(Arc::clone(stored), event));
        if let Some(event) = event::folded(report.events(object)).into_iter().find(is_new) {
            return write(event);
        }
        let note = |reason: &str, message| Event { kind: EventType::Normal, reason: reason.to_owned(), message };
        let is_news = look.time.as_second() - stored.spec_written_s < NEWS_S && is_new(&note(LIVE, String::new()));
        if !(is_ingress && is_news && report.is_whole(object)) {
            return Need::Nothing;
        }
        let liveness = report.liveness(object, look.desired, look.now_us).filter(|liveness| liveness.live > 0);
        let Some(status::Liveness { live, of, lagging }) = liveness else { return Need::Later };
        let message = format!("generation {} is live on {live} of {of} proxies", stored.generation);
        if live == of {
            return write(note(LIVE, message));
        }
        let partly = note(PARTLY_LIVE, format!("{message}; not on {}", lagging.join(", ")));
        if look.awaited_us >= PATIENCE_US && is_new(&partly) { write(partly) } else { Need::Later }
    }
}
