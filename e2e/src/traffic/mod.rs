//! The traffic generator sends requests at a constant rate, without retries, and records every failure. It slows down
//! while the machine is overloaded.

mod client;
pub mod controller;
pub mod crashes;
pub mod fixture;
mod report;
mod websocket;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use http::{HeaderMap, Method, StatusCode};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::sign::CertifiedKey;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

pub use client::AllowedCertificates;
use client::Sender;
pub use report::{ClosedConnection, ConnectionUse, FailedRequest, FailureKind, Report};

/// The limit on requests in flight while the machine has more than two runnable tasks per CPU. At a rate that it cannot
/// serve, the queue would grow until requests time out. A stalled proxy still fails these requests.
const IN_FLIGHT_WHEN_BUSY: usize = 16;

/// The application protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2, only with TLS.
    Http2,
    /// One message over a new WebSocket.
    WebSocket,
}

/// The outcome with which a request succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// A response from one of the target's Services, or the echo over a WebSocket.
    Backend,
    /// A response with this status, such as a denial or a redirect.
    Status(StatusCode),
    /// A connection that is accepted and then closed without a response, as for a missing client certificate.
    Closed,
}

/// A request and its expected outcome.
#[derive(Clone, Debug)]
pub struct Target {
    /// The application protocol.
    pub protocol: Protocol,
    /// The method. A `POST` has a body.
    pub method: Method,
    /// The server's address, by default 127.0.0.1.
    pub address: IpAddr,
    /// The server's port.
    pub port: u16,
    /// The `Host` header and the SNI name.
    pub host: String,
    /// The path.
    pub path: String,
    /// The allowed server certificates, or `None` for plain HTTP.
    pub tls: Option<AllowedCertificates>,
    /// The `namespace/name` of each Service that may respond.
    pub services: Vec<String>,
    /// Further request headers.
    pub headers: HeaderMap,
    /// The certificate that the client presents if the server asks for one.
    pub client_certificate: Option<Arc<CertifiedKey>>,
    /// The outcome with which the request succeeds.
    pub expected: Expected,
    /// Headers that the response must have, unless it upgrades the connection.
    pub response_headers: HeaderMap,
}

impl Target {
    /// Returns a target for `/` over HTTP.
    pub fn http(port: u16, host: &str, services: &[&str]) -> Target {
        Target {
            protocol: Protocol::Http1,
            method: Method::GET,
            address: Ipv4Addr::LOCALHOST.into(),
            port,
            host: host.to_owned(),
            path: "/".to_owned(),
            tls: None,
            services: services.iter().map(|service| (*service).to_owned()).collect(),
            headers: HeaderMap::new(),
            client_certificate: None,
            expected: Expected::Backend,
            response_headers: HeaderMap::new(),
        }
    }

    /// Returns a target for `/` over HTTPS.
    pub fn https(port: u16, host: &str, services: &[&str], trusted: &AllowedCertificates) -> Target {
        Target { tls: Some(trusted.clone()), ..Target::http(port, host, services) }
    }

    /// Sends this request once, on a new connection.
    pub async fn send(&self, timeout: Duration) -> Result<(), FailureKind> {
        let exchange = async {
            let (mut sender, driver) = client::open(self, &client::tls()).await?;
            tokio::spawn(driver);
            sender.request(self).await
        };
        let result = tokio::time::timeout(timeout, exchange).await;
        self.accept_expected_close(result.unwrap_or(Err(FailureKind::Timeout)))
    }

    /// With TLS 1.3, a client learns of a rejected handshake only when it sends or reads, so the failure varies.
    fn accept_expected_close(&self, result: Result<(), FailureKind>) -> Result<(), FailureKind> {
        let was_closed = matches!(result, Err(FailureKind::Reset(_) | FailureKind::Tls(_) | FailureKind::Unsent));
        if was_closed && self.expected == Expected::Closed {
            return Ok(());
        }
        result
    }
}

