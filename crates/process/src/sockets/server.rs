//! Binds ports on demand and passes the same socket to every client.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Interest};
use tokio::net::{UnixListener, UnixStream};

use super::bind::bind_udp_reusing_port;
use super::protocol::{LINE_LIMIT, Port, Request, Response};
use super::{KeeperError, Transport, bind, codes, local_port};

/// How long a port stays open after its last client disconnects without releasing it. This covers a worker restart.
const GRACE: Duration = Duration::from_secs(30);

const MAX_CLIENTS: usize = 256;

/// The owner of the listening sockets. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Keeper {
    inner: Arc<Mutex<Sockets>>,
    grace: Duration,
    /// See [`Keeper::for_several_proxies`].
    separates_udp: bool,
}

#[derive(Debug, Default)]
struct Sockets {
    open: BTreeMap<Port, OpenSocket>,
    clients: usize,
    last_version: u64,
}

#[derive(Debug)]
struct OpenSocket {
    socket: Arc<OwnedFd>,
    /// Never closed.
    pinned: bool,
    /// The number of connected clients that use the socket.
    holders: usize,
    /// Changes whenever `holders` does, so that a stale grace timer cannot close the socket.
    version: u64,
}

impl Default for Keeper {
    fn default() -> Keeper {
        Keeper::new()
    }
}

impl Keeper {
    /// Creates a keeper with a grace period of 30 s.
    pub fn new() -> Keeper {
        Keeper::with_grace(GRACE)
    }

    /// Creates a keeper that closes abandoned ports after `grace`.
    pub fn with_grace(grace: Duration) -> Keeper {
        Keeper { inner: Arc::default(), grace, separates_udp: false }
    }

    /// Creates a keeper that gives each client a UDP socket of its own, and does not keep that socket. With a shared
    /// socket, the datagrams of one QUIC connection would be spread over all proxies.
    pub fn for_several_proxies() -> Keeper {
        Keeper { separates_udp: true, ..Keeper::new() }
    }

    /// Binds a TCP port for the keeper's lifetime and returns its number. Port 0 selects a free port.
    ///
    /// # Errors
    /// Fails if binding fails; see [`KeeperError::from_bind`].
    pub fn pin(&self, port: u16) -> io::Result<u16> {
        let mut sockets = self.lock();
        if let Some(open) = sockets.open.get_mut(&Port { transport: Transport::Tcp, port }) {
            open.pinned = true;
            return Ok(port);
        }
        let opened = bind(Transport::Tcp, port)?;
        let port = local_port(&opened)?;
        let open = OpenSocket { socket: Arc::new(opened), pinned: true, holders: 0, version: 0 };
        sockets.open.insert(Port { transport: Transport::Tcp, port }, open);
        Ok(port)
    }

    /// Closes the keeper's copy of every socket, so that a port refuses connections once its clients have closed theirs.
    pub fn close_all(&self) {
        self.lock().open.clear();
    }

    /// Returns the open ports, such as `tcp/443`.
    pub fn open_ports(&self) -> Vec<String> {
        self.lock().open.keys().map(|p| format!("{}/{}", p.transport, p.port)).collect()
    }

