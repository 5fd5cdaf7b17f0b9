//! Records what one connection or request holds, and tells its owner when it is evicted.

use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http::HeaderValue;
use parking_lot::Mutex;

use super::eviction::{Activity, BackendId, Usage};
use super::limits::{Cost, Resource};
use super::{Budget, Overload, QuotaShare, REGISTRIES, client_key};
use crate::clock;

/// A part of the budget, released on drop. Its owner must drop it promptly once it is evicted.
#[derive(Debug)]
pub struct Charge {
    pub(super) holder: Arc<Holder>,
    registry: usize,
    slot: usize,
}

/// Memory that counts for a [`Charge`] until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    holder: Arc<Holder>,
    bytes: u64,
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

/// The part of a charge that the budget reads during an eviction.
pub(super) struct Holder {
    pub(super) budget: Arc<Budget>,
    cost: Cost,
    /// The bytes of all reservations.
    reserved: AtomicU64,
    /// The namespace of the last request with a backend, or 0.
    pub(super) namespace: AtomicU64,
    state: Mutex<State>,
    pub(super) is_evicted: AtomicBool,
    pub(super) owner: AtomicWaker,
}

impl std::fmt::Debug for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The budget refers back to its holders.
        f.debug_struct("Holder").field("cost", &self.cost).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy)]
struct State {
    activity: Activity,
    since_ns: u64,
    client: Option<IpAddr>,
    /// What the eviction has added to `Budget::releasing`.
    releasing: Cost,
}

impl State {
    /// Starts an activity. Within one tick of the clock, charges keep their order.
    fn begin(&mut self, activity: Activity) {
        self.activity = activity;
        self.since_ns = clock::coarse_ns().max(self.since_ns + 1);
    }
}

/// A set of charges with constant-time insertion and removal.
#[derive(Debug, Default)]
pub(super) struct Registry {
    slots: Vec<Option<Arc<Holder>>>,
    free: Vec<usize>,
}

impl Registry {
    fn insert(&mut self, holder: Arc<Holder>) -> usize {
        let Some(slot) = self.free.pop() else {
            self.slots.push(Some(holder));
            return self.slots.len() - 1;
        };
        self.slots[slot] = Some(holder);
        slot
    }

    fn remove(&mut self, slot: usize) {
        self.slots[slot] = None;
        self.free.push(slot);
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = Arc<Holder>> {
        self.slots.iter().flatten().cloned()
    }
}

impl Holder {
    pub(super) fn client(&self) -> Option<IpAddr> {
        self.state.lock().client
    }

    /// Returns what an eviction would free. The connection to a backend has its own charge, but ends with the request.
    fn frees(&self, activity: Activity) -> Cost {
        let has_backend = matches!(activity, Activity::Request(Some(_)) | Activity::Responding(_));
        let backend = if has_backend { Cost::DESCRIPTOR } else { Cost::default() };
        Cost {
            bytes: self.cost.bytes + backend.bytes + self.reserved.load(Ordering::Relaxed),
            descriptors: self.cost.descriptors + backend.descriptors,
        }
    }

    pub(super) fn usage(&self, resource: Resource) -> Usage {
        let State { activity, since_ns, client, .. } = *self.state.lock();
        let amount = if self.is_evicted.load(Ordering::Relaxed) { 0 } else { self.frees(activity).of(resource) };
        Usage { amount, activity, since_ns, client, namespace: self.namespace.load(Ordering::Relaxed) }
    }

    fn set_releasing(&self, state: &mut State) {
        let frees = self.frees(state.activity);
        let before = std::mem::replace(&mut state.releasing, frees);
        for resource in [Resource::Memory, Resource::Descriptors] {
            // The share may have shrunk. The wrapping addition then subtracts.
            let growth = frees.of(resource).wrapping_sub(before.of(resource));
            self.budget.releasing[resource as usize].fetch_add(growth, Ordering::Relaxed);
        }
    }

    /// Brings the share of an evicted charge in `Budget::releasing` up to date.
    pub(super) fn update_releasing(&self) {
        if !self.is_evicted.load(Ordering::Relaxed) {
            return;
        }

        let mut state = self.state.lock();
        // A dropped charge is pinned.
        if state.activity != Activity::Pinned {
            self.set_releasing(&mut state);
        }
    }

    /// Wakes the owner. Returns `false` if its activity has changed since `usage`.
    pub(super) fn evict(&self, usage: &Usage) -> bool {
        {
            let mut state = self.state.lock();
            if state.activity != usage.activity || state.since_ns != usage.since_ns {
                return false;
            }
            self.set_releasing(&mut state);
        }

        self.is_evicted.store(true, Ordering::Release);
        self.owner.wake();
        true
    }
}

impl Charge {
    pub(super) fn new(budget: &Arc<Budget>, cost: Cost, activity: Activity, client: Option<IpAddr>) -> Charge {
        let number = budget.next_charge.fetch_add(1, Ordering::Relaxed);
        // The number orders the charges of one tick of the clock.
        let since_ns = clock::coarse_ns() + number as u64 % 1_000_000;
        let state = State { activity, since_ns, client, releasing: Cost::default() };
        Charge::register(budget, number % REGISTRIES, cost, state)
    }

