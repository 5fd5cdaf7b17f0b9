//! This crate holds the process setup that the binaries share.
//!
//! - [`hardening`] protects private keys in memory.
//! - [`heartbeat`] detects a hung child process.
//! - [`identity`] exports the version and the start time.
//! - [`logging`] sets up the log.
//! - [`sockets`] keeps listening sockets open across worker restarts.
//! - [`supervisor`] restarts a worker that exits or hangs.
//! - [`usage`] reads CPU time and memory usage.

pub mod hardening;
pub mod heartbeat;
pub mod identity;
pub mod logging;
pub mod sockets;
pub mod supervisor;
pub mod usage;
