//! Opens connections for a pool and leases them to requests.

use config::UpstreamProtocol;
use hyper::client::conn::http2;

use super::Pool;
use super::connections::{Sender, Terms, handshake};
use super::member::{ConnectError, Load, Member};
use super::member_stream::MemberStream;
use crate::protocol::body::Watch;

/// The bytes of an answer's head that every route takes.
const HEAD_BYTES: u32 = 64 * 1024;

/// What a request holds of a member until its answer is over.
#[derive(Debug)]
pub struct Lease {
    pub(super) load: Load,
    pub(super) terms: Terms,
    pub(super) sender: Sender,
}

impl Lease {
    /// The member.
    pub fn member(&self) -> &Member {
        self.load.member()
    }

    /// Keeps the connection: request and answer are complete.
    pub fn give_back(self) {
        if matches!(self.sender, Sender::Http1 { .. }) && !self.sender.is_closed() {
            self.load.member().connections().keep(self.terms, self.sender);
        }
    }
}

impl Watch for Lease {
    fn ended(self: Box<Self>, _: u64, complete: bool) {
        if complete {
            self.give_back();
        }
    }
}

impl Pool {
    pub(super) fn terms(&self, head_bytes: Option<u32>) -> Terms {
        let head_bytes = head_bytes.unwrap_or(0).max(HEAD_BYTES);
        let tls = self.tls.as_ref().map_or(0, |tls| tls.identity);
        Terms { http2: self.protocol == UpstreamProtocol::H2, tls, head_bytes }
    }

    /// A new connection. What fails after TCP may be this pool's fault, so it is not held against the member.
    pub(super) async fn connect(
        &self,
        member: &Member,
        terms: Terms,
        connect_ms: u64,
        websocket: bool,
    ) -> Result<Sender, ConnectError> {
        let address = member.address;
        let refused = |why: String| ConnectError::Refused { address, why };
        let stream = member.connect(connect_ms).await?;
        let stream = MemberStream::new(stream, websocket || terms.http2).map_err(|e| refused(e.to_string()))?;
        let sender = match &self.tls {
            None => handshake(stream, terms).await,
            Some(tls) => {
                Box::pin(async { Ok(handshake(tls.connect(stream, address, connect_ms).await?, terms).await) }).await?
            }
        };
        let sender = sender.map_err(|e| refused(e.to_string()))?;
        if let Sender::Http2(shared) = &sender {
            member.connections().keep(terms, Sender::Http2(shared.clone()));
        }
        Ok(sender)
    }
}
