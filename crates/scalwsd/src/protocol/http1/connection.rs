//! Reads and writes the messages of one HTTP/1 connection.
//!
//! A connection has no task of its own: whoever needs the next bytes polls the socket. It owns a buffer only while
//! bytes are unparsed, so an idle connection costs little memory.

mod incoming_body;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::poll_immediate;
use http::{HeaderMap, HeaderName};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::task::coop::unconstrained;
use tokio_util::io::poll_read_buf;

pub(crate) use self::incoming_body::IncomingBody;
use super::decode::Decoder;
use super::input_memory::InputMemory;
use super::{Framing, encode, head};
use crate::budget::{Charge, ConnectionMemory, poll_turn};
use crate::protocol::socket::Socket;

pub(crate) const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
/// The maximum bytes of one read.
const READ_BYTES: usize = 64 << 10;
/// A longer read is not copied, because the allocator would round the copy up to `READ_BYTES` anyway.
const COPY_BYTES: usize = 56 << 10;
/// Frames that are ready together are copied into one write, up to this many bytes.
const COALESCE_BYTES: usize = 16 << 10;

thread_local! {
    /// Every read lands here. A short one is copied out, so that an allocation is only as large as its data.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A shared handle to a connection. As `AsyncRead` and `AsyncWrite`, it carries raw bytes: those after an
/// upgrade, and those of HTTP/2 and TCP streams.
#[derive(Clone, Debug)]
pub struct Connection(Arc<Mutex<Shared>>);

#[derive(Debug)]
struct Shared {
    /// `None` after [`Connection::close`].
    socket: Option<Box<dyn Socket>>,
    /// Bytes that were read and not yet parsed.
    input: Bytes,
    input_memory: InputMemory,
    /// How much of `input` is known not to end a head.
    examined: usize,
    body: BodyState,
    /// The unsent part of `100 Continue`. It is empty until the flush completes.
    interim: Option<&'static [u8]>,
    /// Woken when `body` changes.
    owner: Option<Waker>,
    /// The task that waits for body data.
    reader: Option<Waker>,
}

/// The state of the last received body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyState {
    Complete,
    /// An [`IncomingBody`] has the exclusive right to read.
    Reading,
    /// The body failed or was dropped, so the start of the next message is unknown.
    Abandoned,
}

/// A failure to send a message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError<E> {
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Body(E),
    #[error("the body does not have its declared length")]
    Length,
}

impl Shared {
    fn socket(&mut self) -> io::Result<Pin<&mut dyn Socket>> {
        Ok(Pin::new(self.socket.as_deref_mut().ok_or(io::ErrorKind::ConnectionAborted)?))
    }

    /// Appends one read to `input`, and returns its length.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.input.is_empty() {
            // An empty slice still keeps its allocation.
            self.input = Bytes::new();
        }
        SCRATCH.with_borrow_mut(|scratch| {
            scratch.clear();
            scratch.reserve_exact(READ_BYTES);
            let length = ready!(poll_read_buf(self.socket()?, cx, scratch))?;
            if length > COPY_BYTES && self.input.is_empty() {
                self.input = std::mem::take(scratch).into();
            } else {
                let mut input = BytesMut::from(std::mem::take(&mut self.input));
                input.extend_from_slice(scratch);
                self.input = input.freeze();
            }
            self.input_memory.on_read(self.input.len());
            Poll::Ready(Ok(length))
        })
    }

    fn poll_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(unsent) = self.interim {
            self.interim = match unsent {
                [] => ready!(self.socket()?.poll_flush(cx)).map(|()| None)?,
                _ => match ready!(self.socket()?.poll_write(cx, unsent))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => unsent.get(written..),
                },
            };
        }
        Poll::Ready(Ok(()))
    }
}

impl Connection {
    pub(crate) fn new(socket: impl Socket) -> Connection {
        Connection(Arc::new(Mutex::new(Shared {
            socket: Some(Box::new(socket)),
            input: Bytes::new(),
            input_memory: InputMemory::default(),
            examined: 0,
            body: BodyState::Complete,
            interim: None,
            owner: None,
            reader: None,
        })))
    }

    /// Returns the connection with `input` before the data of its socket.
    pub(crate) fn with_input(self, input: Bytes) -> Connection {
        self.0.lock().input = input;
        self
    }

    /// Returns the connection with its read buffers counting for `charge`.
    pub(crate) fn with_input_charge(self, charge: &Charge) -> Connection {
        self.0.lock().input_memory = InputMemory::new(charge);
        self
    }

    /// Returns the bytes that were read and not parsed.
    pub(crate) fn input(&self) -> Bytes {
        self.0.lock().input.clone()
    }

