//! Bodies on their way through: streamed or held, limited, watched for standstill, and counted.

mod budget;
mod request;
mod response;

pub use request::{Progress, RequestBody, Stage, UnreadBody};
pub use response::{BodyObserver, ResponseBody};

/// What a body can fail with.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The peer broke off or broke the protocol.
    #[error(transparent)]
    Http(#[from] hyper::Error),
    /// Nothing came for too long, or the whole took too long.
    #[error("the request timed out")]
    TimedOut,
    /// It has more bytes than its route takes.
    #[error("the body exceeds the route's size limit")]
    TooLarge,
    /// It ended before its length.
    #[error("the body is shorter than its Content-Length")]
    Short,
}

/// What polling a body gives.
type Polled = std::task::Poll<Option<Result<hyper::body::Frame<bytes::Bytes>, BodyError>>>;
