//! Defines the keeper's messages, which are sent as one JSON object per line.

use std::fmt;
use std::io;

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// The longest line that either side reads, in bytes.
pub(crate) const LINE_LIMIT: usize = 1024;

/// TCP or UDP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// A listening TCP socket.
    Tcp,
    /// A bound UDP socket.
    Udp,
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Port {
    pub(crate) transport: Transport,
    pub(crate) port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Request {
    /// Returns the socket for a port, binding it if necessary.
    Listen(Port),
    /// The client no longer uses the port.
    Release(Port),
}

/// A successful response to `listen` carries a file descriptor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Response {
    Ok { port: u16 },
    Error(KeeperError),
}

/// The values of [`KeeperError::code`].
pub mod codes {
    /// Another process is using the port.
    pub const PORT_TAKEN: &str = "port_taken";
    /// The keeper lacks permission to bind the port.
    pub const DENIED: &str = "denied";
    /// The keeper is out of file descriptors or memory.
    pub const LIMIT: &str = "limit";
    /// The request is invalid.
    pub const BAD_REQUEST: &str = "bad_request";
    /// The keeper is unreachable or its response is invalid.
    pub const UNREACHABLE: &str = "unreachable";
    /// Any other operating system error.
    pub const FAILED: &str = "failed";
}

/// An error while obtaining or releasing a socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct KeeperError {
    /// One of [`codes`].
    pub code: String,
    /// A human-readable description.
    pub message: String,
}

impl KeeperError {
    pub(crate) fn new(code: &str, message: impl Into<String>) -> KeeperError {
        KeeperError { code: code.to_owned(), message: message.into() }
    }

    /// Classifies an error from bind(2) or listen(2).
    pub fn from_bind(transport: Transport, port: u16, error: &io::Error) -> KeeperError {
        let errno = error.raw_os_error().map(Errno::from_raw_os_error);
        match errno {
            Some(Errno::ADDRINUSE) => {
                KeeperError::new(codes::PORT_TAKEN, format!("port {transport}/{port} is taken by another process"))
            }
            Some(Errno::ACCESS | Errno::PERM) => KeeperError::new(
                codes::DENIED,
                format!(
                    "permission denied for port {transport}/{port}: ports below 1024 need CAP_NET_BIND_SERVICE or root"
                ),
            ),
            Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) => {
                KeeperError::new(codes::LIMIT, format!("out of resources to bind port {transport}/{port}: {error}"))
            }
            _ => KeeperError::new(codes::FAILED, format!("failed to bind port {transport}/{port}: {error}")),
        }
    }

    pub(crate) fn unreachable(what: impl fmt::Display) -> KeeperError {
        KeeperError::new(codes::UNREACHABLE, format!("failed to reach the socket keeper: {what}"))
    }
}
