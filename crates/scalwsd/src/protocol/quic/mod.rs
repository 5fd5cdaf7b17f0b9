//! Gives tasks access to the streams of a QUIC connection, whose state machine performs no I/O itself.

mod receive_queues;

use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quinn_proto::{Connection, Dir, Event, ReadError, StreamEvent, StreamId, VarInt, WriteError};

use self::receive_queues::ReceiveQueues;
pub(crate) use self::receive_queues::STREAM_WINDOW;
use super::http3::Code;

/// The peer has cancelled the stream, or the connection has ended.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the QUIC stream was reset, or its connection was closed")]
pub(crate) struct StreamClosed;

/// A connection, shared by the task that drives it and the tasks that read request bodies.
#[derive(Clone, Debug)]
pub(crate) struct SharedConnection(Arc<Mutex<State>>);

/// The state machine of a connection, and the tasks that wait for it.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) connection: Connection,
    /// The task that sends the connection's packets.
    pub(crate) driver: Waker,
    pub(crate) receive_queues: ReceiveQueues,
    readers: HashMap<StreamId, Waker>,
    writers: HashMap<StreamId, Waker>,
    /// The stream that was the first to be woken when there was last room to write.
    first_writer: Option<StreamId>,
}

/// The receiving side of a stream. Dropping it asks the peer to stop sending.
#[derive(Debug)]
pub(crate) struct RecvStream {
    shared: SharedConnection,
    id: StreamId,
    /// The offset of the next byte to return.
    offset: u64,
    /// The code with which a drop stops the stream. Clients discard a response unless this is `NoError`.
    pub(crate) stop_code: Code,
}

/// The sending side of a stream, for the driver's task only. Dropping it resets the stream, unless it is finished.
#[derive(Debug)]
pub(crate) struct SendStream {
    shared: SharedConnection,
    id: StreamId,
    reset_code: Option<Code>,
}

fn wire_value(code: Code) -> VarInt {
    VarInt::from_u32(code as u32)
}

fn wake(waiting: &mut HashMap<StreamId, Waker>, id: StreamId) {
    if let Some(waker) = waiting.remove(&id) {
        waker.wake();
    }
}

impl SharedConnection {
    pub(crate) fn new(connection: Connection) -> SharedConnection {
        let streams = connection.max_concurrent_streams(Dir::Bi) + connection.max_concurrent_streams(Dir::Uni);
        SharedConnection(Arc::new(Mutex::new(State {
            connection,
            driver: Waker::noop().clone(),
            receive_queues: ReceiveQueues::new(streams as usize),
            readers: HashMap::new(),
            writers: HashMap::new(),
            first_writer: None,
        })))
    }

    /// Do not keep the guard across an await, or while a stream is dropped.
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Returns the next stream that the peer has opened in this direction.
    pub(crate) fn accept(&self, direction: Dir) -> Option<RecvStream> {
        let id = self.lock().connection.streams().accept(direction)?;
        Some(RecvStream { shared: self.clone(), id, offset: 0, stop_code: Code::NoError })
    }

    /// Opens a unidirectional stream, unless the peer allows none.
    pub(crate) fn open(&self) -> Option<SendStream> {
        let id = self.lock().connection.streams().open(Dir::Uni)?;
        Some(SendStream { shared: self.clone(), id, reset_code: None })
    }

    /// Closes the connection at once. Data that is not yet acknowledged may be lost.
    pub(crate) fn close(&self, code: Code, reason: &'static str) {
        let mut state = self.lock();
        if !state.connection.is_closed() {
            state.connection.close(Instant::now(), wire_value(code), Bytes::from_static(reason.as_bytes()));
            state.driver.wake_by_ref();
        }
        for (_, reader) in state.readers.drain() {
            reader.wake();
        }
    }
}

impl State {
    /// Wakes the streams that can continue.
    pub(crate) fn dispatch_events(&mut self) {
        let mut writable = Vec::new();
        while let Some(event) = self.connection.poll() {
            match event {
                // quinn reports each frame, except the one that opens a stream.
                Event::Stream(StreamEvent::Readable { id }) => {
                    self.receive_queues.record_frame(id);
                    wake(&mut self.readers, id);
                }
                Event::Stream(StreamEvent::Writable { id }) => writable.push(id),
                Event::Stream(StreamEvent::Stopped { id, error_code }) => {
                    // RFC 9000 section 3.5 requires this also after the last byte has been written.
                    let _closed = self.connection.send_stream(id).reset(error_code);
                    wake(&mut self.writers, id);
                }
                Event::ConnectionLost { reason } => tracing::debug!(%reason, "QUIC connection closed"),
                _ => {}
            }
        }
        self.wake_writers(writable);
    }

