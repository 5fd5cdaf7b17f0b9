//! Implements a status API client that reconnects when the leader changes.

pub mod cluster;
mod connection;
mod local;
mod target;

use std::time::Duration;

use http::{Method, StatusCode};
use status::{Overview, WaitAnswer, WaitRequest};
use tokio::time::Instant;

pub use connection::{Answer, Connection};
pub use target::Target;

use crate::output::{clean, note};

/// The timeout of one step, and how long transient errors are retried.
const LIMIT: Duration = Duration::from_secs(10);
/// The timeout of a request to a cluster, including a possibly large response body.
const QUESTION_LIMIT: Duration = Duration::from_secs(60);

/// A failed request, classified by whether a retry can help.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// The process or object does not exist.
    #[error("{0}")]
    Absent(String),
    /// A restart, leader change or connection failure.
    #[error("{0}")]
    Passing(String),
    /// The API server denied access.
    #[error("{0}")]
    Forbidden(String),
    /// A retry cannot succeed.
    #[error("{0}")]
    Lasting(String),
}

/// Runs `step` with a 10 s timeout.
///
/// # Errors
/// Returns the error of `step`, or a transient error that names `who`.
pub async fn within<T>(who: &str, step: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
    tokio::time::timeout(LIMIT, step).await.unwrap_or_else(|_| Err(silent(who, LIMIT)))
}

fn silent(who: &str, limit: Duration) -> ClientError {
    ClientError::Passing(format!("{who} did not respond within {} s", limit.as_secs()))
}

/// A client for the leading controller replica of a [`Target`].
pub struct Controller {
    target: Target,
    /// Reused, because every port forward adds an audit log entry.
    connection: Option<Connection>,
    /// The pod last connected to; empty outside a cluster.
    pod: Option<String>,
    is_announced: bool,
}

impl Controller {
    /// Creates a client that connects on the first request.
    pub fn at(target: Target) -> Controller {
        Controller { target, connection: None, pod: None, is_announced: false }
    }

    /// Creates a client that also prints the target to stderr whenever the leader changes.
    pub fn announced(target: Target) -> Controller {
        Controller { is_announced: true, ..Controller::at(target) }
    }

    /// Returns the target and its leader, for display.
    pub fn source(&self) -> String {
        match self.pod.as_deref() {
            None | Some("") => clean(&self.target.to_string()),
            Some(pod) => clean(&format!("{}, leader {pod}", self.target)),
        }
    }

    /// Returns the delay between retries.
    pub fn pause(&self) -> Duration {
        Duration::from_millis(if matches!(self.target, Target::Cluster(_)) { 500 } else { 50 })
    }

    /// Takes or opens the connection. Moving it out ensures that it is not reused after a canceled request.
    pub(crate) async fn take_connection(&mut self) -> Result<Connection, ClientError> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let (connection, pod) = match &self.target {
            Target::Up(state) => (local::up(state).await?, String::new()),
            Target::Socket(socket) => (local::socket(socket).await?, String::new()),
            Target::Cluster(cluster) => {
                let pod = cluster.leader().await?;
                (cluster.forward(&pod).await?, pod)
            }
        };
        if self.pod.replace(pod) != self.pod && self.is_announced {
            note(&format!("# {}", self.source()));
        }
        Ok(connection)
    }

    /// Sends one request without retrying.
    ///
    /// # Errors
    /// Fails if the controller is unreachable, or returns 421 or 503.
    pub async fn send(&mut self, method: Method, path: &str, body: Vec<u8>) -> Result<Answer, ClientError> {
        let mut connection = self.take_connection().await?;
        let sent = connection.send(method, path, body);
        let answer = match (&self.target, &self.pod) {
            (Target::Cluster(cluster), Some(pod)) => tokio::select! {
                answer = sent => answer?,
                error = cluster.deposed(pod) => return Err(error),
            },
            _ => sent.await?,
        };
        if answer.is_passing() {
            return Err(answer.refusal());
        }
        self.connection = Some(connection);
        Ok(answer)
    }

    /// Retries transient errors for up to 10 s.
    ///
    /// # Errors
    /// Returns the last error.
    pub async fn patiently<T>(
        &mut self,
        question: impl AsyncFn(&mut Controller) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let end = Instant::now() + LIMIT;
        let limit = if matches!(self.target, Target::Cluster(_)) { QUESTION_LIMIT } else { LIMIT };
        loop {
            match tokio::time::timeout(limit, question(self)).await.map_err(|_| silent("the controller", limit))? {
                Err(ClientError::Passing(_)) if Instant::now() < end => tokio::time::sleep(self.pause()).await,
                answer => return answer,
            }
        }
    }

    /// Sends one `GET` request.
    ///
    /// # Errors
    /// Fails like [`Controller::send`], and on any status other than 2xx.
    pub async fn get(&mut self, path: &str) -> Result<Answer, ClientError> {
        self.send(Method::GET, path, Vec::new()).await?.success()
    }

    /// Returns the leader's overview.
    ///
    /// # Errors
    /// Fails like [`Controller::get`], and if the replica is a follower, which has no agent sessions.
    pub async fn overview(&mut self) -> Result<Overview, ClientError> {
        let overview: Overview = self.get("/v1/overview").await?.read()?;
        if overview.leading {
            return Ok(overview);
        }
        self.connection = None;
        let leader = overview.leader.map(|leader| format!("; the leader is {leader}")).unwrap_or_default();
        Err(ClientError::Passing(format!("this controller replica is not the leader{leader}")))
    }

    /// Sends `POST /v1/wait` with the deadline `end`. Under `up`, waits for all of its agents.
    ///
    /// # Errors
    /// Fails like [`Controller::send`], and on an unexpected status.
    pub async fn wait(&mut self, mut request: WaitRequest, end: Instant) -> Result<WaitAnswer, ClientError> {
        // Connect first, so that the remaining time is accurate.
        self.connection = Some(self.take_connection().await?);
        if let Target::Up(state) = &self.target {
            let up = local::up_file(state)?;
            request.replicas = request.replicas.max(up.replicas.into());
            request.agents = up.agents;
        }
        let left = end.saturating_duration_since(Instant::now());
        request.timeout_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let body = serde_json::to_vec(&request).map_err(|error| ClientError::Lasting(error.to_string()))?;
        let answer = self.send(Method::POST, "/v1/wait", body).await?;
        match answer.status {
            StatusCode::OK | StatusCode::REQUEST_TIMEOUT | StatusCode::CONFLICT => answer.read(),
            _ => Err(answer.refusal()),
        }
    }
}
