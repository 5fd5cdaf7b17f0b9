//! Handles a request: validates it, finds its route, checks the policies and runs the action.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue, LOCATION};
use http::request::Parts;
use http::{Method, Response, StatusCode, Version};
use router::{MatchBudget, MatchError, redirect};
use tokio::sync::watch;

use crate::budget::{Budget, Charge, EVICTED};
use crate::forward::{self, fixed_response, grpc, local_response, over_budget};
use crate::peer::{OpenConnections, Peer};
use crate::policy::{Admission, AdmissionRequest, Admitted, Denial, Reason};
use crate::protocol::body::{ReceivedBody, ResponseBody, UnreadBody};
use crate::protocol::compression;
use crate::protocol::headers::subrequest::{self, Subrequest};
use crate::protocol::headers::{Origin, request_memory};
use crate::protocol::validate::{self, Rejection};
use crate::snapshot::route::{self, Action, Route, Routes};
use crate::snapshot::{Handshake, Host, Listener, MatchedHost, Protocol, Snapshot, is_gateway_listener};
use crate::telemetry::{Metrics, RequestRecord, Telemetry};
use crate::tls::client_auth::{self, ClientAuth, ClientAuthResult};

/// The state that all connections share.
#[derive(Debug)]
pub struct Proxy {
    /// The active configuration.
    pub snapshot: ArcSwap<Snapshot>,
    /// Notified after each change of `snapshot`.
    pub reloads: watch::Sender<()>,
    /// How long a stream stays open after its route is gone.
    pub drain_timeout: Duration,
    /// The metrics and the access log.
    pub telemetry: Arc<Telemetry>,
    /// The open client connections.
    pub connections: Arc<OpenConnections>,
    /// The memory and file descriptors that traffic may use.
    pub budget: Arc<Budget>,
}

impl Proxy {
    /// Creates a proxy with an empty configuration.
    pub fn new(telemetry: Telemetry, budget: Arc<Budget>, drain_timeout: Duration) -> Arc<Proxy> {
        let connections = OpenConnections::new(telemetry.metrics.connections_active.clone());
        let (snapshot, reloads) = (ArcSwap::default(), watch::Sender::new(()));
        Arc::new(Proxy { snapshot, reloads, drain_timeout, telemetry: Arc::new(telemetry), connections, budget })
    }

    /// Returns the metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.telemetry.metrics
    }
}

/// Handles the requests of one connection.
pub(crate) struct Handler {
    pub(crate) proxy: Arc<Proxy>,
    /// Supplies the options if the connection outlives its listener.
    pub(crate) accepted_by: Arc<Listener>,
    /// Changes once, to `true`, when the listener starts to drain.
    pub(crate) draining: watch::Receiver<bool>,
}

/// The parts of a request. The head is borrowed to keep nested futures small.
struct Exchange<'a> {
    record: Box<RequestRecord>,
    head: &'a mut Parts,
    body: UnreadBody,
    charge: &'a Charge,
}

/// The result of routing.
struct Routed<'a> {
    host: &'a MatchedHost<'a>,
    route: &'a Route,
    found: router::Found<'a, Routes>,
    /// The normalized path.
    path: String,
    client_auth: Option<Arc<ClientAuthResult>>,
    budget: &'a MatchBudget,
}

impl Handler {
    /// Returns whether the listener has started to drain. This takes no lock.
    pub(crate) fn is_draining(&self) -> bool {
        !matches!(self.draining.has_changed(), Ok(false))
    }