/// The targets and rate of the traffic.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The targets, used in round-robin order.
    pub targets: Vec<Target>,
    /// The total open-loop request rate. Requests alternate between keep-alive and new connections.
    pub per_second: u32,
    /// The keep-alive connections per target. With 0, every request opens a new connection.
    pub kept: usize,
    /// The request timeout.
    pub limit: Duration,
    /// No request starts while this many are in flight.
    pub max_in_flight: usize,
}

impl Plan {
    /// Returns a plan whose rate suits two cores. Only the nightly tier has optimized binaries.
    pub fn of(targets: Vec<Target>) -> Plan {
        Plan {
            targets,
            per_second: testkit::scaled(100, 200),
            kept: 4,
            limit: Duration::from_secs(5),
            max_in_flight: usize::MAX,
        }
    }

    /// An upgraded connection cannot be reused.
    fn kept(&self, target: &Target) -> usize {
        if target.protocol == Protocol::WebSocket { 0 } else { self.kept }
    }
}

#[derive(Debug)]
struct Run {
    plan: Plan,
    tls: Arc<ClientConfig>,
    began: Instant,
    phase: Mutex<Arc<str>>,
    report: Mutex<Report>,
    /// The idle keep-alive connections of each target.
    idle: Vec<Mutex<Vec<Sender>>>,
    /// Set at shutdown, after which closed connections are not recorded.
    over: AtomicBool,
}

