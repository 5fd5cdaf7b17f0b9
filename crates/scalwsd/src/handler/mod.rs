//! Handles a request: validates it, finds its route, checks the policies and runs the action.

mod action;
mod alt_svc;
mod login;
mod routing;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::header::ALT_SVC;
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, Version};
use router::{EarlyResponse, Hop, HostSettings, MatchBudget, Reason, RequestInfo};
use tokio::sync::watch;

use self::alt_svc::Http3Ports;
use self::routing::{Routed, Unrouted};
use crate::budget::{Budget, Charge, Reservation};
use crate::forward::{denied, describe_error, grpc, grpc_web, is_local_error};
use crate::peer::{OpenConnections, Peer};
use crate::policy::{Denial, LoginCookies, PolicyEvaluation, PolicyInput, expand_headers};
use crate::protocol::body::{ReceivedBody, ResponseBody, UnreadBody};
use crate::protocol::compression;
use crate::protocol::headers::subrequest::Subrequest;
use crate::protocol::headers::{HeaderEdits, RequestSource, request_memory};
use crate::protocol::validate::{self, Authority, Rejection};
use crate::snapshot::route::{self, Action};
use crate::snapshot::{Listener, ListenerOptions, MatchedHost, Snapshot};
use crate::telemetry::{Metrics, RequestRecord, Telemetry};

/// The most that expanded headers may add to an error of the proxy, or to the response to a request without a route.
/// The budget does not admit these responses first, and a refusal must not keep the memory that it was refused.
const UNADMITTED_HEADER_BYTES_MAX: u64 = 64 << 10;

/// The state that all connections share.
#[derive(Debug)]
pub struct Proxy {
    /// The active configuration.
    pub snapshot: ArcSwap<Snapshot>,
    /// Notified after each change of `snapshot`.
    pub reloads: watch::Sender<()>,
    /// How long a stream stays open after its route is gone.
    pub drain_timeout: Duration,
    /// Health checks fail while this file exists.
    pub(crate) terminating_file: OnceLock<PathBuf>,
    /// Where the key of QUIC's stateless resets outlives this process.
    pub(crate) reset_key_file: OnceLock<PathBuf>,
    pub(crate) http3_ports: Http3Ports,
    /// The metrics and the access log.
    pub telemetry: Arc<Telemetry>,
    /// The open client connections.
    pub connections: Arc<OpenConnections>,
    /// Those of the open connections that use QUIC.
    pub quic_connections: Arc<OpenConnections>,
    /// The memory and file descriptors that traffic may use.
    pub budget: Arc<Budget>,
}

impl Proxy {
    /// Creates a proxy with an empty configuration.
    pub fn new(telemetry: Telemetry, budget: Arc<Budget>, drain_timeout: Duration) -> Arc<Proxy> {
        Arc::new(Proxy {
            snapshot: ArcSwap::default(),
            reloads: watch::Sender::new(()),
            drain_timeout,
            terminating_file: OnceLock::new(),
            reset_key_file: OnceLock::new(),
            http3_ports: Http3Ports::default(),
            connections: OpenConnections::new(telemetry.metrics.connections_active.clone()),
            quic_connections: OpenConnections::new(telemetry.metrics.quic_connections_active.clone()),
            telemetry: Arc::new(telemetry),
            budget,
        })
    }

    /// Returns whether the supervisor has begun the drain delay.
    pub(crate) fn is_terminating(&self) -> bool {
        self.terminating_file.get().is_some_and(|file| file.exists())
    }

