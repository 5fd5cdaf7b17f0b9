//! Selects and connects to the member of a TCP stream or UDP flow.

use std::net::SocketAddr;
use std::time::Duration;

use config::BalancingSettings;

use super::freshness::Staleness;
use super::member::{ConnectError, Load};
use super::member_stream::MemberStream;
use super::retry::DEFAULT_RETRIES;
use super::{AttemptObserver, Pool, ProxyHeader, SendError, Strategy};
use crate::budget::{Charge, MeteredStream};
use crate::protocol::http1::Connection;
use crate::protocol::http2::enable_keepalive;

/// The idle time before TCP keepalive probes. They detect a lost peer, and keep the entries of NAT gateways and load
/// balancers from expiring.
pub(crate) const STREAM_KEEPALIVE: Duration = Duration::from_secs(60);

impl Pool {
    /// Connects to a member, and to another if that fails. `connect_ms` applies to each attempt. The pool's TLS
    /// settings apply only `with_tls`. A member that `is_own_listener` counts as failed. Unread data counts for
    /// `charge`.
    pub(crate) async fn stream(
        &self,
        connect_ms: u64,
        with_tls: bool,
        header: Option<&ProxyHeader>,
        charge: &Charge,
        is_own_listener: impl Fn(SocketAddr) -> bool,
        observer: &mut impl AttemptObserver,
    ) -> Result<(Connection, Load), SendError> {
        let mut tried = Vec::new();
        loop {
            let mut load = self
                .select(Strategy::LeastConnections, BalancingSettings::default(), &tried)
                .ok_or_else(SendError::no_member)?;
            let address = load.member().address;
            observer.on_attempt(address);
            let connected = if is_own_listener(address) {
                Err(ConnectError::Refused { address, why: "it is a listener of this proxy".to_owned() })
            } else {
                self.connect_stream(&mut load, with_tls, header, connect_ms, charge).await
            };
            match connected {
                Ok(connection) => {
                    if self.is_cluster_ip(load.member()) {
                        observer.on_fallback(load.member().address);
                    }
                    return Ok((connection, load));
                }
                Err(error) => {
                    observer.on_connect_error();
                    if tried.len() >= usize::from(DEFAULT_RETRIES) {
                        return Err(error.into());
                    }
                    tried.push(address);
                }
            }
        }
    }

    /// Selects the member for a UDP flow. Without a handshake to race, stale members are used only while
    /// the API server is unavailable.
    pub(crate) fn datagram_member(&self) -> Option<Load> {
        match self.active_fallback() {
            Some((cluster_ip, Staleness::Recent | Staleness::Expired)) => Some(cluster_ip.start_request()),
            None | Some((_, Staleness::Outage)) => {
                self.choose(Strategy::LeastConnections, BalancingSettings::default(), &[])
            }
        }
    }

    async fn connect_stream(
        &self,
        load: &mut Load,
        with_tls: bool,
        header: Option<&ProxyHeader>,
        connect_ms: u64,
        charge: &Charge,
    ) -> Result<Connection, ConnectError> {
        let mut stream = self.connect_tcp(load, connect_ms).await?;
        let address = load.member().address;
        if let Some(header) = header {
            header.send(&mut stream, address).await?;
        }
        load.member().record_success();
        enable_keepalive(&stream, STREAM_KEEPALIVE)
            .map_err(|error| ConnectError::Refused { address, why: error.to_string() })?;
        let stream = MemberStream::new(MeteredStream::to_member(stream, charge), load.member().connections().removal());
        let tls = if with_tls { self.tls.as_deref() } else { None };
        Ok(match tls {
            None => Connection::new(stream),
            Some(tls) => Connection::new(tls.connect(stream, self.id, address, connect_ms).await?),
        })
    }
}
