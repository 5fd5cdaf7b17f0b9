//! Serves the push stream, with one task and one session per authenticated agent.

pub mod accept;
mod auth_layer;
mod authenticated;
mod driver;
pub mod enroll;
mod handler;
mod rate_limit;
mod read_delay;
mod registry;
mod shared_fleet;
mod signal;
mod sync_stream;
mod tenant_budget;
mod ticket_keys;
pub mod unauthenticated;

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::Request;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::Connected;

use crate::grpc::tls::TlsSlot;
use crate::limits;
use accept::{ClientCertificate, Connection, Limits, Peer, accept};
use driver::{Driver, Listener};
use registry::Sessions;
use sync_stream::{Http2, SyncStream};
use tenant_budget::{MemoryCharge, TenantBudgets};

pub use auth_layer::Method;
pub use handler::{Lane, SessionHandler, Welcome};
pub use shared_fleet::SharedFleet;

/// How long a new connection may take for its HTTP/2 preface, and then for opening a stream.
const OPEN: Duration = Duration::from_millis(limits::HELLO_MS);
/// How long a connection outlives its session, so that the peer can read the last message.
const GRACE: Duration = Duration::from_secs(2);

/// A fatal error of a listener.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The enrollment server failed.
    #[error("the gRPC server failed: {0}")]
    Grpc(#[from] tonic::transport::Error),
    /// The push server could not use a socket pair.
    #[error("failed to measure the read delay: {0}")]
    ReadDelay(std::io::Error),
}

/// Serves agents until `shutdown`.
pub async fn serve<H: SessionHandler>(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    handler: Arc<H>,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let sessions = Arc::new(Sessions::default());
    let role = sessions.clone().watch_role(handler.role());
    let reauthorize = sessions.clone().reauthorize(Arc::clone(&handler));
    let shared = Arc::new(Listener {
        handler,
        sessions,
        ticket_keys: Default::default(),
        read_delay: Default::default(),
        started: Instant::now(),
    });

    let handler = Arc::clone(&shared.handler);
    let is_authorized = move |agent: &_| handler.is_authorized(agent);
    let expected_agents = || shared.handler.expected_agents();
    let (ready, mut connections) = mpsc::channel::<std::io::Result<Connection>>(64);
    let spawn = async {
        let mut budgets = TenantBudgets::default();
        while let Some(Ok(connection)) = connections.recv().await {
            let Peer { verified, abort, .. } = connection.connect_info();
            let tenant = verified.filter(|certificate| shared.handler.is_tenant(&certificate.identity));
            let budget = tenant.map(|certificate| budgets.of(&certificate.identity.fleet.namespace));
            let memory = budget.clone().map(MemoryCharge::new);

            let task = serve_connection(Box::new(connection), Arc::clone(&shared), memory);
            match budget {
                Some(budget) => tokio::spawn(budget.run(abort, task)),
                None => tokio::spawn(task),
            };
        }
    };

    tokio::select! {
        () = accept(listener, tls, limits, expected_agents, is_authorized, Some(shared.handler.role()), ready) => Ok(()),
        () = spawn => Ok(()),
        () = shutdown => Ok(()),
        Err(error) = shared.read_delay.measure(|| shared.handler.heartbeat_ms()) => Err(ServeError::ReadDelay(error)),
        never = role => match never {},
        never = reauthorize => match never {},
        never = shared.expire_ticket_keys() => match never {},
    }
}

/// Serves one session. The future that opens it is boxed, so that the long-lived task stays small.
async fn serve_connection<H: SessionHandler>(
    connection: Box<Connection>,
    listener: Arc<Listener<H>>,
    mut memory: Option<MemoryCharge>,
) {
    let peer = connection.connect_info();
    let opening = async {
        let mut http2 = timeout(OPEN, sync_stream::handshake(connection)).await.ok()?.ok()?;
        let driver = timeout(OPEN, open(&mut http2, &peer, &listener)).await.ok()??;
        Some((http2, driver))
    };
    let Some((mut http2, mut driver)) = Box::pin(peer.abort.unless_aborted(opening)).await.flatten() else { return };

    let session = poll_fn(|context| {
        let poll = driver.poll(&mut http2, context);
        match &mut memory {
            Some(memory) if poll.is_pending() => driver.charge(memory),
            _ => poll,
        }
    });
    peer.abort.unless_aborted(session).await;
    drop(memory);

    // Further requests are reset, because a new session would have a new rate limit.
    let _finished = driver.into_stream().finish();
    let closed = async { while let Some(Ok(_)) = http2.accept().await {} };
    peer.abort.unless_aborted(timeout(GRACE, closed)).await;
}

/// Rejects requests until one is authorized. Returns `None` if the connection closes.
async fn open<H: SessionHandler>(
    http2: &mut Http2,
    peer: &Peer,
    listener: &Arc<Listener<H>>,
) -> Option<Box<Driver<H>>> {
    loop {
        let (request, mut respond) = http2.accept().await?.ok()?;
        let (head, receive) = request.into_parts();
        match authorize(Request::from_parts(head, Body::empty()), peer, &*listener.handler) {
            Ok((verified, welcome)) => {
                let Ok(stream) = SyncStream::accept(receive, &mut respond) else { continue };
                return Some(Box::new(Driver::new(Arc::clone(listener), verified, welcome, stream)));
            }
            Err(status) => {
                let end_of_stream = true;
                // The peer may have reset the stream.
                let _ = respond.send_response(status.into_http(), end_of_stream);
            }
        }
    }
}

fn authorize<H: SessionHandler>(
    mut request: Request<Body>,
    peer: &Peer,
    handler: &H,
) -> Result<(ClientCertificate, Welcome<H::Context>), Status> {
    request.extensions_mut().insert(peer.clone());
    auth_layer::check(Method::Sync, &mut request, SystemTime::now())?;

    let denied = || Status::permission_denied("not permitted");
    // The check guarantees this extension. Fail closed regardless.
    let verified = request.extensions_mut().remove::<ClientCertificate>().ok_or_else(denied)?;
    let welcome = handler.admit(&verified.identity).ok_or_else(denied)?;
    Ok((verified, welcome))
}
