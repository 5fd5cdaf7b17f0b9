//! Finds how a ClientHello is answered. TCP and QUIC share this lookup, so that a host has the same rules on both.

use std::sync::Arc;

use config::ListenerName;
use rustls::server::ClientHello;

use crate::snapshot::{Handshake, Protocol, Snapshot, is_unrouted_stream};
use crate::tls::Server;
use crate::tls::client_auth::ClientAuth;

/// What the host of a server name does with a handshake.
pub(super) enum Answer {
    Http {
        server: Server,
        client_auth: Option<Arc<ClientAuth>>,
    },
    /// Without a `server`, the connection is passed through.
    Stream {
        server: Option<Server>,
    },
    /// Closes the connection without an alert.
    Close,
}

/// Returns the SNI without a trailing dot. It is empty if there is none.
pub(super) fn server_name<'a>(hello: &'a ClientHello<'_>) -> &'a str {
    let name = hello.server_name().unwrap_or("");
    name.strip_suffix('.').unwrap_or(name)
}

/// Returns `None` to reject the handshake with an alert.
///
/// Without SNI, the catch-all host applies. But the requests may be for any host, so the owner of the catch-all can
/// neither fail the handshake nor replace the default certificate.
pub(super) fn find(snapshot: &Snapshot, listener: ListenerName, hello: &ClientHello<'_>) -> Option<Answer> {
    let Protocol::Tls(termination, unknown) = &snapshot.listeners.get(&listener)?.protocol else {
        return None;
    };

    let name = server_name(hello);
    let host = snapshot.router.find_host(listener, name);
    let host = host.filter(|host| !matches!(unknown, Handshake::Terminate { .. }) || !is_unrouted_stream(host));
    let handshake = match &host {
        None => unknown,
        Some(host) if name.is_empty() => match host.host().and_then(|host| host.handshake()) {
            None | Some(Handshake::Refuse | Handshake::Close) => unknown,
            Some(handshake) => handshake,
        },
        // Never fall back to another host.
        Some(host) => host.host()?.handshake()?,
    };

    match handshake {
        Handshake::Terminate { certificates, client_auth } => {
            let server = if name.is_empty() {
                let deferred = client_auth.as_ref().map(|auth| Arc::new(auth.deferred()));
                termination.server(Some(&termination.without_sni(certificates.as_ref(), hello)), deferred.as_ref())?
            } else {
                termination.server(certificates.as_ref(), client_auth.as_ref())?
            };
            Some(Answer::Http { server, client_auth: client_auth.clone() })
        }
        Handshake::Stream { terminate: Some(certificates) } => {
            Some(Answer::Stream { server: Some(termination.stream_server(certificates, hello)) })
        }
        Handshake::Stream { terminate: None } | Handshake::Passthrough(_) => Some(Answer::Stream { server: None }),
        Handshake::Close => Some(Answer::Close),
        Handshake::Refuse => None,
    }
}