    /// Returns the response to a request. `rejection` is set if its HTTP/1 framing is ambiguous.
    pub(crate) async fn handle(
        &self,
        peer: &Arc<Peer>,
        charge: &Charge,
        head: &mut Parts,
        body: ReceivedBody,
        rejection: Option<Rejection>,
    ) -> Response<ResponseBody> {
        // The request keeps this snapshot even if a reload happens.
        let snapshot = self.proxy.snapshot.load_full();
        let Listener { protocol, options } = &**snapshot.listeners.get(&peer.listener).unwrap_or(&self.accepted_by);
        // Looked up for each request, because the name may have moved between an Ingress and a Gateway.
        let sni_host = peer.tls.then(|| snapshot.router.find_host(peer.listener, &peer.server_name)).flatten();
        let sni_host = sni_host.filter(|host| !is_unrouted_stream(host));
        let is_gateway_sni = sni_host.as_ref().is_some_and(is_gateway_listener);
        let client = peer.first_hop(&options.forwarding, &head.headers);
        charge.begin_request(client.address);
        body.charge_to(charge);
        let mut record = RequestRecord::new(
            Arc::clone(&self.proxy.telemetry),
            Arc::clone(peer),
            head,
            client.address,
            options.access_log,
        );
        record.head_memory = charge.reserve_head(request_memory(&head.uri, &head.headers));
        let authority = match rejection.map_or_else(|| validate::check(head, peer.tls), Err) {
            Ok(authority) => authority,
            Err(reject) => {
                self.proxy.metrics().rejected.inc();
                record.set_reason(reject.why);
                return options.decorate(
                    with_connection_close(local_response(record, reject.status), head.version),
                    client.https && !is_gateway_sni,
                );
            }
        };
        let mut body = UnreadBody::new(body, head, options.clients.body_timeout());
        record.set_authority(&authority);
        let host = snapshot.router.find_host(peer.listener, &authority.host);
        let is_gateway = host.as_ref().map_or(is_gateway_sni, is_gateway_listener);
        let is_grpc = is_gateway && grpc::is_request(head);
        let finish = |response| {
            let response = if is_grpc { grpc::convert_errors(response) } else { response };
            options.decorate(response, client.https && !is_gateway)
        };
        if !matches!((protocol, peer.tls), (Protocol::Http, false) | (Protocol::Tls(..), true)) {
            record.set_reason("the protocol of the port has changed");
            return finish(unrouted(record, StatusCode::MISDIRECTED_REQUEST, head.version));
        }
        let budget = MatchBudget::default();
        if router::is_health_check(&authority.host, head.uri.path(), host.as_ref(), |host| {
            is_gateway && has_route(host, head, &budget)
        }) {
            record.skip_access_log();
            let status = if self.is_draining() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
            return finish(local_response(record, status));
        }
        if !peer.tls
            && matches!(head.method, Method::GET | Method::HEAD)
            && let Some(body) = snapshot.challenges.find(&authority.host, head.uri.path())
        {
            record.set_reason("an ACME challenge");
            let mut response = fixed_response(record, StatusCode::OK, body);
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
            return finish(response);
        }
        let is_other_host = |host: &MatchedHost<'_>| sni_host.as_ref().map(MatchedHost::name) != Some(host.name());
        // A client without SNI has not chosen the catch-all listener.
        let needs_own_sni = is_gateway || (is_gateway_sni && !peer.server_name.is_empty());
        if peer.tls && needs_own_sni && host.as_ref().is_some_and(is_other_host) {
            // No GOAWAY: the connection still serves its own SNI, and some clients discard a response that follows one.
            record.set_reason("the SNI selects another Gateway listener");
            let response = local_response(record, StatusCode::MISDIRECTED_REQUEST);
            return finish(with_connection_close(response, head.version));
        }
        let routed = match find_route(host.as_ref(), sni_host.as_ref(), head, &budget, &mut record) {
            Ok(routed) => routed,
            Err(status) => return finish(unrouted(record, status, head.version)),
        };
        let certificate = routed.client_auth.as_ref().map(|result| &result.headers);
        let subrequests = Subrequest::chain(&head.headers);
        if subrequests.len() > subrequest::DEPTH_MAX {
            record.set_reason("a loop of subrequests; check the authentication and mirror URLs");
            return finish(local_response(record, StatusCode::LOOP_DETECTED));
        }
        let mut origin = peer.origin(client, &authority, &options.forwarding, head.version, certificate);
        origin.subrequests = &subrequests;
        if let Some(recording) = &routed.route.recording {
            record.configure(recording, routed.found.fragment.name(), &mut head.headers);
        }
        let encoding = options.compression.as_ref().and_then(|settings| compression::negotiate(settings, head));
        let mut admission = Admission::new(&routed.route.policies, &head.headers);
        let admitted = admit(&routed, &origin, head, &mut body, &mut admission, &mut record, charge).await;
        let mut response = match budget.check().map_err(|error| EarlyResponse::Denied(error.into())).and(admitted) {
            Ok(()) => run_action(&routed, &origin, &admission, Exchange { record, head, body, charge }).await,
            Err(EarlyResponse::Redirect(status, location)) => redirected(record, status, location),
            Err(EarlyResponse::Preflight) => local_response(record, StatusCode::NO_CONTENT),
            Err(EarlyResponse::Denied(denial)) => denied(record, denial),
            Err(EarlyResponse::Evicted) => {
                record.set_reason(EVICTED);
                local_response(record, StatusCode::SERVICE_UNAVAILABLE)
            }
        };
        // This applies to every response of a route, including local ones and 101.
        response = finish(response);
        routed.route.response_headers.apply(response.headers_mut());
        admission.decorate(&mut response);
        match &options.compression {
            Some(settings) => compression::apply(settings, encoding, charge, response),
            None => response,
        }
    }
}

