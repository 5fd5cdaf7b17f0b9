//! Relays the datagrams of a UDP listener.
//!
//! One task owns the listener's socket and all its flows, so a flood occupies at most one thread. Every datagram is
//! checked against the current configuration, and none is queued.

mod flow;
mod socket;
mod table;

use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use config::{AccessLogFormat, ListenerName};
use http::StatusCode;
use router::Reason;
use rustix::event::{Timespec, epoll};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::shutdown::stopped;
use crate::clock;
use crate::handler::Proxy;
use crate::snapshot::Snapshot;
use crate::snapshot::stream::{Refusal, StreamRoute};
use crate::telemetry::{StreamProtocol, StreamRecord};
use flow::{Flow, SOCKET_ERROR, State};
use socket::{FlowKey, ListenerSocket};
pub(super) use table::FlowBudget;
use table::{FlowId, FlowTable};

/// The default idle timeout of a flow.
const IDLE_MS: u64 = 60_000;
/// Larger than any UDP payload.
const DATAGRAM_BYTES: usize = 64 << 10;
/// The datagrams that are relayed in one direction before other tasks get to run.
const BATCH: usize = 32;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a shutdown waits for outstanding replies.
const REPLY_GRACE: Duration = Duration::from_secs(1);

/// An open UDP listener.
pub(super) struct Relay {
    socket: AsyncFd<ListenerSocket>,
    /// An epoll instance for the sockets of all flows. It needs no task or buffer per flow, and eviction closes a
    /// socket at once.
    members: AsyncFd<OwnedFd>,
    flows: Flows,
    buffer: Box<[u8]>,
}

struct Flows {
    proxy: Arc<Proxy>,
    listener: ListenerName,
    table: FlowTable<Flow>,
}

impl Relay {
    #[expect(deprecated, reason = "the replacement is unsafe; both values own a descriptor that never changes")]
    pub(super) fn new(
        proxy: Arc<Proxy>,
        listener: ListenerName,
        socket: OwnedFd,
        budget: Arc<FlowBudget>,
    ) -> io::Result<Relay> {
        Ok(Relay {
            socket: AsyncFd::with_interest(ListenerSocket::new(socket)?, Interest::READABLE)?,
            members: AsyncFd::with_interest(epoll::create(epoll::CreateFlags::CLOEXEC)?, Interest::READABLE)?,
            flows: Flows { proxy, listener, table: FlowTable::new(budget) },
            buffer: vec![0; DATAGRAM_BYTES].into(),
        })
    }

    /// Relays until `stop`, and then only outstanding replies. Later datagrams wait in the socket for the next worker.
    pub(super) async fn run(mut self, stop: watch::Receiver<bool>) {
        let mut expiry = interval(EXPIRY_INTERVAL);
        expiry.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !*stop.borrow() {
            tokio::select! {
                () = stopped(&stop) => break,
                _ = expiry.tick() => self.flows.expire(),
                Ok(_) = self.socket.readable() => self.relay_requests(),
                Ok(_) = self.members.readable() => self.relay_replies(),
            }
            tokio::task::yield_now().await;
        }
        let replies = async {
            while self.flows.awaits_reply() && self.members.readable().await.is_ok() {
                self.relay_replies();
                tokio::task::yield_now().await;
            }
        };
        // A member need not reply at all.
        let _unanswered = timeout(REPLY_GRACE, replies).await;
    }

    fn relay_requests(&mut self) {
        let snapshot = self.flows.proxy.snapshot.load_full();
        let route = snapshot.stream_route(self.flows.listener, None);
        for _ in 0..BATCH {
            let (length, key) = match self.socket.try_io(Interest::READABLE, |socket| socket.receive(&mut self.buffer))
            {
                Ok(received) => received,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => {
                    self.flows.count_dropped(SOCKET_ERROR);
                    continue;
                }
            };
            let sent = route
                .and_then(|route| route.admit(key.client.ip()))
                .and_then(|route| self.flows.find_or_open(key, route, &snapshot, self.members.get_ref()))
                .and_then(|id| self.flows.send(id, &self.buffer[..length]));
            if let Err(refusal) = sent {
                self.flows.count_dropped(refusal);
            }
        }
    }

    fn relay_replies(&mut self) {
        let snapshot = self.flows.proxy.snapshot.load_full();
        let route = snapshot.stream_route(self.flows.listener, None);
        let mut events = [MaybeUninit::uninit(); BATCH];
        let ready = self.members.try_io(Interest::READABLE, |members| {
            match epoll::wait(members, &mut events, Some(&Timespec::default()))? {
                ([], _) => Err(ErrorKind::WouldBlock.into()),
                (ready, _) => Ok(ready.iter().map(|event| { event.data }.u64()).collect::<Vec<FlowId>>()),
            }
        });
        let ready = ready.unwrap_or_default();
        for id in &ready {
            // Sockets are level-triggered, so what remains is reported again.
            for _ in 0..BATCH / ready.len() {
                match self.flows.reply(*id, route, self.socket.get_ref(), &mut self.buffer) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(refusal) => self.flows.count_dropped(refusal),
                }
            }
        }
    }
}

