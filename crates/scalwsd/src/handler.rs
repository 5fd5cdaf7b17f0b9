//! From a request to its answer: find the route, admit, act, decorate.

use std::sync::Arc;

use arc_swap::ArcSwap;
use http::header::{CONNECTION, HeaderValue, LOCATION};
use http::request::Parts;
use http::{Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use router::redirect;

use crate::forward::{self, fixed};
use crate::peer::{OpenConnections, Peer};
use crate::policy::{Admission, Admitted, Applicant, Denial, Reason};
use crate::protocol::body::{ResponseBody, Unread};
use crate::protocol::headers::Origin;
use crate::protocol::validate;
use crate::snapshot::route::{self, Action, Route, Routes};
use crate::snapshot::{Handshake, Host, HostTable, Listener, Snapshot};
use crate::telemetry::{Metrics, Telemetry, Trace};
use crate::tls::client_auth;

/// The state that all connections share.
#[derive(Debug)]
pub struct Proxy {
    /// The active configuration.
    pub snapshot: ArcSwap<Snapshot>,
    /// The metrics and the access log.
    pub telemetry: Arc<Telemetry>,
    /// The open client connections.
    pub connections: Arc<OpenConnections>,
}

impl Proxy {
    /// Creates a proxy with an empty configuration.
    pub fn new(telemetry: Telemetry) -> Arc<Proxy> {
        let connections = OpenConnections::new(telemetry.metrics.connections_active.clone());
        Arc::new(Proxy { snapshot: ArcSwap::default(), telemetry: Arc::new(telemetry), connections })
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
}

/// A request, taken apart. Its head is lent: each future that owned it would have room for it twice.
struct Exchange<'a> {
    trace: Trace,
    head: &'a mut Parts,
    body: Unread,
    upgrade: OnUpgrade,
}

/// The route that a request takes.
struct Routed<'a> {
    host: &'a HostTable,
    route: &'a Route,
    found: router::Found<'a, Routes>,
    /// The path in normal form.
    path: String,
}

impl Handler {
    pub(crate) async fn handle(&self, peer: Arc<Peer>, mut request: Request<Incoming>) -> Response<ResponseBody> {
        // Asked for before the request is taken apart; it does nothing unless the upstream agrees.
        let upgrade = hyper::upgrade::on(&mut request);
        let (mut head, body) = request.into_parts();
        // Everything below looks at this one picture, whatever is loaded meanwhile.
        let snapshot = self.proxy.snapshot.load_full();
        let listening = &snapshot.listeners.get(&peer.listener).unwrap_or(&self.accepted_by).options;
        let client = peer.first_hop(&listening.forwarding, &head.headers);
        let mut trace = Trace::new(
            Arc::clone(&self.proxy.telemetry),
            Arc::clone(&peer),
            &head,
            client.address,
            listening.access_log,
        );
        let authority = match validate::check(&head, peer.next_fault(), peer.tls) {
            Ok(authority) => authority,
            Err(reject) => {
                self.proxy.metrics().rejected.inc();
                trace.because(reject.why);
                return listening.answer(closing(fixed(trace, reject.status), head.version), client.https);
            }
        };
        let body = Unread::new(body, &head.headers);
        trace.authority = Some(authority.clone());
        let origin = peer.origin(client, &authority, &listening.forwarding);
        let routed = match find_route(&snapshot, &authority.host, &head, &mut trace) {
            Ok(routed) => routed,
            Err(status) => return listening.answer(unrouted(trace, status, head.version), client.https),
        };
        if let Some(recording) = &routed.route.recording {
            trace.record(recording, routed.found.fragment.name(), listening.collector.as_ref(), &mut head.headers);
        }
        let mut admission = Admission::new(&routed.route.policies, &head.headers);
        let mut response = match admit(&routed, &origin, &head, &mut admission, &mut trace).await {
            Ok(()) => act(&routed, &origin, &admission, Exchange { trace, head: &mut head, body, upgrade }).await,
            Err(Instead::Redirect(status, location)) => redirected(trace, status, location),
            Err(Instead::Preflight) => fixed(trace, StatusCode::NO_CONTENT),
            Err(Instead::Denied(denial)) => denied(trace, denial),
        };
        // Every answer of a route comes by here: the backend's, the proxy's own, and 101.
        response = listening.answer(response, client.https);
        routed.route.response_headers.apply(response.headers_mut());
        admission.decorate(&mut response);
        response
    }
}

/// The route of a request, or the status for having none.
fn find_route<'a>(
    snapshot: &'a Snapshot,
    host: &str,
    head: &Parts,
    trace: &mut Trace,
) -> Result<Routed<'a>, StatusCode> {
    let path = router::normalize(head.uri.path()).map_err(|error| ambiguous(trace, &error))?.into_owned();
    let table = find_host(snapshot, host, trace)?;
    let found = table
        .route(head.method.as_str(), &path, &head.headers, head.uri.query())
        .map_err(|error| ambiguous(trace, &error))?
        .ok_or_else(|| because(trace, "no such route", StatusCode::NOT_FOUND))?;
    if trace.telemetry().access_log.is_on() {
        trace.fragment = Some(found.fragment.name().clone());
    }
    let route =
        route::of(&found).ok_or_else(|| because(trace, "the route is not live", StatusCode::SERVICE_UNAVAILABLE))?;
    Ok(Routed { host: table, route, found, path })
}

