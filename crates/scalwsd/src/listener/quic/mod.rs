//! Serves HTTP/3 on a UDP port (ADR 0033). This module passes each datagram to the task of its connection.
//!
//! That task ([`accepted`]) performs the [`handshake`], and then runs the [`connection`] with its [`control`] streams and
//! each [`request`]. Below them are the [`transport`] with the estimate of its [`memory`], the [`settings`], the
//! [`reset_key`] and the [`socket`].

mod accepted;
mod connection;
mod control;
mod handshake;
mod memory;
mod recently_closed;
mod request;
mod reset_key;
mod sent_packets;
mod settings;
mod socket;
mod transport;

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::ListenerName;
use quinn_proto::{DatagramEvent, Endpoint, Incoming};
use quinn_udp::RecvMeta;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::budget::Reservation;
use crate::handler::Proxy;
use accepted::Accepted;
use handshake::ListenerContext;
use recently_closed::RecentlyClosed;
use settings::{ConnectionKey, DATAGRAM_BYTES_MAX, Settings};
use socket::{Batch, Socket};
use transport::{Datagram, Ending};

/// Beyond this many handshakes from addresses that may be spoofed, a client must first answer a Retry packet.
const UNVALIDATED_HANDSHAKES_MAX: usize = 64;
/// Lower ports are those of other services, which could answer a reset to a spoofed packet without end. A send to port
/// 0 would also make `quinn_udp` give up segmentation offload.
const CLIENT_PORT_MIN: u16 = 1_024;
/// The datagrams that may wait for one connection. Further ones are dropped.
const INBOX_DATAGRAMS: usize = 2_048;
/// What a waiting datagram takes beside its data.
const DATAGRAM_OVERHEAD_BYTES: usize = 128;
/// Other tasks get a turn after this many datagrams.
const DATAGRAMS_PER_TURN: usize = 128;
/// A datagram without a connection needs cryptography, and counts as this many.
const STATELESS_COST: usize = 8;
/// How often the listener looks whether the drain delay has begun.
const TERMINATING_INTERVAL: Duration = Duration::from_millis(250);

/// The UDP port of a TLS listener.
pub(super) struct QuicListener {
    context: Arc<ListenerContext>,
    /// Sends Retry packets, version negotiations and stateless resets.
    stateless: Endpoint,
    connections: HashMap<ConnectionKey, Recipient>,
    recently_closed: RecentlyClosed,
    /// Has at most one entry for each connection.
    ended: mpsc::UnboundedReceiver<(ConnectionKey, Ending)>,
    on_end: mpsc::UnboundedSender<(ConnectionKey, Ending)>,
    unvalidated: Arc<Semaphore>,
    /// Tells the connections to shut down. It is replaced if the listener serves again.
    stop: watch::Sender<bool>,
    terminating: watch::Sender<bool>,
}

/// Where the datagrams of a connection go.
struct Recipient {
    client: IpAddr,
    inbox: mpsc::Sender<Box<(Datagram, Reservation)>>,
    /// Empty. Each waiting datagram gets a copy.
    memory: Reservation,
}

/// Removes a connection from the listener when its task ends, even by a panic.
struct Registration {
    key: ConnectionKey,
    ending: Ending,
    on_end: mpsc::UnboundedSender<(ConnectionKey, Ending)>,
}

impl Registration {
    fn end(mut self, ending: Ending) {
        self.ending = ending;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let _listener_has_ended = self.on_end.send((self.key, self.ending));
    }
}

impl QuicListener {
    /// Prepares to serve the hosts of the TCP listener `name` on `socket`.
    pub(super) fn new(proxy: Arc<Proxy>, name: ListenerName, socket: OwnedFd) -> io::Result<QuicListener> {
        let socket = Arc::new(Socket::new(socket)?);
        let reset_key = reset_key::load(proxy.reset_key_file.get().map(PathBuf::as_path), name.port);
        let settings = Settings::new(reset_key, socket.can_probe_mtu())?;
        let (on_end, ended) = mpsc::unbounded_channel();
        Ok(QuicListener {
            stateless: settings.stateless_endpoint(),
            context: Arc::new(ListenerContext { proxy, name, socket, settings }),
            connections: HashMap::new(),
            recently_closed: RecentlyClosed::default(),
            ended,
            on_end,
            unvalidated: Arc::new(Semaphore::new(UNVALIDATED_HANDSHAKES_MAX)),
            stop: watch::Sender::new(false),
            terminating: watch::Sender::new(false),
        })
    }

    /// Serves until `is_stopped` has been `true` for so long that all connections have ended, or for the drain timeout.
    pub(super) async fn run(mut self, mut is_stopped: watch::Receiver<bool>) {
        let context = Arc::clone(&self.context);
        let mut drain_timeout = pin!(sleep(Duration::ZERO));
        let mut checks = interval(TERMINATING_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut batch = Batch::new();
        let mut work = 0;
        let mut is_draining = false;
        while !is_draining || !self.connections.is_empty() {
            tokio::select! {
                biased;
                changed = is_stopped.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    is_draining = *is_stopped.borrow_and_update();
                    self.set_draining(is_draining);
                    drain_timeout.set(sleep(context.proxy.drain_timeout));
                }
                () = &mut drain_timeout, if is_draining => return,
                Some((key, ending)) = self.ended.recv() => self.remove(key, ending),
                _ = checks.tick(), if !self.connections.is_empty() => self.check_terminating(),
                received = context.socket.receive(&mut batch) => {
                    if let Err(error) = received {
                        tracing::warn!(listener = %context.name, %error, repeats = true, "failed to receive QUIC packets");
                        sleep(Duration::from_millis(1)).await;
                    }
                    self.dispatch(&batch, &mut work).await;
                }
            }
        }
    }

