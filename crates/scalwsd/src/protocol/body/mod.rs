//! Streams and buffers message bodies, enforcing size limits and timeouts.

mod budget;
mod request;
mod response;

pub use request::{Progress, RequestBody, Stage, UnreadBody};
pub use response::{BodyObserver, ResponseBody};

/// An error while reading a body.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The peer disconnected or violated the protocol.
    #[error(transparent)]
    Http(#[from] hyper::Error),
    /// The idle timeout or the request deadline expired.
    #[error("the request timed out")]
    TimedOut,
    /// The body exceeds the route's size limit.
    #[error("the body exceeds the route's size limit")]
    TooLarge,
    /// The body is shorter than its `Content-Length`.
    #[error("the body is shorter than its Content-Length")]
    Short,
}

type Polled = std::task::Poll<Option<Result<hyper::body::Frame<bytes::Bytes>, BodyError>>>;
