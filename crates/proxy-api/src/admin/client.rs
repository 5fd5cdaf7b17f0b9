//! Calls `scalwsd`'s admin API over a persistent Unix socket connection.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::UnixStream;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::Digest;
use crate::admin::{
    ConfigResponse, ErrorResponse, MemberSetsResponse, MembersResponse, PatchMembers, PutFreshness, PutMemberSets,
    PutMembers, ReloadRequest, ReloadResponse, UpstreamResponse, UpstreamsResponse,
};
use crate::ticket_keys::TicketKey;

const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// An error from an admin API call.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The connection failed: `scalwsd` is down or restarted during the call.
    #[error("no response from scalwsd at {path}: {why}")]
    Gone {
        /// The socket.
        path: PathBuf,
        /// The underlying error.
        why: String,
    },
    /// `scalwsd` rejected the request and changed nothing.
    #[error("scalwsd rejected {call} with {status}: {}", errors.join("; "))]
    Refused {
        /// Method and path.
        call: String,
        /// The HTTP status.
        status: u16,
        /// The error messages from the response.
        errors: Vec<String>,
    },
    /// The base of a patch does not match the member set.
    #[error("the base digest does not match the member set's digest {digest}")]
    Conflict {
        /// The current digest.
        digest: Digest,
    },
    /// The request cannot be encoded or the response cannot be decoded.
    #[error("invalid response from scalwsd to {call}: {why}")]
    InvalidResponse {
        /// Method and path.
        call: String,
        /// The underlying error.
        why: String,
    },
}

/// A connection to `scalwsd`. If it closes, reconnect and compare [`ConfigResponse::start`] to detect a restart.
#[derive(Debug)]
pub struct AdminClient {
    path: PathBuf,
    sender: SendRequest<Full<Bytes>>,
    closed: watch::Receiver<bool>,
}

