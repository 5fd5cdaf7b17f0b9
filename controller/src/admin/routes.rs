//! Routes and handles the requests of the admin API.

mod changes;
pub(super) mod tenant;
pub(super) mod traffic;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use config::Domain;
use http::{Method, StatusCode, Uri, header};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use status::{
    Event, Excerpts, Failure, Overview, OwnerStatus, Paused, READYZ_PAUSED_PREFIX, WaitRequest, WaitResponse,
};
use tower_http::compression::CompressionLayer;
use translate::{HostOwner, NamespacedName, ObjectId, ObjectKind};

use super::access::Access;
use super::excerpt::Incomplete;
use super::wait::{self, WaitError};
use super::{HOSTS, page, restrict};
use crate::changes::route_list;
use crate::pipeline::{DebugView, Scan, Stopped, WorkerHandle};
use crate::report::objects::ownership;
use crate::report::{Report, StatusView};
use crate::source::cluster::WatchStates;
use crate::tasks::Tasks;
use crate::telemetry::metrics::Registry;
use crate::traffic::Traffic;

pub(super) const MAX_BODY_BYTES: usize = 64 * 1024;
/// RFC 1035 section 2.3.4.
const MAX_HOST_BYTES: usize = 255;
const TENANT_ROUTES_MAX: usize = 5_000;
const SYNCING: &str = "the initial sync is not complete";
const PIPELINE_TIMEOUT: Duration = Duration::from_millis(500);
const OBJECTS: &str = "/v1/objects/";

/// The state of the admin API's handlers.
#[derive(Clone, Debug)]
pub struct Api {
    /// The replica is not ready once one of these has failed.
    pub tasks: Tasks,
    /// The status of fleets and objects.
    pub status: StatusView,
    /// The pipeline thread, for rescans and confirmations.
    pub worker: WorkerHandle,
    /// The collector of the traffic views.
    pub traffic: Arc<Traffic>,
    /// The health of the API server watches; empty for a manifest directory.
    pub watches: Arc<WatchStates>,
    /// The metrics to export.
    pub registry: Arc<Registry>,
    /// The command that error messages suggest for approving a mass deletion.
    pub confirm_command: String,
    /// Whether to serve the status page.
    pub page: bool,
    /// The `holderIdentity` of this process, which followers probe for.
    pub identity: String,
    /// One permit for `POST /v1/diff`, which may translate the whole cluster.
    pub previews: Arc<tokio::sync::Semaphore>,
}

pub(super) fn router(api: Api, access: Access) -> Router {
    let disabled = (StatusCode::NOT_FOUND, "the status page is disabled; enable it with --status-page\n");
    let page = if api.page { page::router() } else { Router::new().route("/", get(disabled)) };
    Router::new()
        .route("/healthz", get("ok\n"))
        .route("/readyz", get(ready))
        .route("/identity", get(api.identity.clone()))
        .route("/metrics", get(metrics).layer(CompressionLayer::new()))
        .route("/v1/status", get(document))
        .route("/v1/overview", get(overview))
        .route(OBJECTS, get(object))
        .route("/v1/objects/{*object}", get(object))
        .route("/v1/search", get(search))
        .route("/v1/routes", get(|State(api), uri: Uri| routes(api, parameter(&uri, "namespace"), false, uri)))
        .route("/v1/owners", get(owners))
        .route(HOSTS, get(|State(api), uri| host(api, None, uri)))
        .route("/v1/hosts/{*name}", get(|State(api), uri| host(api, None, uri)))
        .route(traffic::FAILURES, get(traffic::failures))
        .route("/v1/failing-objects", get(traffic::failing_objects))
        .route("/v1/watch", post(traffic::watch))
        .route("/v1/wait", post(wait))
        .route("/v1/confirm", post(confirm))
        .route("/v1/history", get(changes::history))
        .route("/v1/diff", post(changes::diff))
        .route("/v1/promote", post(changes::promote))
        .route("/debug/objects", get(|api| debug(api, DebugView::Objects)))
        .route("/debug/config", get(|api| debug(api, DebugView::Config)))
        .route("/debug/agents", get(debug_agents))
        .with_state(api)
        .merge(page)
        .fallback((StatusCode::NOT_FOUND, "not found\n"))
        // Must come last: a layer does not cover routes that are added after it.
        .layer(middleware::from_fn_with_state(access, authorize))
}

async fn authorize(State(access): State<Access>, request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    head.extensions.insert(access.viewer());
    let is_probe =
        head.method == Method::GET && matches!(head.uri.path(), "/healthz" | "/readyz" | "/metrics" | "/identity");
    let denial = if is_probe { None } else { access.denial(&head) };
    match denial {
        Some(why) if access == Access::Probes => failure(StatusCode::NOT_FOUND, why),
        Some(why) => failure(StatusCode::FORBIDDEN, why),
        None => next.run(Request::from_parts(head, body)).await,
    }
}

