//! Receives datagrams on a wildcard address and replies from the address that each was sent to.
//!
//! Otherwise the kernel selects the source by route, and a client with a connected socket discards the reply. See
//! `IP_PKTINFO` in ip(7) and RFC 3542 section 6.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};

/// The requested size of the socket buffers. The kernel caps it at `net.core.rmem_max` and `wmem_max`.
const BUFFER_BYTES: usize = 4 << 20;

/// The addresses that identify a flow on a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FlowKey {
    pub(super) client: SocketAddr,
    /// The address that the client sent to. IPv4-mapped on a dual-stack socket, like `client`.
    pub(super) local: IpAddr,
}

/// The non-blocking socket of a listener.
#[derive(Debug)]
pub(super) struct ListenerSocket(UdpSocket);

/// A buffer for control messages, aligned for their headers.
#[repr(align(8))]
struct Control([u8; 128]);

impl ListenerSocket {
    pub(super) fn new(socket: OwnedFd) -> io::Result<ListenerSocket> {
        let socket = UdpSocket::from(socket);
        if socket.local_addr()?.is_ipv6() {
            setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
        } else {
            setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
        }
        setsockopt(&socket, sockopt::RcvBuf, &BUFFER_BYTES)?;
        setsockopt(&socket, sockopt::SndBuf, &BUFFER_BYTES)?;
        Ok(ListenerSocket(socket))
    }

    /// Receives one datagram and returns its length.
    pub(super) fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, FlowKey)> {
        let mut buffers = [IoSliceMut::new(buffer)];
        let mut control = Control([0; 128]);
        let message =
            recvmsg::<SockaddrStorage>(self.as_raw_fd(), &mut buffers, Some(&mut control.0), MsgFlags::empty())?;
        let local = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(Ipv4Addr::from(info.ipi_addr.s_addr.to_ne_bytes()).into())
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into()),
            _ => None,
        });
        let client = message.address.and_then(|address| match address.as_sockaddr_in6() {
            Some(address) => Some(SocketAddr::V6((*address).into())),
            None => Some(SocketAddr::V4((*address.as_sockaddr_in()?).into())),
        });
        let (client, local) = client.zip(local).ok_or(io::ErrorKind::InvalidData)?;
        Ok((message.bytes, FlowKey { client, local }))
    }

    /// Sends one datagram to the client of a flow.
    pub(super) fn send(&self, datagram: &[u8], key: FlowKey) -> io::Result<usize> {
        let send = |source: ControlMessage<'_>| {
            let client = SockaddrStorage::from(key.client);
            sendmsg(self.as_raw_fd(), &[IoSlice::new(datagram)], &[source], MsgFlags::empty(), Some(&client))
        };
        Ok(match key.local {
            IpAddr::V4(local) => {
                let local = in_addr { s_addr: u32::from_ne_bytes(local.octets()) };
                let info = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: local, ipi_addr: local };
                send(ControlMessage::Ipv4PacketInfo(&info))
            }
            IpAddr::V6(local) => {
                let info = in6_pktinfo { ipi6_ifindex: 0, ipi6_addr: in6_addr { s6_addr: local.octets() } };
                send(ControlMessage::Ipv6PacketInfo(&info))
            }
        }?)
    }
}

impl AsRawFd for ListenerSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The integration tests cover the dual-stack socket.
    #[test]
    fn a_socket_without_ipv6_replies_from_the_address_that_was_asked() {
        let bound = UdpSocket::bind("0.0.0.0:0").unwrap();
        let asked = SocketAddr::from(([127, 0, 0, 9], bound.local_addr().unwrap().port()));
        let (listener, client) = (ListenerSocket::new(bound.into()).unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
        client.send_to(b"?", asked).unwrap();
        let (_, key) = listener.receive(&mut [0; 8]).unwrap();
        listener.send(b"!", key).unwrap();
        assert_eq!(client.recv_from(&mut [0; 8]).unwrap(), (1, asked));
    }
}
