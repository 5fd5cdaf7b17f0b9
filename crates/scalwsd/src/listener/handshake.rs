//! Terminates, passes through or rejects a TLS connection based on its SNI.

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::ListenerName;
use http::StatusCode;
use proxy_api::traffic::TrafficSample;
use router::Reason;
use rustls::server::ClientHello;
use tokio::io::{AsyncWriteExt, ReadBuf};

use super::client_hello;
use super::connection::{Accepted, Version, serve_tls};
use super::shutdown::stopped;
use super::stream::{Payload, Stream};
use super::tls_lookup::{self, Answer};
use crate::budget::MeteredStream;
use crate::handler::Proxy;
use crate::protocol::headers::subrequest::TlsMark;
use crate::protocol::http1::Connection;
use crate::protocol::socket::TlsSocket;
use crate::tls::Server;
use crate::tls::client_auth::{ClientAuth, PresentedChain};
use crate::upstream::SendError;

pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// A fatal alert `unrecognized_name` as a TLS record (RFC 8446 sections 5.1 and 6.2, RFC 6066 section 3).
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

enum Decision {
    Http {
        server: Server,
        client_auth: Option<Arc<ClientAuth>>,
    },
    /// Without a `server`, the connection is passed through.
    Stream {
        stream: Box<Stream>,
        server: Option<Server>,
    },
    /// Closes the connection without an alert.
    Close,
}

/// A connection after the proxy's part of the handshake.
enum Established {
    Http {
        socket: TlsSocket<MeteredStream>,
        version: Version,
        client_auth: Option<Box<PresentedChain>>,
        server_name: Box<str>,
    },
    Terminated(Box<Stream>, TlsSocket<MeteredStream>),
    /// With the bytes that were already read.
    Passthrough(Box<Stream>, MeteredStream, Vec<u8>),
}

/// Returns `None` to reject the handshake with an alert.
fn decide(proxy: &Proxy, accepted: &Accepted, hello: &ClientHello<'_>) -> Option<Decision> {
    let snapshot = proxy.snapshot.load();
    let server = match tls_lookup::find(&snapshot, accepted.listener, hello)? {
        Answer::Http { server, client_auth } => return Some(Decision::Http { server, client_auth }),
        Answer::Stream { server } => server,
        Answer::Close => return Some(Decision::Close),
    };

    // What remains is a TLS stream, which is routed before the handshake continues.
    let mark = hello.alpn().and_then(TlsMark::parse);
    let stream = Stream::route(proxy, &snapshot, accepted, Some(tls_lookup::server_name(hello)), mark);
    Some(stream.map_or(Decision::Close, |stream| Decision::Stream { stream: Box::new(stream), server }))
}

/// Performs the handshake and serves the connection.
pub(super) async fn serve(proxy: Arc<Proxy>, socket: MeteredStream, mut accepted: Box<Accepted>) {
    let handshake = async {
        poll_fn(|cx| socket.lock().poll_peek(cx, &mut ReadBuf::new(&mut [0]))).await?;
        // Boxed, so that the memory is held neither before the first byte nor after the handshake.
        Box::pin(handshake(&proxy, socket, &accepted)).await
    };
    let established = tokio::select! {
        established = tokio::time::timeout(TIMEOUT, handshake) => established,
        // No request has arrived, so the connection can close immediately.
        () = stopped(&accepted.stop) => return,
        () = accepted.charge.evicted() => return,
    };

    match established {
        Ok(Ok(Established::Http { socket, version, client_auth, server_name })) => {
            accepted.client_auth = client_auth;
            accepted.server_name = server_name;
            serve_tls(proxy, socket, accepted, version).await;
        }
        Ok(Ok(Established::Terminated(stream, socket))) => {
            Box::pin(stream.relay(&proxy, Connection::new(socket), Payload::Plaintext, accepted)).await;
        }
        Ok(Ok(Established::Passthrough(stream, socket, taken))) => {
            let client = Connection::new(socket).with_input(taken.into());
            Box::pin(stream.relay(&proxy, client, Payload::Passthrough, accepted)).await;
        }
        Ok(Err(error)) => {
            proxy.metrics().handshakes_failed.inc();
            tracing::debug!(%error, client = %accepted.client, "TLS handshake failed");
        }
        Err(_) => {
            proxy.metrics().handshakes_failed.inc();
            tracing::debug!(client = %accepted.client, "TLS handshake timed out");
        }
    }
}

async fn handshake(proxy: &Proxy, mut socket: MeteredStream, accepted: &Accepted) -> io::Result<Established> {
    let _turn = accepted.charge.handshake_turn().await;
    socket.begin_handshake();

    let (hello, taken) = client_hello::read(&mut socket).await.inspect_err(|error| {
        // Health checks disconnect without sending anything, which is another kind of error.
        if error.kind() == io::ErrorKind::Other {
            proxy.telemetry.traffic.record_unreadable();
        }
    })?;
    let server_name: Box<str> = tls_lookup::server_name(&hello.client_hello()).into();
    let decision = decide(proxy, accepted, &hello.client_hello());

    match decision {
        Some(Decision::Http { server, client_auth }) => {
            let handshake = server.accept(hello, socket).await;
            let client = accepted.client.ip();
            let socket = handshake.inspect_err(|_| sample_failure(proxy, accepted.listener, client, &server_name))?;
            let chain = socket.get_ref().1.peer_certificates().unwrap_or_default();
            let client_auth = client_auth.map(|auth| Box::new(PresentedChain::verify(&auth, chain)));
            let version = match socket.get_ref().1.alpn_protocol() {
                Some(b"h2") => Version::Http2,
                _ => Version::Http1,
            };
            Ok(Established::Http { socket: TlsSocket::new(socket), version, client_auth, server_name })
        }
        Some(Decision::Stream { mut stream, server }) => {
            if !stream.prepare(&socket).await {
                return Err(io::Error::other("the Service has no ready endpoint"));
            }
            let Some(server) = server else {
                socket.end_handshake(&[]);
                return Ok(Established::Passthrough(stream, socket, taken));
            };
            match server.accept(hello, socket).await {
                Ok(socket) => Ok(Established::Terminated(stream, TlsSocket::new(socket))),
                Err(error) => {
                    stream.fail(&SendError::new(
                        Reason::BadRequest,
                        StatusCode::BAD_REQUEST,
                        format!("TLS handshake failed: {error}"),
                    ));
                    Err(error)
                }
            }
        }
        Some(Decision::Close) => Err(io::Error::other("connection refused")),
        None => {
            socket.write_all(&UNRECOGNIZED_NAME).await?;
            socket.shutdown().await?;
            Err(io::Error::other("server name rejected"))
        }
    }
}

pub(super) fn sample_failure(proxy: &Proxy, listener: ListenerName, client: IpAddr, server_name: &str) {
    let traffic = &proxy.telemetry.traffic;
    if traffic.is_on()
        && let Some(host) = proxy.snapshot.load().router.find_host(listener, server_name)
    {
        traffic.record(&host.name().domain.to_string(), "", client, TrafficSample::HANDSHAKE_FAILED);
    }
}