/// Ready after the initial sync. Later source errors are listed but do not affect readiness.
async fn ready(State(api): State<Api>) -> impl IntoResponse {
    if let Some(failure) = api.tasks.failure() {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{failure}\n"));
    }
    let (code, first) = if api.status.fleets.is_published() {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the initial sync is not complete\n")
    };
    let paused =
        api.status.report.read(|report| report.objects().paused().map(|why| format!("{READYZ_PAUSED_PREFIX}{why}\n")));
    (code, format!("{first}{}{}", paused.unwrap_or_default(), api.watches.errors()))
}

async fn metrics(State(api): State<Api>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], api.registry.text())
}

async fn document(State(api): State<Api>, uri: Uri) -> Response {
    let namespace = parameter(&uri, "namespace");
    blocking(move || json(StatusCode::OK, &api.status.lazy_document(namespace.as_deref()))).await
}

async fn overview(State(api): State<Api>) -> Response {
    if api.is_starting() {
        return failure(StatusCode::SERVICE_UNAVAILABLE, SYNCING);
    }
    let stale_reason = api.watches.errors().lines().next().map(str::to_owned);
    blocking(move || json(StatusCode::OK, &Overview { stale_reason, ..api.status.overview() })).await
}

fn object_in(uri: &Uri) -> Result<ObjectId, (StatusCode, String)> {
    let reference = uri.path().strip_prefix(OBJECTS).unwrap_or_default();
    let [kind, namespace, name] = reference.splitn(3, '/').collect::<Vec<_>>()[..] else {
        return Err((StatusCode::BAD_REQUEST, "expected KIND/NAMESPACE/NAME, such as Ingress/shop/web".to_owned()));
    };
    let unknown = || (StatusCode::NOT_FOUND, format!("the controller does not read objects of kind {kind:?}"));
    Ok(ObjectId::new(ObjectKind::parse(kind).ok_or_else(unknown)?, NamespacedName::new(namespace, name)))
}

async fn object(State(api): State<Api>, uri: Uri) -> Response {
    let object = match object_in(&uri) {
        Ok(object) => object,
        Err((code, why)) => return failure(code, why),
    };
    let contested = api.contested_hosts(&object).await;
    let error = api.watch_error();
    let StatusView { report: shared, fleets } = &api.status;
    if shared.read(Report::leads) && !fleets.is_published() {
        return failure(StatusCode::SERVICE_UNAVAILABLE, SYNCING);
    }
    let exclusion = api.watches.exclusion(&object.key().namespace);
    let error = exclusion.clone().or(error);
    match shared.read(|report| report.leads().then(|| report.why(&object, error, fleets, shared.now_us()))) {
        None => api.not_leading(),
        Some(None) => match exclusion {
            Some(why) => failure(StatusCode::NOT_FOUND, format!("the controller has no status for {object}: {why}")),
            None => blocking(move || not_found(&object, &api.status.similar(&object, None), "status -o wide")).await,
        },
        Some(Some(mut why)) => {
            why.object.events.extend(contested);
            json(StatusCode::OK, &why)
        }
    }
}

fn not_found(object: &ObjectId, similar: &[String], list: &str) -> Response {
    let hint = match similar {
        [] => format!("run `scalwsctl {list}` to list all objects"),
        _ => format!("did you mean {}?", similar.join(" or ")),
    };
    let causes = "it does not exist, its namespace is not watched, or its kind has no status";
    failure(StatusCode::NOT_FOUND, format!("the controller has no status for {object}: {causes}; {hint}"))
}

async fn search(State(api): State<Api>, uri: Uri) -> Response {
    let Some(text) = parameter(&uri, "q").map(|text| text.to_ascii_lowercase()) else {
        return failure(StatusCode::BAD_REQUEST, "expected ?q=TEXT, with a host or part of a name");
    };
    if let Some(response) = api.unless_serving() {
        return response;
    }
    blocking(move || json(StatusCode::OK, &api.status.search(&text))).await
}

async fn routes(api: Api, namespace: Option<String>, is_tenant: bool, uri: Uri) -> Response {
    if let Some(response) = api.unless_serving() {
        return response;
    }
    let text = parameter(&uri, "q").unwrap_or_default().to_ascii_lowercase();
    let limit = limit(&uri).min(if is_tenant { TENANT_ROUTES_MAX } else { usize::MAX });
    let query = route_list::Query { namespace, text, limit, is_tenant };
    blocking(move || json(StatusCode::OK, &route_list::list(&api.status, &query))).await
}

