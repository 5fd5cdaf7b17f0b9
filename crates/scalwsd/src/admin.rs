//! Serves the admin API on a Unix socket. The agent uses it to trigger reloads and to update member sets.

use std::convert::Infallible;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use proxy_api::Digest;
use proxy_api::admin::{
    ErrorResponse, JOURNAL_UNREADABLE, MemberSetsResponse, MembersResponse, PatchMembers, PutFreshness, PutMemberSets,
    PutMembers, UpstreamResponse, UpstreamsResponse,
};
use proxy_api::ticket_keys::TicketKey;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::UnixListener;
use tower::ServiceExt as _;
use traffic_views::Query;

use crate::clock;
use crate::handler::Proxy;
use crate::reload::{Cause, Loader, ReloadError};
use crate::telemetry::views::QUERY_PARTS_MAX;
use crate::tls::Ticketer;
use crate::upstream::member_sets::{Members, MembersError};

/// The request body limit in bytes, enough for a set of 100,000 members.
const BODY_MAX: usize = 16 << 20;

/// The state of the admin API.
#[derive(Clone)]
pub struct Admin {
    /// Performs reloads.
    pub loader: Arc<Loader>,
    /// Member sets.
    pub members: Arc<Members>,
    /// Supplies metrics and the connection count.
    pub proxy: Arc<Proxy>,
    /// Takes the fleet's session ticket keys.
    pub ticketer: Arc<Ticketer>,
}

/// Binds a Unix socket with mode 0600, replacing a stale socket file.
///
/// # Errors
/// Fails if another process is listening there or the directory is not writable.
pub fn bind(path: &Path) -> io::Result<UnixListener> {
    match std::os::unix::net::UnixStream::connect(path) {
        Ok(_) => {
            let why = format!("another process is listening on {}", path.display());
            return Err(io::Error::new(io::ErrorKind::AddrInUse, why));
        }
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => std::fs::remove_file(path)?,
        Err(_) => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

impl Admin {
    /// Serves requests until the future is dropped.
    pub async fn serve(self, listener: UnixListener) {
        let set = get(get_set).put(put_set).patch(patch_set).delete(delete_set);
        let router = Router::new()
            .route("/v1/reload", post(reload))
            .route("/v1/drain", post(drain))
            .route("/v1/config", get(async |admin: State<Admin>| json(StatusCode::OK, &admin.loader.config())))
            .route("/v1/freshness", put(put_freshness))
            .route("/v1/ticket-keys", put(put_ticket_keys))
            .route(
                "/v1/traffic",
                post(async |admin: State<Admin>| json(StatusCode::OK, &admin.proxy.telemetry.traffic.take())),
            )
            .route("/v1/views", post(views))
            .route("/v1/upstreams", get(list_sets).put(put_sets))
            .route("/v1/upstreams/", set.clone())
            .route("/v1/upstreams/{*set}", set)
            .route("/healthz", get("ok\n"))
            .route("/readyz", get(ready))
            .route("/metrics", get(metrics))
            .method_not_allowed_fallback(async || error(StatusCode::METHOD_NOT_ALLOWED, "method not allowed"))
            .fallback(async || error(StatusCode::NOT_FOUND, "no such endpoint"))
            .with_state(self);
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!(%error, repeats = true, "failed to accept an admin connection");
                    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                    continue;
                }
            };
            let router = router.clone();
            tokio::spawn(async move {
                let service = service_fn(move |request| router.clone().oneshot(request));
                let connection = hyper::server::conn::http1::Builder::new();
                if let Err(error) = connection.serve_connection(TokioIo::new(stream), service).await {
                    tracing::debug!(%error, "admin connection failed");
                }
            });
        }
    }

    fn set_updated(&self, result: Result<Digest, MembersError>) -> Response {
        self.proxy.metrics().member_updates.inc();
        match result {
            Ok(digest) => json(StatusCode::OK, &MembersResponse { digest }),
            Err(MembersError::Base(digest)) => json(StatusCode::CONFLICT, &MembersResponse { digest }),
            Err(invalid) => error(StatusCode::BAD_REQUEST, &invalid.to_string()),
        }
    }
}

