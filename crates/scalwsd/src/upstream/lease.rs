//! Opens connections for a pool and leases them to requests.

use config::UpstreamProtocol;

use super::Pool;
use super::member::{ConnectError, Load, Member};
use super::member_stream::MemberStream;
use super::sender::{ConnectionKey, Sender, handshake};
use super::sharing::Sharing;
use crate::protocol::body::BodyObserver;
use crate::protocol::http1::Connection;

/// The default and minimum size limit for a response head.
const HEAD_BYTES: u32 = 64 * 1024;

/// A request's use of a member and a connection, until the response ends.
#[derive(Debug)]
pub struct Lease {
    pub(super) load: Load,
    pub(super) key: ConnectionKey,
    pub(super) sender: Sender,
    pub(super) sharing: Sharing,
}

impl Lease {
    /// Returns the member.
    pub fn member(&self) -> &Member {
        self.load.member()
    }

    /// Returns the connection if it uses HTTP/1, for a tunnel after a 101 response.
    pub fn http1_connection(&self) -> Option<Connection> {
        self.sender.http1_connection()
    }

    /// Returns the connection for reuse. The request and the response must be complete.
    pub fn release(self) {
        if self.sender.allows_reuse() {
            self.sharing.keep(self.load.member(), self.key, self.sender);
        }
    }
}

impl BodyObserver for Lease {
    fn on_end(self: Box<Self>, _: u64, complete: bool) {
        if complete {
            self.release();
        }
    }
}

impl Pool {
    pub(super) fn connection_key(&self, head_bytes: Option<u32>) -> ConnectionKey {
        let head_bytes = head_bytes.unwrap_or(0).max(HEAD_BYTES);
        let tls = self.tls.as_ref().map_or(0, |tls| tls.identity);
        ConnectionKey { http2: self.protocol == UpstreamProtocol::H2, tls, head_bytes }
    }

    /// Opens a connection. Failures after the TCP handshake may be specific to this pool, so they cause no backoff.
    pub(super) async fn connect(
        &self,
        load: &mut Load,
        key: ConnectionKey,
        connect_ms: u64,
        upgrade: bool,
    ) -> Result<Sender, ConnectError> {
        let stream = self.connect_tcp(load, connect_ms).await?;
        let address = load.member().address;
        let refused = |why: String| ConnectError::Refused { address, why };
        let mut stream = MemberStream::new(stream, load.member().connections().removal());
        // After an upgrade, a healthy peer may stop reading.
        if !upgrade {
            stream.set_timeout(self.tcp_timeout).map_err(|e| refused(e.to_string()))?;
        }
        let sender = match &self.tls {
            None => handshake(stream, key).await,
            Some(tls) => {
                Box::pin(async { Ok(handshake(tls.connect(stream, address, connect_ms).await?, key).await) }).await?
            }
        };
        sender.map_err(|e| refused(e.to_string()))
    }
}
