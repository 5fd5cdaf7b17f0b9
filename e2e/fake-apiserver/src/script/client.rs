//! Runs the script over HTTP against a fake or real API server.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Api;
use crate::api::request::{Method, Request, Response};

/// The timeout for a response or a watch event.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A client of an API server.
#[derive(Debug)]
pub struct Client<C, F> {
    connect: C,
    compact: F,
    watches: BTreeMap<String, Stream>,
}

/// An open watch.
#[derive(Debug)]
pub struct Stream {
    body: Incoming,
    /// The buffered part of the next line.
    read: BytesMut,
}

impl<C, F> Client<C, F> {
    /// Creates a client. `connect` opens a connection, and `compact` discards the server's history.
    pub fn new(connect: C, compact: F) -> Client<C, F> {
        Client { connect, compact, watches: BTreeMap::new() }
    }
}

impl<C, F, S, R> Client<C, F>
where
    C: Fn() -> R,
    R: Future<Output = Result<S, String>>,
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    /// Sends a request on a new connection and returns the streaming response.
    ///
    /// # Errors
    /// Fails on a connection error or timeout.
    pub async fn send(&self, request: &Request) -> Result<http::Response<Incoming>, String> {
        let method = match request.method {
            Method::Get => http::Method::GET,
            Method::Post => http::Method::POST,
            Method::Put => http::Method::PUT,
            Method::Patch => http::Method::PATCH,
            Method::Delete => http::Method::DELETE,
        };
        let builder = http::Request::builder().method(method).uri(&request.target).header(header::HOST, "localhost");
        let fields = [(header::ACCEPT, &request.accept), (header::CONTENT_TYPE, &request.content_type)];
        let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
        let builder = fields.fold(builder, |builder, (name, value)| builder.header(name, value));
        let request = builder.body(Full::new(request.body.clone())).map_err(text)?;
        let exchange = async {
            let stream = (self.connect)().await?;
            let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
            // The task runs until the response body is finished or dropped.
            tokio::spawn(connection);
            sender.send_request(request).await.map_err(text)
        };
        tokio::time::timeout(TIMEOUT, exchange).await.map_err(|_| "timed out waiting for a response".to_owned())?
    }
}

impl<C, F, S, R> Api for Client<C, F>
where
    C: Fn() -> R,
    R: Future<Output = Result<S, String>>,
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: FnMut() -> Result<(), String>,
{
    async fn call(&mut self, request: &Request) -> Result<Response, String> {
        whole(self.send(request).await?).await
    }

    async fn watch(&mut self, name: &str, request: &Request) -> Result<Option<Response>, String> {
        let reply = self.send(request).await?;
        if !reply.status().is_success() {
            return whole(reply).await.map(Some);
        }
        self.watches.insert(name.to_owned(), Stream::new(reply.into_body()));
        Ok(None)
    }

    async fn event(&mut self, name: &str) -> Result<Option<Value>, String> {
        let stream = self.watches.get_mut(name).ok_or_else(|| format!("no watch {name}"))?;
        stream.event().await
    }

    fn close(&mut self, name: &str) {
        self.watches.remove(name);
    }

    async fn compact(&mut self) -> Result<(), String> {
        (self.compact)()
    }

    async fn pause(&mut self) {
        // sleep: polling interval.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Stream {
    /// Wraps the body of a watch response.
    pub fn new(body: Incoming) -> Stream {
        Stream { body, read: BytesMut::new() }
    }

    /// Returns the next event, or `None` at a clean end.
    ///
    /// # Errors
    /// Fails if the stream is aborted, truncated or times out.
    pub async fn event(&mut self) -> Result<Option<Value>, String> {
        loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                let line = self.read.split_to(end + 1);
                return serde_json::from_slice(&line).map(Some).map_err(text);
            }
            let frame = tokio::time::timeout(TIMEOUT, self.body.frame()).await;
            match frame.map_err(|_| "timed out waiting for an event".to_owned())? {
                Some(frame) => self.read.extend_from_slice(&frame.map_err(text)?.into_data().unwrap_or_default()),
                None if self.read.is_empty() => return Ok(None),
                None => return Err("the stream ends in the middle of an event".to_owned()),
            }
        }
    }
}

/// Reads a complete response.
///
/// # Errors
/// Fails if the body is aborted.
pub async fn whole(reply: http::Response<Incoming>) -> Result<Response, String> {
    let (head, body) = reply.into_parts();
    let body: Bytes = body.collect().await.map_err(text)?.to_bytes();
    let field = |name| head.headers.get(name).and_then(|value: &header::HeaderValue| value.to_str().ok());
    let json = field(header::CONTENT_TYPE).is_some_and(|media| media.starts_with("application/json"));
    let content_type = if json { "application/json" } else { "text/plain; charset=utf-8" };
    let retry_after = field(header::RETRY_AFTER).and_then(|seconds| seconds.parse().ok());
    Ok(Response { code: head.status.as_u16(), content_type, retry_after, body })
}

fn text(error: impl Display) -> String {
    error.to_string()
}
