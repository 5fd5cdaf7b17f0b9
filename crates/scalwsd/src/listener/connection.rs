//! Detects the HTTP version of a client connection and serves HTTP/1, with limits and graceful shutdown.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use config::{ClientLimits, ListenerName};
use http::header::{CONNECTION, EXPECT, UPGRADE};
use http::{HeaderValue, Request, StatusCode};
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{Notify, watch};

use super::client_stream::{ClientStream, Socket};
use super::http2;
use crate::handler::{Handler, Proxy};
use crate::peer::{ConnectionGuard, Peer};
use crate::protocol::body::ReceivedBody;
use crate::protocol::head_guard::Scanner;
use crate::protocol::headers::has_token;
use crate::protocol::max_header_fields;
use crate::snapshot::Listener;
use crate::tls::client_auth::PresentedChain;

/// How long a draining HTTP/1 connection still accepts a request. One may already be in transit; it is served with
/// `Connection: close` (RFC 9112 section 9.6). HTTP/2 uses GOAWAY instead.
const KEEP_ALIVE_GRACE: Duration = Duration::from_secs(2);
/// The size of the HTTP/1 read and write buffers, unless the head limit is larger.
const BUFFER_BYTES: usize = 64 << 10;
/// The HTTP/2 connection preface (RFC 9113 section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The metadata of an accepted connection.
#[derive(Debug)]
pub(super) struct Accepted {
    /// The client's address.
    pub client: SocketAddr,
    /// The address that the client connected to.
    pub local: Option<SocketAddr>,
    /// The listener that accepted the connection.
    pub listener: ListenerName,
    /// The listener's configuration at accept time.
    pub accepted_by: Arc<Listener>,
    /// The destination port from the PROXY protocol header.
    pub proxy_protocol_port: Option<u16>,
    /// The client's certificate chain, if one was requested.
    pub client_auth: Option<Box<PresentedChain>>,
    /// The SNI without a trailing dot. Empty if there is none.
    pub server_name: Box<str>,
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
    let timeout = accepted.accepted_by.options.clients.header_timeout();
    let first = tokio::select! {
        first = tokio::time::timeout(timeout, detect_version(&mut io)) => first,
        // No request has arrived, so the connection can close immediately.
        () = stopped(&mut stop) => return,
    };
    let Ok(Ok((first, version))) = first else { return };
    serve(proxy, first, io, accepted, version, false).await;
}

/// Serves a connection after its TLS handshake.
pub(super) async fn serve_tls(proxy: Arc<Proxy>, socket: impl Socket, accepted: Accepted, version: Version) {
    serve(proxy, Bytes::new(), socket, accepted, version, true).await;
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

async fn serve(proxy: Arc<Proxy>, first: Bytes, socket: impl Socket, accepted: Accepted, version: Version, tls: bool) {
    let Accepted {
        client,
        local,
        listener,
        accepted_by,
        proxy_protocol_port,
        client_auth,
        server_name,
        open,
        mut stop,
    } = accepted;
    let scanner = (version == Version::Http1).then(Scanner::default);
    let violations = scanner.as_ref().map(Scanner::violations);
    let limits = accepted_by.options.clients;
    let stream = ClientStream::new(first, socket, scanner, limits);
    let peer = Arc::new(Peer {
        client,
        listener,
        tls,
        client_auth,
        server_name,
        local,
        proxy_protocol_port,
        shutdown_requested: Notify::new(),
        requests: AtomicU64::new(0),
        violations,
        _open: open,
    });
    let handler = Arc::new(Handler { proxy, accepted_by, draining: stop.clone() });
    let result = match version {
        Version::Http1 => serve_http1(stream, handler, peer, limits).await.map_err(Into::into),
        Version::Http2 => http2::serve(stream, handler, peer, limits, stopped(&mut stop)).await,
    };
    if let Err(error) = result {
        tracing::debug!(%error, %client, "client connection failed");
    }
}

async fn serve_http1(
    stream: ClientStream<impl Socket>,
    handler: Arc<Handler>,
    peer: Arc<Peer>,
    limits: ClientLimits,
) -> hyper::Result<()> {
    let (mut stop, control) = (handler.draining.clone(), stream.control());
    let service = service_fn(move |request: Request<Incoming>| {
        let (handler, peer, control) = (Arc::clone(&handler), Arc::clone(&peer), Arc::clone(&control));
        async move {
            let (is_http10, headers) = (request.version() == http::Version::HTTP_10, request.headers());
            let has_upgrade = headers.contains_key(UPGRADE);
            let expects_continue = !is_http10 && has_token(headers, &EXPECT, "100-continue");
            let has_body = !request.body().is_end_stream();
            // botocore misreads its next response if it gets no 100 for an empty body.
            if expects_continue && !has_body {
                control.send_continue().await;
            }
            let mut response = handler.handle(Arc::clone(&peer), request.map(ReceivedBody::from)).await;
            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                if has_upgrade {
                    peer.decline_upgrade();
                }
                // hyper closes the connection if the body was never requested (RFC 9110 section 10.1.1).
                let may_be_unread = expects_continue && has_body && !response.status().is_success();
                if may_be_unread || *handler.draining.borrow() {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
            }
            if is_http10 && response.body().size_hint().exact().is_none() {
                control.reset_on_error();
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // hyper starts this timer when the connection becomes idle.
        .header_read_timeout(limits.keep_alive_timeout())
        .max_buf_size(BUFFER_BYTES.max(limits.head_bytes as usize))
        .max_header_size(limits.head_bytes as usize)
        .max_headers(max_header_fields(limits.head_bytes))
        .preserve_header_case(true);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service).with_upgrades());
    tokio::select! {
        result = connection.as_mut() => return result,
        () = stopped(&mut stop) => {}
    }
    if let Ok(result) = tokio::time::timeout(KEEP_ALIVE_GRACE, connection.as_mut()).await {
        return result;
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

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
