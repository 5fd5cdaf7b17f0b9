//! Tests that the cache converges despite aborted streams and dropped, repeated or late events.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use serde_json::json;
use translate::{Change, NamespacedName, Object};

use super::super::cache::{Item, ObjectVersion};
use super::super::failure::{Failure, FailureKind};
use super::super::kinds::{KINDS, Kind};
use super::super::types::{Event, Moment, Output, Request, RequestId, State, Timing};
use super::*;
use crate::source::version::{Uid, Version};

fn kind(name: &str) -> &'static Kind {
    KINDS.iter().find(|kind| kind.name == name).unwrap()
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ObjectState {
    uid: u64,
    version: u64,
    readable: bool,
}

/// A model API server with one kind.
#[derive(Default)]
struct Api {
    objects: BTreeMap<u8, ObjectState>,
    /// The version, name and new state of each write.
    history: Vec<(u64, u8, Option<ObjectState>)>,
    version: u64,
    oldest: u64,
    streaming: bool,
    /// The page size.
    page: usize,
}

fn key(name: u8) -> NamespacedName {
    NamespacedName::new("n", format!("o{name}"))
}

fn object(name: u8, state: &ObjectState) -> Arc<Object> {
    let metadata = json!({ "name": format!("o{name}"), "namespace": "n", "uid": state.uid.to_string(), "generation": state.version });
    let value = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata });
    Arc::new(Object::from_value(value).unwrap())
}

fn item(name: u8, state: &ObjectState) -> Item {
    let object = if state.readable { Ok(object(name, state)) } else { Err("unreadable".to_owned()) };
    Item {
        written: None,
        writer: None,
        stored: None,
        key: key(name),
        uid: Uid::from(&*state.uid.to_string()),
        version: Version::Number(state.version),
        object,
    }
}

fn object_version(name: u8, uid: u64, version: u64) -> ObjectVersion {
    ObjectVersion { key: key(name), uid: Uid::from(&*uid.to_string()), version: Version::Number(version) }
}

impl Api {
    fn write(&mut self, name: u8, act: u8) {
        self.version += 1;
        let version = self.version;
        let old = self.objects.get(&name).cloned();
        let new = match (act % 5, old) {
            (0, Some(_)) => None,
            (1, Some(old)) => Some(ObjectState { version, readable: false, ..old }),
            (_, Some(old)) => Some(ObjectState { version, readable: true, ..old }),
            (1, None) => Some(ObjectState { uid: version, version, readable: false }),
            (_, None) => Some(ObjectState { uid: version, version, readable: true }),
        };
        match &new {
            Some(state) => drop(self.objects.insert(name, state.clone())),
            None => drop(self.objects.remove(&name)),
        }
        self.history.push((version, name, new));
    }
}

/// The progress of the request in flight.
#[derive(Default)]
struct Open {
    id: RequestId,
    /// The remainder of a paginated list.
    pages: Option<Listed>,
    /// The version up to which the stream has sent events.
    reported: Option<u64>,
}

/// The rest of a list and its version.
type Listed = (Vec<(u8, ObjectState)>, u64);

struct Harness {
    api: Api,
    watch: KindWatch,
    now_ms: u64,
    open: Open,
    verification_page: Option<Listed>,
    /// The result of applying all emitted changes.
    cached: BTreeMap<String, Arc<Object>>,
    first: bool,
    synced_ticket: u64,
    unreadable: BTreeMap<String, String>,
}

impl Harness {
    fn new(streaming: bool) -> Harness {
        let timing = Timing { watch_s: 10, ..Timing::default() };
        Harness {
            api: Api { streaming, page: 2, ..Api::default() },
            watch: KindWatch::new(kind("ConfigMap"), timing, Moment::default()),
            now_ms: 0,
            open: Open::default(),
            verification_page: None,
            cached: BTreeMap::new(),
            first: false,
            synced_ticket: 0,
            unreadable: BTreeMap::new(),
        }
    }

    fn moment(&self) -> Moment {
        Moment { now_ms: self.now_ms, jitter: 7 }
    }

