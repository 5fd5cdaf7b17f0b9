//! Handles the requests for the history, for a preview of manifests, and for the promotion of settings.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use config::ResourceId;
use http::{StatusCode, Uri};
use status::ChangeRecord;
use translate::{Engine, FleetName};

use super::{Api, blocking, failure, json, limit, parameter};
use crate::changes::memory_guard::MemoryGuard;
use crate::changes::preview::{PreviewError, preview};
use crate::pipeline::Stopped;
use crate::report::history::Query;

/// The maximum size of the manifests of a preview.
const MANIFEST_BYTES_MAX: usize = 16 << 20;

pub(super) async fn history(State(api): State<Api>, uri: Uri) -> Response {
    if let Some(response) = api.unless_serving() {
        return response;
    }
    blocking(move || json(StatusCode::OK, &changes(&api, &query(&uri), limit(&uri)))).await
}

pub(super) fn query(uri: &Uri) -> Query {
    let [fleet, namespace, host, object] = ["fleet", "namespace", "host", "object"].map(|name| parameter(uri, name));
    let host = host.map(|host| host.split(':').next().unwrap_or_default().to_ascii_lowercase());
    Query { fleet, namespace, host, object }
}

pub(super) fn changes(api: &Api, query: &Query, limit: usize) -> Vec<ChangeRecord> {
    let shared = &api.status.report;
    shared.update(|report| {
        report.check_history(shared.now_us());
        report.changes(query, limit, shared.now_us())
    })
}

pub(super) async fn promote(State(api): State<Api>, uri: Uri) -> Result<Response, Stopped> {
    if let Some(response) = api.unless_serving() {
        return Ok(response);
    }
    // The operator means the settings that were applied before this request.
    api.worker.rescan().await?;
    let promoted = api.worker.promote(parameter(&uri, "fleet")).await?;
    Ok(json(StatusCode::OK, &Vec::from_iter(promoted.iter().map(ToString::to_string))))
}

pub(super) async fn diff(State(api): State<Api>, body: Body) -> Result<Response, Stopped> {
    let Ok(body) = axum::body::to_bytes(body, MANIFEST_BYTES_MAX).await else {
        return Ok(failure(StatusCode::PAYLOAD_TOO_LARGE, "the manifests exceed 16 MiB; split them"));
    };
    if let Some(response) = api.unless_serving() {
        return Ok(response);
    }
    let permit = Arc::clone(&api.previews).acquire_owned().await.map_err(|_| Stopped)?;
    api.worker.catch_up().await?;
    let engine = api.worker.snapshot().await?;
    Ok(blocking(move || {
        let _permit = permit;
        let guard = MemoryGuard::new(process::usage::memory_limit());
        respond_to_diff(&api, engine, body.into(), &guard)
    })
    .await)
}

/// Takes the engine and the body by value, so that both are freed before the guard returns free memory.
fn respond_to_diff(api: &Api, engine: Engine, body: Vec<u8>, guard: &MemoryGuard) -> Response {
    // The error text could quote a Secret.
    let Ok(objects) = serde_json::from_slice(&body) else {
        return failure(StatusCode::BAD_REQUEST, "expected a JSON list of Kubernetes objects");
    };

    let users_of = |fleet: &FleetName, id: &ResourceId| {
        api.status.report.read(|report| Vec::from_iter(report.objects().users_of(fleet, &id.to_string()).cloned()))
    };
    match preview(&engine, objects, &users_of, guard) {
        Ok(diff) => json(StatusCode::OK, &diff),
        Err(error @ PreviewError::Invalid(_)) => failure(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        Err(error @ PreviewError::OutOfMemory) => failure(StatusCode::INSUFFICIENT_STORAGE, error.to_string()),
    }
}
