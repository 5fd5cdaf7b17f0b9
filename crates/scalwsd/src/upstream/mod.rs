//! Sends requests to the members of a pool, with load balancing, connection reuse, timeouts and retries.

mod active_connection;
mod address_family;
mod balancing;
mod connections;
pub mod dns;
mod fallback;
pub mod freshness;
mod health;
mod locality;
pub mod member;
pub mod member_sets;
mod member_stream;
mod observer;
mod other_servers;
mod outliers;
mod proxy_protocol;
mod restriction;
mod retry;
mod retry_budget;
pub(crate) mod ring;
mod sender;
mod sharing;
mod stream;
mod timeouts;
mod tls;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::{BalancingSettings, Name, Retry, UpstreamProtocol};
use http::header::{CONTENT_LENGTH, HOST, TE};
use http::uri::Scheme;
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version};
use hyper::body::Body;
use router::Reason;
use tokio::time::Instant;

use crate::budget::{BackendId, Budget, Cost, EVICTED, NEARLY_FULL};
use crate::protocol::body::{Account, BodyError, RequestBody, ResponseBody};
use crate::protocol::headers::{excess_memory, request_memory};
pub use active_connection::ActiveConnection;
pub use balancing::Strategy;
pub use connections::DEFAULT_IDLE_MS;
pub use fallback::Fallback;
pub use health::Failure;
pub use locality::Locality;
use member::ConnectError;
use member_sets::Targets;
pub use observer::AttemptObserver;
pub use other_servers::OtherServers;
pub use outliers::OutlierMetrics;
pub use proxy_protocol::ProxyHeader;
pub use restriction::Restriction;
use retry::DEFAULT_RETRIES;
pub use retry::{Attempts, UpstreamResponse};
pub use sharing::{Client, PinnedConnection};
pub(crate) use stream::STREAM_KEEPALIVE;
pub use timeouts::Timeouts;
pub use tls::MemberTls;

/// The pools that are live, by encoded name.
pub type Pools = BTreeMap<Name, Arc<Pool>>;

/// A live pool.
#[derive(Debug)]
pub struct Pool {
    /// The Service as `namespace/name`, with both parts encoded.
    pub service: Arc<str>,
    /// Identifies the Service in the resource budget.
    pub id: BackendId,
    /// The upstream protocol.
    pub protocol: UpstreamProtocol,
    /// The current members.
    pub targets: Arc<Targets>,
    /// `None` for a DNS pool, or if the fallback is disabled.
    pub fallback: Option<Fallback>,
    /// Limits the members that get requests.
    pub restriction: Option<Box<Restriction>>,
    /// Set for an OpenID provider.
    pub other_servers: Option<Box<OtherServers>>,
    /// The upstream TLS settings.
    pub tls: Option<Box<MemberTls>>,
    /// Charged for the buffered bodies of requests to this pool.
    pub account: Account,
    /// How long a member may acknowledge nothing before its HTTP connections fail.
    pub tcp_timeout: Duration,
    /// Counts the ejections of members.
    pub outliers: Arc<OutlierMetrics>,
}

/// A failure to get a response from a pool.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct SendError {
    reason: Reason,
    status: StatusCode,
    why: String,
}

impl SendError {
    /// Creates an error with a status for the client and an explanation for the access log.
    pub fn new(reason: Reason, status: StatusCode, why: impl Into<String>) -> SendError {
        SendError { reason, status, why: why.into() }
    }

    /// Returns the reason code.
    pub fn reason(&self) -> Reason {
        self.reason
    }

    pub(crate) fn evicted() -> SendError {
        SendError::new(Reason::Overloaded, StatusCode::SERVICE_UNAVAILABLE, EVICTED)
    }

    /// The request would be long-lived, and the budget is nearly full.
    pub(crate) fn nearly_full() -> SendError {
        SendError::new(Reason::Overloaded, StatusCode::SERVICE_UNAVAILABLE, NEARLY_FULL)
    }

    fn timed_out(why: impl Into<String>) -> SendError {
        SendError::new(Reason::UpstreamTimeout, StatusCode::GATEWAY_TIMEOUT, why)
    }

    /// Returns the status for the client.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The name is quoted, because it can come from a provider's metadata or from a Service of another namespace.
    pub(crate) fn unresolved(name: &str) -> SendError {
        SendError { why: format!("{name:?} does not resolve to an allowed address"), ..SendError::no_member() }
    }

    fn no_member() -> SendError {
        SendError::new(Reason::NoEndpoints, StatusCode::SERVICE_UNAVAILABLE, "the Service has no ready endpoint")
    }

    pub(crate) fn invalid_request() -> SendError {
        SendError::new(Reason::BadRequest, StatusCode::BAD_REQUEST, "failed to build a valid upstream request")
    }
}

impl From<ConnectError> for SendError {
    fn from(error: ConnectError) -> SendError {
        let timed_out = matches!(error, ConnectError::TimedOut { .. });
        let status = if timed_out { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY };
        SendError::new(Reason::UpstreamConnect, status, error.to_string())
    }
}