    fn take(&mut self) {
        for out in self.watch.take() {
            let changes = match out {
                Output::Observed(changes) => {
                    assert!(self.first, "something was seen to happen before the first list");
                    changes
                }
                Output::Listed { changes, objects, .. } => {
                    self.first = true;
                    assert_eq!(objects, self.watch.objects());
                    changes
                }
                Output::Findings(findings) => {
                    for (key, why) in findings {
                        match why {
                            Some(why) => drop(self.unreadable.insert(key.to_string(), why)),
                            None => drop(self.unreadable.remove(&key.to_string())),
                        }
                    }
                    continue;
                }
                Output::Stored(_) => Vec::new(),
                Output::Synced(ticket) => {
                    assert!(ticket > self.synced_ticket, "a ticket is completed once");
                    self.synced_ticket = ticket;
                    continue;
                }
            };
            for change in changes {
                match change {
                    Change::Put(object) => drop(self.cached.insert(object.key().to_string(), object)),
                    Change::Delete(gone) => {
                        let name = format!("{}/{}", gone.namespace, gone.name);
                        assert!(self.cached.remove(&name).is_some(), "{name} was removed that was not there");
                    }
                    Change::Settings(_) => unreachable!(),
                }
            }
        }
    }

    /// Advances the request in flight by one step.
    fn response(&mut self, repeat: bool) {
        let moment = self.moment();
        let Some((id, request)) = self.watch.request().map(|(id, request)| (id, request.clone())) else { return };
        if self.open.id != id {
            let pages = match &request {
                Request::Page { continue_token: None, .. } => Some((
                    self.api.objects.iter().map(|(name, state)| (*name, state.clone())).collect(),
                    self.api.version,
                )),
                // Later pages come from the same snapshot.
                Request::Page { .. } => self.open.pages.take(),
                Request::Watch { .. } => None,
            };
            self.open = Open { id, pages, reported: None };
        }
        match request {
            Request::Page { .. } => {
                let Some((rest, version)) = &mut self.open.pages else {
                    return self.watch.failed(moment, Failure::new(FailureKind::Expired, "an old token"));
                };
                let version = *version;
                let page: Vec<_> =
                    rest.drain(..self.api.page.min(rest.len())).map(|(name, s)| item(name, &s)).collect();
                let continue_token = (!rest.is_empty()).then(|| "t".to_owned());
                self.watch.page(moment, page, Version::Number(version), continue_token);
            }
            Request::Watch { from: None, .. } if self.open.reported.is_none() => {
                if !self.api.streaming {
                    return self.watch.failed(moment, Failure::from_status(422, None, "no such thing"));
                }
                self.open.reported = Some(self.api.version);
                let there = self.api.objects.iter().map(|(name, state)| Event::Put(item(*name, state)));
                let end = Event::Bookmark { version: Version::Number(self.api.version), initial_end: true };
                self.watch.events(moment, there.chain([end]).collect());
            }
            Request::Watch { from, .. } => {
                let from = from.map(|from| from.to_string().parse().unwrap());
                let reported = self.open.reported.or(from).unwrap();
                if reported < self.api.oldest {
                    return self.watch.failed(moment, Failure::new(FailureKind::Expired, "an old version"));
                }
                // Events may be replayed.
                let begin = if repeat { reported.saturating_sub(3).max(self.api.oldest) } else { reported };
                let mut events = Vec::new();
                for (version, name, state) in self.api.history.iter().filter(|(version, _, _)| *version > begin).take(3)
                {
                    let uid = |name: u8, before: u64| {
                        let states = self.api.history.iter().filter(|(v, n, _)| *n == name && *v < before);
                        states.filter_map(|(_, _, state)| state.as_ref()).next_back().map_or(0, |state| state.uid)
                    };
                    events.push(match state {
                        Some(state) => Event::Put(item(*name, state)),
                        None => Event::Deleted(object_version(*name, uid(*name, *version), *version)),
                    });
                    self.open.reported = Some(reported.max(*version));
                }
                if events.is_empty() {
                    let version = Version::Number(self.api.version);
                    events.push(Event::Bookmark { version, initial_end: false });
                }
                self.watch.events(moment, events);
            }
        }
    }

    /// Advances the verification by one step.
    fn list_versions(&mut self) {
        let moment = self.moment();
        let Some(continue_token) =
            self.watch.verification_request().map(|(_, continue_token)| continue_token.is_some())
        else {
            return;
        };
        let going_on = self.verification_page.take().filter(|_| continue_token);
        let (mut rest, version) = match going_on {
            Some(listed) => listed,
            None if continue_token => {
                return self.watch.verification_failed(moment, &Failure::new(FailureKind::Expired, "an old token"));
            }
            None => (self.api.objects.iter().map(|(n, s)| (*n, s.clone())).collect::<Vec<_>>(), self.api.version),
        };
        let page =
            rest.drain(..self.api.page.min(rest.len())).map(|(n, s)| object_version(n, s.uid, s.version)).collect();
        let continue_token = (!rest.is_empty()).then(|| "t".to_owned());
        self.verification_page = continue_token.is_some().then_some((rest, version));
        self.watch.verification_page(moment, page, Version::Number(version), continue_token);
    }

