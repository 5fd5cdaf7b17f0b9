//! Sends one request to the API server and streams the parsed response.

use std::error::Error as _;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Request as HttpRequest, Response, header};
use http_body_util::BodyExt;
use kube::Client;
use kube::client::Body;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use zeroize::Zeroizing;

use super::cache::{Item, ObjectVersion};
use super::failure::{Failure, FailureKind};
use super::parse::{self, Decode, Page, TypeMeta};
use super::requests::{FULL_OBJECTS, METADATA, Scope};
use super::types::{Event, Request};

const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Applies to list pages and to the initial events of a streaming list.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A watch may idle a sixth beyond its timeout, within these bounds, before its connection counts as dead.
const WATCH_GRACE: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(15)];
/// The API server limits objects to 3 MiB.
const MAX_EVENT_BYTES: usize = 16 * 1024 * 1024;
/// A page is held whole, as JSON and decoded. One of at most [`SMALLEST_PAGE`] objects has the limit of as many events.
const MAX_PAGE_BYTES: usize = 8 * 1024 * 1024;
const SMALLEST_PAGE: u32 = 2;
const MAX_ERROR_BYTES: usize = 64 * 1024;

/// A part of a response.
#[derive(Debug)]
pub(super) enum Received<T> {
    /// The response headers of a watch.
    Opened,
    /// Events and their arrival time.
    Events(Vec<Event<T>>, Instant),
    /// A page of objects.
    Items(Page<Item<T>>),
    /// A page of a metadata-only list.
    Versions(Page<ObjectVersion>),
    /// The page must be requested again with fewer objects.
    PageTooLarge,
    /// The normal end of a watch.
    Ended,
    Failed(Failure),
}

/// A request in flight. Dropping this cancels it.
#[derive(Debug)]
pub(super) struct InFlight<T> {
    responses: Receiver<Received<T>>,
    _task: AbortOnDropHandle<()>,
}

impl<T: Decode> InFlight<T> {
    /// Sends a list or a watch.
    pub(super) fn request(client: Client, scope: &Scope, api_version: String, request: &Request) -> Self {
        let target = scope.request(&api_version, request);
        let type_meta = TypeMeta { kind: scope.kind.name, api_version };
        let request = request.clone();
        InFlight::start(|sender| async move {
            let end = match request {
                Request::Page { limit, .. } => {
                    let parse = |body: &[u8]| parse::items(&type_meta, body).map(Received::Items);
                    page(&client, &target, FULL_OBJECTS, limit, parse).await
                }
                Request::Watch { from, seconds } => {
                    let initial = from.is_none();
                    let lasts = Duration::from_secs(seconds.into());
                    let [least, most] = WATCH_GRACE;
                    let silence = lasts + (lasts / 6).clamp(least, most);
                    read_watch(&client, &target, &type_meta, initial, silence, &sender).await.map(|()| Received::Ended)
                }
            };
            // The request may have been canceled.
            let _ = sender.send(end.unwrap_or_else(Received::Failed)).await;
        })
    }

    /// Requests a page of a metadata-only list.
    pub(super) fn list_versions(
        client: Client,
        scope: &Scope,
        api_version: &str,
        limit: u32,
        continue_token: Option<&str>,
    ) -> Self {
        let target = scope.page(api_version, limit, continue_token);
        InFlight::start(|sender| async move {
            let end =
                page(&client, &target, METADATA, limit, |body| parse::versions(body).map(Received::Versions)).await;
            let _ = sender.send(end.unwrap_or_else(Received::Failed)).await;
        })
    }

    fn start<F: Future<Output = ()> + Send + 'static>(run: impl FnOnce(Sender<Received<T>>) -> F) -> Self {
        let (sender, responses) = mpsc::channel(2);
        InFlight { responses, _task: AbortOnDropHandle::new(tokio::spawn(run(sender))) }
    }

    /// Returns the next part of the response. Cancel safe.
    pub(super) async fn next(&mut self) -> Received<T> {
        let broken =
            || Received::Failed(Failure::new(FailureKind::Broken, "the request task exited without a response"));
        self.responses.recv().await.unwrap_or_else(broken)
    }
}

fn unreachable(error: &kube::Error) -> Failure {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let reason = error.to_string();
        // Many errors already include their source.
        if !text.contains(&reason) {
            text = format!("{text}: {reason}");
        }
        source = error.source();
    }
    Failure::new(FailureKind::Unreachable, text)
}

