//! Maintains a stream to the leading controller: enrolls, connects, renews the certificate and reconnects.

pub mod backoff;
pub mod bootstrap;
pub mod candidates;
pub mod replicas;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use push::agent_session::Close;
use push::grpc::client::{self, ClientError, Credentials, Link};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustls_pki_types::CertificateDer;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use crate::status::Status;
use bootstrap::{Addresses, Bootstrap, BootstrapError, Bootstrapped};
use candidates::{Answer, Attempt, Candidates};

/// Polling interval while there is no controller address.
const NOBODY: Duration = Duration::from_millis(100);
/// Delay after a failed certificate renewal.
const RENEW_RETRY: Duration = Duration::from_secs(30);
/// Timeout for a renewal while a stream is open.
const RENEW: Duration = Duration::from_secs(10);
/// After this many consecutive failures per candidate, the agent discards its certificate and enrolls again.
const SUSPECT: usize = 3;

/// An open stream for the driver. It replaces the previous stream.
#[derive(Debug)]
pub struct Opened {
    /// The push listener.
    pub link: Link,
    /// Timeout for the first response to Hello.
    pub answer_ms: u64,
    /// Reports how the stream ended.
    pub ended: oneshot::Sender<Ended>,
    /// Reports whether the leader has failed to renew its Lease.
    pub unsure: watch::Sender<bool>,
}

/// How a stream ended.
#[derive(Debug)]
pub struct Ended {
    /// Whether the controller sent Welcome.
    pub served: bool,
    /// Whether the controller sent any message.
    pub answered: bool,
    /// Why the session closed the stream, or `None` if the connection dropped.
    pub close: Option<Close>,
}

impl Ended {
    fn answer(&self) -> Answer {
        match &self.close {
            Some(Close::RetryAfter { ms }) => Answer::RetryAfter { ms: *ms },
            Some(Close::NotLeader { leader_address, retry_ms }) => {
                Answer::NotLeader { leader_address: leader_address.clone(), retry_ms: *retry_ms }
            }
            Some(Close::Superseded) => Answer::Superseded,
            Some(Close::Silent) => Answer::Silent,
            None if self.answered => Answer::Lost,
            _ => Answer::Failed,
        }
    }
}

struct Identity {
    credentials: Credentials,
    renew_at: Instant,
}

/// Obtains and renews the agent's certificate, which is kept only in memory.
struct Enrollment<B> {
    bootstrap: B,
    status: Arc<Status>,
    identity: Option<Identity>,
    /// The CA bundle from the last enrollment. It outlives the certificate because the CA file may predate a rotation.
    trust: Option<Vec<CertificateDer<'static>>>,
}

impl<B: Bootstrap> Enrollment<B> {
    /// Returns the certificate, renewing it if due. Falls back to the old one if renewal fails.
    async fn current(&mut self, address: &Addresses, limit: Duration) -> Result<Credentials, LinkError> {
        let due = self.identity.as_ref().is_none_or(|identity| identity.renew_at <= Instant::now());
        if due && let Err(e) = self.enroll(&address.enroll, limit).await {
            match &mut self.identity {
                Some(identity) => {
                    tracing::warn!(error = %e, repeats = true, "cannot renew the certificate yet");
                    identity.renew_at = Instant::now() + RENEW_RETRY;
                }
                None => return Err(e),
            }
        }
        self.identity.as_ref().map(|i| i.credentials.clone()).ok_or(LinkError::Client(ClientError::Answer("none came")))
    }

    async fn enroll(&mut self, address: &str, limit: Duration) -> Result<(), LinkError> {
        let Bootstrapped { token, trust_bundle: given } = self.bootstrap.credentials().await?;
        let enrolled = timeout(limit, enroll_trusting(address, self.trust.as_deref(), &given, token)).await;
        let credentials =
            enrolled.map_err(|_| LinkError::TooSlow { what: "enrollment", address: address.to_owned() })??;
        tracing::info!(renew_after_s = credentials.renew_after.as_secs(), "enrolled");
        self.status.certificate_ends.set(end_of(&credentials));
        let renew_at = Instant::now() + credentials.renew_after;
        self.trust = Some(credentials.trust_bundle.clone());
        self.identity = Some(Identity { credentials, renew_at });
        Ok(())
    }

