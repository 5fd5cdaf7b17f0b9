//! Records what one connection or request holds, and tells its owner when it is evicted.
//!
//! - A [`Charge`] belongs to the task of a connection or request, which is its *owner*. It counts a fixed [`Cost`], and
//!   the owner reports each change of its [`Activity`] here.
//! - A [`Reservation`] counts further memory for a charge, such as a buffer. It may outlive the charge.
//! - Both share a [`Holder`] with the budget, which finds it in a registry when it must evict.
//!
//! An eviction frees nothing itself. It marks the holder and wakes the owner, which then drops the charge.

use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use super::eviction::{Activity, BackendId};
use super::holder::{Holder, State};
use super::limits::{Cost, Resource};
use super::reservation::Reservation;
use super::{Budget, Overload, QuotaShare, REGISTRIES, client_key};
use crate::clock;

/// The shortest tick of [`clock::coarse_ns`].
const TICK_NS: u64 = 1_000_000;

/// A part of the budget, released on drop. Its owner must drop it promptly once it is evicted.
#[derive(Debug)]
pub struct Charge {
    pub(super) holder: Arc<Holder>,
    /// The index into `Budget::registries`.
    registry: usize,
    /// The key of the holder in that registry.
    key: usize,
}

/// The memory of a response encoder.
#[derive(Debug)]
pub struct EncoderPermit {
    _of_client: QuotaShare<Option<IpAddr>>,
    _of_namespace: QuotaShare<u64>,
    _memory: Reservation,
}

/// The bytes that a client has been invited to send, which are charged only if they arrive.
pub(crate) type WindowShare = QuotaShare<Option<IpAddr>>;

impl Charge {
    pub(super) fn new(budget: &Arc<Budget>, cost: Cost, activity: Activity, client: Option<IpAddr>) -> Charge {
        let sequence = budget.next_charge.fetch_add(1, Ordering::Relaxed);

        // Among equals the oldest charge is evicted first, but many charges begin in one tick of the clock. The offset
        // keeps their order, and is too small to move a charge into the next tick.
        let offset_ns = sequence as u64 % TICK_NS;
        let state = State::new(activity, clock::coarse_ns() + offset_ns, client);
        Charge::register(budget, sequence % REGISTRIES, cost, state)
    }

    /// Charges the client and the namespace of a reservation for a socket that outlives their connection.
    pub(super) fn for_closing_socket(reservation: &Reservation) -> Charge {
        let holder = reservation.holder();
        let namespace = holder.namespace.load(Ordering::Relaxed);
        let backend = if namespace == 0 { None } else { Some(BackendId::of_namespace(namespace)) };
        Charge::new(&holder.budget, Cost::CLIENT_CONNECTION, Activity::Request(backend), holder.client())
    }

    fn register(budget: &Arc<Budget>, registry: usize, cost: Cost, state: State) -> Charge {
        let holder = Arc::new(Holder::new(Arc::clone(budget), cost, state));
        let key = budget.registries[registry].lock().insert(Arc::clone(&holder));

        budget.add(Resource::Memory, cost.bytes);
        budget.add(Resource::Descriptors, cost.descriptors);
        Charge { holder, registry, key }
    }

    /// Charges a new stream of this multiplexed connection. The stream has the client and the age of the connection.
    pub(crate) fn open_stream(&self) -> Charge {
        let State { since_ns, client, .. } = *self.holder.state.lock();
        let state = State::new(Activity::Request(None), since_ns, client);
        Charge::register(&self.holder.budget, self.registry, Cost::HTTP2_STREAM, state)
    }

    /// Returns the budget that this is a part of.
    pub(crate) fn budget(&self) -> Arc<Budget> {
        Arc::clone(&self.holder.budget)
    }

    /// Returns whether the charge counts for a client.
    pub(crate) fn has_client(&self) -> bool {
        self.holder.client().is_some()
    }

    /// Attributes the charge to another client.
    pub(crate) fn set_client(&self, client: IpAddr) {
        self.holder.state.lock().client = Some(client_key(client));
    }

    /// Records the start of a request or TCP stream. Behind a trusted proxy, `client` is the forwarded address.
    pub(crate) fn begin_request(&self, client: IpAddr) {
        let mut state = self.holder.state.lock();
        state.begin(Activity::Request(None));
        state.client = Some(client_key(client));
    }

    /// Attributes the request to a backend and its namespace.
    pub(crate) fn set_backend(&self, backend: BackendId) {
        self.holder.state.lock().activity = Activity::Request(Some(backend));
        self.set_namespace(backend);
    }

    /// Attributes CPU time and encoders to the namespace of `backend`.
    pub(crate) fn set_namespace(&self, backend: BackendId) {
        self.holder.namespace.store(backend.namespace, Ordering::Relaxed);
    }

    /// Attributes this HTTP/2 connection to the namespace of one of its streams, if that has a backend.
    pub(crate) fn copy_namespace(&self, stream: &Charge) {
        let namespace = stream.holder.namespace.load(Ordering::Relaxed);
        if namespace != 0 {
            self.holder.namespace.store(namespace, Ordering::Relaxed);
        }
    }

