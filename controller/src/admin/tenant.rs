//! Serves the tenant API over TLS: authenticates each request and bounds what one namespace can cost (ADR 0011).

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::response::Response;
use http::{Method, Request, StatusCode};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use pki::Ca;
use push::grpc::unauthenticated::{Pool, Slot};
use status::{TENANT_AUDIENCE, TENANT_TOKEN_HEADER};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::restrict::traffic::Viewer;
use super::routes::tenant::{Tenant, router};
use super::routes::traffic::FAILURES;
use super::routes::{Api, MAX_BODY_BYTES, failure};
use crate::auth::bound_token::Rejection;
use crate::auth::namespace_authenticator::{NamespaceAuthenticator, TenantToken};
use crate::ca::service_certificate::Certificate;
use crate::traffic::Account;

/// The limit of connections that are not authenticated yet. A further one evicts one of them.
const MAX_UNAUTHENTICATED: usize = 256;
/// The concurrent requests of one namespace.
const MAX_REQUESTS: usize = 16;
/// How many responses are built at a time, for all namespaces. Each namespace builds one at a time.
const MAX_BUILDS: usize = 2;
const RESPONSE_BYTES_MAX: u64 = 5 << 20;
const HEADER_BYTES_MAX: usize = 16 << 10;
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(10);
/// For the longest wait or stream, and its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The listener of the tenant API and what it needs to start.
pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) authenticator: NamespaceAuthenticator,
    pub(crate) certificate: Certificate,
}

struct Server {
    api: Api,
    router: TowerToHyperService<Router>,
    authenticator: NamespaceAuthenticator,
    quotas: Mutex<HashMap<String, Arc<Quota>>>,
    builds: Semaphore,
}

/// What one namespace may use at a time.
struct Quota {
    requests: Arc<Semaphore>,
    build: Semaphore,
}

/// The state of a connection, which carries one request.
#[derive(Default)]
struct ConnectionState {
    /// Held until the connection closes, because a client can read its response slowly.
    permit: OnceLock<Arc<OwnedSemaphorePermit>>,
    admitted: Notify,
}

