//! Receives and sends the datagrams of a QUIC listener, several in each system call.

use std::io::{self, IoSliceMut};
use std::net::UdpSocket;
use std::os::fd::OwnedFd;

use quinn_proto::Transmit;
use quinn_udp::{EcnCodepoint, RecvMeta, UdpSocketState};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The requested size of the socket buffers. The kernel caps it at `net.core.rmem_max` and `wmem_max`.
const BUFFER_BYTES: usize = 4 << 20;
/// The kernel merges the datagrams of one sender into a message of up to this size (`UDP_GRO` in udp(7)).
const MESSAGE_BYTES: usize = 64 << 10;
const MESSAGES: usize = 16;
/// This many datagrams of the largest size fit into one message.
const SEGMENTS_MAX: usize = 44;

/// The UDP socket of a listener, which all its connections send on.
#[derive(Debug)]
pub(super) struct Socket {
    socket: AsyncFd<UdpSocket>,
    state: UdpSocketState,
}

/// The messages of one system call.
pub(super) struct Batch {
    buffer: Vec<u8>,
    messages: [RecvMeta; MESSAGES],
    count: usize,
}

impl Batch {
    pub(super) fn new() -> Batch {
        Batch { buffer: vec![0; MESSAGES * MESSAGE_BYTES], messages: Default::default(), count: 0 }
    }

    /// Returns each datagram with its addresses.
    pub(super) fn datagrams(&self) -> impl Iterator<Item = (&RecvMeta, &[u8])> {
        let messages = self.messages[..self.count].iter().zip(self.buffer.chunks(MESSAGE_BYTES));
        messages.flat_map(|(meta, bytes)| bytes[..meta.len].chunks(meta.stride.max(1)).map(move |data| (meta, data)))
    }
}

impl Socket {
    #[expect(deprecated, reason = "the replacement is unsafe; the socket owns a descriptor that never changes")]
    pub(super) fn new(socket: OwnedFd) -> io::Result<Socket> {
        let socket = UdpSocket::from(socket);
        let state = UdpSocketState::new((&socket).into())?;
        state.set_recv_buffer_size((&socket).into(), BUFFER_BYTES)?;
        state.set_send_buffer_size((&socket).into(), BUFFER_BYTES)?;
        // With interest in writing, every datagram that leaves would wake a thread.
        Ok(Socket { socket: AsyncFd::with_interest(socket, Interest::READABLE)?, state })
    }

    /// Returns whether the path MTU can be probed, which needs datagrams that are never fragmented.
    pub(super) fn can_probe_mtu(&self) -> bool {
        !self.state.may_fragment()
    }

    /// Returns how many datagrams one call of [`Socket::try_send`] can take.
    pub(super) fn max_segments(&self) -> usize {
        self.state.max_gso_segments().min(SEGMENTS_MAX)
    }

    /// Waits for datagrams. An error leaves the batch empty, and concerns no other datagram.
    pub(super) async fn receive(&self, batch: &mut Batch) -> io::Result<()> {
        batch.count = 0;
        let mut readiness = self.socket.readable().await?;

        let mut parts = batch.buffer.chunks_mut(MESSAGE_BYTES);
        let mut slices: [IoSliceMut<'_>; MESSAGES] =
            std::array::from_fn(|_| IoSliceMut::new(parts.next().unwrap_or_default()));
        match self.state.recv(self.socket.get_ref().into(), &mut slices, &mut batch.messages) {
            Ok(count) => batch.count = count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }

        // A short batch has emptied the queue, which spares the system call that would say so.
        if batch.count < MESSAGES {
            readiness.clear_ready();
        }
        Ok(())
    }

    /// Sends the start of `buffer`. Returns `false` if the send buffer is full. Any other failure is packet loss.
    pub(super) fn try_send(&self, transmit: &Transmit, buffer: &[u8]) -> bool {
        let transmit = quinn_udp::Transmit {
            destination: transmit.destination,
            ecn: transmit.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8)),
            contents: &buffer[..transmit.size],
            segment_size: transmit.segment_size,
            src_ip: transmit.src_ip,
        };
        let sent = self.state.try_send(self.socket.get_ref().into(), &transmit);
        !sent.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }
}
