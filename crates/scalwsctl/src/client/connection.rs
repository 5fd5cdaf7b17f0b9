//! HTTP/1.1 to one controller, over a unix socket or a forwarded port.

use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use kube::api::Portforwarder;
use serde::de::DeserializeOwned;
use status::Failure;
use tokio::io::{AsyncRead, AsyncWrite};

use super::ClientError;

/// The longest answer that is read: a status of 50,000 objects is about 40 MiB.
const ANSWER_LIMIT: usize = 1 << 30;

/// An answer.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The status code.
    pub status: StatusCode,
    /// The whole body.
    pub body: Bytes,
}

impl Answer {
    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as a document.
    ///
    /// # Errors
    /// When it is no such document.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let way_out = "take the scalwsctl of its release";
            ClientError::Lasting(format!("the controller's answer is not understood ({error}); {way_out}"))
        })
    }

    /// The answer, if it says yes.
    ///
    /// # Errors
    /// What it says otherwise.
    pub fn success(self) -> Result<Answer, ClientError> {
        if self.status.is_success() { Ok(self) } else { Err(self.refusal()) }
    }

    /// What an answer means that says no.
    pub fn refusal(&self) -> ClientError {
        let failure = self.read::<Failure>().ok().filter(|failure| !failure.error.is_empty());
        let why = failure.map_or_else(|| self.text(), |failure| failure.error);
        let text = format!("the controller answered {}: {}", self.status, why.trim_end());
        if self.is_passing() { ClientError::Passing(text) } else { ClientError::Lasting(text) }
    }

    /// Whether it comes from a controller that does not lead, or that starts or ends.
    pub(super) fn is_passing(&self) -> bool {
        matches!(self.status, StatusCode::MISDIRECTED_REQUEST | StatusCode::SERVICE_UNAVAILABLE)
    }
}

/// A connection. Dropping it closes it.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Who is at the other end, for people.
    peer: String,
    pub(super) forwarder: Option<Portforwarder>,
}

impl Connection {
    pub(super) async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: String,
    ) -> Result<Connection, ClientError> {
        let (sender, driver) = handshake(TokioIo::new(stream)).await.map_err(|error| broken(&peer, &error))?;
        // It ends with the sender.
        tokio::spawn(driver);
        Ok(Connection { sender, peer, forwarder: None })
    }

    /// Sends one request.
    ///
    /// # Errors
    /// When the connection breaks before the answer is complete.
    pub async fn send(&mut self, method: Method, path: &str, body: Vec<u8>) -> Result<Answer, ClientError> {
        let peer = &self.peer;
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| ClientError::Lasting(format!("{path} cannot be asked for: {error}")))?;
        self.sender.ready().await.map_err(|error| broken(peer, &error))?;
        let (head, body) = self.sender.send_request(request).await.map_err(|error| broken(peer, &error))?.into_parts();
        let body = Limited::new(body, ANSWER_LIMIT).collect().await.map_err(|error| broken(peer, &error))?;
        Ok(Answer { status: head.status, body: body.to_bytes() })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // By itself it would wait for the other end, whose node may be gone.
        if let Some(forwarder) = &self.forwarder {
            forwarder.abort();
        }
    }
}

fn broken(peer: &str, error: &dyn std::fmt::Display) -> ClientError {
    ClientError::Passing(format!("{peer} did not answer: {error}"))
}