    /// Returns `None` after [`Connection::close`].
    pub(crate) fn memory(&self) -> Option<ConnectionMemory> {
        Some(self.0.lock().socket.as_ref()?.tcp().memory())
    }

    /// Reads until `parse` returns a head or an error, which it must do within `head_bytes`. The last body must be
    /// complete. The end of the connection is `UnexpectedEof`.
    pub(crate) fn poll_head<T, E>(
        &self,
        cx: &mut Context<'_>,
        head_bytes: u32,
        parse: impl Fn(&mut Bytes, u32) -> Result<Option<T>, E>,
    ) -> Poll<io::Result<Result<T, E>>> {
        let shared = &mut *self.0.lock();
        if shared.body != BodyState::Complete {
            return Poll::Ready(Err(io::Error::other("the last body is incomplete")));
        }
        let mut read = 0;
        loop {
            ready!(poll_turn(cx));
            // Parsing again after every read would take quadratic time for a head that arrives byte by byte.
            let from = shared.examined.saturating_sub(2);
            if shared.input.len() > shared.examined
                && (from == 0 || shared.input.len() >= head_bytes as usize || head::has_end(&shared.input[from..]))
                && let Some(parsed) = parse(&mut shared.input, head_bytes).transpose()
            {
                // The start of the body must not keep the buffer of a large head alive.
                if std::mem::take(&mut shared.examined) >= READ_BYTES {
                    shared.input = Bytes::copy_from_slice(&shared.input);
                }
                shared.input_memory.on_head();
                return Poll::Ready(Ok(parsed));
            }
            shared.examined = shared.input.len();
            if shared.input.is_empty() {
                shared.input_memory.on_idle();
            }
            // Empty lines and interim responses can be endless. Other tasks and the caller's timer must still run.
            if read >= READ_BYTES {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let length @ 1.. = ready!(shared.poll_fill(cx))? else {
                let why = "the connection closed before the end of the head";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, why)));
            };
            read += length;
        }
    }

    /// Returns the body that follows the last head, or `None` if it is empty. With `sends_continue`, its first read
    /// sends `100 Continue`.
    pub(crate) fn body(&self, framing: Framing, sends_continue: bool) -> Option<IncomingBody> {
        (framing != Framing::Length(0)).then(|| {
            let mut shared = self.0.lock();
            shared.body = BodyState::Reading;
            shared.interim = sends_continue.then_some(CONTINUE);
            IncomingBody { connection: Some(self.clone()), decoder: Decoder::new(framing) }
        })
    }

    /// Returns the body that follows a response head, or `None` if it is empty.
    pub(crate) fn response_body(&self, framing: Framing) -> Option<IncomingBody> {
        let sends_continue = false;
        self.body(framing, sends_continue)
    }

    /// Must precede a response. Cancels `100 Continue`, or appends to `out` what is missing of it. Returns whether
    /// the rest of the request can still be received.
    pub(crate) fn begin_response(&self, out: &mut Vec<u8>) -> bool {
        let mut shared = self.0.lock();
        match shared.interim.take() {
            Some(CONTINUE) => return shared.body == BodyState::Complete,
            Some(unsent) => out.extend_from_slice(unsent),
            None => {}
        }
        shared.body != BodyState::Abandoned
    }

    /// Returns whether bytes have been read that belong to no parsed message.
    pub(crate) fn has_input(&self) -> bool {
        !self.0.lock().input.is_empty()
    }

    /// Waits until the last body is no longer being read. Returns whether it was complete.
    pub(crate) fn poll_body_end(&self, cx: &mut Context<'_>) -> Poll<bool> {
        let mut shared = self.0.lock();
        if shared.body == BodyState::Reading {
            shared.owner = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(shared.body == BodyState::Complete)
    }

    /// Waits until the peer closes the connection after its message. Further bytes hide that.
    pub(crate) fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut shared = self.0.lock();
        if shared.body == BodyState::Reading {
            shared.owner = Some(cx.waker().clone());
        }
        // Some clients send a line break after a body.
        while shared.body == BodyState::Complete && b"\r\n".starts_with(&shared.input) {
            let Ok(1..) = ready!(shared.poll_fill(cx)) else { return Poll::Ready(()) };
        }
        Poll::Pending
    }

    /// Returns whether the last body is complete and the peer has neither closed the connection nor sent more.
    pub(crate) fn is_idle(&self) -> bool {
        let mut shared = self.0.lock();
        // Tokio's budget must not make a closed socket look idle.
        shared.body == BodyState::Complete
            && shared.input.is_empty()
            && unconstrained(poll_fn(|cx| shared.poll_fill(cx))).now_or_never().is_none()
    }

    /// Sets whether closing sends a TCP reset, which tells the peer that a body without a length is incomplete.
    pub(crate) fn set_reset_on_close(&self, reset: bool) -> io::Result<()> {
        let linger = reset.then_some(Duration::ZERO);
        Ok(rustix::net::sockopt::set_socket_linger(&*self.0.lock().socket()?.tcp().lock(), linger)?)
    }

    /// Closes the socket for all handles. A body that is being read fails.
    pub(crate) fn close(&self) {
        let mut shared = self.0.lock();
        shared.socket = None;
        // Nothing is charged for it any more, and another handle may wait long for its turn.
        shared.input = Bytes::new();
        shared.input_memory.on_idle();
        shared.reader.take().into_iter().for_each(Waker::wake);
    }

    /// Writes all of `out`, and frees it.
    pub(crate) async fn write_out(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        self.write_and_flush(out).await?;
        *out = Vec::new();
        Ok(())
    }

    pub(crate) fn write_and_flush(&mut self, mut unsent: &[u8]) -> impl Future<Output = io::Result<()>> {
        poll_fn(move |cx| {
            let mut shared = self.0.lock();
            while !unsent.is_empty() {
                match ready!(shared.socket()?.poll_write(cx, unsent))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => unsent = &unsent[written..],
                }
            }
            shared.socket()?.poll_flush(cx)
        })
    }

    /// Writes the head in `out`, and then `body` with the trailers that were `declared`. If the body fails, `out`
    /// holds what is unsent.
    pub(crate) async fn write_message<B: Body<Data = Bytes> + Unpin>(
        &mut self,
        out: &mut Vec<u8>,
        body: &mut B,
        framing: Framing,
        declared: &[HeaderName],
    ) -> Result<(), WriteError<B::Error>> {
        let mut left = if let Framing::Length(length) = framing { Some(length) } else { None };
        let mut is_chunked = framing == Framing::Chunked;
        while !body.is_end_stream() {
            let data = {
                let Some(frame) = self.next_frame(out, body).await? else { break };
                match frame.map_err(WriteError::Body)?.into_data() {
                    Ok(data) if data.is_empty() => continue,
                    Ok(data) => data,
                    Err(frame) => {
                        if is_chunked && let Some(trailers) = frame.trailers_ref() {
                            is_chunked = false;
                            encode::last_chunk(out, trailers, declared);
                        }
                        // The body completes its bookkeeping when it is polled to its end.
                        let _end = poll_immediate(body.frame()).await;
                        break;
                    }
                }
            };
            left = left.map(|left| left.checked_sub(data.len() as u64).ok_or(WriteError::Length)).transpose()?;
            if is_chunked {
                write!(out, "{:x}\r\n", data.len())?;
            }
            if out.len() + data.len() <= COALESCE_BYTES {
                out.extend_from_slice(&data);
            } else {
                self.write_all_buf(&mut Buf::chain(&out[..], data)).await?;
                out.clear();
            }
            if is_chunked {
                out.extend_from_slice(b"\r\n");
            }
        }
        if left.is_some_and(|left| left > 0) {
            return Err(WriteError::Length);
        }
        if is_chunked {
            encode::last_chunk(out, &HeaderMap::new(), &[]);
        }
        Ok(self.write_out(out).await?)
    }

    /// Returns the next frame of `body`. Writes `out` before waiting for it.
    async fn next_frame<B: Body + Unpin>(
        &mut self,
        out: &mut Vec<u8>,
        body: &mut B,
    ) -> io::Result<Option<Result<Frame<B::Data>, B::Error>>> {
        if let Some(frame) = poll_immediate(body.frame()).await {
            return Ok(frame);
        }
        self.write_out(out).await?;
        Ok(body.frame().await)
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.0.lock();
        match shared.input.len().min(buffer.remaining()) {
            _ if shared.body == BodyState::Reading => Poll::Ready(Err(io::Error::other("a body is being read"))),
            0 => {
                // An empty slice still keeps its allocation.
                shared.input = Bytes::new();
                shared.socket()?.poll_read(cx, buffer)
            }
            length => {
                buffer.put_slice(&shared.input.split_to(length));
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.lock().socket()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().socket()?.poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().socket()?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().socket()?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::{Budget, Limits, MeteredStream};
    use http_body_util::StreamBody;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    /// Returns a connection that has read `input`, and its peer.
    async fn connected(input: &str) -> (Connection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let charge = Budget::new(Limits::new(1 << 30, 100), Arc::default()).accept([192, 0, 2, 1].into());
        let connection = Connection::new(MeteredStream::new(socket, &charge)).with_input(input.to_owned().into());
        (connection, listener.accept().await.unwrap().0)
    }

    /// Returns what the peer receives of a body with these frames, or the error of the write.
    async fn written(frames: &[&'static str], framing: Framing) -> Result<String, String> {
        let (mut connection, mut peer) = connected("").await;
        let frames = frames.iter().map(|data| io::Result::Ok(Frame::data(Bytes::from_static(data.as_bytes()))));
        let mut body = StreamBody::new(futures_util::stream::iter(frames));
        connection.write_message(&mut Vec::new(), &mut body, framing, &[]).await.map_err(|error| error.to_string())?;
        connection.close();
        let mut received = String::new();
        peer.read_to_string(&mut received).await.unwrap();
        Ok(received)
    }

    #[tokio::test]
    async fn an_empty_frame_does_not_end_a_chunked_body() {
        assert_eq!(written(&["a", "", "b"], Framing::Chunked).await.unwrap(), "1\r\na\r\n1\r\nb\r\n0\r\n\r\n");
    }

    #[tokio::test]
    async fn a_body_is_written_only_with_its_declared_length() {
        assert_eq!(written(&["a", "b"], Framing::Length(2)).await.unwrap(), "ab");
        for length in [1, 3] {
            let error = written(&["a", "b"], Framing::Length(length)).await.unwrap_err();
            assert_eq!(error, "the body does not have its declared length");
        }
    }

    #[tokio::test]
    async fn the_rest_of_a_body_is_never_read_as_anything_else() {
        let (mut connection, _peer) = connected("GET / HTTP/1.1\r\n\r\n").await;
        let body = connection.body(Framing::Length(18), false).unwrap();
        assert!(connection.read_u8().await.is_err(), "a tunnel took a byte of the body");
        drop(body);
        assert!(!connection.begin_response(&mut Vec::new()), "the connection would be kept");
        assert!(poll_fn(|cx| connection.poll_head(cx, 4096, head::parse_request)).await.is_err());
    }

    #[tokio::test]
    async fn a_body_that_was_not_requested_with_100_continue_is_not_awaited() {
        let (connection, _peer) = connected("").await;
        let _body = connection.body(Framing::Length(1), true).unwrap();
        assert!(!connection.begin_response(&mut Vec::new()));
    }

    #[tokio::test]
    async fn a_head_that_arrives_in_parts_is_parsed_at_its_end_or_at_the_limit() {
        for (rest, expected) in [("\n\n", Ok(())), ("\r\n\r\n", Ok(())), (&"x".repeat(100), Err(431))] {
            let (connection, mut peer) = connected("GET / HTTP/1.1\r\nX: x").await;
            let mut head = poll_fn(|cx| connection.poll_head(cx, 100, head::parse_request));
            assert!(poll_immediate(&mut head).await.is_none());
            peer.write_all(rest.as_bytes()).await.unwrap();
            drop(peer);
            assert_eq!(head.await.unwrap().map(drop).map_err(|status| status.as_u16()), expected, "{rest:?}");
        }
    }

    #[tokio::test]
    async fn short_and_long_reads_follow_the_unparsed_input_and_nothing_from_another_connection() {
        for (letter, length) in [("a", READ_BYTES), ("b", 1), ("c", COPY_BYTES + 1), ("d", 5 * READ_BYTES)] {
            for unparsed in ["", "unparsed"] {
                let (connection, mut peer) = connected(unparsed).await;
                tokio::spawn(async move { peer.write_all(letter.repeat(length).as_bytes()).await });
                while poll_fn(|cx| connection.0.lock().poll_fill(cx)).await.unwrap() > 0 {}
                let input = std::mem::take(&mut connection.0.lock().input);
                assert!(input == unparsed.to_owned() + &letter.repeat(length), "{length} bytes after {unparsed:?}");
                assert!(length > 1 || input.try_into_mut().unwrap().capacity() < 100);
            }
        }
    }

    #[tokio::test]
    async fn a_body_of_tiny_chunks_lets_other_tasks_run() {
        let (connection, _peer) = connected(&"1\r\nx\r\n".repeat(100_000)).await;
        let mut body = connection.body(Framing::Chunked, false).unwrap();
        let mut chunks = 0;
        poll_fn(|cx| {
            while let Poll::Ready(frame) = body.poll_frame(cx) {
                chunks += frame.unwrap().unwrap().into_data().unwrap().len();
            }
            Poll::Ready(())
        })
        .await;
        assert!((1..40_000).contains(&chunks), "{chunks}");
        // The rest is freed with the socket.
        connection.close();
        assert!(poll_fn(|cx| body.poll_frame(cx)).await.is_err());
    }
}
