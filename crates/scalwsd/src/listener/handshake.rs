//! TLS handshakes: the name in the ClientHello decides who serves, before anything is answered.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use config::ListenerName;
use rustls::ServerConfig;
use rustls_pki_types::UnixTime;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::server::{StartHandshake, TlsStream};

use super::client_hello;
use super::connection::{Arrival, Version, serve_tls, stopped};
use super::passthrough::Begun;
use crate::handler::Proxy;
use crate::snapshot::{Handshake, Host, Passthrough, Snapshot, Speaks};
use crate::tls::client_auth::{ClientAuth, Verdict};

/// How long a handshake may take.
const LIMIT: Duration = Duration::from_secs(10);

/// A fatal alert `unrecognized_name` as a TLS record (RFC 8446 sections 5.1 and 6.2, RFC 6066 section 3).
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

/// Who makes a handshake.
enum Decision {
    Here(Arc<ServerConfig>, Option<Arc<ClientAuth>>),
    Member(Arc<Passthrough>),
}

/// What a connection is when this proxy has done its part of the handshake.
enum Shaken {
    Terminated(Box<TlsStream<TcpStream>>, Option<Box<Verdict>>),
    Passing(Arc<Passthrough>, Begun),
}

/// Nothing if the handshake is refused. Without a name it is that of the catch-all host.
fn decide(snapshot: &Snapshot, listener: ListenerName, name: &str) -> Option<Decision> {
    let Speaks::Tls(termination, unknown) = &snapshot.listeners.get(&listener)?.speaks else { return None };
    let handshake = match snapshot.router.find_host(listener, name.strip_suffix('.').unwrap_or(name)) {
        None => unknown,
        Some(table) => match &**table.host()? {
            Host::Live(Some(handshake)) => handshake,
            // Not live, or it says nothing about TLS: nothing else steps in.
            Host::Live(None) | Host::Dead => return None,
        },
    };
    match handshake {
        Handshake::Terminate { certificates, client_auth } => {
            let server = termination.server(certificates.as_ref(), client_auth.as_ref())?;
            Some(Decision::Here(Arc::new(server), client_auth.clone()))
        }
        Handshake::Passthrough(passthrough) => Some(Decision::Member(Arc::clone(passthrough))),
        Handshake::Refuse => None,
    }
}

/// Does the handshake and serves the connection.
pub(super) async fn serve(proxy: Arc<Proxy>, stream: TcpStream, arrival: Arrival) {
    let mut stop = arrival.stop.clone();
    let shaken = tokio::select! {
        // Boxed, so that its memory is not held for as long as the connection.
        shaken = tokio::time::timeout(LIMIT, Box::pin(shake(&proxy, stream, arrival.listener))) => shaken,
        // Nothing was asked on it yet: it can be closed at once.
        () = stopped(&mut stop) => return,
    };
    match shaken {
        Ok(Ok(Shaken::Terminated(stream, verdict))) => {
            let version = match stream.get_ref().1.alpn_protocol() {
                Some(b"h2") => Version::Http2,
                _ => Version::Http1,
            };
            serve_tls(proxy, stream, Arrival { verdict, ..arrival }, version).await;
        }
        Ok(Ok(Shaken::Passing(passthrough, begun))) => Box::pin(passthrough.serve(&proxy, begun, arrival)).await,
        Ok(Err(error)) => {
            proxy.metrics().handshakes_failed.inc();
            tracing::debug!(%error, client = %arrival.client, "a handshake failed");
        }
        Err(_) => {
            proxy.metrics().handshakes_failed.inc();
            tracing::debug!(client = %arrival.client, "a handshake took too long");
        }
    }
}

async fn shake(proxy: &Proxy, mut stream: TcpStream, listener: ListenerName) -> io::Result<Shaken> {
    let (hello, taken) = client_hello::read(&mut stream).await?;
    let name = hello.client_hello().server_name().unwrap_or("").to_owned();
    let decision = decide(&proxy.snapshot.load(), listener, &name);
    match decision {
        Some(Decision::Here(server, client_auth)) => {
            let stream = StartHandshake::from_parts(hello, stream).into_stream(server).await?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let verdict = client_auth.map(|auth| Box::new(auth.judge(chain, UnixTime::now())));
            Ok(Shaken::Terminated(Box::new(stream), verdict))
        }
        Some(Decision::Member(passthrough)) => Ok(Shaken::Passing(passthrough, Begun { stream, name, taken })),
        None => {
            stream.write_all(&UNRECOGNIZED_NAME).await?;
            stream.shutdown().await?;
            Err(io::Error::other("the name is refused"))
        }
    }
}