    /// Returns the metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.telemetry.metrics
    }

    /// Frees the failures and watches that have expired, and the failures of deleted namespaces. Visits every route.
    pub fn sweep_views(&self) {
        self.telemetry.views.sweep(|| self.snapshot.load_full().namespaces(), crate::clock::now_ms());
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

impl Handler {
    /// Returns whether the listener has started to drain. This takes no lock.
    pub(crate) fn is_draining(&self) -> bool {
        !matches!(self.draining.has_changed(), Ok(false))
    }

    /// Returns whether load balancers should send new connections here.
    fn is_healthy(&self) -> bool {
        !self.is_draining() && !self.proxy.is_terminating()
    }

    /// Returns the response to an HTTP/1 request whose head was rejected with `status`. `head` has what is known of it.
    pub(crate) fn handle_unparsed(&self, peer: &Arc<Peer>, head: &Parts, status: StatusCode) -> Response<()> {
        let snapshot = self.proxy.snapshot.load();
        let options = &snapshot.listeners.get(&peer.listener).unwrap_or(&self.accepted_by).options;
        let telemetry = Arc::clone(&self.proxy.telemetry);
        telemetry.traffic.record_unreadable();

        let client = peer.first_hop(&options.forwarding, &head.headers);
        let mut record = RequestRecord::new(telemetry, Arc::clone(peer), head, client, options.access_log);
        if let Ok(authority) = validate::check(head, peer.is_https(&options.forwarding)) {
            record.set_authority(&authority);
        }
        record.reason = Some(Reason::BadRequest);
        record.set_status(status);
        record.explain(match status {
            StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => "the request head exceeds clients.maxHeaderBytes",
            StatusCode::URI_TOO_LONG => "the request target is too long",
            _ => "the request is not valid HTTP/1",
        });

        let mut response = Response::new(());
        *response.status_mut() = status;
        describe_error(response.headers_mut(), &mut record, Reason::BadRequest, status);
        options.decorate(response, false)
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
        let listener = &**snapshot.listeners.get(&peer.listener).unwrap_or(&self.accepted_by);
        let options = &listener.options;

        let client = peer.first_hop(&options.forwarding, &head.headers);
        // Login cookies are for the proxy alone, so no variable, service or backend sees them.
        if let Some(cookies) = LoginCookies::take(&mut head.headers) {
            head.extensions.insert(cookies);
        }
        let mut record = self.begin(peer, client, head, &body, charge, options);

        let sni_host = routing::sni_host(&snapshot, peer);
        let authority = match validate_head(head, peer.is_https(&options.forwarding), rejection) {
            Ok(authority) => authority,
            Err(rejection) => {
                record.read_request_id(&head.headers);
                let host_options = sni_host.as_ref().map(MatchedHost::options).unwrap_or_default();
                let response = routing::malformed(record, &rejection, head.version);
                return options.decorate(response, client.https && !host_options.omit_hsts);
            }
        };
        record.set_authority(&authority);
        let mut body = UnreadBody::new(body, head, options.clients.body_timeout());

        let budget = MatchBudget::default();
        let host = snapshot.router.find_host(peer.listener, &authority.host);
        if let Some(host) = &host {
            record.set_host(host.name());
        }

        let mut decoration = Decoration::new(options, host.as_ref().or(sni_host.as_ref()), client, head);
        if options.http3 && host.as_ref().and_then(MatchedHost::host).is_some_and(|host| host.serves_https()) {
            decoration.alt_svc = self.proxy.http3_ports.alt_svc(peer.listener.port, &authority.written);
        }
        let routed = match routing::route(
            &snapshot,
            listener,
            peer,
            &routing::incoming_request(peer, head, &authority.host, host.as_ref(), sni_host.as_ref(), &budget),
            &budget,
            &mut record,
        ) {
            Ok(routed) => routed,
            Err(unrouted) => {
                record.read_request_id(&head.headers);
                let source = peer.request_source(client, &authority, &options.forwarding, head.version, None);
                let path = router::normalize(head.uri.path()).unwrap_or_default();
                let info = source.request_info(head, &path, None, &budget);
                decoration.expand(&info);
                if decoration.computed_headers.memory() > UNADMITTED_HEADER_BYTES_MAX {
                    decoration.omit_expanded();
                }
                if let Unrouted::Early(EarlyResponse::LoginPath) = unrouted {
                    let response = Box::pin(login::respond(&snapshot, &mut record, &source, &info, head, charge)).await;
                    return decoration.apply(denied(record, response));
                }
                return decoration.apply(unrouted.respond(record, head.version, || self.is_healthy()));
            }
        };
        record.is_grpc |= routed.found.fragment.is_grpc() && grpc_web::is_request(head);
        if let Some(recording) = &routed.route.recording {
            record.configure(recording, routed.found.fragment.name(), &mut head.headers);
        }

        let subrequests = Subrequest::chain(&head.headers);
        let certificate = routed.client_auth.as_ref().map(|result| &result.headers);
        let mut source = peer.request_source(client, &authority, &options.forwarding, head.version, certificate);
        source.subrequests = &subrequests;

        // These read the client's headers, so they come before the action, which moves them into the upstream request.
        let mut evaluation = PolicyEvaluation::new(&routed.checks, &head.headers);
        let computed = {
            let info = source.request_info(head, &routed.path, None, &budget);
            ComputedHeaders::expand(&info, &evaluation, &mut decoration, charge)
        };
        source.computed_headers = computed.as_ref().map(|computed| &computed.for_services);
        let compression = routed.route.compression().or(options.compression.as_ref());
        let encoding = compression.and_then(|settings| compression::negotiate(settings, head));

        let mut login_cookies = Vec::new();
        let response = match admit(&routed, &source, head, &mut body, &mut evaluation, &mut record, charge).await {
            Ok(_expanded_memory) => {
                source.computed_headers = computed.as_ref().map(|computed| &computed.for_backend);
                action::run(&routed, &source, &evaluation, record, head, body, charge).await
            }
            Err(denial) if denial.is_login_page() => {
                record.read_request_id(&head.headers);
                Box::pin(login::page(&routed, &source, &evaluation, record, head, denial, charge)).await
            }
            Err(mut denial) => {
                record.read_request_id(&head.headers);
                login_cookies = denial.take_login_cookies();
                denied(record, denial.or_overloaded(charge))
            }
        };
        limit_error_headers(&response, &mut decoration, &mut evaluation);

        // This applies to every response of a route, including local ones and 101.
        let mut response = decoration.apply(response);
        routed.route.response_headers.apply_exact(response.headers_mut());
        login::finish(evaluation, &mut response, login_cookies);
        match compression {
            Some(settings) => compression::apply(settings, encoding, charge, response),
            None => response,
        }
    }

    /// Starts to account for a request, and returns its record for metrics and the access log.
    fn begin(
        &self,
        peer: &Arc<Peer>,
        client: Hop,
        head: &Parts,
        body: &ReceivedBody,
        charge: &Charge,
        options: &ListenerOptions,
    ) -> Box<RequestRecord> {
        charge.begin_request(client.address);
        body.charge_to(charge);
        let telemetry = Arc::clone(&self.proxy.telemetry);
        let mut record = RequestRecord::new(telemetry, Arc::clone(peer), head, client, options.access_log);
        let login_cookies = head.extensions.get().map_or(0, LoginCookies::memory);
        record.head_memory = charge.reserve_head(request_memory(&head.uri, &head.headers) + login_cookies);
        record
    }
}

/// Returns the authority of a request, unless its framing was rejected or its head is malformed.
fn validate_head(head: &Parts, https: bool, framing: Option<Rejection>) -> Result<Authority, Rejection> {
    match framing {
        Some(rejection) => Err(rejection),
        None => validate::check(head, https),
    }
}

/// The listener's request headers that have variables, expanded for one request.
struct ComputedHeaders {
    /// Authentication services verify the client's credentials, so their variables see the whole request, except for
    /// what a policy hides from any of them.
    for_services: HeaderEdits,
    for_backend: HeaderEdits,
    /// Also covers the listener's response headers.
    _memory: Option<Reservation>,
}

impl ComputedHeaders {
    /// Also expands the listener's response headers. Returns `None` if no header has variables.
    fn expand(
        info: &RequestInfo<'_>,
        evaluation: &PolicyEvaluation<'_>,
        decoration: &mut Decoration<'_>,
        charge: &Charge,
    ) -> Option<Box<Self>> {
        let templates = &decoration.options.computed_request_headers;
        if templates.is_empty() && decoration.options.computed_response_headers.is_empty() {
            return None;
        }

        let hidden = evaluation.headers_for_variables(info.headers);
        let redacted = RequestInfo { headers: hidden.as_ref().unwrap_or(info.headers), ..*info };
        decoration.expand(&redacted);

        // Nothing is hidden only on a route without authentication, which calls no service.
        let mut for_services = HeaderEdits::default();
        if hidden.is_some() {
            let hidden = evaluation.headers_for_all_services(info.headers);
            let headers = hidden.as_ref().unwrap_or(info.headers);
            for_services = expand_headers(templates, &RequestInfo { headers, ..*info });
        }

        let for_backend = expand_headers(templates, &redacted);
        let bytes = for_services.memory() + for_backend.memory() + decoration.computed_headers.memory();
        Some(Box::new(ComputedHeaders { for_services, for_backend, _memory: charge.reserve_head(bytes) }))
    }
}

/// The changes that the listener and the host make to a response.
struct Decoration<'a> {
    options: &'a ListenerOptions,
    with_hsts: bool,
    grpc_errors: bool,
    alt_svc: Option<HeaderValue>,
    computed_headers: HeaderEdits,
}