    fn fail(&mut self, which: u8) {
        let class = match which % 6 {
            0 => FailureKind::Broken,
            1 => FailureKind::Forbidden,
            2 => FailureKind::Unreachable,
            3 => FailureKind::Refused(500),
            4 => FailureKind::TimedOut,
            _ => FailureKind::Expired,
        };
        let moment = self.moment();
        if self.watch.request().is_some() {
            self.open.id = 0;
            self.watch.failed(moment, Failure::new(class, "on purpose"));
        }
    }

    /// Requests a sync and runs until it completes.
    fn settle(&mut self) {
        let moment = self.moment();
        let ticket = self.synced_ticket.max(1_000) + 1;
        self.watch.verify(moment, ticket);
        for _ in 0..400 {
            self.take();
            if self.synced_ticket >= ticket {
                return self.check();
            }
            self.now_ms += 100;
            let moment = self.moment();
            if self.watch.wake_at().is_some_and(|at| at <= self.now_ms) {
                self.watch.tick(moment);
            }
            self.response(false);
            self.list_versions();
        }
        panic!("the ticket was never completed: {:?}", self.watch);
    }

    fn check(&self) {
        let expected: Vec<String> = self.api.objects.keys().map(|name| key(*name).to_string()).collect();
        for (name, state) in &self.api.objects {
            let key = key(*name).to_string();
            let cached = self.cached.get(&key);
            if state.readable {
                assert_eq!(cached, Some(&object(*name, state)), "{key} is as the server has it");
            } else {
                assert!(self.unreadable.contains_key(&key), "{key} is named");
                let uid = cached.map(|cached| cached.metadata().uid.to_string());
                assert!(uid.is_none_or(|uid| uid == state.uid.to_string()), "{key} is not another object of that name");
            }
            assert_eq!(self.unreadable.contains_key(&key), !state.readable, "{key}");
        }
        assert!(
            self.cached.keys().all(|key| expected.contains(key)),
            "{:?} is more than {expected:?}",
            self.cached.keys()
        );
        assert_eq!(self.unreadable.keys().filter(|key| !expected.contains(key)).count(), 0);
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Write(u8, u8),
    Received(bool),
    Look,
    Fail(u8),
    Ended,
    Forget,
    /// Drops an event.
    Lose,
    Pass(u16),
    Ask,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (0..5_u8, any::<u8>()).prop_map(|(name, act)| Step::Write(name, act)),
        6 => any::<bool>().prop_map(Step::Received),
        2 => Just(Step::Look),
        2 => any::<u8>().prop_map(Step::Fail),
        1 => Just(Step::Ended),
        1 => Just(Step::Forget),
        1 => Just(Step::Lose),
        3 => any::<u16>().prop_map(Step::Pass),
        1 => Just(Step::Ask),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::scaled(80, 400)))]

    #[test]
    fn the_cache_converges_to_the_server_state(streaming in any::<bool>(), steps in prop::collection::vec(step(), 0..120)) {
        let mut harness = Harness::new(streaming);
        let mut ticket = 0;
        for step in steps {
            let moment = harness.moment();
            match step {
                Step::Write(name, act) => harness.api.write(name, act),
                Step::Received(repeat) => harness.response(repeat),
                Step::Look => harness.list_versions(),
                Step::Fail(which) => harness.fail(which),
                Step::Ended => {
                    if harness.watch.request().is_some_and(|(_, request)| matches!(request, Request::Watch { .. })) {
                        harness.open.id = 0;
                        harness.watch.ended(moment);
                    }
                }
                Step::Forget => {
                    harness.api.oldest = harness.api.version;
                    harness.open.pages = None;
                }
                Step::Lose => {
                    if let Some(reported) = &mut harness.open.reported {
                        *reported = (*reported + 1).min(harness.api.version);
                    }
                }
                Step::Pass(ms) => {
                    harness.now_ms += u64::from(ms);
                    let moment = harness.moment();
                    harness.watch.tick(moment);
                }
                Step::Ask => {
                    ticket += 1;
                    harness.watch.verify(moment, ticket);
                }
            }
            harness.take();
        }
        harness.settle();
        // Check that it keeps working afterwards.
        harness.api.write(1, 0);
        harness.settle();
    }
}

