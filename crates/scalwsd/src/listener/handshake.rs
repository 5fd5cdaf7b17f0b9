//! Terminates, passes through or rejects a TLS connection based on its SNI.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::ListenerName;
use rustls::ServerConfig;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::server::{StartHandshake, TlsStream};

use super::client_hello;
use super::connection::{Accepted, Version, serve_tls, stopped};
use super::passthrough::PeekedStream;
use crate::handler::Proxy;
use crate::snapshot::{Handshake, Passthrough, Protocol, Snapshot};
use crate::tls::client_auth::{ClientAuth, PresentedChain};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A fatal alert `unrecognized_name` as a TLS record (RFC 8446 sections 5.1 and 6.2, RFC 6066 section 3).
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

enum Decision {
    Terminate { server: Arc<ServerConfig>, client_auth: Option<Arc<ClientAuth>> },
    Passthrough(Arc<Passthrough>),
}

/// A connection after the proxy's part of the handshake.
enum Established {
    Terminated { stream: Box<TlsStream<TcpStream>>, client_auth: Option<Box<PresentedChain>>, server_name: Box<str> },
    Passthrough(Arc<Passthrough>, PeekedStream),
}

/// Returns `None` to reject the handshake. Without SNI, the catch-all host applies.
fn decide(snapshot: &Snapshot, listener: ListenerName, name: &str) -> Option<Decision> {
    let Protocol::Tls(termination, unknown) = &snapshot.listeners.get(&listener)?.protocol else { return None };
    let host = snapshot.router.find_host(listener, name);
    let handshake = match &host {
        None => unknown,
        // Never fall back to another host.
        Some(host) => host.host()?.handshake()?,
    };
    match handshake {
        Handshake::Terminate { certificates, client_auth } => {
            let server = termination.server(certificates.as_ref(), client_auth.as_ref())?;
            Some(Decision::Terminate { server: Arc::new(server), client_auth: client_auth.clone() })
        }
        Handshake::Passthrough(passthrough) => Some(Decision::Passthrough(Arc::clone(passthrough))),
        Handshake::Refuse => None,
    }
}

/// Performs the handshake and serves the connection.
pub(super) async fn serve(proxy: Arc<Proxy>, stream: TcpStream, accepted: Accepted) {
    let mut stop = accepted.stop.clone();
    let established = tokio::select! {
        // Boxed, so that the memory is freed after the handshake.
        established = tokio::time::timeout(TIMEOUT, Box::pin(handshake(&proxy, stream, accepted.listener))) => established,
        // No request has arrived, so the connection can close immediately.
        () = stopped(&mut stop) => return,
    };
    match established {
        Ok(Ok(Established::Terminated { stream, client_auth, server_name })) => {
            let version = match stream.get_ref().1.alpn_protocol() {
                Some(b"h2") => Version::Http2,
                _ => Version::Http1,
            };
            serve_tls(proxy, stream, Accepted { client_auth, server_name, ..accepted }, version).await;
        }
        Ok(Ok(Established::Passthrough(passthrough, peeked))) => {
            Box::pin(passthrough.serve(&proxy, peeked, accepted)).await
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

async fn handshake(proxy: &Proxy, mut stream: TcpStream, listener: ListenerName) -> io::Result<Established> {
    let (hello, taken) = client_hello::read(&mut stream).await?;
    let name = hello.client_hello().server_name().unwrap_or("").to_owned();
    let server_name: Box<str> = name.strip_suffix('.').unwrap_or(&name).into();
    let decision = decide(&proxy.snapshot.load(), listener, &server_name);
    match decision {
        Some(Decision::Terminate { server, client_auth }) => {
            let stream = StartHandshake::from_parts(hello, stream).into_stream(server).await?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let client_auth = client_auth.map(|auth| Box::new(PresentedChain::verify(&auth, chain)));
            Ok(Established::Terminated { stream: Box::new(stream), client_auth, server_name })
        }
        Some(Decision::Passthrough(passthrough)) => {
            Ok(Established::Passthrough(passthrough, PeekedStream { stream, name, taken }))
        }
        None => {
            stream.write_all(&UNRECOGNIZED_NAME).await?;
            stream.shutdown().await?;
            Err(io::Error::other("server name rejected"))
        }
    }
}