    /// Records that the backend has begun a response that may take long.
    pub(crate) fn set_responding(&self) {
        let mut state = self.holder.state.lock();
        if let Activity::Request(Some(backend)) = state.activity {
            state.activity = Activity::Responding(backend);
        }
    }

    /// Records that the connection has no request.
    pub(crate) fn set_idle(&self) {
        self.holder.state.lock().begin(Activity::Idle);
    }

    /// Records that the client has had its response, and may send another request.
    pub(crate) fn set_keep_alive(&self) {
        self.holder.state.lock().begin(Activity::KeepAlive);
    }

    /// Records that the client has sent only a part of its next request head. The connection keeps its age.
    pub(crate) fn set_unfinished_head(&self) {
        self.holder.state.lock().activity = Activity::Idle;
    }

    /// Records that the connection has no request, and has told its client to send none. It is evicted first.
    pub(crate) fn set_closing(&self) {
        let mut state = self.holder.state.lock();
        state.activity = Activity::Idle;
        state.since_ns = 0;
    }

    /// Records that the HTTP/2 connection has open streams.
    pub(crate) fn set_multiplexing(&self) {
        self.holder.state.lock().activity = Activity::Multiplexing;
    }

    /// Prevents eviction.
    pub(crate) fn set_pinned(&self) {
        self.holder.state.lock().activity = Activity::Pinned;
    }

    /// Adds memory to the charge. This may evict any charge, including this one.
    pub fn reserve(&self, bytes: u64) -> Reservation {
        let mut reservation = Reservation::empty(&self.holder);
        reservation.resize(bytes);
        reservation
    }

    /// Reserves the memory of a head, unless it is within the fixed cost of a request.
    pub(crate) fn reserve_head(&self, bytes: u64) -> Option<Reservation> {
        if bytes <= Cost::ORDINARY_HEAD_BYTES {
            return None;
        }
        Some(self.reserve(bytes))
    }

    /// See [`Budget::admits_head`].
    pub(crate) fn admits_head(&self, bytes: u64) -> bool {
        self.holder.budget.admits_head(bytes)
    }

    /// Reserves HTTP/2 flow control windows, unless the client has its share or memory is scarce.
    pub(crate) fn reserve_window(&self, bytes: u64) -> Option<WindowShare> {
        let budget = &self.holder.budget;
        let client = self.holder.client();
        let mut share = budget.windows.share(&client);
        if budget.is_scarce() || !share.grow_to(bytes) {
            return None;
        }
        Some(share)
    }

    /// Reserves the memory of an encoder, unless the client or the namespace has its share, or the budget has no room.
    pub(crate) fn reserve_encoder(&self, bytes: u64) -> Option<EncoderPermit> {
        let budget = &self.holder.budget;
        let client = self.holder.client();
        let mut of_client = budget.client_encoders.share(&client);
        let mut of_namespace = budget.namespace_encoders.share(&self.holder.namespace.load(Ordering::Relaxed));

        let has_room = budget.metrics.used(Resource::Memory) + bytes <= budget.limits.total.bytes;
        let is_granted = has_room && of_client.grow_to(bytes) && of_namespace.grow_to(bytes);
        if !is_granted {
            budget.count(Overload::Compression);
            return None;
        }
        Some(EncoderPermit { _of_client: of_client, _of_namespace: of_namespace, _memory: self.reserve(bytes) })
    }

    /// Returns whether the owner must release the charge.
    pub fn is_evicted(&self) -> bool {
        self.holder.is_evicted.load(Ordering::Acquire)
    }

    /// Sets the waker for an eviction, replacing the previous one.
    pub(crate) fn wake_on_eviction(&self, waker: &Waker) {
        self.holder.owner.register(waker);
    }

    /// Polls for eviction. Only one task can wait for it.
    pub(crate) fn poll_evicted(&self, cx: &Context<'_>) -> Poll<()> {
        self.wake_on_eviction(cx.waker());
        if self.is_evicted() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Waits for eviction.
    pub(crate) fn evicted(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| self.poll_evicted(cx))
    }

    /// Awaits `future`, or returns `None` if the charge is evicted while it is pending. When calls are nested, the
    /// innermost sees the eviction first, and the others let it send a response that needs no waiting.
    pub(crate) fn unless_evicted<F: Future + Unpin>(&self, mut future: F) -> impl Future<Output = Option<F::Output>> {
        poll_fn(move |cx| {
            let was_evicted = self.is_evicted();
            match Pin::new(&mut future).poll(cx) {
                Poll::Ready(output) => return Poll::Ready(Some(output)),
                Poll::Pending if was_evicted => return Poll::Ready(None),
                Poll::Pending => {}
            }

            // An eviction during the poll may have come too late for an inner call.
            if self.poll_evicted(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.holder.budget.registries[self.registry].lock().remove(self.key);
        self.holder.release();
    }
}