async fn reload(admin: State<Admin>, body: Body) -> Result<Response, Response> {
    Ok(match admin.loader.reload(&read(body).await?).await {
        Ok(response) => json(StatusCode::OK, &response),
        Err(ReloadError(errors, Cause::Invalid)) => json(StatusCode::UNPROCESSABLE_ENTITY, &ErrorResponse { errors }),
        Err(ReloadError(errors, Cause::Journal)) => json(JOURNAL_UNREADABLE, &ErrorResponse { errors }),
    })
}

async fn drain(admin: State<Admin>) -> impl IntoResponse {
    admin.loader.drain().await;
    (StatusCode::ACCEPTED, format!("draining; {} connections are open\n", admin.proxy.connections.count()))
}

async fn ready(admin: State<Admin>) -> impl IntoResponse {
    if admin.loader.is_ready() {
        (StatusCode::OK, "ok\n")
    } else if admin.loader.is_draining() {
        (StatusCode::SERVICE_UNAVAILABLE, "draining\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "no configuration is loaded yet, or no listener is open\n")
    }
}

async fn metrics(admin: State<Admin>) -> impl IntoResponse {
    let stale = std::time::Duration::from_millis(admin.members.freshness.stale_ms(clock::now_ms()));
    admin.proxy.metrics().endpoints_stale_seconds.set(stale.as_secs_f64());
    let chunks = futures_util::stream::iter(admin.proxy.metrics().chunks()).then(|chunk| async {
        // These threads also serve requests.
        tokio::task::yield_now().await;
        Ok::<_, Infallible>(chunk)
    });
    ([(CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], Body::from_stream(chunks))
}

async fn views(admin: State<Admin>, body: Body) -> Result<Response, Response> {
    let query: Query = read(body).await?;
    let parts = query.failures.len() + query.watches.len();
    if parts > QUERY_PARTS_MAX {
        let why = format!("the query has {parts} scopes and watches, and at most {QUERY_PARTS_MAX} are allowed");
        return Err(error(StatusCode::BAD_REQUEST, &why));
    }

    // This visits every route, and the other threads also serve requests.
    let reporting = tokio::task::spawn_blocking(move || {
        let ejections = admin.proxy.snapshot.load_full().ejections(&query.failures);
        json(StatusCode::OK, &admin.proxy.telemetry.views.report(&query, ejections, clock::now_ms()))
    });
    reporting.await.map_err(|why| error(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string()))
}

async fn put_freshness(admin: State<Admin>, body: Body) -> Result<StatusCode, Response> {
    let PutFreshness { valid_ms, outage_ms } = read(body).await?;
    let now_ms = clock::now_ms();
    admin.members.freshness.confirm(now_ms, valid_ms);
    admin.members.freshness.report_outage(now_ms, outage_ms);
    Ok(StatusCode::NO_CONTENT)
}

async fn put_ticket_keys(admin: State<Admin>, body: Body) -> Result<StatusCode, Response> {
    admin.ticketer.set_fleet_keys(&read::<Vec<TicketKey>>(body).await?);
    Ok(StatusCode::NO_CONTENT)
}

async fn put_sets(admin: State<Admin>, body: Body) -> Result<Response, Response> {
    let PutMemberSets { sets } = read(body).await?;
    let digests =
        admin.members.put_all(sets).map_err(|invalid| error(StatusCode::BAD_REQUEST, &invalid.to_string()))?;
    admin.proxy.metrics().member_updates.inc_by(digests.len() as u64);
    Ok(json(StatusCode::OK, &MemberSetsResponse { digests }))
}

async fn list_sets(admin: State<Admin>, uri: http::Uri) -> Response {
    let unless = uri.query().and_then(|query| query.strip_prefix("unless=")?.parse().ok());
    if let Some(root) = unless.filter(|root: &Digest| *root == admin.members.root()) {
        return json(StatusCode::OK, &UpstreamsResponse { root, sets: Vec::new() });
    }
    let (root, sets) = admin.members.digests();
    json(StatusCode::OK, &UpstreamsResponse { root, sets })
}

async fn get_set(admin: State<Admin>, SetName(name): SetName) -> Response {
    let Some(set) = admin.members.get(&name) else { return error(StatusCode::NOT_FOUND, "no such member set") };
    let members = set.members.iter().map(ToString::to_string).collect();
    json(StatusCode::OK, &UpstreamResponse { digest: set.digest, members })
}

async fn put_set(admin: State<Admin>, SetName(name): SetName, body: Body) -> Result<Response, Response> {
    let PutMembers { members } = read(body).await?;
    Ok(admin.set_updated(admin.members.put(&name, shared(members))))
}

async fn patch_set(admin: State<Admin>, SetName(name): SetName, body: Body) -> Result<Response, Response> {
    let PatchMembers { base, add, remove } = read(body).await?;
    Ok(admin.set_updated(admin.members.patch(&name, base, &shared(add), &shared(remove))))
}

async fn delete_set(admin: State<Admin>, SetName(name): SetName) -> Response {
    if admin.members.remove(&name) {
        "deleted\n".into_response()
    } else {
        error(StatusCode::NOT_FOUND, "no such member set")
    }
}

fn shared(members: Vec<String>) -> Vec<Arc<str>> {
    members.into_iter().map(Arc::from).collect()
}

async fn read<T: DeserializeOwned>(body: Body) -> Result<T, Response> {
    let bytes = match axum::body::to_bytes(body, BODY_MAX).await {
        Ok(body) => body,
        Err(why) => return Err(error(StatusCode::PAYLOAD_TOO_LARGE, &why.to_string())),
    };
    // `curl -X POST` without a body means the same as an empty object.
    let bytes = if bytes.is_empty() { Bytes::from_static(b"{}") } else { bytes };
    serde_json::from_slice(&bytes).map_err(|e| error(StatusCode::BAD_REQUEST, &e.to_string()))
}

fn json(status: StatusCode, body: &impl Serialize) -> Response {
    match serde_json::to_vec(body) {
        Ok(bytes) => (status, [(CONTENT_TYPE, "application/json")], bytes).into_response(),
        Err(_) => (StatusCode::INTERNAL_SERVER_ERROR, "failed to serialize the response\n").into_response(),
    }
}

fn error(status: StatusCode, why: &str) -> Response {
    json(status, &ErrorResponse { errors: vec![why.to_owned()] })
}

/// The member set name in the request path. Unlike axum's `Path`, this rejects malformed percent-encoding.
struct SetName(String);

impl FromRequestParts<Admin> for SetName {
    type Rejection = Response;

    async fn from_request_parts(head: &mut Parts, _: &Admin) -> Result<SetName, Response> {
        let name = head.uri.path().strip_prefix("/v1/upstreams/").and_then(decode).map(SetName);
        name.ok_or_else(|| error(StatusCode::BAD_REQUEST, "the member set name must be percent-encoded UTF-8"))
    }
}

fn decode(segment: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let valid = !segment.contains('/') && segment.split('%').skip(1).all(is_escape);
    if valid { percent_decode_str(segment).decode_utf8().ok().map(String::from) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_names_are_one_percent_encoded_segment() {
        for name in ["demo/web%3A80/tcp", "ü/..:", ""] {
            let path = proxy_api::admin::upstream_path(name);
            assert_eq!(decode(path.strip_prefix("/v1/upstreams/").unwrap()).as_deref(), Some(name));
        }
        for bad in ["a/b", "%", "%2", "%zz", "%ff", "%+1"] {
            assert_eq!(decode(bad), None, "{bad:?}");
        }
    }
}
