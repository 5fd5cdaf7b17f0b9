//! Handles the requests for traffic views, on every listener. The listener supplies the [`Viewer`].

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::response::{IntoResponse, Response};
use config::text::sanitize;
use futures_util::{StreamExt as _, stream};
use http::{StatusCode, Uri, header};
use traffic_views::{FailingObjects, Filter, Scope, Subject, WatchRequest};

use super::{Api, MAX_BODY_BYTES, blocking, failure, json, parameter};
use crate::admin::restrict::traffic::Viewer;
use crate::traffic::scope::{self, NoScope};
use crate::traffic::{Refusal, Subscription};

pub(in crate::admin) const FAILURES: &str = "/v1/failures";
/// Ends a tenant's stream before the timeout of its connection. The client resumes it, so its token is reviewed again.
const TENANT_STREAM_DURATION: Duration = Duration::from_secs(50);
/// RFC 1123 label.
const NAMESPACE_BYTES_MAX: usize = 63;
const STATUS_RANGES_MAX: usize = 16;
const PATH_PREFIX_BYTES_MAX: usize = 256;
const REQUEST_ID_BYTES_MAX: usize = 128;
/// How much of a bad value an error quotes.
const QUOTED_MAX: usize = 80;

type Rejection = (StatusCode, String);

pub(super) async fn failures(State(api): State<Api>, Extension(viewer): Extension<Viewer>, uri: Uri) -> Response {
    if let Some(response) = api.unless_serving() {
        return response;
    }
    let namespace = parameter(&uri, "namespace").unwrap_or_default();
    let scope = match scope_of(&api, &viewer, &namespace, parameter(&uri, "object").as_deref()) {
        Ok(scope) => scope,
        Err((code, why)) => return failure(code, why),
    };

    match api.traffic.failures(viewer.account.clone(), Some(scope)).await {
        Ok(collected) => blocking(move || json(StatusCode::OK, &viewer.failures(&collected))).await,
        Err(refusal) => refused(&refusal),
    }
}

/// Only the listeners of administrators route to this.
pub(super) async fn failing_objects(State(api): State<Api>, Extension(viewer): Extension<Viewer>) -> Response {
    if let Some(response) = api.unless_serving() {
        return response;
    }

    match api.traffic.failures(viewer.account, None).await {
        Ok(found) => json(StatusCode::OK, &FailingObjects { objects: found.objects.clone(), coverage: found.coverage }),
        Err(refusal) => refused(&refusal),
    }
}

pub(super) async fn watch(State(api): State<Api>, Extension(viewer): Extension<Viewer>, body: Body) -> Response {
    if let Some(response) = api.unless_serving() {
        return response;
    }
    let (scope, request) = match watch_request(&api, &viewer, body).await {
        Ok(checked) => checked,
        Err((code, why)) => return failure(code, why),
    };

    match api.traffic.watch(viewer.account.clone(), scope, request.subject, request.after.as_deref()) {
        Ok(subscription) => {
            ([(header::CONTENT_TYPE, "application/x-ndjson")], lines(subscription, viewer)).into_response()
        }
        Err(refusal) => refused(&refusal),
    }
}

/// Returns a body that reads a frame only when the connection can take it.
fn lines(subscription: Subscription, viewer: Viewer) -> Body {
    let is_tenant = viewer.namespace().is_some();
    let frames =
        stream::unfold(subscription, async |mut subscription| Some((subscription.next().await?, subscription)));
    let lines = frames.map(move |frame| {
        let mut line = serde_json::to_vec(&viewer.frame(frame)).unwrap_or_default();
        line.push(b'\n');
        Ok::<_, Infallible>(line)
    });

    if is_tenant {
        return Body::from_stream(lines.take_until(tokio::time::sleep(TENANT_STREAM_DURATION)));
    }
    Body::from_stream(lines)
}

fn refused(refusal: &Refusal) -> Response {
    let code = match refusal {
        Refusal::TooManyScopes(_) | Refusal::TooManyStreams(_) | Refusal::TooManyTenantStreams => {
            StatusCode::TOO_MANY_REQUESTS
        }
        Refusal::NotLeading => StatusCode::MISDIRECTED_REQUEST,
    };
    failure(code, refusal.to_string())
}

