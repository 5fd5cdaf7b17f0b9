//! Obtains listening sockets from the socket keeper, or binds them.

use std::io;
use std::os::fd::OwnedFd;

use config::{ListenerName, Transport};
use process::sockets::KeeperError;

/// The source of listening sockets.
#[derive(Debug)]
pub enum Sockets {
    /// Obtained from the socket keeper.
    Keeper(process::sockets::Client),
    /// Bound by this process.
    Own,
}

impl Sockets {
    pub(super) async fn bind(&mut self, name: ListenerName) -> Result<OwnedFd, KeeperError> {
        let transport = keeper_transport(name);
        match self {
            Sockets::Keeper(keeper) => keeper.listen(transport, name.port).await,
            Sockets::Own => process::sockets::bind(transport, name.port).map_err(|error| bind_error(name, &error)),
        }
    }

    /// Gives up a port whose socket has been closed.
    pub(super) async fn release(&mut self, name: ListenerName) {
        tracing::info!(listener = %name, "listener closed");
        if let Sockets::Keeper(keeper) = self
            && let Err(error) = keeper.release(keeper_transport(name), name.port).await
        {
            tracing::warn!(listener = %name, %error, "failed to release the port to the socket keeper");
        }
    }
}

pub(super) fn bind_error(name: ListenerName, error: &io::Error) -> KeeperError {
    KeeperError::from_bind(keeper_transport(name), name.port, error)
}

fn keeper_transport(name: ListenerName) -> process::sockets::Transport {
    match name.transport {
        Transport::Tcp => process::sockets::Transport::Tcp,
        Transport::Udp => process::sockets::Transport::Udp,
    }
}
