//! The tries of one request: what may be repeated, where, and for how long.

use std::net::SocketAddr;
use std::pin::pin;

use config::Retry;
use http::header::UPGRADE;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use tokio::time::Instant;

use super::member::{ConnectError, Load};
use super::{Lease, Pool, SendError, Strategy, Timeouts};
use crate::clock;
use crate::protocol::body::{BodyError, Progress, RequestBody, Stage};

/// Tries beyond the first, where no route says how many.
pub(super) const DEFAULT_RETRIES: u8 = 2;

/// How one request is brought to a pool.
#[derive(Debug)]
pub struct Attempts<'a> {
    /// The pool.
    pub pool: &'a Pool,
    /// How its members are chosen.
    pub strategy: Strategy<'a>,
    /// How long things may take.
    pub timeouts: &'a Timeouts,
    /// When all must be over.
    pub deadline: Option<Instant>,
    /// What makes another try.
    pub retry: &'a Retry,
    /// Tries beyond the first.
    pub retries: u8,
    /// The most bytes of the answer's head, if that is more than usual.
    pub head_bytes: Option<u32>,
    /// How far the client's body is, if there is one.
    pub progress: Option<&'a Progress>,
}

/// The answer of a member.
#[derive(Debug)]
pub struct UpstreamResponse {
    /// Its head, and its body yet unread.
    pub response: Response<Incoming>,
    /// The member and the connection.
    pub lease: Lease,
}

/// Receives the events of [`Attempts::run`] for metrics and the access log. `()` ignores them.
pub trait AttemptObserver {
    /// Called before each attempt.
    fn on_attempt(&mut self, _member: SocketAddr) {}
    /// Called before each attempt but the first.
    fn on_retry(&self) {}
    /// Called when connecting to a member fails.
    fn on_connect_error(&self) {}
}

impl AttemptObserver for () {}

/// What may follow a try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    /// No other.
    Stop,
    /// One at a member that has not been tried.
    RetryOtherMember,
    /// One at any member: the request has reached none.
    RetryAnyMember,
    /// As that, and the member may be well: it closed a kept connection just then (RFC 9112 section 9.3.1).
    RetryStaleConnection,
}

impl Decision {
    fn only_if(self, allowed: bool) -> Decision {
        if allowed { self } else { Decision::Stop }
    }
}

impl From<ConnectError> for SendError {
    fn from(error: ConnectError) -> SendError {
        let timed_out = matches!(error, ConnectError::TimedOut { .. });
        SendError::new(if timed_out { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY }, error.to_string())
    }
}

impl From<BodyError> for SendError {
    /// Of the client's body.
    fn from(error: BodyError) -> SendError {
        match error {
            BodyError::TooLarge => SendError::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()),
            BodyError::Short => SendError::new(StatusCode::BAD_REQUEST, error.to_string()),
            BodyError::TimedOut => SendError::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body"),
            BodyError::Http(error) => {
                SendError::new(StatusCode::BAD_REQUEST, format!("failed to read the request body: {error}"))
            }
        }
    }
}