impl<'a> Decoration<'a> {
    /// `host` is the host of the request, or else that of the connection's server name.
    fn new(options: &'a ListenerOptions, host: Option<&MatchedHost<'_>>, client: Hop, head: &Parts) -> Decoration<'a> {
        let host = host.map(MatchedHost::options).unwrap_or_default();
        let with_hsts = client.https && !host.omit_hsts;
        let grpc_errors = host.grpc_errors && grpc::is_request(head);
        Decoration { options, with_hsts, grpc_errors, alt_svc: None, computed_headers: HeaderEdits::default() }
    }

    /// Expands the variables of the response headers, before the request's headers are changed.
    fn expand(&mut self, info: &RequestInfo<'_>) {
        self.computed_headers = expand_headers(&self.options.computed_response_headers, info);
    }

    /// Frees the expanded headers, as if they had expanded to nothing.
    fn omit_expanded(&mut self) {
        self.computed_headers = HeaderEdits::removing(self.computed_headers.names());
    }

    fn apply(&self, response: Response<ResponseBody>) -> Response<ResponseBody> {
        let mut response = if self.grpc_errors { grpc::convert_errors(response) } else { response };
        // First, so that the headers of the listener and the route can replace or remove it.
        if let Some(alt_svc) = &self.alt_svc {
            response.headers_mut().insert(ALT_SVC, alt_svc.clone());
        }
        let mut response = self.options.decorate(response, self.with_hsts);
        self.computed_headers.apply_exact(response.headers_mut());
        response
    }
}

