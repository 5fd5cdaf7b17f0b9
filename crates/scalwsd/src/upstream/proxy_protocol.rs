//! Tells a member the addresses of the client's connection, in a PROXY protocol header.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use config::ProxyProtocol;
use ppp::{v1, v2};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::member::ConnectError;

/// The header for one client.
#[derive(Clone, Copy, Debug)]
pub struct ProxyHeader {
    /// The version.
    pub version: ProxyProtocol,
    /// The client's address.
    pub client: SocketAddr,
    /// The address that accepted the client's connection.
    pub local: Option<SocketAddr>,
    /// The port that the client connected to, which a Service may have mapped to another.
    pub port: u16,
}

impl ProxyHeader {
    /// Writes the header to a new connection, whose send buffer has room for it.
    pub(super) async fn send(&self, stream: &mut TcpStream, address: SocketAddr) -> Result<(), ConnectError> {
        let sent = async { stream.write_all(&self.encode()?).await };
        sent.await.map_err(|error| ConnectError::Refused { address, why: error.to_string() })
    }

    fn encode(&self) -> std::io::Result<Vec<u8>> {
        let local = self.local.map_or(Ipv4Addr::UNSPECIFIED.into(), |local| local.ip().to_canonical());
        // Both addresses must be of one family, and backends compare the client's with their lists.
        let (client, local) = match (self.client.ip().to_canonical(), local) {
            (client @ IpAddr::V4(_), IpAddr::V6(_)) => (client, Ipv4Addr::UNSPECIFIED.into()),
            (client @ IpAddr::V6(_), IpAddr::V4(local)) => (client, local.to_ipv6_mapped().into()),
            same => same,
        };
        let addresses = (SocketAddr::new(client, self.client.port()), SocketAddr::new(local, self.port));
        match self.version {
            ProxyProtocol::V1 => Ok(v1::Addresses::from(addresses).to_string().into_bytes()),
            ProxyProtocol::V2 => {
                v2::Builder::with_addresses(v2::Version::Two | v2::Command::Proxy, v2::Protocol::Stream, addresses)
                    .build()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_destination_takes_the_address_family_of_the_client() {
        for (client, local, expected) in [
            ("[::ffff:192.0.2.1]:7", "[::ffff:10.0.0.1]:8025", "PROXY TCP4 192.0.2.1 10.0.0.1 7 25\r\n"),
            ("192.0.2.1:7", "[fd00::1]:8025", "PROXY TCP4 192.0.2.1 0.0.0.0 7 25\r\n"),
            ("[2001:db8::1]:7", "10.0.0.1:8025", "PROXY TCP6 2001:db8::1 ::ffff:10.0.0.1 7 25\r\n"),
        ] {
            let (client, local) = (client.parse().unwrap(), local.parse().ok());
            let header = ProxyHeader { version: ProxyProtocol::V1, client, local, port: 25 };
            assert_eq!(String::from_utf8(header.encode().unwrap()).unwrap(), expected);
        }
    }
}
