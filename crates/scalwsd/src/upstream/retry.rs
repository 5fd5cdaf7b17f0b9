//! The tries of one request: what may be repeated, where, and for how long.

use std::net::SocketAddr;
use std::pin::pin;

use config::Retry;
use http::header::UPGRADE;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use tokio::time::Instant;

use super::member::{ConnectError, Load};
use super::{Choice, Lease, Limits, Pool, SendError};
use crate::clock;
use crate::protocol::body::{BodyError, Progress, RequestBody, Stage};

/// Tries beyond the first, where no route says how many.
pub(super) const RETRIES: u8 = 2;

/// How one request is brought to a pool.
#[derive(Debug)]
pub struct Tries<'a> {
    /// The pool.
    pub pool: &'a Pool,
    /// How its members are chosen.
    pub choice: Choice<'a>,
    /// How long things may take.
    pub limits: &'a Limits,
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
pub struct Answer {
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
enum Next {
    /// No other.
    Stop,
    /// One at a member that has not been tried.
    Elsewhere,
    /// One at any member: the request has reached none.
    Anywhere,
    /// As that, and the member may be well: it closed a kept connection just then (RFC 9112 section 9.3.1).
    Stale,
}

impl Next {
    fn provided(self, allowed: bool) -> Next {
        if allowed { self } else { Next::Stop }
    }
}

impl From<ConnectError> for SendError {
    fn from(error: ConnectError) -> SendError {
        let late = matches!(error, ConnectError::Late { .. });
        SendError::new(if late { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY }, error.to_string())
    }
}

impl From<BodyError> for SendError {
    /// Of the client's body.
    fn from(error: BodyError) -> SendError {
        match error {
            BodyError::TooLarge => SendError::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()),
            BodyError::Short => SendError::new(StatusCode::BAD_REQUEST, error.to_string()),
            BodyError::Late => SendError::new(StatusCode::REQUEST_TIMEOUT, "the client stopped sending its body"),
            BodyError::Http(error) => SendError::new(StatusCode::BAD_REQUEST, format!("the client's body: {error}")),
        }
    }
}

impl Tries<'_> {
    /// Uses up a request that has a path and a `Host`. The trace learns of each try.
    ///
    /// # Errors
    /// What the last try failed with.
    pub async fn run(
        &self,
        request: &mut Request<RequestBody>,
        observer: &mut impl AttemptObserver,
    ) -> Result<Answer, SendError> {
        self.pool.address(request)?;
        self.pool.targets.known().await;
        let until_ms = (self.retry.within_ms > 0).then(|| clock::now_ms() + self.retry.within_ms);
        let (mut tried, mut left, mut fresh) = (Vec::new(), self.retries, false);
        loop {
            let load = self.pool.choose(self.choice, &tried).ok_or_else(SendError::no_member)?;
            let address = load.member().address;
            observer.on_attempt(address);
            let (result, next) = self.once(request, load, fresh, observer).await;
            if next == Next::Stop || self.is_late(until_ms) {
                return result;
            }
            // A session does not leave its member over a stale connection.
            fresh = next == Next::Stale && matches!(self.choice, Choice::Key(_));
            if !fresh {
                tried.push(address);
            }
            if next == Next::Elsewhere {
                // Who has got the request does not get it again, even if all others refuse.
                left = left.min(self.others(&tried));
            }
            let Some(fewer) = left.checked_sub(1) else { return result };
            left = fewer;
            observer.on_retry();
        }
    }

    fn is_late(&self, until_ms: Option<u64>) -> bool {
        until_ms.is_some_and(|until| clock::now_ms() >= until) || self.deadline.is_some_and(|end| Instant::now() >= end)
    }

    /// How many members there are besides these, as far as tries count.
    fn others(&self, tried: &[SocketAddr]) -> u8 {
        let members = self.pool.targets.load();
        members.iter().filter(|member| !tried.contains(&member.address)).take(u8::MAX.into()).count() as u8
    }

    /// One try, on a new connection if `fresh`. If another may follow, the request is still there.
    async fn once(
        &self,
        request: &mut Request<RequestBody>,
        load: Load,
        fresh: bool,
        observer: &impl AttemptObserver,
    ) -> (Result<Answer, SendError>, Next) {
        let (member, terms) = (load.member(), self.pool.terms(self.head_bytes));
        let websocket = request.headers().contains_key(UPGRADE);
        let kept = if fresh || websocket { None } else { member.connections().reuse(terms).await };
        let (mut sender, reused) = match kept {
            Some(sender) => (sender, true),
            None => {
                let connect_ms = self.limits.connect_within(self.deadline);
                // Boxed: handshakes are large, and few requests need one.
                match Box::pin(self.pool.connect(member, terms, connect_ms, websocket)).await {
                    Ok(sender) => (sender, false),
                    Err(error) => return self.unconnected(error, &load, observer),
                }
            }
        };
        let idempotent = request.method().is_idempotent();
        let held = self.retries > 0 && (idempotent || self.retry.non_idempotent) && request.body().whole().is_some();
        let sent = {
            let sending = pin!(sender.send(if held { copy_of(request) } else { std::mem::take(request) }));
            self.limits.wait(sending, self.progress, self.deadline).await
        };
        let (error, next) = match sent {
            Ok(Ok(response)) => {
                member.worked();
                let next = Next::Elsewhere.provided(held && self.retry.on_status.contains(&response.status().as_u16()));
                return (Ok(Answer { response, lease: Lease { load, terms, sender } }), next);
            }
            Ok(Err(mut error)) => {
                let next = match error.take_message() {
                    Some(unsent) => {
                        *request = unsent;
                        if reused { Next::Stale } else { Next::Anywhere.provided(self.retry.on_error) }
                    }
                    None if reused && held && idempotent && !error.error().is_parse() => Next::Stale,
                    None => Next::Elsewhere.provided(held && self.retry.on_error),
                };
                (self.broken(error.into_error(), member.address), next)
            }
            Err(stage) => (late(stage, member.address), Next::Elsewhere.provided(held && self.retry.on_timeout)),
        };
        (Err(error), next)
    }

    fn unconnected(
        &self,
        error: ConnectError,
        load: &Load,
        observer: &impl AttemptObserver,
    ) -> (Result<Answer, SendError>, Next) {
        observer.on_connect_error();
        tracing::debug!(%error, load = load.member().load(), "a member cannot be reached");
        let next = match error {
            ConnectError::Late { .. } => Next::Anywhere.provided(self.retry.on_error || self.retry.on_timeout),
            ConnectError::Refused { .. } => Next::Anywhere.provided(self.retry.on_error),
            ConnectError::Tls { .. } => Next::Elsewhere.provided(self.retry.on_error),
        };
        (Err(error.into()), next)
    }

    /// A try also breaks when the client's body does.
    fn broken(&self, error: hyper::Error, address: SocketAddr) -> SendError {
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

fn late(stage: Stage, address: SocketAddr) -> SendError {
    match stage {
        Stage::Receiving | Stage::Broken => BodyError::Late.into(),
        Stage::TooLarge => BodyError::TooLarge.into(),
        Stage::Sending => SendError::new(StatusCode::GATEWAY_TIMEOUT, format!("{address} stopped taking the body")),
        Stage::Done => SendError::new(StatusCode::GATEWAY_TIMEOUT, format!("no answer from {address} in time")),
    }
}

/// Of a request whose body is held.
fn copy_of(request: &Request<RequestBody>) -> Request<RequestBody> {
    let mut copy = Request::new(request.body().whole().cloned().unwrap_or_default().into());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}
