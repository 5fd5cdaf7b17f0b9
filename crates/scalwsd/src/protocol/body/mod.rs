//! Bodies on their way through: streamed or held, limited, watched for standstill, and counted.

mod budget;
mod request;
mod response;

pub use request::{Progress, RequestBody, Stage, Unread};
pub use response::{ResponseBody, Watch};

/// What a body can fail with.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The peer broke off or broke the protocol.
    #[error(transparent)]
    Http(#[from] hyper::Error),
    /// Nothing came for too long, or the whole took too long.
    #[error("the time for this request is over")]
    Late,
    /// It has more bytes than its route takes.
    #[error("the body is larger than the route takes")]
    TooLarge,
    /// It ended before its length.
    #[error("the body is shorter than its Content-Length")]
    Short,
}

/// What polling a body gives.
type Polled = std::task::Poll<Option<Result<hyper::body::Frame<bytes::Bytes>, BodyError>>>;