async fn owners(State(api): State<Api>, uri: Uri) -> Result<Response, Stopped> {
    if let Some(response) = api.unless_serving() {
        return Ok(response);
    }
    let objects_in = |namespace: String| api.status.objects_in(Some(&namespace), |_, id| id.clone()).collect();
    let hosts = api.worker.host_owners(parameter(&uri, "namespace").map(objects_in)).await?;
    Ok(blocking(move || json(StatusCode::OK, &Vec::from_iter(hosts.into_iter().map(owner_status)))).await)
}

fn owner_status(host: HostOwner) -> OwnerStatus {
    OwnerStatus {
        fleet: host.fleet.to_string(),
        host: host.host.as_ref().map(Domain::as_written).unwrap_or_default().to_owned(),
        port: host.port.map(|port| port.to_string()),
        routes: host.is_for_routes,
        owner: host.owner.clone().ok(),
        refusal: host.owner.err(),
        assigned: host.is_assigned,
        since: host.since.and_then(|since| Timestamp::from_second(since.into()).ok()).map(|time| time.to_string()),
        shared_with: host.shared_with.into_iter().collect(),
        waiting: host.waiting.iter().map(ToString::to_string).collect(),
    }
}

/// Responds with what `namespace` may see, or with everything.
async fn host(api: Api, namespace: Option<String>, uri: Uri) -> Response {
    let name = uri.path().strip_prefix(HOSTS).unwrap_or_default().to_ascii_lowercase();
    if name.len() > MAX_HOST_BYTES {
        return failure(StatusCode::BAD_REQUEST, format!("the host name is longer than {MAX_HOST_BYTES} bytes"));
    }
    if let Some(response) = api.unless_serving() {
        return response;
    }
    let stale_reason =
        api.status.report.read(|report| report.objects().paused().map(str::to_owned)).or_else(|| api.watch_error());
    let stale_reason = if namespace.is_some() { restrict::stale_reason(stale_reason) } else { stale_reason };
    blocking(move || match api.status.excerpts(&name, namespace.as_deref()) {
        Ok(fleets) => json(StatusCode::OK, &Excerpts { fleets, stale_reason, namespace }),
        Err(Incomplete::TooLarge) => failure(
            StatusCode::UNPROCESSABLE_ENTITY,
            "the routes of this host are too large for the tenant API; use `explain --dir`, or ask an administrator",
        ),
        Err(Incomplete::Changed) => {
            failure(StatusCode::SERVICE_UNAVAILABLE, "the host changed while it was being read; try again")
        }
    })
    .await
}

async fn wait_request(body: Body) -> Result<WaitRequest, (StatusCode, String)> {
    let too_large = |_| (StatusCode::PAYLOAD_TOO_LARGE, "the request body is too large or incomplete".to_owned());
    let body = axum::body::to_bytes(body, MAX_BODY_BYTES).await.map_err(too_large)?;
    let request: WaitRequest =
        serde_json::from_slice(&body).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    // Each is compared with every object, under the lock of the report.
    if request.kinds.len() > ObjectKind::ALL.len() {
        return Err((StatusCode::BAD_REQUEST, "`kinds` lists more kinds than there are".to_owned()));
    }
    Ok(request)
}

async fn wait(State(api): State<Api>, body: Body) -> Response {
    match wait_request(body).await {
        Ok(request) => wait_response(&api, wait::wait(&api.status, &api.worker, &request, false).await),
        Err((code, why)) => failure(code, why),
    }
}

fn wait_response(api: &Api, result: Result<WaitResponse, WaitError>) -> Response {
    match result {
        Ok(mut response) if response.live && response.paused.is_some() => {
            response.paused = response.paused.map(|paused| api.with_confirm_hint(&paused.message));
            json(StatusCode::CONFLICT, &response)
        }
        Ok(response) => json(if response.live { StatusCode::OK } else { StatusCode::REQUEST_TIMEOUT }, &response),
        Err(WaitError::Paused(message)) => api.paused(&message),
        Err(WaitError::NotLeading) => api.not_leading(),
        Err(WaitError::UnknownProxies(fleet)) => failure(
            StatusCode::BAD_REQUEST,
            format!(
                "a strict wait needs the number of proxies, which the controller does not know for fleet {fleet}; \
                 pass --replicas, or start the controller with --agent-auth pod-token or --expect-agent"
            ),
        ),
        Err(WaitError::Stopping) => Stopped.into_response(),
    }
}

async fn confirm(State(api): State<Api>) -> Result<Response, Stopped> {
    Ok(match api.worker.confirm().await? {
        Scan::Published(_) => json(StatusCode::OK, &json!({ "confirmed": true })),
        Scan::Paused(message) => api.paused(&message),
    })
}

