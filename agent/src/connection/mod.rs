//! Maintains a stream to the leading controller: enrolls, connects, renews the certificate and reconnects.

mod attempts;
pub mod backoff;
pub mod bootstrap;
pub mod candidates;
pub mod replicas;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use push::agent_session::Close;
use push::grpc::client::{self, ClientError, Credentials, Link};
use rand::RngExt;
use rand::rngs::StdRng;
use rustls_pki_types::CertificateDer;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};
use zeroize::Zeroizing;

use crate::status::Status;
use attempts::Attempts;
use bootstrap::{Addresses, Bootstrap, BootstrapError, Bootstrapped};
use candidates::{Attempt, Candidates, Outcome};

/// Polling interval while there is no controller address.
const NO_CANDIDATES_RETRY: Duration = Duration::from_millis(100);
/// Delay after a failed certificate renewal.
const RENEW_RETRY: Duration = Duration::from_secs(30);
/// Timeout for a renewal while a stream is open.
const RENEW: Duration = Duration::from_secs(10);
/// How long other attempts are kept after a stream has opened, because that replica may point to one of them.
const REDIRECT_WAIT: Duration = Duration::from_secs(8);
/// After this many rejections of its certificate, the agent enrolls again. One can also be a replica that exits.
const REJECTIONS_BEFORE_REENROLL: u32 = 3;

/// An open stream for the driver. It replaces the previous stream.
#[derive(Debug)]
pub struct Opened {
    /// The push listener.
    pub link: Link,
    /// Timeout for the first response to Hello.
    pub response_ms: u64,
    /// Reports how the stream ended.
    pub ended: oneshot::Sender<Ended>,
    /// Reports whether the controller cannot access the Lease.
    pub unsure: watch::Sender<bool>,
}

/// How a stream ended.
#[derive(Debug)]
pub struct Ended {
    /// Whether the controller sent Welcome.
    pub served: bool,
    /// Whether the controller sent any message.
    pub responded: bool,
    /// Why the session closed the stream, or `None` if the connection dropped.
    pub close: Option<Close>,
}

impl Ended {
    fn outcome(&self) -> Outcome {
        match &self.close {
            Some(Close::RetryAfter { ms }) => Outcome::RetryAfter { ms: *ms },
            Some(Close::NotLeader { leader_address, retry_ms }) => {
                Outcome::NotLeader { leader_address: leader_address.clone(), retry_ms: *retry_ms }
            }
            Some(Close::Superseded) => Outcome::Superseded,
            Some(Close::Silent) => Outcome::Silent,
            None if self.responded => Outcome::Dropped,
            _ => Outcome::Failed,
        }
    }
}

struct Identity {
    credentials: Credentials,
    renew_at: Instant,
    not_after: Option<SystemTime>,
    /// Counted since the last Welcome, because a follower may accept a certificate that the leader rejects.
    rejections: u32,
}

impl Identity {
    fn is_suspect(&self) -> bool {
        let has_expired = self.not_after.is_some_and(|not_after| not_after <= SystemTime::now());
        has_expired || self.rejections >= REJECTIONS_BEFORE_REENROLL
    }
}

/// Obtains and renews the agent's certificate, which is kept only in memory.
struct Enrollment<B> {
    bootstrap: B,
    status: Arc<Status>,
    identity: Option<Identity>,
    /// The CA bundle from the last enrollment. It outlives the certificate because the CA file may predate a rotation.
    cached_bundle: Option<Vec<CertificateDer<'static>>>,
}

