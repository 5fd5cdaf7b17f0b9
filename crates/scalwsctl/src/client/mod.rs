//! Implements a status API client that reconnects when the leader changes.

pub mod cluster;
mod connection;
mod forward_proxy;
mod kubeconfig;
mod local;
mod no_leader;
mod target;
mod tenant;
mod watch;

use std::time::Duration;

use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use status::{Overview, OwnerStatus, WaitRequest, WaitResponse};
use tokio::time::Instant;

pub use connection::{Connection, Response};
use no_leader::NoLeader;
pub use target::Target;
use tenant::TenantApi;
pub(crate) use watch::Watch;

use crate::output::{print_note, sanitize};

/// The timeout of one step, and how long transient errors are retried.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a request to a cluster, including a possibly large response body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for finding out why no leader responds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(5);

/// A failed request, classified by whether a retry can help.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// The process or object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A restart, leader change or connection failure.
    #[error("{0}")]
    Transient(String),
    /// The API server denied access.
    #[error("{0}")]
    Forbidden(String),
    /// A retry cannot succeed.
    #[error("{0}")]
    Permanent(String),
}

/// Runs `step` with a 10 s timeout.
///
/// # Errors
/// Returns the error of `step`, or a transient error that names `who`.
pub async fn with_timeout<T>(who: &str, step: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
    tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(|_| Err(timed_out(who, TIMEOUT)))
}

/// Adds the query that selects a namespace to a path.
pub(crate) fn in_namespace(path: &str, namespace: Option<&str>) -> String {
    match namespace {
        Some(namespace) => format!("{path}?namespace={}", cluster::escaped(namespace)),
        None => path.to_owned(),
    }
}

fn timed_out(who: &str, limit: Duration) -> ClientError {
    ClientError::Transient(format!("{who} did not respond within {} s", limit.as_secs()))
}

/// A client for the leading controller replica of a [`Target`].
pub struct Controller {
    target: Target,
    /// Reused, because every port forward adds an audit log entry.
    connection: Option<Channel>,
    /// The pod last connected to; empty outside a cluster.
    pod: Option<String>,
    is_announced: bool,
    /// The cause that was announced last.
    no_leader: Option<NoLeader>,
    /// The namespace whose tenant API to use if the user is no administrator.
    namespace: Option<String>,
    is_tenant: bool,
}

/// A way to send requests.
pub(crate) enum Channel {
    Admin(Connection),
    Tenant(TenantApi),
}

impl Controller {
    /// Creates a client that connects on the first request.
    pub fn at(target: Target) -> Controller {
        Controller {
            target,
            connection: None,
            pod: None,
            is_announced: false,
            no_leader: None,
            namespace: None,
            is_tenant: false,
        }
    }

    /// Creates a client that also prints to stderr whenever the leader changes or is missing.
    pub fn announced(target: Target) -> Controller {
        Controller { is_announced: true, ..Controller::at(target) }
    }

    /// Falls back to the tenant API of a namespace, by default that of the context, if the user is no administrator.
    pub fn or_tenant(self, namespace: Option<&str>) -> Controller {
        Controller { namespace: Some(namespace.unwrap_or(self.target.default_namespace()).to_owned()), ..self }
    }

    /// Returns the target and its leader, for display.
    pub fn source(&self) -> String {
        if self.is_tenant
            && let Some(namespace) = &self.namespace
        {
            return sanitize(&format!("{}, namespace {namespace} only", self.target));
        }
        match self.pod.as_deref() {
            None | Some("") => sanitize(&self.target.to_string()),
            Some(pod) => sanitize(&format!("{}, leader {pod}", self.target)),
        }
    }

    /// Returns the delay between retries.
    pub fn pause(&self) -> Duration {
        Duration::from_millis(if matches!(self.target, Target::Cluster(_)) { 500 } else { 50 })
    }

