//! Carries the protocol over gRPC and TLS 1.3.

pub mod client;
mod framing;
mod link;
mod redirect;
#[cfg(feature = "server")]
pub mod server;
mod signal;
mod stream;
pub mod tls;

#[cfg(feature = "server")]
pub use server::{Method, SharedFleet, accept, enroll, unauthenticated};

use std::time::Duration;

use crate::limits;

/// The `max_io_events_per_tick` of a runtime that serves many streams.
///
/// A busy Tokio worker polls for events every 61 tasks. With fewer events than that, ready connections wait in the
/// kernel and are served in order. With the default of 1,024 they overflow into the global queue, where newer ones
/// overtake them.
pub const IO_EVENTS_PER_TICK: usize = 32;

/// The HTTP request path of the push stream.
const SYNC_PATH: &str = "/scalws.push.v1.Push/Sync";
/// Interval between HTTP/2 pings on an idle enrollment connection. The push stream has heartbeats.
const PING: Duration = Duration::from_secs(10);
/// Timeout for a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// HTTP/2 stream window. A larger one would queue member updates behind configuration.
const STREAM_WINDOW: u32 = limits::IN_FLIGHT as u32;
/// HTTP/2 connection window, at least the sum of the stream windows.
const CONNECTION_WINDOW: u32 = 2 * 1024 * 1024;
/// Maximum header list size in bytes.
const HEADERS: u32 = 8 * 1024;