impl From<BodyError> for SendError {
    /// Converts an error in the request body.
    fn from(error: BodyError) -> SendError {
        match error {
            BodyError::TooLarge => {
                SendError::new(Reason::BodyTooLarge, StatusCode::PAYLOAD_TOO_LARGE, error.to_string())
            }
            BodyError::NoBufferSpace | BodyError::Buffer(_) => {
                SendError::new(Reason::Overloaded, StatusCode::SERVICE_UNAVAILABLE, error.to_string())
            }
            BodyError::TimedOut => {
                SendError::new(Reason::ClientTimeout, StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")
            }
            BodyError::Http(error) => SendError::new(
                Reason::BadRequest,
                StatusCode::BAD_REQUEST,
                format!("failed to read the request body: {error}"),
            ),
        }
    }
}

impl Pool {
    /// Returns whether the pool has members, after waiting for its first DNS lookup.
    pub async fn has_members(&self) -> bool {
        self.targets.resolved().await;
        !self.targets.load().is_empty()
    }

    /// Returns the default `Host`: the pool's DNS name and port, or a member's address.
    pub fn authority(&self) -> Option<HeaderValue> {
        match self.targets.authority() {
            Some(authority) => authority.try_into().ok(),
            None => {
                let member = self.targets.load().first().cloned().or_else(|| Some(self.active_fallback()?.0))?;
                member.address.to_string().try_into().ok()
            }
        }
    }

    /// Sends a proxy-generated request whose URI is a path and query. `limit` includes the response body.
    ///
    /// # Errors
    /// Fails if no member responds in time.
    pub async fn send(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<ResponseBody>, SendError> {
        let deadline = Instant::now() + limit;
        let UpstreamResponse { response, connection, .. } = self.send_head(request, deadline).await?;
        Ok(ResponseBody::upstream(response, 0, Some(deadline), Box::new(connection)))
    }

    /// Like [`Pool::send`], but `deadline` covers only the response head.
    pub(crate) async fn send_head(
        &self,
        mut request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<UpstreamResponse, SendError> {
        // The head is also held encoded.
        let head = 2 * request_memory(request.uri(), request.headers());
        if !self.budget().admits_head(head) {
            return Err(SendError::evicted());
        }
        let charge = self.budget().pin(Cost { bytes: Cost::REQUEST_BYTES + head, descriptors: 0 });
        charge.set_backend(self.id);

        let has_destination = pin!(tokio::time::timeout_at(deadline, self.has_destination()));
        if charge.unless_evicted(has_destination).await.ok_or_else(SendError::evicted)? != Ok(true) {
            return Err(self.targets.authority().map_or_else(SendError::no_member, SendError::unresolved));
        }
        let headers = request.headers_mut();
        // Any other length is replaced with that of the body.
        if headers.get(CONTENT_LENGTH).is_some_and(|length| length != "0") {
            headers.remove(CONTENT_LENGTH);
        }
        if !headers.contains_key(HOST) {
            headers.insert(HOST, self.authority().ok_or_else(SendError::no_member)?);
        }
        if self.protocol != UpstreamProtocol::H2 {
            headers.remove(TE);
        }
        let attempts = Attempts {
            pool: self,
            charge: &charge,
            strategy: Strategy::LeastLoaded,
            timeouts: &Timeouts::from(&config::Timeouts { idle_ms: Some(0), ..config::Timeouts::default() }),
            deadline: Some(deadline),
            retry: &Retry::default(),
            retries: DEFAULT_RETRIES,
            balancing_settings: BalancingSettings::default(),
            head_bytes: None,
            keep_alive_ms: DEFAULT_IDLE_MS,
            progress: None,
            client: None,
        };
        let mut request = request.map(RequestBody::from);
        let sent = charge.unless_evicted(pin!(attempts.run(&mut request, &mut ()))).await;
        let mut upstream = sent.ok_or_else(SendError::evicted)??;
        if excess_memory(upstream.response.headers()) > 0 {
            // The values share one buffer, and the caller is charged only for those that it keeps.
            for value in upstream.response.headers_mut().values_mut() {
                *value = HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
            }
        }
        Ok(upstream)
    }

    /// Returns the resource budget of the proxy.
    pub(crate) fn budget(&self) -> &Arc<Budget> {
        &self.account.buffers.budget
    }

    /// Sets `Content-Length`, and converts `Host` to `:authority` for HTTP/2 (RFC 9113 section 8.3.1).
    fn adapt_to_protocol(&self, request: &mut Request<RequestBody>) -> Result<(), SendError> {
        let length = request.body().size_hint().exact();
        // Some servers respond with 411 to a POST without a length (RFC 9110 section 8.6).
        if let Some(length) = length.filter(|length| *length > 0 || !request.method().is_safe()) {
            request.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        match self.protocol {
            UpstreamProtocol::Http1 => {}
            UpstreamProtocol::H2 => {
                let mut uri = std::mem::take(request.uri_mut()).into_parts();
                uri.scheme = Some(if self.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP });
                uri.authority = request.headers_mut().remove(HOST).and_then(|host| host.as_bytes().try_into().ok());
                *request.uri_mut() = Uri::from_parts(uri).map_err(|_| SendError::invalid_request())?;
                *request.version_mut() = Version::HTTP_2;
            }
            UpstreamProtocol::Raw => {
                return Err(SendError::new(
                    Reason::NoBackend,
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the pool's protocol is not HTTP",
                ));
            }
        }
        Ok(())
    }
}
