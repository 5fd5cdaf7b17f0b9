//! Runs the same requests against this server and kube-apiserver, to verify that they agree.
//!
//! [`run`] executes `script.yaml` and returns a normalized transcript. `responses.json` is the transcript of Kubernetes
//! 1.37, which the cluster tests verify.

pub mod client;
mod compare;
mod differences;

use std::collections::BTreeMap;
use std::future::Future;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::request::{Method, Request, Response};
use compare::Labels;

pub use differences::differences;

const STEPS: &str = include_str!("script.yaml");
const RESPONSES: &str = include_str!("responses.json");
/// The polling limit for `until` steps. kube-apiserver applies CRD changes asynchronously.
const TRIES: u32 = 200;

/// An API server under test.
pub trait Api {
    /// Sends a request and returns the response.
    fn call(&mut self, request: &Request) -> impl Future<Output = Result<Response, String>>;

    /// Opens a named watch. Returns the response only if the watch is rejected.
    fn watch(&mut self, name: &str, request: &Request) -> impl Future<Output = Result<Option<Response>, String>>;

    /// Waits for the next event. Returns `None` at a clean end.
    fn event(&mut self, name: &str) -> impl Future<Output = Result<Option<Value>, String>>;

    /// Closes a watch.
    fn close(&mut self, name: &str);

    /// Discards the server's change history.
    fn compact(&mut self) -> impl Future<Output = Result<(), String>>;

    /// Waits between two polls.
    fn pause(&mut self) -> impl Future<Output = ()>;
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    /// The description.
    what: String,
    /// `GET /path`; together with `watch` it opens one.
    #[serde(default)]
    call: String,
    #[serde(default)]
    body: Option<Value>,
    #[serde(default)]
    accept: Option<String>,
    /// Variables extracted from the response, which later steps use as `${name}`.
    #[serde(default)]
    keep: BTreeMap<String, String>,
    /// Only the status code and the kind are compared.
    #[serde(default)]
    brief: bool,
    /// Repeats the request until it returns this status.
    #[serde(default)]
    until: Option<u16>,
    /// The name of a watch to open.
    #[serde(default)]
    watch: Option<String>,
    /// The name of a watch to read.
    #[serde(default)]
    from: Option<String>,
    /// The number of events to read; all by default.
    #[serde(default)]
    events: Option<usize>,
    #[serde(default)]
    compact: bool,
}

fn steps() -> Result<Vec<Step>, String> {
    serde_saphyr::from_str(STEPS).map_err(|error| error.to_string())
}

/// Runs the script and returns one entry per step.
///
/// # Errors
/// Fails if the script is invalid or a request gets no response.
pub async fn run(api: &mut impl Api) -> Result<Vec<Value>, String> {
    let steps = steps()?;
    let mut kept = BTreeMap::new();
    let mut labels = Labels::default();
    let mut transcript = Vec::new();
    for step in steps {
        let line = play(api, &step, &mut kept, &mut labels).await;
        let mut line = line.map_err(|why| format!("{}: {why}", step.what))?;
        line["step"] = step.what.into();
        transcript.push(line);
    }
    Ok(transcript)
}

/// Returns the transcript recorded from kube-apiserver.
///
/// # Errors
/// Fails if the recording is invalid.
pub fn responses() -> Result<Vec<Value>, String> {
    serde_json::from_str(RESPONSES).map_err(|error| error.to_string())
}

/// Serializes a transcript for `responses.json`.
pub fn write(transcript: &[Value]) -> String {
    let lines: Vec<String> = transcript.iter().map(Value::to_string).collect();
    format!("[\n{}\n]\n", lines.join(",\n"))
}

async fn play(
    api: &mut impl Api,
    step: &Step,
    kept: &mut BTreeMap<String, String>,
    labels: &mut Labels,
) -> Result<Value, String> {
    if step.compact {
        api.compact().await?;
        return Ok(json!({}));
    }
    if let Some(name) = &step.from {
        return Ok(json!({"events": read(api, name, step.events, labels).await?}));
    }
    let request = request(step, kept)?;
    if let Some(name) = &step.watch {
        let refused = api.watch(name, &request).await?;
        return Ok(refused.map_or_else(|| json!({"code": 200}), |response| labels.response(&response, step.brief)));
    }
    let mut response = api.call(&request).await?;
    if let Some(code) = step.until {
        for _ in 0..TRIES {
            if response.code == code {
                break;
            }
            api.pause().await;
            response = api.call(&request).await?;
        }
    }
    let object = response.object();
    for (name, pointer) in &step.keep {
        let value = object.pointer(pointer).and_then(Value::as_str);
        let value = value.ok_or_else(|| format!("no text at {pointer} of {object}"))?;
        kept.insert(name.clone(), value.to_owned());
    }
    Ok(labels.response(&response, step.brief))
}

/// Reads `count` events, or all of them, ignoring periodic bookmarks.
async fn read(api: &mut impl Api, name: &str, count: Option<usize>, labels: &mut Labels) -> Result<Vec<Value>, String> {
    let mut events = Vec::new();
    while count.is_none_or(|count| events.len() < count) {
        let Some(event) = api.event(name).await? else {
            if count.is_some() {
                events.push("the end".into());
            }
            break;
        };
        events.extend(labels.event(event));
    }
    if count.is_none() {
        api.close(name);
    }
    Ok(events)
}

/// Builds a step's request, substituting variables.
fn request(step: &Step, kept: &BTreeMap<String, String>) -> Result<Request, String> {
    let fill =
        |text: &str| kept.iter().fold(text.to_owned(), |text, (name, v)| text.replace(&format!("${{{name}}}"), v));
    let (method, target) = step.call.split_once(' ').ok_or("no method and path")?;
    let (method, content_type) = match method {
        "GET" => (Method::Get, ""),
        "POST" => (Method::Post, "application/json"),
        "PUT" => (Method::Put, "application/json"),
        "PATCH" => (Method::Patch, "application/merge-patch+json"),
        "DELETE" => (Method::Delete, "application/json"),
        other => return Err(format!("an unknown method: {other}")),
    };
    let mut request = Request::new(method, &fill(target));
    if let Some(body) = &step.body {
        content_type.clone_into(&mut request.content_type);
        request.body = fill(&body.to_string()).into();
    }
    if let Some(accept) = &step.accept {
        request.accept.clone_from(accept);
    }
    Ok(request)
}
