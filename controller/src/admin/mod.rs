//! Serves the admin API (status, wait, confirm, health, metrics and debug views) on a Unix socket and on TCP,
//! and the part of it that concerns one namespace to that namespace ([`tenant`]).

mod access;
mod excerpt;
mod page;
mod redact;
mod restrict;
mod routes;
pub(crate) mod tenant;
mod wait;

use std::fs::Permissions;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use push::grpc::unauthenticated::Pool;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::{TcpListenerStream, UnixListenerStream};

use access::Access;
pub use routes::Api;

/// The connection limit per listener. A further connection evicts one, so idle clients cannot block the kubelet's
/// probes.
const MAX_CONNECTIONS: usize = 256;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The path prefix of the per-host configuration.
const HOSTS: &str = "/v1/hosts/";

/// Binds the Unix socket with mode 0600, replacing a stale socket file.
///
/// # Errors
/// Fails if the path is another kind of file, is longer than 107 bytes or cannot be bound.
pub fn bind(path: &Path) -> io::Result<UnixListener> {
    match std::fs::symlink_metadata(path) {
        Ok(metadata) if std::os::unix::fs::FileTypeExt::is_socket(&metadata.file_type()) => std::fs::remove_file(path)?,
        Ok(_) => return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the path exists and is not a socket")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Serves the whole API.
pub async fn serve(listener: UnixListener, api: Api) {
    accept_all(UnixListenerStream::new(listener), |_| None, Access::Owner, api).await;
}

/// Serves the status. On loopback, serves the whole API unless the machine is `shared` with other users.
pub async fn serve_status(listener: TcpListener, shared: bool, api: Api) {
    let is_local = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let access = match (is_local, shared) {
        (true, false) => Access::Loopback,
        (true, true) => Access::SharedLoopback,
        (false, _) => Access::Network,
    };
    accept_all(TcpListenerStream::new(listener), source, access, api).await;
}

/// Serves only health and metrics.
pub async fn serve_probes(listener: TcpListener, api: Api) {
    accept_all(TcpListenerStream::new(listener), source, Access::Probes, api).await;
}

fn source(stream: &TcpStream) -> Option<IpAddr> {
    stream.peer_addr().ok().map(|address| address.ip())
}

async fn accept_all<S>(
    mut accepted: impl tokio_stream::Stream<Item = io::Result<S>> + Unpin,
    source: fn(&S) -> Option<IpAddr>,
    access: Access,
    api: Api,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service = TowerToHyperService::new(routes::router(api, access));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    let mut pool = Pool::new(MAX_CONNECTIONS);
    loop {
        match accepted.next().await {
            None => return,
            Some(Ok(stream)) => {
                let slot = pool.admit(source(&stream).unwrap_or(Ipv4Addr::UNSPECIFIED.into())).await;
                let connection = http.serve_connection(TokioIo::new(stream), service.clone());
                tokio::spawn(async move {
                    if let Some(Err(error)) = slot.unless_evicted(connection).await {
                        tracing::debug!(%error, "admin connection failed");
                    }
                });
            }
            Some(Err(error)) => {
                tracing::warn!(%error, ?access, repeats = true, "failed to accept an admin connection");
                // Probably out of file descriptors; let other connections close.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}
