//! Serves enrollment, which exchanges a token and a CSR for a short-lived certificate.

use std::collections::HashMap;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use proto::v1::enrollment_server::{Enrollment, EnrollmentServer};
use proto::v1::{EnrollRequest, EnrollResponse};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::accept::{Limits, Peer};
use super::auth_layer::{AllowOnly, Method};
use super::{ServeError, serve_on};
use crate::grpc::tls::TlsSlot;
use pki::{AgentIdentity, Ca, RequestError};

/// Maximum token size in bytes. A bound ServiceAccount token is about 1.2 KiB.
const MAX_TOKEN_LEN: usize = 16 * 1024;
/// Maximum request size in bytes.
const MAX_MESSAGE_LEN: usize = 32 * 1024;

/// Maximum age of a connection, since clients are unauthenticated.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(60);

/// Verifies enrollment tokens.
pub trait Authenticator: Send + Sync + 'static {
    /// Returns the token's identity, or `None` on any failure. Implementations must enforce their own timeout.
    fn authenticate(&self, token: Zeroizing<String>) -> impl Future<Output = Option<AgentIdentity>> + Send;
}

/// A rate limit.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// Maximum burst of requests.
    pub burst: u32,
    /// Sustained requests per second.
    pub per_second: u32,
}

impl Default for Rate {
    fn default() -> Rate {
        Rate { burst: 64, per_second: 8 }
    }
}

/// Serves enrollment until `shutdown`. The CA can be swapped at any time.
pub async fn serve<R: Authenticator>(
    listener: TcpListener,
    tls: TlsSlot,
    limits: Limits,
    rate: Rate,
    ca: Arc<ArcSwap<Ca>>,
    authenticator: R,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    let service = Service { ca, authenticator, sources: RateLimit { rate, sources: Mutex::default() } };
    let service = EnrollmentServer::new(service).max_decoding_message_size(MAX_MESSAGE_LEN);
    let routes = tonic::service::Routes::new(service);
    serve_on(listener, tls, limits, AllowOnly(Method::Enroll), Some(MAX_CONNECTION_AGE), routes, shutdown).await
}

struct Service<R> {
    ca: Arc<ArcSwap<Ca>>,
    authenticator: R,
    sources: RateLimit,
}

#[tonic::async_trait]
impl<R: Authenticator> Enrollment for Service<R> {
    async fn enroll(&self, request: Request<EnrollRequest>) -> Result<Response<EnrollResponse>, Status> {
        let source = request.extensions().get::<Peer>().map(|peer| peer.address.ip());
        let EnrollRequest { csr, token } = request.into_inner();
        let token = Zeroizing::new(token);
        if !source.is_some_and(|source| self.sources.permits(source, Instant::now())) {
            return Err(Status::resource_exhausted("too many attempts"));
        }
        if token.is_empty() || token.len() > MAX_TOKEN_LEN {
            return Err(Status::unauthenticated("enrollment refused"));
        }
        // Reject an invalid CSR before using the token.
        pki::check_request(&csr).map_err(bad_request)?;
        let agent = self
            .authenticator
            .authenticate(token)
            .await
            .ok_or_else(|| Status::unauthenticated("enrollment refused"))?;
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

/// A token bucket for a [`Rate`].
#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    level: f64,
    at: Instant,
}

impl Bucket {
    /// Creates a full bucket.
    pub fn new(rate: Rate, now: Instant) -> Bucket {
        Bucket { level: f64::from(rate.burst), at: now }
    }

    fn level(&self, rate: Rate, now: Instant) -> f64 {
        let since = now.saturating_duration_since(self.at).as_secs_f64();
        (self.level + since * f64::from(rate.per_second)).min(f64::from(rate.burst))
    }

    /// Takes one token and returns whether one was available.
    pub fn take(&mut self, rate: Rate, now: Instant) -> bool {
        let level = self.level(rate, now);
        let permitted = level >= 1.0;
        *self = Bucket { level: if permitted { level - 1.0 } else { level }, at: now };
        permitted
    }
}

/// A bucket for each source.
struct RateLimit {
    rate: Rate,
    sources: Mutex<HashMap<IpAddr, Bucket>>,
}

/// Maximum number of tracked source addresses. Full buckets are evicted at the limit.
const SOURCES: usize = 4_096;

impl RateLimit {
    fn permits(&self, source: IpAddr, now: Instant) -> bool {
        let mut sources = self.sources.lock();
        if sources.len() >= SOURCES && !sources.contains_key(&source) {
            sources.retain(|_, bucket| bucket.level(self.rate, now) < f64::from(self.rate.burst));
            if sources.len() >= SOURCES {
                return false;
            }
        }
        sources.entry(source).or_insert_with(|| Bucket::new(self.rate, now)).take(self.rate, now)
    }
}
