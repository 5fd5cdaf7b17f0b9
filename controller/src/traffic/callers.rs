//! Holds what callers currently want, within limits that no account can use up for another.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use traffic_views::{Coverage, FailingObject, Failures, Scope, Subject};

use super::watch::{Subscription, Watch};

/// The different scopes whose failures one account can request for one round.
const SCOPES_MAX: usize = 16;
const ADMINISTRATOR_SCOPES_MAX: usize = 64;
/// Half of the concurrent requests that the tenant API allows a namespace.
const NAMESPACE_STREAMS_MAX: usize = 8;
const TENANT_STREAMS_MAX: usize = 64;
/// How many queued streams start in one round. Among 64 streams, a turn then lasts at least 8 s.
const STARTS_PER_ROUND: usize = 8;
const ADMINISTRATOR_STREAMS_MAX: usize = 32;
/// How long a watch outlives its last stream, so that the client can resume it.
const LINGER: Duration = Duration::from_secs(5);

/// Whose limits a request counts against. The variants are in the order of their priority.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Account {
    Administrators,
    Namespace(String),
    /// All clients of the listeners that serve only read-only status.
    Anonymous,
}

/// Why a caller gets no view.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the failures of {0} other objects were requested within this second; try again")]
    TooManyScopes(usize),
    #[error("the limit of {0} concurrent `tail` and `top` commands is reached; end one of them")]
    TooManyStreams(usize),
    #[error(
        "all tenants together run {TENANT_STREAMS_MAX} `tail` and `top` commands, so each namespace gets only one; \
         end the other one"
    )]
    TooManyTenantStreams,
    #[error("this controller replica is no longer the leader")]
    NotLeading,
}

/// The merged reports for a scope, or for the objects that fail most.
#[derive(Debug, Default)]
pub(crate) struct Collected {
    pub(crate) failures: Failures,
    pub(crate) objects: Vec<FailingObject>,
    pub(crate) coverage: Coverage,
}

/// Passes the result to all who asked the same.
pub(super) type Reply = watch::Sender<Option<Arc<Collected>>>;

/// A view that the next round must collect.
#[derive(Debug)]
pub(super) enum Demand {
    Failures(Scope, Reply),
    FailingObjects(Reply),
    Watch(Arc<Watch>),
}

/// A stream, which keeps its watch running.
#[derive(Debug)]
struct Stream {
    account: Account,
    watch: Arc<Watch>,
    /// Cancelled when either this value or the [`Subscription`] is dropped.
    ended: DropGuard,
    /// When a round first found the stream ended.
    ended_at: Option<Instant>,
}

impl Stream {
    fn open(account: Account, watch: Arc<Watch>, after: Option<&str>) -> (Stream, Subscription) {
        let ended = CancellationToken::new();
        let subscription = watch.subscribe(after, ended.clone());
        (Stream { account, watch, ended: ended.drop_guard(), ended_at: None }, subscription)
    }

    /// Returns whether the stream is open, or its client may still resume it.
    fn is_kept(&mut self, now: Instant) -> bool {
        self.is_open() || now < *self.ended_at.get_or_insert(now) + LINGER
    }

    fn is_open(&self) -> bool {
        !self.ended.token().is_cancelled()
    }

    fn is_of_tenant(&self) -> bool {
        self.account != Account::Administrators
    }
}

/// The requests that wait for the next round, and the streams.
#[derive(Debug, Default)]
pub(super) struct Callers {
    requests: BTreeMap<Option<Scope>, (Account, Reply)>,
    /// Oldest first.
    streams: Vec<Stream>,
    /// The streams that wait for their turn, oldest first. Each is the only one of its namespace.
    queue: Vec<Stream>,
}

