//! What the API server lacks of an object: what the report says, less what the watch shows and what we wrote since. Pure.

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
use crate::report::events::{LIVE, PARTLY_LIVE};
use crate::report::subjects::Subject;
use crate::report::{Desired, Report};
use crate::source::cluster::Stored;

/// For how long after a spec was written it is news that it is live, in seconds. Half of the time for which an API server keeps Events
/// (`--event-ttl`), so that a new leader still finds the one that was written.
const NEWS_S: i64 = 30 * 60;
/// How long the last proxies are waited for before they are named.
const PATIENCE_US: u64 = 10 * SECOND;
/// So many Events are remembered of an object: more than there are reasons.
const REMEMBERED: usize = 64;

/// A write, and the version of the object that it was worked out from.
#[derive(Debug)]
pub(super) enum Write {
    /// A merge patch of its status.
    Status(Arc<Stored>, Value),
    /// An Event about it.
    Event(Arc<Stored>, Event),
}

/// What is known at the moment of a look.
pub(super) struct Look<'a> {
    pub(super) report: &'a Report,
    pub(super) desired: &'a dyn Desired,
    /// By the hub's clock.
    pub(super) now_us: u64,
    /// By the calendar.
    pub(super) time: Timestamp,
    /// For how long proxies have been waited for.
    pub(super) awaited_us: u64,
}

/// What a leader knows beside the report.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// What is to be said of ProxyFleets.
    pub(super) fleets: BTreeMap<ObjectId, ProxyFleetStatus>,
    /// The Events that were there when the lead began.
    pub(super) inherited: HashSet<EventId>,
    /// Those written since, the oldest first.
    said: HashMap<ObjectId, Vec<EventId>>,
    /// Answers to our writes, until the watch has shown them.
    ahead: HashMap<ObjectId, Arc<Stored>>,
}

impl Plan {
    /// The next write for a key.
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

    /// A write of a status ended: with the object as it is now, if that is known.
    pub(super) fn patched(&mut self, object: &ObjectId, answer: Option<Stored>) {
        match answer {
            Some(answer) => self.ahead.insert(object.clone(), Arc::new(answer)),
            None => self.ahead.remove(object),
        };
    }

    /// An Event is there.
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
        // That a version cannot be read or translated is what there is to say of it.
        let is_judged = *is_translated || stored.object.is_none() || report.faults.contains(object);
        // The Gateway API has conditions for everything.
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
