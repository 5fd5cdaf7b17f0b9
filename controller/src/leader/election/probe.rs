//! Probes the holder of the Lease for [`Evidence`] that it has failed (ADR 0006).
//!
//! A follower polls `GET /identity` on the holder's metrics listener. A holder that has never responded yields no
//! evidence, because a NetworkPolicy or a firewall may be in the way.

use std::io;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::lease::Record;
use super::settings::Settings;
use super::types::Evidence;

/// The delay between probes, which bounds how long an exit goes unnoticed.
const INTERVAL_MS: u64 = 200;
const MAX_IDENTITY_BYTES: usize = 1_024;

/// Probes whichever other replica holds the Lease.
#[derive(Debug)]
pub struct Prober {
    settings: Settings,
    port: Option<u16>,
    /// The last observed holder.
    holder: Option<String>,
    probing: Option<(watch::Receiver<Option<Evidence>>, AbortOnDropHandle<()>)>,
}

impl Prober {
    /// Creates a prober for replicas that all have their metrics listener on `port`. Without one, there is never
    /// evidence.
    pub fn new(settings: Settings, port: Option<u16>) -> Prober {
        Prober { settings, port, holder: None, probing: None }
    }

    /// Starts over if the holder has changed.
    pub(super) fn follow(&mut self, record: Option<&Record>) {
        let Some(port) = self.port else { return };
        if self.holder.as_ref() == record.map(|record| &record.holder) {
            return;
        }
        let is_first = self.holder.is_none();
        self.holder = record.map(|record| record.holder.clone());
        self.probing = None;
        let is_other = |record: &&Record| !record.holder.is_empty() && record.holder != self.settings.identity;
        let Some(Record { holder, address, .. }) = record.filter(is_other).cloned() else { return };
        let (evidence, changes) = watch::channel(None);
        let task = if address != self.settings.address {
            tokio::spawn(probe(holder, (address, port), self.settings.silence_ms, evidence))
        } else if is_first {
            // This process has replaced the holder at its address. A later holder with that address must be alive:
            // replicas that all advertise the same one would otherwise depose each other forever.
            tokio::spawn(async move { report(&holder, Some(Evidence::Exited), &evidence) })
        } else {
            return;
        };
        self.probing = Some((changes, AbortOnDropHandle::new(task)));
    }

    /// Waits until the evidence against the current holder changes. Cancel safe.
    pub(super) async fn changed(&mut self) -> Option<Evidence> {
        if let Some((evidence, _)) = &mut self.probing
            && evidence.changed().await.is_ok()
        {
            return *evidence.borrow_and_update();
        }
        std::future::pending().await
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The holder responded.
    Alive,
    /// The connection was refused, or another process responded.
    Gone,
    /// The probe timed out or failed in any other way.
    Unknown,
}

/// Turns the outcomes of probes into evidence.
#[derive(Debug, Default)]
struct Detector {
    /// The time since the last response, or `None` before the first. It is counted in ticks rather than read from a
    /// clock, so that a follower does not blame the holder for its own stall.
    silent_ms: Option<u64>,
    gone: bool,
}

impl Detector {
    fn tick(&mut self) {
        self.silent_ms = self.silent_ms.map(|ms| ms + INTERVAL_MS);
    }

    fn record(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Alive => *self = Detector { silent_ms: Some(0), gone: false },
            Outcome::Gone => self.gone = true,
            Outcome::Unknown => {}
        }
    }

    fn evidence(&self, silence_ms: u64) -> Option<Evidence> {
        let is_silent = self.silent_ms? >= silence_ms;
        if self.gone { Some(Evidence::Exited) } else { is_silent.then_some(Evidence::Silent) }
    }
}

async fn probe(holder: String, target: (String, u16), silence_ms: u64, evidence: watch::Sender<Option<Evidence>>) {
    let holder = &holder;
    let target = &target;
    let period = Duration::from_millis(INTERVAL_MS);
    let outcomes = futures_util::stream::unfold((None, Duration::ZERO), |(mut connection, delay)| async move {
        sleep(delay).await;
        let outcome = match timeout(Duration::from_millis(silence_ms), identity(&mut connection, target)).await {
            Ok(Ok(identity)) if identity == holder.as_bytes() => Outcome::Alive,
            Ok(Ok(_)) => Outcome::Gone,
            Ok(Err(error)) if is_refused(&error) => Outcome::Gone,
            Ok(Err(_)) | Err(_) => Outcome::Unknown,
        };
        Some((outcome, (connection, period)))
    });
    let mut outcomes = std::pin::pin!(outcomes);
    let mut ticks = interval(period);
    let mut detector = Detector::default();
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => detector.tick(),
            Some(outcome) = outcomes.next() => {
                if outcome == Outcome::Alive && detector.silent_ms.is_none() {
                    tracing::info!(holder, "the leader responds to probes");
                }
                detector.record(outcome);
            }
        }
        report(holder, detector.evidence(silence_ms), &evidence);
    }
}