impl Callers {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.streams.is_empty() && self.queue.is_empty()
    }

    /// Requests the failures of `scope` from the next round, or the objects that fail most.
    pub(super) fn ask(
        &mut self,
        account: Account,
        scope: Option<Scope>,
    ) -> Result<watch::Receiver<Option<Arc<Collected>>>, Refusal> {
        if let Some((charged, reply)) = self.requests.get_mut(&scope) {
            *charged = account.min(charged.clone());
            return Ok(reply.subscribe());
        }

        let limit = if account == Account::Administrators { ADMINISTRATOR_SCOPES_MAX } else { SCOPES_MAX };
        if self.requests.values().filter(|(charged, _)| *charged == account).count() >= limit {
            return Err(Refusal::TooManyScopes(limit));
        }

        let (reply, receiver) = watch::channel(None);
        self.requests.insert(scope, (account, reply));
        Ok(receiver)
    }

    /// Opens a stream of the watch with this scope and subject, which is started unless it runs.
    ///
    /// If tenants hold all their streams, the first stream of a namespace is queued, and has no frame until its turn.
    pub(super) fn subscribe(
        &mut self,
        account: Account,
        scope: Scope,
        subject: Subject,
        after: Option<&str>,
    ) -> Result<Subscription, Refusal> {
        let mut running = self.streams.iter().map(|stream| &stream.watch);
        let same = running.find(|watch| watch.query.scope == scope && watch.query.subject == subject).cloned();
        let watch = same.unwrap_or_else(|| Arc::new(Watch::new(scope, subject)));

        // The new stream replaces the one that it resumes.
        self.streams.retain(|old| old.is_open() || old.account != account || !Arc::ptr_eq(&old.watch, &watch));
        if !self.make_room(&account)? {
            // A new watch tells the client of the gap.
            let watch = Arc::new(Watch::new(watch.query.scope.clone(), watch.query.subject.clone()));
            let (stream, subscription) = Stream::open(account, watch, after);
            self.enqueue(stream)?;
            return Ok(subscription);
        }

        let (stream, subscription) = Stream::open(account, watch, after);
        self.streams.push(stream);
        Ok(subscription)
    }

    /// Returns whether another stream of the account can start at once, possibly in place of an ended one.
    fn make_room(&mut self, account: &Account) -> Result<bool, Refusal> {
        let is_tenant = *account != Account::Administrators;
        let limit = if is_tenant { NAMESPACE_STREAMS_MAX } else { ADMINISTRATOR_STREAMS_MAX };
        if self.count(account) >= limit {
            let ended = self.streams.iter().position(|stream| stream.account == *account && !stream.is_open());
            self.streams.remove(ended.ok_or(Refusal::TooManyStreams(limit))?);
            return Ok(true);
        }
        if !is_tenant {
            return Ok(true);
        }

        // Otherwise a namespace could keep its stream the youngest by reconnecting, and so never give up its turn.
        if self.queue.iter().any(Stream::is_open) {
            return Ok(false);
        }
        if let Some(index) = self.next_to_replace() {
            if self.streams[index].is_open() {
                return Ok(false);
            }
            self.streams.remove(index);
        }
        Ok(true)
    }

    /// Returns the index of an ended stream of a tenant, or else that of the oldest stream of the namespace that has the
    /// most. Returns `None` if there is room for another.
    fn next_to_replace(&self) -> Option<usize> {
        let tenants = || self.streams.iter().enumerate().filter(|(_, stream)| stream.is_of_tenant());
        if tenants().count() < TENANT_STREAMS_MAX {
            return None;
        }
        let (index, _) =
            tenants().min_by_key(|(_, stream)| (stream.is_open(), Reverse(self.count(&stream.account))))?;
        Some(index)
    }

    /// A client that has timed out and asks again keeps its place.
    fn enqueue(&mut self, stream: Stream) -> Result<(), Refusal> {
        let mut own = self.streams.iter().chain(&self.queue).filter(|other| other.account == stream.account);
        if own.any(Stream::is_open) {
            return Err(Refusal::TooManyTenantStreams);
        }

        match self.queue.iter_mut().find(|other| other.account == stream.account) {
            Some(ended) => *ended = stream,
            None => self.queue.push(stream),
        }
        Ok(())
    }

    /// The client of a replaced stream reconnects, and so joins the end of the queue.
    fn start_queued(&mut self) {
        let next: Vec<_> = self.queue.extract_if(.., |stream| stream.is_open()).take(STARTS_PER_ROUND).collect();
        for stream in next {
            if let Some(index) = self.next_to_replace() {
                self.streams.remove(index);
            }
            self.streams.push(stream);
        }
    }

    fn count(&self, account: &Account) -> usize {
        self.streams.iter().filter(|stream| stream.account == *account).count()
    }

    /// Returns each view of the next round once, and ends the watches that nobody has resumed.
    pub(super) fn take_demands(&mut self, now: Instant) -> Vec<(Account, Demand)> {
        self.streams.retain_mut(|stream| stream.is_kept(now));
        self.queue.retain_mut(|stream| stream.is_kept(now));
        self.start_queued();

        let mut demands = Vec::new();
        for (scope, (account, reply)) in std::mem::take(&mut self.requests) {
            let demand = match scope {
                Some(scope) => Demand::Failures(scope, reply),
                None => Demand::FailingObjects(reply),
            };
            demands.push((account, demand));
        }

        for (index, Stream { account, watch, .. }) in self.streams.iter().enumerate() {
            let is_first = !self.streams[..index].iter().any(|earlier| Arc::ptr_eq(&earlier.watch, watch));
            if is_first {
                demands.push((account.clone(), Demand::Watch(Arc::clone(watch))));
            }
        }
        demands
    }
}