impl AdminClient {
    /// Connects to the admin socket.
    ///
    /// # Errors
    /// Returns [`AdminError::Gone`] if `scalwsd` is not listening.
    pub async fn connect(path: &Path) -> Result<AdminClient, AdminError> {
        let gone = |why: String| AdminError::Gone { path: path.to_owned(), why };
        let stream = UnixStream::connect(path).await.map_err(|e| gone(e.to_string()))?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|e| gone(e.to_string()))?;
        let (close, closed) = watch::channel(false);
        tokio::spawn(async move {
            // Pending calls receive the error themselves.
            let _ended = connection.await;
            close.send_replace(true);
        });
        Ok(AdminClient { path: path.to_owned(), sender, closed })
    }

    /// Returns a receiver that becomes `true` when the connection closes.
    pub fn closed(&self) -> watch::Receiver<bool> {
        self.closed.clone()
    }

    /// Returns whether the connection is closed.
    pub fn is_closed(&self) -> bool {
        *self.closed.borrow() || self.sender.is_closed()
    }

    /// Reloads the configuration.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] with status 422 if the whole configuration is rejected, or with
    /// [`super::JOURNAL_UNREADABLE`].
    pub async fn reload(&mut self, request: &ReloadRequest) -> Result<ReloadResponse, AdminError> {
        self.json(Method::POST, "/v1/reload", Some(request)).await
    }

    /// Returns the outcomes of the requests since the previous call, which must be at most 3 s ago.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn sample_traffic(&mut self) -> Result<crate::traffic::TrafficSample, AdminError> {
        self.json(Method::POST, "/v1/traffic", None::<&()>).await
    }

    /// Passes on a query for traffic views, and returns the report. Both are JSON that the caller need not understand.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable or rejects the query.
    pub async fn views(&mut self, query: Bytes) -> Result<Bytes, AdminError> {
        let (head, body) = self.send_bytes(Method::POST, "/v1/views", query).await?.into_parts();
        let body = self.read(body).await?;
        if head.status.is_success() { Ok(body) } else { Err(refused("POST /v1/views", head.status, &body)) }
    }

    /// Replaces a member set and returns its digest.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable or rejects the set.
    pub async fn put_members(&mut self, set: &str, members: Vec<String>) -> Result<Digest, AdminError> {
        let response: MembersResponse =
            self.json(Method::PUT, &upstream_path(set), Some(&PutMembers { members })).await?;
        Ok(response.digest)
    }

    /// Replaces several member sets and returns their digests.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable or rejects a set.
    pub async fn put_member_sets(&mut self, sets: &PutMemberSets) -> Result<Vec<Digest>, AdminError> {
        let response: MemberSetsResponse = self.json(Method::PUT, "/v1/upstreams", Some(sets)).await?;
        Ok(response.digests)
    }

    /// Patches a member set and returns its new digest.
    ///
    /// # Errors
    /// Returns [`AdminError::Conflict`] if the base does not match.
    pub async fn patch_members(&mut self, set: &str, patch: &PatchMembers) -> Result<Digest, AdminError> {
        let response: MembersResponse = self.json(Method::PATCH, &upstream_path(set), Some(patch)).await?;
        Ok(response.digest)
    }

    /// Deletes a member set if it exists.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable or rejects the request.
    pub async fn delete_members(&mut self, set: &str) -> Result<(), AdminError> {
        let path = upstream_path(set);
        match self.call(Method::DELETE, &path, None::<&()>).await? {
            (status, _) if status.is_success() || status == StatusCode::NOT_FOUND => Ok(()),
            (status, body) => Err(refused(&format!("DELETE {path}"), status, &body)),
        }
    }

    /// Reports whether the member sets are current.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn put_freshness(&mut self, freshness: PutFreshness) -> Result<(), AdminError> {
        self.put("/v1/freshness", &freshness).await
    }

    /// Replaces the fleet's session ticket keys.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn put_ticket_keys(&mut self, keys: &[TicketKey]) -> Result<(), AdminError> {
        self.put("/v1/ticket-keys", &keys).await
    }

    async fn put(&mut self, path: &str, body: &impl Serialize) -> Result<(), AdminError> {
        match self.call(Method::PUT, path, Some(body)).await? {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(refused(&format!("PUT {path}"), status, &body)),
        }
    }

    /// Returns the status of the active configuration.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn config(&mut self) -> Result<ConfigResponse, AdminError> {
        self.json(Method::GET, "/v1/config", None::<&()>).await
    }

    /// Returns the digests of all member sets, and their root.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn upstreams(&mut self) -> Result<UpstreamsResponse, AdminError> {
        self.json(Method::GET, "/v1/upstreams", None::<&()>).await
    }

    /// Returns the digests of all member sets, or `None` if they have this root.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn upstreams_unless(&mut self, root: Digest) -> Result<Option<Vec<(String, Digest)>>, AdminError> {
        let path = format!("/v1/upstreams?unless={root}");
        let response: UpstreamsResponse = self.json(Method::GET, &path, None::<&()>).await?;
        Ok((response.root != root).then_some(response.sets))
    }

    /// Returns a member set, or `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn upstream(&mut self, set: &str) -> Result<Option<UpstreamResponse>, AdminError> {
        match self.json(Method::GET, &upstream_path(set), None::<&()>).await {
            Ok(response) => Ok(Some(response)),
            Err(AdminError::Refused { status: 404, .. }) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Makes `scalwsd` stop accepting connections and finish requests in flight.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn drain(&mut self) -> Result<(), AdminError> {
        match self.call(Method::POST, "/v1/drain", None::<&()>).await? {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(refused("POST /v1/drain", status, &body)),
        }
    }

    /// Returns whether `/readyz` succeeds.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable.
    pub async fn ready(&mut self) -> Result<bool, AdminError> {
        Ok(self.call(Method::GET, "/readyz", None::<&()>).await?.0.is_success())
    }

    /// Returns the metrics in OpenMetrics text format. The body is streamed, because it grows with the active routes.
    ///
    /// # Errors
    /// Fails if `scalwsd` is unreachable or rejects the request.
    pub async fn metrics(&mut self) -> Result<Incoming, AdminError> {
        let (head, body) = self.send(Method::GET, "/metrics", None::<&()>).await?.into_parts();
        if head.status.is_success() {
            Ok(body)
        } else {
            Err(refused("GET /metrics", head.status, &self.read(body).await?))
        }
    }

    async fn json<B: Serialize, A: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<A, AdminError> {
        let call = format!("{method} {path}");
        let (status, response) = self.call(method, path, body).await?;
        if status == StatusCode::CONFLICT
            && let Ok(MembersResponse { digest }) = serde_json::from_slice(&response)
        {
            return Err(AdminError::Conflict { digest });
        }
        if !status.is_success() {
            return Err(refused(&call, status, &response));
        }
        serde_json::from_slice(&response).map_err(|e| AdminError::InvalidResponse { call, why: e.to_string() })
    }

    async fn call<B: Serialize>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<(StatusCode, Bytes), AdminError> {
        let (head, body) = self.send(method, path, body).await?.into_parts();
        Ok((head.status, self.read(body).await?))
    }

    async fn send<B: Serialize>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&B>,
    ) -> Result<Response<Incoming>, AdminError> {
        let bytes = match body {
            Some(body) => serde_json::to_vec(body)
                // It may have ticket keys.
                .map(|json| Bytes::from_owner(Zeroizing::new(json)))
                .map_err(|e| AdminError::InvalidResponse { call: format!("{method} {path}"), why: e.to_string() })?,
            None => Bytes::new(),
        };
        self.send_bytes(method, path, bytes).await
    }

    async fn send_bytes(&mut self, method: Method, path: &str, bytes: Bytes) -> Result<Response<Incoming>, AdminError> {
        let call = format!("{method} {path}");
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, "scalwsd")
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(bytes))
            .map_err(|e| AdminError::InvalidResponse { call, why: e.to_string() })?;
        self.sender.ready().await.map_err(|e| self.gone(&e))?;
        self.sender.send_request(request).await.map_err(|e| self.gone(&e))
    }

    async fn read(&self, body: Incoming) -> Result<Bytes, AdminError> {
        Ok(Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(|e| self.gone(&e))?.to_bytes())
    }

    fn gone(&self, why: &impl ToString) -> AdminError {
        AdminError::Gone { path: self.path.clone(), why: why.to_string() }
    }
}

fn refused(call: &str, status: StatusCode, body: &[u8]) -> AdminError {
    let errors = match serde_json::from_slice::<ErrorResponse>(body) {
        Ok(response) => response.errors,
        Err(_) => vec![String::from_utf8_lossy(body).trim().to_owned()],
    };
    AdminError::Refused { call: call.to_owned(), status: status.as_u16(), errors }
}

/// Returns the URL path of a member set, with its name percent-encoded as one segment.
pub fn upstream_path(set: &str) -> String {
    use std::fmt::Write;
    let mut path = String::from("/v1/upstreams/");
    for byte in set.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            path.push(char::from(byte));
        } else {
            // Writing to a String cannot fail.
            let _infallible = write!(path, "%{byte:02X}");
        }
    }
    path
}
