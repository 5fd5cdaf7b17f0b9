//! Supplies [`router::find_route`] with the state of the proxy, and responds to the requests that get no route.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode, Version};
use router::{Access, EarlyResponse, Found, Fragment, IncomingRequest, MatchBudget, MatchedRoute, Reason, Responder};

use crate::forward::{denied, fixed_response, local_response};
use crate::peer::Peer;
use crate::policy::{PolicyTable, RouteChecks};
use crate::protocol::body::ResponseBody;
use crate::protocol::validate::Rejection;
use crate::snapshot::route::{self, Route, Routes};
use crate::snapshot::{Handshake, Host, Listener, ListenerLogins, MatchedHost, Protocol, Snapshot, is_unrouted_stream};
use crate::telemetry::RequestRecord;
use crate::tls::client_auth::{self, ClientAuth, ClientAuthResult};

/// The result of routing.
pub(super) struct Routed<'a> {
    pub(super) host: &'a MatchedHost<'a>,
    pub(super) route: &'a Route,
    /// The checks of `route`, bound to `policies`.
    pub(super) checks: Cow<'a, RouteChecks>,
    pub(super) policies: &'a PolicyTable,
    pub(super) found: Found<'a, Routes>,
    pub(super) responder: Option<Responder<'a>>,
    pub(super) logins: ListenerLogins<'a>,
    /// The normalized path.
    pub(super) path: String,
    pub(super) client_auth: Option<Arc<ClientAuthResult>>,
    pub(super) budget: &'a MatchBudget,
}

/// Why a request gets no route.
pub(super) enum Unrouted {
    Early(EarlyResponse),
    /// The key authorization of an ACME challenge.
    Challenge(Bytes),
    /// The connection may not use the host.
    Connection(Rejection),
}

impl From<EarlyResponse> for Unrouted {
    fn from(early: EarlyResponse) -> Unrouted {
        Unrouted::Early(early)
    }
}

/// Returns the host of a connection's server name. It is looked up for each request, because its owner may change.
pub(super) fn sni_host<'t>(snapshot: &'t Snapshot, peer: &Peer) -> Option<MatchedHost<'t>> {
    if !peer.tls {
        return None;
    }
    snapshot.router.find_host(peer.listener, &peer.server_name).filter(|host| !is_unrouted_stream(host))
}

/// Returns the router's view of a request for the host `name`.
pub(super) fn incoming_request<'a, 't>(
    peer: &Peer,
    head: &'a Parts,
    name: &'a str,
    host: Option<&'t MatchedHost<'t>>,
    sni_host: Option<&'t MatchedHost<'t>>,
    budget: &'a MatchBudget,
) -> IncomingRequest<'a, 't, Routes, Host> {
    IncomingRequest {
        method: head.method.as_str(),
        name,
        path: head.uri.path(),
        query: head.uri.query(),
        headers: &head.headers,
        tls: peer.tls,
        has_sni: !peer.server_name.is_empty(),
        host,
        sni_host,
        budget,
    }
}

/// Returns the live route of a request, and notes its fragment in `record`.
///
/// `budget` is that of `request`. It is passed separately so that the result does not borrow the head.
pub(super) fn route<'a>(
    snapshot: &'a Snapshot,
    listener: &Listener,
    peer: &Peer,
    request: &IncomingRequest<'_, 'a, Routes, Host>,
    budget: &'a MatchBudget,
    record: &mut RequestRecord,
) -> Result<Routed<'a>, Unrouted> {
    // A connection can outlive the configuration under which it was accepted.
    if !matches!((&listener.protocol, peer.tls), (Protocol::Http, false) | (Protocol::Tls(..), true)) {
        let why = "the protocol of the port has changed";
        return Err(Unrouted::Connection(Rejection { status: StatusCode::MISDIRECTED_REQUEST, why }));
    }

    let mut state = ProxyState { snapshot, peer, request, client_auth: None };
    let MatchedRoute { host, found, path } = router::find_route(request, &mut state)?;

    // A request counts for its fragment even if that is not live.
    if record.telemetry().access_log.is_on() {
        record.fragment = Some(found.fragment.name().clone());
    }
    record.series = Some(Arc::clone(found.fragment.payload().series.local()));
    let route = route::of(&found).ok_or(EarlyResponse::RouteNotLive)?;
    let policies = &snapshot.policies;
    let checks = route.checks.bind(policies);
    let responder = snapshot.assigned_hosts.as_deref().map(|assigned| Responder::of(assigned, found.fragment));
    let logins = ListenerLogins { snapshot, listener: peer.listener };
    Ok(Routed { host, route, checks, policies, found, responder, logins, path, client_auth: state.client_auth, budget })
}