fn put(version: u64) -> Event {
    Event::Put(item(1, &ObjectState { uid: 1, version, readable: true }))
}

/// Returns a watch after an empty list at version 10.
fn watching() -> KindWatch {
    let mut watch: KindWatch = KindWatch::new(kind("ConfigMap"), Timing::default(), Moment::default());
    let end = Event::Bookmark { version: Version::Number(10), initial_end: true };
    watch.events(Moment::default(), vec![end]);
    watch.take();
    watch
}

fn from(watch: &KindWatch) -> Option<u64> {
    match watch.request() {
        Some((_, Request::Watch { from: Some(Version::Number(from)), .. })) => Some(*from),
        _ => None,
    }
}

#[test]
fn replayed_events_are_ignored() {
    let mut watch = watching();
    let gone = Event::Deleted(object_version(1, 1, 13));
    watch.events(Moment::default(), vec![put(9), put(11), put(12), put(11), gone, put(12)]);
    assert_eq!(watch.objects(), 0, "it is gone whatever is repeated");
    watch.ended(Moment { now_ms: 60_000, jitter: 0 });
    assert_eq!(from(&watch), Some(13));
}

#[test]
fn a_short_idle_watch_resumes_immediately_and_verification_prunes_tombstones() {
    let timing = Timing { watch_s: Timing::SHORT_WATCH_S, ..Timing::default() };
    let mut watch: KindWatch = KindWatch::new(kind("IngressClass"), timing, Moment::default());
    let end = Event::Bookmark { version: Version::Number(10), initial_end: true };
    watch.events(Moment::default(), vec![end, put(11), Event::Deleted(object_version(1, 1, 12))]);
    let mut now_ms = 0;
    for jitter in [0, 30_000, u16::MAX] {
        watch.ended(Moment { now_ms, jitter });
        assert_eq!((watch.state(), from(&watch)), (State::Watching, Some(12)));
        let Some((_, Request::Watch { seconds, .. })) = watch.request() else { panic!("{watch:?}") };
        assert_eq!(*seconds, 4);
        now_ms += u64::from(*seconds) * 1_000;
    }
    assert!(watch.cache.deleted_at(&key(1)).is_some());
    watch.verify(Moment { now_ms, jitter: 0 }, 1);
    watch.verification_page(Moment { now_ms, jitter: 0 }, Vec::new(), Version::Number(12), None);
    assert!(watch.cache.deleted_at(&key(1)).is_none(), "no bookmark comes that would say so");
}

#[test]
fn a_shorter_timeout_replaces_an_open_watch_or_streaming_list_at_once_and_a_longer_one_does_not() {
    let short = Timing { watch_s: Timing::SHORT_WATCH_S, ..Timing::default() };
    let listing = KindWatch::new(kind("IngressClass"), Timing::default(), Moment::default());
    for (mut watch, version) in [(watching(), Some(10)), (listing, None)] {
        let old = watch.request().unwrap().0;
        assert!(watch.set_timing(Moment::default(), short));
        let Some((new, Request::Watch { seconds: 4, .. })) = watch.request() else { panic!("{watch:?}") };
        assert_ne!(new, old);
        assert_eq!(from(&watch), version);

        assert!(!watch.set_timing(Moment::default(), Timing::default()));
        assert_eq!(watch.request().unwrap().0, new);
    }
}

#[test]
fn backoff_grows_to_its_limit_and_resets_after_an_event() {
    for (class, last) in
        [(FailureKind::Forbidden, [6_400, 10_000, 10_000]), (FailureKind::Unreachable, [4_000, 4_000, 4_000])]
    {
        let mut watch = watching();
        let mut now_ms = 0;
        let mut waits = Vec::new();
        for _ in 0..8 {
            watch.failed(Moment { now_ms, jitter: u16::MAX }, Failure::new(class, "no"));
            let at = watch.wake_at().unwrap();
            waits.push(at - now_ms);
            now_ms = at;
            watch.tick(Moment { now_ms, jitter: 0 });
        }
        assert_eq!((&waits[..5], &waits[5..]), (&[200, 400, 800, 1_600, 3_200][..], &last[..]), "{class:?}");
        watch.events(Moment { now_ms, jitter: 0 }, vec![put(20)]);
        watch.ended(Moment { now_ms, jitter: 0 });
        assert_eq!((watch.state(), from(&watch)), (State::Watching, Some(20)));
    }
}