/// A running traffic generator, stopped on drop.
#[derive(Debug)]
pub struct Traffic {
    run: Arc<Run>,
    stop: tokio::sync::watch::Sender<bool>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Traffic {
    /// Starts the generator on its own thread.
    pub fn start(plan: Plan) -> Result<Traffic> {
        let idle = plan.targets.iter().map(|_| Mutex::default()).collect();
        let run = Arc::new(Run {
            plan,
            tls: client::tls(),
            began: Instant::now(),
            phase: Mutex::new("nothing".into()),
            report: Mutex::default(),
            idle,
            over: AtomicBool::new(false),
        });
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let shared = Arc::clone(&run);
        let thread = std::thread::Builder::new()
            .name("traffic".to_owned())
            .spawn(move || runtime.block_on(shared.drive(stopped)))
            .context("the thread of the traffic")?;
        Ok(Traffic { run, stop, thread: Some(thread) })
    }

    /// Sets the label that is recorded with subsequent failures.
    pub fn set_phase(&self, what: &str) {
        *self.run.phase.lock() = what.into();
    }

    /// Returns the start time, to which the report's times are relative.
    pub fn began(&self) -> Instant {
        self.run.began
    }

    /// Returns the number of successful responses.
    pub fn responses(&self) -> usize {
        self.run.report.lock().responses()
    }

    fn completed(&self) -> usize {
        self.run.report.lock().requests()
    }

    /// Waits until `more` further requests have succeeded or failed.
    pub fn wait_completed(&self, more: u32) -> Result<()> {
        let wanted = self.completed() + more as usize;
        let limit = 20 * self.run.plan.limit + Duration::from_secs(1) * more / self.run.plan.per_second;
        testkit::until(limit, "requests complete", || {
            ensure!(!self.thread.as_ref().is_some_and(JoinHandle::is_finished), "the traffic failed to start");
            Ok(self.completed() >= wanted)
        })
    }

    /// Stops sending, waits for requests in flight and returns the report.
    pub fn stop(mut self) -> Result<Report> {
        self.end()?;
        Ok(std::mem::take(&mut *self.run.report.lock()))
    }

    fn end(&mut self) -> Result<()> {
        let _ = self.stop.send(true);
        match self.thread.take() {
            Some(thread) => thread.join().map_err(|_| anyhow!("the traffic panicked"))?,
            None => Ok(()),
        }
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

impl Run {
    async fn drive(self: Arc<Run>, mut stopped: tokio::sync::watch::Receiver<bool>) -> Result<()> {
        for (number, target) in self.plan.targets.iter().enumerate() {
            for _ in 0..self.plan.kept(target) {
                let open = self.open(target, true).await.map_err(|kind| anyhow!("{}: {kind:?}", target.host))?;
                self.idle[number].lock().push(open);
            }
        }
        let mut tick = tokio::time::interval(Duration::from_secs(1) / self.plan.per_second.max(1));
        // Catch up on missed ticks to maintain the rate.
        tick.set_missed_tick_behavior(MissedTickBehavior::Burst);
        let mut in_flight = JoinSet::new();
        let mut number = 0;
        loop {
            tokio::select! {
                biased;
                _ = stopped.changed() => break,
                _ = tick.tick() => {}
            }
            while in_flight.try_join_next().is_some() {}
            let is_starved = in_flight.len() >= IN_FLIGHT_WHEN_BUSY && testkit::overload() > 2.0;
            if is_starved || in_flight.len() >= self.plan.max_in_flight {
                continue;
            }
            let (round, which) = (number / self.plan.targets.len(), number % self.plan.targets.len());
            let keeps = self.plan.kept(&self.plan.targets[which]) > 0;
            let connection_use =
                if keeps && round.is_multiple_of(2) { ConnectionUse::KeepAlive } else { ConnectionUse::New };
            in_flight.spawn(Arc::clone(&self).send_one(which, connection_use));
            number += 1;
        }
        while in_flight.join_next().await.is_some() {}
        self.over.store(true, Ordering::SeqCst);
        self.idle.iter().for_each(|idle| idle.lock().clear());
        Ok(())
    }

    async fn send_one(self: Arc<Run>, number: usize, connection_use: ConnectionUse) {
        let target = &self.plan.targets[number];
        let (began, phase) = (self.began.elapsed(), self.phase.lock().clone());
        let result = tokio::time::timeout(self.plan.limit, self.exchange(number, connection_use)).await;
        let ended = self.began.elapsed();
        let mut report = self.report.lock();
        match target.accept_expected_close(result.unwrap_or(Err(FailureKind::Timeout))) {
            Ok(()) => report.record_response(connection_use, target.tls.is_some(), ended.saturating_sub(began)),
            Err(kind) => {
                let after = self.phase.lock().clone();
                report.failed.push(FailedRequest {
                    began,
                    ended,
                    kind,
                    connection_use,
                    method: target.method.clone(),
                    address: target.address,
                    host: target.host.clone(),
                    path: target.path.clone(),
                    phase,
                    after,
                });
            }
        }
    }

    async fn exchange(self: &Arc<Run>, number: usize, connection_use: ConnectionUse) -> Result<(), FailureKind> {
        let target = &self.plan.targets[number];
        let idle = match connection_use {
            ConnectionUse::KeepAlive => self.idle(number),
            ConnectionUse::New => None,
        };
        let mut open = match idle {
            Some(open) => open,
            None => self.open(target, connection_use == ConnectionUse::KeepAlive).await?,
        };
        let mut result = open.request(target).await;
        if result == Err(FailureKind::Unsent) {
            open = self.open(target, connection_use == ConnectionUse::KeepAlive).await?;
            result = open.request(target).await;
        }
        result?;
        if connection_use == ConnectionUse::KeepAlive {
            self.idle[number].lock().push(open);
        }
        Ok(())
    }

    /// Takes an idle connection, discarding closed ones.
    fn idle(&self, number: usize) -> Option<Sender> {
        let mut idle = self.idle[number].lock();
        // The oldest first, so that each is used.
        while !idle.is_empty() {
            let open = idle.remove(0);
            if !open.is_closed() {
                return Some(open);
            }
        }
        None
    }

    async fn open(self: &Arc<Run>, target: &Target, kept: bool) -> Result<Sender, FailureKind> {
        let (open, driver) = client::open(target, &self.tls).await?;
        let (run, host) = (Arc::clone(self), target.host.clone());
        tokio::spawn(async move {
            // A request in flight reports the error itself.
            let _ended = driver.await;
            if kept && !run.over.load(Ordering::SeqCst) {
                let phase = run.phase.lock().clone();
                run.report.lock().closed.push(ClosedConnection { at: run.began.elapsed(), host, phase });
            }
        });
        Ok(open)
    }
}