    fn register(budget: &Arc<Budget>, registry: usize, cost: Cost, state: State) -> Charge {
        let holder = Arc::new(Holder {
            budget: Arc::clone(budget),
            cost,
            reserved: AtomicU64::new(0),
            namespace: AtomicU64::new(0),
            state: Mutex::new(state),
            is_evicted: AtomicBool::new(false),
            owner: AtomicWaker::new(),
        });

        let slot = budget.registries[registry].lock().insert(Arc::clone(&holder));
        budget.add(Resource::Memory, cost.bytes);
        budget.add(Resource::Descriptors, cost.descriptors);
        Charge { holder, registry, slot }
    }

    /// Charges a new stream of this HTTP/2 connection.
    pub(crate) fn open_stream(&self) -> Charge {
        let state =
            State { activity: Activity::Request(None), releasing: Cost::default(), ..*self.holder.state.lock() };
        Charge::register(&self.holder.budget, self.registry, Cost::HTTP2_STREAM, state)
    }

    /// Returns the budget that this is a part of.
    pub(crate) fn budget(&self) -> Arc<Budget> {
        Arc::clone(&self.holder.budget)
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
        let mut reservation = Reservation { holder: Arc::clone(&self.holder), bytes: 0 };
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
        let Holder { budget, cost, state, .. } = &*self.holder;
        budget.registries[self.registry].lock().remove(self.slot);

        let releasing = {
            let mut state = state.lock();
            // An eviction in progress may still hold a reference.
            state.activity = Activity::Pinned;
            state.releasing
        };

        for resource in [Resource::Memory, Resource::Descriptors] {
            budget.metrics.subtract(resource, cost.of(resource));
            if releasing != Cost::default() {
                budget.releasing[resource as usize].fetch_sub(releasing.of(resource), Ordering::Relaxed);
            }
        }
    }
}

/// Data that owns its reservation.
struct ReservedData<T> {
    data: T,
    _reservation: Reservation,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for ReservedData<T> {
    fn as_ref(&self) -> &[u8] {
        self.data.as_ref()
    }
}

impl Reservation {
    /// Moves all reserved memory to `data`, which holds it until its last slice is dropped.
    pub(crate) fn move_to(&mut self, data: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        let _reservation = Reservation { holder: Arc::clone(&self.holder), bytes: std::mem::take(&mut self.bytes) };
        Bytes::from_owner(ReservedData { data, _reservation })
    }

    /// Moves all reserved memory to a field value, which holds it until it is dropped.
    pub(crate) fn move_to_field(&mut self, value: &mut HeaderValue) {
        if let Ok(reserved) = HeaderValue::from_maybe_shared(self.move_to(value.as_bytes().to_vec())) {
            *value = reserved;
            // This keeps the value out of the HPACK table.
            value.set_sensitive(true);
        }
    }

    /// Returns an empty reservation for the same charge.
    pub(super) fn empty_copy(&self) -> Reservation {
        Reservation { holder: Arc::clone(&self.holder), bytes: 0 }
    }

    /// Makes the memory count for another charge of the same budget.
    pub(super) fn transfer(&mut self, charge: &Charge) {
        if self.bytes > 0 {
            self.holder.reserved.fetch_sub(self.bytes, Ordering::Relaxed);
            charge.holder.reserved.fetch_add(self.bytes, Ordering::Relaxed);
        }
        self.holder = Arc::clone(&charge.holder);
    }

    /// Charges the client and the namespace of this reservation for a socket that outlives their connection.
    pub(super) fn charge_closing_socket(&self) -> Charge {
        let Holder { budget, namespace, state, .. } = &*self.holder;
        let namespace = namespace.load(Ordering::Relaxed);
        let client = state.lock().client;
        let backend = if namespace == 0 { None } else { Some(BackendId::of_namespace(namespace)) };
        Charge::new(budget, Cost::CLIENT_CONNECTION, Activity::Request(backend), client)
    }

    /// Sets the reserved memory. Growth may evict any charge, including its own.
    pub fn resize(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let Holder { budget, reserved, .. } = &*self.holder;
        if bytes > before {
            reserved.fetch_add(bytes - before, Ordering::Relaxed);
            budget.add(Resource::Memory, bytes - before);
        } else if bytes < before {
            reserved.fetch_sub(before - bytes, Ordering::Relaxed);
            budget.metrics.subtract(Resource::Memory, before - bytes);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