/// Serves until the process exits.
pub(crate) async fn serve(listener: Listener, ca: &ArcSwap<Ca>, api: Api) -> Infallible {
    let Listener { socket, authenticator, mut certificate } = listener;
    let router = TowerToHyperService::new(router(api.clone()));
    let server =
        Arc::new(Server { api, router, authenticator, quotas: Mutex::default(), builds: Semaphore::new(MAX_BUILDS) });
    let mut pool = Pool::new(MAX_UNAUTHENTICATED);
    loop {
        let accepted = socket.accept().await.map_err(anyhow::Error::from);
        match accepted.and_then(|new| Ok((new, certificate.config(ca.load_full(), SystemTime::now())?))) {
            Ok(((tcp, address), config)) => {
                let slot = pool.admit(address.ip()).await;
                tokio::spawn(Arc::clone(&server).connection(tcp, config.into(), slot));
            }
            Err(error) => {
                tracing::warn!(%error, repeats = true, "failed to accept a connection to the tenant API");
                // Probably out of file descriptors; let other connections close.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

impl Server {
    async fn connection(self: Arc<Self>, tcp: TcpStream, tls: TlsAcceptor, slot: Slot) {
        let state = ConnectionState::default();
        let mut exchange = std::pin::pin!(async {
            let stream = tls.accept(tcp).await.ok()?;
            let service = service_fn(|request| self.respond(request, &state));
            let mut http = http1::Builder::new();
            http.keep_alive(false).max_buf_size(HEADER_BYTES_MAX);
            http.serve_connection(TokioIo::new(stream), service).await.ok()
        });

        tokio::select! {
            _ = timeout(AUTHENTICATION_TIMEOUT, slot.unless_evicted(&mut exchange)) => return,
            () = state.admitted.notified() => {}
        }

        // All callers have the address of the API server, so eviction could not tell them apart.
        drop(slot);
        let _closed = timeout(REQUEST_TIMEOUT, exchange).await;
    }

    async fn respond(
        self: &Arc<Self>,
        request: Request<Incoming>,
        state: &ConnectionState,
    ) -> Result<Response, Infallible> {
        // Closing a connection with an unread body resets it, and the API server then loses the response.
        let (head, body) = request.into_parts();
        let Ok(body) = to_bytes(Body::new(body), MAX_BODY_BYTES).await else {
            return Ok(failure(StatusCode::PAYLOAD_TOO_LARGE, "the request body is too large or incomplete"));
        };
        let mut request = Request::from_parts(head, Body::from(body));

        // The Service selects all replicas, so a follower responds before it spends a TokenReview.
        if let Some(response) = self.api.unless_serving() {
            return Ok(failure(response.status(), "this controller replica is not the leader, or is starting"));
        }

        let token = request.headers().get(TENANT_TOKEN_HEADER).and_then(|value| value.to_str().ok());
        let TenantToken { namespace, is_pod_bound } =
            match self.authenticator.authenticate(token.unwrap_or_default()).await {
                Ok(verified) => verified,
                Err(rejection) => return Ok(unauthenticated(rejection)),
            };

        let Some((quota, permit)) = self.acquire(&namespace) else { return Ok(too_many_requests()) };
        let permit = Arc::clone(state.permit.get_or_init(|| Arc::new(permit)));
        state.admitted.notify_one();
        // Any pod can mount a token for itself, but requesting one that is not bound to a pod takes a permission.
        let viewer = Viewer { account: Account::Namespace(namespace.clone()), sees_private: !is_pod_bound };
        request.extensions_mut().insert(viewer);
        request.extensions_mut().insert(Tenant(namespace));

        // Work on the blocking pool cannot be canceled, so it must keep its permits when the client disconnects.
        let server = Arc::clone(self);
        let response = tokio::spawn(async move {
            let response = server.build(request, &quota).await;
            drop(permit);
            response
        });
        Ok(response
            .await
            .unwrap_or_else(|_| failure(StatusCode::INTERNAL_SERVER_ERROR, "failed to build the response")))
    }

    async fn build(&self, request: Request<Body>, quota: &Quota) -> Response {
        // Waits and traffic views pace themselves, and would hold the permits while they do nothing.
        let is_read = request.method() == Method::GET && request.uri().path() != FAILURES;
        let _permits = if is_read { Some((quota.build.acquire().await, self.builds.acquire().await)) } else { None };
        let Ok(response) = self.router.call(request).await;
        if response.body().size_hint().lower() > RESPONSE_BYTES_MAX {
            return failure(
                StatusCode::UNPROCESSABLE_ENTITY,
                "the response is too large; name an object or lower --limit",
            );
        }
        response
    }

    fn acquire(&self, namespace: &str) -> Option<(Arc<Quota>, OwnedSemaphorePermit)> {
        let mut quotas = self.quotas.lock();
        quotas.retain(|_, quota| quota.requests.available_permits() < MAX_REQUESTS);

        let new = || Arc::new(Quota { requests: Arc::new(Semaphore::new(MAX_REQUESTS)), build: Semaphore::new(1) });
        let quota = quotas.entry(namespace.to_owned()).or_insert_with(new);
        let permit = Arc::clone(&quota.requests).try_acquire_owned().ok()?;
        Some((Arc::clone(quota), permit))
    }
}

fn unauthenticated(rejection: Rejection) -> Response {
    match rejection {
        Rejection::Throttled => too_many_requests(),
        Rejection::Unavailable => failure(StatusCode::SERVICE_UNAVAILABLE, rejection.to_string()),
        _ => {
            let why =
                format!("{TENANT_TOKEN_HEADER} must be a ServiceAccount token for the audience {TENANT_AUDIENCE}");
            failure(StatusCode::UNAUTHORIZED, why)
        }
    }
}

fn too_many_requests() -> Response {
    failure(StatusCode::TOO_MANY_REQUESTS, "too many requests from this namespace; try again")
}
