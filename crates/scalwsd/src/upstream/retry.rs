//! Decides when a failed upstream request is retried, and runs the attempts.
//!
//! A request that no member has processed is safe to retry. Any other is retried only if its body can be sent again and
//! its method is idempotent (or `nonIdempotent` is set). The route's [`Retry`] selects which failures qualify.
//! Retries that add load to a backend also need room in its retry budget.
//!
//! `Attempts::attempt` maps each outcome to a `Decision`. The tests are in `tests/it/retries.rs`.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use config::{BalancingSettings, Retry, UpstreamProtocol};
use http::header::UPGRADE;
use http::{Extensions, HeaderMap, Request, Response, StatusCode};
use hyper::body::Body;
use router::Reason;
use tokio::time::Instant;

use super::connections::ReuseLimits;
use super::health::Failure;
use super::member::{ConnectError, Load};
use super::observer::AttemptObserver;
use super::outliers::PendingAttempt;
use super::sender::{SendFailure, Sender, encode_head};
use super::sharing::{Client, Sharing};
use super::{ActiveConnection, Pool, SendError, Strategy, Timeouts};
use crate::budget::Charge;
use crate::clock;
use crate::protocol::body::{BodyError, Progress, ReceivedBody, RequestBody, Stage};
use crate::protocol::http1::Framing;
use crate::protocol::validate::normalize_framing;

/// The retries for subrequests and streams, which have no route setting.
pub(super) const DEFAULT_RETRIES: u8 = 2;

/// The longest backoff, as a multiple of the base interval.
const BACKOFF_FACTOR_MAX: u64 = 10;

/// The bytes of every body that are kept for an HTTP/2 member that may declare the request unprocessed.
const HTTP2_REPLAY_BYTES: u32 = 64 << 10;

/// The parameters for sending one request to a pool.
#[derive(Debug)]
pub struct Attempts<'a> {
    /// The pool.
    pub pool: &'a Pool,
    /// The request's part of the resource budget.
    pub charge: &'a Charge,
    /// The load balancing strategy.
    pub strategy: Strategy<'a>,
    /// The timeouts of each attempt.
    pub timeouts: &'a Timeouts,
    /// The deadline for all attempts.
    pub deadline: Option<Instant>,
    /// The conditions that allow a retry.
    pub retry: &'a Retry,
    /// The maximum number of retries.
    pub retries: u8,
    /// The route's settings for the members of the pool.
    pub balancing_settings: BalancingSettings,
    /// Raises the size limit of the response head.
    pub head_bytes: Option<u32>,
    /// How long a connection may be idle and still be reused.
    pub keep_alive_ms: u64,
    /// The progress of the request body, if there is one.
    pub progress: Option<&'a Progress>,
    /// `None` for a request of the proxy itself.
    pub client: Option<Client<'a>>,
}

/// A response from a member.
#[derive(Debug)]
pub struct UpstreamResponse {
    /// The response, with its body unread.
    pub response: Response<ReceivedBody>,
    /// The member and the connection.
    pub connection: ActiveConnection,
    /// The deadline for the response body.
    pub deadline: Option<Instant>,
}

impl UpstreamResponse {
    /// Makes the data that waits for the client count for `charge`, until the connection is released.
    pub(crate) fn charge_to(&mut self, charge: &Charge) {
        let body = self.response.body();
        body.charge_to(charge);
        if body.is_received() && self.response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return;
        }
        charge.set_responding();
        self.connection.sender.memory.charge_to(charge);
    }
}

/// Whether and where to retry after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Stop,
    /// Only on a member that has not been tried, unless `sameMember` is set.
    RetryOtherMember,
    /// The same, after the connection was lost, as when a pod dies.
    RetryLostRequest,
    /// The request was not processed or is idempotent, so even the same member is safe.
    RetryAnyMember,
    /// The member closed an idle connection as it was reused, and may be healthy (RFC 9112 section 9.3.1).
    RetryStaleConnection,
}

/// The connection for an attempt.
enum ConnectionChoice {
    IdleOrNew,
    New,
    /// The one on which the client has logged in.
    Pinned(Box<Sender>),
}

/// The circumstances of an attempt that determine whether its failure may be retried.
#[derive(Clone, Copy)]
struct Circumstances {
    /// The connection has served an earlier request.
    reused: bool,
    idempotent: bool,
    /// The route allows resending the request after a member has seen it, and its body can be sent again.
    replayable: bool,
}

impl Decision {
    fn only_if(self, allowed: bool) -> Decision {
        if allowed { self } else { Decision::Stop }
    }

    /// Returns whether the member may have worked on the request, so that a retry adds load.
    fn adds_load(self) -> bool {
        matches!(self, Decision::RetryOtherMember | Decision::RetryLostRequest)
    }
}

