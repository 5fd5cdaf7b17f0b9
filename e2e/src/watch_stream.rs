//! Reads the frames of `POST /v1/watch`.

use anyhow::{Context, Result, bail};
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use serde_json::Value;
use traffic_views::Frame;

use crate::http_client::Connection;
use crate::process::TIMEOUT;

/// The response to a watch request. Dropping it closes the connection.
#[derive(Debug)]
pub struct WatchStream {
    body: Incoming,
    unread: Vec<u8>,
}

impl WatchStream {
    /// Sends a watch request, with `token` for the tenant API. The error of a refusal has its status and body.
    pub async fn open(mut connection: Connection, token: &str, request: &Value) -> Result<WatchStream> {
        let head = Request::post("/v1/watch").header("host", "localhost").header(status::TENANT_TOKEN_HEADER, token);
        let (head, body) = connection.stream(head.body(Full::from(request.to_string()))?).await?.into_parts();
        if !head.status.is_success() {
            bail!("{}: {}", head.status.as_u16(), String::from_utf8_lossy(&body.collect().await?.to_bytes()));
        }
        Ok(WatchStream { body, unread: Vec::new() })
    }

    /// Waits for the next frame. Returns `None` if the stream has ended cleanly.
    pub async fn frame(&mut self) -> Result<Option<Frame>> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                return Ok(Some(serde_json::from_slice(&line)?));
            }

            let chunk = tokio::time::timeout(TIMEOUT, self.body.frame()).await.context("the watch is silent")?;
            let Some(chunk) = chunk else { return Ok(None) };
            self.unread.extend(chunk?.into_data().unwrap_or_default());
        }
    }

    /// Returns the first frame that is `wanted`, and fails after a minute's worth of others.
    pub async fn find(&mut self, wanted: impl Fn(&Frame) -> bool) -> Result<Frame> {
        for _ in 0..60 {
            let frame = self.frame().await?.context("the watch has ended")?;
            if wanted(&frame) {
                return Ok(frame);
            }
        }
        bail!("the watch did not send the expected frame")
    }
}
