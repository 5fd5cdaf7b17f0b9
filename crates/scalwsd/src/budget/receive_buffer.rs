//! Stops the kernel from enlarging the receive buffer of a connection to a nearby member.
//!
//! The proxy reads a response quickly until the buffers towards a slow client are full. The kernel takes that for a fast
//! reader, and then lets the member queue a megabyte or more (`tcp_moderate_rcvbuf` in tcp(7)).

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc};
use rustix::net::sockopt::set_socket_recv_buffer_size;
use tokio::net::TcpStream;

/// The size of a fixed buffer, which is the kernel's initial size.
const FIXED_BYTES: usize = 128 << 10;
/// Up to this round-trip time, such a buffer still allows more than 10 MB/s.
const NEARBY_MICROSECONDS: u32 = 5_000;

/// `TCP_INFO` up to `tcpi_rtt`.
#[derive(Clone, Copy)]
struct TcpInfo;
getsockopt_impl!(
    TcpInfo,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    [u32; 18],
    nix::sys::socket::sockopt::GetStruct<[u32; 18]>
);

/// Fixes the size for a new connection, unless the member is distant. Later, the kernel would drop data that is within a
/// window it has advertised.
pub(super) fn fix(stream: &TcpStream) {
    if let Ok([.., round_trip]) = getsockopt(stream, TcpInfo)
        && round_trip <= NEARBY_MICROSECONDS
    {
        // The kernel doubles the value (socket(7)).
        let _closed = set_socket_recv_buffer_size(stream, FIXED_BYTES / 2);
    }
}
