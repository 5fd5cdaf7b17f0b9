//! This crate holds the process setup that the binaries share.
//!
//! - [`hardening`] protects private keys in memory.
//! - [`logging`] sets up the log.
//! - [`sockets`] keeps listening sockets open across worker restarts.

pub mod hardening;
pub mod logging;
pub mod sockets;
