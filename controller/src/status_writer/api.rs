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
pub(super) enum Fault {
    #[error("the object has another version by now, or the Event is there")]
    Conflict,
    #[error("the object or its namespace is gone")]
    Gone,
    #[error("the API server asks for fewer requests")]
    Busy { retry_after_s: u32 },
    #[error("{0}")]
    Refused(String),
    /// The write may still have been applied.
    #[error("no answer: {0}")]
    Unanswered(String),
}

impl Fault {
    /// Returns the `result` label value.
    pub(super) fn as_str(&self) -> &'static str {
        match self {
            Fault::Conflict => "conflict",
            Fault::Gone => "gone",
            Fault::Busy { .. } | Fault::Refused(_) | Fault::Unanswered(_) => "failed",
        }
    }
}

async fn answer<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, Fault> {
    let status = match tokio::time::timeout(TIMEOUT, request).await {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(kube::Error::Api(status))) => status,
        Ok(Err(error)) => return Err(Fault::Unanswered(error.to_string())),
        Err(_) => return Err(Fault::Unanswered(format!("waited for {TIMEOUT:?}"))),
    };
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    Err(match status.code {
        403 if causes.any(|cause| cause.reason == "NamespaceTerminating") => Fault::Gone,
        404 => Fault::Gone,
        409 => Fault::Conflict,
        429 => Fault::Busy { retry_after_s: status.details.as_ref().map_or(0, |details| details.retry_after_seconds) },
        code => Fault::Refused(format!("HTTP {code}: {}", status.message)),
    })
}

/// Sends a write as controller replica `instance` and returns the resulting object as JSON.
pub(super) async fn send(client: &Client, object: &ObjectId, write: &Write, instance: &str) -> Result<String, Fault> {
    let (namespace, name) = (&object.key().namespace, &object.key().name);
    let (request, form, body) = match write {
        Write::Status(stored, status) => {
            let plural = KINDS.iter().find(|kind| kind.name == object.kind()).ok_or(Fault::Gone)?.plural;
            let path = format!("/apis/{}/namespaces/{namespace}/{plural}/{name}/status", stored.api_version);
            // The precondition keeps a former leader or a delayed request from overwriting newer status.
            let patch = json!({ "metadata": { "resourceVersion": stored.version.to_string() }, "status": status });
            (Request::patch(format!("{path}?fieldManager={FIELD_MANAGER}")), "application/merge-patch+json", patch)
        }
        Write::Event(stored, event) => {
            let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events?fieldManager={FIELD_MANAGER}");
            (Request::post(path), "application/json", event::object(object, stored, event, instance, Timestamp::now()))
        }
    };
    let request = request.header(header::CONTENT_TYPE, form).body(body.to_string().into_bytes());
    answer(client.request_text(request.map_err(|error| Fault::Refused(error.to_string()))?)).await
}

/// Adds this controller's existing Events in `namespaces` (empty means all) to `found`.
pub(super) async fn find_events(
    client: &Client,
    namespaces: &[String],
    found: &mut HashSet<EventId>,
) -> Result<(), Fault> {
    let places: Vec<Api<Event>> = match namespaces {
        [] => vec![Api::all(client.clone())],
        some => some.iter().map(|namespace| Api::namespaced(client.clone(), namespace)).collect(),
    };
    for place in places {
        let mut query = ListParams::default().labels(&format!("{}={FIELD_MANAGER}", event::LABEL)).limit(PAGE);
        for _ in 0..PAGES {
            let page = answer(place.list_metadata(&query)).await?;
            found.extend(page.items.iter().filter_map(|event| EventId::in_name(event.metadata.name.as_deref()?)));
            query.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if query.continue_token.is_none() {
                break;
            }
        }
    }
    Ok(())
}
