//! What traffic met: counts, every failed request, every kept connection that was closed.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Over which connection a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionUse {
    /// One that is kept.
    KeepAlive,
    /// One of its own.
    New,
}

/// How a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// Nobody listens.
    Refused,
    /// The connection ended before the whole answer.
    Reset(String),
    /// The connection ended before the request was on it. Clients take another one.
    Unsent,
    /// Another status than 200.
    Status(u16),
    /// An answer of somebody else.
    WrongBackend(String),
    /// No whole answer within the limit.
    Timeout,
    /// The handshake failed.
    Tls(String),
    /// A certificate that is not one of those which may be shown.
    WrongCertificate,
}

/// A request that failed.
#[derive(Clone, Debug)]
pub struct FailedRequest {
    /// When it was to be sent, since the traffic began.
    pub began: Duration,
    /// When it had failed.
    pub ended: Duration,
    /// How.
    pub kind: FailureKind,
    /// Over which connection.
    pub connection_use: ConnectionUse,
    /// The host that it was for.
    pub host: String,
    /// What the run was doing when it was to be sent.
    pub phase: Arc<str>,
    /// What the run was doing when it had failed.
    pub after: Arc<str>,
}

impl FailedRequest {
    /// Whether its connection was cut, as that of a request which a killed process was about to answer.
    pub fn is_aborted(&self) -> bool {
        matches!(self.kind, FailureKind::Reset(_)) || matches!(&self.kind, FailureKind::Tls(why) if why.contains("cut"))
    }
}

/// A kept connection that was closed from the other side.
#[derive(Clone, Debug)]
pub struct ClosedConnection {
    /// When, since the traffic began.
    pub at: Duration,
    /// The host of its requests.
    pub host: String,
    /// What the run was doing.
    pub phase: Arc<str>,
}

/// What happened to all requests of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Good answers over kept connections, and over new ones.
    pub good: [usize; 2],
    /// How many of all good answers came over TLS.
    pub over_tls: usize,
    /// Every request that failed.
    pub failed: Vec<FailedRequest>,
    /// Every kept connection that was closed.
    pub closed: Vec<ClosedConnection>,
    /// What good answers took, in microseconds.
    took: Vec<u32>,
}

impl Report {
    /// Notes a good answer.
    pub(super) fn answer(&mut self, connection_use: ConnectionUse, tls: bool, took: Duration) {
        self.good[usize::from(connection_use == ConnectionUse::New)] += 1;
        self.over_tls += usize::from(tls);
        self.took.push(u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
    }

    /// Good answers.
    pub fn responses(&self) -> usize {
        self.good[0] + self.good[1]
    }

    /// The time within which this share of the good answers came; zero when there are none.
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

    /// The failed requests that `explains` does not explain.
    pub fn unexplained(&self, explains: impl Fn(&FailedRequest) -> bool) -> Vec<&FailedRequest> {
        self.failed.iter().filter(|failed| !explains(failed)).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [kept, new] = self.good;
        write!(
            f,
            "{} answered ({kept} over kept connections, {new} over new ones, {} with TLS), {} failed, {} kept connections \
             closed, p50 {:?}, p99 {:?}, all within {:?}",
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
            report.answer(ConnectionUse::New, false, Duration::from_millis(ms));
        }
        assert_eq!(report.percentile(0.5), Duration::from_millis(51));
        assert_eq!(report.percentile(1.0), Duration::from_millis(100));
        let failed = |kind| FailedRequest {
            began: Duration::ZERO,
            ended: Duration::ZERO,
            kind,
            connection_use: ConnectionUse::KeepAlive,
            host: String::new(),
            phase: "a".into(),
            after: "b".into(),
        };
        report.failed = vec![failed(FailureKind::Reset(String::new())), failed(FailureKind::Status(503))];
        assert_eq!(report.unexplained(FailedRequest::is_aborted).len(), 1);
        assert!(
            report.to_string().starts_with("100 answered (0 over kept connections, 100 over new ones, 0 with TLS), 2")
        );
    }
}