fn report(holder: &str, new: Option<Evidence>, evidence: &watch::Sender<Option<Evidence>>) {
    if evidence.send_if_modified(|old| std::mem::replace(old, new) != new) {
        match new {
            Some(Evidence::Exited) => tracing::warn!(holder, "the leader has exited; acquiring its Lease"),
            Some(Evidence::Silent) => {
                tracing::warn!(holder, "the leader does not respond to probes; acquiring its Lease unless it renews")
            }
            None => tracing::info!(holder, "the leader responds to probes again"),
        }
    }
}

fn is_refused(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

type Connection = (SendRequest<Empty<Bytes>>, AbortOnDropHandle<hyper::Result<()>>);

/// Requests the identity of the process at `target`. A connection is kept for as long as it works, so a firewall rule
/// that rejects new connections is not mistaken for an exit.
async fn identity(kept: &mut Option<Connection>, (host, port): &(String, u16)) -> Result<Bytes> {
    if let Some(mut connection) = kept.take()
        && let Ok(identity) = request(&mut connection.0).await
    {
        *kept = Some(connection);
        return Ok(identity);
    }
    let stream = TcpStream::connect((host.trim_matches(['[', ']']), *port)).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let task = AbortOnDropHandle::new(tokio::spawn(connection));
    let identity = request(&mut sender).await?;
    *kept = Some((sender, task));
    Ok(identity)
}

async fn request(sender: &mut SendRequest<Empty<Bytes>>) -> Result<Bytes> {
    sender.ready().await?;
    let request = Request::get("/identity").header(header::HOST, "controller").body(Empty::new())?;
    let response = sender.send_request(request).await?;
    ensure!(response.status() == StatusCode::OK, "status {}", response.status());
    let body = Limited::new(response.into_body(), MAX_IDENTITY_BYTES).collect().await;
    Ok(body.map_err(|error| anyhow!(error))?.to_bytes())
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::Outcome::{Alive, Gone, Unknown};
    use super::*;

    /// Returns the evidence after these outcomes, each followed by a tick, with a timeout of three ticks.
    fn evidence_after(outcomes: &[Outcome]) -> Option<Evidence> {
        let mut detector = Detector::default();
        for outcome in outcomes {
            detector.record(*outcome);
            detector.tick();
        }
        detector.evidence(3 * INTERVAL_MS)
    }

    #[test]
    fn a_holder_that_never_responded_yields_no_evidence() {
        assert_eq!(evidence_after(&[Gone; 9]), None);
        assert_eq!(evidence_after(&[Unknown; 9]), None);
    }

    #[test]
    fn evidence_lasts_until_the_holder_responds_again() {
        assert_eq!(evidence_after(&[Alive, Unknown]), None);
        assert_eq!(evidence_after(&[Alive, Unknown, Unknown]), Some(Evidence::Silent));
        assert_eq!(evidence_after(&[Alive, Gone]), Some(Evidence::Exited));
        assert_eq!(evidence_after(&[Alive, Gone, Unknown, Unknown]), Some(Evidence::Exited));
        assert_eq!(evidence_after(&[Alive, Unknown, Unknown, Gone, Alive]), None);
    }

    fn prober(port: u16) -> Prober {
        Prober::new(Settings::new("own".to_owned(), "own.example".to_owned(), [15_000, 10_000, 2_000]), Some(port))
    }

    fn record(holder: &str, address: &str) -> Record {
        Record { holder: holder.to_owned(), address: address.to_owned(), ..Record::default() }
    }

    #[tokio::test]
    async fn only_the_first_holder_with_the_own_address_counts_as_replaced() {
        let mut prober = prober(1);
        prober.follow(Some(&record("predecessor", "own.example")));
        assert_eq!(prober.changed().await, Some(Evidence::Exited));
        prober.follow(Some(&record("misconfigured", "own.example")));
        tokio::task::yield_now().await;
        assert_eq!(prober.changed().now_or_never(), None);
    }

    #[tokio::test]
    async fn another_process_at_the_address_of_the_holder_is_evidence_of_its_exit() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut prober = prober(listener.local_addr().unwrap().port());
        prober.follow(Some(&record("holder", "127.0.0.1")));
        // Each process serves one request, and no connection is ever refused.
        for identity in ["holder", "restarted"] {
            let respond = async |_| Ok::<_, io::Error>(http::Response::new(identity.to_owned()));
            let stream = TokioIo::new(listener.accept().await.unwrap().0);
            let mut server = hyper::server::conn::http1::Builder::new();
            server.keep_alive(false).serve_connection(stream, hyper::service::service_fn(respond)).await.unwrap();
        }
        assert_eq!(prober.changed().await, Some(Evidence::Exited));
    }
}