async fn debug(State(api): State<Api>, view: DebugView) -> Result<Response, Stopped> {
    Ok(json(StatusCode::OK, &api.worker.debug(view).await?))
}

async fn debug_agents(State(api): State<Api>) -> Response {
    json(StatusCode::OK, &api.status.report.read(agents))
}

fn agents(report: &Report) -> Value {
    let fleets = report.proxies().fleets().iter().map(|(name, fleet)| {
        let agents = fleet.agents.iter().map(|(name, agent)| {
            json!({
                "name": name,
                "uid": agent.uid,
                "connected": agent.connected,
                "scalwsd": agent.scalwsd_version,
                "applied": agent.applied.map(|v| v.to_string()),
                "root": agent.root.map(|root| root.to_string()),
                "memberVersion": agent.member_version,
                "notLive": agent.not_live.values().collect::<Vec<_>>(),
                "refused": agent.refused.as_ref().map(|r| json!({
                    "version": r.version.to_string(), "code": r.code, "message": r.message, "transient": r.transient,
                })),
                "refusedSets": agent.refused_sets,
                "lastSeenUs": agent.last_seen_us,
                "lagUs": agent.lag_us,
            })
        });
        json!({ "fleet": name.to_string(), "version": fleet.version.to_string(), "agents": agents.collect::<Vec<_>>() })
    });
    json!({ "fleets": fleets.collect::<Vec<_>>() })
}

fn parameter(uri: &Uri, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

fn limit(uri: &Uri) -> usize {
    parameter(uri, "limit").and_then(|limit| limit.parse().ok()).unwrap_or(usize::MAX)
}

impl Api {
    /// Returns the response of a replica that is not serving agents.
    pub(super) fn unless_serving(&self) -> Option<Response> {
        if !self.status.report.read(Report::leads) {
            return Some(self.not_leading());
        }
        (!self.status.fleets.is_published()).then(|| failure(StatusCode::SERVICE_UNAVAILABLE, SYNCING))
    }

    /// Returns the warnings about the hosts of an object for which another namespace waits. There are none while the
    /// pipeline is busy, because `why` is needed most at that time.
    async fn contested_hosts(&self, object: &ObjectId) -> Vec<Event> {
        match tokio::time::timeout(PIPELINE_TIMEOUT, self.worker.contested_hosts(object.clone())).await {
            Ok(Some(hosts)) => ownership::contested_events(hosts).collect(),
            Ok(None) | Err(_) => Vec::new(),
        }
    }

    /// Returns whether the initial sync is under way and nothing holds it up, so that an overview would be empty.
    fn is_starting(&self) -> bool {
        let leads_unpaused = |report: &Report| report.leads() && report.objects().paused().is_none();
        !self.status.fleets.is_published() && self.watch_error().is_none() && self.status.report.read(leads_unpaused)
    }

    /// Describes the first failing watch. An excluded namespace does not make the objects of others stale.
    fn watch_error(&self) -> Option<String> {
        self.watches.failures().lines().next().map(str::to_owned)
    }

    fn not_leading(&self) -> Response {
        let hint = match self.status.report.read(|report| report.leader_address().map(str::to_owned)) {
            Some(leader) => format!("the leader is {leader}"),
            None => "a leader election is in progress".to_owned(),
        };
        failure(StatusCode::MISDIRECTED_REQUEST, format!("this controller replica is not the leader; {hint}"))
    }

    fn with_confirm_hint(&self, why: &str) -> Paused {
        let message = format!("{why}; to approve the deletion: {}", self.confirm_command);
        Paused { message, why: Some(why.to_owned()) }
    }

    fn paused(&self, why: &str) -> Response {
        let paused = Some(self.with_confirm_hint(why));
        json(StatusCode::CONFLICT, &WaitResponse { paused, ..WaitResponse::default() })
    }
}

/// Builds a large response on the blocking pool, so that it cannot delay sessions.
async fn blocking(build: impl FnOnce() -> Response + Send + 'static) -> Response {
    tokio::task::spawn_blocking(build).await.unwrap_or_else(internal_error)
}

fn json(code: StatusCode, value: &impl serde::Serialize) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/json")];
    serde_json::to_vec(value).map_or_else(internal_error, |body| (code, headers, body).into_response())
}

fn internal_error(error: impl std::error::Error) -> Response {
    tracing::error!(%error, "failed to build an admin API response");
    (StatusCode::INTERNAL_SERVER_ERROR, "failed to build the response\n").into_response()
}

pub(super) fn failure(code: StatusCode, error: impl Into<String>) -> Response {
    json(code, &Failure { error: error.into() })
}

impl IntoResponse for Stopped {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{self}\n")).into_response()
    }
}