async fn send(client: &Client, target: &str, accept: &'static str, limit: Duration) -> Result<Response<Body>, Failure> {
    let request = HttpRequest::get(target).header(header::ACCEPT, accept).body(Body::empty());
    let request = request.map_err(|error| Failure::new(FailureKind::Unreachable, error.to_string()))?;
    let silent = |_| Failure::new(FailureKind::TimedOut, format!("no response within {} s", limit.as_secs()));
    let response = timeout(limit, client.send(request)).await.map_err(silent)?.map_err(|error| unreachable(&error))?;
    if response.status().is_success() {
        return Ok(response);
    }
    let code = response.status().as_u16();
    let retry_after = response.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    // The status code is enough if the body cannot be read.
    let body = read_body(response.into_body(), MAX_ERROR_BYTES).await.ok().flatten().unwrap_or_default();
    Err(parse::failure(code, retry_after, &body))
}

async fn next_chunk(body: &mut Body, limit: Duration) -> Result<Option<Bytes>, Failure> {
    loop {
        let silent = |_| Failure::new(FailureKind::TimedOut, format!("no data received for {} s", limit.as_secs()));
        match timeout(limit, body.frame()).await.map_err(silent)? {
            None => return Ok(None),
            Some(Err(error)) => {
                return Err(Failure::new(FailureKind::Broken, format!("response aborted: {error}")));
            }
            Some(Ok(frame)) => {
                if let Ok(bytes) = frame.into_data() {
                    return Ok(Some(bytes));
                }
            }
        }
    }
}

/// Returns `None` if the body is too long. The buffer is zeroed on drop because it may contain Secrets.
async fn read_body(mut body: Body, longest: usize) -> Result<Option<Zeroizing<Vec<u8>>>, Failure> {
    let mut read = Zeroizing::new(Vec::new());
    while let Some(bytes) = next_chunk(&mut body, IDLE_TIMEOUT).await? {
        if read.len() + bytes.len() > longest {
            return Ok(None);
        }
        read.extend_from_slice(&bytes);
    }
    Ok(Some(read))
}

/// Requests and parses a page of at most `limit` objects.
async fn page<T>(
    client: &Client,
    target: &str,
    accept: &'static str,
    limit: u32,
    parse: impl FnOnce(&[u8]) -> Result<Received<T>, Failure>,
) -> Result<Received<T>, Failure> {
    let can_shrink = limit > SMALLEST_PAGE;
    let longest = if can_shrink { MAX_PAGE_BYTES } else { SMALLEST_PAGE as usize * MAX_EVENT_BYTES };
    match read_body(send(client, target, accept, HEADER_TIMEOUT).await?.into_body(), longest).await? {
        Some(body) => parse(&body),
        None if can_shrink => Ok(Received::PageTooLarge),
        None => Err(Failure::new(FailureKind::Broken, format!("response exceeds {longest} bytes"))),
    }
}

async fn read_watch<T: Decode>(
    client: &Client,
    target: &str,
    type_meta: &TypeMeta,
    mut initial: bool,
    silence: Duration,
    sender: &Sender<Received<T>>,
) -> Result<(), Failure> {
    let mut body = send(client, target, FULL_OBJECTS, HEADER_TIMEOUT.min(silence)).await?.into_body();
    let gone = |_| Failure::new(FailureKind::Broken, "the watch was canceled");
    sender.send(Received::Opened).await.map_err(gone)?;
    let mut read = Zeroizing::new(Vec::new());
    // `read[..scanned]` contains no unprocessed newline.
    let mut scanned = 0;
    while let Some(bytes) = next_chunk(&mut body, if initial { IDLE_TIMEOUT.min(silence) } else { silence }).await? {
        read.extend_from_slice(&bytes);
        let received_at = Instant::now();
        let mut events = Vec::new();
        let mut begin = 0;
        let mut failure = None;
        while let Some(length) = read[scanned..].iter().position(|byte| *byte == b'\n') {
            let end = scanned + length;
            match parse::event(type_meta, &read[begin..end]) {
                Ok(event) => {
                    initial &= !matches!(event, Event::Bookmark { initial_end: true, .. });
                    events.push(event);
                }
                Err(why) => {
                    failure = Some(why);
                    break;
                }
            }
            begin = end + 1;
            scanned = begin;
        }
        read.drain(..begin);
        scanned = read.len();
        if !events.is_empty() {
            sender.send(Received::Events(events, received_at)).await.map_err(gone)?;
        }
        if let Some(failure) = failure {
            return Err(failure);
        }
        if read.len() > MAX_EVENT_BYTES {
            return Err(Failure::new(FailureKind::Broken, format!("event exceeds {MAX_EVENT_BYTES} bytes")));
        }
    }
    if read.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(FailureKind::Broken, "the stream ended in the middle of an event"))
    }
}
