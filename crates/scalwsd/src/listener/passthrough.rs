//! Relays a TLS connection to a member without terminating it.

use std::time::{Instant, SystemTime};

use http::StatusCode;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::connection::Accepted;
use crate::handler::Proxy;
use crate::protocol::pipe::pipe;
use crate::snapshot::Passthrough;
use crate::telemetry::access_log::{Line, Time, milliseconds};

const CONNECT_MS: u64 = 5_000;
/// The idle timeout is long because the inner protocol is unknown.
const IDLE_MS: u64 = 3_600_000;

/// A connection whose ClientHello was read.
pub(super) struct PeekedStream {
    pub(super) stream: TcpStream,
    /// The SNI.
    pub(super) name: String,
    /// The bytes already consumed from the stream.
    pub(super) taken: Vec<u8>,
}

impl Passthrough {
    /// Relays and logs a connection. A drain waits for it, because it cannot be shut down gracefully.
    pub(super) async fn serve(&self, proxy: &Proxy, mut peeked: PeekedStream, accepted: Accepted) {
        let (started, name) = (Instant::now(), std::mem::take(&mut peeked.name));
        let mut line = Line {
            time: Time(SystemTime::now()),
            client: Some(accepted.client.into()),
            port: accepted.listener.port,
            protocol: "TLS",
            tls: true,
            host: &name,
            complete: true,
            ..Line::default()
        };
        let (status, why) = if self.policies.iter().all(|policy| policy.admits_address(accepted.client.ip())) {
            self.splice(proxy, peeked, &mut line).await
        } else {
            (StatusCode::FORBIDDEN, Some("the client address is not allowed".to_owned()))
        };
        let duration_ms = milliseconds(started.elapsed());
        let line = Line { status: status.as_u16(), why: why.as_deref(), duration_ms, ..line };
        proxy.telemetry.access_log.log(&line, accepted.accepted_by.options.access_log);
    }

    /// Returns the equivalent HTTP status and the error, if any.
    async fn splice(&self, proxy: &Proxy, peeked: PeekedStream, line: &mut Line<'_>) -> (StatusCode, Option<String>) {
        let (member, load) = match self.pool.stream(CONNECT_MS).await {
            Ok(connected) => connected,
            Err(error) => return (error.status(), Some(error.to_string())),
        };
        line.member = Some(load.member().address.to_string());
        let PeekedStream { mut stream, taken, .. } = peeked;
        let (rest, to_client) = stream.split();
        let client = tokio::io::join(taken.as_slice().chain(rest), to_client);
        proxy.metrics().tunnels_active.inc();
        let outcome = pipe(client, member, IDLE_MS).await;
        proxy.metrics().tunnels_active.dec();
        (line.bytes, line.request_bytes) = (outcome.sent, outcome.received);
        (StatusCode::OK, outcome.why)
    }
}
