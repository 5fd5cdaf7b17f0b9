//! Drives the state machine of one QUIC connection: passes it datagrams and timeouts, and sends its packets.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use quinn_proto::{ConnectionHandle, DatagramEvent, Dir, EcnCodepoint, Endpoint, Transmit};
use quinn_udp::RecvMeta;
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};

use super::memory::MemoryEstimate;
use super::socket::Socket;
use crate::budget::Reservation;
use crate::clock;
use crate::protocol::http2::MAX_STREAMS;
use crate::protocol::http3::Code;
use crate::protocol::quic::{SharedConnection, State};

/// The system calls that a connection makes before other tasks get a turn.
const SENDS_PER_POLL: usize = 8;
/// How long to wait when the send buffer of the socket is full.
const SEND_PAUSE: Duration = Duration::from_millis(1);

thread_local! {
    /// Shared by the connections of a thread, so that an idle one holds no buffer.
    static SEND_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A received datagram.
#[derive(Clone, Debug)]
pub(super) struct Datagram {
    pub(super) remote: SocketAddr,
    pub(super) local: Option<IpAddr>,
    ecn: Option<EcnCodepoint>,
    pub(super) data: BytesMut,
}

/// The datagrams that wait for the task of their connection, each with its memory.
pub(super) type Inbox = mpsc::Receiver<Box<(Datagram, Reservation)>>;

impl Datagram {
    pub(super) fn new(meta: &RecvMeta, data: &[u8]) -> Datagram {
        let ecn = meta.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8));
        Datagram { remote: meta.addr, local: meta.dst_ip, ecn, data: data.into() }
    }

    /// Passes the datagram to `endpoint`, which writes any response to `buffer`.
    pub(super) fn deliver(self, endpoint: &mut Endpoint, now: Instant, buffer: &mut Vec<u8>) -> Option<DatagramEvent> {
        endpoint.handle(now, self.remote, self.local, self.ecn, self.data, buffer)
    }
}

/// One connection, and the endpoint that exists only for it.
pub(super) struct Transport {
    pub(super) shared: SharedConnection,
    /// The bytes of all datagrams so far.
    pub(super) received_bytes: u64,
    pub(super) memory: MemoryEstimate,
    endpoint: Endpoint,
    handle: ConnectionHandle,
    timer: Pin<Box<Sleep>>,
    /// Packets for which the socket had no room.
    unsent: Option<(Transmit, Vec<u8>)>,
}

/// Whether the client has been told that its connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// A CONNECTION_CLOSE has been sent.
    Announced,
    /// The client needs a stateless reset.
    Silent,
}

/// A connection that has failed at its first datagram.
pub(super) struct Refused {
    pub(super) error: io::Error,
    /// Tells the client why.
    response: Option<(Transmit, Vec<u8>)>,
}

impl Refused {
    pub(super) fn respond(&self, socket: &Socket) {
        if let Some((transmit, buffer)) = &self.response {
            socket.try_send(transmit, buffer);
        }
    }
}