fn has_route(host: &MatchedHost<'_>, head: &Parts, budget: &MatchBudget) -> bool {
    let found = host.route(head.method.as_str(), head.uri.path(), &head.headers, head.uri.query(), budget);
    !matches!(found, Ok(None))
}

/// Returns the request's route, or the error status.
fn find_route<'a>(
    host: Option<&'a MatchedHost<'a>>,
    sni_host: Option<&MatchedHost<'_>>,
    head: &Parts,
    budget: &'a MatchBudget,
    record: &mut RequestRecord,
) -> Result<Routed<'a>, StatusCode> {
    let path = router::normalize(head.uri.path()).map_err(|error| ambiguous(record, &error))?.into_owned();
    let host = host.ok_or_else(|| reject(record, "no such host", StatusCode::NOT_FOUND))?;
    let client_auth = check_connection(host, sni_host, record)?;
    let found = host
        .route_by_access(head.method.as_str(), &path, &head.headers, head.uri.query(), budget, route::access)
        .map_err(|error| match error {
            MatchError::Ambiguous => ambiguous(record, &error),
            MatchError::OverBudget(error) => over_budget(record, error),
        })?
        .ok_or_else(|| reject(record, "no such route", StatusCode::NOT_FOUND))?;
    if record.telemetry().access_log.is_on() {
        record.fragment = Some(found.fragment.name().clone());
    }
    record.series = Some(Arc::clone(found.fragment.payload().series.local()));
    let route =
        route::of(&found).ok_or_else(|| reject(record, "the route is not live", StatusCode::SERVICE_UNAVAILABLE))?;
    Ok(Routed { host, route, found, path, client_auth, budget })
}

/// Checks that this connection is allowed to use the routes of `host`, and returns its client certificate's result.
fn check_connection(
    host: &MatchedHost<'_>,
    sni_host: Option<&MatchedHost<'_>>,
    record: &mut RequestRecord,
) -> Result<Option<Arc<ClientAuthResult>>, StatusCode> {
    let (peer, state) = (&record.peer, host.host().map_or(&Host::NotLive, |state| state));
    match state.handshake() {
        Some(Handshake::Terminate { client_auth: required, .. }) => {
            // A client without SNI has not chosen the catch-all, whose settings must not affect other hosts.
            let ignores_catch_all = peer.server_name.is_empty() && required.is_none();
            let of_sni = if ignores_catch_all { None } else { sni_host.and_then(client_auth_of) };
            let admitted = client_auth::admit(required.as_deref(), of_sni, peer.client_auth.as_deref());
            admitted.map_err(|error| reject(record, error.why, error.status))
        }
        // This host rejects handshakes or forwards streams, so the connection used another SNI.
        _ if peer.tls => Err(reject(record, "the host does not serve HTTPS", StatusCode::MISDIRECTED_REQUEST)),
        _ if matches!(state, Host::NotLive) => {
            Err(reject(record, "the host is not live", StatusCode::SERVICE_UNAVAILABLE))
        }
        _ => Ok(None),
    }
}

/// Returns whether a name reaches only a stream host `*` that has no route for it. Such a name counts as unknown, so
/// that a TLS listener without a hostname does not take health checks and clients without SNI from a shared port.
pub(crate) fn is_unrouted_stream(host: &MatchedHost<'_>) -> bool {
    let is_stream = matches!(host.host().and_then(|host| host.handshake()), Some(Handshake::Stream { .. }));
    is_stream && host.is_catch_all() && host.stream().is_none()
}

fn client_auth_of<'t>(host: &MatchedHost<'t>) -> Option<&'t ClientAuth> {
    match host.host()?.handshake()? {
        Handshake::Terminate { client_auth, .. } => client_auth.as_deref(),
        _ => None,
    }
}

/// Returns the response for a request without a route.
fn unrouted(record: Box<RequestRecord>, status: StatusCode, version: Version) -> Response<ResponseBody> {
    if status != StatusCode::MISDIRECTED_REQUEST {
        return local_response(record, status);
    }
    // The client needs a new handshake, and many do not reconnect while a connection is open.
    record.peer.request_shutdown();
    with_connection_close(local_response(record, status), version)
}

fn reject(record: &mut RequestRecord, why: &str, status: StatusCode) -> StatusCode {
    record.set_reason(why);
    status
}

fn ambiguous(record: &mut RequestRecord, error: &impl ToString) -> StatusCode {
    record.telemetry().metrics.rejected.inc();
    reject(record, &error.to_string(), StatusCode::BAD_REQUEST)
}

/// A response that is sent without running the route's action.
enum EarlyResponse {
    Redirect(StatusCode, String),
    Preflight,
    Denied(Denial),
    Evicted,
}