impl<B: Bootstrap> Enrollment<B> {
    /// Returns the certificate, renewing it if due. If renewal fails, falls back to the old one; to a suspect one
    /// only if enrollment was refused.
    async fn current(&mut self, address: &Addresses, limit: Duration) -> Result<Credentials, LinkError> {
        let due =
            self.identity.as_ref().is_none_or(|identity| identity.is_suspect() || identity.renew_at <= Instant::now());
        if due && let Err(e) = self.enroll(&address.enroll, limit).await {
            // A pod whose fleet has lost its class cannot enroll, but must still learn that its routes are gone.
            let is_refused = matches!(e, LinkError::Client(ClientError::Refused(_)));
            match &mut self.identity {
                Some(identity) if !identity.is_suspect() || is_refused => {
                    tracing::warn!(error = %e, repeats = true, "failed to renew the certificate; retrying");
                    identity.renew_at = Instant::now() + RENEW_RETRY;
                }
                _ => return Err(e),
            }
        }
        self.identity
            .as_ref()
            .map(|i| i.credentials.clone())
            .ok_or(LinkError::Client(ClientError::Response("no certificate received")))
    }

    async fn enroll(&mut self, address: &str, limit: Duration) -> Result<(), LinkError> {
        let Bootstrapped { token, ca_bundle: configured } = self.bootstrap.credentials().await?;
        let enrolled =
            timeout(limit, enroll_with_fallback(address, self.cached_bundle.as_deref(), &configured, token)).await;
        let credentials =
            enrolled.map_err(|_| ClientError::Timeout { what: "enrollment", address: address.to_owned() })??;
        tracing::info!(renew_after_s = credentials.renew_after.as_secs(), "enrolled");
        self.status.certificate_expiration.set(expiration(&credentials));
        let renew_at = Instant::now() + credentials.renew_after;
        self.cached_bundle = Some(credentials.ca_bundle.clone());
        self.identity = Some(Identity { not_after: credentials.not_after(), credentials, renew_at, rejections: 0 });
        Ok(())
    }

    /// Renews the certificate in the background at any candidate. An open stream keeps its original certificate.
    async fn renew_forever(&mut self, candidates: &[Addresses]) -> std::convert::Infallible {
        loop {
            let renew_at = self.identity.as_ref().map_or_else(Instant::now, |identity| identity.renew_at);
            tokio::time::sleep_until(renew_at).await;
            let mut renewed = false;
            for candidate in candidates {
                match self.enroll(&candidate.enroll, RENEW).await {
                    Ok(()) => renewed = true,
                    Err(e) => tracing::warn!(error = %e, repeats = true, "failed to renew the certificate; retrying"),
                }
                if renewed {
                    break;
                }
            }
            if !renewed && let Some(identity) = &mut self.identity {
                identity.renew_at = Instant::now() + RENEW_RETRY;
            }
        }
    }

    /// Schedules an enrollment if a certificate may be the cause of a failed attempt. Timeouts and unreachable replicas
    /// never are, and a fleet that enrolls during a failover would flood the API server.
    fn attempt_failed(&mut self, error: &ClientError) {
        let Some(identity) = &mut self.identity else { return };
        match error {
            // The CA may have been replaced. Keep the certificate in case only this address is wrong.
            ClientError::Untrusted { .. } => identity.renew_at = Instant::now(),
            ClientError::Closed { .. } | ClientError::Refused(_) => {
                identity.rejections = identity.rejections.saturating_add(1);
            }
            _ => {}
        }
    }
}

/// Returns the certificate's expiration in Unix seconds, or 0 if it is unknown.
fn expiration(credentials: &Credentials) -> i64 {
    let since = credentials.not_after().and_then(|not_after| not_after.duration_since(SystemTime::UNIX_EPOCH).ok());
    since.and_then(|since| i64::try_from(since.as_secs()).ok()).unwrap_or_default()
}