#[test]
fn retries_during_an_outage_are_bounded_and_recovery_takes_seconds() {
    const HOUR_MS: u64 = 3_600_000;
    for jitter in [0, 30_000, u16::MAX] {
        let mut watch = watching();
        watch.events(Moment::default(), vec![put(11)]);
        watch.take();
        let (mut now_ms, mut requests) = (0, 0);
        while now_ms < HOUR_MS {
            if watch.request().is_some() {
                requests += 1;
                watch.failed(Moment { now_ms, jitter }, Failure::new(FailureKind::Unreachable, "connection refused"));
            }
            if watch.verification_request().is_some() {
                watch.verification_failed(
                    Moment { now_ms, jitter },
                    &Failure::new(FailureKind::Unreachable, "connection refused"),
                );
            }
            now_ms = watch.wake_at().unwrap();
            watch.tick(Moment { now_ms, jitter });
        }
        assert!(now_ms < HOUR_MS + 4_000, "found {} ms after its return", now_ms - HOUR_MS);
        assert!((900..=1_810).contains(&requests), "asked {requests} times in an hour");
        assert_eq!((from(&watch), watch.objects()), (Some(11), 1), "it resumes");
        assert!(watch.take().is_empty() && watch.has_listed(), "no object is removed during the outage");
    }
}

#[test]
fn a_server_that_lost_its_history_is_relisted_immediately_only_once() {
    let mut watch = watching();
    let mut now_ms = 0;
    for _ in 0..20 {
        watch.failed(Moment { now_ms, jitter: u16::MAX }, Failure::new(FailureKind::Unreachable, "connection refused"));
        now_ms = watch.wake_at().unwrap();
        watch.tick(Moment { now_ms, jitter: 0 });
    }
    let expired = || Failure::from_status(410, None, "too old resource version");
    watch.opened();
    watch.failed(Moment { now_ms, jitter: 0 }, expired());
    assert!(matches!(watch.request(), Some((_, Request::Watch { from: None, .. }))), "{watch:?}");
    watch.failed(Moment { now_ms, jitter: u16::MAX }, Failure::from_status(500, None, "not yet"));
    assert_eq!(watch.wake_at(), Some(now_ms + 800), "the outage does not lengthen the backoff");
    // A second 410 in a row must back off.
    now_ms += 800;
    watch.tick(Moment { now_ms, jitter: 0 });
    watch.page(Moment { now_ms, jitter: 0 }, Vec::new(), Version::Number(90), None);
    watch.failed(Moment { now_ms, jitter: u16::MAX }, expired());
    assert_eq!(watch.state(), State::Waiting);
    now_ms += 60_000;
    watch.tick(Moment { now_ms, jitter: 0 });
    let end = Event::Bookmark { version: Version::Number(95), initial_end: true };
    watch.events(Moment { now_ms, jitter: 0 }, vec![end, put(96)]);
    watch.failed(Moment { now_ms, jitter: 0 }, expired());
    assert_eq!(watch.state(), State::Listing, "a later event mentioned the object");
}

#[test]
fn a_version_that_the_server_does_not_know_any_more_leads_to_a_list() {
    let mut watch = watching();
    for refusals in 1..=3 {
        watch.failed(Moment::default(), Failure::from_status(504, None, "too large resource version"));
        watch.tick(Moment { now_ms: 60_000 * refusals, jitter: 0 });
    }
    assert!(matches!(watch.request(), Some((_, Request::Watch { from: None, .. }))), "{watch:?}");
}

#[test]
fn a_404_for_a_required_kind_is_not_an_empty_list() {
    let mut watch: KindWatch = KindWatch::new(kind("Secret"), Timing::default(), Moment::default());
    watch.failed(Moment::default(), Failure::from_status(404, None, "not here"));
    assert!(!watch.has_listed() && watch.take().is_empty());
    assert_eq!(watch.state(), State::Waiting);
}

#[test]
fn every_version_of_a_kind_is_tried_before_it_counts_as_missing() {
    let mut watch: KindWatch = KindWatch::new(kind("TLSRoute"), Timing::default(), Moment::default());
    for version in ["v1", "v1alpha3", "v1alpha2"] {
        assert_eq!(watch.api_version(), format!("gateway.networking.k8s.io/{version}"));
        watch.failed(Moment::default(), Failure::from_status(404, None, "not here"));
    }
    assert_eq!(watch.state(), State::Absent);
    assert!(watch.has_listed());
    let at = watch.wake_at().unwrap();
    watch.tick(Moment { now_ms: at, jitter: 0 });
    assert_eq!(watch.api_version(), "gateway.networking.k8s.io/v1");
}
