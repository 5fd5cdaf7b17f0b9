//! Serves HTTP/1 or HTTP/2 on a client connection, with limits and graceful shutdown.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use config::ListenerName;
use http::header::CONNECTION;
use http::{HeaderValue, StatusCode};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::{Notify, watch};
use tokio::time::Sleep;

use crate::handler::{Handler, Proxy};
use crate::peer::{ConnectionGuard, Peer};
use crate::protocol::head_guard::Scanner;
use crate::snapshot::Listener;
use crate::tls::client_auth::ClientAuthResult;

/// The timeout for reading a request head. It also closes idle keep-alive connections.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a draining HTTP/1 connection still accepts a request. One may already be in transit; it is served with
/// `Connection: close` (RFC 9112 section 9.6). HTTP/2 uses GOAWAY instead.
const KEEP_ALIVE_GRACE: Duration = Duration::from_secs(2);
/// The timeout for a write that makes no progress.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of an HTTP/1 request head or an HTTP/2 header list.
const HEAD_BYTES: usize = 64 * 1024;
/// The maximum concurrent streams per HTTP/2 connection.
const MAX_STREAMS: u32 = 128;
/// The HTTP/2 connection preface (RFC 9113 section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The metadata of an accepted connection.
#[derive(Debug)]
pub(super) struct Accepted {
    /// The client's address.
    pub client: SocketAddr,
    /// The listener that accepted the connection.
    pub listener: ListenerName,
    /// The listener's configuration at accept time.
    pub accepted_by: Arc<Listener>,
    /// The destination port from the PROXY protocol header.
    pub proxy_protocol_port: Option<u16>,
    /// The result of client certificate verification, if a certificate was requested.
    pub client_auth: Option<Box<ClientAuthResult>>,
    pub open: ConnectionGuard,
    /// Becomes `true` to request a graceful shutdown.
    pub stop: watch::Receiver<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// HTTP/1.1 or 1.0.
    Http1,
    /// HTTP/2.
    Http2,
}

/// Serves a connection without TLS: HTTP/2 if it begins with the preface, HTTP/1 otherwise.
pub(super) async fn serve_plain(proxy: Arc<Proxy>, mut io: tokio::net::TcpStream, accepted: Accepted) {
    let mut stop = accepted.stop.clone();
    let first = tokio::select! {
        first = tokio::time::timeout(HEAD_TIMEOUT, detect_version(&mut io)) => first,
        // No request has arrived, so the connection can close immediately.
        () = stopped(&mut stop) => return,
    };
    let Ok(Ok((first, version))) = first else { return };
    serve(proxy, ClientStream::new(first, io, version), accepted, version, false).await;
}

/// Serves a connection after its TLS handshake.
pub(super) async fn serve_tls<IO>(proxy: Arc<Proxy>, io: IO, accepted: Accepted, version: Version)
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve(proxy, ClientStream::new(Bytes::new(), io, version), accepted, version, true).await;
}

/// Waits until shutdown is requested or the sender is dropped.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    // The result holds a lock, which must not be held across an await.
    let _stopped = stop.wait_for(|stop| *stop).await.is_ok();
}

