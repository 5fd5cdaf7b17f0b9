//! Streams and buffers message bodies, enforcing size limits and timeouts.

mod buffer;
mod http3;
mod quotas;
mod received;
mod replay;
mod request;
mod response;

pub(crate) use buffer::FREE_BYTES;
pub(crate) use http3::Http3Request;
pub use quotas::{Account, Buffers};
pub use received::ReceivedBody;
pub use request::{BodyStart, Oversize, Progress, RequestBody, Stage, UnreadBody};
pub(super) use response::Encoder;
pub use response::{BodyEnd, BodyObserver, ResponseBody};

/// An error while reading a body.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The peer disconnected or violated the protocol.
    #[error(transparent)]
    Http(Box<dyn std::error::Error + Send + Sync>),
    /// The idle timeout or the request deadline expired.
    #[error("the request timed out")]
    TimedOut,
    /// The body exceeds the route's size limit.
    #[error("the body exceeds the route's size limit")]
    TooLarge,
    /// A body without a length must be buffered, and there is no space for it.
    #[error("no buffer space is left for the request body")]
    NoBufferSpace,
    /// A temporary file could not be used.
    #[error("failed to buffer the request body: {0}")]
    Buffer(#[from] std::io::Error),
}

impl BodyError {
    pub(crate) fn http(error: impl std::error::Error + Send + Sync + 'static) -> BodyError {
        BodyError::Http(Box::new(error))
    }
}

type Polled = std::task::Poll<Option<Result<hyper::body::Frame<bytes::Bytes>, BodyError>>>;