impl Transport {
    /// Starts a connection with its `first` datagram. If that has the whole ClientHello, this signs.
    pub(super) fn accept(mut endpoint: Endpoint, first: Datagram) -> Result<Box<Transport>, Box<Refused>> {
        let now = Instant::now();
        let mut buffer = Vec::new();
        let received_bytes = first.data.len() as u64;
        let Some(DatagramEvent::NewConnection(incoming)) = first.deliver(&mut endpoint, now, &mut buffer) else {
            return Err(Box::new(Refused { error: io::Error::other("the Retry token has expired"), response: None }));
        };

        match endpoint.accept(incoming, now, &mut buffer, None) {
            Ok((handle, connection)) => {
                let memory = MemoryEstimate::new(&connection);
                let shared = SharedConnection::new(connection);
                let timer = Box::pin(sleep(Duration::ZERO));
                Ok(Box::new(Transport { shared, received_bytes, memory, endpoint, handle, timer, unsent: None }))
            }
            Err(failure) => {
                let response = failure.response.map(|transmit| (transmit, buffer));
                Err(Box::new(Refused { error: io::Error::other(failure.cause), response }))
            }
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.shared.lock().connection.is_closed()
    }

    /// Processes one datagram.
    pub(super) fn receive(&mut self, datagram: Datagram, now: Instant) {
        let length = datagram.data.len();
        self.received_bytes += length as u64;

        let event = match datagram.deliver(&mut self.endpoint, now, &mut Vec::new()) {
            Some(DatagramEvent::ConnectionEvent(_, event)) => event,
            Some(DatagramEvent::NewConnection(incoming)) => return self.endpoint.ignore(incoming),
            Some(DatagramEvent::Response(_)) | None => return,
        };

        let mut state = self.shared.lock();
        self.memory.handle_event(&mut state, event, length);

        // Now, because each tiny frame can add an event, and the queues of events never shrink.
        Self::dispatch_events(&mut self.endpoint, self.handle, &mut state);
    }

    fn dispatch_events(endpoint: &mut Endpoint, handle: ConnectionHandle, state: &mut State) {
        while let Some(event) = state.connection.poll_endpoint_events() {
            if let Some(reply) = endpoint.handle_event(handle, event) {
                state.connection.handle_event(reply);
            }
        }
        state.dispatch_events();
    }

    /// Processes the datagrams that have arrived and the timers that have expired, and wakes the streams concerned.
    pub(super) fn poll_receive(&mut self, cx: &mut Context<'_>, inbox: &mut Inbox) {
        let now = Instant::now();
        // Tokio's budget ends this loop during a flood.
        while let Poll::Ready(next) = inbox.poll_recv(cx) {
            let Some(queued) = next else { return self.shared.close(Code::NoError, "the listener has closed") };
            self.receive(queued.0, now);
        }

        let mut state = self.shared.lock();
        state.driver.clone_from(cx.waker());
        if state.connection.poll_timeout().is_some_and(|deadline| deadline <= now) {
            state.connection.handle_timeout(now);
            Self::dispatch_events(&mut self.endpoint, self.handle, &mut state);
        }
    }

    /// Sends what the connection has queued, and arranges to be woken for its next timer.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>, socket: &Arc<Socket>) {
        let deadline = if self.send_packets(cx, socket) {
            self.shared.lock().connection.poll_timeout()
        } else {
            Some(Instant::now() + SEND_PAUSE)
        };
        let Some(deadline) = deadline.map(tokio::time::Instant::from_std) else { return };

        // Most packets move the deadline later. Waking early once costs less than moving the timer each time.
        if self.timer.is_elapsed() || deadline < self.timer.deadline() {
            self.timer.as_mut().reset(deadline);
        }
        if clock::has_expired(self.timer.as_mut(), cx) {
            cx.waker().wake_by_ref();
        }
    }

    /// Sends the last packet of a closed connection. quinn withholds it if stream data waits for the congestion window.
    pub(super) fn send_close(&self, socket: &Socket) -> Ending {
        let mut buffer = Vec::new();
        let transmit = self.shared.lock().connection.poll_transmit(Instant::now(), 1, &mut buffer);
        let Some(transmit) = transmit else { return Ending::Silent };

        let is_sent = socket.try_send(&transmit, &buffer);
        if is_sent { Ending::Announced } else { Ending::Silent }
    }

    /// Returns `false` if the socket has no room.
    fn send_packets(&mut self, cx: &Context<'_>, socket: &Socket) -> bool {
        if let Some((transmit, buffer)) = &self.unsent {
            let is_sent = socket.try_send(transmit, buffer);
            if !is_sent {
                return false;
            }
            self.unsent = None;
        }

        SEND_BUFFER.with_borrow_mut(|buffer| {
            for _ in 0..SENDS_PER_POLL {
                buffer.clear();
                let next = self.shared.lock().connection.poll_transmit(Instant::now(), socket.max_segments(), buffer);
                let Some(transmit) = next else { return true };

                let is_sent = socket.try_send(&transmit, buffer);
                if !is_sent {
                    self.unsent = Some((transmit, buffer.clone()));
                    return false;
                }
            }
            cx.waker().wake_by_ref();
            true
        })
    }

    /// Returns the memory of the buffers.
    pub(super) fn buffered_bytes(&self) -> u64 {
        let unsent = self.unsent.as_ref().map_or(0, |(_, buffer)| buffer.len() as u64);
        self.memory.bytes(&self.shared.lock()) + unsent
    }

    /// Tells a client that is near its stream limit of every stream that has become free.
    ///
    /// quinn waits until more than an eighth of the limit is free, which long requests may prevent for good.
    pub(super) fn announce_free_streams(&self) {
        let connection = &mut self.shared.lock().connection;
        if connection.streams().remote_open_streams(Dir::Bi) >= u64::from(MAX_STREAMS - MAX_STREAMS / 8) {
            // With a limit of 0, one free stream is more than an eighth. A lower limit takes no stream back.
            connection.set_max_concurrent_streams(Dir::Bi, 0_u32.into());
            connection.set_max_concurrent_streams(Dir::Bi, MAX_STREAMS.into());
        }
    }
}

/// Fails the request bodies that other tasks still read.
impl Drop for Transport {
    fn drop(&mut self) {
        self.shared.close(Code::NoError, "");
    }
}