impl Attempts<'_> {
    /// Uses up a request that has a path and a `Host`. The trace learns of each try.
    ///
    /// # Errors
    /// What the last try failed with.
    pub async fn run(
        &self,
        request: &mut Request<RequestBody>,
        observer: &mut impl AttemptObserver,
    ) -> Result<UpstreamResponse, SendError> {
        self.pool.adapt_to_protocol(request)?;
        self.pool.targets.resolved().await;
        let until_ms = (self.retry.within_ms > 0).then(|| clock::now_ms() + self.retry.within_ms);
        let (mut tried, mut left, mut fresh) = (Vec::new(), self.retries, false);
        loop {
            let load = self.pool.choose(self.strategy, &tried).ok_or_else(SendError::no_member)?;
            let address = load.member().address;
            observer.on_attempt(address);
            let (result, decision) = self.attempt(request, load, fresh, observer).await;
            if decision == Decision::Stop || self.is_timed_out(until_ms) {
                return result;
            }
            // A session does not leave its member over a stale connection.
            fresh = decision == Decision::RetryStaleConnection && matches!(self.strategy, Strategy::Key(_));
            if !fresh {
                tried.push(address);
            }
            if decision == Decision::RetryOtherMember {
                // Who has got the request does not get it again, even if all others refuse.
                left = left.min(self.untried_members(&tried));
            }
            let Some(fewer) = left.checked_sub(1) else { return result };
            left = fewer;
            observer.on_retry();
        }
    }

    fn is_timed_out(&self, until_ms: Option<u64>) -> bool {
        until_ms.is_some_and(|until| clock::now_ms() >= until) || self.deadline.is_some_and(|end| Instant::now() >= end)
    }

    /// How many members there are besides these, as far as tries count.
    fn untried_members(&self, tried: &[SocketAddr]) -> u8 {
        let members = self.pool.targets.load();
        members.iter().filter(|member| !tried.contains(&member.address)).take(u8::MAX.into()).count() as u8
    }

    /// One try, on a new connection if `fresh`. If another may follow, the request is still there.
    async fn attempt(
        &self,
        request: &mut Request<RequestBody>,
        load: Load,
        fresh: bool,
        observer: &impl AttemptObserver,
    ) -> (Result<UpstreamResponse, SendError>, Decision) {
        let (member, key) = (load.member(), self.pool.connection_key(self.head_bytes));
        let websocket = request.headers().contains_key(UPGRADE);
        let idle = if fresh || websocket { None } else { member.connections().reuse(key).await };
        let (mut sender, reused) = match idle {
            Some(sender) => (sender, true),
            None => {
                let connect_ms = self.timeouts.connect_within(self.deadline);
                // Boxed: handshakes are large, and few requests need one.
                match Box::pin(self.pool.connect(member, key, connect_ms, websocket)).await {
                    Ok(sender) => (sender, false),
                    Err(error) => return self.connect_failed(error, &load, observer),
                }
            }
        };
        let idempotent = request.method().is_idempotent();
        let replayable =
            self.retries > 0 && (idempotent || self.retry.non_idempotent) && request.body().fully_buffered().is_some();
        let sent = {
            let sending = pin!(sender.send(if replayable { clone_request(request) } else { std::mem::take(request) }));
            self.timeouts.wait(sending, self.progress, self.deadline).await
        };
        let (error, decision) = match sent {
            Ok(Ok(response)) => {
                member.record_success();
                let decision = Decision::RetryOtherMember
                    .only_if(replayable && self.retry.on_status.contains(&response.status().as_u16()));
                return (Ok(UpstreamResponse { response, lease: Lease { load, key, sender } }), decision);
            }
            Ok(Err(mut error)) => {
                let decision = match error.take_message() {
                    Some(unsent) => {
                        *request = unsent;
                        if reused {
                            Decision::RetryStaleConnection
                        } else {
                            Decision::RetryAnyMember.only_if(self.retry.on_error)
                        }
                    }
                    None if reused && replayable && idempotent && !error.error().is_parse() => {
                        Decision::RetryStaleConnection
                    }
                    None => Decision::RetryOtherMember.only_if(replayable && self.retry.on_error),
                };
                (self.send_failed(error.into_error(), member.address), decision)
            }
            Err(stage) => (
                timed_out(stage, member.address),
                Decision::RetryOtherMember.only_if(replayable && self.retry.on_timeout),
            ),
        };
        (Err(error), decision)
    }

    fn connect_failed(
        &self,
        error: ConnectError,
        load: &Load,
        observer: &impl AttemptObserver,
    ) -> (Result<UpstreamResponse, SendError>, Decision) {
        observer.on_connect_error();
        tracing::debug!(%error, load = load.member().load(), "failed to connect to a member");
        let decision = match error {
            ConnectError::TimedOut { .. } => {
                Decision::RetryAnyMember.only_if(self.retry.on_error || self.retry.on_timeout)
            }
            ConnectError::Refused { .. } => Decision::RetryAnyMember.only_if(self.retry.on_error),
            ConnectError::Tls { .. } => Decision::RetryOtherMember.only_if(self.retry.on_error),
        };
        (Err(error.into()), decision)
    }

    /// A try also breaks when the client's body does.
    fn send_failed(&self, error: hyper::Error, address: SocketAddr) -> SendError {
        match self.progress.map(|progress| progress.stage().0) {
            Some(Stage::TooLarge) => BodyError::TooLarge.into(),
            Some(Stage::Broken) => BodyError::Http(error).into(),
            _ => {
                // The cause may be an alert of TLS 1.3 about our certificate, which comes after the handshake.
                let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}")).unwrap_or_default();
                SendError::new(StatusCode::BAD_GATEWAY, format!("{address}: {error}{cause}"))
            }
        }
    }
}

fn timed_out(stage: Stage, address: SocketAddr) -> SendError {
    match stage {
        Stage::Receiving | Stage::Broken => BodyError::TimedOut.into(),
        Stage::TooLarge => BodyError::TooLarge.into(),
        Stage::Sending => {
            SendError::new(StatusCode::GATEWAY_TIMEOUT, format!("timed out sending the request body to {address}"))
        }
        Stage::Done => {
            SendError::new(StatusCode::GATEWAY_TIMEOUT, format!("timed out waiting for a response from {address}"))
        }
    }
}

/// Of a request whose body is held.
fn clone_request(request: &Request<RequestBody>) -> Request<RequestBody> {
    let mut copy = Request::new(request.body().fully_buffered().cloned().unwrap_or_default().into());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}
