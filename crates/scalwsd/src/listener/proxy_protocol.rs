//! Reads PROXY protocol headers (versions 1 and 2), in which a load balancer reports the client address.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use ppp::{v1, v2};
use tokio::io::{AsyncReadExt, ReadBuf};

use crate::budget::MeteredStream;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a version 1 header (section 2.1 of the specification).
const TEXT_BYTES_MAX: usize = 107;
/// The maximum size of the addresses and TLVs in a version 2 header.
const BINARY_BYTES_MAX: u16 = 4096;

#[derive(Clone, Copy, Debug)]
pub(super) struct ProxyHeader {
    /// The original source address.
    pub client: SocketAddr,
    /// The original destination port.
    pub port: u16,
}

/// Reads exactly one header. Returns `None` if it has no client address, as for health checks.
pub(super) async fn read(stream: &mut MeteredStream) -> io::Result<Option<ProxyHeader>> {
    let reading = async {
        // Shorter than any header; in version 2 the length follows.
        let mut header = vec![0; 14];
        stream.read_exact(&mut header).await?;
        if header.starts_with(v2::PROTOCOL_PREFIX) {
            read_binary(stream, header).await
        } else if header.starts_with(v1::PROTOCOL_PREFIX.as_bytes()) {
            read_text(stream, header).await
        } else {
            Err(io::Error::other("missing PROXY signature"))
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await?
}

async fn read_text(stream: &mut MeteredStream, mut header: Vec<u8>) -> io::Result<Option<ProxyHeader>> {
    while !header.ends_with(b"\n") {
        if header.len() >= TEXT_BYTES_MAX {
            return Err(io::Error::other("header too long"));
        }
        let mut ahead = [0; TEXT_BYTES_MAX];
        let available = poll_fn(|cx| stream.lock().poll_peek(cx, &mut ReadBuf::new(&mut ahead))).await?;
        // Read at least one byte to detect EOF.
        let wanted = ahead.iter().position(|byte| *byte == b'\n').map_or(available.max(1), |at| at + 1);
        read_more(stream, &mut header, wanted).await?;
    }
    if !header.is_ascii() || !header.ends_with(b"\r\n") {
        return Err(io::Error::other("the header is not an ASCII line ending in CRLF"));
    }
    Ok(match v1::Header::try_from(header.as_slice()).map_err(io::Error::other)?.addresses {
        v1::Addresses::Tcp4(addresses) => Some(addresses.into()),
        v1::Addresses::Tcp6(addresses) => Some(addresses.into()),
        v1::Addresses::Unknown => None,
    })
}

async fn read_binary(stream: &mut MeteredStream, mut header: Vec<u8>) -> io::Result<Option<ProxyHeader>> {
    let length = stream.read_u16().await?;
    if length > BINARY_BYTES_MAX {
        return Err(io::Error::other("header too long"));
    }
    header.extend(length.to_be_bytes());
    read_more(stream, &mut header, length.into()).await?;
    let header = v2::Header::try_from(header.as_slice()).map_err(io::Error::other)?;
    Ok(match (header.command, header.addresses) {
        (v2::Command::Proxy, v2::Addresses::IPv4(addresses)) => Some(addresses.into()),
        (v2::Command::Proxy, v2::Addresses::IPv6(addresses)) => Some(addresses.into()),
        _ => None,
    })
}

async fn read_more(stream: &mut MeteredStream, header: &mut Vec<u8>, bytes: usize) -> io::Result<()> {
    let before = header.len();
    header.resize(before + bytes, 0);
    stream.read_exact(&mut header[before..]).await.map(drop)
}

impl From<v1::IPv4> for ProxyHeader {
    fn from(addresses: v1::IPv4) -> ProxyHeader {
        ProxyHeader {
            client: (addresses.source_address, addresses.source_port).into(),
            port: addresses.destination_port,
        }
    }
}

impl From<v1::IPv6> for ProxyHeader {
    fn from(addresses: v1::IPv6) -> ProxyHeader {
        ProxyHeader {
            client: (addresses.source_address, addresses.source_port).into(),
            port: addresses.destination_port,
        }
    }
}