    /// Renews the certificate in the background at any candidate. An open stream keeps its original certificate.
    async fn keep_fresh(&mut self, candidates: &[Addresses]) -> std::convert::Infallible {
        loop {
            let renew_at = self.identity.as_ref().map_or_else(Instant::now, |identity| identity.renew_at);
            tokio::time::sleep_until(renew_at).await;
            let mut renewed = false;
            for candidate in candidates {
                match self.enroll(&candidate.enroll, RENEW).await {
                    Ok(()) => renewed = true,
                    Err(e) => tracing::warn!(error = %e, repeats = true, "cannot renew the certificate yet"),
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

    async fn open(&mut self, attempt: &Attempt) -> Result<Link, LinkError> {
        let (connect, answer) = (Duration::from_millis(attempt.connect_ms), Duration::from_millis(attempt.answer_ms));
        let credentials = self.current(&attempt.address, connect + answer).await?;
        let opened = timeout(connect, client::connect(&attempt.address.push, &credentials)).await;
        let opened =
            opened.map_err(|_| LinkError::TooSlow { what: "the stream", address: attempt.address.push.clone() })?;
        if let (Err(ClientError::Untrusted { .. }), Some(identity)) = (&opened, &mut self.identity) {
            // The CA may have been replaced, so enroll again at the next attempt. Keep the certificate in case only
            // this address is wrong.
            identity.renew_at = Instant::now();
        }
        Ok(opened?)
    }
}

/// Returns the certificate's expiration in Unix seconds, or 0 if it is unknown.
fn end_of(credentials: &Credentials) -> i64 {
    let since = credentials.not_after().and_then(|not_after| not_after.duration_since(SystemTime::UNIX_EPOCH).ok());
    since.and_then(|since| i64::try_from(since.as_secs()).ok()).unwrap_or_default()
}

/// Enrolls with the cached CA bundle, then falls back to the configured one. The fallback covers a CA that was replaced
/// without overlap, for example by restoring its Secret.
async fn enroll_trusting(
    address: &str,
    learnt: Option<&[CertificateDer<'static>]>,
    given: &[CertificateDer<'static>],
    token: Zeroizing<String>,
) -> Result<Credentials, ClientError> {
    if let Some(learnt) = learnt.filter(|learnt| *learnt != given) {
        match client::enroll(address, learnt, token.clone()).await {
            Err(ClientError::Untrusted { cause, .. }) => {
                tracing::warn!(
                    controller = address,
                    cause,
                    repeats = true,
                    "not of the authorities of the last enrollment; trying those given"
                );
            }
            answer => return answer,
        }
    }
    client::enroll(address, given, token).await
}

/// An error from enrolling or connecting.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("the controller at {address} took too long: {what}")]
    TooSlow { what: &'static str, address: String },
}

impl LinkError {
    fn answer(&self) -> Answer {
        if matches!(self, LinkError::TooSlow { .. }) { Answer::Silent } else { Answer::Failed }
    }
}

/// The result of monitoring a stream.
enum Next {
    Ended(Ended),
    /// The leader is unsure, and a stream to another controller replica is open.
    Elsewhere(Link, u64),
}

/// Finds the leader by trying the candidates in turn.
struct Seeker<B> {
    enrollment: Enrollment<B>,
    candidates: Candidates,
    /// The last resolved addresses, used for renewals.
    named: Vec<Addresses>,
    rng: StdRng,
    began: Instant,
    /// Failed connections since the last Welcome. A follower may accept a certificate that the leader rejects.
    failures: usize,
}

/// Opens one stream after another and sends each to `opened`, until that channel closes.
pub async fn keep<B: Bootstrap>(bootstrap: B, opened: mpsc::Sender<Opened>, status: Arc<Status>) {
    let mut seeker = Seeker {
        enrollment: Enrollment { bootstrap, status, identity: None, trust: None },
        candidates: Candidates::default(),
        named: Vec::new(),
        rng: StdRng::from_os_rng(),
        began: Instant::now(),
        failures: 0,
    };
    while !opened.is_closed() {
        let Some((mut link, mut answer_ms)) = seeker.attempt().await else { continue };
        loop {
            let (ended, end) = oneshot::channel();
            let (unsure, doubt) = watch::channel(false);
            if opened.send(Opened { link, answer_ms, ended, unsure }).await.is_err() {
                return;
            }
            match seeker.attend(end, doubt).await {
                Next::Ended(end) => {
                    seeker.ended(&end);
                    break;
                }
                Next::Elsewhere(other, ms) => (link, answer_ms) = (other, ms),
            }
        }
    }
}

impl<B: Bootstrap> Seeker<B> {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn sleep_until_due(&self) {
        tokio::time::sleep_until(self.began + Duration::from_millis(self.candidates.due())).await;
    }

    /// Waits until the next attempt is due and makes it.
    async fn attempt(&mut self) -> Option<(Link, u64)> {
        self.sleep_until_due().await;
        self.named = self.enrollment.bootstrap.candidates(self.candidates.all_failed()).await;
        self.candidates.replace(self.named.clone(), self.rng.random());
        let Some(attempt) = self.candidates.next(self.now_ms()) else {
            tokio::time::sleep(NOBODY).await;
            return None;
        };
        match self.open(&attempt).await {
            Ok(link) => Some((link, attempt.answer_ms)),
            Err(answer) => {
                let (now, rng) = (self.now_ms(), self.rng.random());
                self.candidates.ended(now, rng, false, &answer);
                None
            }
        }
    }

    /// Opens a stream, counting and logging a failure.
    async fn open(&mut self, attempt: &Attempt) -> Result<Link, Answer> {
        match self.enrollment.open(attempt).await {
            Ok(link) => Ok(link),
            Err(e) => {
                self.failures += 1;
                if self.failures.is_multiple_of(SUSPECT * self.candidates.len().max(1)) {
                    self.enrollment.identity = None;
                }
                tracing::warn!(controller = attempt.address.push, error = %e, repeats = true, "no stream");
                Err(e.answer())
            }
        }
    }

    /// Waits until the stream ends, or until its leader is unsure and another controller replica is reachable.
    async fn attend(&mut self, mut end: oneshot::Receiver<Ended>, mut doubt: watch::Receiver<bool>) -> Next {
        let lost = Ended { served: false, answered: false, close: None };
        let Some(here) = self.candidates.current().cloned() else { return Next::Ended(lost) };
        let mut renew_at = vec![here.clone()];
        renew_at.extend(self.named.iter().filter(|other| **other != here).cloned());
        loop {
            tokio::select! {
                end = &mut end => return Next::Ended(end.unwrap_or(lost)),
                never = self.enrollment.keep_fresh(&renew_at) => match never {},
                () = turns(&mut doubt, true) => {}
            }
            let (now, rng) = (self.now_ms(), self.rng.random());
            let several = self.candidates.turn_from_current(now, rng);
            tokio::select! {
                end = &mut end => {
                    // Attribute the outcome to the original candidate.
                    self.candidates.stay_with(&here);
                    return Next::Ended(end.unwrap_or(lost));
                }
                () = turns(&mut doubt, false) => self.candidates.stay_with(&here),
                other = self.other(), if several => {
                    let (link, answer_ms) = other;
                    return Next::Elsewhere(link, answer_ms);
                }
            }
        }
    }

    /// Opens a stream to any candidate other than the unsure leader.
    async fn other(&mut self) -> (Link, u64) {
        loop {
            self.sleep_until_due().await;
            let Some(attempt) = self.candidates.next(self.now_ms()) else { return std::future::pending().await };
            match self.open(&attempt).await {
                Ok(link) => return (link, attempt.answer_ms),
                Err(answer) => {
                    let (now, rng) = (self.now_ms(), self.rng.random());
                    self.candidates.ended_beside(now, rng, &answer);
                }
            }
        }
    }

    fn ended(&mut self, end: &Ended) {
        let (now, rng) = (self.now_ms(), self.rng.random());
        self.candidates.ended(now, rng, end.served, &end.answer());
        if end.served {
            self.failures = 0;
        }
        let wait_ms = self.candidates.due().saturating_sub(now);
        let repeats = !end.served;
        match &end.close {
            Some(Close::NotLeader { leader_address, .. }) => {
                tracing::warn!(
                    wait_ms,
                    leader = leader_address,
                    repeats,
                    "closed the stream: this controller does not lead"
                );
            }
            Some(Close::RetryAfter { .. }) => {
                tracing::warn!(wait_ms, repeats, "closed the stream: the controller asks to come again later")
            }
            Some(close) => tracing::warn!(wait_ms, why = ?close, repeats, "closed the stream"),
            None => tracing::warn!(wait_ms, repeats, "lost the stream"),
        }
    }
}

/// Waits until the unsure flag equals `to`. Never completes if the stream has closed.
async fn turns(doubt: &mut watch::Receiver<bool>, to: bool) {
    if doubt.wait_for(|unsure| *unsure == to).await.is_err() {
        std::future::pending().await
    }
}
