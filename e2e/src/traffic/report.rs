//! A report lists the traffic's latencies, failed requests and closed keep-alive connections.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Method;

/// The kind of connection that a request used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionUse {
    /// A reused connection.
    KeepAlive,
    /// A new connection.
    New,
}

/// How a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The connection was refused.
    Refused,
    /// The connection closed before the response was complete.
    Reset(String),
    /// The connection closed before the request was sent, so it can be retried.
    Unsent,
    /// The status was not the expected one.
    Status(u16),
    /// The response lacked the expected value of this header.
    WrongHeader(String),
    /// An unexpected Service responded.
    WrongBackend(String),
    /// The request timed out.
    Timeout,
    /// The handshake failed.
    Tls(String),
    /// The server certificate was not an allowed one.
    WrongCertificate,
}

/// A request that failed.
#[derive(Clone, Debug)]
pub struct FailedRequest {
    /// When the request started, relative to the start of the traffic.
    pub began: Duration,
    /// When it failed.
    pub ended: Duration,
    /// How it failed.
    pub kind: FailureKind,
    /// The kind of connection that a request used.
    pub connection_use: ConnectionUse,
    /// The request method.
    pub method: Method,
    /// The address that the client connected to.
    pub address: IpAddr,
    /// The target host.
    pub host: String,
    /// The target path.
    pub path: String,
    /// The test phase when it started.
    pub phase: Arc<str>,
    /// The test phase when it failed.
    pub after: Arc<str>,
}

impl FailedRequest {
    /// Returns whether the connection was closed during the handshake or the request.
    pub fn is_aborted(&self) -> bool {
        matches!(self.kind, FailureKind::Reset(_)) || matches!(&self.kind, FailureKind::Tls(why) if why.contains("cut"))
    }
}

/// A keep-alive connection that the server closed.
#[derive(Clone, Debug)]
pub struct ClosedConnection {
    /// The time since the start of the traffic.
    pub at: Duration,
    /// The target host.
    pub host: String,
    /// The test phase.
    pub phase: Arc<str>,
}

/// The results of a traffic run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Successful responses on keep-alive and on new connections.
    pub good: [usize; 2],
    /// Successful responses over TLS.
    pub over_tls: usize,
    /// Every request that failed.
    pub failed: Vec<FailedRequest>,
    /// Every keep-alive connection that was closed.
    pub closed: Vec<ClosedConnection>,
    /// The latencies of successful responses in microseconds.
    took: Vec<u32>,
}

impl Report {
    pub(super) fn record_response(&mut self, connection_use: ConnectionUse, tls: bool, took: Duration) {
        self.good[usize::from(connection_use == ConnectionUse::New)] += 1;
        self.over_tls += usize::from(tls);
        self.took.push(u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
    }

    /// Returns the number of successful responses.
    pub fn responses(&self) -> usize {
        self.good[0] + self.good[1]
    }

    /// Returns the number of requests, successful or not.
    pub fn requests(&self) -> usize {
        self.responses() + self.failed.len()
    }

    /// Returns a latency quantile (0 to 1), or zero if no request succeeded.
    pub fn percentile(&self, share: f64) -> Duration {
        let mut took = self.took.clone();
        took.sort_unstable();
        let place = (took.len() as f64 * share) as usize;
        let micros = took.get(place.min(took.len().saturating_sub(1))).copied().unwrap_or(0);
        Duration::from_micros(u64::from(micros))
    }

    /// Prints the report, and fails if a request failed or a keep-alive connection was closed.
    pub fn ensure_undisturbed(&self) -> anyhow::Result<()> {
        eprintln!("{self}");
        anyhow::ensure!(self.failed.is_empty(), "requests failed: {:#?}", self.failed);
        anyhow::ensure!(self.closed.is_empty(), "keep-alive connections were closed: {:#?}", self.closed);
        Ok(())
    }

    /// Returns the failed requests for which `explains` is false.
    pub fn unexplained(&self, explains: impl Fn(&FailedRequest) -> bool) -> Vec<&FailedRequest> {
        self.failed.iter().filter(|failed| !explains(failed)).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [kept, new] = self.good;
        write!(
            f,
            "{} succeeded ({kept} keep-alive, {new} new, {} TLS), {} failed, {} closed, p50 {:?}, p99 {:?}, max {:?}",
            self.responses(),
            self.over_tls,
            self.failed.len(),
            self.closed.len(),
            self.percentile(0.5),
            self.percentile(0.99),
            self.percentile(1.0),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_and_unexplained_failures() {
        let mut report = Report::default();
        assert_eq!(report.percentile(0.5), Duration::ZERO);
        for ms in 1..=100 {
            report.record_response(ConnectionUse::New, false, Duration::from_millis(ms));
        }
        assert_eq!(report.percentile(0.5), Duration::from_millis(51));
        assert_eq!(report.percentile(1.0), Duration::from_millis(100));
        let failed = |kind| FailedRequest {
            began: Duration::ZERO,
            ended: Duration::ZERO,
            kind,
            connection_use: ConnectionUse::KeepAlive,
            method: Method::GET,
            address: [127, 0, 0, 1].into(),
            host: String::new(),
            path: String::new(),
            phase: "a".into(),
            after: "b".into(),
        };
        report.failed = vec![failed(FailureKind::Reset(String::new())), failed(FailureKind::Status(503))];
        assert_eq!(report.unexplained(FailedRequest::is_aborted).len(), 1);
        assert!(report.to_string().starts_with("100 succeeded (0 keep-alive, 100 new, 0 TLS), 2"));
    }
}
