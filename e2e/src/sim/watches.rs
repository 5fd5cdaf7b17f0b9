//! This module connects the production watch state machines to the simulated API server over an unreliable network.

use controller::source::cluster::{
    Event, Failure, FailureKind, KINDS, KindWatch, Moment, Output, Request, RequestId, Timing, Version,
};
use testkit::Rng;

use super::api::{self, Api, List};
use super::faults::Faults;

/// A list or watch in progress.
#[derive(Debug)]
struct Stream {
    id: RequestId,
    /// When the response starts.
    at: u64,
    /// The position in the event log, or `None` before the response starts.
    delivered: Option<usize>,
}

#[derive(Debug)]
struct Watched {
    kind: &'static str,
    watch: KindWatch,
    stream: Option<Stream>,
    look: Option<(RequestId, u64)>,
    /// The last completed resync ticket.
    agreed: u64,
    /// How complete the next list is.
    next: List,
}

#[derive(Debug)]
pub(crate) struct Watches {
    watched: Vec<Watched>,
    last_ticket: u64,
    /// Lists take long.
    pub(crate) late: bool,
    /// The API server sends nothing.
    pub(crate) silent: bool,
}

fn moment(now_ms: u64, rng: &mut Rng) -> Moment {
    Moment { now_ms, jitter: u16::try_from(rng.below(1 << 16)).unwrap_or_default() }
}

impl Watches {
    pub(crate) fn new(own_ms: u64, late: bool, rng: &mut Rng) -> Watches {
        let watched = api::KINDS.map(|kind| {
            let known = KINDS.iter().find(|known| known.name == kind).expect("a watched kind");
            let watch = KindWatch::new(known, Timing::default(), moment(own_ms, rng));
            Watched { kind, watch, stream: None, look: None, agreed: 0, next: List::Whole }
        });
        Watches { watched: watched.into(), last_ticket: 0, late, silent: false }
    }

    pub(crate) fn set_next(&mut self, kind: &str, list: List) {
        self.watched.iter_mut().filter(|watched| watched.kind == kind).for_each(|watched| watched.next = list);
    }

    /// Requests a resync of one kind or of all, and returns its ticket.
    pub(crate) fn ask(&mut self, own_ms: u64, part: Option<&str>, rng: &mut Rng) -> u64 {
        self.last_ticket += 1;
        for watched in self.watched.iter_mut().filter(|watched| part.is_none_or(|part| part == watched.kind)) {
            watched.watch.verify(moment(own_ms, rng), self.last_ticket);
        }
        self.last_ticket
    }

    /// Returns the last ticket that all kinds have completed.
    pub(crate) fn seen(&self) -> u64 {
        self.watched.iter().map(|watched| watched.agreed).min().unwrap_or(u64::MAX)
    }

    /// Returns whether any event is undelivered.
    pub(crate) fn is_behind(&self, api: &Api) -> bool {
        let behind = |watched: &Watched| {
            let delivered = watched.stream.as_ref().and_then(|stream| stream.delivered);
            delivered.is_none_or(|delivered| delivered < api.log(watched.kind).len())
        };
        self.watched.iter().any(behind)
    }

    /// Breaks or expires watches at random. The following list may be incomplete.
    pub(crate) fn inject_faults(&mut self, own_ms: u64, rng: &mut Rng, faults: Faults) {
        for watched in &mut self.watched {
            if rng.one_in(faults.list) {
                watched.next = match watched.kind {
                    // Only Services are always numerous enough to trigger the guard.
                    "Service" if rng.one_in(2) => List::Part(rng.index(64)),
                    _ => List::Empty,
                };
                watched.watch.failed(moment(own_ms, rng), Failure::new(FailureKind::Expired, "too old"));
            } else if rng.one_in(faults.watch) {
                let class = *rng.pick(&[FailureKind::Expired, FailureKind::Broken, FailureKind::Unreachable]);
                watched.watch.failed(moment(own_ms, rng), Failure::new(class, "broken"));
            }
        }
    }

    /// Aborts every request in progress.
    pub(crate) fn break_off(&mut self, own_ms: u64, rng: &mut Rng) {
        for watched in &mut self.watched {
            watched.watch.failed(moment(own_ms, rng), Failure::new(FailureKind::Broken, "broken"));
        }
    }

