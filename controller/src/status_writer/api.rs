//! Sends the status writer's requests to the API server and classifies their errors.

use std::collections::HashSet;
use std::time::Duration;

use http::{Request, header};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::json;
use translate::ObjectId;

use super::event::{self, EventId};
use super::plan::Write;
use crate::source::cluster::{FIELD_MANAGER, KINDS};

/// The timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The page size for listing Events.
const PAGE: u32 = 500;
/// The maximum number of pages per list.
const PAGES: usize = 1_000;

/// A failed API server request.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error("the object was modified, or the Event already exists")]
    Conflict,
    #[error("the object or its namespace was deleted")]
    Gone,
    #[error("the API server is throttling requests")]
    Busy { retry_after_s: u32 },
    #[error("{0}")]
    Refused(String),
    /// The write may still have been applied.
    #[error("no response: {0}")]
    NoResponse(String),
}

impl WriteError {
    /// Returns the `result` label value.
    pub(super) fn as_str(&self) -> &'static str {
        match self {
            WriteError::Conflict => "conflict",
            WriteError::Gone => "gone",
            WriteError::Busy { .. } | WriteError::Refused(_) | WriteError::NoResponse(_) => "failed",
        }
    }
}

async fn response<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, WriteError> {
    let status = match tokio::time::timeout(TIMEOUT, request).await {
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(kube::Error::Api(status))) => status,
        Ok(Err(error)) => return Err(WriteError::NoResponse(error.to_string())),
        Err(_) => return Err(WriteError::NoResponse(format!("timed out after {TIMEOUT:?}"))),
    };
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    Err(match status.code {
        403 if causes.any(|cause| cause.reason == "NamespaceTerminating") => WriteError::Gone,
        404 => WriteError::Gone,
        409 => WriteError::Conflict,
        429 => {
            WriteError::Busy { retry_after_s: status.details.as_ref().map_or(0, |details| details.retry_after_seconds) }
        }
        code => WriteError::Refused(format!("HTTP {code}: {}", status.message)),
    })
}

/// Sends a write as controller replica `instance` and returns the resulting object as JSON.
pub(super) async fn send(
    client: &Client,
    object: &ObjectId,
    write: &Write,
    instance: &str,
    field_manager: &str,
) -> Result<String, WriteError> {
    let namespace = &object.key().namespace;
    let name = &object.key().name;
    let (request, form, body) = match write {
        Write::Status(stored, status) => {
            let kind = KINDS.iter().find(|kind| kind.name == object.kind()).ok_or(WriteError::Gone)?;
            let scope = if kind.namespaced { format!("/namespaces/{namespace}") } else { String::new() };
            let path = format!("/apis/{}{scope}/{}/{name}/status", stored.api_version, kind.plural);
            // The precondition keeps a former leader or a delayed request from overwriting newer status.
            let patch = json!({ "metadata": { "resourceVersion": stored.version.to_string() }, "status": status });
            (Request::patch(format!("{path}?fieldManager={field_manager}")), "application/merge-patch+json", patch)
        }
        Write::Event(stored, event) => {
            let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events?fieldManager={field_manager}");
            (Request::post(path), "application/json", event::object(object, stored, event, instance, Timestamp::now()))
        }
    };
    let request = request.header(header::CONTENT_TYPE, form).body(body.to_string().into_bytes());
    response(client.request_text(request.map_err(|error| WriteError::Refused(error.to_string()))?)).await
}

/// Adds this controller's existing Events in `namespaces` (empty means all) to `found`.
pub(super) async fn find_events(
    client: &Client,
    namespaces: &[String],
    found: &mut HashSet<EventId>,
) -> Result<(), WriteError> {
    let apis: Vec<Api<Event>> = match namespaces {
        [] => vec![Api::all(client.clone())],
        some => some.iter().map(|namespace| Api::namespaced(client.clone(), namespace)).collect(),
    };
    let mut result = Ok(());
    for api in apis {
        let mut query = ListParams::default().labels(&format!("{}={FIELD_MANAGER}", event::LABEL)).limit(PAGE);
        for _ in 0..PAGES {
            let page = match response(api.list_metadata(&query)).await {
                Ok(page) => page,
                // The other namespaces may still be readable.
                Err(error @ WriteError::Refused(_)) => {
                    result = Err(error);
                    break;
                }
                Err(error) => return Err(error),
            };
            found.extend(page.items.iter().filter_map(|event| EventId::in_name(event.metadata.name.as_deref()?)));
            query.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if query.continue_token.is_none() {
                break;
            }
        }
    }
    result
}
