//! The socket keeper owns listening sockets, so that they outlive the workers that accept on them.
//!
//! All clients share one socket per port, so queued connections survive a worker crash. The protocol is one JSON line
//! each way over a Unix socket, with the file descriptor attached to the response (`SCM_RIGHTS`, unix(7)).

mod bind;
mod client;
mod protocol;
mod server;
#[cfg(test)]
mod tests;

pub use bind::{bind, listen, local_port};
pub use client::Client;
pub use protocol::{KeeperError, Transport, codes};
pub use server::Keeper;