    /// Runs one turn, and returns whether anything happened along with the watches' output.
    pub(crate) fn turn(
        &mut self,
        now: u64,
        own_ms: u64,
        api: &Api,
        rng: &mut Rng,
    ) -> (bool, Vec<(&'static str, Output)>) {
        let (mut busy, mut outs) = (false, Vec::new());
        let wait = if self.late { 1_500 } else { 40 };
        for watched in &mut self.watched {
            if watched.watch.wake_at().is_some_and(|at| at <= own_ms) {
                watched.watch.tick(moment(own_ms, rng));
            }
            watched.send(now, wait, rng);
            if !self.silent {
                busy |= watched.look(now, own_ms, api, rng);
                busy |= watched.listen(now, own_ms, api, rng);
                // Send follow-up requests in the same turn.
                watched.send(now, wait, rng);
            }
            for out in watched.watch.take() {
                match out {
                    Output::Synced(ticket) => watched.agreed = ticket,
                    out => outs.push((watched.kind, out)),
                }
            }
        }
        (busy, outs)
    }

    /// Returns the next wake-up in local time and in virtual time.
    pub(crate) fn next_at(&self) -> (Option<u64>, Option<u64>) {
        let own = self.watched.iter().filter_map(|watched| watched.watch.wake_at()).min();
        let open = |stream: &&Stream| stream.delivered.is_none();
        let lists = self.watched.iter().filter_map(|watched| watched.stream.as_ref().filter(open).map(|s| s.at));
        let looks = self.watched.iter().filter_map(|watched| watched.look.map(|(_, at)| at));
        (own, lists.chain(looks).min())
    }
}

impl Watched {
    /// Cancels obsolete requests and sends new ones.
    fn send(&mut self, now: u64, wait: u64, rng: &mut Rng) {
        let id = self.watch.request().map(|(id, _)| id);
        if self.stream.as_ref().map(|stream| stream.id) != id {
            self.stream = id.map(|id| Stream { id, at: now + rng.below(wait), delivered: None });
        }
        let look = self.watch.verification_request().map(|(id, _)| id);
        if self.look.map(|(id, _)| id) != look {
            self.look = look.map(|id| (id, now + rng.below(20)));
        }
    }

    fn look(&mut self, now: u64, own_ms: u64, api: &Api, rng: &mut Rng) -> bool {
        let due = self.look.take_if(|(_, at)| *at <= now).is_some();
        if due {
            self.watch.verification_page(
                moment(own_ms, rng),
                api.versions(self.kind),
                Version::Number(api.revision),
                None,
            );
        }
        due
    }

    fn listen(&mut self, now: u64, own_ms: u64, api: &Api, rng: &mut Rng) -> bool {
        let Some(stream) = &mut self.stream else { return false };
        let log = api.log(self.kind);
        let Some(delivered) = &mut stream.delivered else {
            let Some((_, request)) = self.watch.request().filter(|_| stream.at <= now) else { return false };
            let revision = Version::Number(api.revision);
            match request {
                Request::Watch { from: Some(version), .. } => {
                    let newer = |entry: &&(u64, Event)| Version::Number(entry.0).is_newer_than(version);
                    stream.delivered = Some(log.len() - log.iter().rev().take_while(newer).count());
                    self.watch.opened();
                }
                Request::Watch { from: None, .. } => {
                    stream.delivered = Some(log.len());
                    let list = std::mem::replace(&mut self.next, List::Whole);
                    let mut events: Vec<Event> = api.list(self.kind, list).into_iter().map(Event::Put).collect();
                    events.push(Event::Bookmark { version: revision, initial_end: true });
                    self.watch.opened();
                    self.watch.events(moment(own_ms, rng), events);
                }
                Request::Page { .. } => {
                    let list = std::mem::replace(&mut self.next, List::Whole);
                    self.watch.page(moment(own_ms, rng), api.list(self.kind, list), revision, None);
                }
            }
            return true;
        };
        // Each kind lags independently.
        if *delivered == log.len() || rng.one_in(3) {
            return *delivered < log.len();
        }
        let until = *delivered + 1 + rng.index(log.len() - *delivered);
        let mut events: Vec<Event> = log[*delivered..until].iter().map(|(_, event)| event.clone()).collect();
        if until == log.len() && rng.one_in(8) {
            events.push(Event::Bookmark { version: Version::Number(api.revision), initial_end: false });
        }
        *delivered = until;
        self.watch.events(moment(own_ms, rng), events);
        true
    }
}
