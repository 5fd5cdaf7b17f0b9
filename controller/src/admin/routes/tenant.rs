//! Handles the requests of one authenticated namespace. A request that is not listed here is denied.

use std::time::{Duration, SystemTime};

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, State};
use axum::response::Response;
use axum::routing::{get, post};
use http::{StatusCode, Uri};
use status::{WaitRequest, namespace_of};

use super::{
    Api, blocking, changes, failure, host, json, limit, not_found, object_in, routes, traffic, wait_request,
    wait_response,
};
use crate::admin::restrict;
use crate::admin::wait::{self, WaitError};
use crate::report::history::Query;

/// The longest wait in one request, in milliseconds. The client repeats it.
const WAIT_MS_MAX: u64 = 50_000;
/// A wait checks every watch against the API server. The waits of all tenants begin together, once in this many
/// milliseconds, and share that check.
const WAIT_PERIOD_MS: u128 = 500;

/// The namespace of the caller.
#[derive(Clone, Debug)]
pub(in crate::admin) struct Tenant(pub(in crate::admin) String);

type Caller = Extension<Tenant>;

pub(in crate::admin) fn router(api: Api) -> Router {
    let host = |State(api), Extension(Tenant(namespace)), uri| host(api, Some(namespace), uri);
    Router::new()
        .route("/v1/objects/{*object}", get(object))
        .route("/v1/hosts/{*name}", get(host))
        .route("/v1/routes", get(list_routes))
        .route("/v1/history", get(history))
        .route(traffic::FAILURES, get(traffic::failures))
        .route("/v1/watch", post(traffic::watch))
        .route("/v1/wait", post(wait))
        .with_state(api)
        .fallback(async || failure(StatusCode::FORBIDDEN, "only administrators may send this request"))
}

/// Returns the response to a request that names another namespace. It is the same whether or not that exists.
fn unless_own(namespace: &str, named: Option<&str>) -> Option<Response> {
    let is_other = named.is_some_and(|named| named != namespace);
    is_other.then(|| failure(StatusCode::FORBIDDEN, format!("the token gives access only to namespace {namespace}")))
}

async fn object(State(api): State<Api>, Extension(Tenant(namespace)): Caller, uri: Uri) -> Response {
    let object = match object_in(&uri) {
        Ok(object) => object,
        Err((code, why)) => return failure(code, why),
    };
    if let Some(denied) = unless_own(&namespace, Some(&object.key().namespace)) {
        return denied;
    }
    let contested = api.contested_hosts(&object).await;
    let error = api.watches.exclusion(&namespace).or(api.watch_error());
    blocking(move || {
        let status = &api.status;
        match status.report.read(|report| report.why(&object, error, &status.fleets, status.report.now_us())) {
            Some(mut why) => {
                why.object.events.extend(contested);
                json(StatusCode::OK, &restrict::why(why, &namespace))
            }
            None => not_found(&object, &status.similar(&object, Some(&namespace)), "routes"),
        }
    })
    .await
}

async fn list_routes(State(api): State<Api>, Extension(Tenant(namespace)): Caller, uri: Uri) -> Response {
    match unless_own(&namespace, super::parameter(&uri, "namespace").as_deref()) {
        Some(denied) => denied,
        None => routes(api, Some(namespace), true, uri).await,
    }
}

async fn history(State(api): State<Api>, Extension(Tenant(namespace)): Caller, uri: Uri) -> Response {
    let query = changes::query(&uri);
    let named = [query.namespace.as_deref(), query.object.as_deref().map(namespace_of)];
    if let Some(denied) = named.into_iter().find_map(|named| unless_own(&namespace, named)) {
        return denied;
    }
    blocking(move || {
        // Whether a change of another namespace concerns some host or fleet is not for the caller to find out.
        let visible = Query { namespace: Some(namespace.clone()), object: query.object, ..Query::default() };
        let all = changes::changes(&api, &visible, usize::MAX).into_iter();
        let mut changes: Vec<_> = all.filter_map(|change| restrict::change(change, &namespace)).collect();
        if let Some(host) = &query.host {
            let covers = |effect: &status::Effect| status::hostnames_admit(std::slice::from_ref(&effect.host), host);
            changes.retain(|change| change.effects.iter().any(covers));
        }
        changes.drain(..changes.len().saturating_sub(limit(&uri)));
        json(StatusCode::OK, &changes)
    })
    .await
}

async fn wait(State(api): State<Api>, Extension(Tenant(namespace)): Caller, body: Body) -> Response {
    let request = match wait_request(body).await {
        Ok(request) => request,
        Err((code, why)) => return failure(code, why),
    };
    if let Some(denied) = unless_own(&namespace, request.namespace.as_deref()) {
        return denied;
    }
    let timeout_ms = request.timeout_ms.min(WAIT_MS_MAX);
    let request = WaitRequest { namespace: Some(namespace.clone()), agents: Vec::new(), timeout_ms, ..request };
    let phase_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() % WAIT_PERIOD_MS;
    tokio::time::sleep(Duration::from_millis(u64::try_from(WAIT_PERIOD_MS - phase_ms).unwrap_or(0))).await;
    match wait::wait(&api.status, &api.worker, &request, true).await {
        Ok(response) => wait_response(&api, Ok(restrict::wait(response, &namespace))),
        Err(WaitError::Paused(_)) => wait_response(&api, Err(WaitError::Paused(restrict::STALE.to_owned()))),
        Err(error) => wait_response(&api, Err(error)),
    }
}
