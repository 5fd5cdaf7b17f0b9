//! Detects the HTTP version of a client connection and starts its server.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use config::ListenerName;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{Notify, watch};

use super::client_stream::{ClientStream, ReadBurst};
use super::shutdown::stopped;
use super::{http1, http2};
use crate::budget::{Charge, MeteredStream};
use crate::handler::{Handler, Proxy};
use crate::peer::{ConnectionGuard, Peer};
use crate::protocol::http1::Connection;
use crate::protocol::http2_flood::{Allowance, FloodDetector};
use crate::protocol::socket::Socket;
use crate::snapshot::Listener;
use crate::tls::client_auth::PresentedChain;

/// The HTTP/2 connection preface (RFC 9113 section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The metadata of an accepted connection.
///
/// It is passed in a `Box`, because each `async fn` keeps room for its arguments for as long as the connection is open.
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
    pub charge: Charge,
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
pub(super) async fn serve_plain(proxy: Arc<Proxy>, mut io: MeteredStream, accepted: Box<Accepted>) {
    let timeout = accepted.accepted_by.options.clients.header_timeout();
    let first = tokio::select! {
        first = tokio::time::timeout(timeout, detect_version(&mut io)) => first,
        // No request has arrived, so the connection can close immediately.
        () = stopped(&accepted.stop) => return,
        () = accepted.charge.evicted() => return,
    };
    let Ok(Ok((first, version))) = first else { return };
    serve(proxy, first, io, accepted, version, false).await;
}

/// Serves a connection after its TLS handshake.
pub(super) async fn serve_tls(proxy: Arc<Proxy>, socket: impl Socket, accepted: Box<Accepted>, version: Version) {
    serve(proxy, Bytes::new(), socket, accepted, version, true).await;
}

/// Reads enough bytes to detect the HTTP/2 preface, and returns them.
async fn detect_version(io: &mut (impl AsyncRead + Unpin)) -> io::Result<(Bytes, Version)> {
    let mut first = BytesMut::with_capacity(1024);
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

async fn serve(
    proxy: Arc<Proxy>,
    first: Bytes,
    socket: impl Socket,
    accepted: Box<Accepted>,
    version: Version,
    tls: bool,
) {
    let Accepted {
        client,
        local,
        listener,
        accepted_by,
        proxy_protocol_port,
        client_auth,
        server_name,
        open,
        charge,
        stop,
    } = *accepted;

    let limits = accepted_by.options.clients;
    let stream = ClientStream::new(first, socket, &limits, &charge);
    let peer = Arc::new(Peer {
        client,
        listener,
        tls,
        client_auth,
        server_name,
        local,
        proxy_protocol_port,
        pinned: Default::default(),
        shutdown_requested: Notify::new(),
        _open: open,
    });
    let handler = Handler { proxy, accepted_by, draining: stop };

    let result = match version {
        Version::Http1 => {
            let connection = Connection::new(stream).with_input_charge(&charge);
            http1::serve(connection, &handler, &peer, &charge, &limits).await
        }
        Version::Http2 => {
            let allowance = Arc::<Allowance>::default();
            let burst = ReadBurst::default();
            let detector = FloodDetector::new(Arc::clone(&handler.proxy.budget), Arc::clone(&allowance));
            let stream = stream.with_http2(burst.clone(), detector);
            let context = http2::ConnectionContext {
                handler: &handler,
                peer: &peer,
                charge: &charge,
                memory: stream.tcp().memory(),
                allowance,
                burst,
                limits,
                uploaded: Arc::default(),
                keeps_alive: true.into(),
            };
            // Boxed, so that HTTP/1 connections do not pay for its size.
            Box::pin(http2::serve(stream, context)).await
        }
    };

    if let Err(error) = result {
        tracing::debug!(%error, %client, "client connection failed");
    }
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