/// Enrolls with the cached CA bundle, then falls back to the configured one. The fallback covers a CA that was replaced
/// without overlap, for example by restoring its Secret.
async fn enroll_with_fallback(
    address: &str,
    cached: Option<&[CertificateDer<'static>]>,
    configured: &[CertificateDer<'static>],
    token: Zeroizing<String>,
) -> Result<Credentials, ClientError> {
    if let Some(cached) = cached.filter(|cached| *cached != configured) {
        match client::enroll(address, cached, token.clone()).await {
            Err(ClientError::Untrusted { cause, .. }) => {
                tracing::warn!(
                    controller = address,
                    cause,
                    repeats = true,
                    "controller certificate not signed by the cached CA; retrying with the configured CA bundle"
                );
            }
            outcome => return outcome,
        }
    }
    client::enroll(address, configured, token).await
}

/// An error from enrolling or connecting.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl LinkError {
    fn outcome(&self) -> Outcome {
        match self {
            LinkError::Client(ClientError::Timeout { .. }) => Outcome::Silent,
            LinkError::Client(ClientError::NotLeader { leader_address, retry_ms, .. }) => {
                let leader_address = Some(leader_address.clone()).filter(|address| !address.is_empty());
                Outcome::NotLeader { leader_address, retry_ms: u64::from(*retry_ms) }
            }
            _ => Outcome::Failed,
        }
    }
}

/// The result of monitoring a stream.
enum Next {
    Ended(Ended),
    /// The leader is unsure, and a stream to another controller replica is open.
    Switched(Link, u64),
}

/// Finds the leader by trying the candidates in turn.
struct Connector<B> {
    enrollment: Enrollment<B>,
    candidates: Candidates,
    /// The last resolved addresses, used for renewals.
    named: Vec<Addresses>,
    rng: StdRng,
    began: Instant,
    attempts: Attempts,
}

/// Opens one stream after another and sends each to `opened`, until that channel closes.
pub async fn run<B: Bootstrap>(bootstrap: B, opened: mpsc::Sender<Opened>, status: Arc<Status>) {
    let mut connector = Connector {
        enrollment: Enrollment { bootstrap, status, identity: None, cached_bundle: None },
        candidates: Candidates::default(),
        named: Vec::new(),
        rng: rand::make_rng(),
        began: Instant::now(),
        attempts: Attempts::default(),
    };
    loop {
        let (mut link, mut response_ms) = tokio::select! {
            stream = connector.open() => stream,
            () = opened.closed() => return,
        };
        loop {
            let (ended, end) = oneshot::channel();
            let (unsure, is_unsure) = watch::channel(false);
            if opened.send(Opened { link, response_ms, ended, unsure }).await.is_err() {
                return;
            }
            match connector.monitor(end, is_unsure).await {
                Next::Ended(end) => {
                    connector.ended(&end);
                    break;
                }
                Next::Switched(other, ms) => (link, response_ms) = (other, ms),
            }
        }
    }
}

impl<B: Bootstrap> Connector<B> {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Opens a stream to any candidate other than an unsure leader. Also returns [`Opened::response_ms`].
    async fn open(&mut self) -> (Link, u64) {
        loop {
            let due = self.began + Duration::from_millis(self.candidates.due());
            let finished = match timeout_at(due, self.attempts.next_finished()).await {
                Ok(finished) => Some(finished),
                Err(_) => self.try_next_candidate().await,
            };
            let Some((attempt, result)) = finished else { continue };

            self.candidates.select(&attempt.address);
            match result {
                Ok(link) => return (link, attempt.response_ms),
                Err(error) => {
                    self.enrollment.attempt_failed(&error);
                    self.failed(&attempt, &error.into());
                }
            }
        }
    }

    /// Starts an attempt, and returns the first one that finishes in its time. That may be an earlier one.
    async fn try_next_candidate(&mut self) -> Option<(Attempt, Result<Link, ClientError>)> {
        self.named = self.enrollment.bootstrap.candidates(self.candidates.all_failed()).await;
        self.candidates.replace(self.named.clone(), self.rng.random());
        let Some(attempt) = self.candidates.next(self.now_ms()) else {
            tokio::time::sleep(NO_CANDIDATES_RETRY).await;
            return None;
        };

        let credentials = self.enrollment.current(&attempt.address, Duration::from_millis(attempt.enroll_ms)).await;
        let credentials = credentials.inspect_err(|error| self.failed(&attempt, error)).ok()?;
        let limit = Duration::from_millis(attempt.connect_ms);
        self.attempts.start(attempt.clone(), credentials);

        let finished = timeout(limit, self.attempts.next_finished()).await;
        if finished.is_err() {
            tracing::warn!(controller = attempt.address.push, repeats = true, "still connecting to the controller");
            self.candidates.not_opened(self.now_ms(), self.rng.random(), &Outcome::Slow);
        }
        finished.ok()
    }

    fn failed(&mut self, attempt: &Attempt, error: &LinkError) {
        let controller = &attempt.address.push;
        if let LinkError::Client(ClientError::NotLeader { leader_address: leader, .. }) = error {
            tracing::warn!(controller, leader, repeats = true, "redirected: controller is not the leader");
        } else {
            tracing::warn!(controller, %error, repeats = true, "failed to connect to the controller");
        }
        self.candidates.not_opened(self.now_ms(), self.rng.random(), &error.outcome());
    }

    /// Waits until the stream ends, or until its leader is unsure and another controller replica is reachable.
    async fn monitor(&mut self, mut end: oneshot::Receiver<Ended>, mut is_unsure: watch::Receiver<bool>) -> Next {
        let dropped = Ended { served: false, responded: false, close: None };
        let Some(here) = self.candidates.current().cloned() else { return Next::Ended(dropped) };
        let mut renew_at = vec![here.clone()];
        renew_at.extend(self.named.iter().filter(|other| **other != here).cloned());
        loop {
            let cancel_attempts = async {
                tokio::time::sleep(REDIRECT_WAIT).await;
                self.attempts.cancel_all();
            };
            let renew = async { tokio::join!(self.enrollment.renew_forever(&renew_at), cancel_attempts) };
            tokio::select! {
                end = &mut end => return Next::Ended(end.unwrap_or(dropped)),
                (never, ()) = renew => match never {},
                () = wait_for_unsure(&mut is_unsure, true) => {}
            }
            let now = self.now_ms();
            let rng = self.rng.random();
            let several = self.candidates.start_search(now, rng);
            tokio::select! {
                end = &mut end => {
                    // Attribute the outcome to the original candidate.
                    self.candidates.cancel_search(&here);
                    return Next::Ended(end.unwrap_or(dropped));
                }
                () = wait_for_unsure(&mut is_unsure, false) => self.candidates.cancel_search(&here),
                other = self.open(), if several => {
                    let (link, response_ms) = other;
                    return Next::Switched(link, response_ms);
                }
            }
        }
    }

    fn ended(&mut self, end: &Ended) {
        let now = self.now_ms();
        let rng = self.rng.random();
        self.candidates.ended(now, rng, end.served, &end.outcome());
        if end.served
            && let Some(identity) = &mut self.enrollment.identity
        {
            identity.rejections = 0;
        }
        let wait_ms = self.candidates.due().saturating_sub(now);
        let repeats = !end.served;
        match &end.close {
            Some(Close::NotLeader { leader_address, .. }) => {
                tracing::warn!(
                    wait_ms,
                    leader = leader_address,
                    repeats,
                    "closed the stream: controller is not the leader"
                );
            }
            Some(Close::RetryAfter { .. }) => {
                tracing::warn!(wait_ms, repeats, "closed the stream: controller requested a later retry")
            }
            Some(close) => tracing::warn!(wait_ms, why = ?close, repeats, "closed the stream"),
            None => tracing::warn!(wait_ms, repeats, "the stream to the controller dropped"),
        }
    }
}

/// Waits until the unsure flag equals `to`. Never completes if the stream has closed.
async fn wait_for_unsure(is_unsure: &mut watch::Receiver<bool>, to: bool) {
    if is_unsure.wait_for(|unsure| *unsure == to).await.is_err() {
        std::future::pending().await
    }
}
