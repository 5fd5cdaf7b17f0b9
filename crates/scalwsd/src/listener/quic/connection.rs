//! Serves HTTP/3 on an established QUIC connection. One task runs the transport and all streams, as for HTTP/2.

use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::Either;
use futures_util::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use quinn_proto::Dir;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};

use super::control::{self, ControlStream};
use super::request::{self, ConnectionContext, Outcome};
use super::settings::SEND_WINDOW_MIN;
use super::socket::Socket;
use super::transport::{Ending, Inbox, Transport};
use crate::budget::{Overload, Reservation};
use crate::clock;
use crate::listener::boxed_future::box_in_place;
use crate::listener::multiplexing::Activity;
use crate::listener::shutdown::stopped;
use crate::protocol::http3::{Code, UniStreams};
use crate::protocol::quic::RecvStream;

/// Keeps a connection with a slow request alive. Clients and NATs forget a silent one after about 30 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The most unacknowledged bytes of a connection, with and without plenty of memory.
const SEND_WINDOW_MAX: u64 = 8 << 20;
const SCARCE_SEND_WINDOW_MAX: u64 = 192 << 10;
/// A client may abandon this many requests, and more for each one that is served.
const ABANDONED_MAX: u32 = 1_000;
const ABANDONED_PER_SERVED: u32 = 4;
/// Unless memory is plentiful, a connection whose empty queues may take more than this is replaced by a new one.
const RETAINED_BYTES_MAX: u64 = 1 << 20;