async fn watch_request(api: &Api, viewer: &Viewer, body: Body) -> Result<(Scope, WatchRequest), Rejection> {
    let too_large = |_| (StatusCode::PAYLOAD_TOO_LARGE, "the request body is too large or incomplete".to_owned());
    let body = axum::body::to_bytes(body, MAX_BODY_BYTES).await.map_err(too_large)?;
    let request: WatchRequest = serde_json::from_slice(&body).map_err(|error| invalid(error.to_string()))?;

    if let Some(why) = viewer.denial(&request.subject) {
        return Err((StatusCode::FORBIDDEN, why.to_owned()));
    }
    if let Subject::Requests(filter) = &request.subject {
        check_filter(filter).map_err(invalid)?;
    }
    Ok((scope_of(api, viewer, &request.namespace, request.object.as_deref())?, request))
}

fn invalid(why: String) -> Rejection {
    (StatusCode::BAD_REQUEST, why)
}

/// An empty `namespace` is that of the object, or else that of the tenant.
fn scope_of(api: &Api, viewer: &Viewer, namespace: &str, object: Option<&str>) -> Result<Scope, Rejection> {
    let object = match object.filter(|text| !text.is_empty()) {
        Some(text) => Some(scope::parse_object(text).ok_or_else(|| {
            let text = sanitize(text, QUOTED_MAX);
            invalid(format!("object {text:?}: expected KIND/NAMESPACE/NAME, such as Ingress/shop/web"))
        })?),
        None => None,
    };

    let of_object = object.as_ref().map(|object| object.key().namespace.as_str());
    let named = [Some(namespace).filter(|name| !name.is_empty()), of_object, viewer.namespace()];
    let namespace = named.into_iter().flatten().next().unwrap_or_default();
    if named.into_iter().flatten().any(|other| other != namespace) {
        // The response is the same whether or not the other namespace exists.
        return Err(match viewer.namespace() {
            Some(own) => (StatusCode::FORBIDDEN, format!("the token gives access only to namespace {own}")),
            None => invalid("`object` is not in `namespace`; leave `namespace` out".to_owned()),
        });
    }

    if let Some(object) = &object {
        return scope::of_object(&api.status.report, object).map_err(|error| match error {
            NoScope::NoRequests(_) => invalid(error.to_string()),
            NoScope::NotFound(_) => (StatusCode::NOT_FOUND, error.to_string()),
        });
    }
    if namespace.is_empty() || namespace.len() > NAMESPACE_BYTES_MAX {
        let text = sanitize(namespace, QUOTED_MAX);
        return Err(invalid(format!("namespace {text:?}: expected a name of 1 to {NAMESPACE_BYTES_MAX} characters")));
    }
    Ok(Scope { namespace: namespace.to_owned(), objects: Vec::new() })
}

/// Bounds a filter, which every proxy evaluates for each request, and rejects one that can match nothing.
fn check_filter(filter: &Filter) -> Result<(), String> {
    let Filter { statuses, path_prefix, request_id, errors: _, min_duration_ms: _, client: _ } = filter;
    if statuses.len() > STATUS_RANGES_MAX {
        return Err(format!("`statuses` has {} ranges; use at most {STATUS_RANGES_MAX}", statuses.len()));
    }
    if let Some(range) = statuses.iter().find(|range| range.is_empty() || *range.start() < 100 || *range.end() > 999) {
        let range = format!("{}-{}", range.start(), range.end());
        return Err(format!("`statuses` has the range {range}; use an ascending range from 100 to 999"));
    }

    if let Some(prefix) = path_prefix
        && (!prefix.starts_with('/') || prefix.len() > PATH_PREFIX_BYTES_MAX)
    {
        let prefix = sanitize(prefix, QUOTED_MAX);
        return Err(format!(
            "`pathPrefix` is {prefix:?}; start it with / and use at most {PATH_PREFIX_BYTES_MAX} bytes"
        ));
    }
    if let Some(id) = request_id
        && (id.is_empty() || id.len() > REQUEST_ID_BYTES_MAX)
    {
        return Err(format!("`requestId` is {:?}; use 1 to {REQUEST_ID_BYTES_MAX} bytes", sanitize(id, QUOTED_MAX)));
    }
    Ok(())
}
