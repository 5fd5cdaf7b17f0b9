//! Opens the connections of a pool, and holds one while a request uses it.

use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};

use config::UpstreamProtocol;

use super::Pool;
use super::member::{ConnectError, Load, Member};
use super::member_stream::MemberStream;
use super::proxy_protocol::ProxyHeader;
use super::sender::{ConnectionKey, Sender, handshake};
use super::sharing::Sharing;
use crate::budget::{Charge, Cost, MeteredStream, Part};
use crate::protocol::body::{BodyEnd, BodyObserver};
use crate::protocol::http1::Connection;

/// The default and minimum size limit for a response head.
const HEAD_BYTES: u32 = 64 * 1024;

/// A connection to a member while a request uses it. The request counts for the member's load until this is dropped.
#[derive(Debug)]
pub struct ActiveConnection {
    pub(super) load: Load,
    pub(super) key: ConnectionKey,
    pub(super) sender: Sender,
    pub(super) sharing: Sharing,
}

impl ActiveConnection {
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
            self.sender.memory.charge_to(&self.sender.charge);
            self.sharing.keep(self.load.member(), self.key, self.sender);
        }
    }
}

impl BodyObserver for ActiveConnection {
    fn on_end(self: Box<Self>, _: u64, end: BodyEnd) {
        if end == BodyEnd::Complete {
            self.release();
        }
    }
}

/// Closes a member's evicted connections when woken, because an idle connection has no task.
struct Sweeper(Weak<Member>);

impl Wake for Sweeper {
    fn wake(self: Arc<Self>) {
        if let Some(member) = self.0.upgrade() {
            member.connections().close_evicted();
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
        header: Option<&ProxyHeader>,
        request: &Charge,
    ) -> Result<Sender, ConnectError> {
        let budget = self.budget();
        let charge = budget.pin(Cost::DESCRIPTOR);
        charge.set_namespace(self.id);
        budget.pace().await;

        let mut stream = self.connect_tcp(load, connect_ms).await?;
        charge.wake_on_eviction(&Waker::from(Arc::new(Sweeper(Arc::downgrade(load.member())))));
        let address = load.member().address;
        if let Some(header) = header {
            header.send(&mut stream, address).await?;
        }

        let refused = |why: String| ConnectError::Refused { address, why };
        let stream = MeteredStream::to_member(stream, request);
        if key.http2 {
            stream.memory().set(Part::Http2, Cost::HTTP2_BYTES);
        }
        let mut stream = MemberStream::new(stream, load.member().connections().removal());
        // After an upgrade, a healthy peer may stop reading.
        if !upgrade {
            stream.set_timeout(self.tcp_timeout).map_err(|e| refused(e.to_string()))?;
        }

        let sender = match &self.tls {
            None => handshake(stream, key, charge).await,
            Some(tls) => {
                Box::pin(async {
                    Ok(handshake(tls.connect(stream, self.id, address, connect_ms).await?, key, charge).await)
                })
                .await?
            }
        };
        sender.map_err(|e| refused(e.to_string()))
    }
}
