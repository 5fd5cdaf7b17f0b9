//! How one controller follows the API server: the shipped watch of each kind, at the end of a slow and broken line.

use controller::source::cluster::{
    Class, Event, Failure, KINDS, KindWatch, Moment, Out, Pace, Request, RequestId, Version,
};
use testkit::Rng;

use super::api::{self, Api, List};
use super::faults::Faults;

/// A list or a watch that is being answered.
#[derive(Debug)]
struct Stream {
    id: RequestId,
    /// When the answer begins.
    at: u64,
    /// How much of the log was told; none before the answer began.
    delivered: Option<usize>,
}

#[derive(Debug)]
struct Watched {
    kind: &'static str,
    watch: KindWatch,
    stream: Option<Stream>,
    look: Option<(RequestId, u64)>,
    /// Everything up to this ticket has come.
    agreed: u64,
    /// The next list shows this.
    next: List,
}

/// The watches of all kinds.
#[derive(Debug)]
pub(crate) struct Watches {
    watched: Vec<Watched>,
    last_ticket: u64,
    /// Lists take long.
    pub(crate) late: bool,
    /// Nothing comes.
    pub(crate) silent: bool,
}

fn moment(now_ms: u64, rng: &mut Rng) -> Moment {
    Moment { now_ms, chance: u16::try_from(rng.below(1 << 16)).unwrap_or_default() }
}

impl Watches {
    /// Of a controller that begins at this time of its own clock.
    pub(crate) fn new(own_ms: u64, late: bool, rng: &mut Rng) -> Watches {
        let watched = api::KINDS.map(|kind| {
            let known = KINDS.iter().find(|known| known.name == kind).expect("a kind that is followed");
            let watch = KindWatch::new(known, Pace::default(), moment(own_ms, rng));
            Watched { kind, watch, stream: None, look: None, agreed: 0, next: List::Whole }
        });
        Watches { watched: watched.into(), last_ticket: 0, late, silent: false }
    }

    /// The next list of a kind shows this.
    pub(crate) fn set_next(&mut self, kind: &str, list: List) {
        self.watched.iter_mut().filter(|watched| watched.kind == kind).for_each(|watched| watched.next = list);
    }

    /// Asks for proof that everything that there is has come: of one kind, or of all. Gives the ticket.
    pub(crate) fn ask(&mut self, own_ms: u64, part: Option<&str>, rng: &mut Rng) -> u64 {
        self.last_ticket += 1;
        for watched in self.watched.iter_mut().filter(|watched| part.is_none_or(|part| part == watched.kind)) {
            watched.watch.compare(moment(own_ms, rng), self.last_ticket);
        }
        self.last_ticket
    }

    /// Everything up to this ticket has come.
    pub(crate) fn seen(&self) -> u64 {
        self.watched.iter().map(|watched| watched.agreed).min().unwrap_or(u64::MAX)
    }

    /// Whether something has not come yet.
    pub(crate) fn is_behind(&self, api: &Api) -> bool {
        let behind = |watched: &Watched| {
            let delivered = watched.stream.as_ref().and_then(|stream| stream.delivered);
            delivered.is_none_or(|delivered| delivered < api.log(watched.kind).len())
        };
        self.watched.iter().any(behind)
    }

    /// What breaks: a watch, or the version it goes on from. A list that begins then may show too little.
    pub(crate) fn inject_faults(&mut self, own_ms: u64, rng: &mut Rng, faults: Faults) {
        for watched in &mut self.watched {
            if rng.one_in(faults.list) {
                watched.next = match watched.kind {
                    // The only kind of which there are always enough for the guard.
                    "Service" if rng.one_in(2) => List::Part(rng.index(64)),
                    _ => List::Empty,
                };
                watched.watch.failed(moment(own_ms, rng), Failure::new(Class::Expired, "too old"));
            } else if rng.one_in(faults.watch) {
                let class = *rng.pick(&[Class::Expired, Class::Broken, Class::Unreachable]);
                watched.watch.failed(moment(own_ms, rng), Failure::new(class, "broken"));
            }
        }
    }

    /// Every list that is under way breaks off.
    pub(crate) fn break_off(&mut self, own_ms: u64, rng: &mut Rng) {
        for watched in &mut self.watched {
            watched.watch.failed(moment(own_ms, rng), Failure::new(Class::Broken, "broken"));
        }
    }

    /// One turn: what the API server tells, and what comes of it.
    pub(crate) fn turn(&mut self, now: u64, own_ms: u64, api: &Api, rng: &mut Rng) -> (bool, Vec<(&'static str, Out)>) {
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
                // What it wants now is under way before it is looked at again.
                watched.send(now, wait, rng);
            }
            for out in watched.watch.take() {
                match out {
                    Out::Agreed(ticket) => watched.agreed = ticket,
                    out => outs.push((watched.kind, out)),
                }
            }
        }
        (busy, outs)
    }

    /// When it next does something, in its own time and in virtual time.
    pub(crate) fn next_at(&self) -> (Option<u64>, Option<u64>) {
        let own = self.watched.iter().filter_map(|watched| watched.watch.wake_at()).min();
        let open = |stream: &&Stream| stream.delivered.is_none();
        let lists = self.watched.iter().filter_map(|watched| watched.stream.as_ref().filter(open).map(|s| s.at));
        let looks = self.watched.iter().filter_map(|watched| watched.look.map(|(_, at)| at));
        (own, lists.chain(looks).min())
    }
}

impl Watched {
    /// Gives up what is wanted no more and sends what is.
    fn send(&mut self, now: u64, wait: u64, rng: &mut Rng) {
        let id = self.watch.request().map(|(id, _)| id);
        if self.stream.as_ref().map(|stream| stream.id) != id {
            self.stream = id.map(|id| Stream { id, at: now + rng.below(wait), delivered: None });
        }
        let look = self.watch.look().map(|(id, _)| id);
        if self.look.map(|(id, _)| id) != look {
            self.look = look.map(|id| (id, now + rng.below(20)));
        }
    }

    fn look(&mut self, now: u64, own_ms: u64, api: &Api, rng: &mut Rng) -> bool {
        let due = self.look.take_if(|(_, at)| *at <= now).is_some();
        if due {
            self.watch.looked(moment(own_ms, rng), api.traces(self.kind), Version::Number(api.revision), None);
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
                Request::Follow { from: Some(version), .. } => {
                    let newer = |entry: &&(u64, Event)| Version::Number(entry.0).is_newer_than(version);
                    stream.delivered = Some(log.len() - log.iter().rev().take_while(newer).count());
                    self.watch.opened();
                }
                Request::Follow { from: None, .. } => {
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
        // Each kind lags by itself.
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