    /// The connections that are open finish their requests either way.
    fn set_draining(&mut self, is_draining: bool) {
        self.stop.send_replace(true);
        self.stop = watch::Sender::new(is_draining);
    }

    fn remove(&mut self, key: ConnectionKey, ending: Ending) {
        self.connections.remove(&key);
        if ending == Ending::Announced {
            self.recently_closed.insert(key);
        }
    }

    fn check_terminating(&self) {
        if !*self.terminating.borrow() && self.context.proxy.is_terminating() {
            self.terminating.send_replace(true);
        }
    }

    /// Passes on the datagrams of a batch. `work` counts those since other tasks last had a turn.
    async fn dispatch(&mut self, batch: &Batch, work: &mut usize) {
        for (meta, data) in batch.datagrams() {
            *work += self.handle(meta, data);
            if *work >= DATAGRAMS_PER_TURN {
                *work = 0;
                tokio::task::yield_now().await;
            }
        }
        // A batch may have only empty datagrams.
        tokio::task::coop::consume_budget().await;
    }

    /// Handles one datagram, and returns what that counts as.
    fn handle(&mut self, meta: &RecvMeta, data: &[u8]) -> usize {
        if !is_acceptable(meta.addr.port(), data.len()) {
            return 1;
        }
        let Some(key) = ConnectionKey::of(data) else { return 1 };

        let Some(recipient) = self.connections.get(&key) else {
            self.handle_unknown(key, Datagram::new(meta, data));
            return STATELESS_COST;
        };
        recipient.pass(meta, data);
        1
    }

    /// Answers a datagram that belongs to no connection, or starts one.
    fn handle_unknown(&mut self, key: ConnectionKey, datagram: Datagram) {
        if self.recently_closed.contains(key) {
            return;
        }

        let mut buffer = Vec::new();
        let response = match datagram.clone().deliver(&mut self.stateless, Instant::now(), &mut buffer) {
            Some(DatagramEvent::NewConnection(incoming)) => self.admit(incoming, key, datagram, &mut buffer),
            Some(DatagramEvent::Response(response)) => Some(response),
            Some(DatagramEvent::ConnectionEvent(..)) | None => None,
        };
        if let Some(response) = response {
            self.context.socket.try_send(&response, &buffer);
        }
    }

    /// Starts a connection, or returns the Retry packet with which its client must first prove its address.
    fn admit(
        &mut self,
        incoming: Incoming,
        key: ConnectionKey,
        first: Datagram,
        buffer: &mut Vec<u8>,
    ) -> Option<quinn_proto::Transmit> {
        // A refusal would fail the client. Without one, it repeats the packet until the Service sends it to another pod.
        if *self.stop.borrow() {
            self.stateless.ignore(incoming);
            return None;
        }

        let mut unvalidated = None;
        if !incoming.remote_address_validated() {
            unvalidated = Arc::clone(&self.unvalidated).try_acquire_owned().ok();
            // A handshake that counts for no client is the first to be evicted, so a full budget would admit none.
            if unvalidated.is_none() || self.context.proxy.budget.is_scarce() {
                return self.stateless.retry(incoming, buffer).ok();
            }
        }

        // The connection's own endpoint reads the datagram again.
        self.stateless.ignore(incoming);
        self.start_connection(key, first, unvalidated);
        None
    }

    /// Charges a new connection to the budget and spawns its task.
    fn start_connection(&mut self, key: ConnectionKey, first: Datagram, unvalidated: Option<OwnedSemaphorePermit>) {
        let proxy = &self.context.proxy;
        // A reload may have removed the listener before this task stops.
        let Some(accepted_by) = proxy.snapshot.load().listeners.get(&self.context.name).cloned() else { return };

        let client = first.remote.ip();
        let charge = proxy.budget.accept_quic(unvalidated.is_none().then_some(client));
        let (sender, inbox) = mpsc::channel(INBOX_DATAGRAMS);
        self.connections.insert(key, Recipient { client, inbox: sender, memory: charge.reserve(0) });
        let registration = Registration { key, ending: Ending::Silent, on_end: self.on_end.clone() };

        let spawner = charge.spawner();
        let listener = Arc::clone(&self.context);
        let stop = self.stop.subscribe();
        let terminating = self.terminating.subscribe();
        let accepted =
            Box::new(Accepted { listener, accepted_by, key, first, inbox, charge, unvalidated, stop, terminating });
        spawner.spawn(async move {
            let ending = accepted::serve(accepted).await;
            registration.end(ending);
        });
    }
}

fn is_acceptable(source_port: u16, length: usize) -> bool {
    // An unread frame keeps its whole datagram alive, so a larger one would take more memory than is charged.
    source_port >= CLIENT_PORT_MIN && length <= usize::from(DATAGRAM_BYTES_MAX)
}

impl Recipient {
    fn pass(&self, meta: &RecvMeta, data: &[u8]) {
        // Allow lists and limits have admitted this address only.
        if meta.addr.ip() != self.client {
            return;
        }
        let Ok(slot) = self.inbox.try_reserve() else { return };

        let mut memory = self.memory.empty_copy();
        memory.resize((data.len() + DATAGRAM_OVERHEAD_BYTES) as u64);
        slot.send(Box::new((Datagram::new(meta, data), memory)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only root could send from these ports.
    #[test]
    fn datagrams_from_the_ports_of_services_are_dropped() {
        assert_eq!(
            [0, 19, 443, 1_023, 1_024].map(|port| is_acceptable(port, 1_200)),
            [false, false, false, false, true]
        );
    }
}