/// Serves until the connection closes or is evicted. It shuts down gracefully when the proxy is `terminating`.
pub(super) async fn serve(
    mut transport: Box<Transport>,
    mut inbox: Inbox,
    socket: &Arc<Socket>,
    terminating: &watch::Receiver<bool>,
    context: &ConnectionContext<'_>,
) -> Ending {
    let Some(control) = ControlStream::open(&transport.shared, context.limits.head_bytes) else {
        transport.shared.close(Code::ClosedCriticalStream, "the client allows no control stream");
        return transport.send_close(socket);
    };
    let timer = pin!(sleep(context.limits.keep_alive_timeout()));
    let mut server = Server::new(context, control, timer);

    let mut shutdown = pin!(async {
        tokio::select! {
            biased;
            () = stopped(&context.handler.draining) => {}
            () = context.peer.shutdown_requested.notified() => {}
        }
    });
    let mut terminating = pin!(stopped(terminating));

    let decoder = Mutex::new(UniStreams::default());
    let mut unidirectional = FuturesUnordered::new();
    // A placeholder that is never woken keeps the set from waking this task again after it has polled its only stream.
    let mut requests = FuturesUnordered::new();
    requests.push(Either::Left(pending()));

    poll_fn(|cx| {
        transport.poll_receive(cx, &mut inbox);
        server.resize_send_window(&transport);

        while let Some(stream) = transport.shared.accept(Dir::Uni) {
            unidirectional.push(control::read(stream, &decoder));
        }
        while let Poll::Ready(Some(())) = unidirectional.poll_next_unpin(cx) {}

        while let Some(stream) = server.accept(&transport) {
            requests.push(Either::Right(box_in_place(|| request::serve(stream, context))));
        }
        while let Poll::Ready(Some(outcome)) = requests.poll_next_unpin(cx) {
            server.count(outcome, &transport);
        }

        server.update_memory(&transport);
        transport.announce_free_streams();

        // The placeholder is not a request.
        server.update_activity(requests.len() - 1, &transport);
        if !server.control.is_shutting_down() {
            // Until the Service stops sending new connections here, a GOAWAY before any request would only fail clients.
            let is_terminating = server.next_stream_id > 0 && terminating.as_mut().poll(cx).is_ready();
            if is_terminating || shutdown.as_mut().poll(cx).is_ready() {
                server.begin_shutdown();
            }
        }
        server.poll_close(cx, &transport);

        if !transport.is_closed() {
            transport.poll_send(cx, socket);
        }
        if transport.is_closed() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;

    // The listener handles the packets that arrive after this, so the closing state needs no task.
    transport.send_close(socket)
}

/// The state of a connection, apart from its transport and its streams.
struct Server<'a> {
    context: &'a ConnectionContext<'a>,
    control: ControlStream,
    activity: Activity,
    /// The ID after that of the last accepted request.
    next_stream_id: u64,
    abandoned: u32,
    /// For what the transport has buffered.
    memory: Reservation,
    /// Sends the next PING while there are requests. Otherwise it limits the wait for a request or an acknowledgment.
    timer: Pin<&'a mut Sleep>,
}

impl<'a> Server<'a> {
    fn new(context: &'a ConnectionContext<'a>, control: ControlStream, timer: Pin<&'a mut Sleep>) -> Server<'a> {
        let memory = context.charge.reserve(0);
        Server { context, control, activity: Activity::Idle, next_stream_id: 0, abandoned: 0, memory, timer }
    }

    /// Returns the next request stream, and rejects those that the last GOAWAY has excluded.
    fn accept(&mut self, transport: &Transport) -> Option<RecvStream> {
        let mut stream = transport.shared.accept(Dir::Bi)?;
        while self.control.rejects_requests() || transport.is_closed() {
            stream.stop_code = Code::RequestRejected;
            stream.sending_side().reset(Code::RequestRejected);
            stream = transport.shared.accept(Dir::Bi)?;
        }

        self.next_stream_id = u64::from(stream.id()) + 4;
        if self.activity != Activity::Serving {
            self.context.charge.set_multiplexing();
            self.activity = Activity::Serving;
            self.restart_timer();
        }
        Some(stream)
    }

    /// Closes the connection of a client that starts requests only to cancel them (CVE-2023-44487).
    fn count(&mut self, outcome: Outcome, transport: &Transport) {
        match outcome {
            Outcome::Served => self.abandoned = self.abandoned.saturating_sub(ABANDONED_PER_SERVED),
            Outcome::Abandoned => self.abandoned += 1,
        }
        if self.abandoned > ABANDONED_MAX && !transport.is_closed() {
            self.context.handler.proxy.budget.count(Overload::Http2Flood);
            transport.shared.close(Code::ExcessiveLoad, "too many requests were cancelled or malformed");
        }
    }

    fn update_memory(&mut self, transport: &Transport) {
        self.memory.resize(transport.buffered_bytes());

        let retained_bytes = transport.memory.retained_bytes(&transport.shared.lock());
        if retained_bytes > RETAINED_BYTES_MAX && !self.context.handler.proxy.budget.is_plentiful() {
            self.context.peer.request_shutdown();
        }
    }

    /// Lets the streams queue what the network will take within two round trips.
    fn resize_send_window(&self, transport: &Transport) {
        let is_plentiful = self.context.handler.proxy.budget.is_plentiful();
        let max = if is_plentiful { SEND_WINDOW_MAX } else { SCARCE_SEND_WINDOW_MAX };
        let mut state = transport.shared.lock();
        let wanted = state.connection.congestion_state().window().saturating_mul(2);
        state.connection.set_send_window(wanted.clamp(SEND_WINDOW_MIN, max));
        state.dispatch_events();
    }

    fn update_activity(&mut self, open_requests: usize, transport: &Transport) {
        let ConnectionContext { peer, charge, keeps_alive, .. } = self.context;
        let keeps_alive = keeps_alive.load(Ordering::Relaxed);

        if self.activity == Activity::Serving && open_requests == 0 {
            self.activity.begin_flushing(peer, keeps_alive);
            self.restart_timer();
        }

        // The control stream is always open.
        if self.activity == Activity::Flushing && transport.shared.lock().connection.streams().send_streams() <= 1 {
            self.activity.become_idle(charge, keeps_alive && !self.control.is_shutting_down());
        }
    }

    fn begin_shutdown(&mut self) {
        self.control.begin_shutdown();
        self.restart_timer();
    }

    fn restart_timer(&mut self) {
        let limits = &self.context.limits;
        let wait = match self.activity {
            Activity::Serving => PING_INTERVAL,
            Activity::Flushing | Activity::Idle if self.control.is_shutting_down() => limits.send_timeout(),
            Activity::Flushing | Activity::Idle => limits.keep_alive_timeout(),
        };
        self.timer.as_mut().reset(Instant::now() + wait);
    }

    /// Acts on the timer, and closes the connection when it is evicted or its shutdown is complete.
    fn poll_close(&mut self, cx: &mut Context<'_>, transport: &Transport) {
        if self.context.charge.poll_evicted(cx).is_ready() {
            let code = if self.activity == Activity::Idle { Code::NoError } else { Code::ExcessiveLoad };
            return transport.shared.close(code, "the proxy is overloaded");
        }

        if clock::has_expired(self.timer.as_mut(), cx) {
            if self.activity == Activity::Serving {
                transport.shared.lock().connection.ping();
                self.restart_timer();
            } else if self.control.is_shutting_down() {
                return transport.shared.close(Code::NoError, "the client did not acknowledge the responses");
            } else {
                self.begin_shutdown();
            }
            // The next poll waits for the new deadline.
            cx.waker().wake_by_ref();
        }

        let may_close = self.control.poll_shutdown(cx, self.next_stream_id).is_ready();
        if may_close && self.activity == Activity::Idle {
            transport.shared.close(Code::NoError, "");
        }
    }
}