    /// Serves clients until the future is dropped.
    ///
    /// # Errors
    /// Fails only if the listener fails.
    pub async fn serve(&self, listener: UnixListener) -> io::Result<()> {
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) if is_transient(&error) => {
                    tracing::warn!(%error, repeats = true, "failed to accept a socket keeper client");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            if self.lock().clients >= MAX_CLIENTS {
                tracing::warn!(
                    limit = MAX_CLIENTS,
                    repeats = true,
                    "too many socket keeper clients; rejecting a connection"
                );
                continue;
            }
            let session = Session::new(self.clone());
            tokio::spawn(async move {
                if let Err(error) = session.exchange(stream).await {
                    tracing::debug!(%error, "socket keeper connection failed");
                }
            });
        }
    }

    fn lock(&self) -> MutexGuard<'_, Sockets> {
        self.inner.lock()
    }

    fn take(&self, port: Port, first: bool) -> Result<Arc<OwnedFd>, KeeperError> {
        if port.port == 0 {
            return Err(KeeperError::new(codes::BAD_REQUEST, "port 0 cannot be shared"));
        }
        if self.separates_udp && port.transport == Transport::Udp {
            let own = bind_udp_reusing_port(port.port);
            return own.map(Arc::new).map_err(|error| KeeperError::from_bind(port.transport, port.port, &error));
        }

        let mut sockets = self.lock();
        sockets.last_version += 1;
        let version = sockets.last_version;
        let open = match sockets.open.entry(port) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let opened = bind(port.transport, port.port)
                    .map_err(|error| KeeperError::from_bind(port.transport, port.port, &error))?;
                entry.insert(OpenSocket { socket: Arc::new(opened), pinned: false, holders: 0, version })
            }
        };
        if first {
            open.holders += 1;
            open.version = version;
        }
        Ok(Arc::clone(&open.socket))
    }

    /// Removes a holder. An unused port closes immediately if `released`, and otherwise after the grace period.
    fn release(&self, port: Port, released: bool) {
        let mut sockets = self.lock();
        sockets.last_version += 1;
        let version = sockets.last_version;
        let Some(open) = sockets.open.get_mut(&port) else { return };
        open.holders = open.holders.saturating_sub(1);
        open.version = version;
        if open.holders > 0 || open.pinned {
            return;
        }
        if released {
            sockets.open.remove(&port);
            return;
        }
        drop(sockets);
        // Without a runtime, the process is exiting.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let keeper = self.clone();
        runtime.spawn(async move {
            tokio::time::sleep(keeper.grace).await;
            let mut sockets = keeper.lock();
            if sockets.open.get(&port).is_some_and(|k| k.version == version && !k.pinned) {
                sockets.open.remove(&port);
                tracing::info!(
                    transport = %port.transport,
                    port = port.port,
                    "closed an unused port after its grace period"
                );
            }
        });
    }
}

fn is_transient(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(
        error.raw_os_error().map(Errno::from_raw_os_error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM | Errno::CONNABORTED | Errno::INTR)
    )
}

/// A client connection and its ports, which are released on drop.
struct Session {
    keeper: Keeper,
    ports: BTreeSet<Port>,
}

impl Session {
    fn new(keeper: Keeper) -> Session {
        keeper.lock().clients += 1;
        Session { keeper, ports: BTreeSet::new() }
    }

    async fn exchange(mut self, stream: UnixStream) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut line = Vec::new();
            let limit = LINE_LIMIT as u64;
            if (&mut stream).take(limit).read_until(b'\n', &mut line).await? == 0 {
                return Ok(());
            }
            if line.last() != Some(&b'\n') {
                let error = KeeperError::new(codes::BAD_REQUEST, "a request must be one line of at most 1024 bytes");
                return send(stream.get_ref(), &Response::Error(error), None).await;
            }
            let (response, socket) = match serde_json::from_slice::<Request>(&line) {
                Err(error) => (Response::Error(KeeperError::new(codes::BAD_REQUEST, error.to_string())), None),
                Ok(Request::Listen(port)) => match self.keeper.take(port, !self.ports.contains(&port)) {
                    Ok(socket) => {
                        self.ports.insert(port);
                        (Response::Ok { port: port.port }, Some(socket))
                    }
                    Err(error) => (Response::Error(error), None),
                },
                Ok(Request::Release(port)) => {
                    if self.ports.remove(&port) {
                        self.keeper.release(port, true);
                    }
                    (Response::Ok { port: port.port }, None)
                }
            };
            send(stream.get_ref(), &response, socket.as_deref().map(AsFd::as_fd)).await?;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.keeper.lock().clients -= 1;
        for port in std::mem::take(&mut self.ports) {
            self.keeper.release(port, false);
        }
    }
}

/// Writes one line, attaching the file descriptor to its first byte.
async fn send(stream: &UnixStream, response: &Response, socket: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let mut line = serde_json::to_vec(response).map_err(io::Error::other)?;
    line.push(b'\n');
    let mut sent = 0;
    while sent < line.len() {
        stream.writable().await?;
        let rest = &line[sent..];
        let write = || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            let sockets = [socket.unwrap_or_else(|| stream.as_fd())];
            if sent == 0 && socket.is_some() {
                control.push(SendAncillaryMessage::ScmRights(&sockets));
            }
            Ok(rustix::net::sendmsg(stream, &[IoSlice::new(rest)], &mut control, SendFlags::NOSIGNAL)?)
        };
        match stream.try_io(Interest::WRITABLE, write) {
            Ok(n) => sent += n,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
