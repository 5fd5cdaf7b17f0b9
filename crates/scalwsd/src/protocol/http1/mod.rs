//! Implements HTTP/1 (RFC 9112) for client and member connections, on `httparse`. See ADR 0023.
//!
//! No received byte is forwarded as framing: a message is parsed, and its head and length are written again.
//!
//! - `connection` reads and writes a socket, and `input_memory` charges for its buffers.
//! - [`encode`] writes heads and trailers, [`head`] parses heads, and [`decode`] parses bodies. They are pure.
//! - `spelling` keeps the case of field names and the reason phrase.

mod connection;
pub mod decode;
pub mod encode;
pub mod head;
mod input_memory;
mod spelling;

pub use connection::Connection;
pub(crate) use connection::{CONTINUE, IncomingBody, WriteError};

/// How the end of a body is found (RFC 9112 section 6.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// After this many bytes.
    Length(u64),
    /// At the last chunk.
    Chunked,
    /// At the end of the connection. Only for responses.
    UntilClose,
}