/// The routes of a host that this connection may ask.
fn find_host<'a>(snapshot: &'a Snapshot, host: &str, trace: &mut Trace) -> Result<&'a HostTable, StatusCode> {
    let Some(table) = snapshot.router.find_host(trace.peer.listener, host) else {
        return Err(because(trace, "no such host", StatusCode::NOT_FOUND));
    };
    match table.host().map(|host| &**host) {
        Some(Host::Live(Some(Handshake::Terminate { client_auth: asked, .. }))) => {
            let admitted = client_auth::admit(asked.as_deref(), trace.peer.verdict.as_deref());
            admitted.map(|()| &**table).map_err(|reject| because(trace, reject.why, reject.status))
        }
        Some(Host::Live(_)) if !trace.peer.tls => Ok(table),
        // A handshake for this host would have been refused or passed through: this connection was made for another one.
        _ if trace.peer.tls => Err(because(trace, "the host takes no handshakes", StatusCode::MISDIRECTED_REQUEST)),
        _ => Err(because(trace, "the host is not live", StatusCode::SERVICE_UNAVAILABLE)),
    }
}

/// The answer to a request that took no route.
fn unrouted(trace: Trace, status: StatusCode, version: Version) -> Response<ResponseBody> {
    if status != StatusCode::MISDIRECTED_REQUEST {
        return fixed(trace, status);
    }
    // Only a new handshake helps, and many clients make none while they have a connection.
    trace.peer.dismiss();
    closing(fixed(trace, status), version)
}

fn because(trace: &mut Trace, why: &str, status: StatusCode) -> StatusCode {
    trace.because(why);
    status
}

fn ambiguous(trace: &mut Trace, error: &impl ToString) -> StatusCode {
    trace.telemetry().metrics.rejected.inc();
    because(trace, &error.to_string(), StatusCode::BAD_REQUEST)
}

/// What is answered instead of a route's action.
enum Instead {
    Redirect(StatusCode, String),
    Preflight,
    Denied(Denial),
}

/// Whether a request reaches the action of its route.
async fn admit(
    routed: &Routed<'_>,
    origin: &Origin<'_>,
    head: &Parts,
    admission: &mut Admission<'_>,
    trace: &mut Trace,
) -> Result<(), Instead> {
    let Routed { route, found, path, .. } = routed;
    let facts = origin.facts(head, path, found.captures.as_ref());
    // First, so that nobody is asked for a password in the clear.
    if let Some(to) = route.to_https.filter(|_| !facts.https) {
        return Err(Instead::Redirect(to.status, redirect::to_https(&facts, to.port, to.trim_slash)));
    }
    // What a proxy in front says of the scheme does not count: the certificate is shown on this connection.
    if route.tls_only && !trace.peer.tls {
        return Err(Instead::Denied(Denial::new(Reason::TlsOnly, StatusCode::FORBIDDEN, "the route is for TLS alone")));
    }
    if route.policies.is_empty() {
        return Ok(());
    }
    let decided = admission.decide(&Applicant { facts, origin, host: routed.host }, &mut trace.slots).await;
    trace.id = admission.request_id();
    match decided.map_err(Instead::Denied)? {
        Admitted::Request => Ok(()),
        Admitted::Preflight => Err(Instead::Preflight),
    }
}

/// Does what the route says.
async fn act(
    routed: &Routed<'_>,
    origin: &Origin<'_>,
    admission: &Admission<'_>,
    exchange: Exchange<'_>,
) -> Response<ResponseBody> {
    let Exchange { mut trace, head, body, upgrade } = exchange;
    admission.redact(&mut head.headers);
    let Routed { route, found, path, .. } = routed;
    let facts = origin.facts(head, path, found.captures.as_ref());
    match &route.action {
        Action::Unavailable => {
            trace.because("a policy of the route is not live");
            fixed(trace, StatusCode::SERVICE_UNAVAILABLE)
        }
        Action::Respond(status) => fixed(trace, *status),
        Action::Redirect { redirect: change, status } => {
            redirected(trace, *status, redirect::location(change, &facts, found.covered, origin.port))
        }
        Action::RedirectTo(status, url) => redirected(trace, *status, facts.url(url)),
        Action::Forward(forward) => {
            let (covered, captures) = (found.covered, found.captures.as_ref());
            let way = forward::Way { forward, path, covered, captures, admission };
            way.go(trace, head, body, upgrade, origin).await
        }
    }
}

/// The connection ends after this answer. HTTP/2 has no header for it; there, other requests on it go on.
fn closing(mut response: Response<ResponseBody>, version: Version) -> Response<ResponseBody> {
    if version != Version::HTTP_2 {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn redirected(mut trace: Trace, status: StatusCode, location: String) -> Response<ResponseBody> {
    // Host and path were checked; should a value not be sendable all the same, nothing is redirected.
    let Ok(location) = HeaderValue::try_from(location) else {
        trace.because("the redirect cannot be written");
        return fixed(trace, StatusCode::BAD_REQUEST);
    };
    let mut response = fixed(trace, status);
    response.headers_mut().insert(LOCATION, location);
    response
}

fn denied(mut trace: Trace, denial: Denial) -> Response<ResponseBody> {
    trace.telemetry().metrics.denied(denial.reason);
    trace.because(denial.why);
    let mut response = fixed(trace, denial.status);
    response.headers_mut().extend(denial.headers);
    response
}