/// Keeps the expanded headers out of an error of the proxy if they are too large.
fn limit_error_headers(
    response: &Response<ResponseBody>,
    decoration: &mut Decoration<'_>,
    evaluation: &mut PolicyEvaluation<'_>,
) {
    if !is_local_error(response) {
        return;
    }
    if decoration.computed_headers.memory() + evaluation.expanded_memory() > UNADMITTED_HEADER_BYTES_MAX {
        decoration.omit_expanded();
        evaluation.omit_expanded();
    }
}

/// Runs the checks of the route. Returns the memory of its expanded response headers, which the caller must keep until
/// it has a response. The error is the response.
async fn admit(
    routed: &Routed<'_>,
    source: &RequestSource<'_>,
    head: &Parts,
    body: &mut UnreadBody,
    evaluation: &mut PolicyEvaluation<'_>,
    record: &mut RequestRecord,
    charge: &Charge,
) -> Result<Option<Reservation>, Denial> {
    let Routed { route, checks, found, path, .. } = routed;
    let info = source.request_info(head, path, found.captures.as_ref(), routed.budget);
    evaluation.expand_response_headers(&info);
    routed.budget.check()?;

    // A step of the budget is one expanded byte, also of the listener's headers.
    let expanded = evaluation.expanded_memory();
    if !charge.admits_head(expanded + routed.budget.used() as u64) {
        return Err(Denial::overloaded());
    }
    let expanded_memory = charge.reserve_head(expanded);

    let rewrites_path = matches!(&route.action, Action::Forward(forward) if forward.rewrites_path());
    let login_cookies = head.extensions.get();
    let fragment = found.fragment.name();
    let request = PolicyInput {
        info,
        source,
        host: routed.host,
        policies: routed.policies,
        fragment,
        route: route::id(found, checks),
        responder: routed.responder,
        has_http2_backend: head.version >= Version::HTTP_2 && route.has_http2_backend(),
        rewrites_path,
        login_cookies,
        logins: &routed.logins,
        charge,
    };

    // `None` means that the request was evicted.
    let decided = if checks.policies().is_empty() {
        // Nothing waits, so an eviction has nothing to interrupt.
        Some(evaluation.decide(&request, body, &mut record.slots).await)
    } else {
        // A request that waits for authentication counts for the route's backend.
        if let Some(pool) = route.pools().next() {
            charge.set_backend(pool.id);
        }
        charge.unless_evicted(pin!(evaluation.decide(&request, body, &mut record.slots))).await
    };

    record.id = evaluation.request_id();
    record.subject = evaluation.take_subject().map(Into::into);
    // No result is reliable once the budget is spent.
    routed.budget.check()?;
    if let Err(denial) = decided.ok_or_else(Denial::overloaded)? {
        record.is_cause_foreign = evaluation.is_foreign(&denial, found.fragment.payload().series.local().namespace());
        return Err(denial);
    }
    Ok(expanded_memory)
}
