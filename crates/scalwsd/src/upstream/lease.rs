//! Opens connections for a pool and leases them to requests.

use config::UpstreamProtocol;

use super::Pool;
use super::connections::{ConnectionKey, Sender, handshake};
use super::member::{ConnectError, Load, Member};
use super::member_stream::MemberStream;
use crate::protocol::body::BodyObserver;

/// The bytes of an answer's head that every route takes.
const HEAD_BYTES: u32 = 64 * 1024;

/// What a request holds of a member until its answer is over.
#[derive(Debug)]
pub struct Lease {
    pub(super) load: Load,
    pub(super) key: ConnectionKey,
    pub(super) sender: Sender,
}

impl Lease {
    /// The member.
    pub fn member(&self) -> &Member {
        self.load.member()
    }

    /// Keeps the connection: request and answer are complete.
    pub fn release(self) {
        if matches!(self.sender, Sender::Http1 { .. }) && !self.sender.is_closed() {
            self.load.member().connections().put(self.key, self.sender);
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

    /// A new connection. What fails after TCP may be this pool's fault, so it is not held against the member.
    pub(super) async fn connect(
        &self,
        member: &Member,
        key: ConnectionKey,
        connect_ms: u64,
        websocket: bool,
    ) -> Result<Sender, ConnectError> {
        let address = member.address;
        let refused = |why: String| ConnectError::Refused { address, why };
        let stream = member.connect(connect_ms).await?;
        let stream = MemberStream::new(stream, websocket || key.http2).map_err(|e| refused(e.to_string()))?;
        let sender = match &self.tls {
            None => handshake(stream, key).await,
            Some(tls) => {
                Box::pin(async { Ok(handshake(tls.connect(stream, address, connect_ms).await?, key).await) }).await?
            }
        };
        let sender = sender.map_err(|e| refused(e.to_string()))?;
        if let Sender::Http2(shared) = &sender {
            member.connections().put(key, Sender::Http2(shared.clone()));
        }
        Ok(sender)
    }
}