/// Reads enough bytes to detect the HTTP/2 preface, and returns them.
async fn detect_version(io: &mut (impl AsyncRead + Unpin)) -> io::Result<(Bytes, Version)> {
    let mut first = BytesMut::with_capacity(4096);
    loop {
        if io.read_buf(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let compared = first.len().min(PREFACE.len());
        if first.get(..compared) != PREFACE.get(..compared) {
            return Ok((first.freeze(), Version::Http1));
        }
        if compared == PREFACE.len() {
            return Ok((first.freeze(), Version::Http2));
        }
    }
}

async fn serve<IO>(proxy: Arc<Proxy>, io: ClientStream<IO>, accepted: Accepted, version: Version, tls: bool)
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Accepted { client, listener, accepted_by, proxy_protocol_port, client_auth, open, mut stop } = accepted;
    let violations = io.scanner.as_ref().map(Scanner::violations);
    let peer = Arc::new(Peer {
        client,
        listener,
        tls,
        client_auth,
        proxy_protocol_port,
        shutdown_requested: Notify::new(),
        requests: AtomicU64::new(0),
        violations,
        _open: open,
    });
    let handler = Arc::new(Handler { proxy, accepted_by });
    let (shared_peer, draining) = (Arc::clone(&peer), stop.clone());
    let service = service_fn(move |request| {
        let (handler, peer, draining) = (Arc::clone(&handler), Arc::clone(&shared_peer), draining.clone());
        async move {
            let mut response = handler.handle(peer, request).await;
            if version == Version::Http1 && *draining.borrow() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let io = TokioIo::new(io);
    let result = match version {
        Version::Http1 => {
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(HEAD_BYTES);
            let mut connection = pin!(builder.serve_connection(io, service).with_upgrades());
            tokio::select! {
                result = connection.as_mut() => result,
                () = stopped(&mut stop) => match tokio::time::timeout(KEEP_ALIVE_GRACE, connection.as_mut()).await {
                    Ok(result) => result,
                    Err(_) => {
                        connection.as_mut().graceful_shutdown();
                        connection.await
                    }
                },
            }
        }
        Version::Http2 => {
            let mut builder = http2::Builder::new(TokioExecutor::new());
            builder
                .timer(TokioTimer::new())
                .max_concurrent_streams(MAX_STREAMS)
                .max_header_list_size(HEAD_BYTES as u32)
                .max_send_buf_size(256 * 1024)
                .initial_stream_window_size(256 * 1024)
                .initial_connection_window_size(1024 * 1024)
                // PINGs detect clients that vanish without closing.
                .keep_alive_interval(Duration::from_secs(30))
                .keep_alive_timeout(Duration::from_secs(20));
            let mut connection = pin!(builder.serve_connection(io, service));
            let (stopping, shutdown_requested) = (pin!(stopped(&mut stop)), pin!(peer.shutdown_requested.notified()));
            tokio::select! {
                result = connection.as_mut() => result,
                _ = futures_util::future::select(stopping, shutdown_requested) => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            }
        }
    };
    if let Err(error) = result {
        tracing::debug!(%error, %client, "client connection failed");
    }
}

/// Replays the bytes read for version detection, feeds HTTP/1 bytes to the scanner, and enforces the write timeout.
/// Without that timeout, a stalled client would occupy an upstream connection forever.
#[derive(Debug)]
struct ClientStream<IO> {
    first: Bytes,
    io: IO,
    scanner: Option<Scanner>,
    write_timeout: Duration,
    stalled: Option<Pin<Box<Sleep>>>,
}

impl<IO> ClientStream<IO> {
    fn new(first: Bytes, io: IO, version: Version) -> ClientStream<IO> {
        let scanner = (version == Version::Http1).then(Scanner::default);
        ClientStream { first, io, scanner, write_timeout: WRITE_TIMEOUT, stalled: None }
    }

    /// Applies the write timeout to a pending write.
    fn limit<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let limit = self.write_timeout;
        let timer = self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timed out writing to the client")))
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for ClientStream<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        let result = if this.first.is_empty() {
            Pin::new(&mut this.io).poll_read(cx, buffer)
        } else {
            let length = this.first.len().min(buffer.remaining());
            buffer.put_slice(&this.first[..length]);
            this.first.advance(length);
            Poll::Ready(Ok(()))
        };
        if let Some(scanner) = &mut this.scanner {
            scanner.feed(buffer.filled().get(before..).unwrap_or_default());
        }
        result
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for ClientStream<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.limit(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write_vectored(cx, slices);
        self.limit(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.io).poll_flush(cx);
        self.limit(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.io).poll_shutdown(cx);
        self.limit(cx, closed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn a_stalled_write_times_out() {
        let (near, mut far) = tokio::io::duplex(4);
        let mut stream = ClientStream::new(Bytes::new(), near, Version::Http1);
        stream.write_timeout = Duration::from_millis(200);
        let writing = tokio::spawn(async move {
            stream.write_all(b"12345678").await?;
            // The client reads only the first four bytes.
            stream.write_all(b"more").await
        });
        let mut half = [0; 4];
        far.read_exact(&mut half).await.unwrap();
        let error = writing.await.unwrap().unwrap_err();
        assert_eq!((&half, error.kind()), (b"1234", io::ErrorKind::TimedOut));
    }

    #[tokio::test]
    async fn the_preface_selects_http_2() {
        for (bytes, wanted) in [
            (&b"GET / HTTP/1.1\r\n"[..], Version::Http1),
            (b"PRI / HTTP/1.1\r\n", Version::Http1),
            (PREFACE, Version::Http2),
            (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nmore", Version::Http2),
        ] {
            // One byte at a time.
            let (mut near, mut far) = tokio::io::duplex(1);
            let writing = tokio::spawn(async move { near.write_all(bytes).await });
            let (first, version) = detect_version(&mut far).await.unwrap();
            assert_eq!((version, bytes.starts_with(&first)), (wanted, true));
            writing.abort();
        }
    }
}
