//! Binds dual-stack sockets on all addresses.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6, TcpListener};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use super::Transport;

/// How many connections may wait to be accepted (the kernel caps it at `net.core.somaxconn`). With the usual 128, a
/// burst of connections makes the kernel drop SYNs.
const BACKLOG: i32 = 4096;

/// Binds `[::]` for IPv4 and IPv6, or `0.0.0.0` if IPv6 is unavailable. Port 0 selects a free port.
///
/// The socket is non-blocking and close-on-exec. It does not use `SO_REUSEPORT`, because a crash would then drop the
/// connections in that process's accept queue.
///
/// # Errors
/// Returns errors from socket(2), bind(2) and listen(2).
pub fn bind(transport: Transport, port: u16) -> io::Result<OwnedFd> {
    bind_all_addresses(transport, port, false)
}

/// Like [`bind`], with `SO_REUSEPORT`. The kernel delivers all datagrams of a flow to one of the sockets of a port.
pub(super) fn bind_udp_reusing_port(port: u16) -> io::Result<OwnedFd> {
    bind_all_addresses(Transport::Udp, port, true)
}

fn bind_all_addresses(transport: Transport, port: u16, reuses_port: bool) -> io::Result<OwnedFd> {
    match bind_family(transport, SocketAddr::V6(SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0)), reuses_port) {
        Err(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL | Errno::PROTONOSUPPORT) => {
            let address = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, port));
            bind_family(transport, address, reuses_port).map_err(io::Error::from)
        }
        result => result.map_err(io::Error::from),
    }
}

/// Listens on a TCP address. `[::]` stands for all addresses of both families, as in [`bind`].
///
/// # Errors
/// Returns errors from socket(2), bind(2) and listen(2).
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V6(any) if any.ip().is_unspecified() => bind(Transport::Tcp, any.port())?,
        _ => bind_family(Transport::Tcp, address, false)?,
    };
    Ok(socket.into())
}

fn bind_family(transport: Transport, address: SocketAddr, reuses_port: bool) -> Result<OwnedFd, Errno> {
    let family = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let kind = match transport {
        Transport::Tcp => SocketType::STREAM,
        Transport::Udp => SocketType::DGRAM,
    };
    let socket = rustix::net::socket_with(family, kind, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC, None)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    if transport == Transport::Tcp {
        // Lets a port be opened again while old connections of it are still in TIME_WAIT (RFC 9293 section 3.6.1).
        sockopt::set_socket_reuseaddr(&socket, true)?;
    }
    if reuses_port {
        sockopt::set_socket_reuseport(&socket, true)?;
    }
    rustix::net::bind(&socket, &address)?;
    if transport == Transport::Tcp {
        rustix::net::listen(&socket, BACKLOG)?;
    }
    Ok(socket)
}

/// Returns the port that a socket is bound to.
///
/// # Errors
/// Fails if it is not an IP socket.
pub fn local_port(socket: &OwnedFd) -> io::Result<u16> {
    let address = rustix::net::getsockname(socket)?;
    let address = SocketAddr::try_from(address).map_err(io::Error::from)?;
    Ok(address.port())
}