struct ProxyState<'a, 't> {
    snapshot: &'a Snapshot,
    peer: &'a Peer,
    request: &'a IncomingRequest<'a, 't, Routes, Host>,
    client_auth: Option<Arc<ClientAuthResult>>,
}

impl router::Environment<Routes, Host> for ProxyState<'_, '_> {
    type Response = Unrouted;

    fn acme_challenge(&mut self) -> Result<(), Unrouted> {
        if matches!(self.request.method, "GET" | "HEAD")
            && let Some(body) = self.snapshot.challenges.find(self.request.name, self.request.path)
        {
            return Err(Unrouted::Challenge(body));
        }
        Ok(())
    }

    fn client_certificate(&mut self, host: &MatchedHost<'_>) -> Result<(), Unrouted> {
        let required = client_auth_of(host);
        // If a load balancer has terminated TLS, the routes that need a certificate are closed by `tls_only`, as on the
        // HTTP port. A host that relies on the handshake has no such routes.
        if !self.peer.tls && !required.is_some_and(ClientAuth::fails_handshake) {
            return Ok(());
        }

        // A client without SNI has not chosen the catch-all, whose settings must not affect other hosts.
        let ignores_catch_all = self.peer.server_name.is_empty() && required.is_none();
        let of_sni = if ignores_catch_all { None } else { self.request.sni_host.and_then(client_auth_of) };

        let presented = self.peer.client_auth.as_deref();
        self.client_auth = client_auth::admit(required, of_sni, presented).map_err(Unrouted::Connection)?;
        Ok(())
    }

    fn access(&self, fragment: &Fragment<Routes>, claim: usize) -> Option<Access> {
        route::access(fragment, claim, &self.snapshot.policies)
    }
}

fn client_auth_of<'t>(host: &MatchedHost<'t>) -> Option<&'t ClientAuth> {
    match host.host()?.handshake()? {
        Handshake::Terminate { client_auth, .. } => client_auth.as_deref(),
        _ => None,
    }
}

impl Unrouted {
    pub(super) fn respond(
        self,
        mut record: Box<RequestRecord>,
        version: Version,
        is_healthy: impl FnOnce() -> bool,
    ) -> Response<ResponseBody> {
        match self {
            Unrouted::Challenge(body) => {
                record.explain("an ACME challenge");
                let mut response = fixed_response(record, Reason::AcmeChallenge, StatusCode::OK, body);
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
                response
            }
            Unrouted::Early(EarlyResponse::HealthCheck) => {
                record.skip_access_log();
                let status = if is_healthy() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
                local_response(record, Reason::HealthCheck, status)
            }
            // No GOAWAY: the connection still serves its own SNI, and some clients discard a response that follows one.
            Unrouted::Early(early @ EarlyResponse::OtherListener) => {
                with_connection_close(denied(record, early.into()), version)
            }
            Unrouted::Early(early @ EarlyResponse::NoHttps) => {
                record.explain(early.to_string());
                misdirected(record, version)
            }
            Unrouted::Early(early) => {
                if early.reason() == Reason::BadRequest {
                    record.telemetry().metrics.rejected.inc();
                }
                denied(record, early.into())
            }
            Unrouted::Connection(Rejection { status, why }) => {
                record.explain(why);
                if status == StatusCode::MISDIRECTED_REQUEST {
                    return misdirected(record, version);
                }
                local_response(record, Reason::ClientCertificate, status)
            }
        }
    }
}

/// Returns the response to a request whose head is malformed or ambiguous.
pub(super) fn malformed(
    mut record: Box<RequestRecord>,
    rejection: &Rejection,
    version: Version,
) -> Response<ResponseBody> {
    record.telemetry().metrics.rejected.inc();
    record.explain(rejection.why);
    with_connection_close(local_response(record, Reason::BadRequest, rejection.status), version)
}

/// Returns 421 and ends the connection. The client needs a new handshake, and many do not reconnect while one is open.
fn misdirected(record: Box<RequestRecord>, version: Version) -> Response<ResponseBody> {
    record.peer.request_shutdown();
    with_connection_close(local_response(record, Reason::Misdirected, StatusCode::MISDIRECTED_REQUEST), version)
}

/// Adds `Connection: close`, except on HTTP/2 and HTTP/3, which forbid it.
fn with_connection_close(mut response: Response<ResponseBody>, version: Version) -> Response<ResponseBody> {
    if version < Version::HTTP_2 {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