/// Checks the HTTPS redirect, the TLS requirement and the policies.
async fn admit(
    routed: &Routed<'_>,
    origin: &Origin<'_>,
    head: &Parts,
    body: &mut UnreadBody,
    admission: &mut Admission<'_>,
    record: &mut RequestRecord,
    charge: &Charge,
) -> Result<(), EarlyResponse> {
    let Routed { route, found, path, .. } = routed;
    let info = origin.request_info(head, path, found.captures.as_ref(), routed.budget);
    admission.expand_response_headers(&info);
    // Redirect first, so that passwords are never requested in plaintext.
    if let Some(to) = route.to_https.filter(|_| !info.https) {
        return Err(EarlyResponse::Redirect(to.status, redirect::to_https(&info, to.port, to.trim_slash)));
    }
    // Forwarded headers do not count: client certificates are verified on this connection.
    if route.tls_only && !record.peer.tls {
        return Err(EarlyResponse::Denied(Denial::new(
            Reason::TlsOnly,
            StatusCode::FORBIDDEN,
            "the route requires TLS",
        )));
    }
    if route.policies.is_empty() {
        return Ok(());
    }
    let rewrites_path = matches!(&route.action, Action::Forward(forward) if forward.rewrites_path());
    let request = AdmissionRequest { info, origin, host: routed.host, rewrites_path };
    // A request that waits for authentication counts for the route's backend.
    if let Some(pool) = route.pools().next() {
        charge.set_backend(pool.id);
    }
    let _headers = charge.reserve_head(admission.memory());
    // Boxed to keep the future small for routes without policies.
    let decided = charge.unless_evicted(Box::pin(admission.decide(&request, body, &mut record.slots))).await;
    record.id = admission.request_id();
    match decided.ok_or(EarlyResponse::Evicted)?.map_err(EarlyResponse::Denied)? {
        Admitted::Request => Ok(()),
        Admitted::Preflight => Err(EarlyResponse::Preflight),
    }
}

async fn run_action(
    routed: &Routed<'_>,
    origin: &Origin<'_>,
    admission: &Admission<'_>,
    exchange: Exchange<'_>,
) -> Response<ResponseBody> {
    let Exchange { mut record, head, body, charge } = exchange;
    admission.redact(&mut head.headers);
    let Routed { route, found, path, .. } = routed;
    let info = origin.request_info(head, path, found.captures.as_ref(), routed.budget);
    match &route.action {
        Action::Unavailable => {
            record.set_reason("a policy of the route is not live");
            local_response(record, StatusCode::SERVICE_UNAVAILABLE)
        }
        Action::Stream(_) => {
            record.set_reason("the route does not serve HTTP");
            local_response(record, StatusCode::MISDIRECTED_REQUEST)
        }
        Action::Respond(status) => {
            if status.is_server_error() {
                record.set_reason("the rule is invalid or has no usable backend; see the status of its object");
            }
            local_response(record, *status)
        }
        Action::Redirect { redirect: change, status } => {
            redirected(record, *status, redirect::location(change, &info, found.covered, origin.port))
        }
        Action::RedirectTo(status, url) => {
            let location = info.url(url);
            match routed.budget.check() {
                Ok(()) => redirected(record, *status, location),
                Err(error) => denied(record, error.into()),
            }
        }
        Action::Forward(forward) => {
            let (covered, captures) = (found.covered, found.captures.as_ref());
            let series = &found.fragment.payload().series;
            let budget = routed.budget;
            let context =
                forward::ForwardContext { forward, path, covered, captures, budget, admission, series, charge };
            context.run(record, head, body, origin).await
        }
    }
}

/// Adds `Connection: close`, except on HTTP/2, which forbids it.
fn with_connection_close(mut response: Response<ResponseBody>, version: Version) -> Response<ResponseBody> {
    if version != Version::HTTP_2 {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn redirected(mut record: Box<RequestRecord>, status: StatusCode, location: String) -> Response<ResponseBody> {
    // Host and path were validated, so this is not expected to fail.
    let Ok(location) = HeaderValue::try_from(location) else {
        record.set_reason("the redirect location is invalid");
        return local_response(record, StatusCode::BAD_REQUEST);
    };
    let mut response = local_response(record, status);
    response.headers_mut().insert(LOCATION, location);
    response
}

fn denied(mut record: Box<RequestRecord>, denial: Denial) -> Response<ResponseBody> {
    record.telemetry().metrics.count_denial(denial.reason);
    record.set_reason(denial.why);
    let mut response = match denial.body {
        Some(body) => fixed_response(record, denial.status, body),
        None => local_response(record, denial.status),
    };
    response.headers_mut().extend(denial.headers);
    response
}
