//! Sends HTTP/1.1 requests to one controller over a Unix socket or a forwarded port.

use http::{Method, Request, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use kube::api::Portforwarder;
use serde::de::DeserializeOwned;
use status::Failure;
use tokio::io::{AsyncRead, AsyncWrite};

use super::ClientError;

/// The maximum response size in bytes. The status of 50,000 objects is about 40 MiB.
pub(super) const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// A response body that is still arriving.
pub(super) type Body = UnsyncBoxBody<Bytes, ClientError>;

/// A buffered HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status code.
    pub status: StatusCode,
    /// The whole body.
    pub body: Bytes,
}

impl Response {
    /// Reads the whole body.
    pub(super) async fn collect(response: http::Response<Body>) -> Result<Response, ClientError> {
        let (head, body) = response.into_parts();
        let collected = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
        let body = collected.map_err(|error| ClientError::Transient(error.to_string()))?;
        Ok(Response { status: head.status, body: body.to_bytes() })
    }

    /// Returns the body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// Fails if the body is not a valid `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        parse(&self.body)
    }

    /// Returns the response if its status is 2xx.
    ///
    /// # Errors
    /// Returns [`Response::to_error`] otherwise.
    pub fn success(self) -> Result<Response, ClientError> {
        if self.status.is_success() { Ok(self) } else { Err(self.to_error()) }
    }

    /// Converts an error response to a [`ClientError`].
    pub fn to_error(&self) -> ClientError {
        let failure = self.read::<Failure>().ok().filter(|failure| !failure.error.is_empty());
        let why = failure.map_or_else(|| self.text(), |failure| failure.error);
        let text = format!("the controller returned {}: {}", self.status, why.trim_end());
        if self.is_transient() { ClientError::Transient(text) } else { ClientError::Permanent(text) }
    }

    /// Converts the error response to a request for a traffic view.
    pub(super) fn to_view_error(&self) -> ClientError {
        // These are the responses of the status API and of the tenant API to a path that they do not know.
        let is_unknown_path = match self.read::<Failure>() {
            Ok(failure) => failure.error == "only administrators may send this request",
            Err(_) => self.status == StatusCode::NOT_FOUND,
        };
        if is_unknown_path {
            return ClientError::NotFound("this controller has no traffic views; upgrade the controller".to_owned());
        }
        if self.status == StatusCode::TOO_MANY_REQUESTS {
            return ClientError::Transient(self.to_error().to_string());
        }
        self.to_error()
    }

    /// Returns whether the controller is a follower, starting or shutting down.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self.status, StatusCode::MISDIRECTED_REQUEST | StatusCode::SERVICE_UNAVAILABLE)
    }
}

/// A connection to a controller, closed on drop.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// The peer's name in error messages.
    peer: String,
    pub(super) forwarder: Option<Portforwarder>,
}

impl Connection {
    pub(super) async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: String,
    ) -> Result<Connection, ClientError> {
        let (sender, driver) = handshake(TokioIo::new(stream)).await.map_err(|error| broken(&peer, &error))?;
        // The task exits when the sender is dropped.
        tokio::spawn(driver);
        Ok(Connection { sender, peer, forwarder: None })
    }

    /// Sends one request.
    ///
    /// # Errors
    /// Fails if the connection closes before the response is complete.
    pub async fn send(&mut self, method: Method, path: &str, body: Vec<u8>) -> Result<Response, ClientError> {
        Response::collect(self.start(method, path, body).await?).await
    }

    /// Sends one request, and returns as soon as the response head has arrived.
    pub(super) async fn start(
        &mut self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<http::Response<Body>, ClientError> {
        let peer = self.peer.clone();
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| ClientError::Permanent(format!("invalid request path {path}: {error}")))?;
        self.sender.ready().await.map_err(|error| broken(&peer, &error))?;
        let response = self.sender.send_request(request).await.map_err(|error| broken(&peer, &error))?;
        Ok(response.map(|body| body.map_err(move |error| broken(&peer, &error)).boxed_unsync()))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A graceful close would wait for the peer, whose node may be down.
        if let Some(forwarder) = &self.forwarder {
            forwarder.abort();
        }
    }
}

/// Parses JSON from the controller.
pub(super) fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, ClientError> {
    serde_json::from_slice(json).map_err(|error| {
        let fix = "use the scalwsctl of the controller's release";
        ClientError::Permanent(format!("failed to parse the controller's response ({error}); {fix}"))
    })
}

fn broken(peer: &str, error: &dyn std::fmt::Display) -> ClientError {
    ClientError::Transient(format!("{peer} did not respond: {error}"))
}
