//! The server side of HTTP/3 framing (RFC 9114) and QPACK (RFC 9204), without I/O.
//!
//! The QPACK dynamic table has capacity 0 in both directions, so no stream depends on the state of another stream.

mod control;
pub mod encode;
mod error;
mod fields;
mod frame;
mod huffman;
mod qpack;
mod request;
mod static_table;
mod unidirectional;

pub use error::{Code, Error};
pub use request::{Event, RequestDecoder};
pub use unidirectional::UniStreams;

#[cfg(test)]
mod tests;