impl Attempts<'_> {
    /// Sends `request`, which must have a path and a `Host`, and retries as allowed. The request may be consumed.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    pub async fn run(
        &self,
        request: &mut Request<RequestBody>,
        observer: &mut impl AttemptObserver,
    ) -> Result<UpstreamResponse, SendError> {
        self.pool.adapt_to_protocol(request)?;
        self.pool.targets.resolved().await;
        if let bytes @ 1.. = self.replay_bytes(request) {
            request.body_mut().keep_for_replay(&self.pool.account, self.charge, bytes as usize);
        }

        let began_ms = clock::now_ms();
        let until_ms = if self.retry.within_ms == 0 { None } else { Some(began_ms + self.retry.within_ms) };
        let is_idempotent = request.method().is_idempotent();
        let mut tried = Vec::new();
        let mut left = self.retries;
        let mut fresh = false;
        let mut last_decision = None;
        let head = self.take_head(request);
        loop {
            if let Some(decision) = last_decision {
                if self.retry.backoff_ms > 0 && decision != Decision::RetryStaleConnection {
                    Box::pin(self.back_off(tried.len())).await?;
                }
                observer.on_retry();
            }

            let (load, choice) = self.select(&tried, fresh).ok_or_else(SendError::no_member)?;
            let address = load.member().address;
            self.check_restriction(address)?;
            observer.on_attempt(address);
            let (result, decision) = self.attempt(request, head.as_deref(), load, choice, observer).await;

            let is_success = result.as_ref().is_ok_and(|upstream| !upstream.response.status().is_server_error());
            if decision == Decision::Stop && is_success {
                self.pool.targets.retry_budget.record_success(began_ms);
            }
            if decision == Decision::Stop || self.is_timed_out(until_ms) {
                return result;
            }

            if decision == Decision::RetryStaleConnection {
                // This uses up no try, and so later attempts take new connections. With `sameMember`, the route promises
                // a number of attempts (`HTTPRouteRetry.attempts`), and the member may have seen this one.
                if !fresh && !self.retry.same_member {
                    left = left.saturating_add(1);
                }
                fresh = true;
            } else {
                tried.push(address);
            }

            if decision.adds_load() && !self.retry.same_member {
                left = self.limit_to_untried(left, &tried, is_idempotent);
            }
            if left == 0 || !request.body().rewind() {
                return result;
            }
            // Failed connects and stale connections are exempt, so that a scale-down loses no request.
            if decision.adds_load() && !self.take_from_budget(decision) {
                observer.on_retry_refused();
                return result;
            }

            let outcome = result.as_ref().map(|upstream| upstream.response.status());
            observer.on_failed_attempt(outcome, decision == Decision::RetryStaleConnection);
            left -= 1;
            last_decision = Some(decision);
        }
    }

    /// Fails if the pool is for the subrequests of a namespace that may not reach `address`.
    fn check_restriction(&self, address: SocketAddr) -> Result<(), SendError> {
        let Some(restriction) = &self.pool.restriction else { return Ok(()) };
        restriction.check(address).map_err(|why| SendError::new(Reason::UpstreamConnect, StatusCode::BAD_GATEWAY, why))
    }

    /// Reduces the retries that are `left`, so that no member receives the request twice, even if all others fail.
    fn limit_to_untried(&self, left: u8, tried: &[SocketAddr], is_idempotent: bool) -> u8 {
        if self.pool.active_fallback().is_none() {
            return left.min(self.untried_members(tried));
        }
        // The cluster IP stands for any number of members, including those that were tried.
        if is_idempotent { left } else { 0 }
    }

    /// Returns how many bytes of a streamed body are kept for another attempt.
    fn replay_bytes(&self, request: &Request<RequestBody>) -> u32 {
        let for_retries = if self.may_resend(request) { self.retry.replay_bytes } else { 0 };
        if self.pool.protocol == UpstreamProtocol::H2 { for_retries.max(HTTP2_REPLAY_BYTES) } else { for_retries }
    }

    /// Counts a retry if the retry budget allows it.
    fn take_from_budget(&self, decision: Decision) -> bool {
        let targets = &self.pool.targets;
        // After a timeout or an error response, waiting requests are a sign of overload instead.
        let mut waiting = 0;
        if decision == Decision::RetryLostRequest {
            waiting = targets.load().iter().map(|member| member.load()).sum();
        }
        targets.retry_budget.try_retry(clock::now_ms(), waiting as u32)
    }

    /// Encodes an HTTP/1 request without a body once for all attempts, and removes its headers, unless an attempt has to
    /// read them. They take several times the memory, and have left the CPU's cache by the time of the response.
    fn take_head(&self, request: &mut Request<RequestBody>) -> Option<Vec<u8>> {
        let is_empty = request.body().is_end_stream() && request.body().size_hint().exact() == Some(0);
        if self.pool.protocol != UpstreamProtocol::Http1 || !is_empty || Sharing::depends_on(request.headers()) {
            return None;
        }
        let head = encode_head(request, Framing::Length(0));
        *request.headers_mut() = HeaderMap::new();
        *request.extensions_mut() = Extensions::new();
        Some(head)
    }

    /// Selects the member and the connection for an attempt.
    fn select(&self, tried: &[SocketAddr], fresh: bool) -> Option<(Load, ConnectionChoice)> {
        let key = self.pool.connection_key(self.head_bytes);
        if let Some((load, sender)) = self.client.and_then(|client| client.take_pinned(self.pool, key)) {
            return Some((load, ConnectionChoice::Pinned(Box::new(sender))));
        }
        let load = self.pool.select(self.strategy, self.balancing_settings, tried)?;
        Some((load, if fresh { ConnectionChoice::New } else { ConnectionChoice::IdleOrNew }))
    }

    fn may_resend(&self, request: &Request<RequestBody>) -> bool {
        self.retries > 0 && (request.method().is_idempotent() || self.retry.non_idempotent)
    }

    /// Waits for a random time between the base interval and a limit that doubles with each failed attempt.
    async fn back_off(&self, failures: usize) -> Result<(), SendError> {
        let base = self.retry.backoff_ms;
        let factor = BACKOFF_FACTOR_MAX.min(1 << failures.min(8));
        let end = Instant::now() + Duration::from_millis(rand::random_range(base..=base.saturating_mul(factor)));
        let deadline = self.deadline.filter(|deadline| *deadline <= end);
        tokio::time::sleep_until(deadline.unwrap_or(end)).await;
        if deadline.is_some() {
            return Err(SendError::timed_out("timed out before the next retry"));
        }
        Ok(())
    }

    fn is_timed_out(&self, until_ms: Option<u64>) -> bool {
        until_ms.is_some_and(|until| clock::now_ms() >= until) || self.deadline.is_some_and(|end| Instant::now() >= end)
    }

    /// Saturates at 255.
    fn untried_members(&self, tried: &[SocketAddr]) -> u8 {
        let members = self.pool.targets.load();
        members.iter().filter(|member| !tried.contains(&member.address)).take(u8::MAX.into()).count() as u8
    }

    /// Makes one attempt. `request` stays intact if a retry is possible. `head` is from [`Attempts::take_head`].
    async fn attempt(
        &self,
        request: &mut Request<RequestBody>,
        head: Option<&[u8]>,
        mut load: Load,
        choice: ConnectionChoice,
        observer: &mut impl AttemptObserver,
    ) -> (Result<UpstreamResponse, SendError>, Decision) {
        let key = self.pool.connection_key(self.head_bytes);
        let stale_limits = self.pool.stale_reuse_limits();
        let deadline = self.timeouts.attempt_deadline(self.deadline);
        let upgrade = request.headers().contains_key(UPGRADE);
        let pending = PendingAttempt::begin(self.pool, load.member(), self.progress);
        let sharing = Sharing::after(request, self.client, matches!(choice, ConnectionChoice::Pinned(_)));
        let header = self.client.and_then(|client| client.proxy_header);

        // An upgrade takes over its connection, and a PROXY protocol header names one client, so both need a new one.
        let idle = match choice {
            ConnectionChoice::Pinned(sender) => Some(*sender),
            ConnectionChoice::IdleOrNew if !upgrade && header.is_none() => {
                let limits = stale_limits.unwrap_or(ReuseLimits::idle_for(self.keep_alive_ms));
                load.member().connections().reuse(key, limits).await
            }
            ConnectionChoice::IdleOrNew | ConnectionChoice::New => None,
        };
        let (mut sender, reused) = match idle {
            Some(sender) => (sender, true),
            None => {
                let connect_ms = self.timeouts.connect_within(deadline);
                // Boxed, because the handshake future is large and rarely needed.
                match Box::pin(self.pool.connect(&mut load, key, connect_ms, upgrade, header, self.charge)).await {
                    Ok(sender) => (sender, false),
                    Err(error) => {
                        pending.connect_failed(&error, observer);
                        return self.connect_failed(error, &load, observer);
                    }
                }
            }
        };
        sender.idle_ms = self.keep_alive_ms;

        let member = load.member();
        if (!reused || stale_limits.is_some()) && self.pool.is_cluster_ip(member) {
            observer.on_fallback(member.address);
        }
        let pending = pending.connected_to(load.member());

        let idempotent = request.method().is_idempotent();
        let may_resend = self.may_resend(request);
        // An HTTP/2 member may declare any request unprocessed (RFC 9113 section 8.7).
        let copy = if may_resend || key.http2 { request.body().try_clone() } else { None };
        let replayable = may_resend && copy.is_some();
        // Buffering or an earlier attempt has already taken the body to its last stage.
        if !request.body().is_end_stream()
            && let Some(progress) = self.progress
        {
            progress.enter(Stage::Sending);
        }

        let mut timer = sender.timer.take();
        let sent = {
            let sending = pin!(sender.send(request, head, copy, self.charge));
            self.timeouts.wait(sending, &mut timer, self.progress, deadline).await
        };
        sender.timer = timer;

        // The outcome counts for the member's health whether or not it is retried.
        match &sent {
            Ok(Ok(response)) => pending.responded(response, self.balancing_settings, observer),
            Ok(Err(failure)) if failure.is_unreachable => pending.failed(Some(Failure::Timeout), observer),
            // A healthy member may close an idle connection as it is reused.
            Ok(Err(_)) if reused => pending.failed(None, observer),
            Ok(Err(_)) => pending.failed(Some(Failure::Reset), observer),
            Err(_) => pending.failed(Some(Failure::Timeout), observer),
        }

        let (error, decision) = match sent {
            Ok(Ok(mut response)) => {
                member.record_success();
                if let Err(why) = normalize_framing(&mut response) {
                    let error = SendError::new(
                        Reason::UpstreamError,
                        StatusCode::BAD_GATEWAY,
                        format!("{}: {why}", member.address),
                    );
                    return (Err(error), Decision::Stop);
                }
                let decision = Decision::RetryOtherMember
                    .only_if(replayable && self.retry.on_status.contains(&response.status().as_u16()));
                let connection = ActiveConnection { load, key, sender, sharing };
                return (Ok(UpstreamResponse { response, connection, deadline }), decision);
            }
            Ok(Err(failure)) => {
                let decision = self.decide_after(&failure, Circumstances { reused, idempotent, replayable });
                if failure.is_unreachable && !failure.is_unprocessed {
                    (SendError::timed_out(format!("{}: {}", member.address, failure.error)), decision)
                } else {
                    (self.send_failed(failure.error, member.address), decision)
                }
            }
            Err(stage) => (
                timed_out(stage, member.address),
                Decision::RetryOtherMember.only_if(replayable && self.retry.on_timeout),
            ),
        };
        (Err(error), decision)
    }

    /// Decides whether to retry a request that had a connection but got no valid response head.
    fn decide_after(&self, failure: &SendFailure, circumstances: Circumstances) -> Decision {
        let Circumstances { reused, idempotent, replayable } = circumstances;
        let Retry { on_error, on_timeout, .. } = *self.retry;

        if failure.is_unprocessed {
            return if reused { Decision::RetryStaleConnection } else { Decision::RetryAnyMember.only_if(on_error) };
        }

        // From here on, the member may have acted on the request.
        if !replayable {
            return Decision::Stop;
        }
        if failure.is_unreachable {
            // A firewall may have forgotten a reused connection, in which case the member is healthy.
            let decision = if reused && idempotent { Decision::RetryAnyMember } else { Decision::RetryLostRequest };
            return decision.only_if(on_error || on_timeout);
        }
        if failure.is_malformed {
            return Decision::RetryOtherMember.only_if(on_error);
        }
        if reused && idempotent {
            return Decision::RetryStaleConnection;
        }
        Decision::RetryLostRequest.only_if(on_error)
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

        // kube-proxy refuses connections to a Service without endpoints.
        let is_empty = self.pool.is_cluster_ip(load.member()) && self.pool.targets.load().is_empty();
        (Err(if is_empty { SendError::no_member() } else { error.into() }), decision)
    }

    /// Attributes a send error to the client's body or to the member.
    fn send_failed(&self, error: BodyError, address: SocketAddr) -> SendError {
        match self.progress.map(|progress| progress.stage().0) {
            Some(Stage::TooLarge) => BodyError::TooLarge.into(),
            Some(Stage::Broken) => error.into(),
            _ => {
                // The cause may be a TLS 1.3 alert that rejects the client certificate after the handshake.
                let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}")).unwrap_or_default();
                SendError::new(Reason::UpstreamError, StatusCode::BAD_GATEWAY, format!("{address}: {error}{cause}"))
            }
        }
    }
}

fn timed_out(stage: Stage, address: SocketAddr) -> SendError {
    match stage {
        Stage::Receiving | Stage::Broken => BodyError::TimedOut.into(),
        Stage::TooLarge => BodyError::TooLarge.into(),
        Stage::Sending => SendError::timed_out(format!("timed out sending the request body to {address}")),
        Stage::Done => SendError::timed_out(format!("timed out waiting for a response from {address}")),
    }
}