    /// Takes or opens the connection. Moving it out ensures that it is not reused after a canceled request.
    pub(crate) async fn take_channel(&mut self) -> Result<Channel, ClientError> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let (connection, pod) = match &self.target {
            Target::Up(state) => (Channel::Admin(local::up(state).await?), String::new()),
            Target::Socket(socket) => (Channel::Admin(local::socket(socket).await?), String::new()),
            Target::Cluster(cluster) => match (cluster.forward_to_leader().await, &self.namespace) {
                (Ok((connection, pod)), _) => (Channel::Admin(connection), pod),
                (Err(denied @ ClientError::Forbidden(_)), Some(namespace)) => {
                    let api = TenantApi::open(cluster, namespace).await?.ok_or(denied)?;
                    self.is_tenant = true;
                    (Channel::Tenant(api), String::new())
                }
                (Err(error), _) => return Err(self.diagnose(error, false).await),
            },
        };
        if self.pod.replace(pod) != self.pod && self.is_announced {
            print_note(&format!("# {}", self.source()));
        }
        Ok(connection)
    }

    /// Replaces an error with its cause if there is no leader. `is_follower` means that the replica said it does not
    /// lead.
    async fn diagnose(&mut self, error: ClientError, is_follower: bool) -> ClientError {
        let (Target::Cluster(cluster), ClientError::Transient(_) | ClientError::NotFound(_)) = (&self.target, &error)
        else {
            return error;
        };
        let follower = if is_follower { self.pod.as_deref() } else { None };
        let find = NoLeader::find(cluster, follower);
        let Ok(Some(cause)) = tokio::time::timeout(DIAGNOSIS_TIMEOUT, find).await else { return error };
        if self.no_leader.replace(cause) != Some(cause) && self.is_announced {
            print_note(&format!("# {}; waiting for a leader", cause.summary()));
        }
        cause.to_error()
    }

    /// Sends one request without retrying.
    ///
    /// # Errors
    /// Fails if the controller is unreachable, or returns 421 or 503.
    pub async fn send(&mut self, method: Method, path: &str, body: Vec<u8>) -> Result<Response, ClientError> {
        let mut connection = self.take_channel().await?;
        let response = match (&mut connection, &self.target, &self.pod) {
            (Channel::Tenant(api), ..) => api.send(method, path, body).await,
            (Channel::Admin(connection), Target::Cluster(cluster), Some(pod)) => tokio::select! {
                response = connection.send(method, path, body) => response,
                error = cluster.leader_changed(pod) => Err(error),
            },
            (Channel::Admin(connection), ..) => connection.send(method, path, body).await,
        };
        match response {
            Ok(response) if response.is_transient() => {
                Err(self.diagnose(response.to_error(), response.status == StatusCode::MISDIRECTED_REQUEST).await)
            }
            Ok(response) => {
                self.connection = Some(connection);
                Ok(response)
            }
            Err(error) => Err(self.diagnose(error, false).await),
        }
    }

    /// Retries transient errors for up to 10 s.
    ///
    /// # Errors
    /// Returns the last error.
    pub async fn with_retries<T>(
        &mut self,
        request: impl AsyncFn(&mut Controller) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let end = Instant::now() + TIMEOUT;
        let limit = if matches!(self.target, Target::Cluster(_)) { REQUEST_TIMEOUT } else { TIMEOUT };
        loop {
            match tokio::time::timeout(limit, request(self)).await.map_err(|_| timed_out("the controller", limit))? {
                Err(ClientError::Transient(_)) if Instant::now() < end => tokio::time::sleep(self.pause()).await,
                response => return response,
            }
        }
    }

    /// Sends one `GET` request.
    ///
    /// # Errors
    /// Fails like [`Controller::send`], and on any status other than 2xx.
    pub async fn get(&mut self, path: &str) -> Result<Response, ClientError> {
        self.send(Method::GET, path, Vec::new()).await?.success()
    }

    /// Returns a traffic view.
    ///
    /// # Errors
    /// Fails like [`Controller::get`], and with [`ClientError::NotFound`] if the controller has no traffic views.
    pub async fn view<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, ClientError> {
        let response = self.send(Method::GET, path, Vec::new()).await?;
        if !response.status.is_success() {
            return Err(response.to_view_error());
        }
        response.read()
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
        let error = match overview.leader {
            Some(leader) => {
                ClientError::Transient(format!("this controller replica is not the leader; the leader is {leader}"))
            }
            None => NoLeader::Election.to_error(),
        };
        Err(self.diagnose(error, true).await)
    }

    /// Returns the owners of all hosts, or at least of those that concern a namespace.
    ///
    /// # Errors
    /// Fails like [`Controller::get`].
    pub async fn owners(&mut self, namespace: Option<&str>) -> Result<Vec<OwnerStatus>, ClientError> {
        self.get(&in_namespace("/v1/owners", namespace)).await?.read()
    }

    /// Sends `POST /v1/wait` with the deadline `end`. Under `up`, waits for all of its agents.
    ///
    /// # Errors
    /// Fails like [`Controller::send`], and on an unexpected status.
    pub async fn wait(&mut self, mut request: WaitRequest, end: Instant) -> Result<WaitResponse, ClientError> {
        // Connect first, so that the remaining time is accurate.
        self.connection = Some(self.take_channel().await?);
        if let Target::Up(state) = &self.target {
            let up = local::up_file(state)?;
            request.replicas = request.replicas.max(up.replicas.into());
            request.agents = up.agents;
        }
        let left = end.saturating_duration_since(Instant::now());
        request.timeout_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        let body = serde_json::to_vec(&request).map_err(|error| ClientError::Permanent(error.to_string()))?;
        let response = self.send(Method::POST, "/v1/wait", body).await?;
        match response.status {
            StatusCode::OK | StatusCode::REQUEST_TIMEOUT | StatusCode::CONFLICT => response.read(),
            _ => Err(response.to_error()),
        }
    }
}