impl Flows {
    fn count_dropped(&self, refusal: Refusal) {
        self.proxy.metrics().streams.count_dropped(refusal.status);
    }

    fn awaits_reply(&self) -> bool {
        self.table.flows().any(|flow| matches!(&flow.state, State::Forwarded(upstream) if upstream.awaits_reply))
    }

    fn end(&mut self, id: FlowId, refusal: Refusal) -> Refusal {
        if let Some(flow) = self.table.remove(id) {
            flow.end(refusal.why);
        }
        refusal
    }

    fn evict(&self, flow: Flow) {
        self.proxy.metrics().streams.flows_evicted.inc();
        flow.end("evicted from the full flow table");
    }

    fn expire(&mut self) {
        let listener = self.proxy.snapshot.load().listeners.get(&self.listener).cloned();
        let idle_ms = listener.and_then(|listener| listener.options.stream_idle_ms).unwrap_or(IDLE_MS);
        let now_ms = clock::now_ms();
        // Every flow ends this way, so the log gives no reason.
        while self.table.pop_idle(now_ms, idle_ms).is_some() {}
        while let Some(flow) = self.table.pop_excess() {
            self.evict(flow);
        }
    }

    /// Returns the flow of a client's datagram. A flow whose backend or member is gone is replaced.
    fn find_or_open(
        &mut self,
        key: FlowKey,
        route: StreamRoute<'_>,
        snapshot: &Snapshot,
        members: &OwnedFd,
    ) -> Result<FlowId, Refusal> {
        let now_ms = clock::now_ms();
        if let Some(id) = self.table.find(key) {
            match self.table.touch(id, now_ms).map_or(Ok(false), |(_, flow)| flow.check(route)) {
                Ok(true) => return Ok(id),
                Ok(false) => self.end(id, Refusal::unavailable(Reason::NoEndpoints, "the member has left the pool")),
                Err(refusal) => self.end(id, refusal),
            };
        }
        let flow = Flow::open(snapshot, route, &self.proxy.metrics().routes, || {
            let listener = if route.is_logged() { snapshot.listeners.get(&self.listener) } else { None };
            let format = listener.map_or(AccessLogFormat::Off, |listener| listener.options.access_log);
            let telemetry = Arc::clone(&self.proxy.telemetry);
            let mut record = StreamRecord::new(telemetry, StreamProtocol::Udp, key.client, self.listener.port, format);
            record.fragment = route.fragment.map(|fragment| fragment.name().clone());
            record
        })?;
        let (id, evicted) = self.table.insert(key, flow, now_ms);
        for flow in evicted.into_iter() {
            self.evict(flow);
        }
        if let Some(Flow { state: State::Forwarded(upstream), .. }) = self.table.get_mut(id)
            && epoll::add(members, &upstream.socket, epoll::EventData::new_u64(id), epoll::EventFlags::IN).is_err()
        {
            return Err(self.end(id, SOCKET_ERROR));
        }
        Ok(id)
    }

    fn send(&mut self, id: FlowId, datagram: &[u8]) -> Result<(), Refusal> {
        let Some(Flow { state: State::Forwarded(upstream), record }) = self.table.get_mut(id) else {
            return Err(Refusal::new(Reason::NoBackend, StatusCode::INTERNAL_SERVER_ERROR, "the backend is invalid"));
        };
        match upstream.socket.send(datagram) {
            Ok(length) => {
                upstream.awaits_reply = true;
                record.count_received(length);
                Ok(())
            }
            Err(error) if upstream.is_unreachable(&error) => Err(self.end(id, SOCKET_ERROR)),
            Err(_) => Err(SOCKET_ERROR),
        }
    }

    /// Relays one datagram from the member of a flow. Returns `false` if there is none.
    fn reply(
        &mut self,
        id: FlowId,
        route: Result<StreamRoute<'_>, Refusal>,
        listener: &ListenerSocket,
        buffer: &mut [u8],
    ) -> Result<bool, Refusal> {
        let Some((key, flow)) = self.table.touch(id, clock::now_ms()) else { return Ok(false) };
        // Even a member that has left its pool may still answer what it has received.
        if let Err(refusal) = route.and_then(|route| flow.check(route.admit(key.client.ip())?)) {
            return Err(self.end(id, refusal));
        }
        let State::Forwarded(upstream) = &mut flow.state else { return Ok(false) };
        let length = match upstream.socket.recv(buffer) {
            Ok(length) => length,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) if upstream.is_unreachable(&error) => return Err(self.end(id, SOCKET_ERROR)),
            Err(_) => return Err(SOCKET_ERROR),
        };
        upstream.awaits_reply = false;
        upstream.load.member().record_success();
        flow.record.count_sent(listener.send(&buffer[..length], key).map_err(|_| SOCKET_ERROR)?);
        Ok(true)
    }
}