    /// The first stream may use up the window of the connection, so the streams take turns at being first.
    fn wake_writers(&mut self, mut writable: Vec<StreamId>) {
        writable.sort_unstable_by_key(|id| (Some(*id) <= self.first_writer, *id));
        if let Some(first) = writable.first() {
            self.first_writer = Some(*first);
        }
        for id in writable {
            wake(&mut self.writers, id);
        }
    }
}

impl RecvStream {
    pub(crate) fn id(&self) -> StreamId {
        self.id
    }

    pub(crate) fn connection(&self) -> &SharedConnection {
        &self.shared
    }

    /// Returns the other side of a bidirectional stream. Call this once.
    pub(crate) fn sending_side(&self) -> SendStream {
        SendStream { shared: self.shared.clone(), id: self.id, reset_code: Some(Code::RequestCancelled) }
    }

    /// Returns the next bytes, or `None` at the end. They keep their whole datagram alive, so copy what must last.
    pub(crate) fn poll_read(&mut self, cx: &Context<'_>) -> Poll<Result<Option<Bytes>, StreamClosed>> {
        let state = &mut *self.shared.lock();
        let mut stream = state.connection.recv_stream(self.id);
        // An ordered read would not distinguish an empty queue from a gap. An unordered one also drops duplicates.
        let Ok(mut chunks) = stream.read(false) else { return Poll::Ready(Err(StreamClosed)) };

        // A read of no bytes shows the lowest offset, and leaves data after a gap under flow control.
        let first = chunks.next(0);
        let is_empty = matches!(first, Err(ReadError::Blocked));
        let next = match first {
            Ok(Some(chunk)) if chunk.offset == self.offset => chunks.next(usize::MAX),
            Ok(Some(_)) => Err(ReadError::Blocked),
            other => other,
        };
        if chunks.finalize().should_transmit() {
            state.driver.wake_by_ref();
        }
        if is_empty {
            state.receive_queues.record_empty(self.id);
        }

        match next {
            Ok(Some(chunk)) => {
                self.offset += chunk.bytes.len() as u64;
                state.receive_queues.record_read(self.id, chunk.bytes.len());
                Poll::Ready(Ok(Some(chunk.bytes)))
            }
            Ok(None) => Poll::Ready(Ok(None)),
            Err(ReadError::Blocked) if !state.connection.is_closed() => {
                state.readers.insert(self.id, cx.waker().clone());
                Poll::Pending
            }
            Err(_) => Poll::Ready(Err(StreamClosed)),
        }
    }
}

impl Drop for RecvStream {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.readers.remove(&self.id);
        state.receive_queues.remove(self.id);

        let was_open = state.connection.recv_stream(self.id).stop(wire_value(self.stop_code)).is_ok();
        if was_open {
            state.driver.wake_by_ref();
        }
    }
}

impl SendStream {
    /// Queues the start of `data` and removes it from there. The connection keeps it until it is acknowledged.
    pub(crate) fn poll_write(&self, cx: &Context<'_>, data: &mut Bytes) -> Poll<Result<(), StreamClosed>> {
        let mut state = self.shared.lock();
        match state.connection.send_stream(self.id).write_chunks(std::slice::from_mut(data)) {
            Ok(_) => Poll::Ready(Ok(())),
            Err(WriteError::Blocked) => {
                state.writers.insert(self.id, cx.waker().clone());
                Poll::Pending
            }
            Err(WriteError::Stopped(_) | WriteError::ClosedStream) => Poll::Ready(Err(StreamClosed)),
        }
    }

    /// Waits until the peer cancels the stream.
    pub(crate) fn poll_stopped(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.shared.lock();
        if state.connection.send_stream(self.id).stopped() != Ok(None) {
            return Poll::Ready(());
        }
        state.writers.entry(self.id).or_insert_with(|| cx.waker().clone());
        Poll::Pending
    }

    /// Ends the stream after the data that has been written.
    pub(crate) fn finish(mut self) {
        let is_finished = self.shared.lock().connection.send_stream(self.id).finish().is_ok();
        if is_finished {
            self.reset_code = None;
        }
    }

    /// Abandons the stream.
    pub(crate) fn reset(mut self, code: Code) {
        self.reset_code = Some(code);
    }
}

impl Drop for SendStream {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.writers.remove(&self.id);
        if let Some(code) = self.reset_code {
            let _closed = state.connection.send_stream(self.id).reset(wire_value(code));
        }
    }
}
