//! Sends bodies over HTTP/2, and holds the settings that client and member connections share.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use h2::{Reason, SendStream};
use http_body_util::BodyExt;
use hyper::body::Body;
use rustix::net::sockopt;
use tokio::net::TcpStream;

use crate::budget::ConnectionMemory;
use crate::protocol::headers::account_for_trailers;

/// The maximum concurrent streams of a client connection.
pub(crate) const MAX_STREAMS: u32 = 128;
/// The maximum unread bytes of one stream.
pub(crate) const STREAM_WINDOW: u32 = 256 << 10;
/// Large enough that stalled streams never block another one.
pub(crate) const CONNECTION_WINDOW: u32 = MAX_STREAMS * STREAM_WINDOW;
/// The maximum bytes of one stream that wait for the socket.
pub(crate) const SEND_BUFFER: usize = 64 << 10;

/// Makes TCP detect a lost peer after three times `idle`.
///
/// PINGs cannot do this: gRPC servers respond to them with GOAWAY, and they queue behind the data for a slow client.
pub(crate) fn enable_keepalive(stream: &TcpStream, idle: Duration) -> io::Result<()> {
    sockopt::set_tcp_keepidle(stream, idle)?;
    sockopt::set_tcp_keepintvl(stream, idle * 2 / 5)?;
    sockopt::set_tcp_keepcnt(stream, 5)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// Sends `body` on `stream`. Resets the stream if the body fails or the peer accepts no data for `timeout`. Unsent
/// data counts for `memory`.
pub(crate) async fn send_body<B>(mut stream: SendStream<Bytes>, body: B, timeout: Duration, memory: &ConnectionMemory)
where
    B: Body<Data = Bytes> + Unpin,
{
    if let Err(reason) = send_frames(&mut stream, body, timeout, memory).await {
        stream.send_reset(reason);
    }
}

async fn send_frames<B>(
    stream: &mut SendStream<Bytes>,
    mut body: B,
    timeout: Duration,
    memory: &ConnectionMemory,
) -> Result<(), Reason>
where
    B: Body<Data = Bytes> + Unpin,
{
    let failed = |_| Reason::INTERNAL_ERROR;
    loop {
        let frame = tokio::select! {
            biased;
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return Ok(()),
            frame = body.frame() => frame.transpose().map_err(|_| Reason::INTERNAL_ERROR)?,
        };
        let mut data = match frame.map(|frame| frame.into_data()) {
            Some(Ok(data)) if !data.is_empty() => data,
            Some(Ok(_)) => continue,
            Some(Err(frame)) => {
                let mut trailers = frame.into_trailers().unwrap_or_default();
                // They may outlast the charge of their stream, after which only evicting the connection frees them.
                account_for_trailers(&mut trailers, &mut memory.reserve(0));
                return stream.send_trailers(trailers).map_err(failed);
            }
            None => return stream.send_data(Bytes::new(), true).map_err(failed),
        };
        let is_last = body.is_end_stream();
        let length = data.len();
        while !data.is_empty() {
            stream.reserve_capacity(data.len());
            while stream.capacity() == 0 {
                let _waiting = memory.reserve(length);
                let assigned = tokio::time::timeout(timeout, poll_fn(|cx| stream.poll_capacity(cx))).await;
                assigned.ok().flatten().and_then(Result::ok).ok_or(Reason::CANCEL)?;
            }
            let part = memory.queue_frame(data.split_to(stream.capacity().min(data.len())));
            stream.send_data(part, is_last && data.is_empty()).map_err(failed)?;
        }
        if is_last {
            return Ok(());
        }
    }
}
