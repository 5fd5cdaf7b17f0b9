//! The status API as seen from outside: questions go to whichever controller leads at a target, also after a change.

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

/// How long one step may take, and how long a restart or a change of leader is waited for.
const LIMIT: Duration = Duration::from_secs(10);
/// How long a question may take with its whole answer, which may be large and come from afar.
const QUESTION_LIMIT: Duration = Duration::from_secs(60);

/// Why there is no answer, by what asking again could bring.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// It is not there, unless somebody starts or makes it.
    #[error("{0}")]
    Absent(String),
    /// A restart, a change of leader, a lost connection: it may be over in a moment.
    #[error("{0}")]
    Passing(String),
    /// The API server does not let this user.
    #[error("{0}")]
    Forbidden(String),
    /// Asking again is of no use.
    #[error("{0}")]
    Lasting(String),
}

/// One step, within 10 s.
///
/// # Errors
/// Those of the step, or that `who` is silent.
pub async fn within<T>(who: &str, step: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
    tokio::time::timeout(LIMIT, step).await.unwrap_or_else(|_| Err(silent(who, LIMIT)))
}

fn silent(who: &str, limit: Duration) -> ClientError {
    ClientError::Passing(format!("{who} did not answer within {} s", limit.as_secs()))
}

/// The controller that leads at a target.
pub struct Controller {
    target: Target,
    /// Kept between questions: each forwarded port is a line in the audit log.
    connection: Option<Connection>,
    /// The pod that was last connected to, and empty outside of a cluster.
    pod: Option<String>,
    is_announced: bool,
}

impl Controller {
    /// Connects when there is a question.
    pub fn at(target: Target) -> Controller {
        Controller { target, connection: None, pod: None, is_announced: false }
    }

    /// Also says on stderr who answers, and again when that changes.
    pub fn announced(target: Target) -> Controller {
        Controller { is_announced: true, ..Controller::at(target) }
    }

    /// Who answers, for people.
    pub fn source(&self) -> String {
        match self.pod.as_deref() {
            None | Some("") => clean(&self.target.to_string()),
            Some(pod) => clean(&format!("{}, leader {pod}", self.target)),
        }
    }

    /// How long to pause before asking again.
    pub fn pause(&self) -> Duration {
        Duration::from_millis(if matches!(self.target, Target::Cluster(_)) { 500 } else { 50 })
    }

    /// Taken out while it is used, so that one whose question was given up is never used again.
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

    /// One request, once. A follower's answer is none.
    ///
    /// # Errors
    /// When no leader answers.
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

    /// Asks until what is passing has passed, for 10 s at most.
    ///
    /// # Errors
    /// The last one.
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

    /// `GET`, once.
    ///
    /// # Errors
    /// As [`Controller::send`]; also when the answer says no.
    pub async fn get(&mut self, path: &str) -> Result<Answer, ClientError> {
        self.send(Method::GET, path, Vec::new()).await?.success()
    }

    /// The leader's overview, once.
    ///
    /// # Errors
    /// As [`Controller::get`]; also when a follower answers, which hears no agents.
    pub async fn overview(&mut self) -> Result<Overview, ClientError> {
        let overview: Overview = self.get("/v1/overview").await?.read()?;
        if overview.leading {
            return Ok(overview);
        }
        self.connection = None;
        let leader = overview.leader.map(|leader| format!("; the one at {leader} does")).unwrap_or_default();
        Err(ClientError::Passing(format!("the controller that answered does not lead{leader}")))
    }

    /// `POST /v1/wait`, once, to be answered at `end` at the latest. Under `up` each of its agents is waited for.
    ///
    /// # Errors
    /// As [`Controller::send`]; also when the answer is none of those that are defined.
    pub async fn wait(&mut self, mut request: WaitRequest, end: Instant) -> Result<WaitAnswer, ClientError> {
        // First, since it takes of the time.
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
