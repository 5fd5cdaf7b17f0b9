//! Serves enrollment, which exchanges a token and a CSR for a short-lived certificate.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use proto::v1::enrollment_server::{Enrollment, EnrollmentServer};
use proto::v1::{EnrollRequest, EnrollResponse};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::ServeError;
use super::accept::{Limits, Peer, accept};
use super::auth_layer::{AllowOnly, Method};
use super::unauthenticated::{Entry, Stage};
use crate::grpc::tls::TlsSlot;
use crate::grpc::{CONNECTION_WINDOW, HEADERS, PING, PING_TIMEOUT, STREAM_WINDOW};
use pki::{AgentIdentity, Ca, RequestError};

/// Maximum token size in bytes. A bound ServiceAccount token is about 1.2 KiB.
const MAX_TOKEN_LEN: usize = 16 * 1024;
/// Maximum request size in bytes.
const MAX_MESSAGE_LEN: usize = 32 * 1024;

/// Maximum age of a connection, since clients are unauthenticated.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(60);

/// Maximum concurrent streams per connection. An agent needs one.
const STREAMS: u32 = 2;

/// Verifies enrollment tokens.
pub trait Authenticator: Send + Sync + 'static {
    /// Returns the token's identity, or `None` on any failure. Implementations must enforce their own timeout.
    ///
    /// Calls are not rate-limited, because an attacker may share a source address with agents. Rejecting a forged token
    /// must therefore be cheap and must not consume anything that valid tokens need.
    fn authenticate(&self, token: Zeroizing<String>) -> impl Future<Output = Option<AgentIdentity>> + Send;
}

/// Serves enrollment until `shutdown`. The CA can be swapped at any time.
pub async fn serve<R: Authenticator>(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    ca: Arc<ArcSwap<Ca>>,
    authenticator: R,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let service = Service { ca, authenticator };
    let service = EnrollmentServer::new(service).max_decoding_message_size(MAX_MESSAGE_LEN);

    let (ready, connections) = mpsc::channel(64);
    let server = tonic::transport::Server::builder()
        .max_connection_age(MAX_CONNECTION_AGE)
        .max_connection_age_grace(MAX_CONNECTION_AGE)
        .http2_keepalive_interval(Some(PING))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_concurrent_streams(STREAMS)
        .http2_max_header_list_size(HEADERS)
        .layer(AllowOnly(Method::Enroll))
        .add_routes(tonic::service::Routes::new(service))
        .serve_with_incoming(ReceiverStream::new(connections));

    // Clients have no certificate here, so every connection counts as unauthenticated.
    let expected_agents = || 0;
    let is_authorized = |_: &AgentIdentity| false;
    // Every replica enrolls agents, whatever its role.
    let role = None;
    tokio::select! {
        served = server => Ok(served?),
        () = accept(listener, tls, limits, expected_agents, is_authorized, role, ready) => Ok(()),
        () = shutdown => Ok(()),
    }
}

struct Service<R> {
    ca: Arc<ArcSwap<Ca>>,
    authenticator: R,
}

/// Keeps a connection at [`Stage::Verifying`] until its request completes or is canceled.
struct Verifying(Entry);

impl Verifying {
    fn start(entry: &Entry) -> Verifying {
        entry.set_stage(Stage::Verifying);
        Verifying(entry.clone())
    }
}

impl Drop for Verifying {
    fn drop(&mut self) {
        self.0.set_stage(Stage::Tls);
    }
}

#[tonic::async_trait]
impl<R: Authenticator> Enrollment for Service<R> {
    async fn enroll(&self, request: Request<EnrollRequest>) -> Result<Response<EnrollResponse>, Status> {
        let _verifying = request.extensions().get::<Peer>().map(|peer| Verifying::start(&peer.entry));
        let EnrollRequest { csr, token } = request.into_inner();
        let token = Zeroizing::new(token);

        if token.is_empty() || token.len() > MAX_TOKEN_LEN {
            return Err(Status::unauthenticated("enrollment refused"));
        }
        // Reject an invalid CSR before using the token.
        pki::check_request(&csr).map_err(bad_request)?;
        let Some(agent) = self.authenticator.authenticate(token).await else {
            return Err(Status::unauthenticated("enrollment refused"));
        };

        let ca = self.ca.load_full();
        let signed = ca.sign(&csr, &agent, SystemTime::now()).map_err(bad_request)?;
        tracing::info!(fleet = %agent.fleet, pod = %agent.pod, uid = %agent.uid, "enrolled an agent");

        let der = |certificate: &rustls_pki_types::CertificateDer<'_>| bytes::Bytes::copy_from_slice(certificate);
        Ok(Response::new(EnrollResponse {
            chain: signed.chain.iter().map(der).collect(),
            ca_bundle: ca.bundle().iter().map(der).collect(),
            renew_after_seconds: signed.renew_after.as_secs(),
        }))
    }
}

fn bad_request(error: RequestError) -> Status {
    match error {
        RequestError::Request | RequestError::Key => Status::invalid_argument("invalid CSR"),
        RequestError::Sign => Status::internal("enrollment failed"),
    }
}
