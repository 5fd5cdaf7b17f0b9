//! The simulated Lease has optimistic concurrency, delayed and dropped requests, and foreign writers.

use std::collections::BTreeMap;

use controller::leader::election::{Failed, Input, Observed, Record, WriteFailed};
use testkit::Rng;

use super::faults::Faults;

#[derive(Clone, Debug)]
pub(crate) enum Request {
    Read,
    /// Updates the Lease with this UID and resource version (unconditionally if empty), or creates it if `None`.
    Write(Record, Option<(String, String)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lost {
    No,
    Before,
    After,
}

#[derive(Debug)]
struct Call {
    number: u64,
    request: Request,
    lost: Lost,
    arrives: u64,
    back: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Lease {
    held: Option<Observed>,
    version: u64,
    uids: u64,
    /// Earlier records, for restores.
    copies: Vec<Record>,
    calls: Vec<Call>,
    /// Responses in flight, by request number.
    responses: BTreeMap<u64, (u64, Input)>,
    last_call: u64,
    /// Lease writes that failed with a conflict.
    pub(crate) conflicts: u64,
    /// Whether the epoch counter was ever deleted or rolled back.
    pub(crate) forgot: bool,
}

impl Lease {
    /// Returns a Lease without a holder, as the chart creates it.
    pub(crate) fn made() -> Lease {
        let mut lease = Lease::default();
        lease.store(None, Record::default());
        lease
    }

    fn store(&mut self, uid: Option<String>, record: Record) -> Observed {
        let uid = uid.unwrap_or_else(|| {
            self.uids += 1;
            format!("uid-{}", self.uids)
        });
        self.version += 1;
        self.copies.push(record.clone());
        let observed = Observed { uid, version: self.version.to_string(), record };
        self.held = Some(observed.clone());
        observed
    }

    fn write(&mut self, record: Record, over: Option<(String, String)>) -> Result<Observed, WriteFailed> {
        match (&self.held, over) {
            (None, None) => Ok(self.store(None, record)),
            (Some(held), Some((uid, version)))
                if held.uid == uid && (version.is_empty() || held.version == version) =>
            {
                Ok(self.store(Some(uid), record))
            }
            _ => {
                self.conflicts += 1;
                Err(WriteFailed::Conflict)
            }
        }
    }

    /// Sends a request and returns its number.
    pub(crate) fn send(&mut self, now: u64, request: Request, reachable: bool, rng: &mut Rng, faults: Faults) -> u64 {
        self.last_call += 1;
        let way = |rng: &mut Rng| if rng.one_in(faults.slow_api) { rng.below(1_500) } else { 1 + rng.below(8) };
        let lost = match reachable {
            true if !rng.one_in(faults.lose_api) => Lost::No,
            true if rng.one_in(2) => Lost::After,
            _ => Lost::Before,
        };
        let arrives = now + way(rng);
        let back = arrives + way(rng);
        self.calls.push(Call { number: self.last_call, request, lost, arrives, back });
        self.last_call
    }

    /// Processes the requests that have arrived.
    pub(crate) fn turn(&mut self, now: u64) -> bool {
        let mut due: Vec<Call> = self.calls.extract_if(.., |call| call.arrives <= now).collect();
        due.sort_by_key(|call| (call.arrives, call.number));
        let busy = !due.is_empty();
        for Call { number, request, lost, back, .. } in due {
            if lost == Lost::Before {
                continue;
            }
            let response = match request {
                Request::Read => Input::Read(Ok(self.held.clone())),
                Request::Write(record, over) => Input::Written(self.write(record, over)),
            };
            if lost == Lost::No {
                self.responses.insert(number, (back, response));
            }
        }
        busy
    }

    pub(crate) fn respond(&mut self, now: u64, number: u64) -> Option<Input> {
        let (back, _) = self.responses.get(&number)?;
        if *back > now {
            return None;
        }
        self.responses.remove(&number).map(|(_, response)| response)
    }

    /// Returns the elector input for a timed-out request.
    pub(crate) fn no_answer(is_read: bool) -> Input {
        if is_read { Input::Read(Err(Failed)) } else { Input::Written(Err(WriteFailed::Unknown)) }
    }

    /// Returns the time of the next scheduled event.
    pub(crate) fn next_at(&self) -> Option<u64> {
        let responses = self.responses.values().map(|(back, _)| *back);
        self.calls.iter().map(|call| call.arrives).chain(responses).min()
    }

    pub(crate) fn delete(&mut self) {
        self.held = None;
        self.forgot = true;
    }

    /// Restores a random earlier record.
    pub(crate) fn restore(&mut self, rng: &mut Rng) {
        if self.copies.is_empty() {
            return;
        }
        let record = rng.pick(&self.copies).clone();
        let uid = self.held.as_ref().filter(|_| rng.one_in(2)).map(|held| held.uid.clone());
        self.store(uid, record);
        self.forgot = true;
    }

    /// Gives the Lease to a foreign holder.
    pub(crate) fn hold(&mut self, rng: &mut Rng) {
        let Some(Observed { uid, record, .. }) = self.held.clone() else { return };
        let lease_ms = 1_000 * (1 + rng.below(3));
        let transitions = record.transitions.saturating_add(1);
        let record = Record { holder: "foreign".to_owned(), address: String::new(), lease_ms, transitions, ..record };
        self.store(Some(uid), record);
    }

    /// Bumps the resource version without changing the record.
    pub(crate) fn annotate(&mut self) {
        if let Some(Observed { uid, record, .. }) = self.held.clone() {
            self.store(Some(uid), record);
        }
    }
}
