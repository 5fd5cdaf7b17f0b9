//! Reads the frames of a watch, and resumes the watch when its stream ends.

use std::time::Duration;

use http::Method;
use http_body_util::BodyExt as _;
use traffic_views::{Frame, WatchRequest};

use super::connection::{Body, MAX_RESPONSE_BYTES, parse};
use super::{Channel, ClientError, Controller, Response, timed_out, with_timeout};

/// The leader sends a frame every second, so a longer silence means that the leader or its node has failed.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// A watch that outlives its connections.
pub(crate) struct Watch {
    controller: Controller,
    request: WatchRequest,
    stream: Option<Stream>,
}

/// One response to `POST /v1/watch`.
struct Stream {
    /// Dropping it would close the forwarded port.
    channel: Channel,
    lines: Lines,
}

impl Watch {
    /// Starts a watch and waits for its first frame, after which the proxies report every request.
    pub(crate) async fn start(controller: Controller, request: WatchRequest) -> Result<(Watch, Frame), ClientError> {
        let mut watch = Watch { controller, request, stream: None };
        let first = watch.next().await?;
        Ok((watch, first))
    }

    /// Returns the target and its leader, for display.
    pub(crate) fn source(&self) -> String {
        self.controller.source()
    }

    /// Returns the next frame. After an error, the next call reconnects.
    pub(crate) async fn next(&mut self) -> Result<Frame, ClientError> {
        let line = match self.next_of_open_stream().await? {
            Some(line) => line,
            None => self.open().await?,
        };
        let frame: Frame = parse(&line)?;
        self.request.after = Some(frame.cursor.clone());
        Ok(frame)
    }

    async fn next_of_open_stream(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        let Some(mut stream) = self.stream.take() else { return Ok(None) };
        let line = stream.lines.next().await?;
        if line.is_some() {
            self.stream = Some(stream);
        } else {
            // The leader ends a tenant's stream about once a minute, and the token lasts longer than that.
            self.controller.connection = Some(stream.channel);
        }
        Ok(line)
    }

    /// Opens a stream and returns its first line.
    async fn open(&mut self) -> Result<Vec<u8>, ClientError> {
        let body = serde_json::to_vec(&self.request).map_err(|error| ClientError::Permanent(error.to_string()))?;
        let (stream, line) = self.controller.with_retries(async |at| Stream::open(at, &body).await).await?;
        self.stream = Some(stream);
        Ok(line)
    }
}

impl Stream {
    async fn open(controller: &mut Controller, request: &[u8]) -> Result<(Stream, Vec<u8>), ClientError> {
        let mut channel = controller.take_channel().await?;
        let opening = async {
            match &mut channel {
                Channel::Admin(connection) => connection.start(Method::POST, "/v1/watch", request.to_vec()).await,
                Channel::Tenant(api) => api.start(Method::POST, "/v1/watch", request).await,
            }
        };
        let response = with_timeout("the controller", opening).await?;
        if !response.status().is_success() {
            return Err(Response::collect(response).await?.to_view_error());
        }

        let mut lines = Lines::new(response.into_body());
        let Some(line) = lines.next().await? else {
            return Err(ClientError::Transient("the controller ended the watch at once".to_owned()));
        };
        Ok((Stream { channel, lines }, line))
    }
}

/// Splits a response body into lines.
struct Lines {
    body: Body,
    buffer: Vec<u8>,
}

impl Lines {
    fn new(body: Body) -> Lines {
        Lines { body, buffer: Vec::new() }
    }

    /// Returns `None` at the end of the body. An incomplete last line is dropped, and the next stream repeats it.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        let mut searched = 0;
        loop {
            if let Some(position) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(Some(self.buffer.drain(..=searched + position).collect()));
            }
            searched = self.buffer.len();
            if searched > MAX_RESPONSE_BYTES {
                return Err(ClientError::Permanent("the controller sent a line without an end".to_owned()));
            }

            let read = tokio::time::timeout(SILENCE_MAX, self.body.frame()).await;
            let Some(chunk) = read.map_err(|_| timed_out("the controller", SILENCE_MAX))? else { return Ok(None) };
            self.buffer.extend_from_slice(&chunk?.into_data().unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;
    use crate::client::Target;

    /// Sends each response on a connection of its own, and returns the cursors of the requests.
    async fn respond(listener: UnixListener, responses: &[&str]) -> Vec<Option<String>> {
        let mut cursors = Vec::new();
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = String::new();
            while !request.ends_with('}') {
                request.push(stream.read_u8().await.unwrap().into());
            }
            let body = request.split_once("\r\n\r\n").unwrap().1;
            cursors.push(serde_json::from_str::<WatchRequest>(body).unwrap().after);
            stream.write_all(response.as_bytes()).await.unwrap();
        }
        cursors
    }

    #[tokio::test]
    async fn a_watch_resumes_after_its_last_whole_frame() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("controller.sock");
        let responses = [
            "HTTP/1.1 200 OK\r\n\r\n{\"cursor\":\"1\"}\n{\"cursor\":\"2\"}\n{\"cursor\":\"3",
            "HTTP/1.1 421 Misdirected Request\r\n\r\n",
            "HTTP/1.1 200 OK\r\n\r\n",
            "HTTP/1.1 200 OK\r\ncontent-length: 99\r\n\r\n{\"cursor\":\"3\"}\n",
            "HTTP/1.1 404 Not Found\r\n\r\n",
        ];
        let leader = respond(UnixListener::bind(&socket).unwrap(), &responses);

        let client = async {
            let controller = Controller::at(Target::Socket(socket));
            let (mut watch, first) = Watch::start(controller, WatchRequest::default()).await.unwrap();
            assert_eq!(first.cursor, "1");
            assert_eq!(watch.next().await.unwrap().cursor, "2");
            assert_eq!(watch.next().await.unwrap().cursor, "3");
            assert!(matches!(watch.next().await, Err(ClientError::Transient(_))));
            assert!(watch.next().await.unwrap_err().to_string().contains("upgrade the controller"));
        };
        let (cursors, ()) = tokio::join!(leader, client);
        let cursors: Vec<_> = cursors.iter().map(Option::as_deref).collect();
        assert_eq!(cursors, [None, Some("2"), Some("2"), Some("2"), Some("3")]);
    }
}
