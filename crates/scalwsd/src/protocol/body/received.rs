//! Wraps a body received from a client or a member, so that a truncated body never looks complete.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use http::Version;
use hyper::body::{Body, Incoming, SizeHint};

use super::{BodyError, Polled};

/// A body from a peer.
#[derive(Debug)]
pub(super) struct ReceivedBody {
    incoming: Incoming,
    version: Version,
    has_trailers: bool,
}

impl ReceivedBody {
    pub(super) fn new(incoming: Incoming, version: Version) -> ReceivedBody {
        ReceivedBody { incoming, version, has_trailers: false }
    }
}

impl Body for ReceivedBody {
    type Data = bytes::Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let frame = ready!(Pin::new(&mut self.incoming).poll_frame(cx)).transpose()?;
        match &frame {
            Some(frame) => self.has_trailers = frame.is_trailers(),
            // hyper reports a stream that was reset with NO_ERROR as a normal end, even without END_STREAM.
            None if self.version == Version::HTTP_2 && !self.is_end_stream() => {
                return Poll::Ready(Some(Err(BodyError::Truncated)));
            }
            None => {}
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.has_trailers || self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
